"""No step of a server takes the product of two sizes.  The tests count lines and read no clock."""

import pytest

from tests.bench import costs, products, steps
from tests.bench.metered import METER
from zkpy.admin.commands import COMMANDS, WITHOUT_WORD
from zkpy.base.compiled import COMPILED
from zkpy.console.key_requests import ON_CONSUL, ON_ETCD
from zkpy.consul.catalog import dns
from zkpy.consul.routes import ROUTES
from zkpy.etcd.methods import METHODS
from zkpy.replica.leader import prepare
from zkpy.replica.zookeeper.optable import OPS
from zkpy.server import step_runner
from zkpy.server.admin.console import ON_TREE
from zkpy.wire.codes import OpCode

GROWTH_MAX = 2.5
"""If both sizes are doubled, a sum grows by 2 and a product by 4."""
LINES_FREE = 15_000
"""A step of fewer lines is not compared: it may be a timer's."""
OPCODES = [*OPS, *prepare._PREPARE, *prepare._PREPARE_IN_MULTI]
REQUESTS = {
    "ZOOKEEPER": [OpCode(each).name for each in OPCODES],
    "ETCD": [each.name.rpartition("/")[2] for each in METHODS],
    "CONSUL": [each.name for each in ROUTES],
    "DNS": dns._KINDS,
    "ADMIN": [each.name for each in (*COMMANDS, *WITHOUT_WORD)],
    "CONSOLE": [
        *ON_TREE,
        *[f"etcd/{each}" for each in ON_ETCD],
        *[f"consul/{each}" for each in ON_CONSUL],
    ],
}


@pytest.mark.parametrize("table", REQUESTS)
def test_each_request_has_a_row_and_two_sizes_have_a_scene(table):
    rows = getattr(costs, table)
    assert sorted(name for row in rows for name in row[0].split()) == sorted({*REQUESTS[table]})
    known = {scene.__name__ for scene, *_ in steps.ORDINARY + steps.LARGEST}
    for names, sizes, scenes in rows:
        assert scenes or "," not in sizes, names
        assert {*scenes.split()} <= known


def count_lines(scene, sizes):
    counts = {}

    def measure(what, act, weighs=False):
        counts[what] = METER.measure(act)[0]

    products.play(scene, sizes, measure)
    return counts


@pytest.mark.skipif(COMPILED, reason="compiled code has no lines to count")
@pytest.mark.parametrize(
    "scene",
    [scene for scene, row in products.SCENES.items() if row.small],
    ids=lambda scene: scene.__name__,
)
def test_the_longest_step_grows_no_faster_than_the_sum_of_two_sizes(scene, monkeypatch):
    monkeypatch.setattr(METER, "counts_lines", True)
    monkeypatch.setattr(step_runner, "SLICE_NS", 1)  # each step is a callback of its own
    sizes = products.SCENES[scene].small
    small, large = count_lines(scene, sizes), count_lines(scene, [2 * each for each in sizes])
    assert all(small.values())
    grown = {
        what: (small[what], lines)
        for what, lines in large.items()
        if lines > max(LINES_FREE, GROWTH_MAX * small[what])
    }
    assert not grown
