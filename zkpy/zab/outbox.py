"""What a member has to tell other members and its operator, until the end of the pass."""

from zkpy.base.effects import DiskBatch
from zkpy.wire.peer import Notification, ReplicaMessage


class ZabReady:
    """The effects of one pass.  An effect that depends on a disk write comes only after `saved`."""

    def __init__(
        self,
        disk: DiskBatch | None,
        peers: list[tuple[int, object]],
        votes: list[tuple[int, object]],
        peer_closes: list[int],
        snapshots: list[int],
        halt: str | None,
        alarm: str | None,
    ) -> None:
        self.disk = disk
        self.peers = peers
        self.votes = votes
        self.peer_closes = peer_closes
        self.snapshots = snapshots
        """Learners that need a snapshot of the present state; begin it now."""
        self.halt = halt
        self.alarm = alarm
        """A problem that the operator has to know: no leader can be elected (see `stuck_election`),
        or a member of another ensemble was met."""


class Outbox:
    """It knows the links, so that no message outlives the link for which it was meant."""

    def __init__(self) -> None:
        self.links: dict[int, None] = {}
        """The members with which a link is up, the oldest link first."""
        self.why_halted: str | None = None
        """Why the server has to stop."""
        self._messages: list[tuple[int, object]] = []
        self._replica_messages: list[tuple[int, object]] = []
        """Sent behind all other messages of a pass, so that no answer overtakes its commit."""
        self._votes: list[tuple[int, object]] = []
        self._closes: list[int] = []
        self._alarms: list[str] = []
        self._warning: str | None = None

    # --- links

    def link_up(self, sid: int) -> None:
        self.links[sid] = None

    def link_down(self, sid: int) -> None:
        """The link has ended, so the shell need not close it any more."""
        if sid in self._closes:
            self._closes.remove(sid)
        if sid in self.links:
            self._forget_link(sid)

    def close(self, sid: int) -> None:
        if sid in self.links:
            self._forget_link(sid)
            self._closes.append(sid)

    def _forget_link(self, sid: int) -> None:
        del self.links[sid]
        self._messages = _without(sid, self._messages)
        self._replica_messages = _without(sid, self._replica_messages)

    # --- for other members

    def send(self, sid: int, message: object) -> None:
        if sid in self.links:
            self._messages.append((sid, message))

    def send_to_replica(self, sid: int, data: bytes) -> None:
        """The caller has checked that the link is up."""
        self._replica_messages.append((sid, ReplicaMessage(data)))

    def send_vote(self, sid: int, datagram: Notification) -> None:
        """A datagram of the election needs no link."""
        self._votes.append((sid, datagram))

    # --- for the operator

    def warn(self, warning: str) -> None:
        """It replaces a warning that has not been taken yet."""
        self._warning = warning

    def raise_alarm(self, alarm: str) -> None:
        self._alarms.append(alarm)

    def halt(self, why: str) -> None:
        self.why_halted = why

    # --- the end of a pass

    def take_warning(self) -> str | None:
        warning, self._warning = self._warning, None
        return warning

    def take_ready(self, disk: DiskBatch | None, snapshots: list[int]) -> ZabReady:
        alarm = None
        if self._alarms:
            alarm = "; ".join(self._alarms)
            self._alarms.clear()
        peers = self._messages + self._replica_messages
        ready = ZabReady(disk, peers, self._votes, self._closes, snapshots, self.why_halted, alarm)
        self._messages = []
        self._replica_messages = []
        self._votes = []
        self._closes = []
        return ready


def _without(sid: int, messages: list[tuple[int, object]]) -> list[tuple[int, object]]:
    return [(receiver, message) for receiver, message in messages if receiver != sid]
