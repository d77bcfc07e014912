"""A service looks the same to the catalog and to `recipes.registry`."""

import json

import pytest

from zkpy.consul.catalog import instances
from zkpy.formats.departures import decode_departed
from zkpy.formats.instances import DUBBO, SPRING
from zkpy.recipes.registry import instance as recipe
from zkpy.state import registration_paths

WHOLE = {
    "name": "orders",
    "id": "a",
    "address": "10.0.0.5",
    "port": None,
    "sslPort": 443,
    "payload": {"@class": SPRING, "metadata": {"zone": "x", "instance_status": "UP", "n": 1}},
    "unknown": 7,
}


@pytest.mark.parametrize(
    ("changes", "in_service"),
    [
        ({}, True),
        ({"enabled": False}, False),
        ({"payload": {"metadata": {"instance_status": "DOWN"}}}, False),
        ({"payload": {"metadata": {"enabled": "False"}}}, False),
        ({"payload": {"@class": DUBBO, "metadata": {"disabled": "true"}}}, False),
        ({"payload": None, "address": None}, True),
    ],
)
def test_both_read_the_same(changes, in_service):
    data = json.dumps(WHOLE | changes).encode()
    ours, theirs = instances.decode(data, "a"), recipe.decode(data, "a")
    assert (ours.address, ours.port) == (theirs.address or "", theirs.ssl_port)
    assert ours.metadata == theirs.metadata
    assert ours.is_in_service is theirs.is_in_service is in_service


@pytest.mark.parametrize(
    "changes",
    [
        *({"name": name} for name in (None, 1, "", "..", "a//b")),
        *({"port": port} for port in (True, -1, 70_000, 1.5, "80")),
        *({"uriSpec": {"parts": parts}} for parts in (None, [{}], [{"value": 1}])),
        {"uriSpec": {"parts": [{"value": "x", "variable": 1}]}},
        *({"id": None}, {"address": 1}, {"registrationTimeUTC": None}),
        *({"serviceType": []}, {"enabled": None}),
    ],
)
def test_both_refuse_wrong_fields(changes):
    data = json.dumps(WHOLE | changes).encode()
    assert instances.decode(data, "a") is read_by_recipe(data) is None


def read_by_recipe(data):
    try:
        return recipe.decode(data, "a")
    except recipe.FormatError:
        return None


def test_both_refuse_what_is_no_json():
    for data in (b"", None, b"[]", b"\xff", b"[" * 100_000):
        assert instances.decode(data, "a") is read_by_recipe(data) is None


def test_recipes_read_what_the_catalog_writes():
    data = instances.encode("web", "a", "10.0.0.5", 80, {"zone": "x"}, ["v2", "a,b"], "", 5)
    found = recipe.decode(data, "a")
    assert (found.url, found.metadata["zone"], found.registered_at) == (
        "http://10.0.0.5:80",
        "x",
        5,
    )
    assert recipe.encode(found) == data
    assert instances.decode(data, "a").tags == ["v2", "a,b", "zone=x"]


def test_recipes_learn_which_instances_left_on_purpose():
    assert registration_paths.departures_path("/services", "web") == recipe.departures_of(
        "/services/web"
    )
    data = None
    for czxid in range(250):
        data = instances.add_departure(data, czxid)
    assert decode_departed(data) == [str(czxid) for czxid in range(50, 250)]


def test_a_payload_has_the_class_of_the_services_others():
    for form, metadata, wanted in (
        ("", {}, None),
        ("", {"a": "b"}, SPRING),
        (DUBBO, {}, DUBBO),
    ):
        data = instances.encode("web", "a", "h", 80, metadata, [], form, 5)
        payload = json.loads(data)["payload"]
        assert (payload and payload["@class"]) == wanted
