"""The catalog knows the memory that it takes."""

import tracemalloc

import pytest

from tests.consul.catalog.test_model import instance
from tests.consul.trees import Tree, shown, view_of
from zkpy.base.steps import finish
from zkpy.consul.catalog import definitions, queries
from zkpy.consul.catalog.definitions import Check, Service
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.query import parse_query
from zkpy.state.registration_paths import record_path

COUNT = 200


def register(tree, number, name="web", **fields):
    service = Service(name, f"web-{number}", f"10.0.0.{number}", 80, owner="10.0.0.1", **fields)
    tree.create(record_path(name, service.key), definitions.encode(service))
    tree.create(f"/services/{name}/{service.key}", instance(name, service.key))


SHAPES = {
    "plain": register,
    "tags": lambda tree, n: register(tree, n, tags=[f"s{n + each}" for each in range(200)]),
    "meta": lambda tree, n: register(tree, n, meta={f"k{k}": f"v{n}" for k in range(30)}),
    "checks": lambda tree, n: register(
        tree, n, checks=tuple(Check(f"c{n}-{k}", "alive", "ttl", ttl_ms=9) for k in range(8))
    ),
    "names": lambda tree, n: register(tree, n, name=f"a.b{n}.c{n}.d{n}"),
    "foreign": lambda tree, n: tree.create(f"/services/web/{n}", instance("web", f"{n}", a="b")),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_the_size_is_near_the_memory_that_the_catalog_takes(shape):
    tree, catalog = Tree(), Catalog("/services")
    for number in range(COUNT):
        SHAPES[shape](tree, number)
    tracemalloc.start()
    try:
        finish(catalog.load(tree.data))
        memory = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.8 < catalog.size / memory < 1.5


def test_the_size_falls_with_what_has_gone_even_without_an_event():
    tree, catalog = Tree(), Catalog("/services")
    tree.create("/services/web")
    finish(catalog.load(tree.data))
    before = catalog.size
    SHAPES["foreign"](tree, 1)
    assert shown(tree, catalog, "web") and catalog.size > before
    tree.delete("/services/web/1")
    finish(catalog.load(tree.data))
    assert catalog.size == before


def test_the_json_that_is_kept_has_a_limit():
    tree, catalog = Tree(), Catalog("/services", json_bytes=10_000)
    for number in range(50):
        register(tree, number)
    answer = finish(queries.health(parse_query(""), view_of(tree, catalog), "web"))
    kept = sum(len(each) for entry in catalog.instances("web") for each in entry.encoded.values())
    assert 0 < kept <= 10_000 < answer.response.size
