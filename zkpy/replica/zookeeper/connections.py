"""The client connections of this server, from accept to close.

Each part has one job, and its own state:

    Authentication   the identities of a connection
    Handshakes       from its first packet to its session
    Requests         from its bytes to the replies, in order
    Events           what it is told by its watches
    Contact          whether they may be answered
    Keeping          which connections outlast a change of leader
    LocalSessions    if they are enabled: sessions that only this server knows
"""

import random
from typing import Final

from zkpy.base.limits import Limits
from zkpy.base.steps import TimeSlice, earlier
from zkpy.replica.backend import Backend, ReaderProcesses, Upstream
from zkpy.replica.leader.moves import MOVE
from zkpy.replica.zookeeper.audit import Audit
from zkpy.replica.zookeeper.authentication import Authentication
from zkpy.replica.zookeeper.contact import NEVER, Contact
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.replica.zookeeper.keeping import Keeping, Passage
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.local import LocalSessionRules, LocalSessions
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
        server_id: int,
        incarnation: int,
        state: ReplicatedState,
        limits: Limits,
        authenticator: Authenticator,
        wall_ms: int,
        rng: random.Random,
        audit: Audit | None,
        local_sessions: LocalSessionRules | None,
        time_slice: TimeSlice,
        hold_ms: int = 0,
        contact: Contact | None = None,
    ) -> None:
        self._state = state
        self.audit = audit
        """None without an audit log."""
        self.notices: list[str] = []
        """Lines for the operator's log."""
        self._warnings: dict[str, None] = {}
        """The notices that are warnings."""
        self.links = links = LinkTable(limits.frame_bytes_max, self._forget)
        self.contact = links.contact = contact
        self.failures, self.counts = links.failures, links.counts
        self._authentication = Authentication(authenticator, limits, rng, links)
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
        self.keeping = Keeping(links, hold_ms)
        self._withheld_max = limits.outstanding_per_connection_max
        self.local: LocalSessions | None = None
        """None if every session is replicated."""
        if local_sessions is not None:
            self.local = LocalSessions(
                local_sessions, server_id, limits, rng, links, requests, self.notices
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

    def enter(self, backend: Backend, serving: bool, read_only: bool = False) -> None:
        """Begin a role.  The connections of the one before get nothing of it; the next passes close
        them, and forget their requests.

        `serving`: all clients are served; `read_only`: only clients that accept reads alone.
        """
        if backend is self._backend:  # it goes on expiring their sessions
            for link in self.links.by_session.values():
                self._upstream.left(link)
        if self.keeping.out_of_contact_since is not None:
            self.links.discard_output()
        self.keeping.end()
        self.keeping.withheld_since = self.keeping.out_of_contact_since = None
        self._former.extend(self.links.drop_all())
        if self.audit is not None:
            self.audit.log_all_as_unknown()
        state = self._state
        upstream = self._take_backend(backend, serving)
        self._events.enter(state)
        self.requests.enter(state, upstream)
        self.handshakes.enter(state, upstream, serving, read_only)
        if self.relay is not None:
            self.relay.enter(state, backend, upstream, serving, read_only)

    def _take_backend(self, backend: Backend, serving: bool) -> Upstream:
        self._backend = backend
        if self.contact is not None:
            self.contact.hurry()
        if self.local is not None:
            self.local.enter(backend, self._state, serving)
        self._upstream: Upstream = backend if self.local is None else self.local
        return self._upstream

    # --- through a change of leader: see `zkpy.replica.zookeeper.keeping`

    def hold(self, backend: Backend) -> None:
        """The leader is lost, and the connections stay.  The caller withholds their output."""
        upstream = self._take_backend(backend, False)
        self.keeping.hold(self.requests.outstanding.last_number)
        self.requests.hold(upstream)
        self.handshakes.hold()
        if self.relay is not None:
            self.relay.change_role(backend, upstream, Passage.HOLD)

    def resume(self, backend: Backend, passage: Passage, judges_sessions: bool = True) -> None:
        """Serve the held connections again.  A reader leaves the sessions to its main process."""
        upstream = self._take_backend(backend, True)
        self.keeping.close_unsafe(passage, self._may_stay if judges_sessions else bool)
        if judges_sessions:
            kept = list(self.links.by_session)
            if self.relay is not None:
                kept += self.relay.keep_only(self._may_stay)
            backend.keep([session for session in kept if session in self._state.sessions])
        self.keeping.end()
        if self.relay is not None:
            self.relay.change_role(backend, upstream, passage)
        self.requests.send_again(upstream)
        self.handshakes.ask_again(upstream)

    def _may_stay(self, session: int) -> bool:
        """A session may be gone without a transaction: a local one that its client has closed, or
        whose upgrade was lost with the leader."""
        link = self.links.by_session.get(session)
        if (link is not None and link.is_brief) or (
            self.local is not None and session in self.local
        ):
            return True
        return session in self._state.sessions and session not in self.keeping.moved

    def note_moves(self, record: bytes) -> None:
        """A record of `zkpy.replica.leader.moves` is applied."""
        moved, relay = self.keeping.moved, self.relay
        for session, server in MOVE.iter_unpack(record):
            if server == self.requests.outstanding.server:
                moved.pop(session, None)
            elif session in self.links.by_session or (relay is not None and relay.has(session)):
                moved[session] = None

    def keep_contact(self, backend: Backend, now: int) -> None:
        """Send a probe if one is due.  Call it in each pass of a member that serves."""
        contact = self.contact
        if contact is not None and now >= contact.probe_at:
            backend.sync(contact.probe(now))

    def _find_shortest(self, contact: Contact) -> None:
        timeouts = [link.timeout_ms for link in self.links.by_session.values() if not link.is_own]
        if self.relay is not None:  # a session there may be too new for the state
            find = self._state.sessions.timeout_of
            timeouts += [find(each) or contact.shortest_ms for each in self.relay.sessions]
        contact.review(min(timeouts, default=NEVER))

    def take_output(
        self, is_withheld: bool, needs_contact: bool, now: int
    ) -> tuple[list[tuple[int, bytes]], list[int], list[int]]:
        """As `LinkTable.take_output`; call it once in a pass.  With `is_withheld`, no client gets
        output.  With `needs_contact`, a client gets none while `contact` is too old for it."""
        links, contact, least_timeout_ms = self.links, self.contact, 0
        if needs_contact and contact is not None and now >= contact.lost_at:
            least_timeout_ms = contact.least_timeout_ms(now)
        self.keeping.note_output(is_withheld, least_timeout_ms > 0, now)
        if is_withheld:
            return [], [], links.take_closes()
        if least_timeout_ms or links.withheld:
            links.withhold_below(least_timeout_ms)
        return links.take_output()

    def _close_former(self) -> None:
        """The newest first: a health check must not wait until thousands of sessions are closed."""
        room = FREED_PER_PASS
        while self._former and room > 0:
            link = self._former.pop()
            room -= _LINK_WEIGHT + len(link.queue) + len(link.held)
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
        link.is_own, link.identities, link.must_authenticate = True, identities, False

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
        if not link.session or self.keeping.withholds:
            return False
        return not (link.queue or link.held or link.connection.unfinished_bytes)

    def _is_overloaded(self, link: ClientLink) -> bool:
        return self.requests.is_overloaded(link) or (
            len(link.out) > self._withheld_max and self.keeping.withholds
        )

    def overloaded(self, link_id: int, now: int) -> bool:
        """Whether too many writes are outstanding, or too many requests of this link wait.

        The server has not read from the link until now, so the session counts as heard from,
        unless its client does not read either.
        """
        link = self.links.by_id.get(link_id)
        if link is None:
            return False
        if not link.choked:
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
            self._upstream.left(link)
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
        handshakes = self.handshakes
        due = handshakes.deadline() if handshakes.silent else None
        if self.links.blocked:
            due = earlier(due, self._tidy_at)
        if self.keeping.withholds:
            due = earlier(due, self.keeping.sweep_at)
        if self._refusals:
            due = earlier(due, self._refusals[0][0])
        if self.local is not None:
            due = earlier(due, self.local.deadline())
        return due

    def handle_timer(self, now: int) -> None:
        if now >= self._tidy_at:
            self._tidy_at = now + TIDY_MS
            self.requests.forget_lists()
            self.links.forgive_unread()
            if self.contact is not None:
                self._find_shortest(self.contact)
        self.handshakes.close_silent(now)
        self.keeping.handle_timer(now)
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
            self.handshakes.go_on()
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
        elif self.keeping.is_holding and waiting.link.queue[0] is not waiting:
            # The lost leader refused an earlier write, and its answer never came.
            assert isinstance(waiting.link, ClientLink)
            self.links.close(waiting.link)
        else:
            requests.applied(waiting, applied, zxid)
        if requests.confirmed:
            requests.finish_syncs()
        if type(txn) is CloseSessionTxn:
            self.session_closed(header.session, applied.changes)
        elif self.audit is not None and _is_step_of_session_end(header, txn):
            self.audit.session_closed(header.session, applied.changes)
        return events

    def session_closed(self, session: int, changes: list[Change]) -> None:
        """Close the connection of a closed session.  A reply to closeSession is sent already."""
        if self.audit is not None:
            self.audit.session_closed(session, changes)
        self.keeping.moved.pop(session, None)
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
        served = self.handshakes.serving or self.handshakes.read_only
        return len(self.local) if self.local is not None and served else 0

    def tell(self, is_warning: bool, line: str) -> None:
        """Add a line for the operator's log."""
        self.notices.append(line)
        if is_warning:
            self._warnings[line] = None

    def take_notices(self) -> list[tuple[bool, str]]:
        taken = [(notice in self._warnings, notice) for notice in self.notices]
        if taken:
            self.notices.clear()
            self._warnings.clear()
        return taken

    def take_failures(self) -> list[str]:
        """The errors of clients since the last call."""
        failed = self.failures.copy()
        self.failures.clear()
        return failed

    def reset_counts(self) -> None:
        """Reset all counters except those of packets, which each connection counts too."""
        self.counts.reset()
        self.links.sizes.reset()
        for told in self.watches.fired.values():
            told.reset()


def _is_step_of_session_end(header: TxnHeader, txn: Txn) -> bool:
    return header.origin == LEADER and type(txn) is MultiTxn
