"""No module of the source imports itself by way of others, and no package does."""

from graphlib import CycleError, TopologicalSorter

import pytest

from tests.test_architecture import MODULES, imports_of, is_within

FOR_ANNOTATIONS = ("zkpy.recipes.calls.observer", "zkpy.recipes.calls.call")
"""The one exception: a call tells its observers, whose signatures name the type of the call."""


def find_cycle(graph):
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return error.args[1][::-1]
    return None


def graph_of(unit):
    """Which unit imports which.  A package's `__init__` may import its own modules."""
    graph = {}
    for module in MODULES:
        for _, name in imports_of(module):
            if (module.name, name) == FOR_ANNOTATIONS:
                continue
            is_own = module.is_package and is_within(name, module.name)
            if name.startswith("zkpy.") and not is_own and unit(name) != unit(module.name):
                graph.setdefault(unit(module.name), set()).add(unit(name))
    return graph


@pytest.mark.parametrize(
    "unit", [str, lambda name: ".".join(name.split(".")[:2])], ids=["modules", "packages"]
)
def test_imports_have_no_cycle(unit):
    assert find_cycle(graph_of(unit)) is None


def test_a_cycle_is_found():
    assert find_cycle({"a": {"b"}, "b": {"a"}}) in (["a", "b", "a"], ["b", "a", "b"])
