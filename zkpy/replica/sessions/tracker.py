"""The leader decides when a session opens, moves and ends.

The sessions themselves are replicated (`state.sessions`).  Their deadlines and owners are not: they
end with the leadership, and a new leader gives every session its full timeout (C11).

    opens     The leader proposes its createSession.  The member that sent the request owns it.
    moves     Its client resumes it at a member, which asks the leader to *revalidate* it.
    expires   The timeout has passed since its client was last heard, and since the last renewal of
              each lease that another member has for it (`leases`).
    ends      Its closeSession is applied, which the client has sent or the leader has proposed.
"""

from functools import partial
from hmac import compare_digest
from typing import Final

from zkpy.base.effects import EntryKind
from zkpy.base.limits import Limits
from zkpy.replica.leader.answers import Answers
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.replica.sessions.leases import FIRST_GRANT, GrantedLeases
from zkpy.replica.sessions.moves import Moves
from zkpy.replica.sessions.old_members import LEASES_VERSION, OldLearner
from zkpy.replica.sessions.stepwise_close import StepwiseCloses
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.state.apply import ReplicatedState
from zkpy.wire.forwarding import EXPIRED, Revalidate
from zkpy.wire.txn import LEADER, CreateSessionTxn, TxnHeader
from zkpy.zab.zab import Zab

_PROOF: Final = int(EntryKind.PROOF)


class SessionTracker:
    """The global sessions during one leadership."""

    def __init__(
        self,
        state: ReplicatedState,
        pending: PendingChanges,
        zab: Zab,
        links: LinkTable,
        answers: Answers,
        limits: Limits,
        versions: dict[int, int],
        now: int,
    ) -> None:
        self._state = state
        self._pending = pending
        self._zab = zab
        self._links = links
        self._answers = answers
        self._moves = Moves()
        self.closes = StepwiseCloses(state, pending.closing, limits.ephemerals_at_once)
        self.expiry = ExpiryQueue(limits.tick_ms)
        self.expiry.inherit(list(state.sessions), state.sessions.timeout_of, now)
        self._versions = versions
        self._leases: dict[int, GrantedLeases] = {}

    def leases_of(self, server: int, now: int) -> GrantedLeases:
        """The leases of the present link with that learner."""
        leases = self._leases.get(server)
        if leases is None:
            if self._versions.get(server, LEASES_VERSION) < LEASES_VERSION:
                leases = OldLearner(server, self.expiry, self._answers, now)
            else:
                leases = GrantedLeases(server, self.expiry, self._answers, now)
            self._leases[server] = leases
        return leases

    def _grant_lease(self, server: int, session: int, grant: int, now: int) -> None:
        """The leader needs no lease for its own clients, because it sees their connections."""
        if server != self._zab.me:
            self.leases_of(server, now).grant(session, grant)

    # --- a session opens

    def on_create_proposed(self, header: TxnHeader, txn: CreateSessionTxn, now: int) -> None:
        self.expiry.track(header.session, txn.timeout_ms, header.origin, now)
        self._grant_lease(header.origin, header.session, FIRST_GRANT, now)

    def on_create_applied(self, session: int, txn: CreateSessionTxn, now: int) -> None:
        """The timeout of a new session begins again when its client can be told of it."""
        self._pending.opening.pop(session, None)
        if self.expiry.get(session) is None:
            self.expiry.track(session, txn.timeout_ms, LEADER, now)
        else:
            self.expiry.touch(session, now)

    # --- a session moves

    def revalidate(self, server: int, request: Revalidate, now: int) -> None:
        """Decide whether a client may resume its session at that member, and answer the member.

        A request that has to wait for a move comes here again."""
        session = request.session
        known = self._state.sessions.get(session) or self._pending.opening.get(session)
        if known is None or not compare_digest(known.password, request.password):
            self._answers.revalidated(server, request, EXPIRED)
        elif session in self.closes:
            self.closes.defer(server, request)
        elif not self.is_alive(session):
            self._answers.revalidated(server, request, EXPIRED)
        elif session in self._moves:
            self._moves.defer(server, request)
        else:
            has_moved = not self.expiry.is_owned_by(session, server)
            self.expiry.track(session, known.timeout_ms, server, now)
            if has_moved and self._zab.keeps_clients:
                self._moves.begin(server, request)
            else:
                self._grant_lease(server, session, request.link, now)
                self._answers.revalidated(server, request, known.timeout_ms)

    def is_alive(self, session: int) -> bool:
        """Whether an open session has neither expired nor begun to close."""
        if session in self.closes or session in self._pending.closing:
            return False
        return session in self.expiry

    def propose_moves(self) -> None:
        """Call this at the end of each pass."""
        if self._moves.unrecorded and self._zab.serving:
            zxid = self._zab.propose(_PROOF, self._moves.encode())
            self._moves.on_proposed(zxid)

    def finish_moves(self, now: int) -> None:
        if self._moves.proposed:
            for server, request in self._moves.take_recorded(self._state.zxid):
                self.revalidate(server, request, now)

    def on_kept(self, server: int, sessions: list[int], now: int) -> None:
        """The member has kept the connections of these sessions since an earlier role."""
        for session in sessions:
            timeout_ms = self._state.sessions.timeout_of(session)
            if timeout_ms is None or not self.is_alive(session):
                if server != self._zab.me:
                    self.leases_of(server, now).revoke(session)
                continue
            self._grant_lease(server, session, FIRST_GRANT, now)
            # A session whose client has come to another member in this epoch stays there.
            if self.expiry.owner_of(session) in (None, LEADER):
                self.expiry.track(session, timeout_ms, server, now)

    def on_member_lost(self, server: int) -> None:
        if server in self._leases:
            self._leases.pop(server).on_link_lost()
        self.closes.on_member_lost(server)
        self._moves.on_member_lost(server)

    # --- a session expires

    def begin_round(self, number: int, now: int) -> None:
        for leases in self._leases.values():
            leases.begin_round(number, now)

    def take_expired(self, now: int) -> list[int]:
        """The sessions whose closeSession the leader has to propose now."""
        expired = self.expiry.take_due(now, partial(self._find_last_heard, now))
        for session in expired:
            self._links.counts.sessions_expired += 1
            self._links.log.info(f"expiring session {session:#x}")
            for leases in self._leases.values():
                if session in leases:
                    leases.revoke(session)
        return expired

    def _find_last_heard(self, now: int, session: int) -> int:
        heard_ms = self._links.last_heard(session)
        for leases in self._leases.values():
            if session in leases:
                heard_ms = max(heard_ms, leases.last_heard(session, now))
        return heard_ms

    def on_pause(self, pause_ms: int) -> None:
        """Extend all sessions, because what clients sent meanwhile is still unread (C11)."""
        self.expiry.extend(pause_ms, self._links.heard_ms)
        for leases in self._leases.values():
            leases.on_pause(pause_ms)

    # --- a session ends

    def begin_step_of_close(self, session: int) -> list[str]:
        """Accept no further write of the session, and return the ephemerals to delete next."""
        self.expiry.forget(session)
        return self.closes.next_ephemerals(session)

    def accept_final_close(self, header: TxnHeader, now: int) -> bool:
        """Let the closeSession pass the check of the owner; False if the session has ended."""
        timeout_ms = self._state.sessions.timeout_of(header.session)
        if timeout_ms is None:
            return False
        self.expiry.track(header.session, timeout_ms, header.origin, now)
        return True

    def finish_close(self, session: int) -> None:
        """The closeSession that follows the last step is proposed."""
        for server, request in self.closes.finish(session):
            self._answers.revalidated(server, request, EXPIRED)

    def on_close_applied(self, session: int) -> None:
        self.expiry.forget(session)
        for leases in self._leases.values():
            leases.forget(session)
        self._pending.closing.pop(session, None)
