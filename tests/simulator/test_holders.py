"""A lock's holder loses its connection before its session expires, whatever the settings (C15).

Sessions have 4 s, and syncLimit is 10 s.
"""

import pytest

from tests.simulator.stages import begin, followers_of, leader_of, play, run
from zkpy.replica.sessions.probes import NEVER, Probes
from zkpy.simulator.world import MS, SECOND, Violation

LIMITS = {"tick_ms": 200, "sync_ticks": 50, "init_ticks": 50}
SETTINGS = [
    {"failover_ms": 8000, "keeps_clients": 1},
    {"failover_ms": 8000, "keeps_clients": 1, "readers": 1},
    {"failover_ms": 1200, "keeps_clients": 1},
    {"failover_ms": 0, "keeps_clients": 0},
    {"failover_ms": 8000, "keeps_clients": 1, "old_members": "1,2"},
]


def cut_off_follower(stage):
    sid = followers_of(stage)[0]
    return sid, lambda: play(stage, f"isolate {sid}")


def unheard_follower(stage):
    sid = followers_of(stage)[0]
    return sid, lambda: play(stage, f"block {sid}>{leader_of(stage).sid}")


def cut_off_leader_whose_followers_see_resets(stage):
    old, followers = leader_of(stage).sid, followers_of(stage)

    def strike():
        play(stage, f"isolate {old}")
        for member in map(stage.ensemble.members.get, followers):
            member.replica.link_down(old, member.clock.now_ms())

    return old, strike


def find_margin(fault, settings):
    """The time from the holder's loss of its connection to the end of its ephemeral."""
    stage = begin("run 1s", **LIMITS, **settings)
    sid, strike = fault(stage)
    play(stage, f"client a {sid}", "ask a ephemeral /lock", "run 8s")
    holder, world = stage.clients["a"], stage.world
    others = [member for member in stage.ensemble.alive if member.sid != sid]
    strike()
    assert world.run_until(world.now + 20 * SECOND, stop=lambda: holder.server is None)
    warned, holder.connects = world.now, False
    while all("/lock" in member.replica.state.tree.nodes for member in others):
        assert world.now < warned + 20 * SECOND
        run(stage, 10 * MS)
    return world.now - warned


@pytest.mark.parametrize("settings", SETTINGS, ids=str)
@pytest.mark.parametrize(
    "fault", [cut_off_follower, unheard_follower, cut_off_leader_whose_followers_see_resets]
)
def test_the_holder_is_disconnected_a_third_of_its_timeout_before_the_expiry(fault, settings):
    assert find_margin(fault, settings) > 4 * SECOND // 3


@pytest.mark.patches
def test_the_checker_notices_a_member_that_answers_without_contact(monkeypatch):
    monkeypatch.setattr(Probes, "overdue_at", NEVER)
    with pytest.raises(Violation, match="C15"):
        find_margin(cut_off_follower, SETTINGS[0])


@pytest.mark.parametrize("settings", SETTINGS, ids=str)
@pytest.mark.parametrize("crash", [None, "kill", "power"])
def test_a_session_outlives_a_request_that_its_member_has_not_reported(crash, settings):
    """No ping asks the follower for a report.  Its probes still arrive, and after a restart its
    reports do, but neither shows that the client was silent."""
    stage = begin("run 1s", **LIMITS, **settings)
    leader, sid = leader_of(stage), followers_of(stage)[0]
    play(stage, f"client a {sid}", "ask a ephemeral /lock", "run 1200ms")
    play(stage, f"block {leader.sid}>{sid}", "run 700ms", "ask a get /lock")
    stage.clients["a"].connects = False
    if crash is not None:
        play(stage, f"{crash} {sid}", "heal", f"boot {sid}")
    run(stage, 4 * SECOND * 2 // 3)
    assert "/lock" in leader.replica.state.tree.nodes
    if crash is None and "readers" in settings:
        run(stage, 7 * SECOND)  # This follower goes on sending probes until syncLimit.
    run(stage, 4 * SECOND)
    assert "/lock" not in leader.replica.state.tree.nodes


def test_the_checker_allows_a_slow_expiry_of_a_client_that_was_unheard_for_its_timeout():
    """The client is heard again, and gets answers, while the disks still write the expiry."""
    stage = begin("run 1s", **LIMITS | {"tick_ms": 50}, **SETTINGS[0], steady=1)
    leader = leader_of(stage)
    play(stage, f"client a {leader.sid} short", "ask a ephemeral /lock")
    stage.clients["a"]._naps_until = stage.world.now + 10 * SECOND
    play(stage, *(f"slow {sid} 1000" for sid in stage.ensemble.members), "run 160ms")
    answered_ms = 0
    while stage.clients["a"].server is not None and answered_ms < 1000:
        play(stage, "send a exists /lock", "run 20ms")
        answered_ms += 20
    assert answered_ms > 100, "the expiry was committed before the client was steady again"
    assert "/lock" not in leader.replica.state.tree.nodes


def test_a_short_silence_of_the_leader_disconnects_no_client():
    stage = begin("run 1s", **LIMITS, **SETTINGS[0])
    play(stage, f"client a {followers_of(stage)[0]}", "ask a create /x", "run 2s")
    old = leader_of(stage).sid
    play(stage, f"pause {old}", "run 1800ms", f"resume {old}", "run 1s", "ask a get /x")
    assert len(stage.connections) == 1


@pytest.mark.parametrize("settings", SETTINGS, ids=str)
def test_a_session_that_is_too_short_for_the_network_holds_up_no_other_client(settings):
    """A probe takes 120 ms, and the short session of 400 ms trusts it for 100 ms."""
    stage = begin("run 1s", **LIMITS, **settings, delay=30 * MS)
    sid = followers_of(stage)[0]
    play(stage, f"client a {sid}", "ask a create /x", f"client b {sid} short")
    assert stage.clients["b"].server is None
    for _ in range(40):
        asked = stage.world.now
        play(stage, "ask a get /x")
        assert stage.world.now - asked < 70 * MS
    session = stage.clients["a"].session
    assert [each.session for each in stage.connections].count(session) == 1


@pytest.mark.parametrize("settings", SETTINGS[:2], ids=str)
def test_each_client_is_disconnected_by_its_own_timeout(settings):
    stage = begin("run 1s", **LIMITS, **settings)
    sid = followers_of(stage)[0]
    play(stage, f"client a {sid}", f"client b {sid} short", "ask a create /x", f"isolate {sid}")
    play(stage, "run 300ms")
    assert stage.clients["b"].server is None
    asked = stage.world.now
    play(stage, "ask a get /x")
    assert stage.world.now - asked < 10 * MS
    play(stage, "run 1800ms")
    assert stage.clients["a"].server == sid
    play(stage, "run 400ms")
    assert stage.clients["a"].server is None
