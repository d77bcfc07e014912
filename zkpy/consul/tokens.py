"""The check of a request's token: which user it names, and whether the server admits that user.

    no token            an anonymous client
    user:password       the digest user, and also the SASL user if the password is that user's
    any other token     the user that `consulTokenFile` ties it to; otherwise an anonymous client

Programs come from Consul with a UUID as their token.  Like Consul without ACLs, a server that
restricts nothing serves them.  The operator vouches for a listed token, so it also passes where the
server requires Kerberos or a certificate, which this port does not take.
"""

import base64
import binascii
import hashlib
import hmac
from collections.abc import Mapping

from zkpy.base.web import Request
from zkpy.consul.errors import Refusal
from zkpy.consul.query import Query
from zkpy.replica.zookeeper.digest_md5 import secret_of
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.wire.forwarding import Identities


class Tokens:
    def __init__(self, authenticator: Authenticator, logins: Mapping[str, str]) -> None:
        """`logins` ties tokens to `user:password`."""
        self._authenticator = authenticator
        # The time of a look-up by hash tells nothing about the tokens.
        self._logins = {_hash(token): login for token, login in logins.items()}

    @property
    def anonymous(self) -> Identities | None:
        """The identities of a client without a token; None if the server requires a login."""
        identities = self._authenticator.default_identities()
        return identities if self._admits(identities) else None

    def identify(self, request: Request, query: Query) -> Identities:
        """The identities that ACLs are matched against.  Raises Refusal."""
        identities = self._authenticator.default_identities()
        token = token_of(request, query)
        tied = self._logins.get(_hash(token), "") if token else ""
        if ":" in (login := tied or token):
            identities += self.log_in(login)
        if tied or self._admits(identities):
            return identities
        schemes = " or ".join(self._authenticator.required)
        raise Refusal(
            403,
            f"{'ACL not found' if token else 'Permission denied'}: this server requires a login by "
            f"{schemes}: send user:password as the token, or list the token in consulTokenFile",
        )

    def _admits(self, identities: Identities) -> bool:
        """Every client has an address, but ACLs do not see it here: it is often a proxy's."""
        return not self._authenticator.must_authenticate((*identities, ("ip", "")))

    def log_in(self, login: str) -> Identities:
        """The identities that `user:password` proves.  Raises Refusal."""
        authenticator, found = self._authenticator, self._find_sasl_user(login)
        if authenticator.digest_scheme:
            return authenticator.authenticate("digest", login.encode(), "") + found
        if not found:
            raise Refusal(403, "ACL not found: this server has no digest users")
        return found

    def _find_sasl_user(self, login: str) -> Identities:
        users = self._authenticator.sasl
        if users is None:
            return ()
        user, _, password = login.partition(":")
        is_right = hmac.compare_digest(secret_of(user, password), users.secrets.get(user, b""))
        return users.identities(user) if is_right else ()


def _hash(token: str) -> bytes:
    return hashlib.sha256(token.encode()).digest()


def token_of(request: Request, query: Query) -> str:
    """The token, wherever Consul's clients put it; "" without one.  Raises Refusal."""
    token = query.first("token") or request.headers.get("x-consul-token", "")
    if token or "authorization" not in request.headers:
        return token
    scheme, _, credentials = request.headers["authorization"].partition(" ")
    if scheme.lower() == "basic":
        try:
            return base64.b64decode(credentials, validate=True).decode()
        except (binascii.Error, ValueError):
            raise Refusal(403, "ACL not found: the Authorization header is malformed") from None
    return credentials.strip() if scheme.lower() == "bearer" else ""
