"""What the other members have reported of their clients.

A member that falls silent may go on answering clients for a while (`reply_gate`), and cannot say
so.  So its sessions count as heard when the member itself was last heard, unless it has reported
that their clients are silent.  A report may have waited on a slow link, so it dates from when the
leader asked for it.
"""

from zkpy.replica.sessions.expiry_queue import ExpiryQueue


class MemberReports:
    def __init__(self, expiry: ExpiryQueue) -> None:
        self._expiry = expiry
        self._heard: dict[int, int] = {}
        """Server id -> when that member was last heard from."""
        self._round = 0
        """The last round of pings that has begun."""
        self._asked: dict[int, tuple[int, int]] = {}
        """Server id -> a round of pings that it has not answered yet, and when that round began."""
        self._reported: dict[int, int] = {}
        """Server id -> the time up to which it has named the sessions that it has heard from."""
        self._unreported: dict[int, int] = {}
        """Session -> until when its member may have heard from it without a report."""

    def on_message(self, server: int, now: int) -> None:
        self._heard[server] = now

    def begin_round(self, number: int, now: int) -> None:
        """The leader's pings ask the members for the sessions that they have heard from."""
        if number == self._round:  # a new learner gets the last round's ping again
            return
        self._round = number
        for server in self._heard:
            if server not in self._asked:
                self._asked[server] = (number, now)

    def on_report(self, server: int, answered_round: int) -> None:
        """The member has named its sessions, in its answer to that round."""
        if server in self._asked:
            asked_round, asked_ms = self._asked[server]
            if answered_round >= asked_round:
                self._reported[server] = asked_ms
                del self._asked[server]

    def on_member_lost(self, server: int) -> None:
        """No later report makes up for one that was lost with the link."""
        for session in self._expiry.owned_by(server):
            self._allow_for_missing_report(session)

    def find_unreported(self, session: int, now: int) -> int:
        """Until when the session's member may have heard from it."""
        if self._expiry.time_left(session, now) == 0:
            self._allow_for_missing_report(session)
        return self._unreported.get(session, 0)

    def _allow_for_missing_report(self, session: int) -> None:
        tracked = self._expiry.get(session)
        assert tracked is not None
        # Clients ping after a third of their timeout, and give up a connection after two.
        silent_ms = self._reported.get(tracked.owner, 0) - tracked.heard_ms
        if tracked.owner in self._heard and silent_ms < tracked.timeout_ms * 2 // 3:
            self._unreported[session] = self._heard[tracked.owner]

    def forget(self, session: int) -> None:
        self._unreported.pop(session, None)

    def extend(self, pause_ms: int) -> None:
        for session in self._unreported:
            self._unreported[session] += pause_ms
        for server in self._heard:
            self._heard[server] += pause_ms
