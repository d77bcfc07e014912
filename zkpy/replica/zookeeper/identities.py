"""The identities of a connection, which ACLs are matched against.

A connection starts with its network address, and with the subject of its certificate if it has
shown one.  Auth packets and SASL tokens add identities.  They end with the connection: a session
that continues on another one starts with the address again.
"""

import base64
import hashlib
import hmac
from dataclasses import dataclass

from zkpy.base.errors import ZkError
from zkpy.replica.zookeeper.digest_md5 import SaslUsers
from zkpy.wire.codes import ErrorCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.forwarding import Identities


def identities_of_address(address: str) -> Identities:
    """The identities of a connection that has not authenticated."""
    return (("ip", address),)


def digest_id(credential: bytes, algorithm: str = "sha1") -> str:
    """`user:base64(hash("user:password"))`, as ACLs of scheme `digest` name it.

    SHA-1 is the usual choice.  The hash is an identifier here: a client that can read it still
    needs the password to use it.
    """
    user = credential.partition(b":")[0].decode()
    hashed = base64.b64encode(hashlib.new(algorithm, credential, usedforsecurity=False).digest())
    return f"{user}:{hashed.decode()}"


@dataclass(frozen=True, slots=True)
class Authenticator:
    """The schemes that this server accepts in auth packets."""

    super_digest: str | None = None
    """`DigestAuthenticationProvider.superDigest`: the id that may do everything."""
    digest_scheme: bool = True
    digest_hash: str = "sha1"
    ensembles: tuple[str, ...] | None = None
    """`ensembleAuthName`: the names that a client may give with the scheme `ensemble`.  None turns
    the scheme off; an empty tuple accepts every name."""
    required: tuple[str, ...] = ()
    """`enforce.auth.schemes`: requests are refused without an identity of one of these schemes.
    If it is empty, all requests are served."""
    sasl: SaslUsers | None = None
    """The users that may authenticate by SASL; None turns SASL off."""
    x509_super: str | None = None
    """`X509AuthenticationProvider.superUser`: the certificate subject that may do everything."""
    skip_acl: bool = False
    """`skipACL`: every client may do everything."""

    def default_identities(self) -> Identities:
        """The identities that every connection has besides its address."""
        if self.skip_acl:
            return (("super", ""),)
        return ()

    def must_authenticate(self, identities: Identities) -> bool:
        """Whether requests are refused because a required scheme is missing."""
        if not self.required:
            return False
        return not any(scheme in self.required for scheme, _ in identities)

    def certified(self, subject: str) -> Identities:
        """The identities that a client's certificate gives, in ZooKeeper's order."""
        named = (("x509", subject),)
        if subject == self.x509_super:
            return (("super", ""), *named)
        return named

    def authenticate(
        self, scheme: str, auth: bytes | None, address: str, held: Identities = ()
    ) -> Identities:
        """The identities that an auth packet adds, or ZkError(AUTH_FAILED).

        `held` are the identities that the connection has already: with the scheme `x509` the
        certificate was shown in the handshake, or never.

        RemoteProtocolError closes the connection without an answer, so that the client tries
        another server; it would give up after an answer."""
        if scheme == "digest" and self.digest_scheme:
            return self._digest(auth)
        if scheme == "ip":
            return identities_of_address(address)
        if scheme == "x509" and any(known_scheme == "x509" for known_scheme, _ in held):
            return held
        if scheme == "ensemble" and self.ensembles is not None:
            return self._check_ensemble_name(auth or b"", self.ensembles)
        raise ZkError(ErrorCode.AUTH_FAILED)

    def _check_ensemble_name(self, auth: bytes, ensembles: tuple[str, ...]) -> Identities:
        name = auth.decode(errors="replace")
        if name and ensembles and name not in ensembles:
            raise RemoteProtocolError(
                f"the client wants ensemble {name[:100]!r}, which ensembleAuthName does not list"
            )
        return ()

    def _digest(self, auth: bytes | None) -> Identities:
        if auth is None:  # an empty credential has an id, in ZooKeeper too
            raise ZkError(ErrorCode.AUTH_FAILED)
        try:
            name = digest_id(auth, self.digest_hash)
        except UnicodeDecodeError as error:
            raise ZkError(ErrorCode.AUTH_FAILED) from error
        if self.super_digest and hmac.compare_digest(name.encode(), self.super_digest.encode()):
            return (("digest", name), ("super", ""))
        return (("digest", name),)
