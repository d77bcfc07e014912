"""Reads that take long are made in parts.  Each shows one state."""

import pytest

from tests.replica.test_long_txns import create, wait
from tests.replica.test_readers import Crew
from tests.simulator.single_server import Solo
from zkpy.base.limits import Limits
from zkpy.base.zxid import COUNTER_MAX
from zkpy.state.listing import WIDE
from zkpy.wire.client import Request
from zkpy.wire.codes import XID_PING, CreateMode, ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    GetAllChildrenNumberRequest,
    GetDataRequest,
    GetEphemeralsRequest,
    SetDataRequest,
)

AT_ONCE = 3
COUNT = 40
READ = OpCode.MULTI_READ, MultiRequest([(OpCode.GET_DATA, GetDataRequest("/", False))] * COUNT)
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"", -1)
SMALL = OpCode.EXISTS, ExistsRequest("/", False)


@pytest.fixture
def world():
    return Solo(changes_per_pass=2 * AT_ONCE)


def versions(reply):
    return [each.body.stat.version for each in reply.body.results]


def test_other_reads_are_answered_meanwhile_and_writes_afterwards(world, client):
    other, writer = world.connect(), world.connect()
    before = world.replica.zxid
    asked, written = client.send(*READ), writer.send(*WRITE)
    passes = 0
    while not client.replies:
        assert not writer.replies
        assert wait(world, other, other.send(*SMALL)) == 1
        passes += 1
    assert passes >= COUNT // (2 * AT_ONCE)
    assert client.reply(asked).zxid == before and versions(client.reply(asked)) == [0] * COUNT
    wait(world, writer, written)


def test_it_keeps_its_place_among_the_requests_of_its_connection(world, client):
    sent = [client.send(*each) for each in (WRITE, READ, WRITE, READ, READ, SMALL, WRITE)]
    client.send(OpCode.PING, xid=XID_PING)
    world.run()
    assert [reply.xid for reply in client.replies] == [XID_PING, *sent]
    assert [versions(client.reply(sent[each])) for each in (1, 3)] == [[1] * COUNT, [2] * COUNT]


def test_writes_are_applied_between_two_of_them(world, client):
    readers = [world.connect() for _ in range(5)]
    for each in readers:
        each.send(*READ)
    while not readers[-1].replies:
        client.send(*WRITE)
        world.step()
    seen = [versions(each.replies[0]) for each in readers]
    assert all(len(set(each)) == 1 for each in seen)
    assert len({each[0] for each in seen}) == len(readers)


def test_it_waits_for_a_multi_that_is_half_applied(world, client):
    readers = [world.connect() for _ in range(30)]
    client.send(OpCode.MULTI, MultiRequest([WRITE] * COUNT))
    for each in readers:
        each.send(*READ)
        for _ in range(8):
            world.step()
    world.run()
    seen = {tuple(versions(each.replies[0])) for each in readers}
    assert seen == {(0,) * COUNT, (COUNT,) * COUNT}


def test_a_connection_that_closes_half_way_holds_up_no_write(world, client):
    leaving, staying = world.connect(), world.connect()
    leaving.send(*READ)
    asked = staying.send(*READ)
    written = client.send(*WRITE)
    world.step()
    world.replica.client_down(leaving.link, world.now)
    assert wait(world, client, written) == 1
    wait(world, staying, asked)
    assert versions(staying.reply(asked)) == [1] * COUNT and not leaving.replies


def test_a_role_that_ends_half_way_ends_it(world, client):
    writer = world.connect()
    client.send(*READ)
    world.step()
    world.replica.zab._entries_max = (world.replica.zxid & COUNTER_MAX) + 1
    writer.send(*WRITE)
    world.advance(100)
    assert client.closed and not client.replies
    assert not world.replica.clients.has_work
    assert len(set(versions(world.connect().ask(*READ)))) == 1


def test_a_refusal_in_a_late_part_is_the_whole_answer(world, client):
    mixed = MultiRequest([*READ[1].ops, (OpCode.DELETE, DeleteRequest("/a", -1))])
    assert client.ask(OpCode.MULTI_READ, mixed).error == ErrorCode.MARSHALLING_ERROR
    assert not client.ask(*WRITE).error


def test_in_a_reader_process_a_write_waits_for_it_and_later_reads_for_the_write():
    crew = Crew(changes_per_pass=2 * AT_ONCE)
    seat = crew.readers[1]
    writer, client, other = crew.readers[0].connect(), seat.connect(), seat.connect()
    asked = client.send(*READ)
    seat.step()
    written = writer.ask(*WRITE)
    small, _ = other.send(*SMALL), other.send(OpCode.PING, xid=XID_PING)
    seat.step()
    assert not client.replies and [each.xid for each in other.replies] == [XID_PING]
    wait(seat, other, small)
    assert versions(client.reply(asked)) == [0] * COUNT
    assert other.reply(small).zxid == written.zxid


def test_a_reader_process_that_lags_too_long_begins_it_anew():
    crew = Crew(changes_per_pass=2 * AT_ONCE, sync_ticks=1)
    writer, client = (seat.connect() for seat in crew.readers)
    asked = client.send(*READ)
    crew.readers[1].step()
    written = writer.ask(*WRITE)
    assert not client.replies
    crew.advance(Limits().tick_ms + 1)
    assert client.reply(asked).zxid == written.zxid
    assert versions(client.reply(asked)) == [1] * COUNT


def test_a_reader_process_applies_all_that_has_waited_before_the_next_one():
    crew = Crew(changes_per_pass=2 * AT_ONCE)
    seat = crew.readers[1]
    writer, first, second = crew.main.connect(), seat.connect(), seat.connect()
    first.send(*READ)
    asked = second.send(*READ)
    seat.step()
    for _ in range(COUNT):
        writer.ask(*WRITE)
    crew.run_main()
    wait(seat, second, asked)
    assert versions(second.reply(asked)) == [COUNT] * COUNT


@pytest.mark.parametrize(("path", "count"), [("/a", 2 * COUNT), ("/a/7", 1), ("/ab", 0)])
def test_descendants_are_counted_in_one_state(world, client, path, count):
    client.create("/a")
    client.create("/ab")
    for number in range(COUNT):
        client.create(f"/a/{number}")
        client.create(f"/a/{number}/x")
    other = world.connect()
    asked = other.send(OpCode.GET_ALL_CHILDREN_NUMBER, GetAllChildrenNumberRequest(path))
    client.send(*create("/a/7/late"))
    assert (wait(world, other, asked) > 1) == (path == "/a")
    assert other.reply(asked).body.total_number == count


def test_ephemerals_are_selected_in_parts(world, client):
    paths = [f"/e{number}" for number in range(WIDE + 10)]
    mode = CreateMode.EPHEMERAL
    creates = [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), mode)) for path in paths]
    wait(world, client, client.send(OpCode.MULTI, MultiRequest(creates)))
    world.advance(1000)
    asked = client.send(OpCode.GET_EPHEMERALS, GetEphemeralsRequest("/e1"))
    assert wait(world, client, asked) > 2
    assert client.reply(asked).body.ephemerals == [each for each in paths if each[2] == "1"]


def test_the_reads_of_a_client_that_leaves_its_replies_unread_wait():
    world = Solo()
    client = world.connect()
    client.create("/a", bytes(50_000))
    read = OpCode.MULTI_READ, MultiRequest([(OpCode.GET_DATA, GetDataRequest("/a", False))])
    frames = [client.connection.send(Request(10 + each, *read)) for each in range(200)]
    world.replica.receive_client(client.link, b"".join(frames), world.now)
    world.replica.set_send_buffer_full(client.link, True, world.now)
    world.run()
    assert len(client.replies) < 30
    world.replica.set_send_buffer_full(client.link, False, world.now)
    world.run()
    assert len(client.replies) == 1 + len(frames)
