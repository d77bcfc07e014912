"""The client connections of this server, from accept to close.

Each part has one job, and its own state:

    Authentication   the identities of a connection
    Handshakes       from its first packet to its session
    Requests         from its bytes to the replies, in order
    WatchEvents      what it is told by its watches
    ReplyGate        whether it may be answered
    LocalSessions    if they are enabled: sessions that only this server knows
"""

import random
from typing import Final

from zkpy.base.steps import TimeSlice, earlier
from zkpy.replica.backend import Backend, ReaderProcesses, Upstream
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.sessions.failover import (
    MovedSessions,
    Transition,
    close_unknown_outcomes,
    discard_unleased_output,
)
from zkpy.replica.sessions.local import LocalSessionRules, LocalSessions
from zkpy.replica.sessions.probes import NEVER, Probes
from zkpy.replica.sessions.reply_gate import ReplyGate
from zkpy.replica.zookeeper.audit import Audit
from zkpy.replica.zookeeper.authentication import Authentication
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.outstanding import Outstanding
from zkpy.replica.zookeeper.requests import Requests
from zkpy.replica.zookeeper.watch_events import WATCHES_AT_ONCE, WatchEvents
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.state.digest import Change
from zkpy.wire.codes import OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.txn import LEADER, CloseSessionTxn, MultiTxn, Txn, TxnHeader

_CREATE_SESSION: Final = int(OpCode.CREATE_SESSION)
TIDY_MS: Final = 1000
"""How long a long list of children is kept for other clients, and how long clients that do not read
may hold up the large replies of others."""
FREED_PER_PASS: Final = 4000
"""Requests of an earlier role that one pass frees, in about 1 ms."""
_LINK_WEIGHT: Final = 10
"""A link counts as this many requests."""


class Clients:
    """All client connections of one member, under one backend at a time."""

    def __init__(
        self,
        options: ReplicaOptions,
        state: ReplicatedState,
        *,
        incarnation: int,
        wall_ms: int,
        rng: random.Random,
        audit: Audit | None,
        local_sessions: LocalSessionRules | None,
        time_slice: TimeSlice,
    ) -> None:
        server_id = options.server_id
        limits = options.limits
        self._state = state
        self.audit = audit
        """None without an audit log."""
        self.probes: Probes | None = None
        if not options.standalone:
            self.probes = Probes()
        self.links = links = LinkTable(limits.frame_bytes_max, self._forget, self.probes)
        self.log = links.log
        self.counts = links.counts
        self._authentication = Authentication(options.authenticator, limits, rng, links)
        self._refusals = self._authentication.refusals
        self._events = WatchEvents(links, limits.request_work_max)
        self.watches = self._events.watches
        self.requests = requests = Requests(
            Outstanding(server_id, incarnation),
            limits,
            links,
            self._authentication,
            self._events,
            audit,
            time_slice,
        )
        self.handshakes = Handshakes(server_id, wall_ms, limits, links, requests)
        self.gate = ReplyGate(links, options.suspend_ms)
        self.moved = MovedSessions(server_id, links)
        self._last_sent = 0
        """While the clients are suspended, the number of the last write that a leader may have."""
        self._withheld_max = limits.outstanding_per_connection_max
        self.local: LocalSessions | None = None
        """None if every session is replicated."""
        if local_sessions is not None:
            self.local = LocalSessions(
                local_sessions, server_id, limits, rng, links, requests, self.handshakes
            )
        self.relay: ReaderProcesses | None = None
        """None without reader processes."""
        self._tidy_at = 0
        self._backend: Backend | None = None
        self._former: list[ClientLink] = []
        """Links of earlier roles, which later passes close and free."""

    def add_readers(self, relay: ReaderProcesses, backend: Backend) -> None:
        """From now on, reader processes serve clients, too."""
        self.relay = self.links.reader_links = relay
        handshakes = self.handshakes
        relay.enter(self._state, backend, self._upstream, handshakes.serving, handshakes.read_only)

    def adopt_state(self, state: ReplicatedState) -> None:
        """Use this state from the next role on."""
        self._state = state

    def enter(self, backend: Backend, *, serving: bool, read_only: bool = False) -> None:
        """Begin a role.  The connections of the one before get nothing of it; the next passes close
        them, and forget their requests.

        `serving`: all clients are served; `read_only`: only clients that accept reads alone.
        """
        is_new_role = backend is not self._backend
        if not is_new_role:  # The backend goes on expiring their sessions.
            for link in self.links.by_session.values():
                self._upstream.on_connection_closed(link)
            if self.relay is not None:
                for session in self.relay.sessions:
                    self.relay.close_active(session)
        self.gate.on_all_closed(backend.now, is_new_role=is_new_role)
        self.moved.clear()
        self._former.extend(self.links.drop_all())
        if self.audit is not None:
            self.audit.log_all_as_unknown()
        state = self._state
        upstream = self._set_backend(backend, serving=serving)
        self._events.enter(state)
        self.requests.enter(state, upstream)
        self.handshakes.enter(state, upstream, serving, read_only)
        if self.relay is not None:
            self.relay.enter(state, backend, upstream, serving, read_only)

    def _set_backend(self, backend: Backend, *, serving: bool) -> Upstream:
        self._backend = backend
        self._upstream: Upstream = backend
        if self.probes is not None:
            self.probes.on_new_role()
        if self.local is not None:
            self.local.enter(backend, self._state, serving)
            self._upstream = self.local
        return self._upstream

    # --- through a change of leader: see `zkpy.replica.sessions.failover`

    def suspend(self, backend: Backend) -> None:
        """The leader is lost, and the connections stay."""
        upstream = self._set_backend(backend, serving=False)
        if not self.gate.is_suspended:
            self._last_sent = self.requests.outstanding.last_number
        self.gate.suspend()
        self.requests.suspend(upstream)
        self.handshakes.suspend()
        if self.relay is not None:
            self.relay.change_role(backend, upstream, Transition.SUSPEND)

    def resume(self, backend: Backend, transition: Transition, *, is_reader: bool) -> None:
        """Serve the suspended clients again.  A reader leaves the sessions to its main process."""
        upstream = self._set_backend(backend, serving=True)
        if not is_reader:
            connected = self.links.by_session.values()
            self.links.abandon([link for link in connected if not self._may_stay(link.session)])
        if transition is Transition.SAME_EPOCH:
            close_unknown_outcomes(self.links, self._last_sent)
            discard_unleased_output(self.links, self._state.sessions)
        if not is_reader:
            kept = list(self.links.by_session)
            if self.relay is not None:
                kept += self.relay.keep_only(self._may_stay)
            backend.keep_sessions([session for session in kept if session in self._state.sessions])
        self.gate.resume()
        self.moved.clear()
        if self.relay is not None:
            self.relay.change_role(backend, upstream, transition)
        self.requests.send_again(upstream)
        self.handshakes.resume(upstream)

    def _may_stay(self, session: int) -> bool:
        """A session may be gone without a transaction: a local one that its client has closed, or
        whose upgrade was lost with the leader."""
        link = self.links.by_session.get(session)
        if link is not None and link.is_brief:
            return True
        if self.local is not None and session in self.local:
            return True
        return session in self._state.sessions and session not in self.moved

    def _update_shortest_timeout(self, probes: Probes) -> None:
        # The last output of a closed connection needs a probe too.
        links = [*self.links.by_session.values(), *self.links.list_with_output()]
        timeouts = [link.timeout_ms for link in links if link.timeout_ms and not link.is_own]
        if self.relay is not None:
            for session in self.relay.sessions:
                timeout_ms = self._state.sessions.timeout_of(session)
                if timeout_ms is None:  # The session is too new for the state.
                    timeout_ms = probes.shortest_timeout_ms
                timeouts.append(timeout_ms)
        probes.set_shortest_timeout(min(timeouts, default=NEVER))

    def _close_former(self) -> None:
        """The newest first: a health check must not wait until thousands of sessions are closed."""
        room = FREED_PER_PASS
        while self._former and room > 0:
            link = self._former.pop()
            room -= _LINK_WEIGHT + len(link.queue) + len(link.deferred)
            self.links.hang_up(link)
            self.requests.forget(link)
            self._events.forget(link)

    # --- connections ---

    def up(self, link_id: int, address: str, now: int, subject: str | None = None) -> None:
        link = self.links.open(link_id, address, now)
        self._authentication.on_connected(link, subject)
        self.handshakes.expect(link)

    def adopt(self, link_id: int, identities: Identities) -> None:
        link = self.links.by_id[link_id]
        link.is_own = True
        link.identities = identities
        link.must_authenticate = False

    def receive(self, link_id: int, data: bytes, now: int) -> bool:
        """Handle bytes from a client; returns whether the link is now overloaded."""
        link = self.links.by_id.get(link_id)
        if link is None:  # it was closed in this pass
            return False
        link.heard_ms = now
        if link.session:
            self.requests.receive(link, data)
        else:
            self.handshakes.receive(link, data)
        return self._is_overloaded(link) and not self._is_answered(link)

    def _is_answered(self, link: ClientLink) -> bool:
        """Such a client adds nothing to an overload.  If it had to wait, a burst of writes on a
        slow link to the leader would stop all reads for seconds."""
        if not link.session or self.gate.withholds:
            return False
        return not (link.queue or link.deferred or link.connection.unfinished_bytes)

    def _is_overloaded(self, link: ClientLink) -> bool:
        return self.requests.is_overloaded(link) or (
            len(link.out) > self._withheld_max and self.gate.withholds
        )

    def overloaded(self, link_id: int, now: int) -> bool:
        """Whether too many writes are outstanding, or too many requests of this link wait.

        The server has not read from the link until now, so the session counts as heard from,
        unless its client does not read either.
        """
        link = self.links.by_id.get(link_id)
        if link is None:
            return False
        if not link.send_buffer_full:
            link.heard_ms = now
        return self._is_overloaded(link)

    def down(self, link_id: int) -> None:
        """Forget a closed connection.  Its session continues until it is closed or expires."""
        link = self.links.by_id.get(link_id)
        if link is not None:
            self.watches.forget(link_id, WATCHES_AT_ONCE)  # this step has no other work
            self.links.drop(link)

    def _forget(self, link: ClientLink) -> None:
        self.requests.forget(link)
        self._events.forget(link)
        if link.session:
            self._upstream.on_connection_closed(link)
        else:
            self.handshakes.forget(link)

    # --- time ---

    @property
    def has_work(self) -> bool:
        """Whether `begin_pass` has something to do."""
        left = len(self._former) + len(self._events.leaving) + len(self.handshakes.ahead)
        return left > 0 or self.requests.has_work

    def deadline(self) -> int | None:
        """When `handle_timer` is due; 0: work waits for the next pass."""
        if self.has_work:
            return 0
        due: int | None = None
        if self.handshakes.silent:
            due = self.handshakes.deadline()
        if self.links.blocked:
            due = earlier(due, self._tidy_at)
        if self.gate.withholds:
            due = earlier(due, self.gate.sweep_at)
        if self._refusals:
            due = earlier(due, self._refusals[0][0])
        if self.local is not None:
            due = earlier(due, self.local.deadline())
        return due

    def handle_timer(self, now: int) -> None:
        if now >= self._tidy_at:
            self._tidy_at = now + TIDY_MS
            self.requests.forget_lists()
            self.links.age_unread()
            if self.probes is not None:
                self._update_shortest_timeout(self.probes)
        self.handshakes.close_silent(now)
        self.gate.handle_timer(now)
        if self._refusals:
            self._authentication.send_refusals(now)
        if self.local is not None:
            self.local.handle_timer(now)

    def begin_pass(self) -> None:
        """Continue work that earlier passes left."""
        if self._former:
            self._close_former()
        if self._events.leaving:
            self._events.forget_more()
        if self.handshakes.ahead:
            self.handshakes.retry_ahead()
        self.requests.begin_pass()
        if self.requests.long_reads.waiting:
            self.requests.read_more()

    # --- applied transactions ---

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, applied: Applied) -> int:
        """Send the events of a transaction, then its reply, then the reads that waited for exactly
        this state.  Returns the number of events."""
        events = 0
        if self.watches.count:
            ends_session = type(txn) is CloseSessionTxn or _is_step_of_session_end(header, txn)
            events = self._events.trigger_watches(zxid, applied, ends_session=ends_session)
        requests = self.requests
        if self.audit is not None:
            self.audit.applied(requests.outstanding, header, applied)
        waiting = requests.outstanding.match(header)
        if waiting is None:
            pass
        elif waiting.request.opcode == _CREATE_SESSION:
            self.handshakes.opened(waiting, applied)
        elif self.gate.is_suspended and waiting.link.queue[0] is not waiting:
            # The lost leader refused an earlier write, and its answer never came.
            assert isinstance(waiting.link, ClientLink)
            self.links.close(waiting.link)
        else:
            requests.applied(waiting, applied, zxid)
        if requests.confirmed:
            requests.finish_syncs()
        if type(txn) is CloseSessionTxn:
            if header.origin == LEADER and self.probes is not None:
                self._drop_replies(header.session)
            self.session_closed(header.session, applied.changes)
        elif self.audit is not None and _is_step_of_session_end(header, txn):
            self.audit.session_closed(header.session, applied.changes)
        return events

    def _drop_replies(self, expired: int) -> None:
        """The gate may have withheld replies, which would now mislead the client."""
        link = self.links.by_session.get(expired)
        if link is not None:
            self.links.abandon([link])

    def session_closed(self, session: int, changes: list[Change]) -> None:
        """Close the connection of a closed session.  A reply to closeSession is sent already."""
        if self.audit is not None:
            self.audit.session_closed(session, changes)
        self.moved.forget(session)
        if self.local is not None:
            self.local.closed(session)
        if self.relay is not None:
            self.relay.session_closed(session)
        link = self.links.by_session.get(session)
        if link is not None:
            self.links.close(link)

    # --- for the operator ---

    @property
    def local_sessions(self) -> int:
        """How many there are; 0 while no client is served, though clients may resume them later."""
        if self.local is not None and (self.handshakes.serving or self.handshakes.read_only):
            return len(self.local)
        return 0

    def reset_counts(self) -> None:
        """Reset all counters except those of packets, which each connection counts too."""
        self.counts.reset()
        self.links.sizes.reset()
        for told in self.watches.fired.values():
            told.reset()


def _is_step_of_session_end(header: TxnHeader, txn: Txn) -> bool:
    return header.origin == LEADER and type(txn) is MultiTxn
