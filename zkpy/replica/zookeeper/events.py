"""The events that this server's clients get, by their watches."""

from collections import deque
from typing import Final

from zkpy.replica.zookeeper.counts import FRAME_HEAD
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.watches import Firing, WatchTable
from zkpy.state.acl import AclList, allowed
from zkpy.state.apply import ReplicatedState
from zkpy.wire.client import encode_event
from zkpy.wire.codes import EventType, Perm

WATCHES_AT_ONCE: Final = 1000
"""Watched paths that one pass adds for a client, or removes for closed ones: some 2 ms."""


class Events:
    """Sends events, and removes the watches of closed connections."""

    def __init__(self, links: LinkTable) -> None:
        self._links = links
        self.watches = WatchTable()
        self.leaving: deque[int] = deque()
        """Closed connections that still have watches."""

    def enter(self, state: ReplicatedState) -> None:
        self._tree = state.tree

    def forget(self, link: ClientLink) -> None:
        """Its watches go in `forget_more`: one step may close hundreds of connections."""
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

    def notify(self, firings: list[Firing], zxid: int, lost: dict[str, AclList]) -> None:
        """Send events to connections that may read the path, by its ACL at the change."""
        links = self._links
        last_event, last_path = None, ""
        encoded = b""
        acls: list[AclList] = []
        for link_id, event, path in firings:
            if event is not last_event or path != last_path:
                last_event, last_path = event, path
                encoded = encode_event(zxid, event, path)
                acls = self._acls_at_event(event, path, lost)
            link = links.by_id.get(link_id)
            if link is None:  # it is closed, and its watches wait for `forget_more`
                continue
            if acls and not all(allowed(acl, Perm.READ, link.identities) for acl in acls):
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
