"""Sessions on a link with a member of release 0.4.0 or older, which knows no session leases.

On such a link, each ping of the learner names the sessions that it has heard since its last one,
and the leader infers from these reports that the other clients are silent.  When `OLDEST_VERSION`
reaches `LEASES_VERSION`, delete this module, the calls that only it needs, and `Ping.sessions`.
"""

from typing import Final

from zkpy.replica.leader.answers import Answers
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.replica.sessions.leases import GrantedLeases, HeldLeases, Lease
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.state.sessions import SessionTable
from zkpy.wire.forwarding import pack_sessions, unpack_sessions
from zkpy.wire.peer import Ping

LEASES_VERSION: Final = 6
"""The first version of the members' protocol that has `Released` and `Revoked`."""


class OldLearner(GrantedLeases):
    """It releases no lease.  So a lease counts only until the reports show a silent client."""

    def __init__(self, server: int, expiry: ExpiryQueue, answers: Answers, now: int) -> None:
        super().__init__(server, expiry, answers, now)
        self._last_round = 0
        self._unanswered: tuple[int, int] | None = None
        """A round of pings that the learner has not answered yet, and when that round began."""
        self._reported_ms = 0
        """A report may have waited on a slow link, so it dates from when the leader asked."""

    def begin_round(self, number: int, now: int) -> None:
        # A new learner gets the last round's ping again.
        if self._unanswered is None and 0 < self._last_round < number:
            self._unanswered = (number, now)
        self._last_round = number

    def on_ping(self, ping: Ping, now: int) -> None:
        self.renew(now)
        if self._unanswered is not None:
            asked_round, asked_ms = self._unanswered
            if ping.round >= asked_round:
                self._reported_ms = asked_ms
                self._unanswered = None
        for session in unpack_sessions(ping.sessions):
            self._expiry.touch(session, now)

    def _may_be_heard(self, session: int) -> bool:
        """Clients ping after a third of their timeout, and give up a connection after two."""
        tracked = self._expiry.get(session)
        if tracked is None:
            return False
        return self._reported_ms - tracked.heard_ms < tracked.timeout_ms * 2 // 3

    def last_heard(self, session: int, now: int) -> int:
        if self._expiry.time_left(session, now) == 0 and self._may_be_heard(session):
            return self._renewed_ms
        return 0

    def on_link_lost(self) -> None:
        for session in self._grants:
            if self._may_be_heard(session):
                self._expiry.touch(session, self._renewed_ms)

    def revoke(self, session: int) -> None:
        """The learner closes the connection when it applies the closeSession."""


class OldLeader(HeldLeases):
    """It gets reports in place of releases."""

    def __init__(
        self, sessions: SessionTable, links: LinkTable, uplink: Uplink, tick_ms: int, now: int
    ) -> None:
        super().__init__(sessions, links, uplink, tick_ms, now)
        self._reported_ms = 0
        self._closed: list[int] = []

    def _release(self, leases: dict[int, Lease], now: int) -> None:
        for session, lease in leases.items():
            # A reader process may have heard the client before the last report, and said so later.
            if lease.heard_ms >= self._reported_ms - self._sweep_ms:
                self._closed.append(session)

    def take_touched_sessions(self, now: int) -> bytes:
        touched = self._closed
        self._closed = []
        readers = self._links.reader_links
        for session, lease in self._leases.items():
            heard_ms = max(lease.heard_ms, self._links.heard_ms(session))
            if readers is not None:
                heard_ms = max(heard_ms, readers.last_reported(session))
            if heard_ms >= self._reported_ms:
                touched.append(session)
        self._reported_ms = now
        return pack_sessions(touched)
