"""A whole ensemble in one process: replicas, their disks and their links, in virtual time.

A `Member` does for one Replica what `zkpy.server` does, in the same order, but on the simulated
network and disk: inputs at once, `ready()` once per pass, one disk batch at a time, snapshots by a
second writer, a link to `zab.dial`, the newest link per server id. It can also crash at
every boundary, pause, be wiped, and have a clock that drifts.

A crash decides what survives of unfinished work: a random number of the file-system calls of the
batch being written took place, and `MemFileSystem` draws which of their unsynced effects remain.
"""

import itertools
import random
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import attrs

from zkpy.base.effects import DiskBatch, DiskStep, Ready, Recovered, SnapshotStep
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.replica.core import Replica
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.membership import MembershipRules
from zkpy.replica.operator_log import Level
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.sessions.old_members import LEASES_VERSION
from zkpy.replica.zookeeper.identities import Authenticator, digest_id
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.simulator.memfs import MemFileSystem, PowerCut
from zkpy.simulator.network import CLIENT, PEER, Conditions, Network, Socket
from zkpy.simulator.setup import SUPERUSER, WALL_START_MS, Setup
from zkpy.simulator.timeline import NETWORK, Timeline
from zkpy.simulator.world import MS, SECOND, Violation, World, exponential
from zkpy.storage import Storage, StorageOptions
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.storage.inspect import find_segments, open_segment
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import PeerConnection, Side
from zkpy.wire.peer import PROTOCOL_VERSION, Hello
from zkpy.wire.votes import decode_notification, encode_notification

DATA_DIR: Final = "/data"
REDIAL: Final = 100 * MS
GREETING_TIMEOUT: Final = 2 * SECOND
DISK_TIME_MAX: Final = 3 * SECOND


class Clock:
    """One machine's clocks: monotonic with a drift, and wall time that may jump."""

    def __init__(self, world: World, rng: random.Random, drift_ppm: int) -> None:
        self._world = world
        self._rate = 1_000_000 + (rng.randint(-drift_ppm, drift_ppm) if drift_ppm else 0)
        self._offset = rng.randrange(1_000_000) * MS
        self.wall_jump_ms = 0

    def now_ms(self) -> int:
        return (self._offset + self._world.now * self._rate // 1_000_000) // MS

    def when(self, ms: int) -> int:
        """The virtual time at which `now_ms` will show that."""
        return -((self._offset - ms * MS) * 1_000_000 // self._rate)

    def wall_ms(self) -> int:
        return WALL_START_MS + self._world.now // MS + self.wall_jump_ms


class Watcher:
    """Receives every event of the ensemble (see `invariants`); this one ignores them."""

    def booted(self, member: "Member", recovered: Recovered) -> None: ...
    def asked(self, member: "Member", ready: Ready) -> None: ...
    def made_durable(self, member: "Member", batch: DiskBatch) -> None: ...
    def stepped(self, member: "Member") -> None: ...
    def heard(self, member: "Member", sid: int, message: object) -> None:
        """`message` is None for a part of one."""

    def heard_client(self, member: "Member", link: int) -> None: ...
    def wiped(self, member: "Member") -> None: ...
    def rotted(self, member: "Member") -> None: ...


@attrs.define(eq=False)
class PeerLink:
    """A connection to another member, before and after both have sent Hello."""

    socket: Socket
    wire: PeerConnection
    sid: int
    greeted: bool = False


class Member:
    """One server: processes that come and go, on a machine whose disk stays."""

    def __init__(self, sid: int, ensemble: "SimulatedEnsemble") -> None:
        self.sid = sid
        self.ensemble = ensemble
        self.world = ensemble.world
        self.network = ensemble.network
        self.setup = ensemble.setup
        self.watcher = ensemble.watcher
        self._version = PROTOCOL_VERSION
        if sid in self.setup.old_members:
            self._version = LEASES_VERSION - 1
        self.rng = self.world.stream(f"member {sid}")
        self.fs = MemFileSystem(self.world.stream(f"disk {sid}"))
        self.clock = Clock(self.world, self.rng, self.setup.drift_ppm)
        self.alive = False
        self.paused = False
        self.life = 0
        """Number of process starts; events of an earlier process are ignored."""
        self.replica: Replica
        self.storage: Storage
        self.slow_disk = 1
        """Factor for the duration of each batch."""
        self.crash_in_batches: int | None = None
        """The process dies while it writes this one of the following batches."""
        self.crash_in_passes: int | None = None
        """The process dies in this one of the following passes, between two of its actions."""
        self.crash_power = True
        """Whether the machine loses power, too, in these two cases."""
        self.unfinished: list[DiskStep] = []
        """Steps that were being carried out when the process ended; some of them may have
        happened."""
        self.pauses: list[tuple[int, int]] = []
        """Pauses of this process that are over: local ms from, to."""
        self._paused_at = 0
        self.log: list[str] = []
        """The lines that its processes have written for the operator."""
        self.after_pass: Callable[[], None] | None = None
        """Called after each pass, if set."""

    # --- life and death

    def boot(self) -> None:
        """Start the process: read the disk, then join."""
        assert not self.alive
        self.life += 1
        self.fs.kill()
        if self.ensemble.boot_crash_chance and self.rng.random() < self.ensemble.boot_crash_chance:
            self.fs.cut_power_at(self.fs.calls + self.rng.randrange(1, 30))
        try:
            self.storage, recovered = Storage.open(
                self.fs, DATA_DIR, options=StorageOptions(self.setup.segment_bytes, 4096)
            )
        except PowerCut as cut:
            self.ensemble.count_boundary(cut)
            self.note("crash", "power cut while starting")
            self.fs.crash()
            self.ensemble.restart_later(self)
            return
        self.fs.cut_power_at(1 << 62)
        self._start(recovered)

    def _start(self, recovered: Recovered) -> None:
        self.alive, self.paused = True, False
        self._sockets: dict[int, Socket] = {}
        self._links: dict[int, PeerLink] = {}
        self._dialling: PeerLink | None = None
        self._redial_at = 0
        self._last_link = 0
        self._batch: DiskBatch | None = None
        self._snapshot_steps: deque[SnapshotStep] = deque()
        self._backlog: list[tuple[Callable[..., None], tuple[Any, ...]]] = []
        self._pass_due = False
        self._timer_at: int | None = None
        self._shown: tuple[object, ...] = ()
        self.pauses = []
        suspect = f", suspect: {recovered.suspect}" if recovered.suspect else ""
        last = recovered.entries[-1].zxid if recovered.entries else recovered.snapshot_zxid
        self.note("boot", f"last {last:#x}, committed {recovered.committed:#x}{suspect}")
        self.watcher.booted(self, recovered)
        self.replica = Replica(
            self.options(),
            recovered,
            # Its own random numbers, so that one more draw in the core changes nothing around it.
            rng=self.world.stream(f"replica {self.sid} {self.life}"),
            wall_clock=self.clock.wall_ms,
            now=self.clock.now_ms(),
        )
        self.network.listen(self.sid, PEER, self._accept_peer)
        self.network.listen(self.sid, CLIENT, self._accept_client)
        self.network.listen_datagrams(self.sid, self._datagram)
        self.watcher.stepped(self)
        self._request_pass()

    def options(self) -> ReplicaOptions:
        return ReplicaOptions(
            self.sid,
            self.setup.zab_options(self.sid),
            standalone=len(self.setup.ids) == 1,
            rules=Rules(extended_types=True),
            limits=self.setup.limits(),
            read_only_mode=self.setup.read_only,
            leader_serves=self.setup.leader_serves,
            membership=MembershipRules(self.setup.changes, 1, self.setup.configuration),
            authenticator=Authenticator(digest_id(SUPERUSER)),
            local_sessions=LocalSessionRules(True) if self.setup.local_sessions else None,
            clock_ns=itertools.count(0, self.setup.look_ns).__next__,
        )

    def crash(self, *, power: bool, why: str = "") -> None:
        """End the process, or cut the machine's power, whatever it is doing."""
        if not self.alive:
            return
        self.note("crash", ("power cut" if power else "killed") + (f", {why}" if why else ""))
        self.alive = False
        self.crash_in_batches = self.crash_in_passes = None
        self.network.process_ends(self.sid, silent=power)
        if power:
            self.network.switch(self.sid, on=False)
        self._leave_batch_half_done()
        self._leave_snapshot_half_done()
        if power:
            self.fs.crash()
        else:
            self.fs.kill()

    def _leave_batch_half_done(self) -> None:
        self.unfinished = self._batch.steps if self._batch is not None else []
        if self._batch is None:
            return
        calls = self.rng.choice((0, 1, 1, 2, 2, 3, 4, 6, 10, 20))
        self.fs.cut_power_at(self.fs.calls + 1 + calls)
        self._until_cut(self.storage.execute, self._batch)

    def _leave_snapshot_half_done(self) -> None:
        self.fs.cut_power_at(self.fs.calls + 1 + self.rng.randrange(6))
        for step in list(self._snapshot_steps)[: self.rng.randrange(3)]:
            if not self._until_cut(self.storage.snapshot_step, step):
                return

    def _until_cut(self, work: Callable[[Any], object], what: Any) -> bool:
        """Whether this step was done before the end came."""
        try:
            work(what)
        except PowerCut as cut:
            self.ensemble.count_boundary(cut)
            return False
        except StorageError:
            return False
        return True

    def fail_disk(self, operation: str) -> None:
        """The next call of that kind fails, and a failing sync loses its data."""
        self.fs.fail(lambda call: call.operation == operation)

    def wipe(self) -> None:
        """Empty the data directory of a stopped server."""
        assert not self.alive
        if self.fs.is_dir(DATA_DIR):
            self.fs.wipe(DATA_DIR)
            self.watcher.wiped(self)
            self.note("fault", "data directory wiped")

    def rot(self, rng: random.Random) -> bool:
        """Flip one bit in the data of a stopped server; whether there was any data.

        Never in the last batch of the log: that cannot be told from a torn tail (rule D5).
        """
        assert not self.alive
        places = self.places_to_rot()
        if not places:
            return False
        path, start, length = rng.choice(places)
        self.fs.flip(path, start + rng.randrange(length), rng.randrange(8))
        self.watcher.rotted(self)
        self.note("fault", f"a bit of {path.removeprefix(DATA_DIR)} flipped")
        return True

    def places_to_rot(self) -> list[tuple[str, int, int]]:
        """(path, offset, length) of the identity record and of the batches in the log."""
        record = f"{DATA_DIR}/{IDENTITY_NAME}"
        if not self.fs.exists(record):
            return []
        batches = []
        for path in find_segments(self.fs, DATA_DIR):
            with suppress(CorruptionError):  # a crash may have left half of a segment's header
                segment = open_segment(self.fs, path)
                batches += [
                    (path, each.offset, each.header.total_bytes) for each in segment.batches()
                ]
        return [(record, 0, len(self.fs.get(record))), *batches[:-1]] if batches else []

    def pause(self) -> None:
        """SIGSTOP."""
        if self.alive and not self.paused:
            self.paused = True
            self._paused_at = self.clock.now_ms()
            self.note("pause", "paused")

    def resume(self) -> None:
        """SIGCONT: messages that wait in the sockets are read first, then timers run."""
        if not self.alive or not self.paused:
            return
        self.paused = False
        self.pauses.append((self._paused_at, self.clock.now_ms()))
        self.note("resume", self._role_text() or "looking")
        backlog, self._backlog = self._backlog, []
        life = self.life
        for act, arguments in backlog:
            if self.life == life and self.alive:
                act(*arguments)
        if self.life == life and self.alive:
            self._request_pass()

    def hand_over(self, successor: int | None = None) -> bool:
        """What `etcdctl move-leader` does, or SIGTERM before the process ends."""
        if not self.alive or self.paused:
            return False
        is_begun = self.replica.hand_over(successor, "it was told to", self.clock.now_ms())
        self._request_pass()
        return is_begun

    def _halt(self, why: str) -> None:
        self.note("crash", f"halted: {why}")
        raise Violation("halt", f"server {self.sid} stops: {why}")

    def _die_of_disk(self, error: StorageError) -> None:
        """A storage error ends the process (D6). An error that no fault has caused is a bug."""
        if not isinstance(error.__cause__, OSError):
            raise Violation("storage", f"server {self.sid}: {error}") from error
        self._die_writing(power=False, why=f"storage: {error}")

    def _die_writing(self, *, power: bool, why: str) -> None:
        """The part of the unfinished batch that the process wrote is on the disk."""
        unfinished = self._batch.steps if self._batch is not None else []
        self._batch = None
        self.crash(power=power, why=why)
        self.unfinished = unfinished
        self.ensemble.restart_later(self)

    # --- inputs

    def _input(self, life: int, act: Callable[..., None], *arguments: Any) -> None:
        """Every input from outside goes through here."""
        if life != self.life or not self.alive:
            return
        if self.paused:
            self._backlog.append((act, arguments))
        else:
            act(*arguments)

    def _request_pass(self) -> None:
        self.watcher.stepped(self)
        if not self._pass_due:
            self._pass_due = True
            delay = self.rng.randrange(self.setup.pass_delay + 1) + 1
            self.world.after(delay, self._run, self.life)

    def _run(self, life: int) -> None:
        if life == self.life and self.alive and self._pass_due:
            if self.paused:
                self._pass_due = False  # `resume` schedules another
            else:
                self._pass()

    # --- the pass

    def _pass(self) -> None:
        """One pass of the server's driver: timer, ready, then carry out all effects."""
        self._pass_due = False
        now = self.clock.now_ms()
        deadline = self.replica.deadline()
        if deadline is not None and deadline <= now:
            self.replica.handle_timer(now)
        ready = self.replica.ready()
        if ready.halt is not None:
            self._halt(ready.halt)
        for record in self.replica.take_log():
            self.log.append(record.text)
            if record.level is Level.ERROR:
                self.note("alarm", record.text)
        self.watcher.asked(self, ready)
        self.watcher.stepped(self)
        steps = self._steps_of(ready)
        if self.crash_in_passes is not None:
            steps = self._maybe_crash_within(steps)
        for act, arguments in steps:
            act(*arguments)
        if self.alive:
            self._after_pass()

    def _steps_of(self, ready: Ready) -> list[tuple[Callable[..., None], tuple[Any, ...]]]:
        steps: list[tuple[Callable[..., None], tuple[Any, ...]]] = []
        if ready.disk is not None:
            steps.append((self._submit, (ready.disk,)))
        steps += [(self._send_client, pair) for pair in ready.clients]
        steps += [(self._close_client, (link,)) for link in ready.closes]
        steps += [(self._submit_snapshot, (step,)) for step in ready.snapshot]
        steps += [(self._send_peer, item) for item in self._frames_of(ready)]
        steps += [(self._close_peer, (sid,)) for sid in ready.peer_closes]
        steps += [(self._send_vote, pair) for pair in ready.votes]
        return steps

    def _frames_of(self, ready: Ready) -> list[tuple[int, list[object]]]:
        """One write per link."""
        frames: dict[int, list[object]] = {}
        for sid, message in ready.peers:
            frames.setdefault(sid, []).append(message)
        return list(frames.items())

    def _maybe_crash_within(
        self, steps: list[tuple[Callable[..., None], tuple[Any, ...]]]
    ) -> list[tuple[Callable[..., None], tuple[Any, ...]]]:
        assert self.crash_in_passes is not None
        self.crash_in_passes -= bool(steps)
        if self.crash_in_passes > 0 or not steps:
            return steps
        kept = steps[: self.rng.randrange(len(steps))]
        return [*kept, (self._crash_as_planned, ("between sends",))]

    def _crash_as_planned(self, why: str) -> None:
        self.crash(power=self.crash_power, why=why)
        self.ensemble.restart_later(self)

    def _after_pass(self) -> None:
        self._show()
        self._keep_link()
        if self.after_pass is not None:
            self.after_pass()
        deadline = self.replica.deadline()
        if deadline is None:
            return
        if deadline <= self.clock.now_ms():
            self._request_pass()
            return
        at = self.clock.when(deadline)
        if self._timer_at is None or at < self._timer_at:
            self._timer_at = at
            self.world.at(at, self._timer, self.life, at)

    def _timer(self, life: int, at: int) -> None:
        if life == self.life and self.alive and at == self._timer_at:
            self._timer_at = None
            if not self.paused:
                self._pass_due = True
                self._pass()

    def _show(self) -> None:
        zab = self.replica.zab
        shown = zab.role, zab.leader, zab.epoch, zab.serving
        if shown != self._shown:
            self._shown = shown
            self.note("role", self._role_text())

    def _role_text(self) -> str:
        zab = self.replica.zab
        text = zab.role.name.lower()
        if zab.leader not in (None, self.sid):
            text += f" {zab.leader}"
        if zab.epoch:
            text += f", epoch {zab.epoch}"
        if zab.serving:
            text += ", serving"
        if text == "looking":
            text += f" ({zab.why_looking})"
        return text

    def note(self, kind: str, text: str) -> None:
        self.ensemble.timeline.add(self.world.now, self.sid, kind, text)

    # --- disk

    def _submit(self, batch: DiskBatch) -> None:
        assert self._batch is None, "one batch at a time"
        self._batch = batch
        if self.crash_in_batches is not None:
            self.crash_in_batches -= 1
            if self.crash_in_batches <= 0:
                self._later(self._disk_time() // 2, self._crash_as_planned, "while writing")
        self._later(self._disk_time(), self._disk_done, batch)

    def _later(self, delay: int, act: Callable[..., object], *arguments: Any) -> None:
        """Call `act` if this process still lives then."""
        self.world.after(delay, self._if_alive, self.life, act, *arguments)

    def _if_alive(self, life: int, act: Callable[..., object], *arguments: Any) -> None:
        if life == self.life and self.alive:
            act(*arguments)

    def _disk_time(self) -> int:
        setup = self.setup
        time = setup.fsync if setup.steady else exponential(self.rng, setup.fsync)
        if setup.fsync_spike_chance and self.rng.random() < setup.fsync_spike_chance:
            time += self.rng.randrange(setup.fsync_spike)
        return min(time * self.slow_disk, DISK_TIME_MAX)

    def _disk_done(self, batch: DiskBatch) -> None:
        if not self._is_done(self.storage.execute, batch):
            return
        self._batch = None
        if self.storage.wants_slice():  # another thread writes it, which takes time
            self._later(self.setup.fsync, self._is_done, self.storage.prepare_slice)
        self.watcher.made_durable(self, batch)
        self._input(self.life, self._saved, batch)

    def _is_done(self, work: Callable[..., object], *arguments: Any) -> bool:
        """Whether the disk has done this; otherwise the process has ended."""
        try:
            work(*arguments)
        except StorageError as error:
            self._die_of_disk(error)
        except PowerCut as cut:  # `fs.cut_power_at` named this very call
            self.ensemble.count_boundary(cut)
            self._die_writing(power=True, why=str(cut))
        else:
            return True
        return False

    def _saved(self, batch: DiskBatch) -> None:
        now = self.clock.now_ms()
        self._save_at_once(self.replica.saved(batch.number, now) or self.replica.hurry(2, now))
        self._request_pass()

    def _save_at_once(self, batch: DiskBatch | None) -> None:
        if batch is not None:
            self.watcher.asked(self, Ready(disk=batch))
            self._submit(batch)

    def _submit_snapshot(self, step: SnapshotStep) -> None:
        self._snapshot_steps.append(step)
        if len(self._snapshot_steps) == 1:
            self._later(self._disk_time(), self._snapshot_done)
        self.replica.snapshots.paused = len(self._snapshot_steps) >= 4

    def _snapshot_done(self) -> None:
        try:
            zxid = self.storage.snapshot_step(self._snapshot_steps[0])
            if zxid is not None:
                self.storage.purge(2)
        except StorageError as error:
            self._die_of_disk(error)
            return
        self._snapshot_steps.popleft()
        if zxid is not None:
            self._input(self.life, self._snapshot_saved, zxid)
        if self._snapshot_steps:
            self._later(self._disk_time(), self._snapshot_done)
        elif self.replica.snapshots.paused:
            self.replica.snapshots.paused = False
            self._input(self.life, self._request_pass)

    def _snapshot_saved(self, zxid: int) -> None:
        self.replica.snapshot_saved(zxid, self.clock.now_ms())
        self._request_pass()

    # --- clients

    def _accept_client(self, socket: Socket) -> None:
        self._last_link += 1
        link, life = self._last_link, self.life
        self._sockets[link] = socket
        socket.on_data = lambda data: self._input(life, self._client_data, link, data)
        socket.on_close = lambda: self._input(life, self._client_down, link)
        self._input(life, self._client_up, link)

    def find_client(self, link: int) -> ClientLink | None:
        return self.replica.clients.links.by_id.get(link)

    def _client_up(self, link: int) -> None:
        self.replica.client_up(link, f"10.0.0.1:{link}", self.clock.now_ms())
        self._request_pass()

    def _client_data(self, link: int, data: bytes) -> None:
        if link in self._sockets:
            self.watcher.heard_client(self, link)
            now = self.clock.now_ms()
            self.replica.receive_client(link, data, now)
            self._save_at_once(self.replica.hurry(2, now))
            self._request_pass()

    def _client_down(self, link: int) -> None:
        if self._sockets.pop(link, None) is not None:
            self.replica.client_down(link, self.clock.now_ms())
            self._request_pass()

    def _send_client(self, link: int, data: bytes) -> None:
        socket = self._sockets.get(link)
        if socket is not None:
            socket.send(data)

    def _close_client(self, link: int) -> None:
        socket = self._sockets.pop(link, None)
        if socket is not None:
            socket.close()

    @property
    def open_client_links(self) -> int:
        """Except links whose other end is gone without this end being able to know."""
        return sum(not socket.black for socket in self._sockets.values())

    # --- peers

    def _keep_link(self) -> None:
        """Keep a link to `zab.dial`, and dial again until it stands."""
        target = self.replica.zab.dial
        if self._dialling is not None and self._dialling.sid != target:
            self._drop(self._dialling)
        if target is None or target in self._links or self._dialling is not None:
            return
        if self.world.now < self._redial_at:
            return
        self._redial_at = self.world.now + REDIAL
        socket = self.network.dial(self.sid, target, PEER)
        link = PeerLink(socket, PeerConnection(Side.LEARNER), target)
        self._dialling = link
        life = self.life
        socket.on_open = lambda: self._input(life, self._greet, link)
        self._listen(link)
        self.world.after(GREETING_TIMEOUT, self._input, life, self._give_up_greeting, link)

    def _give_up_greeting(self, link: PeerLink) -> None:
        """No Hello came back: the other end may not have received ours."""
        if self._dialling is link:
            self._peer_lost(link)

    def _listen(self, link: PeerLink) -> None:
        life = self.life
        link.socket.on_data = lambda data: self._input(life, self._peer_data, link, data)
        link.socket.on_close = lambda: self._input(life, self._peer_lost, link)

    def _accept_peer(self, socket: Socket) -> None:
        link = PeerLink(socket, PeerConnection(Side.LEADER), socket.remote)
        self._listen(link)
        self._input(self.life, self._greet, link)

    def _greet(self, link: PeerLink) -> None:
        hello = attrs.evolve(self.replica.hello(), version=self._version)
        link.socket.send(link.wire.send(hello))

    def _peer_data(self, link: PeerLink, data: bytes) -> None:
        try:
            messages = link.wire.receive_data(data)
        except RemoteProtocolError as error:
            if not link.socket.doomed:
                raise Violation(
                    "wire", f"server {self.sid} cannot read a message of {link.sid}: {error}"
                ) from error
            self._peer_lost(link)
            return
        if not messages and self._links.get(link.sid) is link:
            self.watcher.heard(self, link.sid, None)
            self.replica.hear_peer(link.sid, self.clock.now_ms())
        for message in messages:
            if isinstance(message, Hello):
                self._peer_up(link)
            elif self._links.get(link.sid) is link:
                self.watcher.heard(self, link.sid, message)
                self.replica.receive_peer(link.sid, message, self.clock.now_ms())
        self._request_pass()

    def _peer_up(self, link: PeerLink) -> None:
        """The newest link to a server wins. But a learner talks to its leader only on a link that
        it dialled itself; otherwise each of two members could take the other for the leader."""
        if self._dialling is link:
            self._dialling = None
        dialled = link.wire.side is Side.LEARNER
        if dialled != (self.replica.zab.dial == link.sid):
            self._drop(link)
            return
        old = self._links.get(link.sid)
        if old is not None:
            self._drop(old)
        link.greeted = True
        self._links[link.sid] = link
        self.replica.link_up(link.sid, min(link.wire.version, self._version), self.clock.now_ms())

    def _drop(self, link: PeerLink) -> None:
        """Report the end of a link to the core, once for each link that stood."""
        link.socket.close()
        if self._dialling is link:
            self._dialling = None
        if self._links.get(link.sid) is link:
            del self._links[link.sid]
            self.replica.link_down(link.sid, self.clock.now_ms())

    def _peer_lost(self, link: PeerLink) -> None:
        self._drop(link)
        self._request_pass()
        self.world.after(REDIAL, self._input, self.life, self._request_pass)

    def _send_peer(self, sid: int, messages: list[object]) -> None:
        link = self._links.get(sid)
        if link is not None:
            link.socket.send(b"".join([link.wire.send(message) for message in messages]))

    def _close_peer(self, sid: int) -> None:
        link = self._links.get(sid)
        if link is not None:
            self._drop(link)
            self._request_pass()
            self.world.after(REDIAL, self._input, self.life, self._request_pass)

    # --- votes

    def decide(self, leader: int) -> None:
        """Pass the oracle's decision to the core in place of an election."""
        if self.alive and not self.paused:
            now = self.clock.now_ms()
            self.replica.zab.decide(leader, now)
            self.replica.handle_timer(now)
            self._request_pass()

    def _send_vote(self, sid: int, notification: Any) -> None:
        self.network.send_datagram(self.sid, sid, encode_notification(notification))

    def _datagram(self, source: int, data: bytes) -> None:
        self._input(self.life, self._vote, source, data)

    def _vote(self, source: int, data: bytes) -> None:
        self.replica.receive_vote(source, decode_notification(data), self.clock.now_ms())
        self._request_pass()


class SimulatedEnsemble:
    """All members and the network between them."""

    def __init__(
        self,
        world: World,
        setup: Setup,
        conditions: Conditions | None = None,
        watcher: Watcher | None = None,
        member_type: type[Member] = Member,
    ) -> None:
        self.world = world
        self.setup = setup
        self.watcher = watcher or Watcher()
        self.timeline = Timeline()
        self.network = Network(world, conditions or Conditions())
        self.boot_crash_chance = 0.0
        self.boundaries: dict[str, int] = {}
        """Call and kind of file before which a process died -> number of times."""
        self.restart_mean = SECOND
        self._rng = world.stream("ensemble")
        self.members = {sid: member_type(sid, self) for sid in setup.ids}

    def boot(self) -> None:
        for member in self.members.values():
            self.world.after(self._rng.randrange(50 * MS), self.restart, member)

    def restart(self, member: Member) -> None:
        if not member.alive:
            self.network.switch(member.sid, on=True)
            member.boot()

    def limit_bandwidth(self, bytes_per_second: int, of: int | None = None) -> None:
        """Slow down the links between all members, or only the links `of` one member."""
        for direction in itertools.permutations(self.members, 2):
            if of is None or of in direction:
                self.network.bandwidths[direction] = bytes_per_second

    def count_boundary(self, cut: PowerCut) -> None:
        name = cut.path.rpartition("/")[2].partition(".")[0].partition("-")[0]
        boundary = f"{cut.operation} {name}"
        self.boundaries[boundary] = self.boundaries.get(boundary, 0) + 1

    def restart_later(self, member: Member) -> None:
        self.world.after(exponential(self._rng, self.restart_mean), self.restart, member)

    @property
    def alive(self) -> list[Member]:
        return [member for member in self.members.values() if member.alive]

    def leader(self) -> Member | None:
        """The member that serves as leader; if there are two, that of the latest epoch."""
        leading = [
            member
            for member in self.alive
            if member.replica.zab.serving and member.replica.zab.leader == member.sid
        ]
        return max(leading, key=lambda member: member.replica.zab.epoch, default=None)

    def note(self, kind: str, text: str) -> None:
        self.timeline.add(self.world.now, NETWORK, kind, text)
