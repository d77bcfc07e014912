"""What has come from other members for the replica, until the replica takes it."""

from zkpy.base.effects import SnapEvent
from zkpy.wire.peer import Ping


class Inbox:
    def __init__(self) -> None:
        self._replica_messages: list[tuple[int, bytes]] = []
        self._pings: list[tuple[int, Ping]] = []
        self.snap_events: list[SnapEvent] = []

    def add_replica_message(self, sid: int, data: bytes) -> None:
        self._replica_messages.append((sid, data))

    def add_ping(self, sid: int, ping: Ping) -> None:
        self._pings.append((sid, ping))

    def add_snap_event(self, event: SnapEvent) -> None:
        self.snap_events.append(event)

    def discard_messages(self) -> None:
        """A role has ended.  The events of a SNAP stay, since the replica must see how it ends."""
        self._replica_messages.clear()
        self._pings.clear()

    def take_replica_messages(self) -> list[tuple[int, bytes]]:
        messages, self._replica_messages = self._replica_messages, []
        return messages

    def take_pings(self) -> list[tuple[int, Ping]]:
        pings, self._pings = self._pings, []
        return pings

    def take_snap_events(self) -> list[SnapEvent]:
        events, self.snap_events = self.snap_events, []
        return events
