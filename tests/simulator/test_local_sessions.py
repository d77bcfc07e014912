"""Local sessions in an ensemble, above all those that become global (ZOOKEEPER-2725, -3471)."""

import itertools

import pytest

from tests.simulator.raw import TICK_MS, Raw
from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from tests.simulator.test_sessions import (
    SHORT_MS,
    assert_nothing_is_left,
    back,
    create,
    errors,
    everywhere,
    opened,
    set_data,
)
from zkpy.simulator.setup import SUPERUSER, line_of
from zkpy.simulator.world import MS, SECOND
from zkpy.wire import forwarding, records
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.peer import ReplicaMessage

EPHEMERAL = create("/e", CreateMode.EPHEMERAL)
CLOSE = (OpCode.CLOSE_SESSION, None)


def local(stage):
    members = stage.ensemble.members.values()
    return [member.replica.clients.local_sessions for member in members if member.alive]


def assert_all_is_gone(stage):
    assert_nothing_is_left(stage)
    assert local(stage) == [0] * len(stage.ensemble.alive)


@pytest.mark.parametrize("server", [1, 2, 3, 4])
def test_only_its_server_knows_a_local_session(server):
    """On leader, follower and observer alike; neither the log nor the pings mention the session."""
    stage = begin(voters=3, observers=1, local_sessions=1, old_members=server)
    last = leader_of(stage).replica.state.zxid
    raw = opened(stage, server)
    member = stage.ensemble.members[server]
    assert local(stage) == [int(each == server) for each in stage.ensemble.members]
    assert member.replica.backend.take_touched_sessions() == b""
    run(stage, SECOND)
    assert leader_of(stage).replica.state.zxid == last
    raw.ask(1, *create("/x"))
    run(stage, 200 * MS)
    raw.ask(2, *CLOSE)
    run(stage, 10 * MS)  # before the next ping
    assert errors(raw) == [0, 0]
    del raw.record.stream[-1], raw.record.ops[-1]  # the checkers look for each write in the log
    assert member.replica.backend.take_touched_sessions() == b""
    assert_all_is_gone(stage)
    settle(stage)


def test_a_local_session_can_return_to_its_own_server_only():
    stage = begin(voters=3, local_sessions=1)
    here, there = followers_of(stage)
    raw = opened(stage, here)
    raw.ask(1, *create("/x"))
    run(stage, 100 * MS)
    refused = back(stage, raw, there)
    assert refused.granted is not None and refused.granted.timeout_ms == 0
    again = back(stage, raw, here)
    assert again.granted is not None and again.granted.timeout_ms == 20 * TICK_MS
    again.ask(2, *set_data("/x", b"two"))
    run(stage, 100 * MS)
    assert errors(again) == [0]
    again.socket.close()
    run(stage, 6 * SECOND)
    assert_all_is_gone(stage)


def test_a_session_can_move_once_it_is_global():
    stage = begin(voters=3, local_sessions=1)
    here, there = followers_of(stage)
    raw = opened(stage, here)
    raw.ask(1, *EPHEMERAL)
    run(stage, 100 * MS)
    assert local(stage) == [0, 0, 0]
    moved = back(stage, raw, there)
    moved.ask(2, *set_data("/e", b"two"))
    raw.ask(3, *set_data("/e", b"left behind"))
    run(stage, 100 * MS)
    assert errors(moved) == [0]
    moved.ask(4, *CLOSE)
    run(stage, 200 * MS)
    assert_all_is_gone(stage)
    settle(stage)


def test_a_local_session_outlives_a_change_of_leader():
    stage = begin(voters=3, local_sessions=1)
    here, _ = followers_of(stage)
    raw = opened(stage, here)
    play(stage, "kill leader", "until leader", "run 300ms")
    again = back(stage, raw, here)
    again.ask(1, *EPHEMERAL)
    again.ask(2, OpCode.GET_DATA, records.GetDataRequest("/e", False))
    run(stage, 200 * MS)
    assert errors(again) == [0, 0]
    settle(stage)


# --- the upgrade beside the end of its session

ENDS = ["close", "cut", "cut and back", "silence"]


def end(stage, raw, how):
    if how == "close":
        raw.ask(9, *CLOSE)
    elif how != "silence":
        raw.socket.close()
    if how == "cut and back":
        again = back(stage, raw, raw.record.server)
        if again.granted is not None and again.granted.timeout_ms:
            again.ask(9, *CLOSE)


@pytest.mark.parametrize("how", ENDS)
@pytest.mark.parametrize("after_ms", [0, 1, 5, 40])
@pytest.mark.parametrize("slow", [1, 100])
def test_an_upgrade_beside_the_close_of_its_session_leaves_no_ephemeral(how, after_ms, slow):
    """Whichever comes first, no ephemeral is left without a session, and no session for ever."""
    stage = begin(voters=3, local_sessions=1)
    server, _ = followers_of(stage)
    raw = opened(stage, server, timeout_ms=SHORT_MS)
    for member in stage.ensemble.members.values():
        member.slow_disk = slow
    raw.ask(1, *create("/before"))
    raw.ask(2, *EPHEMERAL)
    run(stage, after_ms * MS)
    end(stage, raw, how)
    run(stage, 4 * SECOND)
    assert_all_is_gone(stage)
    settle(stage)


@pytest.mark.parametrize("after", range(590, 730, 20))
def test_an_upgrade_beside_the_expiry_of_its_session_leaves_no_ephemeral(after):
    """Like `test_a_write_beside_the_expiry_of_its_session_leaves_nothing`, on its own server."""
    stage = begin(voters=3, local_sessions=1)
    server, _ = followers_of(stage)
    raw = opened(stage, server, timeout_ms=SHORT_MS)
    run(stage, after * MS)
    raw.ask(1, *EPHEMERAL)
    run(stage, 3 * SECOND)
    assert_all_is_gone(stage)


@pytest.mark.parametrize(("stall_ms", "kill_ms"), list(itertools.product([0, 300], [0, 2, 10, 60])))
def test_an_upgrade_survives_the_loss_of_the_leader(stall_ms, kill_ms):
    """The follower cannot know whether the session is global by now; the next leader does."""
    stage = begin(voters=3, local_sessions=1)
    server, _ = followers_of(stage)
    leader = leader_of(stage)
    raw = opened(stage, server, timeout_ms=SHORT_MS)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(server) if s.remote == leader.sid]
    socket.stall(stall_ms * MS)
    raw.ask(1, *EPHEMERAL)
    run(stage, kill_ms * MS)
    play(stage, f"kill {leader.sid}", "until leader", f"boot {leader.sid}", "until serving")
    again = back(stage, raw, server)
    assert again.granted is not None
    if again.granted.timeout_ms:
        again.ask(2, *create("/e2", CreateMode.EPHEMERAL))
        run(stage, 100 * MS)
        assert errors(again) == [0]
    run(stage, 4 * SECOND)
    assert_all_is_gone(stage)
    settle(stage)


def test_writes_of_a_connection_left_during_an_upgrade_are_void():
    """C12: its old connection is closed when the client comes back, before the leader is asked."""
    stage = begin(voters=3, local_sessions=1)
    server, _ = followers_of(stage)
    leader = leader_of(stage)
    raw = opened(stage, server)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(server) if s.remote == leader.sid]
    socket.stall(300 * MS)
    raw.ask(1, *EPHEMERAL)
    run(stage, 20 * MS)
    again = back(stage, raw, server)
    assert not again.events, "no message of the leader has come yet"
    raw.ask(2, *set_data("/e", b"left behind"))
    run(stage, 500 * MS)
    assert again.granted is not None and again.granted.timeout_ms
    again.ask(3, OpCode.GET_DATA, records.GetDataRequest("/e", False))
    run(stage, 100 * MS)
    assert errors(again) == [0]
    assert b"left behind" not in leader.replica.state.tree.nodes["/e"]
    settle(stage)


@pytest.mark.parametrize("password", ["its own", "another"])
def test_a_member_without_a_quorum_does_not_end_an_upgrade(password):
    """The leader has the session and its ephemeral; the member has not heard of that yet."""
    stage = begin(voters=3, local_sessions=1, read_only=1)
    server, _ = followers_of(stage)
    member = stage.ensemble.members[server]
    raw = opened(stage, server)
    run(stage, 500 * MS)
    for each in stage.ensemble.members.values():
        each.slow_disk = 100
    raw.ask(1, *EPHEMERAL)
    run(stage, 5 * MS)
    play(stage, f"isolate {server}", "run 3s")
    session, secret = known(raw)
    assert session in leader_of(stage).replica.state.sessions
    assert session not in member.replica.state.sessions
    secret = secret if password == "its own" else bytes(16)
    again = Raw(stage, -9, server, lambda new: new.connect(session, secret, 0, read_only=True))
    run(stage, 100 * MS)
    assert again.granted is not None
    granted = password == "its own"
    assert (again.granted.session_id == session, again.granted.read_only) == (granted, granted)
    if granted:
        again.ask(2, OpCode.GET_DATA, records.GetDataRequest("/", False))
        run(stage, 100 * MS)
        assert errors(again) == [0]
    assert session in leader_of(stage).replica.state.sessions
    stage.connections.remove(again.record)  # it reads old data
    play(stage, "heal", "until equal")
    settle(stage)


@pytest.mark.parametrize("how", ["closed", "never made"])
def test_a_member_without_a_quorum_forgets_the_upgraded_sessions_that_are_gone(how):
    stage = begin(voters=3, local_sessions=1, read_only=1)
    server, _ = followers_of(stage)
    leader = leader_of(stage)
    raw = opened(stage, server)
    if how == "closed":
        raw.ask(1, *EPHEMERAL)
        raw.ask(2, *CLOSE)
        run(stage, 200 * MS)
        assert errors(raw) == [0, 0]
    else:
        (link,) = [s for s in stage.ensemble.network.sockets_of(server) if s.remote == leader.sid]
        link.stall(300 * MS)
        raw.ask(1, *EPHEMERAL)
        run(stage, 20 * MS)
        play(stage, f"kill {leader.sid}", "until leader", f"boot {leader.sid}", "until serving")
    play(stage, f"isolate {server}", "run 3s")
    again = Raw(stage, -9, server, lambda new: new.connect(*known(raw), 0, read_only=True))
    run(stage, 100 * MS)
    assert again.granted is not None and again.granted.timeout_ms == 0
    stage.connections.remove(again.record)
    play(stage, "heal", "until equal")
    settle(stage)


def forward(path, opcode=OpCode.CREATE):
    """A write of a session that only its server knows: the leader does not ask for more."""
    write = forwarding.ForwardedWrite(-1, opcode, 5, 1, create(path)[1], ())
    return forwarding.encode(forwarding.Forward(9, [write]))


@pytest.mark.parametrize(
    "data",
    [
        forward("/x")[:-1],
        forward("/x")[:20],
        forward("/x") + b"x",
        forward("/x", OpCode.DELETE),
        forward("/x", OpCode.CREATE_SESSION),
    ],
    ids=["short", "head", "long", "delete", "session"],
)
def test_a_malformed_message_of_a_member_ends_only_its_link(data):
    stage = begin(voters=3)
    server, _ = followers_of(stage)
    raw = opened(stage, server)
    member, leader = stage.ensemble.members[server].replica, leader_of(stage)
    behind = forward("/behind")
    assert isinstance(forwarding.decode(behind), forwarding.Forward), (
        "alone, the write would succeed"
    )
    for each in (data, behind):
        assert member.zab.send(leader.sid, each)
    member.handle_timer(stage.ensemble.members[server].clock.now_ms())
    run(stage, 400 * MS)
    assert not raw.socket.open, "the member had to join again"
    assert "/behind" not in leader.replica.state.tree.nodes
    assert leader_of(stage) is leader
    settle(stage)


def test_a_leader_that_sends_malformed_messages_is_left():
    stage = begin(voters=3)
    server, _ = followers_of(stage)
    raw = opened(stage, server)
    member = stage.ensemble.members[server]
    member.replica.receive_peer(
        leader_of(stage).sid, ReplicaMessage(b"\xff"), member.clock.now_ms()
    )
    assert not member.replica.clients.links.by_id, "it no longer follows, and serves no clients"
    run(stage, 400 * MS)
    assert not raw.socket.open
    settle(stage)


@pytest.mark.parametrize("global_by_then", [False, True])
def test_a_waiting_reconfig_is_dropped_when_its_session_becomes_global(global_by_then):
    """The reconfiguration waits for the one before it. Both that and the close are committed at
    once, so its session is unknown when its turn comes, as a local one would be."""
    stage = begin(voters=3, strangers=1, local_sessions=1)
    leader = leader_of(stage)
    zab = leader.replica.zab
    quick, slow = followers_of(stage)
    first, second = opened(stage, leader.sid), opened(stage, leader.sid)
    for raw in (first, second):
        raw.ask(1, OpCode.AUTH, records.AuthPacket(0, "digest", SUPERUSER))
    run(stage, 100 * MS)
    for server, factor in ((quick, 100), (slow, 600)):
        stage.ensemble.members[server].slow_disk = factor
    line = f"server.4={line_of(4, True)}"
    first.ask(2, OpCode.RECONFIG, records.ReconfigRequest(line, "", "", -1))
    run(stage, MS)
    while not zab.changing_voters or zab.deciding_voters:
        run(stage, MS // 20)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(quick) if s.remote == leader.sid]
    socket.stall(600 * MS)  # the other's next batch has everything behind it
    second.ask(2, OpCode.RECONFIG, records.ReconfigRequest("", "4", "", -1))
    run(stage, 10 * MS)
    assert zab.changing_voters and not errors(second)[1:]
    again = back(stage, second, leader.sid)
    if global_by_then:
        again.ask(3, *EPHEMERAL)
    again.ask(4, *CLOSE)
    run(stage, SECOND)
    assert errors(again) == [0] * (1 + global_by_then)
    assert (4 in zab.member.voters.everyone()) == global_by_then
    del again.record.stream[-1], again.record.ops[-1]


def test_the_log_alone_gives_the_same_state_again():
    stage = begin(voters=3, local_sessions=1)
    server, _ = followers_of(stage)
    raw = opened(stage, server)
    raw.ask(1, *create("/x"))
    raw.ask(2, *EPHEMERAL)
    run(stage, 200 * MS)
    digest = leader_of(stage).replica.state.digest
    for sid in stage.ensemble.members:
        play(stage, f"power {sid}")
    play(stage, *(f"boot {sid}" for sid in stage.ensemble.members), "until leader", "until equal")
    assert leader_of(stage).replica.state.digest == digest
    assert {each[:2] for each in everywhere(stage)} == {(1, 1)}
    settle(stage)


def test_writes_sent_before_the_leader_serves_are_not_lost():
    """Its own disk is so far behind those of a quorum that it cannot apply the history yet, and a
    local session may begin without asking it. If the first write were lost, it would be missing
    when the second is done (C2)."""
    stage = begin(voters=5, local_sessions=1, window_bytes=100)
    first, *_, last = followers_of(stage)
    raw = opened(stage, first)
    play(stage, "until equal", "kill leader")
    leader = stage.ensemble.members[last]
    leader.slow_disk = 1500
    follower = stage.ensemble.members[first].replica.zab
    for _ in range(3000):
        if follower.serving and follower.leader == last:
            break
        run(stage, MS)
    assert follower.serving and not leader.replica.zab.serving
    again = Raw(stage, -9, first, lambda new: new.connect(*known(raw), 0))
    run(stage, 10 * MS)
    again.ask(1, *create("/x", CreateMode.EPHEMERAL))
    again.ask(2, *create("/x/y"))
    run(stage, 10 * MS)
    assert errors(again) == [], "the leader does not serve yet"
    leader.slow_disk = 1
    run(stage, 2 * SECOND)
    again.ask(3, *set_data("/x", b"z"))
    run(stage, 100 * MS)
    assert errors(again) == [0, ErrorCode.NO_CHILDREN_FOR_EPHEMERALS, 0]
    settle(stage)


def known(raw):
    assert raw.granted.password is not None
    return raw.granted.session_id, raw.granted.password
