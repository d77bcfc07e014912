"""Answers to Consul's read requests."""

import json
from types import SimpleNamespace

import attrs
import pytest

from tests.consul.catalog.test_changes import BEAT, CALL, Scene
from tests.consul.catalog.test_model import instance
from tests.consul.trees import view_of
from zkpy.base.steps import finish
from zkpy.consul import answers
from zkpy.consul.catalog import queries
from zkpy.consul.catalog.view import View
from zkpy.consul.errors import Refusal
from zkpy.consul.query import parse_query
from zkpy.consul.routes import find_route


class Site(Scene):
    """`web` has a (over HTTP, passing) and b (ZooKeeper's client); `db` has c."""

    def __init__(self, *checks):
        super().__init__(*checks)
        self.tree.create("/services/web/b", instance("web", "b", 81, tags="v2"))
        self.tree.create("/services/db/c", instance("db", "c", 5432))

    def begin(self, target, machines=("10.0.0.5",)):
        path, _, parameters = target.partition("?")
        route, rest = find_route("GET", path if path[0] == "/" else f"/v1/{path}")
        handler = getattr(queries, route.name.removeprefix("catalog."))
        view = view_of(self.tree, self.catalog, (), machines)
        return handler(parse_query(parameters), view, rest)

    def get(self, target, **view):
        answer = finish(self.begin(target, **view))
        body = answer.response.body
        content = json.loads(body if isinstance(body, bytes) else b"".join(body))
        return SimpleNamespace(content=content, index=answer.version, status=answer.response.status)


@pytest.fixture
def site():
    site = Site(BEAT)
    site.catalog.note(site.tree.data, "/zkpy/catalog/web/a")
    site.beat()
    return site


def test_health_shows_node_service_and_checks(site):
    found = site.get("health/service/web").content
    assert [each["Service"]["ID"] for each in found] == ["a", "b"]
    assert found[0]["Node"]["Address"] == found[0]["Service"]["Address"] == "10.0.0.5"
    assert [each["CheckID"] for each in found[0]["Checks"]] == ["serfHealth", "beat"]


@pytest.mark.parametrize(
    ("query", "wanted"),
    [
        ("", ["a", "b"]),
        ("?passing", ["b"]),
        ("?passing=false", ["a", "b"]),
        ("?tag=V2", ["b"]),
        ("?tag=v2&tag=v3", []),
        ("?filter=Service.Port%20==%2081", ["b"]),
        ("?filter=Checks.Status==critical", ["a"]),
        ("?near=_agent&stale", ["a", "b"]),
        ("?node-meta=rack:1", []),
        ("?peer=other", []),
    ],
)
def test_a_query_selects_instances(site, query, wanted):
    site.beat(status="critical")
    found = site.get(f"health/service/web{query}").content
    assert [each["Service"]["ID"] for each in found] == wanted


def test_the_catalog_lists_services_with_their_tags(site):
    assert site.get("catalog/services").content == {"consul": [], "db": [], "web": ["v2"]}
    nodes = site.get("catalog/nodes").content
    assert [each["Node"] for each in nodes] == ["10.0.0.5", "zkpy"]
    assert {*site.get("catalog/node/10.0.0.5").content["Services"]} == {"a", "b", "c"}
    assert site.get("catalog/node/other").content is None


def test_the_agent_has_what_was_registered_over_http(site):
    assert [*site.get("agent/services").content] == ["a"]
    assert [*site.get("agent/checks").content] == ["beat"]
    assert site.get("agent/service/a").content["Port"] == 80
    assert site.get("agent/health/service/name/web").status == 200
    site.beat(status="critical")
    assert site.get("agent/health/service/id/a").status == 503
    other = {"machines": ("10.0.0.6",)}
    assert site.get("agent/services", **other).content == {}
    assert site.get("agent/service/a", **other).status == 200, "its id is unique"


def test_checks_are_listed_by_state(site):
    assert [each["ServiceID"] for each in site.get("health/state/any").content] == ["a", "", ""]
    assert site.get("health/state/critical").content == []
    assert [each["CheckID"] for each in site.get("health/checks/web").content] == ["beat"]
    assert [each["CheckID"] for each in site.get("health/node/zkpy").content] == ["serfHealth"]


def test_a_missing_service_has_an_empty_answer_that_can_be_waited_for(site):
    answer = site.get("health/service/none")
    assert answer.content == []
    assert answer.index > 0


@pytest.mark.parametrize(
    ("target", "status", "text"),
    [
        ("health/service/", 400, "Missing service name"),
        ("health/service/web?index=x", 400, "Invalid index"),
        ("health/service/web?wait=soon", 400, "Invalid wait time"),
        ("health/service/web?stale&consistent", 400, "conflicting"),
        ("health/service/web?passing=perhaps", 400, "Invalid value for ?passing"),
        ("health/service/web?filter=nonsense", 400, "expected an operator"),
        ("health/service/web?filter=Nonsense==1", 400, "is not valid"),
        ("health/service/web?ns=team", 400, "one namespace"),
        ("agent/service/none", 404, "unknown service ID"),
        ("agent/health/service/name", 400, "Missing service Name"),
        ("catalog/nodes?segment=alpha", 400, "one network segment"),
        ("agent/check/pass/a", 405, "method GET not allowed"),
        ("acl/token/self", 401, "ACL support disabled"),
        ("event/list", 501, "there is no gossip"),
        ("nonsense", 404, "no such page"),
    ],
)
def test_a_refusal_says_why(site, target, status, text):
    with pytest.raises(Refusal) as refusal:
        site.get(target)
    assert (refusal.value.status, text in refusal.value.text) == (status, True)


def test_a_long_poll_waits_as_long_as_consul_allows():
    assert parse_query("wait=2s").wait_ms == 2000
    assert parse_query("").wait_ms == 300_000
    assert parse_query("wait=1h").wait_ms == 600_000


@pytest.mark.parametrize(
    "target", ["catalog/service/db", "health/service/db?filter=Service.Port==1"]
)
def test_a_long_answer_pauses(site, target):
    for number in range(3 * answers.ITEMS_AT_ONCE):
        site.tree.create(f"/services/db/{number}", instance("db", str(number)))
    assert sum(1 for _ in site.begin(target)) >= 3


@pytest.mark.parametrize(
    "target",
    ["catalog/node/10.0.0.5", "health/node/10.0.0.5", "health/state/critical", "agent/services"],
)
def test_a_small_answer_looks_at_no_instance_of_other_nodes(site, target, monkeypatch):
    for number in range(50):
        data = instance(f"s{number}", "a").replace(b"10.0.0.5", b"10.0.1.%d" % number)
        site.tree.create(f"/services/s{number}/a", data)
    looked = []
    monkeypatch.setattr(View, "may_read", lambda view, path: looked.append(path) or True)
    site.get(target)
    assert not [path for path in looked if path.startswith("/services/s")]


def test_nodes_are_in_order(site):
    for last in "739":
        data = instance("db", f"d{9 - int(last)}").replace(b"0.0.5", b"0.0." + last.encode())
        site.tree.create(f"/services/db/d{9 - int(last)}", data)
    nodes = [each["Node"] for each in site.get("catalog/nodes").content]
    assert nodes == ["10.0.0.3", "10.0.0.5", "10.0.0.7", "10.0.0.9", "zkpy"]


def test_secrets_of_a_check_are_not_shown():
    call = attrs.evolve(CALL, header={"Authorization": ["secret"]}, body="secret")
    assert "secret" not in str(Site(call).get("health/service/web").content)


def test_targets_have_consuls_labels_and_stay_when_they_are_critical(site):
    site.beat(status="critical")
    found = site.get("/targets?service=web").content
    assert [each["targets"] for each in found] == [["10.0.0.5:80"], ["10.0.0.5:81"]]
    assert found[0]["labels"] == {
        "__meta_consul_address": "10.0.0.5",
        "__meta_consul_dc": "dc1",
        "__meta_consul_health": "critical",
        "__meta_consul_node": "10.0.0.5",
        "__meta_consul_service": "web",
        "__meta_consul_service_address": "10.0.0.5",
        "__meta_consul_service_id": "a",
        "__meta_consul_service_port": "80",
        "__meta_consul_tagged_address_lan": "10.0.0.5",
        "__meta_consul_tagged_address_wan": "10.0.0.5",
        "__meta_consul_tags": ",,",
    }
    assert found[1]["labels"]["__meta_consul_tags"] == ",v2,"
