"""JSON with too many values is refused or left out.  Long texts are no reason for that."""

import json

import pytest

from tests.catalog.trees import Tree
from zkpy.catalog import instances
from zkpy.catalog.changes import Planner
from zkpy.catalog.definitions import (
    CHECKS_MAX,
    NAME_MAX,
    OUTPUT_MAX,
    Check,
    Service,
    parse_service,
    read_json,
)
from zkpy.catalog.errors import Refusal
from zkpy.catalog.model import Catalog
from zkpy.catalog.sizes import VALUES_MAX, has_too_many


@pytest.mark.parametrize("value", [1, "", ',[{"', "\\", '\\",'])
@pytest.mark.parametrize("count", [VALUES_MAX, VALUES_MAX + 1, 5 * VALUES_MAX])
def test_values_are_counted_whatever_their_texts_say(value, count):
    for plain in ([value] * count, {f"{number},": value for number in range(count)}):
        assert has_too_many(json.dumps(plain).encode()) is (count > VALUES_MAX)


def test_a_request_with_too_many_is_refused():
    with pytest.raises(Refusal, match="more than 4,000 JSON values") as refused:
        read_json(json.dumps({"Name": "web", "Tags": ["a"] * VALUES_MAX}).encode())
    assert refused.value.status == 413


def register(tags):
    output = ('{"a":[1,2]},' * OUTPUT_MAX)[:OUTPUT_MAX]
    checks = tuple(Check(f"{at}", "", "tcp", output=output) for at in range(CHECKS_MAX))
    meta = {f"{at}": "x" * 512 for at in range(64)}
    service = Service("web", "a", "10.0.0.5", 80, ["tag"] * tags, meta, checks=checks)
    tree, catalog = Tree(), Catalog("/services")
    tree.carry_out(Planner(tree.data, catalog, service, has_user=False).change(None, service))
    assert [entry.service for entry in catalog.entries(tree.data, "web")] == [service]


def test_a_large_registration_is_read_again_or_not_stored():
    register(tags=2500)
    with pytest.raises(Refusal, match="remove tags, metadata or checks"):
        register(tags=3000)


def test_an_instance_with_too_many_is_left_out_with_a_warning():
    tree, warnings = Tree(), []
    catalog = Catalog("/services", warn=warnings.append)
    many, tags = dict.fromkeys(map(str, range(VALUES_MAX)), ""), "a," * VALUES_MAX
    for id, metadata in (("a", many), ("b", {"tags": tags})):
        tree.create(f"/services/web/{id}", instances.encode("web", id, "h", 1, metadata, [], "", 1))
    (entry,) = catalog.entries(tree.data, "web")
    assert (entry.service.id, entry.service.tags) == ("b", [tags])
    assert [each.partition(",")[0] for each in warnings] == [
        "the catalog leaves out /services/web/a"
    ]


def test_an_address_is_not_longer_than_a_name():
    with pytest.raises(Refusal, match="Address must be"):
        parse_service({"Name": "web", "Address": "a" * (NAME_MAX + 1)}, "10.0.0.9")
