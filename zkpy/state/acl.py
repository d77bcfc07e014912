"""Access control lists: the rule, the fix-up of what clients send, sharing.

In: ACL records of the protocol and the identities of a connection, pairs of
(scheme, id) such as ("ip", "10.0.0.7") or ("digest", "ann:base64...").  Out: yes or
no, or a list fit for the tree.  The rules are those of ZooKeeper's fixupACL and checkACL.
The packed form, for snapshots, digest and sharing, is jute's.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.state.x500 import is_name
from zkpy.wire.codes import ErrorCode, Perm
from zkpy.wire.records import ACL, OPEN_ACL

AclList = tuple[ACL, ...]
Identity = tuple[str, str]
"""(scheme, id), as authentication established it."""

_ALL: Final = int(Perm.ALL)
READ_ONLY_ACL: Final[AclList] = (ACL(1, "world", "anyone"),)

EXPANDED_MAX: Final = 10_000
"""The largest product of a list's entries and a connection's identities.  Without this bound a
frame full of `auth` entries would expand to millions."""
_DIGITS_MAX: Final = 4096
"""Digits of a number in an address, leading zeros included.  Longer ones are refused unread."""
_COLONS_MAX: Final = 8
"""Colons in an IPv6 address: seven segments and `::` at one end."""
_USE_BYTES: Final = 50
_ENTRY_BYTES: Final = 170
"""The memory for a znode that has an ACL, and for an entry of an ACL beside its text."""
_SUPER: Final = "super"
_UNAUTHENTICATED: Final = ("ip", "world", _SUPER)
"""Schemes that `auth` does not expand to: an address does not prove an identity."""
_SASL_SUPER: Final = "super"
"""The SASL user that matches every `sasl` entry of an ACL, as in ZooKeeper."""


def allowed(acl: AclList, perm: int, identities: Sequence[Identity]) -> bool:
    """Whether a connection with these identities may do what `perm` (a Perm) names.

    An empty list on a stored znode allows everything; the identity scheme `super`
    passes everywhere.
    """
    for entry in acl:
        if entry.perms & perm and entry.scheme == "world" and entry.id == "anyone":
            return True
    return not acl or _matches(acl, perm, identities)


def _matches(acl: AclList, perm: int, identities: Sequence[Identity]) -> bool:
    for scheme, name in identities:
        if scheme == _SUPER:
            return True
        for entry in acl:
            if entry.perms & perm and entry.scheme == scheme and _is_named(entry, name):
                return True
    return False


def _is_named(entry: ACL, name: str) -> bool:
    if entry.scheme == "ip":
        return _address_within(name, entry.id)
    return entry.id == name or (name == _SASL_SUPER and entry.scheme == "sasl")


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
    for entry in entries:
        for stored in _expand(entry, identities, valid):
            fixed.setdefault((stored.perms, stored.scheme, stored.id), stored)
    if not fixed:
        raise ZkError(ErrorCode.INVALID_ACL)
    return tuple(fixed.values())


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


def _mask(entry: ACL) -> ACL:
    if entry.scheme != "digest":
        return entry
    return ACL(entry.perms, "digest", entry.id.partition(":")[0] + ":x")


def pack(acl: Sequence[ACL]) -> bytes:
    """The records one after another, as in a reply but without their count."""
    return b"".join([entry.encode() for entry in acl])


def unpack(packed: bytes) -> AclList:
    """The inverse of `pack`; RemoteProtocolError if the bytes are damaged."""
    entries: list[ACL] = []
    at, end = 0, len(packed)
    while at < end:
        entry, at = ACL.decode(packed, at, end)
        entries.append(entry)
    return tuple(entries)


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
        self.size += _USE_BYTES + (_size_of(packed, acl) if uses == 1 else 0)
        return self._shared.setdefault(packed, tuple(acl))

    def drop(self, packed: bytes) -> None:
        """Note that one znode fewer carries this list."""
        self._uses[packed] -= 1
        self.size -= _USE_BYTES
        if not self._uses[packed]:
            del self._uses[packed]
            self.size -= _size_of(packed, self._shared.pop(packed))


def _size_of(packed: bytes, acl: Sequence[ACL]) -> int:
    return 2 * len(packed) + _ENTRY_BYTES * (1 + len(acl))


@lru_cache(maxsize=1024)
def _address_within(address: str, network: str) -> bool:
    """Whether an address lies in `network`: an address, or one with `/bits`."""
    own, parsed = _parse_address(address), _parse_network(network)
    if own is None or parsed is None:
        return False
    octets, bits = parsed
    shift = 8 * len(octets) - bits
    return len(own) == len(octets) and _number(own) >> shift == _number(octets) >> shift


def _number(octets: bytes) -> int:
    return int.from_bytes(octets, "big")


def _is_ip_id(name: str) -> bool:
    return _parse_network(name) is not None


def _parse_network(text: str) -> tuple[bytes, int] | None:
    """An address, and how many of its bits count: all, or as many as `/bits` says."""
    address, slash, tail = text.partition("/")
    octets = _parse_address(address)
    if octets is None:
        return None
    bits = _parse_int(tail, 10) if slash else 8 * len(octets)
    return (octets, bits) if bits is not None and 0 <= bits <= 8 * len(octets) else None


def _parse_address(text: str) -> bytes | None:
    """The bytes of an address, None if it is invalid.

    Follows ZooKeeper, not `ipaddress`: numbers may have leading zeros and signs, but IPv6 with
    IPv4 at its end, or with a scope, is refused."""
    if ":" in text:
        return _parse_ipv6(text)
    numbers = [_parse_int(part, 10) for part in text.split(".", 4)]
    octets = [each for each in numbers if each is not None and 0 <= each <= 0xFF]
    return bytes(octets) if len(octets) == len(numbers) == 4 else None


def _parse_ipv6(text: str) -> bytes | None:
    """Eight segments, or fewer around one `::`; longer texts are refused unread."""
    if text.count(":") > _COLONS_MAX:
        return None
    before, gap, after = text.partition("::")
    head, tail = _parse_segments(before), _parse_segments(after)
    if head is None or tail is None:
        return None
    missing = 16 - len(head) - len(tail)
    return head + bytes(missing) + tail if (missing > 0 if gap else missing == 0) else None


def _parse_segments(text: str) -> bytes | None:
    """Two octets for each segment; -1 is ffff, which ZooKeeper accepts."""
    packed = b""
    for each in text.split(":") if text else ():
        value = _parse_int(each, 16) if len(each) <= 4 else None
        if value is None:
            return None
        packed += (value & 0xFFFF).to_bytes(2, "big")
    return packed


def _parse_int(text: str, base: int) -> int | None:
    """The number that Java's `Integer.parseInt` reads: a sign and ASCII digits; no blanks, `_` or
    `0x`."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    if len(digits) > _DIGITS_MAX or not digits.isascii() or not digits.isalnum():
        return None
    if digits[1:2] in ("x", "X"):
        return None
    try:
        return int(text, base)
    except ValueError:
        return None


def _is_digest_id(name: str) -> bool:
    user, colon, hashed = name.partition(":")
    return bool(colon and hashed) and ":" not in hashed


_PRINCIPAL: Final = re.compile(r"[^/@]*(?:/[^/@]*)?@[^/@]*")


def _is_sasl_id(name: str) -> bool:
    """Whether ZooKeeper accepts the name: with an `@` it must be Kerberos' user/host@realm."""
    return "@" not in name or _PRINCIPAL.fullmatch(name) is not None


_VALID_ID: Final[ValidIds] = {
    "world": lambda name: name == "anyone",
    "ip": _is_ip_id,
    "digest": _is_digest_id,
    "sasl": _is_sasl_id,
    "x509": is_name,
}
