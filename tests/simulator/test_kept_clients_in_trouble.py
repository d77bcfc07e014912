"""Clients are held for a new leader, and something else goes wrong meanwhile."""

import pytest

from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from tests.simulator.test_kept_clients import (
    KEEPING,
    begin_with_clients,
    connections_of,
    value_at,
)
from zkpy.simulator import readers
from zkpy.simulator.world import MS, SECOND


def server_of(stage, name):
    return stage.ensemble.members[stage.clients[name].server]


def cut_link_to_leader(stage, sid):
    network, leader = stage.ensemble.network, leader_of(stage).sid
    (socket,) = [each for each in network.sockets_of(sid) if each.remote == leader]
    network.cut(socket)


@pytest.mark.parametrize("setup", [{"failover_ms": 0}, {"failover_ms": 9000}, {"opted_out": 4}])
def test_a_member_that_is_cut_off_disconnects_its_clients_within_synclimit(setup):
    """The leader lives on, and lets their sessions expire."""
    stage = begin_with_clients(observers=1, **setup)
    client, begun = stage.clients["a"], stage.world.now
    play(stage, f"isolate {client.server}")
    stage.world.run_until(begun + 30 * SECOND, stop=lambda: client.server is None)
    assert stage.world.now - begun < 10_100 * MS


def test_a_member_that_its_leader_does_not_hear_disconnects_its_clients_with_the_link():
    stage = begin_with_clients()
    client, begun = stage.clients["a"], stage.world.now
    play(stage, f"block {client.server}>{leader_of(stage).sid}")
    stage.world.run_until(begun + 30 * SECOND, stop=lambda: client.server is None)
    assert stage.world.now - begun < 11_200 * MS


def test_a_member_that_its_leader_hears_again_keeps_its_clients():
    stage = begin_with_clients()
    play(stage, f"block {stage.clients['a'].server}>{leader_of(stage).sid}", "run 7s", "heal")
    play(stage, "run 2s", "kill leader", "run 1s", "ask a set /x 1")
    assert len(connections_of(stage, "a")) == 1


def test_a_leader_that_has_stopped_to_serve_clients_serves_them_as_a_follower():
    stage = begin(voters=1, strangers=1, leader_serves=0, **KEEPING)
    play(stage, "client a 1 super", "ask a reconfig +2", "run 3s", "until equal")
    play(stage, "hand-over 1 2", "run 1s")
    assert leader_of(stage).sid == 2
    assert play(stage, "client b 1")[-1] == "b is connected to 1"


def test_a_leader_whose_log_is_truncated_sends_its_own_writes_again():
    stage = begin_with_clients()
    old = leader_of(stage).sid
    play(stage, f"client c {old}", "ask c get /x watch", f"isolate {old}")
    play(stage, "send c set /x 1", "send c sequential /s", "send c get /x", "run 2s")
    play(stage, "ask a set /x 0", "heal", "run 3s")
    assert value_at(stage, "c") == "1 version 2"
    assert len(play(stage, "events c")) == 1
    (connection,) = connections_of(stage, "c")
    assert all(op.is_known and not op.error for op in connection.ops)
    settle(stage)


def test_a_member_that_is_sent_a_snapshot_sends_no_write_again():
    stage = begin_with_clients(voters=5, window_bytes=2000)
    behind = server_of(stage, "a")
    play(stage, f"block {leader_of(stage).sid}>{behind.sid}", "send a set /x 1", "run 5ms")
    play(stage, *[f"ask b create /n{count} {'x' * 100}" for count in range(60)])
    state = behind.replica.state
    play(stage, "kill leader", "run 3s", "heal", "run 1s")
    assert behind.replica.state is not state
    assert value_at(stage, "b") == "1 version 1"
    assert len(connections_of(stage, "a")) > 1
    settle(stage)


def test_a_write_that_the_same_leader_still_holds_is_not_sent_again():
    stage = begin_with_clients()
    follower = stage.clients["a"].server
    play(stage, *[f"slow {sid} 30" for sid in (1, 2, 3) if sid != follower], "send a set /x 1")
    run(stage, 700)
    cut_link_to_leader(stage, follower)
    play(stage, "run 3s")
    assert value_at(stage, "b") == "1 version 1"
    settle(stage)


def test_a_write_that_no_leader_can_have_got_keeps_its_connection():
    stage = begin_with_clients()
    member = server_of(stage, "a")
    play(stage, f"isolate {member.sid}")
    cut_link_to_leader(stage, member.sid)
    stage.world.run_until(
        stage.world.now + SECOND, stop=lambda: member.replica.clients.gate.is_shut
    )
    play(stage, "send a set /x 1", "run 100ms", "heal", "run 2s")
    assert value_at(stage, "b") == "1 version 1"
    assert len(connections_of(stage, "a")) == 1
    settle(stage)


@pytest.mark.parametrize(("changes", "is_kept"), [(1, True), (2, False)])
def test_a_member_that_has_missed_a_whole_epoch_disconnects_its_clients(changes, is_kept):
    stage = begin_with_clients()
    away = server_of(stage, "a")
    play(stage, f"isolate {away.sid}")
    for _ in range(changes):
        (successor,) = set(followers_of(stage)) - {away.sid}
        play(stage, f"hand-over leader {successor}", "run 300ms")
        assert leader_of(stage).sid == successor
    play(stage, "heal", "run 2s", "ask a set /x 1")
    assert away.replica.zab.epoch == 1 + changes
    assert (len(connections_of(stage, "a")) == 1) is is_kept
    settle(stage)


def test_a_doubt_that_is_not_repeated_no_longer_counts():
    """One follower hears the leader again, and cannot tell the other, which then loses it."""
    stage = begin_with_clients()
    leader, first, second = leader_of(stage).sid, server_of(stage, "a"), server_of(stage, "b")
    play(stage, f"block {leader}>{first.sid}", "run 1500ms")
    assert first.replica.zab.active.hearing.doubts
    play(stage, f"block {first.sid}>{second.sid}", f"unblock {leader}>{first.sid}", "run 500ms")
    play(stage, f"block {leader}>{second.sid}", "run 1500ms")
    assert second.replica.zab.active.hearing.doubts and second.replica.zab.leader == leader


def test_a_doubt_that_is_taken_back_no_longer_counts():
    """The second follower begins to doubt just after the first one has heard the leader again."""
    stage = begin_with_clients()
    leader, first, second = leader_of(stage).sid, server_of(stage, "a"), server_of(stage, "b")
    play(stage, f"block {leader}>{first.sid}", "run 600ms", f"block {leader}>{second.sid}")
    play(stage, "run 900ms")
    assert first.replica.zab.active.hearing.doubts and not second.replica.zab.active.hearing.doubts
    play(stage, f"unblock {leader}>{first.sid}", "run 500ms")
    assert second.replica.zab.active.hearing.doubts and second.replica.zab.leader == leader


@pytest.mark.parametrize("second_us", range(0, 6000, 1000))
def test_two_changes_of_leader_in_a_row(second_us):
    """The second leader dies while the writes that were sent again are under way."""
    stage = begin_with_clients(voters=5)
    play(stage, "kill leader", "send a set /x 1", "send a set /x 2", "send a sync /")
    stage.world.run_until(stage.world.now + SECOND, stop=stage.has_leader)
    second = leader_of(stage).sid
    run(stage, second_us)
    play(stage, f"kill {second}", "run 2s")
    is_kept = len(connections_of(stage, "a")) == 1
    assert is_kept or second_us == 0, "only a member that has missed a leadership disconnects"
    assert value_at(stage, "b") == ("2 version 2" if is_kept else "version 0")
    settle(stage)


@pytest.mark.parametrize("local_sessions", [0, 1])
@pytest.mark.parametrize("after_us", range(0, 2000, 400))
def test_a_session_that_is_closed_meanwhile_leaves_no_ephemeral(local_sessions, after_us):
    stage = begin_with_clients(local_sessions=local_sessions, ephemerals_at_once=1)
    play(stage, "ask a ephemeral /x/1", "ask a ephemeral /x/2")
    play(stage, "send a ephemeral /x/3", "send a close")
    run(stage, after_us)
    play(stage, "kill leader", "run 1s", "ask b sync /")
    assert len(play(stage, "ask b children /x")[-1].split()) == 1
    settle(stage)


@pytest.mark.parametrize("after_us", range(0, 3000, 400))
def test_a_reconfig_under_way_takes_effect_once(after_us):
    stage = begin_with_clients(voters=5, reconfig=1)
    play(stage, "client c 1 super", "ask c sync /", "send c reconfig -3", "send c set /x 1")
    run(stage, after_us)
    play(stage, "kill leader", "run 3s")
    (connection,) = connections_of(stage, "c")
    assert all(op.is_known and not op.error for op in connection.ops)
    assert value_at(stage, "b") == "1 version 1"
    assert 3 not in leader_of(stage).replica.zab.member.voters.members.voters


def test_a_restarted_member_takes_no_write_of_its_former_process_for_its_own():
    stage = begin_with_clients(voters=5)
    member, leader = server_of(stage, "a").sid, leader_of(stage).sid
    others = [f"{sid}>{leader}" for sid in followers_of(stage) if sid != member]
    stage.clients["a"]._servers = [member]
    play(stage, f"block {' '.join(others)}", *["send a set /x 1"] * 5, "run 5ms")
    play(stage, f"kill {member}", f"boot {member}", "run 300ms", f"kill {leader}", "heal")
    play(stage, "run 2s", f"client c {member}", "ask c set /x 2")
    assert value_at(stage, "b") == "2 version 6"
    settle(stage)


@pytest.mark.patches
def test_readers_stop_answering_when_their_frozen_leader_may_be_replaced(monkeypatch):
    monkeypatch.setattr(readers, "STAY", 1_000_000 * SECOND)  # a reader that moves answers nothing
    stage = begin("client a leader", "ask a create /x", readers=1, **KEEPING)
    play(stage, "run 1s", "pause leader", "run 1300ms", "send a get /x", "run 100ms")
    assert not connections_of(stage, "a")[0].ops[-1].is_known


def test_a_reader_reports_the_sessions_that_it_has_heard_from_while_they_were_held():
    """The leader is the same afterwards, and does not give them their full timeout again."""
    stage = begin_with_clients(readers=1)
    leader, member, client = leader_of(stage), server_of(stage, "a"), stage.clients["a"]
    play(stage, "run 1s", f"isolate {member.sid}")
    cut_link_to_leader(stage, member.sid)
    stage.world.run_until(
        stage.world.now + SECOND, stop=lambda: member.replica.clients.gate.is_shut
    )
    asked_ms = leader.clock.now_ms()
    play(stage, "send a get /x", "run 600ms", "heal", "until serving", "run 1s")
    assert len(connections_of(stage, "a")) == 1
    client.stop()
    play(stage, "run 500ms")
    assert leader.replica.backend.sessions.expiry.time_left(client.session, asked_ms) >= 40_000
