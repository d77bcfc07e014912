"""A learner has a *session lease* for each session that is connected to it.

The leader never concludes from a missing message that a client is silent.  It assumes that a member
hears all clients for which it has a lease, until the member says otherwise.

    granted    The leader proposes the member's createSession, or consents to its `Revalidate`.  On
               a new link, the member first names the sessions that it has `Kept`.
    renewed    Each ping or sync of the member, such as its `probes`, renews all leases of the link.
    released   The connection has closed, or the member serves it no more because it was silent for
               the whole timeout.  `Released` says how long the client has been silent.
    lost       The link ends.  Its clients count as heard at the last renewal.
    revoked    The session has expired for want of renewals.  `Revoked` reaches the member before
               the answer to any later probe, so its `reply_gate` never opens for that session.

So a lost renewal silences the member, and a lost release delays the expiry.  Several members may
have a lease for one session, as after a late handshake, and the session outlives all of them.
Only one of them is its owner, and may forward its writes.
"""

from struct import Struct
from typing import Final

from zkpy.replica.leader.answers import Answers
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.state.sessions import SessionTable
from zkpy.wire import forwarding
from zkpy.wire.peer import Ping

RELEASE: Final = Struct(">qqq")
"""One lease in `Released`: the session, the grant, and the client's silence in ms."""
FIRST_GRANT: Final = 0
"""A grant has a number, so that a release cannot end a later one.  A new or kept session has this
number, and a resumed one has that of its connection."""
SWEEPS_PER_TICK: Final = 2
MUTED_AT_ONCE: Final = 1000
MUTED_TICKS: Final = 2
"""A silent connection stays open until its session ends, but for this long at most.  If it were
closed at once, the library of a hung program could resume the session just before it expires."""


class GrantedLeases:
    """The leader's side of one link."""

    def __init__(self, server: int, expiry: ExpiryQueue, answers: Answers, now: int) -> None:
        self._server = server
        self._expiry = expiry
        self._answers = answers
        self._renewed_ms = now
        self._grants: dict[int, int] = {}
        """Session -> its last grant."""

    def __contains__(self, session: int) -> bool:
        return session in self._grants

    def grant(self, session: int, grant: int) -> None:
        self._grants[session] = grant

    def renew(self, now: int) -> None:
        self._renewed_ms = now

    def begin_round(self, number: int, now: int) -> None:
        """Only `old_members` needs to know when the leader pings."""

    def on_ping(self, ping: Ping, now: int) -> None:
        self.renew(now)

    def on_pause(self, pause_ms: int) -> None:
        self._renewed_ms += pause_ms

    def last_heard(self, session: int, now: int) -> int:
        """The time from which the timeout of a leased session runs."""
        return self._renewed_ms

    def on_released(self, message: forwarding.Released, now: int) -> None:
        whole = len(message.leases) // RELEASE.size * RELEASE.size
        for session, grant, silent_ms in RELEASE.iter_unpack(message.leases[:whole]):
            self._expiry.touch(session, now - max(silent_ms, 0))
            # If the client has come back meanwhile, this message has crossed a newer grant.
            if self._grants.get(session) == grant:
                del self._grants[session]
                self._expiry.reschedule(session)

    def on_link_lost(self) -> None:
        for session in self._grants:
            self._expiry.touch(session, self._renewed_ms)

    def revoke(self, session: int) -> None:
        self._answers.send(self._server, forwarding.Revoked(session))

    def forget(self, session: int) -> None:
        self._grants.pop(session, None)


class Lease:
    __slots__ = ("grant", "heard_ms", "timeout_ms")

    def __init__(self, grant: int, timeout_ms: int, heard_ms: int) -> None:
        self.grant = grant
        self.timeout_ms = timeout_ms
        self.heard_ms = heard_ms
        """An open connection may have heard the client later."""


class HeldLeases:
    """The learner's side of one link."""

    def __init__(
        self, sessions: SessionTable, links: LinkTable, uplink: Uplink, tick_ms: int, now: int
    ) -> None:
        self._sessions = sessions
        self._links = links
        self._uplink = uplink
        self._sweep_ms = max(1, tick_ms // SWEEPS_PER_TICK)
        self._sweep_at = now + self._sweep_ms
        self._leases: dict[int, Lease] = {}
        self._muted_ms = MUTED_TICKS * tick_ms
        self._muted: dict[int, tuple[ClientLink, int]] = {}
        """Session -> its silent connection, and when that is closed at the latest."""
        self._changed: list[int] = []
        """The sessions that may have no connection at the end of this pass."""

    def keep(self, sessions: list[int]) -> None:
        """Call this before the first probe on the link, whose answer lets replies leave."""
        for session in sessions:
            timeout_ms = self._sessions.timeout_of(session)
            assert timeout_ms is not None
            self._leases[session] = Lease(FIRST_GRANT, timeout_ms, heard_ms=0)
        if sessions:
            self._uplink.send_at_once(forwarding.Kept(forwarding.pack_sessions(sessions)))

    def on_created(self, session: int, timeout_ms: int, now: int) -> None:
        # An upgraded session may be resumed before its createSession is applied.
        if session not in self._leases:
            self.on_granted(session, FIRST_GRANT, timeout_ms, now)

    def on_granted(self, session: int, grant: int, timeout_ms: int, now: int) -> None:
        self._leases[session] = Lease(grant, timeout_ms, now)
        self._changed.append(session)  # The client may have given up waiting.

    def on_connection_closed(self, session: int, heard_ms: int) -> None:
        lease = self._leases.get(session)
        if lease is not None:
            lease.heard_ms = max(lease.heard_ms, heard_ms)
            self._changed.append(session)

    def on_revoked(self, session: int) -> None:
        self.forget(session)
        self._links.disconnect([session])

    def forget(self, session: int) -> None:
        self._leases.pop(session, None)
        self._close_muted(session)

    def end(self) -> None:
        for session in list(self._muted):
            self._close_muted(session)

    def on_pause(self, pause_ms: int) -> None:
        """What clients have sent while this process stood still is unread (C11)."""
        for session, lease in self._leases.items():
            lease.heard_ms = max(lease.heard_ms, self._links.heard_ms(session)) + pause_ms

    def deadline(self) -> int | None:
        if not self._leases and not self._muted:
            return None
        return self._sweep_at

    def handle_timer(self, now: int) -> None:
        """Give up the connections that have been silent for their whole timeout."""
        if now < self._sweep_at:
            return
        for session, (_, close_at) in list(self._muted.items()):
            if now >= close_at:
                self._close_muted(session)
        silent: list[int] = []
        for session, lease in self._leases.items():
            if now - max(lease.heard_ms, self._links.last_heard(session)) >= lease.timeout_ms:
                silent.append(session)
        if len(silent) <= MUTED_AT_ONCE:
            self._sweep_at = now + self._sweep_ms
        for session in silent[:MUTED_AT_ONCE]:
            self._mute(session, now)

    def _mute(self, session: int, now: int) -> None:
        link = self._links.by_session.get(session)
        if link is None:  # A reader process has the connection.
            self._links.disconnect([session])
        else:
            self._close_muted(session)
            self._muted[session] = (link, now + self._muted_ms)
            self._links.mute(link)
        self._changed.append(session)

    def _close_muted(self, session: int) -> None:
        if session in self._muted:
            link, _ = self._muted.pop(session)
            self._links.hang_up(link)

    def flush(self, now: int) -> None:
        """Release the leases of the sessions that have lost their connections in this pass."""
        if not self._changed:
            return
        unused: dict[int, Lease] = {}
        for session in self._changed:
            if session in self._leases and not self._links.is_connected(session):
                unused[session] = self._leases.pop(session)
        self._changed.clear()
        if unused:
            self._release(unused, now)

    def _release(self, leases: dict[int, Lease], now: int) -> None:
        packed = [
            RELEASE.pack(session, lease.grant, now - lease.heard_ms)
            for session, lease in leases.items()
        ]
        self._uplink.send_at_once(forwarding.Released(b"".join(packed)))

    def take_touched_sessions(self, now: int) -> bytes:
        """Only the pings of `old_members` name sessions."""
        return b""
