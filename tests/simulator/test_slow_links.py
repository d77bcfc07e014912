"""Members with the usual settings, on links with delay and little bandwidth."""

import random
import statistics

import attrs
import pytest

from tests.simulator.stages import begin, leader_of, play, run, settle
from tests.simulator.test_failover import USUAL, epoch_of, time_to_replace
from tests.simulator.test_kept_clients import connections_of
from zkpy.replica.status import status_of
from zkpy.simulator.simulation import Choice, Simulation, draw_plan, run_seed
from zkpy.simulator.world import MS, SECOND, exponential
from zkpy.zab.member import ZabOptions
from zkpy.zab.quorum import VoterSet
from zkpy.zab.zab import Zab

MBIT = 125_000
"""In bytes."""
DEFAULTS = ZabOptions(VoterSet.of([1]))
SETTINGS = {
    **USUAL,
    "keeps_clients": 1,
    "batches": 1,
    "frame_bytes": DEFAULTS.frame_bytes_max,
    "inflight_bytes": DEFAULTS.inflight_bytes_max,
    "window_bytes": DEFAULTS.window_bytes_max,
    "snap_entries": 100_000,
}
FOLLOWER, LEADER, OBSERVER = 1, 3, 4


def begin_apart(round_trip_ms, **changes):
    stage = begin("run 2s", delay=round_trip_ms * MS // 2, **SETTINGS | changes)
    assert leader_of(stage).sid == LEADER
    play(stage, f"client w {LEADER}", "ask w create /x")
    return stage


def send_write(stage, name, size):
    play(stage, f"send {name} set /x {'v' * size}")
    return connections_of(stage, name)[-1].ops[-1]


def time_until(stage, holds):
    begun = stage.world.now
    assert stage.world.run_until(begun + 60 * SECOND, stop=holds)
    return stage.world.now - begun


@pytest.mark.parametrize(("server", "crossings"), [(LEADER, 1), (FOLLOWER, 2)])
def test_a_large_write_takes_the_time_of_its_bytes_and_causes_no_election(server, crossings):
    stage = begin_apart(30)
    play(stage, "kill 2", f"client a {server}")
    stage.ensemble.limit_bandwidth(2 * MBIT)
    write = send_write(stage, "a", 1_000_000)
    assert time_until(stage, lambda: write.is_known) < crossings * 4200 * MS
    assert epoch_of(stage) == 1 and len(connections_of(stage, "a")) == 1
    assert not any(member.replica.zab.counts.doubts for member in stage.ensemble.alive)


@pytest.mark.patches
def test_a_seed_with_slow_links_finds_members_that_hear_only_whole_messages(monkeypatch):
    choice = Choice(members=3, observers=0, faults=False, seconds=1)
    seed = next(seed for seed in range(1, 100) if draw_plan(seed, choice).bandwidth)
    assert run_seed(seed, choice)[0].violation is None
    monkeypatch.setattr(Zab, "hear_bytes", lambda zab, sid, now: None)
    assert run_seed(seed, choice)[0].violation.rule == "A16"


def test_a_slow_sync_from_before_the_slow_links_is_no_violation():
    """The leader resigns because of its disk, and not because of the large write."""
    plan = draw_plan(1, Choice(members=3, observers=0, faults=False, reconfig=False, seconds=1))
    setup = attrs.evolve(plan.setup, tick_ms=100, sync_ticks=2, fsync=1000, steady=True)
    simulation = Simulation(attrs.evolve(plan, setup=setup))
    simulation._found()
    leader = simulation.ensemble.leader()
    leader.slow_disk = 1000
    for client in (*simulation.clients, simulation._probe):
        client.stop()
    simulation.world.run_until(simulation.world.now + 50 * MS)
    assert leader.replica.zab.log.saved < leader.replica.zab.log.last
    simulation._write_over_slow_links()


def test_arriving_bytes_confirm_neither_the_leadership_nor_a_session():
    stage = begin_apart(30)
    play(stage, f"client a {FOLLOWER} short")
    stage.ensemble.limit_bandwidth(MBIT)
    send_write(stage, "w", 1_000_000)
    run(stage, 200 * MS)
    zab = leader_of(stage).replica.zab
    confirmed = zab.confirmed
    run(stage, 3 * SECOND)
    assert zab.serving and zab.confirmed == confirmed
    assert stage.clients["a"].server is None


def test_a_leader_that_falls_silent_within_a_message_is_replaced_as_quickly():
    stage = begin_apart(1)
    stage.ensemble.limit_bandwidth(MBIT)
    send_write(stage, "w", 1_000_000)
    run(stage, 3 * SECOND)
    assert time_to_replace(stage, "power leader") < 1500 * MS


@pytest.mark.parametrize(("server", "crossings"), [(LEADER, 1), (OBSERVER, 2)])
def test_a_burst_of_writes_does_not_cut_off_a_far_member(server, crossings):
    stage = begin_apart(40, observers=1, tick_ms=500, sync_ticks=20)  # sessions last 10 s
    play(stage, f"client a {server}", f"client reader {OBSERVER}")
    stage.ensemble.limit_bandwidth(10 * MBIT, of=OBSERVER)
    for _ in range(100):
        send_write(stage, "a", 50_000)
        run(stage, MS)
    end = stage.world.now + crossings * 4200 * MS
    while stage.world.now < end:
        play(stage, "send reader exists /x", "run 100ms")
        assert connections_of(stage, "reader")[0].ops[-1].is_known
    assert play(stage, "ask reader get /x")[-1].endswith("version 100")


@pytest.mark.parametrize("readers", [0, 1])
@pytest.mark.parametrize("server", [FOLLOWER, LEADER])
def test_a_long_session_stays_connected_through_a_short_outage(server, readers):
    """After an outage of four seconds, TCP delivers again in the seventh."""
    stage = begin_apart(2, readers=readers)
    play(stage, f"client a {server}", f"isolate {server}", "run 6500ms", "heal", "run 3s")
    assert "version" in play(stage, "ask a set /x 1")[-1]
    assert len(connections_of(stage, "a")) == 1


@pytest.mark.parametrize("server", [FOLLOWER, LEADER])
def test_a_long_outage_disconnects_a_long_session_at_about_synclimit(server):
    stage = begin_apart(2)
    play(stage, f"client a {server}", f"isolate {server}")
    assert 9 * SECOND < time_until(stage, lambda: stage.clients["a"].server is None) < 11.5 * SECOND


@pytest.mark.parametrize("failover_ms", [0, 1200])
def test_a_slow_disk_does_not_count_as_a_slow_link(failover_ms):
    """The follower returns during writes of 1 MB a second, and each of its syncs takes a second."""
    stage = begin_apart(1, failover_ms=failover_ms, fsync=MS)
    play(stage, f"kill {FOLLOWER}", f"boot {FOLLOWER}")
    follower = stage.ensemble.members[FOLLOWER]
    follower.slow_disk = 1000
    for _ in range(60):
        send_write(stage, "w", 50_000)
        run(stage, 50 * MS)
    assert follower.replica.serving
    assert follower.replica.zxid == leader_of(stage).replica.zxid


def begin_snapshot(round_trip_ms, bandwidth):
    """The follower has lost its disk, and fetches 2 MB in 100 chunks."""
    stage = begin_apart(round_trip_ms, window_bytes=200_000, snapshot_slice_nodes=1)
    play(stage, f"kill {FOLLOWER}", f"wipe {FOLLOWER}")
    for number in range(100):
        play(stage, f"send w create /n{number} {'v' * 20_000}", "run 20ms")
    stage.ensemble.limit_bandwidth(bandwidth, of=FOLLOWER)
    play(stage, "run 1s", f"boot {FOLLOWER}")
    replica = stage.ensemble.members[FOLLOWER].replica
    time_until(stage, lambda: replica.transfers.incoming)
    return stage, replica


def lines_about_snapshots(stage, replica):
    return [line for line in stage.ensemble.members[replica.zab.me].log if "snapshot" in line]


def test_a_snapshot_fills_a_long_link():
    stage, replica = begin_snapshot(150, 16 * MBIT)
    assert time_until(stage, lambda: not replica.transfers.incoming) < 1100 * MS


def test_both_sides_report_a_snapshot():
    stage, replica = begin_snapshot(2, 2 * MBIT)
    fetching = "fetching a snapshot of the data from server 3"
    run(stage, 4 * SECOND)
    assert status_of(replica).why_idle == f"this server is {fetching}: 1.0 MB in 4.0 s so far"
    settle(stage)
    assert status_of(replica).why_idle is None
    titles = {replica: fetching, leader_of(stage).replica: "sending a snapshot to server 1"}
    for side, title in titles.items():
        begun, progress, end = lines_about_snapshots(stage, side)
        assert begun == title
        assert progress.startswith(f"{title}: 1.") and progress.endswith("so far")
        assert end.startswith(f"finished {title}: 2.0 MB in 8.")


def test_both_sides_report_a_snapshot_that_breaks_off():
    stage, replica = begin_snapshot(2, 2 * MBIT)
    play(stage, f"isolate {FOLLOWER}", "run 12s")
    for side in (replica, leader_of(stage).replica):
        assert lines_about_snapshots(stage, side)[-1].startswith("gave up")


def test_a_member_serves_only_when_it_has_the_writes_made_during_its_snapshot():
    stage, replica = begin_snapshot(2, 4 * MBIT)
    for _ in range(30):
        send_write(stage, "w", 50_000)
        run(stage, 10 * MS)
    time_until(stage, lambda: not replica.transfers.incoming)
    assert "fetching the latest writes" in status_of(replica).why_idle
    time_until(stage, lambda: replica.serving)
    assert replica.zxid == leader_of(stage).replica.zxid


@pytest.mark.parametrize("round_trip_ms", [1, 2])
def test_across_zones_a_write_takes_a_round_trip_and_a_sync(round_trip_ms):
    stage, rng = begin_apart(round_trip_ms, fsync=500), random.Random(1)
    writes = []
    for _ in range(200):
        writes.append(send_write(stage, "w", 10))
        run(stage, exponential(rng, 2 * MS))
    run(stage, 20 * MS)
    round_trip = round_trip_ms * MS
    at_client = statistics.median(write.returned - write.invoked for write in writes)
    assert at_client - round_trip < 1.1 * (round_trip + 500)
