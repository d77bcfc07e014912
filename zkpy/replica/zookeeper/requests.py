"""Takes the requests of connections: what is answered at once, and what waits.

Reads are answered from this server's state.  Writes and syncs go to the present role, `Upstream`,
and come back as applied transactions, or by `refused`, `closed` and `synced`.  A read behind a
write of its connection waits in the connection's queue until that write is answered (C2).

Some requests are barriers: later ones of the connection are not even examined before they are
answered.  The later requests wait in `deferred`, like requests beyond the connection's share of a
pass.
"""

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Final

from librt.strings import read_i32_be

from zkpy.base.errors import ZkError
from zkpy.base.limits import Limits
from zkpy.base.steps import TimeSlice
from zkpy.replica.backend import Upstream
from zkpy.replica.keys.requests import KeyRequests
from zkpy.replica.zookeeper.audit import Audit
from zkpy.replica.zookeeper.authentication import Authentication
from zkpy.replica.zookeeper.links import LARGE_BYTES, LINKS_PER_PASS, Body, ClientLink, LinkTable
from zkpy.replica.zookeeper.long_reads import LongReads
from zkpy.replica.zookeeper.optable import OPS, Op, Work, write_reply
from zkpy.replica.zookeeper.outstanding import Outstanding, Waiting
from zkpy.replica.zookeeper.reads import Reads, take_watches
from zkpy.replica.zookeeper.watch_events import WATCHES_AT_ONCE, WatchEvents
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire import forwarding, request_numbers
from zkpy.wire.client import Event, Request, encode_reply
from zkpy.wire.codes import XID_PING, ErrorCode, OpCode
from zkpy.wire.records import SetWatches, SetWatches2, SyncRequest
from zkpy.wire.txn import NO_NUMBER, TxnHeader

# Plain names for the hot path: reading an enum's member takes as long as a whole check.
_WRITE: Final = Work.WRITE
_RECONFIG: Final = int(OpCode.RECONFIG)
_PING: Final = int(OpCode.PING)
_SESSION_MOVED: Final = int(ErrorCode.SESSION_MOVED)
_BURST: Final = 16
"""Requests that arrive together and are served without measuring their replies or their time."""
_BURST_BYTES: Final = 8 * 1024
"""The largest size of such a burst.  The count alone is not enough, because a request may be a long
multi."""
REQUESTS_AT_ONCE: Final = 500
"""Requests of one connection that are served in one pass, or that wait for one write.  They take 1
to 3 ms; a single read from a socket may bring 10,000."""
WRITE_BYTES_PER_PASS: Final = 1024 * 1024
"""When another write like the last one would exceed this many bytes, further ones wait for the next
pass.  A follower copies each byte five times on its way to the leader."""
_BARRIERS: Final = (int(OpCode.AUTH), int(OpCode.SASL))
"""Requests that change the identities of a connection.  They wait for the connection's outstanding
writes, and later requests wait for them, so that each is checked by the identities of its time."""
_LONG_READS: Final = tuple(opcode for opcode, op in OPS.items() if op.work is Work.LONG_READ)
_LONG: Final = (int(OpCode.SET_WATCHES), int(OpCode.SET_WATCHES2), *_LONG_READS)
"""Requests that may take several passes; later requests of the connection wait for them."""
_COSTLY: Final = (int(OpCode.GET_ACL), *_LONG)
"""Requests of which a connection may have only one waiting for a write, since all that wait for a
write are answered at once."""
_WAIT: Final = 1 << 32
"""The opcode of `await_backlog`'s requests, which no client can send.  Their xid is a zxid."""


class Requests:
    """The requests of all connections, from their bytes to their replies."""

    def __init__(
        self,
        outstanding: Outstanding,
        limits: Limits,
        links: LinkTable,
        authentication: Authentication,
        events: WatchEvents,
        audit: Audit | None,
        time_slice: TimeSlice,
    ) -> None:
        # Copied, since each request reads them, and `limits` is not compiled.
        self._waiting_max = limits.outstanding_per_connection_max
        self._outstanding_max = limits.outstanding_max
        self._share_bytes_max = limits.share_bytes_max
        self._bytes_max = limits.outstanding_bytes_max
        """While outstanding writes have more bytes than this, new requests wait."""
        self._throttle_bytes = self._bytes_max
        """`_bytes_max`, or 0 when this pass has taken enough writes.  So one comparison tells that
        a request need not wait."""
        self._taken_bytes = 0
        """The bytes of the writes since `begin_pass`."""
        self.long_reads = LongReads(
            limits.changes_per_pass, links, self._reply, self._after_long_read
        )
        self._links = links
        self._authentication = authentication
        self._events = events
        self._audit = audit
        self._time_slice = time_slice
        self.outstanding = outstanding
        self.keys: KeyRequests | None = None
        """Requests on keys, whose answers arrive here, too."""
        self.run_queue: dict[int, ClientLink] = {}
        """Connections with deferred requests for the next pass that may serve them."""

    def enter(self, state: ReplicatedState, upstream: Upstream) -> None:
        """Begin a role, when all connections of the one before are closed."""
        self._state = state
        self._reads = Reads(state, self._events.watches)
        self.long_reads.enter(state, self._reads)
        self.backlog_zxid = 0
        """In a reader process: the last zxid of its backlog, which other readers may have shown."""
        self._next_read_zxid = 0
        """The next long read begins when this is applied."""
        self._upstream = upstream
        self.outstanding = Outstanding(
            self.outstanding.server, self.outstanding.incarnation, self.outstanding.last_number
        )
        self.confirmed: deque[tuple[int, int]] = deque()
        """(barrier, number) of syncs, which end when the barrier is applied here."""
        self._finishing = False
        self.run_queue = {}

    def suspend(self, upstream: Upstream) -> None:
        """The leader is lost, and the connections stay.  The barrier of a sync may never be
        committed, so syncs are asked again, too."""
        self._upstream = upstream
        self.confirmed.clear()

    def send_again(self, upstream: Upstream) -> None:
        """Send all outstanding writes and syncs to the leader, which has none of them."""
        self._upstream = upstream
        outstanding = self.outstanding
        for waiting in outstanding.start_again():
            link = waiting.link
            number = waiting.number
            assert isinstance(link, ClientLink)
            if link.closed:  # by the answer to an earlier request
                outstanding.take(number)
            elif waiting.is_write:
                self._submit(link, waiting.request, number)
            else:
                upstream.sync(number)
        if self._audit is not None:
            self._audit.log_orphans_as_unknown(outstanding)

    def forget(self, link: ClientLink) -> None:
        self.run_queue.pop(link.id, None)
        self.long_reads.forget(link)
        self.outstanding.forget(link)
        link.deferred.clear()

    def forget_lists(self) -> None:
        """Free the memory of long lists of children, which are kept for other clients."""
        self._reads.forget_lists()

    # --- in

    def receive(self, link: ClientLink, data: bytes) -> None:
        """Handle bytes of a connection that has a session."""
        connection = link.connection
        events = connection.receive_data(data)
        count = len(events)
        link.received += count
        if count > _BURST or (count > 1 and len(data) > _BURST_BYTES):
            link.defer(events)  # type: ignore[arg-type]  # after the handshake, all are requests
            self._time_slice.start()
            self._drain(link)
            if link.deferred:
                self._answer_deferred_pings(link)
        else:
            self._take_each(link, events)
        if count:
            last = events[-1]
            assert type(last) is Request
            link.last_opcode = last.opcode
            link.last_xid = last.xid
        if connection.error is not None and not link.closed:
            self._links.refuse(link, connection.error)

    def _answer_deferred_pings(self, link: ClientLink) -> None:
        """A ping never waits (C2)."""
        others: deque[Request] = deque()
        for request in link.deferred:
            if not self._answer_if_ping(link, request):
                others.append(request)
        link.deferred = others

    def _take_each(self, link: ClientLink, events: list[Event]) -> None:
        for event in events:
            assert type(event) is Request
            if link.deferred or link.awaits_barrier:
                if not self._answer_if_ping(link, event):
                    link.defer([event])
            elif self.outstanding.bytes > self._throttle_bytes and not self._may_pass(link, event):
                if not self._answer_if_ping(link, event):
                    link.defer([event])
                    self.run_queue[link.id] = link
            else:
                self._on_request(link, event)
            if link.closed:
                return

    def is_overloaded(self, link: ClientLink) -> bool:
        """Whether too many writes are outstanding, or too many requests of this link wait."""
        return (
            len(link.queue) + len(link.deferred) > self._waiting_max
            or len(self.outstanding) > self._outstanding_max
            or self.outstanding.bytes > self._bytes_max
        )

    def _drain(self, link: ClientLink) -> None:
        """Serve deferred requests, up to a barrier or this link's share of the pass.

        A few kilobytes of requests can ask for gigabytes of replies; with the share, other clients
        wait only for a part of them.  The work is a loop without recursion: where syncs or
        reconfigs are refused at once, a barrier ends while it is being set, and the next one may
        be deferred behind it.
        """
        if not link.is_draining:
            link.is_draining = True
            self._serve_deferred(link)
            link.is_draining = False

    def _serve_deferred(self, link: ClientLink) -> None:
        deferred = link.deferred
        out = link.out
        size = 0
        count = 0
        while (
            deferred
            and not link.awaits_barrier
            and not link.closed
            and link.id not in self.run_queue
        ):
            is_throttled = self.outstanding.bytes > self._throttle_bytes
            if self._awaits_own_writes(link) or (
                is_throttled and not self._may_pass(link, deferred[0])
            ):
                self.run_queue[link.id] = link
                return
            request = deferred.popleft()
            self._on_request(link, request)
            if out:
                size += read_i32_be(out[-1], 0)
            count += 1
            is_late = self._time_slice.is_up(1, request.size) and len(deferred) > 0
            if is_late or size > self._share_bytes_max or count >= REQUESTS_AT_ONCE:
                self.run_queue[link.id] = link
                return

    def _awaits_own_writes(self, link: ClientLink) -> bool:
        """Whether the link's deferred requests wait for its earlier writes.  More writes would
        overload the server, which then stops reading from other clients, too."""
        return bool(link.queue) and len(self.outstanding) >= self._outstanding_max

    def _may_pass(self, link: ClientLink, request: Request) -> bool:
        """Whether a request is served although the writes of this pass are throttled."""
        if link.queue and self.outstanding.bytes > self._bytes_max:
            return False
        op = OPS.get(request.opcode)
        return op is None or op.work is not _WRITE

    @property
    def has_work(self) -> bool:
        """Whether the next pass can serve deferred requests or long reads."""
        if self.long_reads.waiting:
            return True
        if not self.run_queue or self.outstanding.bytes > self._bytes_max:
            return False
        return any(
            not link.send_buffer_full and not self._awaits_own_writes(link)
            for link in self.run_queue.values()
        )

    def begin_pass(self) -> None:
        self._taken_bytes = 0
        if not self._throttle_bytes:
            self._throttle_bytes = self._bytes_max
        if self.run_queue:
            self._serve_run_queue()

    def _serve_run_queue(self) -> None:
        """Serve deferred requests, in a new pass, of clients that read their replies.  If thousands
        of connections wait, they take turns."""
        if self.outstanding.bytes > self._bytes_max:
            return
        next_links = list(islice(self.run_queue.values(), LINKS_PER_PASS))
        had_room: list[int] = []
        self._time_slice.start()
        for link in next_links:
            if self._time_slice.is_up(0, 0):
                break
            self.run_queue.pop(link.id, None)
            is_open = self._throttle_bytes != 0 and self.outstanding.bytes <= self._bytes_max
            if is_open and len(self.outstanding) < self._outstanding_max:
                had_room.append(link.id)
            if link.send_buffer_full:
                self.run_queue[link.id] = link
            else:
                self._drain(link)
        for link_id in had_room:  # they come last next time, or two clients could keep all places
            if link_id in self.run_queue:
                self.run_queue[link_id] = self.run_queue.pop(link_id)

    # --- while entries wait that clients may have seen elsewhere

    def expect(self, zxid: int) -> None:
        self.backlog_zxid = max(self.backlog_zxid, zxid)

    def await_backlog(self, link: ClientLink) -> None:
        """The requests that the connection sends from now on wait for `backlog_zxid`, except pings
        and writes.  They do not wait for later entries, of which there may always be more."""
        if self.backlog_zxid > self._state.zxid:
            link.defer([Request(self.backlog_zxid, _WAIT, None)])
            self.run_queue[link.id] = link

    def _wait(self, link: ClientLink, request: Request) -> None:
        """Defer the connection's next request until the zxid of this wait is applied.

        A write does not wait, or it would be lost if its client left.  Its answer comes behind that
        zxid anyway, and later reads wait for the answer."""
        if not link.deferred:
            return
        opcode = link.deferred[0].opcode
        is_write = opcode in OPS and OPS[opcode].work is _WRITE
        if opcode != _WAIT and not is_write and request.xid > self._state.zxid:
            self._defer_to_next_pass(link, request)

    # --- long reads

    @property
    def is_reading(self) -> bool:
        """Whether a long read has begun, so that entries should wait."""
        return self.long_reads.begun is not None

    def _read_long(self, link: ClientLink, request: Request) -> None:
        self.long_reads.take(link, request)

    def read_more(self) -> None:
        """Go on with long reads, in a new pass."""
        if self._state.zxid >= self._next_read_zxid:
            self.long_reads.read_more()

    def _after_long_read(self, link: ClientLink) -> None:
        self._next_read_zxid = self.backlog_zxid
        if link.send_buffer_full and link.deferred:  # each of them may be another long read
            self.run_queue[link.id] = link
        self._advance_queue(link)

    # --- one request

    def _on_request(self, link: ClientLink, request: Request) -> None:
        if link.must_authenticate and request.opcode not in _BARRIERS and request.opcode != _WAIT:
            self._authentication.refuse(link, request)
            return
        op = OPS.get(request.opcode)
        if op is not None and op.read is not None and not link.queue:
            self._answer_read(link, request, op)
        elif op is not None and op.work is _WRITE:
            self.write(link, request)
        elif link.queue and request.opcode != OpCode.SYNC and request.opcode != _WAIT:
            if self._answer_if_ping(link, request):
                return
            self.outstanding.admit_read(link, request)
            link.awaits_barrier = (
                op is None
                or request.opcode in _BARRIERS
                or request.opcode in _COSTLY
                or len(link.queue) >= REQUESTS_AT_ONCE  # reads behind a write are answered at once
            )
        else:
            self._serve_local(link, request)

    def _defer_to_next_pass(self, link: ClientLink, request: Request) -> None:
        """Go on with a request in the next pass."""
        link.defer_first(request)
        self.run_queue[link.id] = link

    def _answer_if_ping(self, link: ClientLink, request: Request) -> bool:
        """Answer a ping before the requests that wait; returns whether the request is one.

        Behind a write that a slow disk or a missing quorum holds up, its client would take this
        server for dead.  Clients do not count the answers to pings among the others."""
        is_ping = request.opcode == _PING and not link.must_authenticate
        if is_ping:
            self._ping(link, request)
        return is_ping

    def _answer_read(self, link: ClientLink, request: Request, op: Op) -> None:
        assert op.read is not None
        try:
            body = op.read(self._reads, link, request.body)
        except ZkError as refusal:
            self._links.emit_error(link, request.xid, self._state.zxid, refusal.code)
            return
        self._reply(link, request, self._state.zxid, body)

    def _reply(self, link: ClientLink, request: Request, zxid: int, body: Body) -> None:
        if isinstance(body, bytes) and len(body) < LARGE_BYTES:
            self._links.emit(link, encode_reply(request.xid, zxid, 0, body))
        else:
            self._links.emit_large(link, encode_reply(request.xid, zxid, 0), body)

    def write(self, link: ClientLink, request: Request) -> None:
        number = self.outstanding.admit_write(link, request)
        self._taken_bytes += request.size
        if self._taken_bytes + request.size > WRITE_BYTES_PER_PASS:
            self._throttle_bytes = 0
        if self._audit is not None:
            self._audit.begin(number, link, request)
        # A reconfig may have to wait at the leader, and later requests must not overtake it.
        link.awaits_barrier = request.opcode == _RECONFIG
        self._submit(link, request, number)

    def _submit(self, link: ClientLink, request: Request, number: int) -> None:
        outstanding = self.outstanding
        if link.is_brief:  # this server vouches for the session, as for a local one
            number = request_numbers.for_local_session(number)
        header = TxnHeader(
            link.session, request.xid, outstanding.server, outstanding.incarnation, number, 0
        )
        self._upstream.submit(header, request.opcode, request.body, link.identities)

    def _advance_queue(self, link: ClientLink) -> None:
        """The head of the queue is answered: answer the requests that only waited for it.

        No request is queued behind a barrier, so the barrier ends when the queue is empty.
        """
        self._serve_waiting(link)
        if link.awaits_barrier and not link.queue:
            link.awaits_barrier = False
            self._drain(link)

    def _serve_waiting(self, link: ClientLink) -> None:
        queue = link.queue
        count = 0
        while count < len(queue) and queue[count].number == NO_NUMBER:
            count += 1
        served = queue[:count]
        del queue[:count]
        for waiting in served:
            if link.closed:
                return
            request = waiting.request
            op = OPS.get(request.opcode)
            if waiting.refusal:
                self._links.emit_error(link, request.xid, self._state.zxid, waiting.refusal)
            elif op is not None and op.read is not None:
                self._answer_read(link, request, op)
            else:
                self._serve_local(link, request)

    # --- requests that need no log, and are no plain reads

    def _serve_local(self, link: ClientLink, request: Request) -> None:
        _LOCAL.get(request.opcode, Requests._unknown)(self, link, request)

    def _unknown(self, link: ClientLink, request: Request) -> None:
        """Answer UNIMPLEMENTED with zxid -1, then close the connection, as ZooKeeper does."""
        self._links.emit_error(link, request.xid, -1, ErrorCode.UNIMPLEMENTED)
        self._links.close(link)

    def _ping(self, link: ClientLink, request: Request) -> None:
        self._links.emit(link, encode_reply(XID_PING, self._state.zxid, 0))

    def _authenticate(self, link: ClientLink, request: Request) -> None:
        self._authentication.handle(link, request)

    def _close(self, link: ClientLink, request: Request) -> None:
        """Answer closeSession for a session that ended without a transaction."""
        self._links.emit(link, encode_reply(request.xid, self._state.zxid, 0))
        self._links.close(link)

    def _set_watches(self, link: ClientLink, request: Request) -> None:
        """Set the watches of a reconnected client, which may have a hundred thousand.

        Later passes handle the rest: each path is compared with the tree for itself."""
        body = request.body
        assert isinstance(body, SetWatches | SetWatches2)
        some, has_more = take_watches(body, WATCHES_AT_ONCE)
        self._events.notify(self._reads.set_watches(link, some), -1, {})
        if has_more:
            self._defer_to_next_pass(link, request)
        else:
            self._links.emit(link, encode_reply(request.xid, self._state.zxid, 0))

    def _sync(self, link: ClientLink, request: Request) -> None:
        """Answer when all earlier proposals are applied here.

        Later requests of the client are deferred, and not even forwarded: a read behind the sync
        is answered after it, and must not then show a later write of its own connection (C2); nor
        may that write, applied meanwhile, be answered with a lower zxid than the read (C3).
        """
        number = self.outstanding.admit_write(link, request)
        link.awaits_barrier = True
        self._upstream.sync(number)

    # --- answers of the present role

    def synced(self, number: int, barrier: int) -> None:
        """A quorum has confirmed the leader: the sync is done when `barrier` is applied here."""
        if not request_numbers.is_probe(number):
            self.confirmed.append((barrier, number))
            self.finish_syncs()
        elif self._links.probes is not None:
            self._links.probes.on_answer(number)

    def finish_syncs(self) -> None:
        """A loop without recursion, because the next sync may be deferred behind this one."""
        if self._finishing:
            return
        self._finishing = True
        confirmed = self.confirmed
        while confirmed and confirmed[0][0] <= self._state.zxid:
            barrier, number = confirmed.popleft()
            waiting = self.outstanding.take(number)
            if waiting is not None:
                self._answer_sync(waiting)
            else:
                self._answer_elsewhere(number, forwarding.Synced(number, barrier))
        self._finishing = False

    def _answer_sync(self, waiting: Waiting) -> None:
        """With the present zxid, not the barrier: a ping may have shown a later one (C3)."""
        link = waiting.link
        body = waiting.request.body
        assert isinstance(link, ClientLink) and link.queue[0] is waiting
        assert isinstance(body, SyncRequest)
        link.queue.pop(0)
        reply = encode_reply(waiting.request.xid, self._state.zxid, 0, body.encode())
        self._links.emit(link, reply)
        self._advance_queue(link)

    def closed(self, number: int) -> None:
        """The session with that closeSession is closed without a transaction."""
        self._finish_without_txn(number, 0)

    def refused(self, number: int, code: int) -> None:
        """The write or sync with that number is refused without a log entry."""
        if self._audit is not None:
            self._audit.refused(number)
        self._finish_without_txn(number, code or int(ErrorCode.SYSTEM_ERROR))

    def _finish_without_txn(self, number: int, refusal: int) -> None:
        """Answer the request in its turn: earlier ones may still be outstanding."""
        waiting = self.outstanding.take(number)
        if waiting is None:  # its connection is gone, or elsewhere
            self._answer_elsewhere(number, forwarding.Refused(number, refusal))
            return
        link = waiting.link
        assert isinstance(link, ClientLink)
        waiting.number = NO_NUMBER
        if refusal == ErrorCode.THROTTLED_OP:
            # Members report a full disk to each other with this code.  The connection's thread of
            # kazoo before 2.11 dies of it, so the client gets a code that all clients know.
            self._links.counts.ops_throttled += 1
            refusal = int(ErrorCode.SYSTEM_ERROR)
        waiting.refusal = refusal
        self._advance_queue(link)

    def _answer_elsewhere(self, number: int, message: forwarding.Message) -> None:
        """Pass on an answer for which no connection of this process waits."""
        if request_numbers.is_for_keys(number) and self.keys is not None and self.keys.owns(number):
            self.keys.answer(number, message)
        elif self._links.reader_links is not None:
            self._links.reader_links.answer(number, message)

    def applied(self, waiting: Waiting, applied: Applied, zxid: int) -> None:
        """Answer a write, then the reads that waited for exactly this state."""
        link = waiting.link
        request = waiting.request
        queue = link.queue
        assert isinstance(link, ClientLink) and queue[0] is waiting
        queue.pop(0)
        link.wrote = True
        if not applied.error:
            body = write_reply(request.opcode, request.body, applied)
            self._reply(link, request, zxid, body)
        elif applied.error != _SESSION_MOVED:
            self._links.emit_error(link, request.xid, zxid, applied.error)
        else:
            self._links.close(link)  # without a reply: the client may be served elsewhere
        if queue or link.deferred or link.awaits_barrier:
            self._advance_queue(link)


_LOCAL: Final[dict[int, Callable[[Requests, ClientLink, Request], None]]] = {
    OpCode.PING: Requests._ping,
    OpCode.AUTH: Requests._authenticate,
    OpCode.SASL: Requests._authenticate,
    OpCode.CLOSE_SESSION: Requests._close,
    OpCode.SET_WATCHES: Requests._set_watches,
    OpCode.SET_WATCHES2: Requests._set_watches,
    OpCode.SYNC: Requests._sync,
    _WAIT: Requests._wait,
    **dict.fromkeys(_LONG_READS, Requests._read_long),
}
