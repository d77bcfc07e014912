"""Rows of requests and entries pause when they have taken their time."""

import itertools

import pytest

from tests.replica.test_readers import Crew
from tests.simulator.single_server import Solo
from zkpy.base.steps import BYTES_OF_WORK, STEP_NS, WORK_BETWEEN_LOOKS
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.zookeeper.requests import WRITE_BYTES_PER_PASS
from zkpy.wire.client import Request
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    AddWatchRequest,
    CreateRequest,
    ExistsRequest,
    SetDataRequest,
)

COUNT = 5 * WORK_BETWEEN_LOOKS
READ = OpCode.EXISTS, ExistsRequest("/", False)
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"", -1)


def slow_clock():
    """The time is up at each look."""
    return itertools.count(0, STEP_NS).__next__


@pytest.fixture
def world():
    return Solo(clock_ns=slow_clock())


def send_together(client, requests):
    frames = [client.connection.send(Request(xid, *each)) for xid, each in enumerate(requests, 1)]
    client.world.replica.receive_client(client.link, b"".join(frames), client.world.now)


def create(path, data=b""):
    return OpCode.CREATE, CreateRequest(path, data, list(OPEN_ACL), 0)


def test_slow_reads_of_a_client_leave_room_for_others(world):
    busy, other = world.connect(), world.connect()
    send_together(busy, [READ] * COUNT)
    other.send(*READ)
    world.step()
    assert (len(busy.replies), len(other.replies)) == (2 * WORK_BETWEEN_LOOKS, 1)
    world.run()
    assert [reply.xid for reply in busy.replies] == list(range(1, COUNT + 1))


def test_slow_clients_take_turns(world):
    clients = [world.connect() for _ in range(3)]
    for each in clients:
        send_together(each, [READ] * COUNT)
    for _ in clients:
        world.step()
    assert [len(each.replies) for each in clients] == [2 * WORK_BETWEEN_LOOKS] * 3


def test_a_few_large_requests_are_timed_too(world):
    client, data = world.connect(), bytes(WORK_BETWEEN_LOOKS * BYTES_OF_WORK)
    send_together(client, [create(f"/{name}", data) for name in "abc"])
    assert len(world.replica.clients.requests.outstanding) == 1
    world.run()
    assert [reply.error for reply in client.replies] == [0] * 3


def test_a_pass_takes_a_share_of_large_writes():
    world = Solo()
    clients = [world.connect() for _ in range(6)]
    world.disk_works = False
    for each in clients:
        each.send(OpCode.SET_DATA, SetDataRequest("/", bytes(WRITE_BYTES_PER_PASS * 2 // 5), -1))
    taken = []
    for _ in range(3):
        taken.append(len(world.replica.clients.requests.outstanding))
        world.step()
    assert taken == [2, 4, 6]


def test_a_row_of_large_writes_holds_up_no_read_and_other_writes_for_one_turn():
    world = Solo()
    busy, writer, reader = (world.connect() for _ in range(3))
    for _ in range(20):
        busy.send(OpCode.SET_DATA, SetDataRequest("/", bytes(WRITE_BYTES_PER_PASS * 2 // 5), -1))
    before = world.replica.zxid
    writer.send(*WRITE)
    reader.send(*READ)
    world.step()
    assert len(reader.replies) == 1
    world.run()
    world.advance(100)
    assert writer.replies[0].zxid == before + 5
    assert [reply.xid for reply in busy.replies] == list(range(1, 21))


def test_slow_entries_are_applied_in_several_passes(world):
    writers = [world.connect() for _ in range(COUNT)]
    for each in writers:
        each.send(*WRITE)
    zxids = [world.replica.zxid]
    while world.step():
        zxids.append(world.replica.zxid)
    counts = [b - a for a, b in itertools.pairwise(zxids) if b > a]
    assert counts == [4, 8, 8, 8, 8, 4], "once it is behind, a pass has twice the time"
    assert all(each.replies for each in writers)


def test_a_reader_process_applies_slow_entries_in_several_passes():
    crew = Crew(1, clock_ns=slow_clock())
    (seat,) = crew.readers
    send_together(crew.main.connect(), [WRITE] * COUNT)
    crew.run_main()
    seat.step()
    assert seat.replica.state.zxid < crew.main.replica.zxid
    for _ in range(COUNT):
        seat.replica.ready()
    assert seat.replica.state.digest == crew.main.replica.digest


def test_a_session_with_many_ephemerals_ends_while_short_multis_keep_coming():
    world = Solo(changes_per_pass=20, ephemerals_at_once=2)
    leaving, *busy = (world.connect() for _ in range(20))
    for number in range(10):
        leaving.create(f"/{number}", flags=CreateMode.EPHEMERAL)
    leaving.send(OpCode.CLOSE_SESSION)
    for _ in range(100):
        for each in busy:
            if len(each.replies) == each.xid:
                each.send(OpCode.MULTI, MultiRequest([WRITE] * 4))
        world.step()
        world.now += 1
    assert leaving.closed


def test_a_large_parent_fires_the_same_events_as_a_small_one():
    told = []
    for data in (b"", bytes(100_000)):
        client = Solo().connect()
        client.create("/p", data)
        client.ask(OpCode.ADD_WATCH, AddWatchRequest("/p", 0))
        client.ask(OpCode.MULTI, MultiRequest([create(f"/p/{name}") for name in "abc"]))
        told.append(client.watch_events)
    assert told == [[(EventType.NODE_CHILDREN_CHANGED, "/p")] * 3] * 2


@pytest.mark.parametrize("at_once", [2, 1000])
def test_a_quota_is_exact_however_writes_and_passes_mix(at_once):
    world = Solo(rules=Rules(enforce_quota=True), changes_per_pass=2 * at_once)
    client, limits = world.connect(), "/zookeeper/quota/q/zookeeper_limits"
    for path in ("/q", "/zookeeper/quota/q", limits):
        client.create(path, b"countHardLimit=60")
    client.send(OpCode.MULTI, MultiRequest([create(f"/q/m{each}") for each in range(20)]))
    for number in range(50):
        client.send(*create(f"/q/{number}"))
        if number % 3:
            world.step()
    world.run()
    world.advance(100)
    errors = [reply.error for reply in client.replies][-50:]
    assert errors == [0] * 39 + [ErrorCode.QUOTA_EXCEEDED] * 11
