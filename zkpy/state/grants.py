"""An index of an ACL: it tells in a few look-ups whom the list grants a permission."""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from zkpy.state.networks import number_of, range_of
from zkpy.wire.records import ACL

Identity = tuple[str, str]
"""(scheme, id), as authentication established it."""

SUPER: Final = "super"
"""The scheme that passes everywhere."""
SASL_SUPER: Final[Identity] = ("sasl", "super")
"""The SASL user that matches every `sasl` entry of an ACL, as in ZooKeeper."""
_PERMS: Final = (1, 2, 4, 8, 16)


class Grant:
    """The identities that some entries name."""

    __slots__ = ("_bounds", "grantees", "is_open")

    def __init__(self, entries: list[ACL], networks: dict[str, tuple[int, int] | None]) -> None:
        grantees = {(each.scheme, each.id) for each in entries if each.scheme != "ip"}
        if any(each.scheme == "sasl" for each in entries):
            grantees.add(SASL_SUPER)
        self.grantees = frozenset(grantees)
        self.is_open = ("world", "anyone") in grantees
        ranges = [networks[each.id] for each in entries if each.scheme == "ip"]
        self._bounds = _join([each for each in ranges if each is not None])

    def covers(self, identity: Identity) -> bool:
        scheme, name = identity
        if scheme == "ip":
            return bool(self._bounds) and bisect_right(self._bounds, number_of(name)) % 2 == 1
        return identity in self.grantees


def index(acl: Sequence[ACL]) -> dict[int, Grant]:
    """Each bit of `Perm` -> its grant.  Bits that the same entries have share one."""
    networks = {each.id: range_of(each.id) for each in acl if each.scheme == "ip"}
    kinds = sorted({each.perms for each in acl})
    shared: dict[tuple[int, ...], Grant] = {}
    grants: dict[int, Grant] = {}
    for perm in _PERMS:
        having = tuple([each for each in kinds if each & perm])
        if having not in shared:
            shared[having] = Grant([each for each in acl if each.perms & perm], networks)
        grants[perm] = shared[having]
    return grants


def _join(ranges: list[tuple[int, int]]) -> list[int]:
    """The start and the end of each range, in order, with those joined that touch."""
    bounds: list[int] = []
    for first, behind in sorted(ranges):
        if not bounds or first > bounds[-1]:
            bounds += first, behind
        elif behind > bounds[-1]:
            bounds[-1] = behind
    return bounds
