"""Znodes that the server removes by itself: ephemerals, containers, TTL znodes.

Owns the meaning of an owner (the int64 that a create carries, ZooKeeper's
EphemeralType) and three indexes over the tree.  Nothing here is in a snapshot: the
indexes follow from the znodes and the owners in the tree.

    0                                persistent
    0x8000000000000000               container
    0xff | 16 bits type 0 | 40 bits  TTL in ms (about 34 years at most)
    anything else                    the session that owns an ephemeral

All as signed integers, as they are on the wire: the latter kinds are negative.
A session id's top byte is its server's id, at most 254, so the kinds stay apart as
long as no session is named 128 << 56.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from zkpy.state import znode as zn
from zkpy.state.listing import Names, add_name, remove_name
from zkpy.state.table import ShardedDict, ZnodeTable

CONTAINER_OWNER: Final = -0x8000000000000000
TTL_MS_MAX: Final = 0xFFFFFFFFFF

_TTL_LOWEST: Final = -0x0100000000000000


def owner_of_ttl(ttl_ms: int) -> int:
    """The owner of a znode that lives for `ttl_ms` (1 to TTL_MS_MAX) without children."""
    assert 0 < ttl_ms <= TTL_MS_MAX, "prepare checks the range of a TTL"
    return _TTL_LOWEST + ttl_ms


def is_container(owner: int) -> bool:
    return owner == CONTAINER_OWNER


def is_ttl(owner: int) -> bool:
    return _TTL_LOWEST <= owner <= _TTL_LOWEST + TTL_MS_MAX


def is_session(owner: int) -> bool:
    """Whether the owner makes an ephemeral."""
    return owner != 0 and owner != CONTAINER_OWNER and not is_ttl(owner)


@dataclass(eq=False, repr=False, slots=True)
class Lifetimes:
    """Ephemerals by session; containers; TTL znodes.

    Each in order of creation, which is the order in which closeSession removes
    ephemerals.  Dicts stand for ordered sets.
    """

    ephemerals: dict[int, Names] = field(default_factory=dict)
    containers: Names = field(default_factory=dict)
    ttls: Names = field(default_factory=dict)
    ephemeral_count: int = 0
    mortal_count: int = 0
    """Containers and TTL znodes."""

    def add(self, path: str, owner: int) -> None:
        """Index a new znode with an owner."""
        if is_container(owner):
            self.containers = add_name(self.containers, path)
            self.mortal_count += 1
        elif is_ttl(owner):
            self.ttls = add_name(self.ttls, path)
            self.mortal_count += 1
        else:
            self.ephemerals[owner] = add_name(self.ephemerals.get(owner) or {}, path)
            self.ephemeral_count += 1

    def remove(self, path: str, owner: int) -> None:
        """Forget a deleted znode with an owner."""
        if is_container(owner):
            self.containers = remove_name(self.containers, path)
            self.mortal_count -= 1
        elif is_ttl(owner):
            self.ttls = remove_name(self.ttls, path)
            self.mortal_count -= 1
        else:
            self._remove_ephemeral(path, owner)

    def _remove_ephemeral(self, path: str, session: int) -> None:
        owned = remove_name(self.ephemerals[session], path)
        self.ephemeral_count -= 1
        if owned:
            self.ephemerals[session] = owned
        else:
            del self.ephemerals[session]

    def ephemerals_of(self, session: int) -> list[str]:
        """The paths that end with a session, oldest first."""
        return list(self.ephemerals.get(session, ()))

    def mortal(self) -> Iterator[str]:
        """All containers and TTL znodes.  They may change during the iteration."""
        both = self.containers, self.ttls
        return chain(*[list(names) if isinstance(names, dict) else names for names in both])


def is_due(
    path: str,
    nodes: ZnodeTable,
    owners: ShardedDict[int],
    age_of: Callable[[bytes], int],
    never_used_ms: int = 0,
) -> bool:
    """Whether the path is a container or TTL znode that the leader should remove now.

    A container without children that once had some, or that is older than
    `never_used_ms` (0: never for that reason); a TTL znode without children
    whose last setData lies more than its TTL back.  `age_of(znode)` is the time since then.
    """
    znode, owner = nodes.get(path), owners.get(path)
    if znode is None or owner is None or zn.child_count(znode):
        return False
    if not is_container(owner):
        return age_of(znode) > owner - _TTL_LOWEST
    return zn.child_counter(znode) != 0 or 0 < never_used_ms < age_of(znode)
