"""Access control lists: the rule, the fix-up of what clients send, sharing.

In: ACL records of the protocol and the identities of a connection, pairs of
(scheme, id) such as ("ip", "10.0.0.7") or ("digest", "ann:base64...").  Out: yes or
no, or a list fit for the tree.  The rules are those of ZooKeeper's fixupACL and checkACL.
The packed form, for snapshots, digest and sharing, is jute's.

A multi checks an ACL for each of its operations, and a write for each of its watchers.  So the time
of a check must not grow with the entries: see `LongAcl`.  `Limits` bounds the identities.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from librt.strings import BytesWriter
from mypy_extensions import mypyc_attr

from zkpy.base.errors import ZkError
from zkpy.state import grants
from zkpy.state.grants import SASL_SUPER, SUPER, Grant
from zkpy.state.grants import Identity as Identity
from zkpy.state.networks import is_within, range_of
from zkpy.state.x500 import is_name
from zkpy.wire.codes import ErrorCode, Perm
from zkpy.wire.records import ACL, OPEN_ACL

AclList = tuple[ACL, ...]

_ALL: Final = int(Perm.ALL)
READ_ONLY_ACL: Final[AclList] = (ACL(1, "world", "anyone"),)

EXPANDED_MAX: Final = 10_000
"""The largest product of a list's entries and a connection's identities.  Without this bound a
frame full of `auth` entries would expand to millions."""
FEW: Final = 4
"""Up to this many entries are compared one by one."""
_USE_BYTES: Final = 50
_ENTRY_BYTES: Final = 170
"""The memory for a znode that has an ACL, and for an entry of an ACL beside its text."""
_INDEX_BYTES: Final = 1500
_INDEXED_BYTES: Final = 150
"""The memory for the index of a long list, and for each entry in it."""
_UNAUTHENTICATED: Final = ("ip", "world", SUPER)
"""Schemes that `auth` does not expand to: an address does not prove an identity."""


@mypyc_attr(native_class=False)
class LongAcl(tuple[ACL, ...]):
    """A list of more than `FEW` entries, which keeps what is derived from them."""

    packed: bytes = b""
    masked: bytes = b""
    grants: dict[int, Grant] | None = None


def _list_of(entries: Sequence[ACL]) -> AclList:
    if len(entries) <= FEW:
        return tuple(entries)
    return entries if type(entries) is LongAcl else LongAcl(entries)


def allowed(acl: AclList, perm: int, identities: Sequence[Identity]) -> bool:
    """Whether a connection with these identities may do what `perm` (a Perm) names.

    An empty list on a stored znode allows everything; the identity scheme `super`
    passes everywhere.
    """
    if type(acl) is LongAcl:
        return _is_granted(acl.grants or _index(acl), int(perm), identities)
    for entry in acl:
        if entry.perms & perm and _names_any(entry, identities):
            return True
    for scheme, _ in identities:
        if scheme == SUPER:
            return True
    return not acl


def _names_any(entry: ACL, identities: Sequence[Identity]) -> bool:
    if entry.scheme == "world" and entry.id == "anyone":
        return True
    if entry.scheme == "ip":
        return any(is_within(name, entry.id) for scheme, name in identities if scheme == "ip")
    if entry.scheme == "sasl" and SASL_SUPER in identities:
        return True
    return (entry.scheme, entry.id) in identities


def _index(acl: LongAcl) -> dict[int, Grant]:
    acl.grants = made = grants.index(acl)
    return made


def _is_granted(index: dict[int, Grant], perm: int, identities: Sequence[Identity]) -> bool:
    grant = index.get(perm)
    if grant is None:  # one of several permissions is enough
        return any(_is_granted(index, bit, identities) for bit in index if bit & perm)
    if grant.is_open:
        return True
    for identity in identities:  # noqa: SIM110 - a generator would double the time
        if identity[0] == SUPER or grant.covers(identity):
            return True
    return False


def are_equal(one: AclList | None, other: AclList | None) -> bool:
    """As `==`, which would compare long lists entry by entry."""
    if type(one) is LongAcl and type(other) is LongAcl:
        return one is other or pack(one) == pack(other)
    return one == other


SCHEMES_OFF: Final = ("sasl", "x509")
"""Schemes that an ACL may name only where the configuration turns them on."""

ValidIds = Mapping[str, Callable[[str], bool]]
"""Scheme -> whether a text is a valid id of it; only schemes that an ACL may name."""


def valid_ids(off: Sequence[str] = SCHEMES_OFF) -> ValidIds:
    """The checks of all schemes except those in `off`."""
    return {scheme: is_valid for scheme, is_valid in _VALID_ID.items() if scheme not in off}


def fix_up(acl: Iterable[ACL], identities: Sequence[Identity], valid: ValidIds) -> AclList:
    """The list that a create or setACL stores, or ZkError(INVALID_ACL).

    Duplicates are dropped; `auth` becomes every authenticated identity of the connection; the
    ids of other schemes must be `valid`.  An empty result is refused, and so is a list that
    would expand beyond `EXPANDED_MAX`.
    """
    entries = list(acl)
    if len(entries) == 1 and _is_open(entries[0]):
        return OPEN_ACL
    if len(entries) * max(1, len(identities)) > EXPANDED_MAX:
        raise ZkError(ErrorCode.INVALID_ACL)
    fixed: dict[tuple[int, str, str], ACL] = {}
    expanded: dict[int, None] = {}
    """The permissions of the `auth` entries so far."""
    for entry in entries:
        if entry.scheme == "auth":
            if entry.perms in expanded:
                continue
            expanded[entry.perms] = None
        for stored in _expand(entry, identities, valid):
            fixed.setdefault((stored.perms, stored.scheme, stored.id), stored)
    if not fixed:
        raise ZkError(ErrorCode.INVALID_ACL)
    return _list_of(list(fixed.values()))


def _is_open(entry: ACL) -> bool:
    """Whether the entry alone is OPEN_ACL.  Comparing records takes ten times as long."""
    return entry.perms == _ALL and entry.scheme == "world" and entry.id == "anyone"


def _expand(entry: ACL, identities: Sequence[Identity], valid: ValidIds) -> list[ACL]:
    if entry.scheme == "auth":
        return _expand_auth(entry.perms, identities, valid)
    is_valid = valid.get(entry.scheme)
    if is_valid is None or not is_valid(entry.id):
        raise ZkError(ErrorCode.INVALID_ACL)
    return [entry]


def _expand_auth(perms: int, identities: Sequence[Identity], valid: ValidIds) -> list[ACL]:
    expanded = [
        ACL(perms, scheme, name)
        for scheme, name in identities
        if scheme in valid and scheme not in _UNAUTHENTICATED
    ]
    if not expanded:
        raise ZkError(ErrorCode.INVALID_ACL)
    return expanded


def visible(acl: AclList, identities: Sequence[Identity]) -> AclList:
    """What getACL answers: without ADMIN the hashes of digest ids are masked."""
    if allowed(acl, Perm.ADMIN, identities):
        return acl
    return tuple(_mask(entry) for entry in acl)


def pack_visible(acl: AclList, identities: Sequence[Identity]) -> bytes:
    """The packed form of `visible`."""
    if type(acl) is not LongAcl or allowed(acl, Perm.ADMIN, identities):
        return pack(visible(acl, identities))
    acl.masked = acl.masked or pack(visible(acl, identities))
    return acl.masked


def _mask(entry: ACL) -> ACL:
    if entry.scheme != "digest":
        return entry
    return ACL(entry.perms, "digest", entry.id.partition(":")[0] + ":x")


def pack(acl: Sequence[ACL]) -> bytes:
    """The records one after another, as in a reply but without their count."""
    if type(acl) is LongAcl and acl.packed:
        return acl.packed
    out = BytesWriter()
    for entry in acl:
        entry.write(out)
    packed = out.getvalue()
    if type(acl) is LongAcl:
        acl.packed = packed
    return packed


def unpack(packed: bytes) -> AclList:
    """The inverse of `pack`; RemoteProtocolError if the bytes are damaged."""
    entries: list[ACL] = []
    at, end = 0, len(packed)
    while at < end:
        entry, at = ACL.decode(packed, at, end)
        entries.append(entry)
    return _list_of(entries)


@dataclass(eq=False, repr=False, slots=True)
class AclPool:
    """One tuple per distinct list, however many znodes carry it.

    Uses are counted, and a list is dropped with its last znode.
    """

    _shared: dict[bytes, AclList] = field(default_factory=dict)
    _uses: dict[bytes, int] = field(default_factory=dict)
    size: int = 0
    """An estimate of the memory that the lists and their uses take, in bytes."""

    def __iter__(self) -> Iterator[AclList]:
        return iter(self._shared.values())

    def take(self, packed: bytes, acl: Sequence[ACL]) -> AclList:
        """The shared tuple equal to `acl`, whose packed form is `packed`."""
        self._uses[packed] = uses = self._uses.get(packed, 0) + 1
        self.size += _USE_BYTES
        if uses == 1:
            self.size += _size_of(packed, acl)
            self._shared[packed] = shared = _list_of(acl)
            if type(shared) is LongAcl:  # now, because one multi may check thousands of lists
                shared.packed, shared.grants = packed, shared.grants or grants.index(shared)
        return self._shared[packed]

    def drop(self, packed: bytes) -> None:
        """Note that one znode fewer carries this list."""
        self._uses[packed] -= 1
        self.size -= _USE_BYTES
        if not self._uses[packed]:
            del self._uses[packed]
            self.size -= _size_of(packed, self._shared.pop(packed))


def _size_of(packed: bytes, acl: Sequence[ACL]) -> int:
    index = _INDEX_BYTES + _INDEXED_BYTES * len(acl) if len(acl) > FEW else 0
    return 2 * len(packed) + _ENTRY_BYTES * (1 + len(acl)) + index


def _is_digest_id(name: str) -> bool:
    user, colon, hashed = name.partition(":")
    return bool(colon and hashed) and ":" not in hashed


_PRINCIPAL: Final = re.compile(r"[^/@]*(?:/[^/@]*)?@[^/@]*")


def _is_sasl_id(name: str) -> bool:
    """Whether ZooKeeper accepts the name: with an `@` it must be Kerberos' user/host@realm."""
    return "@" not in name or _PRINCIPAL.fullmatch(name) is not None


_VALID_ID: Final[ValidIds] = {
    "world": lambda name: name == "anyone",
    "ip": lambda name: range_of(name) is not None,
    "digest": _is_digest_id,
    "sasl": _is_sasl_id,
    "x509": is_name,
}
