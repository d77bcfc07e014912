"""A reader: a process that serves clients from a copy of the main process's tree, without IO.

`wire.reader` lists the messages between the two.  A `Copy` applies what the main process has
applied, in the same order.  A `Reader` is a copy with clients.  Their writes, claims and syncs go
to the main process, as a learner's go to its leader.

A page of shared memory makes all readers of a server answer like one process:

    READY   whether the ensemble can store keys
    SENT    how many frames the main process has sent to every reader.  It raises this before it
            sends them.
    ALIVE   when the main process last knew that it may serve clients, in ms

A reader that has had fewer frames takes the others before it looks at a client's request.  So a
read shows every write that any client of this server has seen, whichever reader answered that one
(C1, C3), and no reader answers in a role that has ended.  If ALIVE is old, the main process stands
still or hears no quorum: answers wait, as they would there (C13).
"""

import random
import struct
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, Protocol

from zkpy.effects import EntryKind, Ready
from zkpy.errors import CorruptionError
from zkpy.replica.backend import Backend
from zkpy.replica.client_server import ClientServer
from zkpy.replica.clients.audit import Audit
from zkpy.replica.clients.connections import Clients
from zkpy.replica.core import ReplicaOptions
from zkpy.replica.keys.requests import KeyRequests, Place
from zkpy.replica.keys.roles import FIRST_KEYS_NUMBER, NUMBER_BITS, LearnerKeys
from zkpy.replica.learner import LearnerBackend
from zkpy.replica.long_txns import LongTxns
from zkpy.replica.membership import shown
from zkpy.replica.read_only import ReadOnlyBackend
from zkpy.replica.snapshots import ReceivedSnapshot
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire import forwarding
from zkpy.wire import txn as txns
from zkpy.wire.reader import DIGEST, NUMBER, ROLE, Frame, Kind, SnapStep, pack, unpack_entries
from zkpy.wire.txn import CloseSessionTxn, MultiTxn, Txn, TxnHeader
from zkpy.zab.quorum import VoterSet

SENT: Final = 0
ALIVE: Final = 1
READY: Final = 2
PAGE_SIZE: Final = 24
"""Signed numbers of 64 bits."""

READER_BITS: Final = NUMBER_BITS
"""Reader n counts its links and its forward numbers from n << 40, so that an answer or an applied
entry finds its request.  The main process begins at 0."""
ID_SHIFT: Final = 34
"""Its session ids are those of a server that started n << 34 ms later (half a year): two readers
must not draw the same one."""
MAIN: Final = 0
"""The main process, as the leader of a reader's backend."""
HEARD_TICKS: Final = 4
"""A reader reports so many times in a tick which sessions it has heard from."""
WITHHELD_MS: Final = 5
"""The time between two looks at ALIVE while answers wait."""

_OPENED: Final = struct.Struct(">qq")
_TXN: Final = int(EntryKind.TXN)
_CONFIG: Final = int(EntryKind.CONFIG)


class Follower(Protocol):
    """Has clients."""

    def begin(self, zxid: int, header: TxnHeader, txn: Txn) -> Iterator[None] | None:
        """The parts of a long transaction; None if it is short."""

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, applied: Applied) -> None:
        """Tell them of a short one."""


class Copy:
    """The main process's tree and role, as its frames describe them."""

    def __init__(self, state: ReplicatedState) -> None:
        self.state = state
        self.position = 0
        """Frames taken of those that go to every reader."""
        self.roles = 0
        self.serving = self.read_only = False
        self.leader, self.epoch, self.cluster_id = -1, 0, 0
        self.role = b""
        """As its frame says it."""
        self._received = ReceivedSnapshot()
        self._follower: Follower | None = None
        self._applying: Iterator[None] = iter(())
        """The rest of the last entries."""
        self.has_more = False
        """Whether there is any."""

    def follow(self, follower: Follower) -> None:
        """This process is a reader from now on, with clients that are told of each transaction."""
        self._follower = follower
        self._received.abort()  # only the template takes snapshots

    def go_on(self) -> None:
        """Apply the next part of a long transaction."""
        for _ in self._applying:
            return
        self.has_more = False

    def finish(self) -> None:
        """Apply all parts that are left."""
        while self.has_more:
            self.go_on()

    def take(self, kind: int, body: bytes) -> None:
        """Take the next frame, behind all of those before."""
        self.finish()
        if kind == Kind.ENTRIES:
            self.position += 1
            self._applying, self.has_more = self._apply(body), True
            self.go_on()
        elif kind == Kind.ROLE:
            self.position += 1
            self.roles += 1
            self.note_role(body)
        elif kind == Kind.SNAPSHOT:
            self._take_snapshot(body[0], body[1:])

    def note_role(self, body: bytes) -> None:
        self.role, role = body, ROLE.unpack(body)
        self.serving, self.read_only, self.leader, self.epoch, self.cluster_id = role

    def _apply(self, body: bytes) -> Iterator[None]:
        """Apply entries, with pauses in a long transaction if there are clients.

        It has none if another change is behind it: reads in the pauses would lack that one, which
        another reader may have answered."""
        digest, entries = unpack_entries(body)
        for position, (zxid, kind, data) in enumerate(entries):
            change = decode_entry(zxid, kind, data)
            if change is None:
                self.state.apply_other(zxid)
                continue
            header, txn = change
            parts = None if self._follower is None else self._follower.begin(zxid, header, txn)
            if parts is not None:
                is_last = not any(each[1] in (_TXN, _CONFIG) for each in entries[position + 1 :])
                for _ in parts:
                    if is_last:
                        yield
                continue
            applied = self.state.apply(zxid, header, txn)
            if self._follower is not None:
                self._follower.applied(zxid, header, txn, applied)
        assert self.state.digest == digest, "the tree differs from the main process's"

    def _take_snapshot(self, step: int, data: bytes) -> None:
        """Damage is ignored: the main process has found it, too, and fetches another snapshot."""
        received = self._received
        try:
            if step == SnapStep.BEGIN:
                received.begin()
            elif step == SnapStep.DATA:
                received.feed(data)
            elif step == SnapStep.END:
                received.finish(DIGEST.unpack(data)[0])
            elif step == SnapStep.ADOPT:
                self.state = received.take(NUMBER.unpack(data)[0])
            else:
                received.abort()
        except CorruptionError:
            received.abort()


def decode_entry(zxid: int, kind: int, data: bytes) -> tuple[TxnHeader, Txn] | None:
    """The transaction in an entry; None if it changes nothing in the tree."""
    if kind == _TXN:
        return txns.decode(data)
    return shown(VoterSet.decode(data).at(zxid)) if kind == _CONFIG else None


class ReaderKeys(LearnerKeys):
    """Sends everything to the main process."""

    def __init__(
        self, state: ReplicatedState, incarnation: int, outbox: "Outbox", page: memoryview
    ) -> None:
        LearnerKeys.__init__(self, state.keys, incarnation, partial(outbox.send, MAIN))
        self._page = page

    @property
    def ready(self) -> bool:
        return self._page[READY] != 0


class ClientAudit(Audit):
    """The main process logs the deletes that no client asked for."""

    def _tell_deleted(self, changes: object) -> None:
        """Nothing to do."""

    def session_closed(self, session: int, changes: object) -> None:
        """Nothing to do."""


class Outbox:
    """Frames for the main process, where a backend expects its link to the leader."""

    def __init__(self) -> None:
        self.frames: list[bytes] = []

    def send(self, sid: int, data: bytes) -> bool:
        self.frames.append(pack(Kind.REQUEST, data))
        return True


class Reader(ClientServer):
    """A copy with clients.  `Driver` drives it like a `Replica`."""

    def __init__(
        self,
        number: int,
        copy: Copy,
        incarnation: int,
        page: memoryview,
        pull: Callable[[], list[Frame]],
        options: ReplicaOptions,
        *,
        rng: random.Random,
        wall_ms: int,
        now: int,
    ) -> None:
        """`copy`: the template's, from which this goes on.  `pull` waits for the next frames."""
        self._copy = copy
        copy.follow(self)
        self.options = options
        self._page = page
        self._pull = pull
        self._has_local = options.local_sessions is not None
        self.incarnation = incarnation
        self._tick_ms = options.limits.tick_ms
        self._now = now
        self._heard_at = now
        """When the main process is told next which sessions were heard from."""
        self._withheld = False
        self.asides: list[Frame] = []
        """Frames for the shell, which may come while this waits for others."""
        self.outbox = Outbox()
        self.clients = Clients(
            options.server_id,
            incarnation,
            copy.state,
            options.limits,
            options.authenticator,
            wall_ms + (number << ID_SHIFT),
            rng,
            ClientAudit() if options.audited else None,
            None,  # the main process has the local sessions
        )
        self.clients.requests.outstanding.last_number = number << READER_BITS
        self.keys = KeyRequests(
            options.server_id,
            incarnation,
            self._find_place,
            copy.state,
            options.limits,
            self._advance,
            FIRST_KEYS_NUMBER + (number << READER_BITS),
        )
        self.clients.requests.keys = self.keys
        self.clients.handshakes.catch_up = copy.finish
        self._enter()

    @property
    def state(self) -> ReplicatedState:
        return self._copy.state

    @property
    def amid_multi(self) -> bool:
        """Always False: a reader answers no command from its tree."""
        return False

    # --- from the main process ---

    def receive_peer(self, sid: int, message: Frame, now: int) -> None:
        """Take a frame that was not pulled."""
        self._now = self._backend.now = now
        self.take(*message)

    def take(self, kind: int, body: bytes) -> None:
        if kind == Kind.ANSWER:
            self._on_answer(forwarding.decode(body))
        elif kind == Kind.OPENED:
            number, timeout_ms = _OPENED.unpack_from(body)
            self.clients.handshakes.opened_at_once(number, timeout_ms, body[_OPENED.size :])
        elif kind == Kind.LEAVE:
            link = self.clients.links.by_session.get(NUMBER.unpack(body)[0])
            if link is not None:
                self.clients.links.close(link)
        elif kind in (Kind.TEXT, Kind.REPORT, Kind.HOLD):
            self.asides.append((kind, body))
        else:
            self._copy.take(kind, body)
            if kind == Kind.ROLE:
                self._enter()
            elif self.clients.requests.confirmed:
                self.clients.requests.finish_syncs()

    def _on_answer(self, message: forwarding.Message) -> None:
        if isinstance(message, forwarding.Refused) and not message.code:
            self.clients.requests.closed(message.number)
        else:
            self._backend.receive(MAIN, message)

    def _enter(self) -> None:
        """Begin a role: as in the main process, all clients have to connect again."""
        self._backend = self._open_backend()
        at_once = self.options.limits.operations_at_once
        self._long_txns = LongTxns(at_once, self.state, self._backend, self.clients)
        self.clients.enter(self._backend, self._copy.serving, self._copy.read_only)
        sync = None if self._copy.leader < 0 else self._sync_keys
        self.keys.enter(self.state, self._backend.keys, sync)
        self.outbox.frames.append(pack(Kind.ENTERED, NUMBER.pack(self._copy.roles)))

    def _find_place(self) -> Place:
        return Place(
            self._copy.cluster_id, self.options.server_id, self._copy.leader, self._copy.epoch
        )

    def _sync_keys(self, number: int) -> None:
        self.outbox.send(MAIN, forwarding.encode(forwarding.Sync(number)))

    def _open_backend(self) -> Backend:
        backend = self._open_clients_backend()
        if self._copy.leader >= 0:
            backend.keys = ReaderKeys(self.state, self.incarnation, self.outbox, self._page)
        return backend

    def _open_clients_backend(self) -> Backend:
        clients = self.clients
        if self._copy.read_only and not self._has_local:
            return ReadOnlyBackend(self.state, clients.requests, clients.links, self._now)
        return LearnerBackend(
            MAIN if self._copy.serving or self._copy.read_only or self._copy.leader >= 0 else None,
            self.incarnation,
            self.outbox,
            clients.requests,
            clients.handshakes,
            clients.links,
            self._now,
        )

    def begin(self, zxid: int, header: TxnHeader, txn: Txn) -> Iterator[None] | None:
        parts = self._long_txns.begin(zxid, header, txn)
        return self._guard(parts) if parts is not None and type(txn) is MultiTxn else parts

    def _guard(self, parts: Iterator[None]) -> Iterator[None]:
        """Leave out the pauses of a multi that come before the reads of its paths wait: another
        reader may have answered it."""
        has_begun = False
        for _ in parts:
            has_begun = has_begun or self.clients.requests.amid_parts
            if has_begun:
                yield

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, applied: Applied) -> None:
        """As `Replica` does: events, the reply, and then the reads that waited for this state."""
        self.clients.applied(zxid, header, applied)
        if type(txn) is CloseSessionTxn:
            self.clients.session_closed(header.session, applied.changes)

    def _advance(self, now: int) -> None:
        self._now = self._backend.now = now
        sent = self._page[SENT]  # read once: a busy main process may always be ahead
        while self._copy.position < sent:
            for kind, body in self._pull():
                self.take(kind, body)

    # --- out ---

    def handle_timer(self, now: int) -> None:
        self._advance(now)
        self.clients.handle_timer(now)
        self.keys.handle_timer(now)
        if now >= self._heard_at:
            self._heard_at = now + max(1, self._tick_ms // HEARD_TICKS)
            self.tell_heard()

    def tell_heard(self) -> None:
        """Tell which sessions were heard from.  A process that goes on as this reader knows nothing
        of clients that have left."""
        self.outbox.frames.append(pack(Kind.HEARD, self._backend.ping_payload()))

    def ready(self) -> Ready:
        if self._copy.has_more:
            self._copy.go_on()
            self.clients.requests.finish_syncs()  # the last entry may be no transaction
        self.clients.begin_pass()
        self.keys.flush()
        self._backend.flush()
        self._withheld = self._now - self._page[ALIVE] > self._tick_ms
        clients, updated, closes = (
            ([], [], []) if self._withheld else self.clients.links.take_output()
        )
        failures = self.clients.take_failures() if self.clients.failures else ()
        return Ready(clients=clients, updated=updated, closes=closes, failures=failures)

    def deadline(self) -> int | None:
        links = self.clients.links
        if self._withheld and links.has_output:
            return self._now + WITHHELD_MS  # ALIVE changes without a frame
        if links.delayed or self._copy.has_more:
            return self._now
        due = self.clients.deadline()
        keys_due = self.keys.deadline()
        if due is None or (keys_due is not None and keys_due < due):
            due = keys_due
        return self._heard_at if due is None else min(due, self._heard_at)

    def take_words(self) -> list[tuple[int, str]]:
        """(link, four-letter word) since the last call; the main process answers."""
        return self.clients.handshakes.take_words()

    def take_admin(self) -> list[tuple[int, str]]:
        """None: see `take_words`."""
        return []

    def take_notices(self) -> list[tuple[bool, str]]:
        notices, self.clients.notices = self.clients.notices, []
        return [(False, notice) for notice in notices]

    def reset_counts(self) -> None:
        self.clients.reset_counts()
