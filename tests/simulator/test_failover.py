"""A silent leader is replaced quickly, and nothing else causes an election.

The members have the ticks of the usual zoo.cfg, so syncLimit is 10 s.
"""

import pytest

from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from zkpy.simulator.world import MS, SECOND
from zkpy.wire.peer import Role

USUAL = {"tick_ms": 2000, "failover_ms": 1200, "finalize_ms": 200}


def epoch_of(stage):
    return max(member.replica.zab.member.accepted_epoch for member in stage.ensemble.alive)


def time_to_replace(stage, *faults):
    old, begun = leader_of(stage), stage.world.now
    play(stage, *faults)
    while stage.ensemble.leader() in (None, old):
        assert stage.world.now - begun < 30 * SECOND
        run(stage, MS)
    return stage.world.now - begun


def block(sources, targets):
    return "block " + " ".join(f"{a}>{b}" for a in sources for b in targets)


@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize("fault", ["power", "pause", "isolate"])
def test_a_silent_leader_is_replaced_within_one_and_a_half_seconds(fault, voters):
    stage = begin("run 1s", voters=voters, observers=1, **USUAL)
    old = leader_of(stage).sid
    assert SECOND < time_to_replace(stage, f"{fault} {old}") < 1500 * MS
    run(stage, 700 * MS)
    others = [member.replica for member in stage.ensemble.alive if member.sid != old]
    assert all(each.serving and each.zab.leader != old for each in others)
    assert {each.zab.counts.leader_changes for each in others} == {1}
    play(stage, "heal", f"resume {old}")
    settle(stage)
    assert epoch_of(stage) == 2


@pytest.mark.parametrize(("way", "limit_ms"), [("mute", 1500), ("deaf", 2900)])
def test_a_leader_whose_links_fail_in_one_direction_is_replaced_once(way, limit_ms):
    stage = begin("run 1s", **USUAL)
    old, others = [leader_of(stage).sid], followers_of(stage)
    fault = block(old, others) if way == "mute" else block(others, old)
    assert time_to_replace(stage, fault) < limit_ms * MS
    run(stage, 40 * SECOND)
    assert epoch_of(stage) == 2


@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize("ways", ["to", "from", "both"])
@pytest.mark.parametrize("flaps_ms", [700, 1500, 12_000])
def test_a_link_that_fails_or_flaps_causes_no_election(voters, ways, flaps_ms):
    stage = begin("run 1s", voters=voters, **USUAL)
    leader, victims = [leader_of(stage).sid], followers_of(stage)[: voters // 2]
    to, back = block(victims, leader), block(leader, victims)
    for _ in range(3):
        play(stage, *{"to": [to], "from": [back], "both": [to, back]}[ways])
        play(stage, f"run {flaps_ms}ms", "heal", "run 400ms")
    settle(stage)
    assert epoch_of(stage) == 1


def test_followers_that_lose_the_leader_in_turn_cause_no_election():
    stage = begin("run 1s", **USUAL)
    leader = [leader_of(stage).sid]
    for victim in followers_of(stage) * 3:
        play(stage, block(leader, [victim]), "run 2s", "heal", "run 100ms")
        assert stage.ensemble.members[victim].replica.zab.counts.doubts
    assert epoch_of(stage) == 1


@pytest.mark.parametrize("who", ["all", "followers", "one follower"])
@pytest.mark.parametrize("pause_ms", [900, 1300, 5000])
def test_members_that_the_machine_holds_up_cause_no_election(who, pause_ms):
    stage = begin("client a leader", "ask a create /x", **USUAL)
    followers = followers_of(stage)
    held = {"all": [1, 2, 3], "followers": followers, "one follower": followers[:1]}[who]
    for _ in range(3):
        play(stage, *[f"pause {sid}" for sid in held], f"run {pause_ms}ms")
        for sid in held:
            play(stage, f"resume {sid}", "run 30ms")
        assert "version" in play(stage, "ask a set /x 1", "run 500ms")[-1]
    assert epoch_of(stage) == 1


def test_slow_disks_cause_no_election():
    stage = begin("client a leader", "ask a create /x", **USUAL)
    play(stage, *[f"slow {sid} 6000" for sid in (1, 2, 3)])
    for _ in range(3):
        assert "version" in play(stage, "ask a set /x 1")[-1]
    assert epoch_of(stage) == 1


def test_a_minority_stops_answering_when_the_majority_may_elect():
    stage = begin("run 1s", voters=5, **USUAL)
    leader, (loyal, *others) = leader_of(stage).sid, followers_of(stage)
    minority = [stage.ensemble.members[sid].replica for sid in (leader, loyal)]
    play(stage, block([leader, loyal], others), block(others, [leader, loyal]), "run 1250ms")
    assert all(replica.clients.gate.is_shut for replica in minority)


@pytest.mark.parametrize("opted_out", [1, 2, 3, 4])
def test_with_a_member_without_a_failover_time_only_synclimit_counts(opted_out):
    """That member would answer its clients for syncLimit, while their sessions expire."""
    stage = begin("run 1s", observers=1, opted_out=opted_out, **USUAL)
    assert time_to_replace(stage, "power leader") > 9 * SECOND
    settle(stage)


# --- handing over


@pytest.mark.parametrize("voters", [3, 5])
def test_a_leader_hands_over_to_the_chosen_voter_at_once(voters):
    stage = begin("client a 1", "ask a create /x", "run 1s", voters=voters, **USUAL)
    for count, successor in enumerate([1, 2, 1, 3, 1], start=2):
        play(stage, *["send a set /x 1"] * 3)
        assert time_to_replace(stage, f"hand-over leader {successor}") < 30 * MS
        assert (leader_of(stage).sid, epoch_of(stage)) == (successor, count)
        play(stage, "run 600ms")
    settle(stage)


@pytest.mark.parametrize("successor", ["", " 2"])
def test_a_leader_hands_over_although_a_voter_has_no_failover_time(successor):
    stage = begin("run 1s", opted_out=1, **USUAL)
    assert time_to_replace(stage, f"hand-over leader{successor}") < 30 * MS


def test_a_leader_does_not_hand_over_to_a_member_that_cannot_lead():
    stage = begin("kill 1", "run 1s", observers=1, **USUAL)
    for successor in (1, 4, 9, leader_of(stage).sid):
        assert play(stage, f"hand-over leader {successor}") == ["refused"]
    assert leader_of(stage).replica.zab.role is Role.LEADING


@pytest.mark.parametrize("after_us", [0, 200, 600, 2000])
def test_another_voter_leads_if_the_successor_dies(after_us):
    stage = begin("run 1s", **USUAL)
    play(stage, "hand-over leader 1")
    run(stage, after_us)
    play(stage, "kill 1", "run 9s")
    assert leader_of(stage).sid != 1
    settle(stage)


@pytest.mark.parametrize(("away_ms", "is_added"), [(400, True), (1500, True), (3000, False)])
def test_a_removed_leader_can_be_added_again_at_once(away_ms, is_added):
    """The next leader serves before the removed one has connected, and two voters need both."""
    stage = begin("client a 2 super", reconfig=1, keeps_clients=1, **USUAL)
    old = leader_of(stage)
    play(stage, "ask a reconfig -3")
    while old.replica.zab.role is Role.LEADING:
        run(stage, 10)
    run(stage, 500)
    play(stage, "pause 3", "send a reconfig +3 -1", f"run {away_ms}ms", "resume 3", "run 1s")
    assert leader_of(stage).replica.zab.member.voters.voters() == ([2, 3] if is_added else [1, 2])
    assert "version" in play(stage, "ask a get /zookeeper/config")[-1]
