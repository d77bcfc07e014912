"""Changes with many watchers, and the backlog that they leave in a reader process."""

import struct
from itertools import pairwise

import pytest

from tests.bench.products import end_session
from tests.replica.test_long_txns import create, wait
from tests.replica.test_readers import Crew
from tests.simulator.single_server import Solo
from zkpy.replica.keys.roles import ENDED
from zkpy.replica.zookeeper.watch_events import EVENT_WORK
from zkpy.state.keys.keyspaces import ETCD
from zkpy.wire import forwarding
from zkpy.wire.client import Request, WatchEvent
from zkpy.wire.codes import XID_PING, CreateMode, EventType, OpCode, WatchMode
from zkpy.wire.etcd import PutRequest, RangeRequest
from zkpy.wire.forwarding import LeaseTimes
from zkpy.wire.operations import MultiRequest
from zkpy.wire.reader import Kind
from zkpy.wire.records import (
    ACL,
    AddWatchRequest,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    GetDataRequest,
    SetDataRequest,
    SetWatches,
    SetWatches2,
)

AT_ONCE = 2
COUNT = 20
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"new", -1)
WATCH = OpCode.GET_DATA, GetDataRequest("/", True)
OTHER = OpCode.EXISTS, ExistsRequest("/zookeeper", False)
CHANGED = EventType.NODE_DATA_CHANGED, "/"


@pytest.fixture
def world():
    return Solo(changes_per_pass=2 * AT_ONCE)


def watching(world, request, count=COUNT):
    watchers = [world.connect() for _ in range(count)]
    for each in watchers:
        each.ask(*request)
        each.events.clear()
    return watchers


@pytest.mark.parametrize(
    "watch",
    [
        WATCH,
        (OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT)),
        (OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE)),
    ],
    ids=["once", "persistent", "recursive"],
)
def test_each_watcher_has_its_event_before_a_reply_with_that_zxid(world, client, watch):
    watchers, bystander = watching(world, watch), world.connect()
    zxid = world.replica.zxid + 1
    client.send(*WRITE)
    told = [0]
    while not client.replies:
        for each in watchers:
            each.send(*OTHER)
            each.send(OpCode.PING, xid=XID_PING)
        assert wait(world, bystander, bystander.send(*OTHER)) == 1
        told.append(sum(len(each.watch_events) for each in watchers))
    world.run()
    assert world.replica.clients.watches.fired[CHANGED[0]].count == 1
    for each in watchers:
        assert each.watch_events == [CHANGED]
        assert type(next(one for one in each.events if one.zxid >= zxid)) is WatchEvent
        assert len(each.replies) == 2 * (len(told) - 1)


def test_watchers_beyond_the_limit_on_events_lose_their_connections_and_keep_their_sessions():
    world = Solo(request_work_max=5 * COUNT * EVENT_WORK)
    watch = OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE)
    watchers, writer, late = watching(world, watch), world.connect(), world.connect()
    assert not writer.ask(OpCode.MULTI, MultiRequest([WRITE] * 5)).error
    assert all(each.watch_events == [CHANGED] * 5 and not each.closed for each in watchers)
    late.ask(OpCode.EXISTS, ExistsRequest("/late", True))
    again = SetWatches(world.replica.zxid, [], ["/late"], [])
    assert not writer.ask(OpCode.MULTI, MultiRequest([*[WRITE] * 5, create("/late")])).error
    assert all(each.closed for each in [*watchers, late]) and not writer.closed
    assert "raise maxRequestWork" in world.failures[0]
    back = world.connect(session_id=late.granted.session_id, password=late.granted.password)
    back.ask(OpCode.SET_WATCHES, again)
    assert back.watch_events == [(EventType.NODE_CREATED, "/late")]
    assert not world.replica.clients.watches.count


@pytest.mark.parametrize("acls", [1, 100])
def test_a_watcher_whose_rights_are_too_much_work_loses_its_connection(acls):
    world = Solo(request_work_max=100 * COUNT * EVENT_WORK)
    writer, paths = world.connect(), [f"/{each}" for each in range(100)]
    for number, path in enumerate(paths):
        acl = [ACL(31, "ip", "127.0.0.1"), ACL(1, "digest", f"{number % acls}:x")]
        assert not writer.ask(OpCode.CREATE, CreateRequest(path, b"", acl, 0)).error
    watch = OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE)
    watchers = watching(world, watch)
    writes = [(OpCode.SET_DATA, SetDataRequest(path, b"", -1)) for path in paths]
    assert not writer.ask(OpCode.MULTI, MultiRequest(writes)).error
    for each in watchers:
        told = [path for _, path in each.watch_events]
        assert told == paths[: len(told)]
        assert each.closed == (acls > 1) == (told != paths)


PROVIDED = [f"/{number:03}" for number in range(150)]
WATCHES_ON_PROVIDED = {
    "data": (PROVIDED, [], [], [], []),
    "children": ([], [], PROVIDED, [], []),
    "persistent": ([], [], [], PROVIDED, []),
    "recursive": ([], [], [], [], ["/"]),
}


def provider_and_watchers(kind, **limits):
    """Both the events of the ephemerals and the checks of their ACLs are far beyond the limit."""
    world = Solo(request_work_max=COUNT * EVENT_WORK, **limits)
    provider = world.connect()
    for path in PROVIDED:
        acl = [ACL(31, "ip", "127.0.0.1"), ACL(1, "digest", f"{path}:x")]
        provider.ask(OpCode.CREATE, CreateRequest(path, b"", acl, CreateMode.EPHEMERAL))
    watches = SetWatches2(world.replica.zxid, *WATCHES_ON_PROVIDED[kind])
    return provider, watching(world, (OpCode.SET_WATCHES2, watches))


def check_all_are_told(watchers):
    for watcher in watchers:
        assert not watcher.closed
        assert sorted(watcher.watch_events) == [(EventType.NODE_DELETED, path) for path in PROVIDED]


@pytest.mark.parametrize("at_once", [150, 75], ids=["whole", "in steps"])
@pytest.mark.parametrize("kind", WATCHES_ON_PROVIDED)
def test_the_end_of_a_session_cuts_no_watcher_off(kind, at_once):
    provider, watchers = provider_and_watchers(kind, ephemerals_at_once=at_once)
    end_session(provider)()
    check_all_are_told(watchers)


@pytest.mark.parametrize(("sessions", "steps"), [(3000, 1), (9000, 3)])
def test_a_session_ends_in_shorter_steps_if_many_sessions_could_watch(sessions, steps):
    provider, watchers = provider_and_watchers("data")
    for session in range(1, sessions):  # They stand for the clients of other members.
        provider.world.replica.state.sessions.add(session, 10_000, bytes(16))
    before = provider.world.replica.zxid
    end_session(provider)()
    assert provider.world.replica.zxid - before == steps
    check_all_are_told(watchers)


@pytest.mark.parametrize("kind", ["data", "children"])
def test_one_shot_watches_do_not_count_against_the_limit_of_a_multi(kind):
    provider, watchers = provider_and_watchers(kind)
    deletes = [(OpCode.DELETE, DeleteRequest(path, -1)) for path in PROVIDED]
    provider.ask(OpCode.MULTI, MultiRequest(deletes))
    check_all_are_told(watchers)


def test_the_events_of_many_writes_take_several_passes():
    world = Solo()
    watch = OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT)
    watchers, writer = watching(world, watch, 100), world.connect()
    for _ in range(100):
        writer.send(*WRITE)
    told = [0]
    while told[-1] < 100 * len(watchers):
        world.step()
        told.append(len(watchers[0].events) * len(watchers))
    most = max(after - before for before, after in pairwise(told))
    assert most <= 2 * (world.replica.options.limits.changes_per_pass + len(watchers))


def test_a_reader_process_shows_the_writes_behind_a_change_with_many_events():
    crew = Crew(changes_per_pass=2 * AT_ONCE)
    writer, client = (seat.connect() for seat in crew.readers)
    watching(crew.readers[1], WATCH)
    writer.send(*WRITE)
    writer.send(*create("/a"))
    crew.readers[0].step()
    crew.run_main()
    crew.readers[0].step()
    assert len(writer.replies) == 2
    client.send(OpCode.EXISTS, ExistsRequest("/a", False))
    for _ in range(COUNT):
        crew.advance(1)
    assert not client.replies[0].error


def behind_many_events():
    """The second reader has sent the events of a write, and has not applied the create of `/a`
    behind it, which the first one has answered."""
    crew = Crew(changes_per_pass=2 * AT_ONCE)
    writer, seat = crew.readers[0].connect(), crew.readers[1]
    watchers = watching(seat, (OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT)))
    for _ in range(5):  # each of them fills a pass
        writer.send(*WRITE)
    created = writer.send(*create("/a"))
    while len(writer.replies) < 6:
        crew.readers[0].step()
        crew.run_main()
    seat.step()
    assert watchers[-1].events and "/a" not in seat.replica.state.tree.nodes
    return crew, watchers, writer.reply(created).zxid


def catch_up(crew):
    """`run` ends with a pass that has no output, though a reader may have more to do."""
    while any(seat.replica.deadline() <= seat.now for seat in crew.readers):
        crew.advance(0)


def test_a_request_to_a_reader_process_waits_for_no_entry_that_came_after_it():
    crew, watchers, _ = behind_many_events()
    seat, writer = crew.readers[1], crew.main.connect()
    asked = watchers[0].send(OpCode.EXISTS, ExistsRequest("/a", False))
    for _ in range(2 * COUNT):
        writer.ask(*WRITE)
        writer.ask(*WRITE)
        writer.ask(*WRITE)
        crew.run_main()
        seat.step()
    assert seat.replica.state.zxid < crew.main.replica.zxid
    assert not watchers[0].reply(asked).error


@pytest.mark.parametrize("is_long", [False, True])
def test_a_reader_process_serves_watchers_between_two_changes_with_many_events(is_long):
    crew = Crew(1, changes_per_pass=2 * AT_ONCE)
    (seat,), writer = crew.readers, crew.main.connect()
    watchers = watching(seat, (OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT)))
    read = OpCode.GET_DATA, GetDataRequest("/", False)
    asked = 0
    for _ in range(2 * COUNT):
        writer.ask(*WRITE)
        writer.ask(*WRITE)
        crew.run_main()
        seat.step()
        request = (OpCode.MULTI_READ, MultiRequest([read] * COUNT)) if is_long else read
        asked = asked or watchers[-1].send(*request)
    assert seat.replica.state.zxid < crew.main.replica.zxid
    assert [each.xid for each in watchers[-1].replies] == [asked]


def behind_a_share():
    """A reader that needs many passes for the entries that it has, and a client of it."""
    crew = Crew(1, changes_per_pass=2 * AT_ONCE)
    writer, client = crew.main.connect(), crew.readers[0].connect()
    for _ in range(5 * COUNT):
        writer.ask(*WRITE)
    crew.run_main()
    return crew, client


def test_a_session_ends_though_its_client_leaves_before_a_reader_process_has_caught_up():
    crew, client = behind_a_share()
    client.send(OpCode.PING, xid=XID_PING)
    client.send(OpCode.CLOSE_SESSION)
    crew.readers[0].step()
    crew.readers[0].replica.client_down(client.link, crew.main.now)
    crew.run_main()
    assert client.granted.session_id not in crew.main.replica.state.sessions


def test_a_read_behind_a_refused_write_shows_the_backlog_of_a_reader_process():
    crew, client = behind_a_share()
    crew.relay._connections.clear()  # the main process refuses the write without an entry
    sent = Request(1, *WRITE), Request(2, OpCode.EXISTS, ExistsRequest("/", False))
    data = b"".join(map(client.connection.send, sent))
    crew.readers[0].replica.receive_client(client.link, data, crew.main.now)
    catch_up(crew)
    assert client.reply(1).error and client.reply(2).zxid == crew.main.replica.zxid


def test_a_client_that_comes_from_another_reader_process_waits_for_what_it_has_seen():
    crew, watchers, zxid = behind_many_events()
    crew.readers[1].run = lambda: None
    client = crew.readers[1].connect(last_zxid_seen=zxid)
    crew.readers[1].step()
    catch_up(crew)
    assert client.granted.session_id and not client.closed


def test_a_reader_process_goes_on_with_its_backlog_in_the_next_role():
    crew, watchers, zxid = behind_many_events()
    replica, seat = crew.main.replica, crew.readers[1]
    replica.clients.enter(replica.backend, serving=True)
    crew.run_main()
    seat.step()
    assert all(each.closed for each in watchers)
    seat.run = lambda: None
    client = seat.connect(last_zxid_seen=zxid)
    assert seat.replica.state.zxid < zxid
    catch_up(crew)
    asked = client.send(OpCode.EXISTS, ExistsRequest("/a", False))
    crew.run()
    assert not client.reply(asked).error


def test_a_reader_process_drops_the_answers_that_wait_when_its_role_ends():
    """The next leader may never hear that this lease was to end."""
    crew, _, _ = behind_many_events()
    replica, seat = crew.main.replica, crew.readers[1]
    ended = LeaseTimes(ETCD, struct.pack(">qq", 7, ENDED))
    seat.replica.take(Kind.ANSWER, forwarding.encode(ended))
    replica.clients.enter(replica.backend, serving=True)
    crew.run_main()
    catch_up(crew)
    assert seat.replica._backend.keys.time_left(ETCD, 7) is None


def test_a_stale_read_of_keys_waits_for_the_backlog_of_a_reader_process():
    crew, _, _ = behind_many_events()
    one, two = (seat.replica.keys for seat in crew.readers)
    one.write(PutRequest(key=b"a"), crew.main.now)
    while not one.take_answers():
        crew.readers[0].step()
        crew.run_main()
    two.read(RangeRequest(key=b"a", serializable=True), crew.main.now)
    assert not two.take_answers()
    catch_up(crew)
    ((_, answer),) = two.take_answers()
    assert answer.count == 1


def test_a_reader_process_shows_a_long_multi_that_another_has_answered():
    crew = Crew(changes_per_pass=2 * AT_ONCE)
    writer, client = (seat.connect() for seat in crew.readers)
    writer.send(OpCode.MULTI, MultiRequest([WRITE] * COUNT))
    while not writer.replies:
        crew.readers[0].step()
        crew.run_main()
    client.send(*WATCH)
    for _ in range(4 * COUNT):
        crew.advance(1)
    assert client.replies[0].body.stat.version == COUNT
