"""Simulated members with reader processes (`readers` in zoo.cfg).

The readers are real (`zkpy.replica.readers.reader`), and so is the relay in the main process.
Their sockets are queues here, which take a random time.  A reader that dies is replaced from the
template, as on a real server.
"""

import marshal
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from zkpy.base.effects import Ready, Recovered
from zkpy.replica.readers.client_migration import pack_client, unpack_client
from zkpy.replica.readers.reader import (
    ALIVE,
    PAGE_SIZE,
    PROBED,
    READY,
    SENT,
    Copy,
    Reader,
)
from zkpy.replica.readers.relay import EVERY, TEMPLATE, find_alive, find_confirmed, open_relay
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.simulator.cluster import Clock, Member, SimulatedEnsemble
from zkpy.simulator.network import Socket
from zkpy.simulator.world import MS, SECOND, exponential
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotWriter, load
from zkpy.wire import request_numbers
from zkpy.wire.reader import Frame, Frames, Kind

COUNT: Final = 2
LIFE: Final = 3 * SECOND
"""Mean life of a reader while there are faults."""
STAY: Final = 200 * MS
"""Mean time until a reader moves to another process."""
HOLDS_MAX: Final = 50
"""Looks at what is under way, before a reader gives up to move."""
LATE_CHANCE: Final = 0.02
LATE: Final = 300 * MS
NODES_AT_ONCE: Final = 1000


def fork(copy: Copy) -> Copy:
    """What a new process has of it."""
    forked = Copy(copy_state(copy.state))
    forked.position, forked.roles = copy.position, copy.roles
    forked.set_role(copy.role)
    return forked


def copy_state(state: ReplicatedState) -> ReplicatedState:
    writer, chunks = SnapshotWriter(state), []
    while (chunk := writer.next_chunk(NODES_AT_ONCE)) is not None:
        chunks.append(chunk)
    return load(chunks)


class ReaderProcess:
    """One reader, driven as `zkpy.server.readers.process` does."""

    def __init__(self, number: int, member: "ReadingMember", copy: Copy) -> None:
        self.member = member
        self.life = member.life
        self.serial = member.draw_serial()
        self.alive = True
        self.stream: deque[bytes] = deque()
        """Frames on their way from the main process."""
        self.returning: deque[bytes] = deque()
        """Frames on their way to it."""
        self.number = number
        self.held: list[tuple[int, bytes | None]] | None = None
        """What clients have sent (None: they have left) while the reader moves to another
        process."""
        self._pass_due = False
        self._timer_at: int | None = None
        self._returns_at = 0
        self.core = Reader(
            number,
            copy,
            member.replica.incarnation,
            member.page,
            self._pull,
            member.replica.options,
            rng=member.world.stream(f"reader {member.sid} {member.life} {number}"),
            wall_ms=member.clock.wall_ms(),
            now=member.clock.now_ms(),
        )
        self.request_pass()

    @property
    def is_gone(self) -> bool:
        return not self.alive or not self.member.alive or self.life != self.member.life

    def _pull(self) -> list[Frame]:
        assert self.stream, "the reader would wait for ever"
        return Frames().receive(self.stream.popleft())

    def receive(self) -> None:
        """Frames have arrived, which an earlier request may have pulled."""
        if not self.is_gone and self.stream:
            for frame in self._pull():
                self.core.receive_peer(0, frame, self.member.clock.now_ms())
            self.request_pass()

    def move(self, copy: Copy) -> "ReaderProcess":
        """The process that goes on as this one, from the point that the template has reached."""
        while self.stream:
            for frame in self._pull():
                self.core.take(*frame)
        self.core.take(Kind.MOVE, b"")  # this finishes the backlog
        self.core.report_touched_sessions()
        self._send()
        self.alive = False
        new = ReaderProcess(self.number, self.member, copy)
        new.returning, new._returns_at = self.returning, self._returns_at
        old, clients = self.core.clients, new.core.clients
        clients.requests.outstanding.last_number = old.requests.outstanding.last_number
        new.core.keys.last_number = self.core.keys.last_number
        for link in self.member.links_of(self.number):
            packed = pack_client(old, link)
            if packed is None:
                self.member.drop(link)
            else:
                unpack_client(clients, link, marshal.loads(marshal.dumps(packed)))
        return new

    @property
    def is_busy(self) -> bool:
        links = self.member.links_of(self.number)
        return not all(pack_client(self.core.clients, link) for link in links)

    def request_pass(self) -> None:
        if not self._pass_due:
            self._pass_due = True
            self.member.world.after(self.member.draw_delay(), self._pass)

    def _pass(self) -> None:
        self._pass_due = False
        if self.is_gone:
            return
        core, member, now = self.core, self.member, self.member.clock.now_ms()
        deadline = core.deadline()
        if deadline is not None and deadline <= now:
            core.handle_timer(now)
        ready = core.ready()
        self._send()
        member.answer(ready)
        member.passed(self)
        deadline = core.deadline()
        if deadline is not None and deadline <= now:
            self.request_pass()
        elif deadline is not None:
            at = member.clock.when(deadline)
            if self._timer_at is None or at < self._timer_at:
                self._timer_at = at
                member.world.at(at, self._on_timer, at)

    def _send(self) -> None:
        member, outbox = self.member, self.core.outbox
        if outbox.frames:
            frames, outbox.frames = outbox.frames, []
            self.returning.append(b"".join(frames))
            # In order, as from a socket: what comes later waits for what is late.
            self._returns_at = max(self._returns_at, member.world.now + member.draw_lag())
            member.world.at(self._returns_at, self._return)

    def _on_timer(self, at: int) -> None:
        if at == self._timer_at:
            self._timer_at = None
            self.request_pass()

    def _return(self) -> None:
        """The main process reads what a reader has sent, even after its end."""
        self.member.take_returned(self.life, self.number, self.returning.popleft())


class Seat:
    """The place of one of a member's readers, for `KeysPort`: whichever process has it now.

    Connections of etcd's clients do not move, so each process is a life of its own."""

    def __init__(self, member: "ReadingMember", index: int) -> None:
        self._member = member
        self._index = index
        self.sid, self.world, self.rng = member.sid, member.world, member.rng
        self.after_pass: Callable[[], None] | None = None

    @property
    def process(self) -> ReaderProcess | None:
        return self._member.reader_at(self._index)

    @property
    def alive(self) -> bool:
        return self.process is not None

    @property
    def life(self) -> int:
        return 0 if self.process is None else self.process.serial

    @property
    def clock(self) -> Clock:
        return self._member.clock

    @property
    def replica(self) -> Reader:
        assert self.process is not None
        return self.process.core

    def _input(self, life: int, act: Callable[..., None], *arguments: Any) -> None:
        if life == self.life and self.alive:
            act(*arguments)

    def _request_pass(self) -> None:
        if self.process is not None:
            self.process.request_pass()


class ReadingMember(Member):
    """One server whose clients are all at its readers."""

    def __init__(self, sid: int, ensemble: SimulatedEnsemble) -> None:
        super().__init__(sid, ensemble)
        self._readers: dict[int, ReaderProcess] = {}
        self._last_serial = 0
        self._seated: dict[int, int] = {}
        """Index of a seat -> number of the reader that has it."""
        self.seats = [Seat(self, index) for index in range(COUNT)]

    def reader_at(self, index: int) -> "ReaderProcess | None":
        """The same one as long as it lives; None while there is none to spare."""
        if not self.alive:
            return None
        if self._seated.get(index) not in self._readers:
            taken = [number for at, number in self._seated.items() if at != index]
            spare = [number for number in self._readers if number not in taken]
            if not spare:
                return None
            self._seated[index] = spare[0]
        return self._readers[self._seated[index]]

    @property
    def reader_numbers(self) -> list[int]:
        return list(self._readers)

    def draw_serial(self) -> int:
        self._last_serial += 1
        return self._last_serial

    def passed(self, process: ReaderProcess) -> None:
        """That reader has run a pass."""
        for seat in self.seats:
            if seat.process is process and seat.after_pass is not None:
                seat.after_pass()

    def _start(self, recovered: Recovered) -> None:
        super()._start(recovered)
        self.page = memoryview(bytearray(PAGE_SIZE)).cast("q")
        self.page[ALIVE] = self.clock.now_ms()
        self._readers.clear()
        self._last_reader = 0
        self._relay = open_relay(self.replica)
        self._template = fork(self._relay.begin_copy())
        self._spawn_all()

    def _spawn_all(self) -> None:
        for _ in range(COUNT):
            self._spawn(self.life)

    def _spawn(self, life: int) -> None:
        if life != self.life or not self.alive:
            return
        self._last_reader += 1
        number = self._last_reader
        self._readers[number] = ReaderProcess(number, self, fork(self._template))
        if self.ensemble.boot_crash_chance:
            self.world.after(exponential(self.rng, LIFE), self._kill, life, number)
        self.world.after(exponential(self.rng, STAY), self._hold, life, number, HOLDS_MAX)

    def _kill(self, life: int, number: int) -> None:
        if life == self.life and self.alive and number in self._readers:
            self._end(number)
            self._spawn(life)

    def _hold(self, life: int, number: int, more: int) -> None:
        """Move a reader to another process, as `zkpy.server.readers.moving` says."""
        reader = self._readers.get(number)
        if life != self.life or not self.alive or reader is None:
            return
        reader.held = reader.held or []
        if self.paused:
            self.world.after(10 * MS, self._hold, life, number, more)
            return
        if more and reader.is_busy:
            self.world.after(self.draw_delay(), self._hold, life, number, max(0, more - 1))
            return
        held, reader.held = reader.held, None
        if not reader.is_busy:
            self._readers[number] = reader = reader.move(fork(self._template))
        for link, data in held:
            if data is None:
                self._reader_down(life, link)
            else:
                self._reader_data(life, link, data)
        self.world.after(exponential(self.rng, STAY), self._hold, life, number, HOLDS_MAX)

    def links_of(self, reader: int) -> list[int]:
        return [link for link in self._sockets if request_numbers.reader_of(link) == reader]

    def drop(self, link: int) -> None:
        self._sockets.pop(link).close()

    def _end(self, number: int) -> None:
        self._readers.pop(number).alive = False
        for link in self.links_of(number):
            self.drop(link)
        self._relay.on_reader_lost(number)

    def draw_delay(self) -> int:
        return self.rng.randrange(self.setup.pass_delay + 1) + 1

    def draw_lag(self) -> int:
        """The main process may be busy while a reader's client has long come back elsewhere."""
        late = self.rng.random() < LATE_CHANCE
        return self.draw_delay() + (self.rng.randrange(LATE) if late else 0)

    # --- between the processes

    def _steps_of(self, ready: Ready) -> list[tuple[Callable[..., None], tuple[Any, ...]]]:
        return [(self._share, ()), *super()._steps_of(ready)]

    def _share(self) -> None:
        """As `zkpy.server.readers.supervisor` does after each pass."""
        self.page[READY] = self.replica.backend.keys.ready
        relay = self._relay
        renewed, relay.needs_fork = relay.needs_fork, False
        if renewed:
            for number in list(self._readers):
                self._end(number)
        for to, frame in relay.take_frames():
            self.page[SENT] += to == EVERY
            if to in (EVERY, TEMPLATE):
                for kind, body in Frames().receive(frame):
                    self._template.take(kind, body)
            for reader in self._readers.values():
                if to in (EVERY, reader.number):
                    reader.stream.append(frame)
                    self.world.after(self.draw_delay(), reader.receive)
        self.page[ALIVE] = find_alive(self.replica, self.clock.now_ms())
        self.page[PROBED] = find_confirmed(self.replica)
        if renewed:
            self._spawn_all()

    def take_returned(self, life: int, reader: int, data: bytes) -> None:
        self._input(life, self._receive_reader, reader, data)

    def _receive_reader(self, reader: int, data: bytes) -> None:
        for kind, body in Frames().receive(data):
            if kind != Kind.ENTERED or reader in self._readers:
                self.replica.receive_reader(reader, kind, body, self.clock.now_ms())
        self._request_pass()

    # --- clients

    def answer(self, ready: Ready) -> None:
        """Carry out what a reader has for its clients."""
        self.watcher.asked(self, Ready(clients=ready.clients))
        for link, data in ready.clients:
            self._send_client(link, data)
        for link in ready.closes:
            self._close_client(link)

    def _accept_client(self, socket: Socket) -> None:
        self._last_link += 1
        reader = self._readers[self.rng.choice(list(self._readers))]
        link = request_numbers.first_of(reader.number) + self._last_link
        self._sockets[link] = socket
        life = self.life
        socket.on_data = lambda data: self._reader_data(life, link, data)
        socket.on_close = lambda: self._reader_down(life, link)
        reader.core.client_up(link, f"10.0.0.1:{self._last_link}", self.clock.now_ms())
        reader.request_pass()

    def _reader_of(self, life: int, link: int) -> ReaderProcess | None:
        """None if the connection is closed."""
        is_open = self.alive and life == self.life and link in self._sockets
        return self._readers[request_numbers.reader_of(link)] if is_open else None

    def find_client(self, link: int) -> ClientLink | None:
        reader = self._reader_of(self.life, link)
        if reader is None:
            return None
        return reader.core.clients.links.by_id.get(link)

    def _reader_data(self, life: int, link: int, data: bytes) -> None:
        reader = self._reader_of(life, link)
        if reader is not None and reader.held is not None:
            reader.held.append((link, data))
        elif reader is not None:
            self.watcher.heard_client(self, link)
            reader.core.receive_client(link, data, self.clock.now_ms())
            reader.request_pass()

    def _reader_down(self, life: int, link: int) -> None:
        reader = self._reader_of(life, link)
        if reader is not None and reader.held is not None:
            reader.held.append((link, None))
        elif reader is not None:
            del self._sockets[link]
            reader.core.client_down(link, self.clock.now_ms())
            reader.request_pass()
