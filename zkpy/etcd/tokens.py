"""Tokens: what a client gets for its password, and sends with each call.

A token is `name.born.expiry.signature`, signed with the secret among the users' rows, so every
member can verify it.  `born` changes with the user's password, which ends all earlier tokens.

The name is in base64, whose `=` may not stand in the subprotocol of a WebSocket.  So a token is
issued without it.  Earlier releases have issued tokens with it, which stay valid.

A token lives as long as its lease in the users' keyspace.  Each process renews the leases of the
tokens that it has seen in use, and the leader ends them by its monotonic clock.  The id of the
lease is the beginning of the signature, and a leading zero of `expiry` says that there is one.

Earlier releases issue tokens without a lease, and so does this one while the disk is too full to
store one.  Such a token is valid until `expiry`, a wall time in ms, and then for as long as it is
in use at a process.  Earlier releases treat every token in that way.
"""

import base64
import hashlib
import hmac
from collections.abc import Callable, Container
from typing import Final

from zkpy.etcd.users import Users
from zkpy.replica.keys.requests import KeyRequests
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.etcd import LeaseGrantRequest
from zkpy.wire.grpc_status import UNAUTHENTICATED

INVALID_TOKEN: Final = (UNAUTHENTICATED, "etcdserver: invalid auth token")
TOKENS_MAX: Final = 100_000
"""A process remembers this many verified tokens."""
RENEWAL_S: Final = 2
"""A use reaches the leader within this time, so a lease is that much longer than the token."""
_LEASE_DIGITS: Final = 15


def _pad(token: str) -> str:
    name, dot, rest = token.partition(".")
    return name + "=" * (-len(name) % 4) + dot + rest


def _sign(text: str, secret: bytes) -> str:
    return hmac.new(secret, text.encode(), hashlib.sha256).hexdigest()


def _check_signature(token: str, secret: bytes) -> None:
    text, _, signature = _pad(token).rpartition(".")
    if not (secret and token.isascii() and hmac.compare_digest(signature, _sign(text, secret))):
        raise Refusal(*INVALID_TOKEN)


class _Token:
    """What a token with a good signature says."""

    __slots__ = ("born", "expiry", "lease", "name", "used_until")

    def __init__(self, token: str) -> None:
        name, born, expiry, signature = _pad(token).split(".")
        self.name = base64.urlsafe_b64decode(name).decode()
        self.born = int(born)
        self.expiry = int(expiry)
        self.lease = int(signature[:_LEASE_DIGITS], 16) + 1 if expiry.startswith("0") else 0
        self.used_until = 0
        """A token without a lease is valid here until this monotonic time."""


class Tokens:
    """Issues and verifies tokens, and keeps the ones in use alive."""

    def __init__(self, keys: KeyRequests, users: Users, wall_clock: Callable[[], int]) -> None:
        self._keys = keys
        self._users = users
        self._wall_clock = wall_clock
        self.lifetime_ms = keys.limits.etcd_token_s * 1000
        self._secret = b""
        """The secret that has signed the tokens in `_verified`."""
        self._verified: dict[str, _Token] = {}
        self._used: dict[int, None] = {}
        """The leases of the tokens that were used since the last renewal."""

    def issue(self, name: str, born: int, *, has_lease: bool) -> str:
        expiry = self._wall_clock() + self.lifetime_ms
        coded = base64.urlsafe_b64encode(name.encode()).decode()
        text = f"{coded}.{born}.{'0' * has_lease}{expiry}"
        return f"{text.replace('=', '')}.{_sign(text, self._users.secret)}"

    def lease_for(self, token: str) -> LeaseGrantRequest:
        """The write that makes a new token valid."""
        return LeaseGrantRequest(ID=_Token(token).lease, TTL=self.lifetime_ms // 1000 + RENEWAL_S)

    def use(self, token: str, now: int) -> str:
        """The name of the token's user; raises Refusal if the token is not valid."""
        known = self._verify(token)
        if self._users.born_of(known.name) != known.born or not self._is_alive(known, now):
            raise Refusal(*INVALID_TOKEN)
        known.used_until = now + self.lifetime_ms
        if known.lease:
            self._used[known.lease] = None
        return known.name

    def find_user(self, token: str, users: Users, leases: Container[int]) -> str:
        """Like `use`, but by the users and leases of another state than the present one."""
        _check_signature(token, users.secret)
        known = _Token(token)
        is_alive = known.lease in leases if known.lease else self._wall_clock() <= known.expiry
        if users.born_of(known.name) != known.born or not is_alive:
            raise Refusal(*INVALID_TOKEN)
        return known.name

    def _is_alive(self, known: _Token, now: int) -> bool:
        if known.lease:
            return known.lease in self._keys.keyspace(ETCD_AUTH).leases
        return now < known.used_until or self._wall_clock() <= known.expiry

    def _verify(self, token: str) -> _Token:
        if self._secret != self._users.secret or len(self._verified) > TOKENS_MAX:
            self._secret, self._verified = self._users.secret, {}
        known = self._verified.get(token)
        if known is None:
            _check_signature(token, self._secret)
            self._verified[token] = known = _Token(token)
        return known

    def renew(self, now: int) -> None:
        """Tell the leader which tokens were used.  Call it each second while there is a leader."""
        used, self._used = self._used, {}
        for lease in used:
            self._keys.renew(lease, now, ETCD_AUTH)
