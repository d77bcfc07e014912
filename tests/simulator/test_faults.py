"""One fault at a time, at every point where it can strike.

Numbers in docstrings are issues of ZooKeeper (see tests/zookeeper_bugs.toml); rules such as C11 are
in docs/guarantees.md.
"""

import pytest

from tests.simulator.script import Stage
from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from zkpy.simulator.world import MS, SECOND
from zkpy.wire.codes import OpCode
from zkpy.wire.peer import (
    Commit,
    Diff,
    LeaderInfo,
    Propose,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Trunc,
    UpToDate,
)
from zkpy.zab.learner import Phase

SENT_TO_LEARNERS = (
    LeaderInfo,
    Diff,
    Trunc,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Propose,
    Commit,
    UpToDate,
)


# --- synchronisation


@pytest.mark.parametrize("calls", range(1, 14))
def test_a_crash_at_any_call_of_a_synchronisation_loses_nothing(calls):
    """3911, 4643, 4646, 4785: the learner dies before its n-th call to the file system after it
    joined. Then it is half of the quorum that has the acknowledged writes."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    away, other = followers_of(stage)
    play(stage, f"power {away}", "ask a set /x two", "ask a set /x three", "run 300ms")
    play(stage, f"boot {away}")
    member = stage.ensemble.members[away]
    stage.ensemble.restart_mean = 1 << 50
    member.fs.cut_power_at(member.fs.calls + calls)
    run(stage, 300 * MS)
    member.crash(power=True)
    # The leader is gone for good: the other two must have every write that it acknowledged.
    play(stage, "kill leader", f"boot {away}", "until leader")
    printed = play(stage, f"client b {other}", "ask b get /x")
    assert "three" in printed[-1]
    settle(stage)


def cut_behind_each_message(stage, learner):
    """Cut the learner's link when it has received the first message of a kind."""
    seen = {}
    watcher = stage.invariants
    honest = watcher.heard

    def heard(member, sid, message):
        honest(member, sid, message)
        kind = type(message)
        if member.sid == learner and kind in SENT_TO_LEARNERS and kind not in seen:
            seen[kind] = None
            for socket in stage.ensemble.network.sockets_of(learner):
                if socket.remote > 0:
                    stage.ensemble.network.cut(socket)

    watcher.heard = heard


@pytest.mark.parametrize("window_bytes", [1 << 20, 1000], ids=["diff", "snap"])
def test_a_synchronisation_may_break_off_behind_any_message(window_bytes):
    """5094, 3642, 2355: a synchronisation that breaks off leaves no half-done state."""
    stage = begin("client a leader", "ask a create /x one", voters=3, window_bytes=window_bytes)
    (learner, _) = followers_of(stage)
    play(stage, f"power {learner}", *(f"ask a set /x {i}" for i in range(12)), "run 2s")
    cut_behind_each_message(stage, learner)
    play(stage, f"boot {learner}", "run 5s")
    assert stage.ensemble.members[learner].replica.zab.serving
    settle(stage)


def test_a_truncation_may_break_off_behind_any_message():
    stage = begin("client a leader", "ask a create /x one", voters=3)
    old = leader_of(stage).sid
    play(stage, "isolate leader", "send a set /x lost", "run 100ms", "until leader", "run 2s")
    cut_behind_each_message(stage, old)
    play(stage, "heal", "run 5s")
    settle(stage)


def test_a_synchronised_member_can_lead_and_synchronise_others():
    """4925: entries that came by synchronisation must be sent on by synchronisation."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    first = leader_of(stage).sid
    stale, other = followers_of(stage)
    play(stage, f"kill {stale}", "ask a set /x two", "ask a set /x three", f"boot {stale}")
    play(stage, "until equal", f"kill {other}", "ask a set /x four", "run 300ms")
    play(stage, f"kill {first}", f"boot {other}", "until leader", "until equal")
    printed = play(stage, f"client b {other}", "ask b get /x")
    assert "four" in printed[-1]
    settle(stage)


@pytest.mark.parametrize("window_bytes", [1 << 20, 2000], ids=["diff", "snap"])
def test_writes_go_on_while_a_slow_learner_is_synchronised(window_bytes):
    """4685, 4394, 3104: proposals and commits between the sync point and UPTODATE."""
    stage = begin("client a leader", "ask a create /x one", voters=3, window_bytes=window_bytes)
    (learner, _) = followers_of(stage)
    play(stage, f"kill {learner}", *(f"ask a set /x {i}" for i in range(20)), f"boot {learner}")
    stage.ensemble.members[learner].slow_disk = 60
    for i in range(60):
        play(stage, f"send a set /x {i}", "run 5ms")
    play(stage, "until equal")
    assert leader_of(stage).replica.zab.epoch == 1, "no leader was replaced"
    settle(stage)


# --- roles


def test_the_writes_of_an_ended_role_never_land_later():
    """4712, 4541: there is one writer at a time, and no write of the old role lands later."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    leader = leader_of(stage)
    leader.slow_disk = 200
    for i in range(10):
        play(stage, f"send a set /x {i}", "run 1ms")
    for socket in stage.ensemble.network.sockets_of(leader.sid):
        if socket.remote > 0:
            stage.ensemble.network.cut(socket)
    run(stage, 3 * SECOND)
    settle(stage)


@pytest.mark.parametrize("whose", ["leader", "follower"])
@pytest.mark.parametrize("operation", ["write", "sync_data"])
def test_a_failing_disk_ends_the_process(whose, operation):
    """4882, 2247: no process goes on with data that its disk did not take."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    victim = leader_of(stage).sid if whose == "leader" else followers_of(stage)[0]
    member = stage.ensemble.members[victim]
    member.fail_disk(operation)
    stage.ensemble.restart_mean = 1 << 50
    play(stage, "send a set /x two", "run 500ms")
    assert not member.alive
    play(stage, "until leader", "until serving")
    settle(stage)


@pytest.mark.parametrize("batch", range(1, 6))
@pytest.mark.parametrize("victim", [1, 3])
def test_a_founding_survives_a_crash_in_any_batch(batch, victim):
    """1653, 2307, 2354, 4269: the server starts again, whatever was half-written."""
    stage = Stage()
    play(stage, "start voters=3", f"crash-in-batch {victim} {batch}", "run 3s", f"boot {victim}")
    settle(stage)


# --- leaders and quorums


def test_a_member_that_promised_a_later_epoch_can_come_back():
    """It must not break its promise, nor stay out for ever."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    (lone, _) = followers_of(stage)
    member = stage.ensemble.members[lone].replica.zab.member
    play(stage, f"isolate {lone}", "run 3s")
    member.write_identity(accepted_epoch=7)
    play(stage, "heal", "run 20s", "until serving", "until equal")
    assert leader_of(stage).replica.zab.epoch > 7
    settle(stage)


def test_a_member_that_stands_still_does_not_delay_the_others():
    """2201, 3531, 87."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    lame, _ = followers_of(stage)
    leader = leader_of(stage).sid
    stage.ensemble.network.block([(leader, lame)])
    started = stage.world.now
    for i in range(50):
        play(stage, f"ask a set /x {i}")
    assert stage.world.now - started < SECOND
    run(stage, 5 * SECOND)
    assert leader_of(stage).replica.zab.epoch == 1
    stage.ensemble.network.unblock([(leader, lame)])
    settle(stage)


def test_a_leader_that_cannot_send_or_receive_is_replaced():
    for deaf in (True, False):
        stage = begin("client a leader", "ask a create /x one", voters=3)
        leader = leader_of(stage).sid
        others = followers_of(stage)
        pairs = [(sid, leader) if deaf else (leader, sid) for sid in others]
        stage.ensemble.network.block(pairs)
        run(stage, 5 * SECOND)
        assert not stage.ensemble.members[leader].replica.zab.serving
        stage.ensemble.network.unblock(pairs)
        settle(stage)


def test_jumps_of_wall_clocks_do_not_matter():
    """2774: a jump of a day ends no session and keeps none alive."""
    for jump in (86_400_000, -86_400_000):
        stage = begin("client a leader", "ask a ephemeral /e", voters=3)
        leader_of(stage).clock.wall_jump_ms += jump
        printed = play(stage, "run 3s", "ask a get /e")
        assert "version 0" in printed[-1]
        stage.clients["a"].stop()
        run(stage, 5 * SECOND)
        assert not len(leader_of(stage).replica.state.sessions)


def test_a_pause_of_the_leader_expires_no_session():
    """C11: the messages that came meanwhile are still unread."""
    stage = begin("client a leader", "client b 1", "ask a ephemeral /e", voters=1)
    play(stage, "pause 1")
    run(stage, 10 * SECOND)
    play(stage, "resume 1", "run 100ms", "client c 1")
    printed = play(stage, "ask c exists /e")
    assert "NO_NODE" not in printed[-1]


def test_a_leader_that_stood_still_answers_no_read_before_its_quorum_does():
    """C13: the others may have elected another leader meanwhile, and accepted writes."""
    stage = begin("client a leader", "ask a create /x one", voters=3)
    old = leader_of(stage).sid
    play(stage, f"pause {old}", "send a get /x", "run 2s")
    printed = play(stage, "until leader", "client b leader", "ask b set /x two")
    assert "version 1" in printed[-1]
    play(stage, f"resume {old}", "run 2s")
    (late,) = (op for op in stage.connections[0].ops if op.opcode == OpCode.GET_DATA)
    assert not late.is_known


def test_a_learner_that_waits_for_its_snapshot_does_not_count():
    """D10, A13: half of a SNAP is no promise."""
    stage = begin("client a leader", "ask a create /x one", voters=3, window_bytes=1000)
    (learner, other) = followers_of(stage)
    play(stage, f"kill {learner}", *(f"ask a set /x {i}" for i in range(12)), "run 2s")
    stage.ensemble.members[learner].slow_disk = 3000
    play(stage, f"boot {learner}", "run 400ms")
    phase = stage.ensemble.members[learner].replica.zab.active
    assert phase.phase in (Phase.SNAPSHOT, Phase.TAIL, Phase.PROMISING)
    play(stage, f"kill {other}", "send a set /x alone", "run 200ms")
    assert leader_of(stage).replica.zab.log.committed < (leader_of(stage).replica.zab.log.last)
    stage.ensemble.members[learner].slow_disk = 1
    settle(stage)
