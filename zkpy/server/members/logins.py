"""How members prove to each other that they are members: by SASL, with the mechanisms that clients
have and secrets of their own.  `links_sasl` carries the tokens.

Here is DIGEST-MD5, by the passwords in the JAAS file; `tickets` has Kerberos.
"""

import os
from typing import Final, Protocol

from zkpy.config.members_access import MemberLogins, MembersAccess
from zkpy.replica.zookeeper.digest_md5 import RANDOM_BYTES, Exchange, Proof, secret_of
from zkpy.server.members.addresses import Directory

NO_ID: Final = -1
"""The server id in the login of a server that only asks for the members (`inquiry`)."""


class Check(Protocol):
    """The end that accepts a connection."""

    user: str
    """After success: whom the other end has proved to be."""
    key: bytes
    """After success: a secret that both ends have."""

    def respond(self, token: bytes) -> bytes | None:
        """The answer to a token.  Raises SaslError."""


class Attempt(Protocol):
    """The end that connects."""

    def respond(self, token: bytes) -> bytes:
        """The answer to a token; an empty one begins the exchange.  Raises SaslError."""

    def finish(self, token: bytes) -> bytes:
        """The secret that both ends have, once the other end is satisfied.  Raises SaslError if
        this one is not."""


class Mechanism(Protocol):
    name: bytes
    hint: str
    """What to do about a member that is refused."""

    def check(self, directory: Directory, sid: int) -> Check:
        """The check of a server that claims to be that member."""

    async def begin(self, sid: int, host: str) -> tuple[Attempt, bytes]:
        """An attempt to log in at that member, and its first token.  Raises SaslError."""


class Passwords:
    """DIGEST-MD5.  The realm names the member that accepts the connection.  Otherwise, an attacker
    could answer a member with what it says itself on another connection."""

    def __init__(self, access: MembersAccess, logins: MemberLogins, me: int) -> None:
        self.name = b"DIGEST-MD5"
        self.hint = (
            f": compare its section {access.learner_section} with this server's "
            f"{access.server_section}"
        )
        self._own = logins.own
        self._realm = realm_of(me)
        self._secrets = {
            user: secret_of(user, password, self._realm) for user, password in logins.users.items()
        }

    def check(self, directory: Directory, sid: int) -> Check:
        return Exchange(self._secrets, os.urandom(RANDOM_BYTES), self._realm)

    async def begin(self, sid: int, host: str) -> tuple[Attempt, bytes]:
        attempt = Proof(*self._own, os.urandom(RANDOM_BYTES), realm_of(sid))
        return attempt, attempt.respond(b"")


def realm_of(sid: int) -> str:
    return f"zk-quorum-sasl-md5-{sid}"
