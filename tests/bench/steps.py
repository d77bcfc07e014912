"""The longest steps of the core while users ask for much: `python -P tests/bench/steps.py`.

The event loop serves no other client during a step, so none should take longer than 10 ms.  The
figures are processor time, which other programs on the machine change little.
"""

import argparse
import gc
import multiprocessing
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from zkpy.base.compiled import COMPILED
from zkpy.base.membership import parse_configuration
from zkpy.etcd.api import EtcdService
from zkpy.etcd.grpc import GrpcConnection
from zkpy.etcd.users import StoredRole, StoredUser
from zkpy.replica.keys.leader_role import HISTORY_BYTES_MAX
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.readers.reader import ALIVE, PAGE_SIZE, READER_BITS, SENT, Reader
from zkpy.replica.readers.relaying import EVERY, open_relay
from zkpy.replica.zookeeper.local import LocalSessionRules
from zkpy.simulator.readers import fork
from zkpy.simulator.single_server import Client, Solo
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH
from zkpy.state.paths import CONFIG
from zkpy.state.snapshot import SnapshotWriter
from zkpy.wire import etcd
from zkpy.wire.client import Request
from zkpy.wire.codes import OpCode, WatchMode
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd_admin import (
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthUserListRequest,
    Permission,
    PermissionType,
)
from zkpy.wire.hpack import literal
from zkpy.wire.http2 import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FIRST_WINDOW,
    HEADERS,
    PREFACE,
    SETTINGS,
    WINDOW_UPDATE,
)
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiRequest
from zkpy.wire.reader import Frames
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    AddWatchRequest,
    AuthPacket,
    CreateRequest,
    DeleteRequest,
    GetAllChildrenNumberRequest,
    GetChildrenRequest,
    GetDataRequest,
    GetEphemeralsRequest,
    ReconfigRequest,
    SetDataRequest,
    SetWatches,
)
from zkpy.zab.member import SnapAborted, SnapAdopted, SnapData, SnapFinished, SnapStarted

EPHEMERAL = 1
FRAME_BYTES = 16_384
READ_BYTES = 256 * 1024
"""What one read from a socket gives at most."""
CONTENT = literal(b"content-type", b"application/grpc")
STEPS = (
    "receive_client",
    "receive_peer",
    "ready",
    "saved",
    "handle_timer",
    "client_down",
    "link_down",
)
"""The calls of a replica that do the work of a server."""
KEY_STEPS = ("write", "read", "watch", "unwatch", "take_watches", "read_watch", "take_answers")
"""Those of its keys."""


class Timed:
    """A replica whose longest step is noted."""

    def __init__(self, replica):
        self._replica = replica
        self.keys = TimedKeys(self, replica.keys)
        self.longest = 0, ""

    def __getattr__(self, name):
        act = getattr(self._replica, name)
        return self._timed(name, act) if name in STEPS else act

    def _timed(self, name, act):
        def step(*arguments, **options):
            begun = time.thread_time_ns()
            result = act(*arguments, **options)
            self.longest = max(self.longest, (time.thread_time_ns() - begun, name))
            return result

        return step


class TimedKeys:
    def __init__(self, timed, keys):
        self._timed = timed
        self._keys = keys

    def __getattr__(self, name):
        act = getattr(self._keys, name)
        return self._timed._timed(name, act) if name in KEY_STEPS else act


def world_of(**limits: object) -> tuple[Solo, Client]:
    world = Solo(session_timeout_max_ms=1 << 40, clock_ns=time.thread_time_ns, **limits)
    world.replica = Timed(world.replica)
    return world, world.connect(timeout_ms=1 << 30)


def ask(client: Client, opcode: OpCode, body: Record) -> None:
    """Ask and wait, also for a reply that takes several passes."""
    asked = client.send(opcode, body)
    client.world.run()
    while not any(reply.xid == asked for reply in client.replies):
        assert not client.closed, client.world.failures
        client.world.advance(1)
    client.world.advance(100)  # memory is freed after the reply


def send_together(client: Client, requests: list[tuple[OpCode, Record]]) -> None:
    client.events.clear()
    frames = [client.connection.send(Request(1, *each)) for each in requests]
    client.world.replica.receive_client(client.link, b"".join(frames), client.world.now)
    while len(client.replies) < len(requests):
        client.world.step()


def create_all(
    client: Client,
    paths: list[str],
    flags: int = 0,
    acl: tuple[ACL, ...] = OPEN_ACL,
    op: OpCode = OpCode.CREATE,
) -> None:
    for start in range(0, len(paths), 200):
        some = paths[start : start + 200]
        ops = [(op, CreateRequest(path, b"", list(acl), flags)) for path in some]
        assert not client.ask(OpCode.MULTI, MultiRequest(ops)).error
        client.events.clear()


def children(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of()
    owner = world.connect(timeout_ms=1 << 30)
    client.create("/d")
    paths = [f"/d/node-{number:010}" for number in range(count)]
    yield f"{count:,} ephemerals are created", world, lambda: create_all(owner, paths, EPHEMERAL)
    listing = GetChildrenRequest("/d", True)
    yield "their parent is listed", world, lambda: client.ask(OpCode.GET_CHILDREN, listing)
    yield "a snapshot is made", world, lambda: save(client)
    for what, prefix in (("names all", "/"), ("selects all", "/d/")):
        mine = GetEphemeralsRequest(prefix)
        yield f"getEphemerals {what}", world, lambda m=mine: owner.ask(OpCode.GET_EPHEMERALS, m)

    def close() -> None:
        owner.send(OpCode.CLOSE_SESSION)
        world.run()

    yield "their session ends", world, close
    assert not world.replica.state.tree.children_of("/d")


def save(client: Client) -> None:
    """Make a snapshot, which lets a server with a full disk remove old files."""
    world = client.world
    world.replica.set_low_space(True, world.now)
    client.ask(OpCode.DELETE, DeleteRequest("/none", -1))
    while world.replica.snapshots.busy:
        world.advance(2)
    world.replica.set_low_space(False, world.now)


def acls(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of()
    client.create("/long")
    paths = [f"/long/{number:060}" for number in range(count)]
    readable = (ACL(1, "world", "anyone"),)
    yield f"{count:,} ACLs are set", world, lambda: create_all(client, paths, 0, readable)
    yield "a snapshot is made", world, lambda: save(client)
    listing = GetChildrenRequest("/long", False)
    yield "their long names are listed", world, lambda: client.ask(OpCode.GET_CHILDREN, listing)


def multis(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of(frame_bytes_max=1 << 24, entry_bytes_max=1 << 24)
    watcher = world.connect(timeout_ms=1 << 30)
    paths = [f"/{number:x}" for number in range(count)]
    for what, op, body in (
        ("creates", OpCode.CREATE, lambda path: CreateRequest(path, b"", list(OPEN_ACL), 0)),
        ("setData", OpCode.SET_DATA, lambda path: SetDataRequest(path, b"", -1)),
        ("deletes", OpCode.DELETE, lambda path: DeleteRequest(path, -1)),
    ):
        request = MultiRequest([(op, body(path)) for path in paths])
        yield f"multi of {count:,} {what}", world, lambda r=request: ask(client, OpCode.MULTI, r)
    ask(watcher, OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE))
    request = MultiRequest(
        [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0)) for path in paths]
    )
    yield f"{count:,} creates, watched", world, lambda: ask(client, OpCode.MULTI, request)

    def in_thousands() -> None:
        for start in range(0, count, 1000):
            some = [f"{path}/x" for path in paths[start : start + 1000]]
            creates = [CreateRequest(path, b"", list(OPEN_ACL), EPHEMERAL) for path in some]
            ask(client, OpCode.MULTI, MultiRequest([(OpCode.CREATE, each) for each in creates]))

    yield "the same in multis of 1,000 ephemerals", world, in_thousands


def trees(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """Half of the znodes have one child each."""
    world, client = world_of()
    client.create("/t")
    tops = [f"/t/{number}" for number in range(count // 2)]
    create_all(client, [path for top in tops for path in (top, f"{top}/x")])
    whole = GetAllChildrenNumberRequest("/t")
    yield (
        f"getAllChildrenNumber of {count:,}",
        world,
        lambda: client.ask(OpCode.GET_ALL_CHILDREN_NUMBER, whole),
    )
    client.create("/zookeeper/quota/t")
    limits = CreateRequest("/zookeeper/quota/t/zookeeper_limits", b"", list(OPEN_ACL), 0)
    yield "their first quota", world, lambda: ask(client, OpCode.CREATE, limits)

    def delete() -> None:
        for start in range(0, len(tops), 200):
            for top in tops[start : start + 200]:
                client.send(OpCode.DELETE, DeleteRequest(f"{top}/x", -1))
                client.send(OpCode.DELETE, DeleteRequest(top, -1))
            world.run()
            world.advance(4)

    yield "they are deleted, 400 in flight", world, delete
    assert not world.replica.state.tree.children_of("/t")


def pipelines(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """So many small requests fit one read from a socket."""
    world, client = world_of()
    paths = [f"/{number:x}" for number in range(count)]
    create_all(client, paths)
    reads = [(OpCode.GET_DATA, GetDataRequest(path, True)) for path in paths]
    writes = [(OpCode.SET_DATA, SetDataRequest(path, b"", -1)) for path in paths]

    send = partial(send_together, client)
    yield f"{count:,} writes come at once", world, lambda: send(writes)
    yield "as many reads that set watches", world, lambda: send(reads)
    yield "the same behind a write", world, lambda: send([writes[0], *reads])
    both = MultiRequest(reads * 2)
    yield f"multiRead of {2 * count:,}", world, lambda: ask(client, OpCode.MULTI_READ, both)


def costly(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """Small requests that take long, in rows."""
    world, client = world_of(rules=Rules(enforce_quota=True))

    def create(path, flags=0):
        return OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), flags)

    def row(what, requests):
        return what, world, partial(send_together, client, requests)

    client.create("/large", bytes(1_000_000))
    below = [create(f"/large/{number}", EPHEMERAL) for number in range(2 * count)]
    yield row(f"{count:,} creates below a megabyte", below[:count])
    yield row("as many in a multi", [(OpCode.MULTI, MultiRequest(below[count:]))])
    for path in ("/q", "/zookeeper/quota/q", "/zookeeper/quota/q/zookeeper_limits"):
        client.create(path, b"countHardLimit=10000000")
    yield row("as many below a quota", [create(f"/q/{number}") for number in range(count)])
    parts = [[create(f"/{each}-{number}") for number in range(250)] for each in range(20)]
    yield row("20 multis of 250", [(OpCode.MULTI, MultiRequest(each)) for each in parts])
    hosts = [ACL(31, "ip", f"10.0.{each // 256}.{each % 256}") for each in range(count)]
    client.ask(OpCode.CREATE, CreateRequest("/acl", b"", [*hosts, ACL(1, "ip", "127.0.0.1")], 0))
    read = OpCode.GET_DATA, GetDataRequest("/acl", False)
    yield row(f"reads by an ACL of {count:,} addresses", [read] * 200)
    yield row("the session ends", [(OpCode.CLOSE_SESSION, None)])


def sessions(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of()
    client.create("/s")
    for number in range(count):
        path = f"/s/{number}"
        request = CreateRequest(path, b"", list(OPEN_ACL), EPHEMERAL)
        world.connect(timeout_ms=10_000).send(OpCode.CREATE, request)
    world.run()
    yield f"{count:,} sessions expire together", world, lambda: world.advance(20_000)
    assert not world.replica.state.tree.children_of("/s")


def writers(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, _ = world_of()
    clients = [world.connect() for _ in range(count * 3 // 4)]

    def write() -> None:
        for each in clients:
            each.send(OpCode.SET_DATA, SetDataRequest("/", b"", -1))
        while not all(each.replies for each in clients):
            world.step()

    yield f"{len(clients):,} clients write together", world, write


def watchers(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of(frame_bytes_max=1 << 24)
    client.create("/w")
    clients = [world.connect() for _ in range(count)]
    for each in clients:
        each.send(OpCode.GET_DATA, GetDataRequest("/w", True))
    world.run()
    write = SetDataRequest("/w", b"", -1)
    yield f"{count:,} clients watch a write", world, lambda: ask(client, OpCode.SET_DATA, write)
    missing = [f"/w/{number}" for number in range(5 * count)]
    again = SetWatches(0, [], missing, [])
    what = f"a client sets {len(missing):,} watches again"
    yield what, world, lambda: ask(client, OpCode.SET_WATCHES, again)

    def leave() -> None:
        world.replica.client_down(client.link, world.now)
        world.advance(100 + count // 100)

    yield "it leaves", world, leave
    assert not world.replica.clients.watches.count


def reconfigs(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of(membership=parse_configuration("server.1=a:1:2;a:3"))
    client.ask(OpCode.AUTH, AuthPacket(0, "digest", b"super:test"))
    clients = [world.connect() for _ in range(count)]
    for each in clients:
        each.send(OpCode.GET_DATA, GetDataRequest(CONFIG, True))
    world.run()
    change = ReconfigRequest("server.2=b:1:2:observer;b:3", "", "", -1)
    yield f"{count:,} clients watch a reconfig", world, lambda: ask(client, OpCode.RECONFIG, change)
    assert all(each.watch_events for each in clients)


def lead_anew(world: Solo) -> None:
    """The leader gives up, and is elected again."""
    world.replica.zab.active.fail("for a benchmark")
    world.replica.handle_timer(world.now)
    world.advance(1000)
    assert world.replica.clients.handshakes.serving


def roles(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """A role ends while there is much to do."""
    world, _ = world_of(frame_bytes_max=1 << 24, entry_bytes_max=1 << 24, outstanding_max=count)
    replica = world.replica

    def amid(opcode: OpCode, body: Record, has_begun: Callable[[], bool]) -> None:
        world.connect(timeout_ms=1 << 30).send(opcode, body)
        while not has_begun():
            world.step()
        lead_anew(world)

    def creates(prefix: str) -> list[tuple[OpCode, Record]]:
        paths = [f"/{prefix}{number:x}" for number in range(count)]
        return [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0)) for path in paths]

    def behind_the_disk(requests: list[tuple[OpCode, Record]], entries: int) -> None:
        client, window = world.connect(timeout_ms=1 << 30), replica.zab.member.window
        world.disk_works = False
        for request in requests:
            client.send(*request)
        while window.last < replica.zxid + entries:
            world.step()
        world.disk_works = True
        lead_anew(world)
        assert replica.zxid == window.last

    def leave() -> None:
        world.connect().send(OpCode.MULTI, MultiRequest(creates("d")))
        while replica.backend._long_multi is None:
            world.step()
        replica.link_down(2, world.now)
        world.advance(1000)

    yield "a member leaves while a multi is checked", world, leave
    multi = OpCode.MULTI, MultiRequest(creates("a")), lambda: replica.amid_multi
    yield f"a new role amid a multi of {count:,}", world, partial(amid, *multi)
    reads = [(OpCode.GET_DATA, GetDataRequest(f"/a{number:x}", True)) for number in range(count)]
    read = OpCode.MULTI_READ, MultiRequest(reads), lambda: replica.clients.requests.is_reading
    yield "amid as long a multiRead", world, partial(amid, *read)
    tail = [(OpCode.MULTI, MultiRequest(creates("b")))]
    yield "with such a multi uncommitted", world, partial(behind_the_disk, tail, 1)
    yield "with as many writes uncommitted", world, partial(behind_the_disk, creates("c"), count)


def leaders(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """The state gets these without transactions, which is quicker."""
    world, _ = world_of()
    state = world.replica.state
    for session in range(1, count + 1):
        state.open_session(1 << 56 | session, 1 << 30, bytes(16))
    yield f"a new leader has {count:,} sessions", world, lambda: lead_anew(world)
    yield "a snapshot is made", world, lambda: save(world.connect())
    yield "it stands still", world, lambda: stand_still(world)
    yield "it gives up, and frees them", world, lambda: (lead_anew(world), world.advance(60_000))


def stand_still(world: Solo) -> None:
    world.now += 60_000
    world.replica.handle_timer(world.now)
    world.advance(1000)


def connections(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, _ = world_of()
    for _ in range(count):
        world.connect(timeout_ms=1 << 30)
    yield f"a standstill with {count:,} connections", world, lambda: stand_still(world)
    yield "a new role with them", world, lambda: lead_anew(world)


def snaps(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of()
    client.create("/t")
    tops = [f"/t/{number}" for number in range(count // 2)]
    create_all(client, [path for top in tops for path in (top, f"{top}/x")])
    del tops
    yield f"a SNAP replaces {count:,} znodes", world, partial(receive_snap, world, True)
    yield "another one breaks off", world, partial(receive_snap, world, False)


def receive_snap(world: Solo, is_whole: bool) -> None:
    """The server is sent its own state, as if by a leader."""
    replica, writer = world.replica, SnapshotWriter(world.replica.state)
    chunks = map(SnapData, iter(partial(writer.next_chunk, 400), None))
    events = [SnapStarted(writer.zxid), *chunks, SnapFinished(writer.digest)]
    for event in events:
        replica.zab.member.snaps.append(event)
        replica.handle_timer(world.now)
    while replica._received.counting is not None:
        replica.handle_timer(world.now)
    replica.zab.member.snaps.append(SnapAdopted(writer.zxid) if is_whole else SnapAborted())
    replica.handle_timer(world.now)
    world.advance(60_000)


def local_sessions(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, _ = world_of(local_sessions=LocalSessionRules())
    for _ in range(count):
        world.connect(timeout_ms=1 << 30)
    yield f"a new role with {count:,} local sessions", world, lambda: lead_anew(world)


class WithReader:
    """A reader process, in the place of a `Solo`.  The steps of its main process are not timed."""

    first_link = 1 << READER_BITS

    def __init__(self, **limits: int) -> None:
        self.main = main = Solo(session_timeout_max_ms=1 << 40, **limits)
        self.relay = open_relay(main.replica)
        self.page = memoryview(bytearray(PAGE_SIZE)).cast("q")
        self.now = self.page[ALIVE] = main.now
        self.clients, self.frames = {}, []
        copy = fork(self.relay.begin_copy())
        given = 1, copy, main.replica.incarnation, self.page, self.pull, main.replica.options
        self.replica = Timed(Reader(*given, rng=random.Random(1), wall_ms=main.wall, now=main.now))

    def pull(self):
        frames, self.frames = self.frames, []
        return frames

    def step(self) -> bool:
        """A pass of the reader, when the main process has nothing left to do."""
        while self.main.step() or self.main.replica.deadline() <= self.now:
            self.main.replica.handle_timer(self.now)
        for to, data in self.relay.take_frames():
            self.page[SENT] += to == EVERY
            self.frames += Frames().receive(data)
        while self.frames:
            self.replica.receive_peer(0, self.frames.pop(0), self.now)
        ready = self.replica.ready()
        for link, data in ready.clients:
            self.clients[link].take(data)
        outbox = self.replica.outbox
        sent, outbox.frames = outbox.frames, []
        for kind, body in Frames().receive(b"".join(sent)):
            self.main.replica.receive_reader(1, kind, body, self.now)
        return bool(sent or ready.clients) or self.replica.deadline() <= self.now

    def run(self) -> None:
        self.replica.handle_timer(self.now)
        while self.step():
            pass


def readers(count: int) -> Iterator[tuple[str, WithReader, Callable[[], object]]]:
    """Another write follows each long request."""
    world = WithReader(frame_bytes_max=1 << 24, entry_bytes_max=1 << 24)
    client, writer = Client(world), world.main.connect()
    write = OpCode.SET_DATA, SetDataRequest("/", b"", -1)

    def then_write(sender: Client, opcode: OpCode, body: Record) -> None:
        asked = sender.send(opcode, body)
        while sender is client and world.step() and not world.replica.clients.requests.is_reading:
            pass
        writer.send(*write)
        world.run()
        assert not sender.reply(asked).error

    paths = [f"/{number:x}" for number in range(2 * count // 5)]
    creates = [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0)) for path in paths]
    multi = writer, OpCode.MULTI, MultiRequest(creates)
    yield f"a reader: multi of {len(paths):,}, a write", world, lambda: then_write(*multi)
    reads = [(OpCode.GET_DATA, GetDataRequest(path, True)) for path in paths]
    read = client, OpCode.MULTI_READ, MultiRequest(reads)
    yield f"a reader: multiRead of {len(paths):,}, a write", world, lambda: then_write(*read)
    clients = [Client(world) for _ in range(count)]
    for each in clients:
        each.send(OpCode.GET_DATA, GetDataRequest("/", True))
    world.run()
    yield f"a reader: {count:,} events, a write", world, lambda: then_write(writer, *write)
    assert all(each.watch_events for each in clients)

    def new_role() -> None:
        writer.send(OpCode.MULTI, MultiRequest([write] * len(paths)))
        while not world.replica.clients.requests.amid_parts:
            world.step()
        world.main.replica.zab.active.fail("for a benchmark")
        world.main.replica.handle_timer(world.now)
        world.run()
        assert world.replica.state.zxid == world.main.replica.zxid

    yield "a reader: a new role amid a multi", world, new_role


def containers(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    world, client = world_of()
    paths = [f"/{number}" for number in range(count)]
    yield (
        f"{count:,} containers are created",
        world,
        lambda: create_all(client, paths, op=OpCode.CREATE_CONTAINER),
    )
    yield "the leader looks for empty ones", world, lambda: world.advance(61_000)

    def watch() -> None:
        for start in range(0, count, 200):
            for path in paths[start : start + 200]:
                client.send(OpCode.GET_DATA, GetDataRequest(path, True))
            world.run()
            client.events.clear()

    yield "a client watches each", world, watch


class Keys:
    """Asks for keys over gRPC, and reads all answers."""

    def __init__(self) -> None:
        self.world, _ = world_of()
        self.keys = self.world.replica.keys
        untimed = self.world.replica._replica.keys  # the steps of `api` are timed as a whole
        self.api = EtcdService(
            untimed, random.Random(1), lambda: self.world.wall, list, lambda job, done: None, fail
        )
        self.grpc = GrpcConnection(self.api, lambda: None)
        self.stream = 1
        self.token = b""
        wide = (0x7FFFFFFF).to_bytes(4, "big")
        self.grpc.receive(PREFACE + frame(SETTINGS, 0, 0, b"\0\4" + wide))
        self.grpc.receive(
            frame(WINDOW_UPDATE, 0, 0, (0x7FFFFFFF - FIRST_WINDOW).to_bytes(4, "big"))
        )

    def run(self) -> None:
        """Until nothing is left to do."""
        idle = 0
        while idle < 3:
            more = self.world.step() or self.world.replica.deadline() <= self.world.now
            self.step("deliver", self.api.deliver, self.world.now)
            more = more or self.api.has_more
            while self.step("send", self.grpc.http2.take):
                more = True
            idle = 0 if more else idle + 1

    def step(self, name, act, *arguments):
        return self.world.replica._timed(name, act)(*arguments)

    def ask(self, path, request, ends=True):
        body = request.encode()
        head = literal(b":path", b"/etcdserverpb." + path) + CONTENT
        head += literal(b"token", self.token) if self.token else b""
        data = frame(HEADERS, END_HEADERS, self.stream, head)
        framed = b"\0" + len(body).to_bytes(4, "big") + body
        for start in range(0, len(framed), FRAME_BYTES):
            flags = END_STREAM if ends and start + FRAME_BYTES >= len(framed) else 0
            data += frame(DATA, flags, self.stream, framed[start : start + FRAME_BYTES])
        self.stream += 2
        for start in range(0, len(data), READ_BYTES):
            self.step("receive", self.grpc.receive, data[start : start + READ_BYTES])
        self.run()

    def fill(self, count: int, lease: int = 0) -> None:
        values = random.Random(1)
        for start in range(0, count, 100):
            puts = [
                etcd.PutRequest(key=b"k/%010d" % each, value=values.randbytes(100), lease=lease)
                for each in range(start, start + 100)
            ]
            operations = [etcd.RequestOp(request_put=put) for put in puts]
            self.ask(b"KV/Txn", etcd.TxnRequest(success=operations))


def log_in(table: Keys, others: int = 0) -> None:
    """Switch users on.  The client's user may use k/ and m/, but nothing between them."""
    both = PermissionType.READWRITE
    ranges = [Permission(permType=both, key=at + b"/", range_end=at + b"0") for at in (b"k", b"m")]
    user = StoredUser(roles=["user"])
    rows = {b"users/%d" % each: user.encode() for each in range(others + 1)}
    rows[b"roles/user"] = StoredRole(permissions=ranges).encode()
    for key, value in {**rows, b"secret": b"s", b"enabled": b"1"}.items():
        table.keys.write(etcd.PutRequest(key=key, value=value), table.world.now, ETCD_AUTH)
        table.world.run()
    table.run()
    table.token = table.api.users.issue_token("0", user).encode()


def frame(kind, flags, stream, payload):
    """One of HTTP/2."""
    head = len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big")
    return head + payload


def fail():
    raise AssertionError("see above")


def keys(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.fill(count)
    every = {"key": b"k/", "range_end": b"k0"}
    by_value = {"sort_target": etcd.SortTarget.VALUE, "sort_order": etcd.SortOrder.DESCEND}
    for what, options in (
        (f"a Range of {count:,} keys", {}),
        ("the same, sorted by value", by_value),
        ("the same, the first ten by value", {**by_value, "limit": 10}),
        ("the same, sorted by revision", {**by_value, "sort_target": etcd.SortTarget.MOD}),
        ("the same, keys only", {"keys_only": True}),
        ("the same, at an old revision", {"revision": 10}),
    ):
        wanted = etcd.RangeRequest(**every, **options)
        yield what, table.world, lambda r=wanted: table.ask(b"KV/Range", r)
    compares = [
        etcd.Compare(target=etcd.CompareTarget.VERSION, result=etcd.CompareResult.GREATER, **every)
    ]
    yield (
        "a compare with all of them",
        table.world,
        lambda: table.ask(b"KV/Txn", etcd.TxnRequest(compare=compares)),
    )
    puts = [etcd.RequestOp(request_put=etcd.PutRequest(key=b"n/%d" % at)) for at in range(3600)]
    sixties = [etcd.TxnRequest(success=puts[at : at + 60]) for at in range(0, len(puts), 60)]
    read = etcd.RequestOp(request_range=etcd.RangeRequest(**every, keys_only=True))
    for what, operations in (
        ("a Txn that reads them behind a put", [puts[0], read]),
        ("nested Txns with 3,600 puts", [etcd.RequestOp(request_txn=each) for each in sixties]),
    ):
        txn = etcd.TxnRequest(success=operations)
        yield what, table.world, lambda r=txn: table.ask(b"KV/Txn", r)
    watch = etcd.WatchRequest(create_request=etcd.WatchCreateRequest(**every))
    table.ask(b"Watch/Watch", watch, ends=False)
    yield (
        "a watched DeleteRange of all of them",
        table.world,
        lambda: table.ask(b"KV/DeleteRange", etcd.DeleteRangeRequest(**every)),
    )
    last = table.keys.status().revision
    yield (
        "a compaction of as many changes",
        table.world,
        lambda: table.ask(b"KV/Compact", etcd.CompactionRequest(revision=last)),
    )


def nested(operations: list[etcd.RequestOp], width: int = 25) -> etcd.TxnRequest:
    while len(operations) > width:
        parts = [operations[at : at + width] for at in range(0, len(operations), width)]
        operations = [etcd.RequestOp(request_txn=etcd.TxnRequest(success=each)) for each in parts]
    return etcd.TxnRequest(success=operations)


def nested_txns(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """With 150,000 operations, a request has nearly the greatest size."""
    table = Keys()
    names = [number.to_bytes(3, "big") for number in range(1, count + 1)]
    random.Random(1).shuffle(names)
    puts = [etcd.RequestOp(request_put=etcd.PutRequest(key=each)) for each in names]
    reads = [etcd.RequestOp(request_range=etcd.RangeRequest(key=each)) for each in names]
    deletes = [etcd.RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=k)) for k in names]
    no_lease = etcd.RequestOp(request_put=etcd.PutRequest(key=b"a", lease=1))
    for what, request, left in (
        (f"nested Txns with {count:,} puts", nested(puts), count),
        ("as many reads", nested(reads), count),
        ("as many deletes, and a refused put", nested([*deletes, no_lease]), count),
        ("half deletes, half puts", nested(deletes[::2] + puts[1::2]), count // 2),
        ("too many operations in one Txn", etcd.TxnRequest(success=deletes), count // 2),
    ):
        yield what, table.world, partial(table.ask, b"KV/Txn", request)
        assert table.keys.count() == left


def medium_pieces(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """Each is too small to be done in parts.  The history is as long as a leader lets it be."""
    table = Keys()
    table.fill(count)
    keyspace = table.keys.keyspace(ETCD)
    while keyspace.history_bytes < 0.99 * HISTORY_BYTES_MAX * count / 200_000:
        names = [b"n%d" % (len(keyspace.history) + each) for each in range(100)]
        puts = [etcd.RequestOp(request_put=etcd.PutRequest(key=each)) for each in names]
        table.ask(b"KV/Txn", etcd.TxnRequest(success=puts))
    some = {"key": b"k/", "range_end": b"k/%010d" % 999}
    every = {"key": b"k/", "range_end": b"k0"}
    differs = etcd.Compare(target=etcd.CompareTarget.VALUE, result=3, **some)
    highest = etcd.RangeRequest(**some, sort_target=etcd.SortTarget.VALUE, sort_order=2, limit=1)
    first = etcd.RequestOp(request_range=etcd.RangeRequest(**every, limit=1))
    whole = etcd.RequestOp(request_range=etcd.RangeRequest(**some))
    for what, request in (
        ("128 compares of 999 keys each", etcd.TxnRequest(compare=[differs] * 128)),
        ("the same, and a put", etcd.TxnRequest(compare=[differs] * 128, success=puts[:1])),
        ("500 reads of 999 keys in a Txn", nested([whole] * 500)),
        (f"2,000 that count {count:,}", nested([first] * 2000)),
        (f"a draft beside {len(keyspace.history):,} changes", nested([puts[0], *[whole] * 9])),
    ):
        yield what, table.world, partial(table.ask, b"KV/Txn", request)

    def together(request, times: int) -> None:
        for _ in range(times):
            table.keys.read(request, table.world.now)
        table.run()

    for what, request, times in (
        ("200 reads sort 999 keys each", highest, 200),
        ("200 Txns compare as many", etcd.TxnRequest(compare=[differs]), 200),
        ("20 long reads begin together", etcd.RangeRequest(**every, limit=5000), 20),
    ):
        yield what, table.world, partial(together, request, times)


def long_values(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    for each in range(count):
        table.keys.write(
            etcd.PutRequest(key=b"k/%d" % each, value=bytes(1_500_000)), table.world.now
        )
        table.run()
    assert table.keys.count() == count
    by_value = {"sort_target": etcd.SortTarget.VALUE, "sort_order": etcd.SortOrder.DESCEND}
    wanted = etcd.RangeRequest(key=b"k/", range_end=b"k0", keys_only=True, **by_value)
    yield (
        f"{count} values of 1.5 MB are sorted",
        table.world,
        lambda: table.ask(b"KV/Range", wanted),
    )
    differs = etcd.Compare(key=b"k/", range_end=b"k0", target=etcd.CompareTarget.VALUE, result=3)
    kept = [etcd.PutRequest(key=b"k/%d" % each, ignore_value=True) for each in range(count)]
    for what, txn in (
        ("128 compares with all of them", etcd.TxnRequest(compare=[differs] * 128)),
        ("puts that keep them", nested([etcd.RequestOp(request_put=put) for put in kept])),
    ):
        yield what, table.world, partial(table.ask, b"KV/Txn", txn)


def key_roles(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.fill(count)
    world, every = table.world, {"key": b"k/", "range_end": b"k0"}

    def amid(act, request) -> None:
        act(request, world.now)
        for _ in range(5):
            world.step()
        lead_anew(world)

    read = table.keys.read, etcd.RangeRequest(**every)
    yield f"a new role amid a Range of {count:,}", world, partial(amid, *read)
    delete = table.keys.write, etcd.DeleteRangeRequest(**every)
    yield "amid their DeleteRange", world, partial(amid, *delete)
    assert not table.keys.count()


def leases(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.ask(b"Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=1, TTL=1 << 30))
    table.fill(count, lease=1)
    yield (
        f"a lease with {count:,} keys ends",
        table.world,
        lambda: table.ask(b"Lease/LeaseRevoke", etcd.LeaseRevokeRequest(ID=1)),
    )
    table.ask(b"Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=1, TTL=1 << 30))
    table.fill(count, lease=1)
    most = etcd.DeleteRangeRequest(key=b"k/%010d" % 1, range_end=b"k0")
    yield "all but one are deleted", table.world, lambda: table.ask(b"KV/DeleteRange", most)


def lease_rights(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.ask(b"Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=1, TTL=1 << 30))
    yield f"a lease gets {count:,} keys", table.world, partial(table.fill, count, lease=1)
    log_in(table)
    for what, path, request in (
        ("a user adds one", b"KV/Put", etcd.PutRequest(key=b"m/", lease=1)),
        ("renews it", b"Lease/LeaseKeepAlive", etcd.LeaseKeepAliveRequest(ID=1)),
        ("lists its keys", b"Lease/LeaseTimeToLive", etcd.LeaseTimeToLiveRequest(ID=1, keys=True)),
        ("ends it", b"Lease/LeaseRevoke", etcd.LeaseRevokeRequest(ID=1)),
    ):
        yield what, table.world, partial(table.ask, path, request)
    assert not table.keys.count()


def many_leases(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """Every fourth has a key.  Twenty end in each second."""
    table, rng = Keys(), random.Random(1)
    world = table.world

    def grant() -> None:
        for each in range(count):
            lease = rng.getrandbits(62) + 1
            table.keys.write(etcd.LeaseGrantRequest(ID=lease, TTL=1000 + each // 20), world.now)
            if each % 4 == 0:
                table.keys.write(etcd.PutRequest(key=b"k/%d" % each, lease=lease), world.now)
            if each % 100 == 0:
                table.run()
        table.run()

    yield f"{count:,} leases are granted", world, grant
    yield "a new leader has them", world, partial(lead_anew, world)
    world.advance(20_000)  # the pause behind the last snapshot
    yield "a snapshot is made", world, lambda: save(world.connect())
    yield "a SNAP replaces them", world, partial(receive_snap, world, True)
    log_in(table)
    listing = b"Lease/LeaseLeases", etcd.LeaseLeasesRequest()
    yield "a user lists them", world, partial(table.ask, *listing)
    yield "the first ones expire", world, partial(world.advance, 1_010_000)
    assert 0 < len(table.keys.leases()) < count


def expiring_leases(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    for leases, size in ((count // 10, 1), (count // 900, 900)):
        table = Keys()
        for lease in range(1, leases + 1):
            table.keys.write(etcd.LeaseGrantRequest(ID=lease, TTL=60), table.world.now)
            for each in range(size):
                put = etcd.PutRequest(key=b"%d/%d" % (each, lease), lease=lease)
                table.keys.write(put, table.world.now)
            table.run()
        what = f"{leases:,} leases of {size} keys expire"
        yield what, table.world, partial(table.world.advance, 70_000)
        assert not table.keys.count()


def many_users(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    log_in(table, count)
    root = etcd.PutRequest(key=b"users/0", value=StoredUser(roles=["root"]).encode())
    table.keys.write(root, table.world.now, ETCD_AUTH)
    yield f"one of {count:,} users changes", table.world, table.run
    yield (
        "they are listed",
        table.world,
        partial(table.ask, b"Auth/UserList", AuthUserListRequest()),
    )
    table.ask(b"Auth/RoleAdd", AuthRoleAddRequest(name="new"))
    delete = b"Auth/RoleDelete", AuthRoleDeleteRequest(role="new")
    yield "a role is deleted", table.world, partial(table.ask, *delete)


def mixed_values(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    """The first value of a range says nothing about the others."""
    table, every = Keys(), {"key": b"k/", "range_end": b"k0"}
    world = table.world

    def fill(space: int = ETCD) -> None:
        for each in range(count):
            put = {"key": b"k/%d" % each, "value": bytes(500_000 if each else 0)}
            request = ConsulRequest(operations=[Operation(**put)]) if space == CONSUL else None
            table.keys.write(request or etcd.PutRequest(**put), world.now, space)
            table.run()

    def delete(request, space: int = ETCD) -> None:
        """Also the compaction of the leader, which frees them."""
        table.keys.write(request, world.now, space)
        table.run()
        table.keys.write(
            etcd.CompactionRequest(revision=table.keys.revision(space)), world.now, space
        )
        table.run()
        assert not table.keys.count(space)

    fill()
    read = etcd.RangeRequest(**every)
    yield f"{count} values of 0.5 MB are read", world, partial(table.ask, b"KV/Range", read)
    yield "they are deleted", world, partial(delete, etcd.DeleteRangeRequest(**every))
    fill()
    parts = [etcd.DeleteRangeRequest(key=b"other"), etcd.DeleteRangeRequest(**every)]
    table.ask(b"KV/Put", etcd.PutRequest(key=b"other"))
    txn = nested([etcd.RequestOp(request_delete_range=each) for each in parts])
    yield "the same behind another delete", world, partial(delete, txn)
    fill(CONSUL)
    both = [Operation(verb=Verb.DELETE, key=b"k/0"), Operation(verb=Verb.DELETE_TREE, key=b"k/")]
    yield "the same by Consul", world, partial(delete, ConsulRequest(operations=both), CONSUL)


def key_snaps(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.fill(count)
    yield f"a snapshot of {count:,} keys", table.world, lambda: save(table.world.connect())
    yield "a SNAP replaces them", table.world, partial(receive_snap, table.world, True)


def old_watches(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()
    table.fill(20_000)
    for _ in range(20_000):
        table.ask(b"KV/Put", etcd.PutRequest(key=b"other"))
    now = table.world.now
    for each in range(count):
        table.keys.watch(b"k/%010d" % each, b"k0", 1, now)
    last = table.keys.status().revision
    yield (
        f"a compaction with {count:,} old watches",
        table.world,
        lambda: table.ask(b"KV/Compact", etcd.CompactionRequest(revision=last)),
    )


def consul_keys(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()

    def ask(act, *operations, fails=False):
        act(ConsulRequest(operations=operations), table.world.now, space=CONSUL)
        table.run()
        assert bool(table.keys.take_consuls_answers()[0][1].errors) == fails

    for start in range(0, count, 50):
        names = [b"k/%010d" % each for each in range(start, start + 50)]
        ask(table.keys.write, *[Operation(key=name, value=bytes(100)) for name in names])
    whole = Operation(verb=Verb.GET_TREE, key=b"k/")
    yield f"Consul's {count:,} keys are read", table.world, lambda: ask(table.keys.read, whole)
    write = partial(ask, table.keys.write)
    delete, missing = Operation(verb=Verb.DELETE_TREE, key=b"k/"), Operation(verb=Verb.GET)
    yield "a txn deletes them, and fails", table.world, partial(write, delete, missing, fails=True)
    session = {"session": "a" * 36}
    create = Operation(verb=Verb.CREATE_SESSION, lock_delay_ms=1, **session)
    yield "one creates a session, and reads them", table.world, partial(write, create, whole)
    for start in range(0, count // 10, 50):
        names = [b"held/%d" % each for each in range(start, start + 50)]
        write(*[Operation(verb=Verb.LOCK, key=name, **session) for name in names])
    end = Operation(verb=Verb.DESTROY_SESSION, **session)
    what = f"one ends it with {count // 10:,} locks, and fails"
    yield what, table.world, partial(write, end, missing, fails=True)
    yield "one deletes the keys, and ends it", table.world, partial(write, delete, end)


def lock_delays(count: int) -> Iterator[tuple[str, Solo, Callable[[], object]]]:
    table = Keys()

    def write(request):
        table.keys.write(request, table.world.now, space=CONSUL)
        table.run()
        assert not table.keys.take_consuls_answers()[0][1].errors

    def ask(verb, **fields):
        write(ConsulRequest(operations=[Operation(verb=verb, **fields)]))

    for each in range(count):
        ask(Verb.CREATE_SESSION, session=f"{each:036x}", lock_delay_ms=1 << 30)
        ask(Verb.LOCK, key=b"%d" % each, session=f"{each:036x}")
        ask(Verb.DESTROY_SESSION, session=f"{each:036x}")
    ask(Verb.CREATE_SESSION, session="f" * 36)
    locks = [Operation(verb=Verb.LOCK, key=b"new%d" % n, session="f" * 36) for n in range(64)]
    yield (
        f"64 locks beside {count:,} lock delays",
        table.world,
        lambda: write(ConsulRequest(operations=locks)),
    )
    many = 5 * count // 2
    for session in ("e" * 36, "d" * 36):  # the end of the second forgets the delays of the first
        ask(Verb.CREATE_SESSION, session=session, lock_delay_ms=1)
        for each in range(many):
            ask(Verb.LOCK, key=b"held%d" % (each * 7919 % many), session=session)
        end = partial(ask, Verb.DESTROY_SESSION, session=session)
        yield f"a session with {many:,} locks ends", table.world, end
        table.world.wall += 10
        table.world.advance(10)


SCENES = {
    children: 1,
    acls: 1,
    multis: 10,
    trees: 1,
    pipelines: 20,
    costly: 200,
    sessions: 20,
    writers: 10,
    watchers: 4,
    reconfigs: 4,
    roles: 10,
    leaders: 2,
    connections: 4,
    snaps: 1,
    local_sessions: 4,
    readers: 4,
    containers: 1,
    keys: 1,
    nested_txns: 4 / 3,
    medium_pieces: 1,
    long_values: 6500,
    key_roles: 1,
    leases: 2,
    lease_rights: 1,
    many_leases: 1,
    expiring_leases: 1,
    many_users: 10,
    mixed_values: 700,
    key_snaps: 1,
    old_watches: 20,
    consul_keys: 4,
    lock_delays: 100,
}
"""What is measured, and the part of all nodes that it has."""


def play(scene: Callable[[int], Iterator[tuple[str, Solo, Callable[[], object]]]], count: int):
    for what, world, act in scene(count):
        world.replica.longest = 0, ""
        act()
        duration_ns, name = world.replica.longest
        print(f"{what:42} {duration_ns / 1e6:8.1f} ms in {name}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    names = [scene.__name__ for scene in SCENES]
    parser.add_argument("scenes", nargs="*", metavar="scene", help=f"any of {', '.join(names)}")
    parser.add_argument("--nodes", "--znodes", type=int, default=200_000, help="default: 200000")
    options = parser.parse_args()
    gc.disable()  # as a server does
    print("compiled core" if COMPILED else "plain Python", flush=True)
    for scene, part in SCENES.items():
        if not options.scenes or scene.__name__ in options.scenes:
            # A process for each, so that a profile shows it apart: see `hot_functions.py`.
            with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as process:
                process.submit(play, scene, int(options.nodes / part)).result()


if __name__ == "__main__":
    main()
