"""What the other members say about themselves in the datagrams of the election."""

from dataclasses import dataclass

from zkpy.wire.peer import NO_VOTE, Notification, Role
from zkpy.zab.quorum import VoterSet


@dataclass(frozen=True, slots=True)
class Report:
    """One voter's report about itself."""

    standing: int
    cluster_id: bytes
    looks: bool
    """The voter has no leader either."""
    leader: int = NO_VOTE
    """The member that it follows or votes for."""
    zxid: int = 0
    """The last zxid of that member."""
    since: int = 0
    """When the voter began to say so."""


class Reports:
    """The last report of each sender since the search for a leader began."""

    def __init__(self) -> None:
        self.by_sender: dict[int, Report] = {}
        self._received_at: dict[int, int] = {}

    def of_members(self, members: VoterSet) -> dict[int, Report]:
        sids = members.everyone()
        return {sid: report for sid, report in self.by_sender.items() if sid in sids}

    def record(self, datagram: Notification, now: int) -> Report:
        looks = datagram.role == Role.LOOKING
        since = now
        if datagram.sid in self.by_sender:
            before = self.by_sender[datagram.sid]
            if before.looks == looks and before.cluster_id == datagram.cluster_id:
                since = before.since
        report = Report(
            datagram.standing, datagram.cluster_id, looks, datagram.leader, datagram.zxid, since
        )
        self.by_sender[datagram.sid] = report
        self._received_at[datagram.sid] = now
        return report

    def forget(self, sid: int) -> None:
        if sid in self.by_sender:
            del self.by_sender[sid]
            del self._received_at[sid]

    def forget_before(self, oldest: int) -> None:
        for sid, received_at in list(self._received_at.items()):
            if received_at < oldest:
                self.forget(sid)

    def clear(self) -> None:
        self.by_sender = {}
        self._received_at = {}
