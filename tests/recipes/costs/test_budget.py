"""Each operation costs exactly what `budget.md` says."""

import gc
from pathlib import Path

import pytest

from tests.recipes.costs.operations import OPERATIONS
from tests.recipes.costs.stage import Stage, simulate_all_recipes
from tests.recipes.life_cycle import RECIPES
from tests.recipes.simulated import conftest as simulated

BUDGET = Path(__file__).with_name("budget.md")
RULE = "| --- | --- | --- | --- | --- |\n"
WRAPPERS = ("zkpy.recipes.aio", "zkpy.recipes.calls")
"""The classes of these modules send no requests of their own."""
clock = simulated.clock


def read_budget():
    """The text above the rows, and the rows by their operations."""
    head, rows = BUDGET.read_text().split(RULE)
    return head + RULE, {row.split("|")[1].strip(): row for row in rows.splitlines()}


def measure(clock, prepare, callers):
    if prepare is None:
        return "-"
    stage = Stage(clock, callers)
    gc.disable()  # An object that is collected leaves its helper znode to the next one.
    try:
        cost = stage.measure(prepare)
    finally:
        gc.enable()
    stage.close()
    return str(cost)


@pytest.mark.parametrize("name", OPERATIONS)
def test_an_operation_costs_what_the_budget_says(name, clock, monkeypatch, rewrite):
    simulate_all_recipes(clock, monkeypatch)
    libraries = OPERATIONS[name].with_zkpy, OPERATIONS[name].with_kazoo
    cells = [measure(clock, prepare, callers) for prepare in libraries for callers in (1, 16)]
    measured = f"| {name} | {' | '.join(cells)} |"
    head, rows = read_budget()
    if rewrite:
        rows[name] = measured
        BUDGET.write_text(head + "".join(f"{rows[key]}\n" for key in OPERATIONS if key in rows))
    assert measured == rows.get(name), "if the new cost is intended, run this test with --rewrite"


def test_every_recipe_has_a_row():
    covered = {recipe for operation in OPERATIONS.values() for recipe in operation.classes}
    assert covered == {recipe for recipe in RECIPES if not recipe.__module__.startswith(WRAPPERS)}
    assert list(read_budget()[1]) == list(OPERATIONS)
