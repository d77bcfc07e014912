"""Whole ensembles under random faults; `--seed N` starts with another seed."""

import pytest

from zkpy.simulator import swarm
from zkpy.simulator.simulation import Choice, Simulation, draw_plan, run_seed
from zkpy.simulator.world import MS

SHORT = 4
"""Virtual seconds under faults."""


@pytest.mark.parametrize("number", range(10))
def test_a_single_server_under_random_faults_breaks_no_rule(number, seed):
    run(1000 * seed + number, Choice(members=1, observers=0, seconds=SHORT))


@pytest.mark.parametrize("number", range(16))
def test_ensembles_under_random_faults_break_no_rule(number, seed):
    run(1000 * seed + number, Choice(seconds=SHORT))


@pytest.mark.parametrize("number", range(8))
def test_ensembles_whose_members_change_under_random_faults_break_no_rule(number, seed):
    run(1000 * seed + number, Choice(reconfig=True, seconds=SHORT))


@pytest.mark.parametrize("number", range(8))
def test_leaders_named_at_random_break_no_rule(number, seed):
    """Elections are only hints, so safety must not depend on them."""
    run(1000 * seed + number, Choice(oracle=True, seconds=SHORT))


def test_a_long_pause_of_the_oracle_is_no_violation(monkeypatch):
    """The members cannot have a leader before the oracle names one."""
    monkeypatch.setattr(swarm, "exponential", lambda rng, mean: 1000 * mean)
    result = run(1, Choice(members=3, oracle=True, faults=False, seconds=1))
    assert result.elections == 1


def test_without_faults_there_is_one_election_and_no_expiry():
    for seed in range(1, 4):
        result = run(seed, Choice(members=3, observers=1, faults=False, seconds=10))
        assert result.elections == 1
        assert result.faults == {}


def test_in_some_seeds_two_leaders_serve_at_once():
    """Without such seeds, the mutants `1675` and `amnesia` are hardly ever found."""
    choice = Choice(members=3, observers=0, seconds=SHORT)
    plans = (draw_plan(seed, choice) for seed in range(1, 50))
    assert any(has_two_leaders(plan) for plan in plans if "two leaders" in plan.faults.intervals)


def has_two_leaders(plan):
    simulation, counts = Simulation(plan), set()

    def count_leaders():
        zabs = {member.sid: member.replica.zab for member in simulation.ensemble.alive}
        counts.add(sum(zab.serving and zab.leader == sid for sid, zab in zabs.items()))
        simulation.world.after(10 * MS, count_leaders)

    simulation.world.after(10 * MS, count_leaders)
    simulation.run()
    return 2 in counts


def run(seed, choice):
    result, _ = run_seed(seed, choice)
    assert result.violation is None, f"seed {seed}: {result.text}"
    return result


def test_a_result_reports_its_figures():
    result, simulation = run_seed(1, Choice(members=3, seconds=SHORT))
    assert result.summary.commits == len(simulation.invariants.commits) > 10
    assert result.virtual > SHORT * 1_000_000
    assert result.events > 1000
