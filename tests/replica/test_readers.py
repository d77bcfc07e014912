"""A main process and its readers, joined by queues in place of sockets."""

from collections import deque

import pytest

from tests.replica.keys.test_requests import KeysClient
from tests.simulator.single_server import Client, Raw, Solo
from zkpy.base.effects import EntryKind
from zkpy.base.limits import Limits
from zkpy.replica.keys.roles import LearnerKeys
from zkpy.replica.read_only import ReadOnlyBackend
from zkpy.replica.readers.client_migration import pack_client, unpack_client
from zkpy.replica.readers.reader import ALIVE, PAGE_SIZE, PROBED, READY, SENT, SILENCED, Reader
from zkpy.replica.readers.relay import EVERY, open_relay
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.sessions.probes import Probes
from zkpy.replica.zookeeper.digest_md5 import RANDOM_BYTES, Exchange
from zkpy.simulator.readers import fork
from zkpy.wire import forwarding, request_numbers
from zkpy.wire import txn as txns
from zkpy.wire.client import Request
from zkpy.wire.codes import XID_PING, CreateMode, ErrorCode, EventType, OpCode
from zkpy.wire.etcd import PutRequest, RangeRequest
from zkpy.wire.forwarding import Refused
from zkpy.wire.operations import MultiRequest
from zkpy.wire.reader import CLOSED, Frames, Kind, pack, pack_entries
from zkpy.wire.records import (
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    GetChildrenRequest,
    GetDataRequest,
    SyncRequest,
)
from zkpy.wire.txn import CreateTxn, MultiTxn, TxnHeader


class Crew:
    """One server: a main process, and readers that get its frames only when they `pull`."""

    def __init__(self, count=2, **options):
        self.page = memoryview(bytearray(PAGE_SIZE)).cast("q")
        self.main = Solo(**options)
        self.relay = open_relay(self.main.replica)
        self.template = fork(self.relay.begin_copy())
        self.readers = [Seat(self, number) for number in range(1, count + 1)]
        self.run()

    def run_main(self):
        """Let the main process work, without any reader reading its frames."""
        self.main.run()
        self.page[ALIVE] = self.main.now
        self.page[READY] = self.main.replica.backend.keys.ready
        for to, frame in self.relay.take_frames():
            self.page[SENT] += to == EVERY
            if to == EVERY:
                for kind, body in Frames().receive(frame):
                    self.template.take(kind, body)
            for seat in self.readers:
                if to in (EVERY, seat.number):
                    seat.stream.append(frame)

    def run(self):
        while True:
            self.run_main()
            if not sum(seat.step() for seat in self.readers):
                return

    def advance(self, ms):
        self.main.advance(ms)
        for seat in self.readers:
            seat.replica.handle_timer(self.main.now)
        self.run()


class Seat:
    """One reader, in the place of a `Solo` for its clients."""

    def __init__(self, crew, number):
        self.crew = crew
        self.number = number
        self.first_link = request_numbers.first_of(number)
        self.stream = deque()
        self.clients = {}
        self.replica = self.start()

    def start(self):
        main = self.crew.main
        return Reader(
            self.number,
            fork(self.crew.template),
            main.replica.incarnation,
            self.crew.page,
            self.pull,
            main.replica.options,
            rng=main.replica.role._rng,
            wall_ms=main.wall,
            now=self.now,
        )

    def move(self):
        """Go on in another process."""
        old, self.replica = self.replica, self.start()
        for link in self.clients:
            packed = pack_client(old.clients, link)
            assert packed is not None
            unpack_client(self.replica.clients, link, packed)

    @property
    def now(self):
        return self.crew.main.now

    def pull(self):
        assert self.stream, "the reader would wait for ever"
        return Frames().receive(self.stream.popleft())

    def step(self):
        """Take all frames, run a pass, and give the main process what comes of it."""
        moved = bool(self.stream)
        while self.stream:
            for frame in self.pull():
                self.replica.receive_peer(0, frame, self.now)
        ready = self.replica.ready()
        for link, data in ready.clients:
            self.clients[link].take(data)
        for link in ready.closes:
            self.clients[link].closed = True
            self.replica.client_down(link, self.now)
        frames, self.replica.outbox.frames = self.replica.outbox.frames, []
        for kind, body in Frames().receive(b"".join(frames)):
            self.crew.main.replica.receive_reader(self.number, kind, body, self.now)
        return bool(moved or frames or ready.clients or ready.closes)

    def run(self):
        self.crew.run()

    def connect(self, **fields):
        return Client(self, **fields)


@pytest.fixture
def crew():
    return Crew()


def test_each_reader_answers_and_sees_the_writes_of_the_others(crew):
    one, two = (seat.connect() for seat in crew.readers)
    assert one.granted.session_id != two.granted.session_id
    assert one.create("/a", b"1").error == 0
    assert two.get("/a").error == 0
    assert two.reply(two.xid).zxid == one.reply(one.xid).zxid


def test_a_read_shows_what_any_client_has_seen(crew):
    """The second reader has the write in its socket, and has not read it."""
    one, two = (seat.connect() for seat in crew.readers)
    one.send(OpCode.CREATE, CreateRequest("/a", b"", list(OPEN_ACL), 0))
    crew.readers[0].step()
    crew.run_main()
    crew.readers[0].step()
    assert one.replies[-1].error == 0
    xid = two.send(OpCode.GET_DATA, GetDataRequest("/a", False))
    crew.readers[1].step()
    assert two.reply(xid).error == 0


def test_events_come_before_the_reply_of_the_write(crew):
    one, two = crew.readers[0].connect(), crew.readers[1].connect()
    one.create("/a")
    one.get("/a", watch=True)
    two.get("/a", watch=True)
    xid = one.send(OpCode.DELETE, DeleteRequest("/a", -1))
    crew.run()
    assert one.watch_events == two.watch_events == [(EventType.NODE_DELETED, "/a")]
    assert one.events.index(one.reply(xid)) == len(one.events) - 1


def test_a_reader_does_not_wait_for_entries_that_follow_a_request():
    """A busy main process may always have sent more."""
    crew = Crew(1)
    (seat,) = crew.readers
    reader, writer = seat.connect(), crew.main.connect()
    paths = (f"/{number}" for number in range(100))

    def write():
        writer.create(next(paths))
        crew.run_main()

    def pull_while_it_writes():
        write()
        return seat.pull()

    seat.replica._pull = pull_while_it_writes
    write()
    xid = reader.send(OpCode.GET_DATA, GetDataRequest("/0", False))
    seat.step()
    assert not reader.reply(xid).error
    assert int(next(paths)[1:]) < 10


def test_a_long_multi_is_seen_whole():
    crew = Crew(changes_per_pass=6)
    writer, reader = (seat.connect() for seat in crew.readers)
    for path in ("/parent", "/other"):
        writer.create(path)
    curious = [crew.readers[1].connect() for _ in range(60)]
    before = crew.main.replica.zxid
    names = [f"/parent/{number}" for number in range(15)]
    ops = [(OpCode.CREATE, CreateRequest(name, b"", list(OPEN_ACL), 0)) for name in names]
    multi = writer.send(OpCode.MULTI, MultiRequest(ops))
    asked = []
    while multi not in [reply.xid for reply in writer.replies]:
        crew.advance(1)
        client = curious.pop()
        other = reader.send(OpCode.GET_DATA, GetDataRequest("/other", False))
        asked.append(
            (client, client.send(OpCode.GET_CHILDREN, GetChildrenRequest("/parent", False)))
        )
        crew.readers[1].step()
        assert reader.reply(other).error == 0, "it is answered at once"
    crew.advance(100)
    lists = [client.reply(xid) for client, xid in asked]
    shown = dict.fromkeys((reply.zxid > before, len(reply.body.children)) for reply in lists)
    assert set(shown) <= {(False, 0), (True, len(names))} and (True, len(names)) in shown


def test_a_sync_ends_with_an_entry_behind_a_long_multi():
    """Both come in one frame after a change of the role; the second holds no transaction."""
    crew = Crew(1, changes_per_pass=6)
    (seat,) = crew.readers
    client = seat.connect()
    sync = client.send(OpCode.SYNC, SyncRequest("/"))
    seat.replica.ready()
    number = seat.replica.clients.requests.outstanding.last_number
    zxid, state = crew.main.replica.zxid, fork(crew.template).state
    creates = [CreateTxn(f"/{each}", b"", OPEN_ACL, 0, each + 1) for each in range(9)]
    header, txn = TxnHeader(1, 1, 9, 9, 1, 0), MultiTxn(tuple(creates))
    state.apply(zxid + 1, header, txn)
    entries = [
        (zxid + 1, EntryKind.TXN, txns.encode(header, txn)),
        (zxid + 2, EntryKind.EPOCH, b""),
    ]
    frame = pack_entries(state.digest, entries)
    answer = pack(Kind.ANSWER, forwarding.encode(forwarding.Synced(number, zxid + 2)))
    for kind, body in Frames().receive(frame + answer):
        seat.replica.receive_peer(0, (kind, body), seat.now)
    assert seat.replica._backlog
    while seat.replica._backlog:
        seat.step()
    assert client.reply(sync).zxid == zxid + 2


def test_a_later_probe_does_not_overtake_the_end_of_a_lease():
    crew = Crew(1)
    (seat,) = crew.readers
    client = seat.connect()
    clients = seat.replica.clients
    clients.probes = clients.gate._probes = Probes()  # as in an ensemble
    clients.probes.on_client_connected(client.granted.timeout_ms)
    client.send(OpCode.GET_DATA, GetDataRequest("/", False))
    crew.relay.close(client.granted.session_id)
    crew.run_main()
    crew.page[PROBED] = seat.now
    seat.replica.handle_timer(seat.now)
    assert seat.replica.ready().clients == []
    assert seat.stream, "a pass that waits for frames judges its probe by an old time"
    seat.step()
    assert client.closed


def test_a_reader_that_always_lags_by_a_frame_follows_the_probes():
    crew = Crew(1)
    (seat,) = crew.readers
    probes = seat.replica.clients.probes = Probes()
    writer = crew.main.connect()
    for probed_ms in range(1, 5):
        while seat.stream:
            seat.replica.take(*seat.pull()[0])
        writer.create(f"/{probed_ms}")
        crew.run_main()
        crew.page[PROBED] = probed_ms
        seat.replica.ready()
    assert probes.confirmed_ms == 3


def test_the_end_of_a_lease_does_not_wait_behind_a_backlog():
    crew = Crew(1, changes_per_pass=2)
    (seat,) = crew.readers
    client = seat.connect()
    granted = client.granted
    writer = crew.main.connect()
    for number in range(20):
        writer.create(f"/{number}")
    crew.run_main()
    crew.relay.close(granted.session_id)
    crew.run_main()
    seat.step()
    assert seat.replica.is_behind and client.closed

    again = seat.connect(session_id=granted.session_id, password=granted.password)
    while seat.replica.is_behind:
        seat.step()
    assert again.get("/19").error == 0


def test_a_session_that_moves_leaves_its_old_connection(crew):
    first, second = crew.readers
    old = first.connect()
    granted = old.granted
    # This is not sent to the main process yet.
    old.send(OpCode.CREATE, CreateRequest("/late", b"", list(OPEN_ACL), 0))
    new = second.connect(session_id=granted.session_id, password=granted.password)
    assert new.granted.session_id == granted.session_id
    assert old.closed and not new.closed
    assert new.create("/a").error == 0


def test_a_write_from_a_connection_that_was_left_is_refused(crew):
    """The frame is on its way while the client connects to another reader."""
    first, second = crew.readers
    old = first.connect()
    old.send(OpCode.CREATE, CreateRequest("/late", b"", list(OPEN_ACL), 0))
    first.replica.ready()
    frames, first.replica.outbox.frames = first.replica.outbox.frames, []
    new = second.connect(session_id=old.granted.session_id, password=old.granted.password)
    for kind, body in Frames().receive(b"".join(frames)):
        crew.main.replica.receive_reader(1, kind, body, crew.main.now)
    crew.run()
    assert new.get("/late").error == ErrorCode.NO_NODE
    outstanding = first.replica.clients.requests.outstanding
    assert len(outstanding) == outstanding.bytes == 0


def test_a_stranger_cannot_close_a_connection(crew):
    client = crew.readers[0].connect()
    other = crew.readers[1].connect(session_id=client.granted.session_id, password=b"x" * 16)
    assert other.granted.timeout_ms == 0 and other.closed
    assert not client.closed and client.create("/a").error == 0


def test_clients_move_with_half_a_request_and_with_watches(crew):
    seat = crew.readers[0]
    client, other = seat.connect(), crew.readers[1].connect()
    client.create("/a")
    client.get("/a", watch=True)
    request = client.connection.send(Request(77, OpCode.GET_DATA, GetDataRequest("/a", False)))
    seat.replica.receive_client(client.link, request[:9], crew.main.now)
    crew.run()
    seat.move()
    other.ask(OpCode.DELETE, DeleteRequest("/a", -1))
    assert client.watch_events == [(EventType.NODE_DELETED, "/a")]
    seat.replica.receive_client(client.link, request[9:], crew.main.now)
    crew.run()
    assert client.reply(77).error == ErrorCode.NO_NODE
    assert client.create("/b").error == 0


def test_a_client_that_has_moved_gets_no_second_sasl_exchange(crew):
    seat = crew.readers[0]
    client = seat.connect()
    exchange = Exchange({}, bytes(RANDOM_BYTES))
    seat.replica.clients.links.by_id[client.link].sasl = exchange
    assert pack_client(seat.replica.clients, client.link) is None
    exchange.over = True
    seat.move()
    moved = seat.replica.clients.links.by_id[client.link].sasl
    assert moved is not None and moved.over


def test_the_last_words_of_a_client_that_has_left_are_told(crew):
    """Otherwise its session would expire too early if the reader moves just then."""
    seat = crew.readers[0]
    client = seat.connect()
    crew.advance(1)
    core, ping = seat.replica, client.connection.send(Request(XID_PING, OpCode.PING, None))
    core.receive_client(client.link, ping, seat.now)
    core.client_down(client.link, seat.now)
    told = Frames().receive(b"".join(core.outbox.frames))
    assert told == [(Kind.CLOSED, CLOSED.pack(client.granted.session_id, client.link, 0))]


def test_a_client_moves_before_it_has_a_session(crew):
    seat = crew.readers[0]
    silent = Raw(seat)
    crew.advance(Limits().handshake_ms - 1)
    seat.move()
    crew.run()
    assert not silent.closed
    crew.advance(1)
    assert silent.closed


def test_a_client_with_a_request_under_way_cannot_move(crew):
    seat = crew.readers[0]
    client = seat.connect()
    for opcode, body in (
        (OpCode.CREATE, CreateRequest("/a", b"", list(OPEN_ACL), 0)),
        (OpCode.SYNC, SyncRequest("/")),
    ):
        client.send(opcode, body)
        assert pack_client(seat.replica.clients, client.link) is None
        crew.run()
        assert pack_client(seat.replica.clients, client.link) is not None


def test_answers_wait_while_the_main_process_stands_still(crew):
    client = crew.readers[0].connect()
    crew.main.now += Limits().tick_ms + 1
    xid = client.send(OpCode.GET_DATA, GetDataRequest("/", False))
    assert not crew.readers[0].step()
    assert crew.readers[0].replica.deadline() > crew.main.now
    crew.run()
    assert client.reply(xid).error == 0


def test_withheld_answers_wait_for_the_frames_before_a_sign_of_life(crew):
    seat = crew.readers[0]
    client = seat.connect()
    crew.page[ALIVE] = SILENCED
    xid = client.send(OpCode.GET_DATA, GetDataRequest("/", False))
    assert not seat.step()
    crew.main.connect()
    crew.run_main()
    assert seat.replica.ready().clients == []
    crew.run()
    assert client.reply(xid).error == 0


def test_a_reader_reads_the_clock_again_after_it_has_caught_up():
    crew = Crew(1, changes_per_pass=2)
    (seat,) = crew.readers
    client = seat.connect()
    writer = crew.main.connect()
    for number in range(20):
        writer.create(f"/{number}")
    crew.run_main()
    seat.step()
    crew.main.now += Limits().sync_ticks * Limits().tick_ms + 1
    crew.page[ALIVE] = seat.now
    seat.replica.handle_timer(seat.now)
    client.send(OpCode.PING, xid=XID_PING)
    assert seat.replica.ready().clients == []
    assert not seat.replica.is_behind and seat.replica.deadline() <= seat.now
    assert seat.replica.ready().clients


def test_sessions_last_while_a_reader_hears_of_them(crew):
    client, silent = crew.readers[0].connect(), crew.readers[1].connect()
    for _ in range(20):
        crew.advance(1000)
        client.send(OpCode.PING, xid=-2)
    assert not client.closed and silent.closed


def test_sync_waits_for_what_was_acknowledged(crew):
    one, two = (seat.connect() for seat in crew.readers)
    one.create("/a")
    assert two.ask(OpCode.SYNC, SyncRequest("/")).error == 0
    assert two.get("/a").error == 0


def test_a_local_session_continues_on_another_reader():
    crew = Crew(local_sessions=LocalSessionRules(upgrading=True))
    first, second = crew.readers
    old = first.connect()
    granted = old.granted
    assert len(crew.main.replica.state.sessions) == 0
    assert old.create("/a").error == 0
    new = second.connect(session_id=granted.session_id, password=granted.password)
    assert new.granted.timeout_ms == granted.timeout_ms
    assert old.closed and new.get("/a").error == 0
    assert new.create("/b", flags=CreateMode.EPHEMERAL).error == 0
    assert list(crew.main.replica.state.sessions) == [granted.session_id]
    assert new.create("/c").error == 0


def test_a_local_session_ends_when_its_client_closes_it_or_is_silent():
    crew = Crew(local_sessions=LocalSessionRules(upgrading=False))
    local = crew.main.replica.clients.local
    client, silent = (seat.connect() for seat in crew.readers)
    crew.advance(1000)
    assert len(local) == 2
    client.ask(OpCode.CLOSE_SESSION)
    assert client.closed and len(local) == 1
    for _ in range(40):  # Silence counts only as far as the reader has reported it.
        crew.advance(1000)
    assert silent.closed and len(local) == 0
    assert not crew.relay._connections


def test_a_local_session_goes_on_without_a_quorum():
    crew = Crew(read_only_mode=True, local_sessions=LocalSessionRules(upgrading=True))
    local, replica = crew.main.replica.clients.local, crew.main.replica
    first, second = crew.readers
    old = first.connect().granted
    clients = replica.clients
    clients.enter(
        ReadOnlyBackend(replica.state, clients, crew.main.now), serving=False, read_only=True
    )
    crew.run()
    back = second.connect(session_id=old.session_id, password=old.password, read_only=True)
    assert back.granted.session_id == old.session_id and back.granted.read_only
    assert back.get("/").error == 0
    assert back.create("/a").error == ErrorCode.NOT_READ_ONLY
    back.ask(OpCode.CLOSE_SESSION)
    assert back.closed and len(local) == 0
    new = first.connect(read_only=True)
    assert new.granted.read_only and new.get("/").error == 0
    assert new.ask(OpCode.SYNC, SyncRequest("/")).error == ErrorCode.NOT_READ_ONLY
    stranger = second.connect(session_id=77, password=b"x" * 16, read_only=True)
    assert stranger.granted.timeout_ms == 0 and stranger.closed


def test_each_reader_serves_keys(crew):
    one, two = map(KeysClient, crew.readers)
    watch = two.keys.watch(b"a", b"", 0, crew.main.now)
    assert one.grant(7, 60).ID == 7
    assert one.put(b"a", b"1", lease=7).header.revision == 2
    assert two.get(b"a") == [b"1"]
    assert two.keys.take_watches() == [watch]
    assert [change.key for change in two.keys.read_watch(watch, 9).changes] == [b"a"]
    crew.advance(40_000)
    assert one.time_to_live(7).ttl == 20 and two.renew(7).ttl == 60 and two.renew(8).ttl == 0
    crew.advance(40_000)
    assert one.time_to_live(7).ttl == 20 and one.get(b"a") == [b"1"]
    crew.advance(30_000)
    assert one.time_to_live(7).ttl == -1 and one.get(b"a") == []


def test_a_write_that_the_leader_refused_waits_for_its_next_ping(crew):
    """Otherwise, reader and leader would send it to and fro."""
    keys = crew.relay._keys = LearnerKeys(1, lambda data: None)
    assert keys.ready
    number = crew.readers[0].replica.keys.write(PutRequest(key=b"a"), crew.main.now)
    crew.relay.answer(number, Refused(number, ErrorCode.UNIMPLEMENTED))
    assert not keys.ready
    keys.try_again()
    assert keys.ready


def test_keys_are_read_as_any_client_has_seen_them(crew):
    """The second reader has the write in its socket, and has not read it."""
    one, two = (seat.replica.keys for seat in crew.readers)
    one.write(PutRequest(key=b"a"), crew.main.now)
    crew.readers[0].step()
    crew.run_main()
    crew.readers[0].step()
    assert len(one.take_answers()) == 1
    two.read(RangeRequest(key=b"a", serializable=True), crew.main.now)
    ((_, answer),) = two.take_answers()
    assert answer.count == 1
