"""Clients keep their connections through a change of leader, and each write takes effect once.

`check` compares every reply with the log, so a write that is lost, doubled or out of order fails.
"""

import pytest

from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from tests.simulator.test_failover import USUAL
from zkpy.replica.sessions.failover import MovedSessions
from zkpy.simulator.simulation import Choice, run_seed
from zkpy.simulator.world import MS, SECOND, Violation

KEEPING = {**USUAL, "keeps_clients": 1}


def begin_with_clients(**setup):
    """Client `a` is at one follower, `b` at another."""
    stage = begin("run 1s", **KEEPING | setup)
    first, second, *_ = followers_of(stage)
    play(stage, f"client a {first}", f"client b {second}", "ask a create /x", "ask b sync /")
    return stage


def connections_of(stage, name):
    return [each for each in stage.connections if each.session == stage.clients[name].session]


def value_at(stage, name):
    return play(stage, f"ask {name} sync /", f"ask {name} get /x")[-1].split(maxsplit=1)[1]


@pytest.mark.parametrize("fault", ["kill", "power", "pause", "isolate", "hand-over"])
@pytest.mark.parametrize("after_us", range(0, 2000, 300))
def test_requests_under_way_are_answered_in_order(fault, after_us):
    """The fault meets them on the way to the leader, on its disk, and on the way back."""
    stage = begin_with_clients()
    old = leader_of(stage).sid
    play(stage, "ask b get /x watch")
    play(stage, "send a set /x 1", "send a get /x", "send a set /x 2", "send a sync /")
    run(stage, after_us)
    play(stage, f"{fault} {old}", "run 1ms", "send a set /x 3", "run 2s")
    assert leader_of(stage).sid != old
    assert value_at(stage, "b") == "3 version 3"
    assert play(stage, "events b")[0].startswith("NODE_DATA_CHANGED /x")
    for name in "ab":
        (connection,) = connections_of(stage, name)
        assert all(op.is_known and not op.error for op in connection.ops)
    play(stage, "heal", f"resume {old}")
    settle(stage)


@pytest.mark.parametrize("local_sessions", [0, 1])
def test_clients_outlast_several_leaders_in_a_row(local_sessions):
    stage = begin("run 1s", observers=1, local_sessions=local_sessions, **KEEPING)
    play(stage, "client a 4", "ask a create /x")
    for count, fault in enumerate(["kill", "power", "kill", "power"]):
        old = leader_of(stage).sid
        play(stage, f"send a set /x {count}", f"{fault} {old}", f"send a ephemeral /e{count}")
        play(stage, "run 2s", f"boot {old}", "until serving")
    assert value_at(stage, "a") == "3 version 4"
    assert len(connections_of(stage, "a")) == 1
    settle(stage)


def test_a_client_that_connects_during_the_election_waits_for_it():
    stage = begin_with_clients()
    follower = followers_of(stage)[0]
    play(stage, "kill leader", "run 5ms")
    stage.clients["a"].drop()
    assert play(stage, f"client c {follower}")[-1].startswith("c is connected")
    play(stage, "run 100ms")
    assert [len(connections_of(stage, name)) for name in "ac"] == [2, 1]
    settle(stage)


def leave_and_lose_the_leader(stage):
    """`a` leaves a write at its follower, and writes again at the other.  Then the leader dies, and
    the first follower is the first to offer the session to the next one."""
    leader, client = leader_of(stage).sid, stage.clients["a"]
    left, right = followers_of(stage)
    play(stage, f"block {left}>{leader}", "send a set /x old", "run 5ms")
    stage.ensemble.network.block([(client.host, left)])
    client._servers = [right]
    client.drop()
    play(stage, "run 300ms", "ask a set /x new", "run 5ms")
    client.stop()
    play(stage, "run 5ms", f"kill {leader}", "run 1s", "heal")


def test_a_write_of_a_connection_that_its_client_has_left_is_not_sent_again():
    stage = begin_with_clients()
    leave_and_lose_the_leader(stage)
    assert value_at(stage, "b") == "new version 1"
    settle(stage)


@pytest.mark.patches
def test_without_the_record_of_the_move_that_write_would_come_last(monkeypatch):
    monkeypatch.setattr(MovedSessions, "apply", lambda self, record: None)
    stage = begin_with_clients()
    leave_and_lose_the_leader(stage)
    with pytest.raises(Violation, match="C12"):
        stage.play("check")


def test_a_follower_that_returns_to_the_same_leader_closes_only_connections_with_writes():
    stage = begin_with_clients()
    leader, follower = leader_of(stage).sid, stage.clients["a"].server
    play(stage, f"client c {follower}", "send a set /x 1")
    run(stage, 700)
    (socket,) = [s for s in stage.ensemble.network.sockets_of(follower) if s.remote == leader]
    stage.ensemble.network.cut(socket)
    play(stage, "run 1s")
    assert value_at(stage, "c") == "1 version 1"
    assert len(connections_of(stage, "c")) == 1
    settle(stage)


def test_a_write_whose_refusal_was_lost_ends_its_connection():
    """The write behind it is in the history, and must not be answered first."""
    stage = begin_with_clients()
    leader, follower = leader_of(stage), stage.clients["a"].server
    leader.replica.backend.set_low_space(True)
    play(stage, f"block {leader.sid}>{follower}", "send a set /x 1", "send a delete /x", "run 50ms")
    play(stage, f"power {leader.sid}", "run 2s", "heal")
    assert len(connections_of(stage, "a")) == 2
    assert play(stage, "ask a get /x")[-1].endswith("NO_NODE")
    settle(stage)


@pytest.mark.parametrize(("timeout_ms", "limit_ms"), [(4000, 1500), (40_000, 3700)])
def test_without_a_new_leader_clients_get_no_answer_and_are_disconnected(timeout_ms, limit_ms):
    stage = begin_with_clients()
    client = stage.clients["a"]
    member = stage.ensemble.members[client.server]
    member.replica.clients.links.by_session[client.session].timeout_ms = timeout_ms
    play(stage, f"kill {stage.clients['b'].server}", "kill leader", "run 5ms", "send a get /x")
    begun, asked = stage.world.now, connections_of(stage, "a")[0].ops[-1]
    stage.world.run_until(begun + 20 * SECOND, stop=lambda: client.server is None)
    assert (limit_ms - 300) * MS < stage.world.now - begun < limit_ms * MS
    assert not asked.is_known


@pytest.mark.parametrize("setup", [{"keeps_clients": 0}, {"opted_out": 3}, {"opted_out": 2}])
def test_clients_are_disconnected_unless_both_leaders_keep_them(setup):
    stage = begin_with_clients(**setup)
    assert leader_of(stage).sid == 3
    play(stage, "kill 3", "run 1s")
    assert leader_of(stage).sid == 2
    assert len(connections_of(stage, "a")) > 1
    settle(stage)


@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_seeds_with_readers_keys_and_kept_clients(seed):
    result, _ = run_seed(seed, Choice(3, seconds=3, readers=seed > 2, keys=True, failover=True))
    assert result.violation is None, result.text
