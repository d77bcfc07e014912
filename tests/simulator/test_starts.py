"""Servers that start in any order, with any data, are one ensemble; `--seed N` draws others."""

import pytest

from tests.simulator.starts import KINDS, StartsRun, run_starts
from zkpy.start import markers, restored, start_plan
from zkpy.zab.founding import Founding


@pytest.mark.parametrize("number", range(24))
def test_one_history_comes_of_any_order_of_starts(number, seed):
    assert run_starts(1000 * seed + number) == ""


@pytest.mark.parametrize("number", [14, 46, 613, 1946])
def test_a_founding_that_crashes_have_interrupted_is_completed(number):
    assert run_starts(number) == ""


def seeds_of(kind, holders=1):
    stories = ((seed, StartsRun(seed).story) for seed in range(1000))
    return (seed for seed, each in stories if each.kind == kind and len(each.holders) >= holders)


@pytest.mark.parametrize("kind", KINDS)
def test_each_story_is_told(kind):
    assert run_starts(next(seeds_of(kind, 0))) == ""


def finds_two_histories(seeds):
    return any("acknowledged in two histories" in run_starts(seed) for seed in seeds)


@pytest.mark.patches
def test_restored_members_that_each_serve_alone_are_noticed(monkeypatch):
    """Earlier releases made a seed of each restored directory."""
    monkeypatch.setattr(restored, "_is_seed", lambda directory: True)
    assert finds_two_histories(seeds_of("restored", 2))


@pytest.mark.patches
@pytest.mark.slow
def test_seeds_that_serve_before_a_majority_has_joined_are_noticed(monkeypatch):
    """In earlier releases, it was enough that a majority had answered."""
    monkeypatch.setattr(Founding, "is_only_ensemble", lambda self, full: True)
    assert finds_two_histories(seeds_of("grown"))


@pytest.mark.patches
@pytest.mark.slow
def test_a_flag_that_forces_a_new_cluster_at_each_start_is_noticed(monkeypatch):
    honest = start_plan.add_marker_changes

    def forget_the_force(facts, plan):
        plan = honest(facts, plan)
        plan.markers[markers.FORCED] = None
        return plan

    monkeypatch.setattr(start_plan, "add_marker_changes", forget_the_force)
    assert finds_two_histories(seeds_of("recovered"))
