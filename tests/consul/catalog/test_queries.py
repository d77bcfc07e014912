"""Answers to Consul's read requests."""

import json

import attrs
import pytest

from tests.consul.catalog.test_changes import BEAT, CALL, Scene
from tests.consul.catalog.test_model import instance
from zkpy.consul.catalog import queries
from zkpy.consul.catalog.queries import Server, Servers, View
from zkpy.consul.errors import Refusal
from zkpy.consul.steps import finish

ME = Server("zkpy", "127.0.0.1", 2181)
ENSEMBLE = Servers("1.0", ME, (ME,), ME.address)


class Site(Scene):
    """`web` has a (over HTTP, passing) and b (ZooKeeper's client); `db` has c."""

    def __init__(self, *checks):
        super().__init__(*checks)
        self.tree.create("/services/web/b", instance("web", "b", 81, tags="v2"))
        self.tree.create("/services/db/c", instance("db", "c", 5432))

    def get(self, target, **view):
        whole = View(self.catalog, self.tree.data, (), ENSEMBLE, ("10.0.0.5",))
        query = queries.parse_query(f"/v1/{target}")
        route, rest = queries.find_route(query)
        queries.check_query(query)
        answer = finish(queries.respond(query, attrs.evolve(whole, **view), route, rest))
        return attrs.evolve(answer, content=json.loads(b"".join(answer.content)))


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
    assert site.get("catalog/datacenters").content == ["dc1"]
    nodes = site.get("catalog/nodes").content
    assert [each["Node"] for each in nodes] == ["zkpy", "10.0.0.5"]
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
    with pytest.raises(Refusal):
        site.get("agent/service/a", **other)


def test_checks_are_listed_by_state(site):
    assert [each["ServiceID"] for each in site.get("health/state/any").content] == ["", "", "a"]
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
        ("agent/health/service/name", 404, "ask for"),
        ("event/list", 501, "there is no gossip"),
        ("nonsense", 404, "no such page"),
    ],
)
def test_a_refusal_says_why(site, target, status, text):
    with pytest.raises(Refusal) as refusal:
        site.get(target)
    assert (refusal.value.status, text in refusal.value.text) == (status, True)


def test_a_long_poll_waits_as_long_as_consul_allows():
    assert queries.parse_query("/v1/x?wait=2s").wait_ms == 2000
    assert queries.parse_query("/v1/x").wait_ms == 300_000
    assert queries.parse_query("/v1/x?wait=1h").wait_ms == 600_000


@pytest.mark.parametrize(
    "target",
    [
        "agent/services",
        "catalog/services",
        "catalog/nodes",
        "catalog/service/db",
        "health/state/any",
        "health/state/critical",
        "health/service/db?passing&tag=none",
    ],
)
def test_a_long_answer_is_made_in_short_steps(site, target):
    for number in range(100):
        site.tree.create(f"/services/db/{number}", instance("db", str(number)))
    query = queries.parse_query(f"/v1/{target}")
    view = View(site.catalog, site.tree.data, (), ENSEMBLE)
    assert sum(1 for _ in queries.respond(query, view, *queries.find_route(query))) >= 300


@pytest.mark.parametrize("target", ["state/any", "state/critical", "node/10.0.0.5"])
def test_a_step_looks_at_the_checks_of_one_instance_even_if_none_is_shown(site, target):
    looks = [0]

    class Checks(tuple):
        def __iter__(self):
            looks[-1] += 1
            return super().__iter__()

    site.tree.create("/services/db/a", instance("db", "a"))
    entry = next(e for e in site.catalog.entries(site.tree.data, "db") if e.service.id == "a")

    class Many(View):
        def everything(self):
            yield
            return [attrs.evolve(entry, checks=Checks(entry.checks))] * 100

    query = queries.parse_query(f"/v1/health/{target}")
    view = Many(site.catalog, site.tree.data, (), ENSEMBLE)
    for _ in queries.respond(query, view, *queries.find_route(query)):
        looks.append(0)
    assert sum(looks) >= 100 and max(looks) == 1


def test_a_step_shows_one_instance_of_the_agent_at_most(site, monkeypatch):
    for number in range(5):
        site.change(None, attrs.evolve(site.service, id=f"a{number}", checks=()))
    shown = []
    monkeypatch.setattr(queries.consul_json, "show_agents_service", shown.append)
    query = queries.parse_query("/v1/agent/health/service/name/web")
    view = View(site.catalog, site.tree.data, (), ENSEMBLE, ("10.0.0.5",))
    counts = {len(shown) for _ in queries.respond(query, view, *queries.find_route(query))}
    assert counts == set(range(7))


def test_nodes_are_in_order_behind_the_servers(site):
    for last in "739":
        data = instance("db", f"d{9 - int(last)}").replace(b"0.0.5", b"0.0." + last.encode())
        site.tree.create(f"/services/db/d{9 - int(last)}", data)
    nodes = [each["Node"] for each in site.get("catalog/nodes").content]
    assert nodes == ["zkpy", "10.0.0.3", "10.0.0.5", "10.0.0.7", "10.0.0.9"]


def test_secrets_of_a_check_are_not_shown():
    call = attrs.evolve(CALL, header={"Authorization": ["secret"]}, body="secret")
    assert "secret" not in str(Site(call).get("health/service/web").content)


def test_targets_have_consuls_labels_and_stay_when_they_are_critical(site):
    site.beat(status="critical")
    whole = View(site.catalog, site.tree.data, (), ENSEMBLE)
    query = queries.parse_query("/targets?service=web")
    found = json.loads(b"".join(finish(queries.respond(query, whole, queries.TARGETS)).content))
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
