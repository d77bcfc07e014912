"""The events that this server's clients get, by their watches."""

from collections import deque
from typing import Final

from zkpy.base.compiled import COMPILED
from zkpy.replica.zookeeper.counts import FRAME_HEAD
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.watches import Firing, WatchTable
from zkpy.state.acl import FEW, AclList, allowed, indexed
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire.client import encode_event
from zkpy.wire.codes import EventType, Perm
from zkpy.wire.forwarding import Identities

WATCHES_AT_ONCE: Final = 1000
"""Watched paths that one pass adds for a client, or removes for closed ones: some 2 ms."""
EVENT_WORK: Final = 2 if COMPILED else 4
"""What an event counts for, in the units of `maxRequestWork`."""
CHECKED: Final = 3
"""The check of an ACL counts as this many events."""
_READ: Final = int(Perm.READ)


class Events:
    """Sends events, and removes the watches of closed connections."""

    def __init__(self, links: LinkTable, work_max: int) -> None:
        self._links = links
        self._events_max = work_max // EVENT_WORK
        self._lost: dict[str, AclList] = {}
        """The ACLs of the znodes that the announced transaction has deleted."""
        self.watches = WatchTable()
        self.leaving: deque[int] = deque()
        """Closed connections that still have watches."""

    def enter(self, state: ReplicatedState) -> None:
        self._tree = state.tree

    def forget(self, link: ClientLink) -> None:
        """Leave the link's watches to `forget_more`: one pass may close hundreds of connections."""
        if self.watches.count_paths(link.id):
            self.leaving.append(link.id)

    def forget_more(self) -> None:
        """Remove a share of the watches of closed connections, if there are any left."""
        room = WATCHES_AT_ONCE
        while self.leaving and room > 0:
            count = self.watches.count_paths(self.leaving[0])
            if self.watches.forget(self.leaving[0], room):
                self.leaving.popleft()
            room -= count + 1

    def announce(self, zxid: int, applied: Applied) -> int:
        """Send the events of a transaction; returns their number.

        A long multi below thousands of recursive watches could take minutes and gigabytes.  It is
        too late to refuse it, so the watchers beyond a limit lose their connections instead.  They
        keep their sessions, and catch up as after any lost connection."""
        self._lost = lost = applied.lost_acls or {}
        is_long = len(applied.changes) > 2
        firings = self.watches.trigger(
            applied.changes, self._events_max, self._weigh if is_long else None
        )
        if firings:
            self.notify(firings, zxid, lost)
        if self.watches.flooded:
            self._close_flooded()
        return len(firings)

    def _weigh(self, path: str) -> int:
        return CHECKED * ((path in self._tree.acls) + (path in self._lost))

    def _close_flooded(self) -> None:
        links = self._links
        flooded = [links.by_id[each] for each in self.watches.take_flooded() if each in links.by_id]
        for link in flooded:
            links.close(link)
        if flooded:
            links.failures.append(
                f"closing the connections of {len(flooded)} watchers, because one transaction has "
                f"more work than {self._events_max:,} plain events: send shorter multis, or raise "
                "maxRequestWork"
            )

    def notify(self, firings: list[Firing], zxid: int, lost: dict[str, AclList]) -> None:
        """Send events to connections that may read the path, by its ACL at the change."""
        links = self._links
        last_event, last_path = None, ""
        encoded = b""
        acls: list[AclList] = []
        known: dict[int, Identities] = {}
        for link_id, event, path in firings:
            if event is not last_event or path != last_path:
                last_event, last_path = event, path
                encoded = encode_event(zxid, event, path)
                acls = self._acls_at_event(event, path, lost)
            link = links.by_id.get(link_id)
            if link is None:  # it is closed, and its watches wait for `forget_more`
                continue
            if acls and not _may_read(link, acls, known):
                continue
            links.counts.watch_bytes += len(encoded) - FRAME_HEAD
            links.emit(link, encoded)

    def _acls_at_event(
        self, event: EventType, path: str, lost: dict[str, AclList]
    ) -> list[AclList]:
        """The ACLs that must all allow the reader; none where the znode is open to the world.

        A multi can delete a znode and create it again.  The old ACL decides on the old znode's
        events, the new one on the creation, and both on events that may belong to either.
        """
        gone, there = lost.get(path), self._tree.acls.get(path)
        if event is EventType.NODE_DELETED:
            there = None
        elif event is EventType.NODE_CREATED and path in self._tree.nodes:
            gone = None
        return [acl for acl in (gone, there) if acl is not None]


def _may_read(link: ClientLink, acls: list[AclList], known: dict[int, Identities]) -> bool:
    """`known` keeps the indexed identities of the connections that have many."""
    identities = link.identities
    if len(identities) > FEW:
        identities = known[link.id] = known.get(link.id) or indexed(identities)
    return allowed(acls[0], _READ, identities) and (
        len(acls) == 1 or allowed(acls[1], _READ, identities)
    )
