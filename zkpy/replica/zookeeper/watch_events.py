"""Sends watch events to the clients of this server that may read the changed znodes."""

from collections import deque
from typing import Final

from zkpy.base.compiled import COMPILED
from zkpy.replica.zookeeper.counts import FRAME_HEAD
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.watches import ALL, Firing, WatchTable
from zkpy.state.acl import AclList, allowed, pack
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire.client import encode_event
from zkpy.wire.codes import EventType, Perm

WATCHES_AT_ONCE: Final = 1000
"""Watched paths that one pass adds for a client, or removes for closed ones: some 2 ms."""
EVENT_WORK: Final = 2 if COMPILED else 4
"""What an event counts for, in the units of `maxRequestWork`."""
CHECKED: Final = 16
"""The check of an ACL for one watcher counts as this many events."""
_ACLS_OF_AN_EVENT: Final = 2
"""The most ACLs that decide on one event: see `_acls_at_event`."""
_READ: Final = int(Perm.READ)


class _ReadChecks:
    """Checks and remembers which connections an ACL lets read, during one transaction."""

    def __init__(self, checks_max: int) -> None:
        self._checks_left = checks_max
        self._known: dict[bytes, dict[int, bool]] = {}
        """A packed ACL -> connection -> whether it may read."""
        self.unchecked: dict[int, None] = {}
        """The connections that have missed an event, because no check was left."""

    def find_readers(
        self, connections: list[int], links: dict[int, ClientLink], acls: dict[bytes, AclList]
    ) -> list[int]:
        """The connections that all ACLs allow to read, and that have missed no event so far."""
        for packed, acl in acls.items():
            known = self._known.setdefault(packed, {})
            for link_id in connections:
                if link_id not in known:
                    link = links.get(link_id)
                    known[link_id] = link is not None and self._check(link, acl)
            connections = [link_id for link_id in connections if known[link_id]]
        unchecked = self.unchecked
        if unchecked:
            return [link_id for link_id in connections if link_id not in unchecked]
        return connections

    def _check(self, link: ClientLink, acl: AclList) -> bool:
        self._checks_left -= 1
        if self._checks_left < 0:
            self.unchecked[link.id] = None
            return False
        return allowed(acl, _READ, link.identities)


class WatchEvents:
    """Sends events, and removes the watches of closed connections."""

    def __init__(self, links: LinkTable, work_max: int) -> None:
        self._links = links
        self._events_max = work_max // EVENT_WORK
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
        budget = WATCHES_AT_ONCE
        while self.leaving and budget > 0:
            count = self.watches.count_paths(self.leaving[0])
            if self.watches.forget(self.leaving[0], budget):
                self.leaving.popleft()
            budget -= count + 1

    def trigger_watches(self, zxid: int, applied: Applied, *, ends_session: bool) -> int:
        """Send the events of a transaction; returns their number.

        A long multi below thousands of recursive watches could take minutes and gigabytes.  It is
        too late to refuse it, so the watchers beyond a limit lose their connections instead.  They
        keep their sessions, and catch up as after any lost connection.

        The end of a session has no such limit, because no client could send a shorter one.  The
        leader bounds its size (`replica.sessions.stepwise_close`)."""
        watches_before = self.watches.count
        if ends_session:
            budget = ALL
        else:
            budget = self._events_max
        firings = self.watches.trigger(applied.changes, budget)
        count = 0
        if firings:
            one_shots = watches_before - self.watches.count
            if ends_session:
                free_checks = ALL
            else:
                free_checks = _ACLS_OF_AN_EVENT * one_shots
            count = self.notify(firings, zxid, applied.lost_acls or {}, free_checks)
        if self.watches.flooded:
            self._close_flooded(self.watches.take_flooded())
        return count

    def _close_flooded(self, connections: list[int]) -> None:
        links = self._links
        flooded = [links.by_id[link_id] for link_id in connections if link_id in links.by_id]
        for link in flooded:
            links.close(link)
        if flooded:
            links.log.failure(
                f"closing the connections of {len(flooded)} watchers, because one transaction has "
                f"more work than {self._events_max:,} plain events: send shorter multis, or raise "
                "maxRequestWork"
            )

    def notify(
        self, firings: list[Firing], zxid: int, lost_acls: dict[str, AclList], free_checks: int = 0
    ) -> int:
        """Send events to connections that may read the path, by its ACL at the change.  Returns the
        number of all events, also of those that were not sent.

        `free_checks` is the number of checks of ACLs that do not count against the limit."""
        links = self._links
        by_id = self._links.by_id
        checks: _ReadChecks | None = None
        count = 0
        for connections, event, path in firings:
            count += len(connections)
            acls = self._acls_at_event(event, path, lost_acls)
            if acls and checks is None:
                events = sum([len(firing[0]) for firing in firings])
                checks = _ReadChecks(free_checks + self._count_checks(events))
            if checks is not None:
                connections = checks.find_readers(connections, by_id, acls)
            encoded = encode_event(zxid, event, path)
            sent = 0
            for link_id in connections:
                link = by_id.get(link_id)
                if link is not None:  # otherwise its watches wait for `forget_more`
                    links.emit(link, encoded)
                    sent += 1
            links.counts.watch_bytes += sent * (len(encoded) - FRAME_HEAD)
        if checks is not None and checks.unchecked:
            self._close_flooded(list(checks.unchecked))
        return count

    def _count_checks(self, events: int) -> int:
        """How many checks of ACLs fit beside the events.  One for each connection always does, and
        so do those of a `setWatches`."""
        spare = max(0, self._events_max - events) // CHECKED
        return spare + len(self._links.by_id) + WATCHES_AT_ONCE

    def _acls_at_event(
        self, event: EventType, path: str, lost_acls: dict[str, AclList]
    ) -> dict[bytes, AclList]:
        """The ACLs that must all allow the reader, by their packed form; none for an open znode.

        A multi can delete a znode and create it again.  The old ACL decides on the old znode's
        events, the new one on the creation, and both on events that may belong to either.
        """
        old_acl = lost_acls.get(path)
        new_acl = self._tree.acls.get(path)
        if event is EventType.NODE_DELETED:
            new_acl = None
        elif event is EventType.NODE_CREATED and path in self._tree.nodes:
            old_acl = None
        return {pack(acl): acl for acl in (old_acl, new_acl) if acl is not None}
