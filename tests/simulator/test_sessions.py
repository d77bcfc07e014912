"""Sessions, watches, and the requests that get into the log.

Numbers in docstrings are issues of ZooKeeper (see tests/zookeeper_bugs.toml).
"""

import struct

import pytest

from tests.simulator.raw import TICK_MS, Raw
from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from zkpy.simulator.histories import Op
from zkpy.simulator.world import MS, SECOND
from zkpy.wire import operations, records
from zkpy.wire.client import WatchEvent
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, OpCode
from zkpy.wire.records import OPEN_ACL

SHORT_MS = 2 * TICK_MS
"""The shortest session timeout."""


def opened(stage, server, host=-9, timeout_ms=20 * TICK_MS, **options):
    raw = Raw(stage, host, server, lambda raw: raw.connect(timeout_ms=timeout_ms, **options))
    for _ in range(500):
        if raw.granted is not None:
            break
        run(stage, MS)
    raw.record.session = raw.granted.session_id
    return raw


def back(stage, raw, server):
    """Another connection of the same session, which has seen everything."""
    seen = leader_of(stage).replica.state.zxid
    granted = raw.granted
    assert granted.password is not None
    session, password = granted.session_id, granted.password
    new = Raw(stage, raw.socket.host, server, lambda new: new.connect(session, password, seen))
    run(stage, 100 * MS)
    return new


def create(path, flags=0):
    return OpCode.CREATE, records.CreateRequest(path, b"", list(OPEN_ACL), flags)


def set_data(path, data):
    return OpCode.SET_DATA, records.SetDataRequest(path, data, -1)


def errors(raw):
    return [item.error for item in raw.record.stream if isinstance(item, Op)]


def everywhere(stage):
    """What clients left behind on each member: sessions, ephemerals, watches, requests."""
    return [
        (
            len(member.replica.state.sessions),
            member.replica.state.lifetimes.ephemeral_count,
            member.replica.clients.watches.count,
            len(member.replica.clients.requests.outstanding),
        )
        for member in stage.ensemble.alive
    ]


def assert_nothing_is_left(stage):
    play(stage, "until equal")
    assert everywhere(stage) == [(0, 0, 0, 0)] * len(stage.ensemble.alive)


# --- the end of a session


@pytest.mark.parametrize(
    "last",
    [create("/e", CreateMode.EPHEMERAL), (OpCode.CLOSE_SESSION, None)],
    ids=["create", "close"],
)
@pytest.mark.parametrize("after", range(390, 530, 10))
@pytest.mark.parametrize("place", ["follower", "leader"])
def test_a_write_beside_the_expiry_of_its_session_leaves_nothing(after, last, place):
    """1208: within these times the end of the session is proposed, and takes 50 ms to reach slow
    disks; meanwhile the create, or another close, arrives.  A follower has muted the connection by
    then."""
    stage = begin(voters=3)
    server = leader_of(stage).sid if place == "leader" else followers_of(stage)[0]
    raw = opened(stage, server, timeout_ms=SHORT_MS)
    for member in stage.ensemble.members.values():
        member.slow_disk = 100
    run(stage, after * MS)
    raw.ask(1, *last)
    run(stage, 3 * SECOND)
    assert_nothing_is_left(stage)


def test_a_session_that_is_due_while_its_close_is_written_ends_only_once():
    """1208: the disks take longer than the session's timeout."""
    stage = begin(voters=3)
    raw = opened(stage, followers_of(stage)[0], timeout_ms=SHORT_MS)
    for member in stage.ensemble.members.values():
        member.slow_disk = 1600
    raw.ask(1, OpCode.CLOSE_SESSION, None)
    run(stage, 3 * SECOND)
    assert_nothing_is_left(stage)


def test_writes_behind_a_close_have_no_effect():
    """1208: a request sent before the close takes effect, and its ephemeral goes with the session;
    one sent behind it has no effect."""
    stage = begin(voters=3)
    server, _ = followers_of(stage)
    raw = opened(stage, server)
    raw.ask(1, *create("/before", CreateMode.EPHEMERAL))
    raw.ask(2, OpCode.CLOSE_SESSION, None)
    body = create("/behind", CreateMode.EPHEMERAL)[1].encode()
    raw.socket.send(struct.pack(">iii", 8 + len(body), 3, OpCode.CREATE) + body)
    run(stage, SECOND)
    assert errors(raw) == [0, 0]
    assert_nothing_is_left(stage)
    settle(stage)


@pytest.mark.parametrize("slow", [1, 900])
@pytest.mark.parametrize("stall_ms", [0, 300, 900])
def test_a_session_that_opens_after_its_timeout_does_not_stay(stall_ms, slow):
    """1496: createSession takes longer than the session's timeout, and its client has given up. The
    session does not stay for ever, nor come back."""
    stage = begin(voters=3)
    server, _ = followers_of(stage)
    leader = leader_of(stage)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(server) if s.remote == leader.sid]
    raw = Raw(stage, -9, server, lambda raw: raw.connect(timeout_ms=SHORT_MS))
    leader.slow_disk = slow
    socket.stall(stall_ms * MS)
    run(stage, 50 * MS)
    raw.socket.close()
    run(stage, 2 * SECOND)
    leader.slow_disk = 1
    run(stage, SECOND)
    assert_nothing_is_left(stage)
    settle(stage)


def test_watches_and_ephemerals_end_with_their_sessions():
    """1382: whether the session is closed or expires, on every member."""
    stage = begin(voters=3, observers=1)
    raws = [opened(stage, 1 + n % 4, -20 - n, SHORT_MS if n % 2 else 4000) for n in range(8)]
    for n, raw in enumerate(raws):
        raw.ask(1, *create(f"/e{n}", CreateMode.EPHEMERAL))
        raw.ask(7, *create(f"/e{n}more", CreateMode.EPHEMERAL))
        raw.ask(2, OpCode.GET_DATA, records.GetDataRequest(f"/e{n}", True))
        raw.ask(3, OpCode.EXISTS, records.ExistsRequest("/none", True))
        raw.ask(4, OpCode.GET_CHILDREN, records.GetChildrenRequest("/", True))
        raw.ask(5, OpCode.ADD_WATCH, records.AddWatchRequest("/", n % 2))
    run(stage, 300 * MS)
    for raw in raws[::2]:
        raw.ask(6, OpCode.CLOSE_SESSION, None)
    run(stage, 3 * SECOND)
    assert_nothing_is_left(stage)


# --- a session that moves


def test_a_session_can_move_back_to_its_first_server():
    """484, 710, 2886: with multis only, there and back; the old connection is no longer served."""
    stage = begin("client z leader", "ask z create /x one", voters=3)
    here, there = followers_of(stage)
    multi = OpCode.MULTI, operations.MultiRequest([set_data("/x", b"m")])
    first = opened(stage, here)
    first.ask(1, *multi)
    run(stage, 100 * MS)
    second = back(stage, first, there)
    second.ask(2, *multi)
    first.ask(3, *set_data("/x", b"from the connection left behind"))
    run(stage, 100 * MS)
    third = back(stage, first, here)
    third.ask(4, *multi)
    run(stage, 100 * MS)
    assert errors(first)[:1] == [0]
    assert errors(first)[1:] in ([], [ErrorCode.SESSION_MOVED])
    assert (errors(second), errors(third)) == ([0], [0])
    assert b"left behind" not in leader_of(stage).replica.state.tree.nodes["/x"]
    settle(stage)


# --- clocks and ids


@pytest.mark.parametrize("day", [86_400_000, -86_400_000])
def test_a_jump_of_the_wall_clock_ends_no_session(day):
    """2774: nor does it keep an expired session alive."""
    stage = begin("client a leader", "ask a ephemeral /e", voters=3)
    run(stage, 300 * MS)
    for member in stage.ensemble.members.values():
        member.clock.wall_jump_ms += day
    printed = play(stage, "run 3s", "ask a get /e")
    assert "version 0" in printed[-1]
    stage.clients["a"].stop()
    run(stage, 5 * SECOND)
    assert_nothing_is_left(stage)


def test_session_ids_are_given_once():
    """1622: over members, epochs, restarts, and clocks that were set back."""
    stage = begin(voters=3)
    seen = []
    for turn in range(4):
        for server in stage.ensemble.members:
            for n in range(3):
                raw = opened(stage, server, -50 - turn * 10 - n, SHORT_MS)
                seen.append(raw.record.session)
        leader = leader_of(stage)
        leader.clock.wall_jump_ms -= 3_600_000
        run(stage, SECOND)  # they have expired; even so their ids are not used again
        play(stage, "kill leader", f"boot {leader.sid}", "until leader", "until serving")
    assert len(set(seen)) == len(seen) == 36
    assert all(0 < session < 1 << 63 for session in seen)


# --- watches


CHANGES = (
    set_data("/x", b"1"),
    create("/x/child"),
    create("/y"),
    (OpCode.DELETE, records.DeleteRequest("/x/child", -1)),
    set_data("/y", b"2"),
    (OpCode.DELETE, records.DeleteRequest("/x", -1)),
)


@pytest.mark.parametrize("step", range(len(CHANGES) + 1))
@pytest.mark.parametrize("catches_up", [True, False])
def test_a_reconnect_loses_no_watch_event(step, catches_up):
    """1667, 1412, 961, 706: watches set before it report each change once, and before any reply
    that shows the change (C9, checked on the history)."""
    stage = begin("client a 1", "client b leader", "ask b create /x 0", "until equal", voters=3)
    play(stage, "ask a sync /", "ask a get /x watch", "ask a exists /y watch")
    play(stage, "ask a children /x watch")
    writer = stage.clients["b"]
    for n, change in enumerate(CHANGES):
        if n == step:
            stage.clients["a"].drop()
            if catches_up:
                play(stage, "run 300ms")
        writer.request(*change)
        run(stage, 30 * MS)
    play(stage, "run 500ms", "ask a sync /", "ask a exists /y", "ask a exists /x")
    told = [line.split()[0] for line in play(stage, "events a")]
    assert told.count("NODE_CREATED") == 1, "the create of /y"
    assert {"NODE_DATA_CHANGED", "NODE_CHILDREN_CHANGED"} & set(told) or "NODE_DELETED" in told
    settle(stage)


def test_a_hundred_thousand_watches_survive_a_reconnect():
    """706: in as many frames as they need. Those for missed changes fire, the others stay."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    here, there = followers_of(stage)
    raw = opened(stage, here)
    seen = leader_of(stage).replica.state.zxid
    play(stage, "ask a create /n77777", "until equal")
    second = back(stage, raw, there)
    for frame in range(10):
        paths = [f"/n{frame * 10_000 + n}" for n in range(10_000)]
        body = records.SetWatches(seen, [], paths, [])
        second.ask(100 + frame, OpCode.SET_WATCHES, body)
    run(stage, 500 * MS)
    watches = stage.ensemble.members[there].replica.clients.watches
    assert watches.count == 99_999
    assert paths_of(second.events) == ["/n77777"]
    play(stage, "ask a create /n3", "run 100ms")
    assert watches.count == 99_998
    assert paths_of(second.events) == ["/n77777", "/n3"]
    second.socket.close()
    run(stage, 100 * MS)
    assert watches.count == 0


def paths_of(events):
    """Paths of the created znodes, in the order of the events."""
    told = [each for each in events if isinstance(each, WatchEvent)]
    assert {each.event.type for each in told} <= {EventType.NODE_CREATED}
    return [each.event.path for each in told]


# --- requests in the log


ODD = [
    (OpCode.CHECK, records.CheckVersionRequest("/x", 0)),
    (OpCode.CREATE_CONTAINER, records.CreateRequest("/c", b"", list(OPEN_ACL), 4)),
    (OpCode.CREATE2, records.CreateRequest("/d", b"", list(OPEN_ACL), 0)),
    (OpCode.SET_ACL, records.SetACLRequest("/x", list(OPEN_ACL), -1)),
    (OpCode.MULTI, operations.MultiRequest([(OpCode.CHECK, records.CheckVersionRequest("/x", 0))])),
    (OpCode.MULTI, operations.MultiRequest([])),
    create("/e", CreateMode.EPHEMERAL),
    create("/s", CreateMode.EPHEMERAL_SEQUENTIAL),
    (OpCode.SYNC, records.SyncRequest("/x")),
    (OpCode.CLOSE_SESSION, None),
]


def test_every_request_that_is_logged_can_be_replayed():
    """2623: `check` outside a multi is no transaction; all others can be replayed from the log."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    raw = opened(stage, followers_of(stage)[0])
    for xid, (opcode, body) in enumerate(ODD, 1):
        if opcode == OpCode.CHECK:
            lone = opened(stage, followers_of(stage)[1], -30)
            lone.ask(1, opcode, body)
            run(stage, 100 * MS)
            assert errors(lone) in ([], [ErrorCode.UNIMPLEMENTED])
        else:
            raw.ask(xid, opcode, body)
    run(stage, 300 * MS)
    assert errors(raw) == [0] * (len(ODD) - 1)
    digest = leader_of(stage).replica.state.digest
    for sid in stage.ensemble.members:
        play(stage, f"power {sid}")
    play(stage, *(f"boot {sid}" for sid in stage.ensemble.members), "until leader", "until equal")
    assert leader_of(stage).replica.state.digest == digest
    printed = play(stage, "client z leader", "ask z set /x two", "run 300ms", "until equal")
    assert "version 1" in "".join(printed)
