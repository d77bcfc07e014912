"""Bodies of registrations."""

import pytest

from zkpy.consul.catalog import definitions
from zkpy.consul.catalog.definitions import parse_check, parse_service, read_json
from zkpy.consul.durations import parse_ms, show_ms
from zkpy.consul.errors import Refusal


def test_names_are_read_in_any_case_and_with_underscores():
    service = parse_service(
        {
            "name": "web",
            "id": "a",
            "TaggedAddresses": {"lan": {"address": "h", "port": 1}},
            "enable_tag_override": True,
            "Check": {"ttl": "10s", "deregister_critical_service_after": "5m"},
        },
        "10.0.0.9",
    )
    assert (service.id, service.address, service.enable_tag_override) == ("a", "10.0.0.9", True)
    assert service.tagged_addresses == {"lan": {"Address": "h", "Port": 1}}
    (check,) = service.checks
    assert (check.id, check.ttl_ms, check.deregister_ms) == ("service:a", 10_000, 300_000)


def test_an_address_loses_the_brackets_of_a_url():
    assert parse_service({"Name": "web", "Address": "[::1]"}, "").address == "::1"


def test_a_ttl_of_nothing_beside_another_check_is_none():
    assert parse_check({"TTL": "0s", "TCP": "h:1", "Interval": "1s"}, "a").kind == "tcp"


def test_several_checks_are_numbered():
    service = parse_service({"Name": "web", "Checks": [{"TTL": "1s"}, {"TTL": "2s"}]}, "")
    assert [check.id for check in service.checks] == ["service:web:1", "service:web:2"]


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ([], "must be a JSON object"),
        ({}, "Missing service name"),
        ({"Name": "a/../b"}, "cannot be a service name"),
        ({"Name": "a\0"}, "cannot be a service name"),
        ({"Name": "web", "Port": "80"}, "Port must be a whole number"),
        ({"Name": "web", "Port": 70_000}, "from 0 to 65535"),
        ({"Name": "web", "Port": True}, "Port must be a whole number"),
        ({"Name": "web", "Tags": "v2"}, "Tags must be a list"),
        ({"Name": "web", "Meta": {"a": 1}}, "Meta must be an object of texts"),
        ({"Name": "web", "Check": {"Args": ["/bin/true"], "Interval": "1s"}}, "scripts"),
        ({"Name": "web", "Check": {"TTL": "soon"}}, "is not a duration"),
        ({"Name": "web", "Check": {"HTTP": "http://h/"}}, "Interval"),
        ({"Name": "web", "Check": {"TTL": "1s", "TCP": "h:1"}}, "one of TTL, HTTP, TCP and GRPC"),
        ({"Name": "web", "Check": {"TTL": "0s"}}, "TTL must be > 0"),
        ({"Name": "web", "Address": "0.0.0.0"}, "Invalid service address"),
        ({"Name": "web", "Address": "[::]"}, "Invalid service address"),
        ({"Name": "web", "Check": {"TTL": "1s", "Status": "fine"}}, "passing, warning or critical"),
        ({"Name": "web", "Connect": {"SidecarService": {}}}, "no service mesh"),
        ({"Name": "web", "Checks": [{"TTL": "1s"}] * 65}, "may have 64"),
    ],
)
def test_a_refusal_names_the_field(body, text):
    with pytest.raises(Refusal) as refusal:
        parse_service(body, "")
    assert (refusal.value.status, text in refusal.value.text) == (400, True)


def test_a_body_that_is_no_json_is_refused():
    for body in (b"", b"{", b"[" * 100_000, rb'["\ud800"]', rb'["\uD800"]', b'["\xed\xa0\x80"]'):
        with pytest.raises(Refusal):
            read_json(body)


def test_a_registration_survives_its_znode():
    service = parse_service(
        {"Name": "web", "Tags": ["a"], "Checks": [{"TTL": "1s"}, {"TCP": "h:1", "Interval": "1s"}]},
        "h",
    )
    path = "/zkpy/catalog/web/web"
    assert definitions.decode(definitions.encode(service), path) == service
    newer = definitions.encode(service).replace(b'{"name"', b'{"later":1,"name"', 1)
    assert definitions.decode(newer, path) == service


@pytest.mark.parametrize(
    "data",
    [
        None,
        b"",
        b"[]",
        b'{"name":"web"}',
        b'{"checks":7}',
        b'{"name":7,"id":"web"}',
        b'{"name":"other","id":"web"}',
        b'{"name":"web","id":"web","tags":7}',
        b'{"name":"web","id":"web","tags":[7]}',
        b'{"name":"web","id":"web","weights":{}}',
        b'{"name":"web","id":"web","maintenance":7}',
        b'{"name":"web","id":"web","checks":[{"id":"a","name":"a","kind":"ttl","ttl_ms":"7"}]}',
        rb'{"name":"\ud800","id":"web"}',
    ],
)
def test_a_znode_with_something_else_is_no_registration(data):
    assert definitions.decode(data, "/zkpy/catalog/web/web") is None


def test_a_ttl_below_a_millisecond_is_one():
    assert parse_check({"TTL": "1us"}, "a").ttl_ms == 1


@pytest.mark.parametrize(
    ("text", "ms"),
    [
        ("10s", 10_000),
        ("1m30s", 90_000),
        ("1.5s", 1500),
        ("100ms", 100),
        ("1h", 3_600_000),
        (10**9, 1000),
    ],
)
def test_durations(text, ms):
    assert parse_ms(text) == ms


def test_durations_are_shown_as_consul_does():
    assert [show_ms(ms) for ms in (0, 100, 10_000, 90_500, 3_600_000)] == [
        *("0s", "100ms", "10s", "1m30.5s", "1h0m0s")
    ]
