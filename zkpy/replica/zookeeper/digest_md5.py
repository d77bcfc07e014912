"""SASL DIGEST-MD5 (RFC 2831): one exchange, in which a client proves a password without sending it.
`Exchange` is the server's side, and `Proof` that of a member that connects to another one.

The client sends two tokens.  The server ignores the content of the first, and sends the challenge

    realm="zk-sasl-md5",nonce="...",charset=utf-8,algorithm=md5-sess

with a fresh nonce.  If the second token answers it correctly, the server sends `rspauth=...`, which
proves that it knows the password too.  Later traffic is not protected (the only qop is `auth`), and
subsequent authentication is not supported.

The protocol requires MD5.  An eavesdropper can test guessed passwords against a client's answer,
so use it on trusted networks or under TLS.
"""

import base64
import hashlib
import hmac
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from hmac import compare_digest
from typing import Final, Protocol

REALM: Final = "zk-sasl-md5"
"""The realm of every ZooKeeper server, which is the host in the digest-uri as well."""
NONCE_BYTES: Final = 30
"""Random bytes in a nonce, before base64."""
RANDOM_BYTES: Final = NONCE_BYTES + 16
"""Random bytes that an exchange needs: the nonce, and a secret to compare with where the user is
unknown."""
_SERVICE: Final = b"zookeeper/"
"""What the digest-uri begins with."""
_TOKEN_BYTES_MAX: Final = 4096
"""RFC 2831: 'a digest-response ... MUST be less than 4096 bytes'."""
_NONCE_COUNT: Final = b"00000001"
_KNOWN_DIRECTIVES: Final = (
    "username",
    "realm",
    "nonce",
    "cnonce",
    "nc",
    "qop",
    "digest-uri",
    "response",
    "maxbuf",
    "charset",
    "cipher",
    "authzid",
)
"""Directives that may be given once; all others are ignored."""
_REQUIRED_DIRECTIVES: Final = (
    "username",
    "realm",
    "nonce",
    "cnonce",
    "nc",
    "digest-uri",
    "response",
)
_SPACE: Final = re.compile(rb"[ \t\r\n,]*")
_DIRECTIVE: Final = re.compile(
    rb"([!#$%&'*+.^_`|~0-9A-Za-z-]+)[ \t\r\n]*=[ \t\r\n]*"
    rb'(?:"((?:[^"\\]|\\.)*)"|([!#$%&\'*+.^_`|~0-9A-Za-z-]+))[ \t\r\n]*(?:,|\Z)',
    re.DOTALL,
)
_ESCAPE: Final = re.compile(rb"\\(.)", re.DOTALL)


class SaslError(Exception):
    """The exchange failed; the text is for the operator's log, never for the client."""


class SaslExchange(Protocol):
    """One client's attempt to authenticate, by any mechanism."""

    over: bool
    """Whether no token is taken any more."""
    user: str
    """The user's name, after success."""

    def respond(self, token: bytes) -> bytes | None:
        """The answer to the client's next token.  Raises SaslError."""


@dataclass(frozen=True, slots=True)
class SaslUsers:
    """The users that may authenticate by SASL, and what happens to clients that fail."""

    secrets: Mapping[str, bytes] = field(repr=False)
    """User -> `secret_of` the password.  It is as good as the password, so it is never logged."""
    super_users: tuple[str, ...] = ()
    """`superUser`: users that may do everything."""
    keeps_failed: bool = False
    """`allowSaslFailedClients`: a client that fails stays connected, without the identity."""

    other: Callable[[], SaslExchange] | None = None
    """Begins an exchange by another mechanism, in place of DIGEST-MD5."""

    def begin(self, randomness: bytes) -> SaslExchange:
        """Begin an exchange.  `randomness` has `RANDOM_BYTES` unpredictable bytes."""
        if self.other is None:
            return Exchange(self.secrets, randomness)
        return self.other()

    def identities(self, user: str) -> tuple[tuple[str, str], ...]:
        """The (scheme, id) pairs that the user's connection gets."""
        named = (("sasl", user),)
        if user in self.super_users:
            return (*named, ("super", ""))
        return named


def secret_of(user: str, password: str, realm: str = REALM) -> bytes:
    """The 16 bytes that the server keeps instead of a password."""
    return _md5(
        b":".join((_latin1_or_utf8(user), _latin1_or_utf8(realm), _latin1_or_utf8(password)))
    )


class Exchange:
    """One client's attempt: one challenge, which can be answered once."""

    __slots__ = (
        "_dummy_secret",
        "_nonce",
        "_realm",
        "_secrets",
        "has_begun",
        "key",
        "over",
        "user",
    )

    def __init__(self, secrets: Mapping[str, bytes], randomness: bytes, realm: str = REALM) -> None:
        """`randomness` has `RANDOM_BYTES` unpredictable bytes."""
        assert len(randomness) == RANDOM_BYTES
        self._realm = realm.encode()
        self._secrets = secrets
        self._nonce = base64.b64encode(randomness[:NONCE_BYTES])
        self._dummy_secret = randomness[NONCE_BYTES:]
        """A secret for unknown users, so that the time does not tell which users exist."""
        self.has_begun = False
        self.over = False
        self.user = ""
        self.key = b""
        """After success: a secret that only both sides know."""

    def respond(self, token: bytes) -> bytes:
        if self.has_begun:
            return self.finish(token)
        self.has_begun = True
        return self.challenge()

    def challenge(self) -> bytes:
        """The answer to the first token."""
        fields = (self._realm, self._nonce)
        return b'realm="%b",nonce="%b",charset=utf-8,algorithm=md5-sess' % fields

    def finish(self, token: bytes) -> bytes:
        """The answer to the second token.  Raises SaslError if the proof is wrong."""
        if self.over:
            raise SaslError("the exchange is over")
        self.over = True
        directives = parse_directives(token)
        self._check(directives)
        user, known = self._find_user(directives)
        secret = self._secrets.get(user, self._dummy_secret)
        expected = proof_of(secret, self._nonce, directives, b"AUTHENTICATE")
        if not compare_digest(expected, directives["response"]) or not known:
            raise SaslError(f"unknown user or wrong password: {user[:100]!r}")
        if directives.get("authzid", directives["username"]) != directives["username"]:
            raise SaslError(f"{user[:100]!r} may not act as another user (authzid)")
        self.user = user
        self.key = key_of(secret, self._nonce, directives)
        return b"rspauth=" + proof_of(secret, self._nonce, directives, b"")

    def _check(self, directives: Mapping[str, bytes]) -> None:
        for name in _REQUIRED_DIRECTIVES:
            if name not in directives:
                raise SaslError(f"{name} is missing")
        for name, wanted in (("realm", self._realm), ("nc", _NONCE_COUNT)):
            if directives[name] != wanted:
                raise SaslError(f"{name} is not {wanted.decode()}")
        if not compare_digest(directives["nonce"], self._nonce):
            raise SaslError("it answers another challenge")
        uri = _SERVICE + self._realm
        if directives["digest-uri"].lower() != uri:
            raise SaslError(f"digest-uri is not {uri.decode()}")
        if directives.get("qop", b"auth") != b"auth":
            raise SaslError("it asks for a protection of what follows; only qop=auth is served")
        if directives.get("charset", b"utf-8").lower() != b"utf-8":
            raise SaslError("charset is not utf-8")
        if not directives["cnonce"]:
            raise SaslError("cnonce is empty")

    def _find_user(self, directives: Mapping[str, bytes]) -> tuple[str, bool]:
        """The user's name, and whether there is one of that name.

        The name is in UTF-8 where the client says so, else in ISO 8859-1.  But some clients, kazoo
        among them, send UTF-8 and do not say so: valid UTF-8 is read as such.
        """
        name = directives["username"]
        try:
            user = name.decode()
        except UnicodeDecodeError:
            if "charset" in directives:
                raise SaslError("username is not UTF-8") from None
            user = name.decode("latin-1")
        return user, user in self._secrets


class Proof:
    """The side that proves a password, and asks the server for the same."""

    __slots__ = ("_directives", "_nonce", "_secret")

    def __init__(self, user: str, password: str, randomness: bytes, realm: str) -> None:
        """`randomness` must be unpredictable."""
        self._secret = secret_of(user, password, realm)
        self._nonce = b""
        self._directives = {
            "username": user.encode(),
            "realm": realm.encode(),
            "cnonce": base64.b64encode(randomness),
            "digest-uri": _SERVICE + realm.encode(),
        }

    def respond(self, token: bytes) -> bytes:
        """Return the next token.  An empty token begins the exchange, and the server answers it
        with the challenge."""
        if not token:
            return b""
        self._nonce = parse_directives(token).get("nonce", b"")
        directives = self._directives | {"nonce": self._nonce}
        fields = [b'%b="%b"' % (name.encode(), _quote(value)) for name, value in directives.items()]
        proof = proof_of(self._secret, self._nonce, directives, b"AUTHENTICATE")
        return b",".join(
            (*fields, b"nc=" + _NONCE_COUNT, b"qop=auth", b"charset=utf-8", b"response=" + proof)
        )

    def finish(self, token: bytes) -> bytes:
        """The secret that both sides have now.  Raises SaslError if the server does not know the
        password."""
        proof = b"rspauth=" + proof_of(self._secret, self._nonce, self._directives, b"")
        if not self._nonce or not compare_digest(token, proof):
            raise SaslError("the other side does not know the password")
        return key_of(self._secret, self._nonce, self._directives)


def key_of(secret: bytes, nonce: bytes, directives: Mapping[str, bytes]) -> bytes:
    """Derive a key for later traffic.  An eavesdropper cannot tell it from random bytes."""
    return hmac.digest(secret, b"zkpy:%b:%b" % (nonce, directives["cnonce"]), "sha256")


def proof_of(secret: bytes, nonce: bytes, directives: Mapping[str, bytes], verb: bytes) -> bytes:
    """The response-value of RFC 2831 2.1.2.1: the client's with the verb `AUTHENTICATE`, the
    server's with none.  The digest-uri is in it as the client spells it."""
    parts = [secret, nonce, directives["cnonce"]]
    if "authzid" in directives:
        parts.append(directives["authzid"])
    session_key = _hex_md5(b":".join(parts))
    request_hash = _hex_md5(verb + b":" + directives["digest-uri"])
    return _hex_md5(
        b":".join((session_key, nonce, _NONCE_COUNT, directives["cnonce"], b"auth", request_hash))
    )


def parse_directives(token: bytes) -> dict[str, bytes]:
    """The known directives of a digest-response, by their names in lower case.

    Raises SaslError if the token is no list of directives, or has one twice.
    """
    if len(token) >= _TOKEN_BYTES_MAX:
        raise SaslError(f"the token has {len(token)} bytes, more than {_TOKEN_BYTES_MAX - 1}")
    found: dict[str, bytes] = {}
    offset = _skip_space(token, 0)
    while offset < len(token):
        match = _DIRECTIVE.match(token, offset)
        if match is None:
            raise SaslError(f"malformed token: no directive at byte {offset}")
        name = match[1].decode().lower()
        if name in found:
            raise SaslError(f"{name} is given twice")
        if name in _KNOWN_DIRECTIVES:
            quoted = match[2]
            if quoted is None:
                found[name] = match[3]
            else:
                found[name] = _ESCAPE.sub(rb"\1", quoted)
        offset = _skip_space(token, match.end())
    return found


def _skip_space(token: bytes, offset: int) -> int:
    """The position of the next directive; list elements may be empty."""
    match = _SPACE.match(token, offset)
    if match is not None:
        return match.end()
    return offset


def _quote(value: bytes) -> bytes:
    return value.replace(b"\\", b"\\\\").replace(b'"', b'\\"')


def _latin1_or_utf8(text: str) -> bytes:
    """The text in ISO 8859-1 if possible, else in UTF-8 (RFC 2831 2.1.2.1)."""
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()


def _md5(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).digest()


def _hex_md5(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).hexdigest().encode()
