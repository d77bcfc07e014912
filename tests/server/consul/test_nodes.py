"""Nodes: their names, their checks, their sessions, and ids that are unique among them."""

import asyncio
import socket
from unittest.mock import patch

import pytest

from tests.server.consul.test_catalog import serving
from tests.server.consul.test_catalog_keys import create, get, put
from tests.server.fakes import until
from zkpy.server.consul import callers, check_runner, registrations, sessions
from zkpy.server.consul.records import Records

LOOPS = ["uvloop"]
FAR, OTHER = {"host": "127.0.0.2"}, {"host": "127.0.0.3"}
BEATING = {"Name": "web", "ID": "a", "Check": {"TTL": "1h", "Status": "passing"}}
REGISTER = "agent/service/register"


async def test_a_machine_finds_its_services_under_the_name_of_its_agent(tmp_path):
    async with serving(tmp_path) as port:
        for id, where in (("a", {}), ("b", FAR)):
            name = (await port.get("agent/self", **where))[2]["Config"]["NodeName"]
            assert (await port.get(f"catalog/node/{name}", **where))[2]["Services"] == {}
            await port.put(REGISTER, {"Name": "web", "ID": id, "Address": "web.test"}, **where)
            assert [*(await port.get(f"catalog/node/{name}"))[2]["Services"]] == [id]
        assert (await port.get("health/service/web?near=_agent", **FAR))[2][0]["Service"][
            "ID"
        ] == "b"


async def test_a_unique_id_is_known_from_every_address(tmp_path):
    async with serving(tmp_path) as port:
        await port.put(REGISTER, BEATING, **FAR)
        await port.put(REGISTER, {"Name": "db"}, **FAR)
        assert (await port.put("agent/check/fail/service:a", **OTHER))[0] == 200
        assert await port.ids("?passing") == []
        assert (await port.get("agent/health/service/id/a", **OTHER))[0] == 503
        assert (await port.get("agent/service/a", **OTHER))[0] == 200
        assert (await port.put("agent/service/deregister/a"))[0] == 200
        assert (await port.put("agent/service/deregister/db"))[0] == 404, (
            "all machines have this id"
        )
        status, text = await port.put("agent/check/pass/service:a")
        assert status == 404 and text.startswith("Unknown check ID")
        assert text.endswith("does not have associated TTL")


async def test_an_id_that_two_machines_have_had_is_never_unique(tmp_path):
    async with serving(tmp_path) as port:
        for where in (FAR, OTHER):
            await port.put(REGISTER, BEATING, **where)
        assert (await port.put("agent/service/deregister/a", **OTHER))[0] == 200
        await port.put(REGISTER, BEATING, **FAR)
        for path in ("service/deregister/a", "check/pass/service:a"):
            assert (await port.put(f"agent/{path}", **OTHER))[0] == 404


async def test_the_last_of_many_machines_with_an_id_does_not_make_it_unique(tmp_path):
    machines = [{"host": f"127.0.0.{each + 2}"} for each in range(registrations.HOLDERS_MARKED + 1)]
    async with serving(tmp_path) as port:
        for where in machines:
            await port.put(REGISTER, BEATING, **where)
        for where in machines[:-1]:
            await port.put("agent/service/deregister/a", **where)
        assert (await port.put("agent/service/deregister/a", **FAR))[0] == 404


async def test_maintenance_of_a_node_takes_its_services_from_all_clients(tmp_path):
    async with serving(tmp_path) as port:
        await port.put(REGISTER, BEATING, **FAR)
        await port.register(ID="b")
        _, index, _ = await port.get("health/service/web")
        poll = asyncio.create_task(port.ids(f"?passing&index={index}&wait=60s"))
        assert (await port.put("agent/maintenance?enable=true", **FAR))[0] == 200
        assert await poll == ["b"]
        await port.put("agent/check/pass/service:a", **FAR)
        assert not port.has("/services/web/a")
        await port.put("agent/maintenance?enable=false", **FAR)
        assert await port.ids("?passing") == ["b", "a"] and port.has("/services/web/a")


async def test_an_expired_check_of_a_node_takes_its_services_and_sessions(tmp_path, monkeypatch):
    monkeypatch.setattr(sessions, "GUARD_S", 0.01)
    async with serving(tmp_path, "tickTime=20") as port:
        await port.register(ID="a")
        check = {"Name": "alive", "TTL": "1h", "Status": "passing"}
        assert (await port.put("agent/check/register", check))[0] == 200
        session = await create(port, NodeChecks=["serfHealth", "alive"], TTL="")
        assert "Warning" not in port.last_head
        assert await put(port, f"leader?acquire={session}", 1)
        index, _ = await get(port, "leader")
        await port.put("agent/check/register", {**check, "TTL": "50ms"})
        assert "Session" not in (await port.get(f"kv/leader?index={index}&wait=60s"))[2][0]
        await until(lambda: not port.has("/services/web/a"))
        assert await port.ids("?passing") == []
        await port.put("agent/check/deregister/alive")
        assert await port.ids("?passing") == ["a"] and port.has("/services/web/a")


async def test_a_check_that_is_registered_again_keeps_its_status(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        check = {"Name": "disk", "TTL": "1h"}
        await port.put("agent/check/register", check)
        await port.put("agent/check/pass/disk")
        await port.put("agent/check/register", check)
        assert await port.ids("?passing") == ["a"]
        await port.put("agent/check/register", {**check, "Status": "critical"})
        assert await port.ids("?passing") == []


async def test_a_removed_node_ends_its_sessions_and_no_others(tmp_path):
    async with serving(tmp_path) as port:
        await port.put(REGISTER, BEATING, **FAR)
        await port.put("catalog/register", {"Node": "batch", "Address": "10.0.0.1"})
        await port.put("session/create", {}, **FAR)
        assert "X-Zkpy-Warning: this session has no TTL" in port.last_head
        await create(port, Node="batch")
        own = await create(port)
        for node in ("127.0.0.2", "batch"):
            assert await port.put("catalog/deregister", {"Node": node}) == (200, "true")
        assert [each["ID"] for each in (await port.get("session/list"))[2]] == [own]
        assert await port.ids() == []


@pytest.mark.parametrize("what", [{"ServiceID": "a"}, {"CheckID": "service:a"}])
async def test_deregistering_spares_another_nodes_service_with_this_address(tmp_path, what):
    async with serving(tmp_path) as port:

        async def find_checked():
            checks = (await port.get("health/checks/web"))[2]
            return [each["Node"] for each in checks]

        await port.put(REGISTER, {**BEATING, "Address": "db1"}, **FAR)
        service = {"Service": "web", "ID": "a"}
        check = {"CheckID": "service:a", "Name": "ping", "ServiceID": "a"}
        entity = {"Node": "db1", "Address": "10.0.0.1", "Service": service, "Check": check}
        await port.put("catalog/register", entity)
        assert await find_checked() == [FAR["host"], "db1"]
        await port.put("catalog/deregister", {"Node": "db1", **what})
        assert await find_checked() == [FAR["host"]]
        await port.put("catalog/deregister", {"Node": "db1", **what})
        assert await find_checked() == [], "earlier releases named a node after the address"


async def test_a_check_may_be_added_to_a_service_without_touching_its_node(tmp_path):
    async with serving(tmp_path) as port:
        node = {"Node": "n", "Address": "10.0.0.1", "NodeMeta": {"rack": "1"}}
        await port.put("catalog/register", {**node, "Service": {"Service": "web", "ID": "a"}})
        check = {"Name": "ping", "ServiceID": "a", "Status": "warning"}
        later = {"Node": "n", "SkipNodeUpdate": True, "Check": check}
        assert await port.put("catalog/register", later) == (200, "true")
        assert await port.ids("?node-meta=rack:1") == ["a"]
        assert await port.ids("?node-meta=rack:2") == await port.ids("?passing") == []
        status, text = await port.put("catalog/register", {**later, "Node": "m"})
        assert (status, "Missing service registration" in text) == (500, True)


async def test_a_member_that_waits_for_the_keepers_lock_writes_nothing(tmp_path, monkeypatch):
    looks = []

    async def holds_lock(runner, original=check_runner.CheckRunner._holds_lock):
        await original(runner)
        looks.append(runner._watch._replica.zxid)
        return False

    monkeypatch.setattr(check_runner, "RETRY_S", 0.001)
    monkeypatch.setattr(check_runner.CheckRunner, "_holds_lock", holds_lock)
    async with serving(tmp_path):
        await until(lambda: len(looks) > 5)
    assert len(set(looks)) == 1


async def test_a_service_from_the_go_client_leaves_the_node_of_an_agent_as_it_is(tmp_path):
    async with serving(tmp_path) as port:
        await port.put(REGISTER, BEATING, **FAR)
        service = {"Service": "web", "ID": "b", "Weights": {"Passing": 0, "Warning": 0}}
        for node in ("127.0.0.2", "127.0.0.3"):
            body = {"Node": node, "Address": "", "SkipNodeUpdate": True, "Service": service}
            assert await port.put("catalog/register", body, **OTHER) == (200, "true")
        found = (await port.get("health/service/web"))[2]
        assert [each["Node"]["Address"] for each in found] == [*["127.0.0.2"] * 2, "127.0.0.3"]
        for each in found:
            assert each["Checks"][0]["CheckID"] == "serfHealth"
            assert each["Service"]["Weights"] == {"Passing": 1, "Warning": 1}


@pytest.mark.parametrize("script", [{"Args": ["true"]}, {}])
async def test_a_script_check_is_refused_as_such(tmp_path, script):
    """`consul services register` sends such a check without its arguments."""
    async with serving(tmp_path) as port:
        checks = [{"HTTP": "http://127.0.0.1:1", "Interval": "2s"}, {"Interval": "2s", **script}]
        status, text = await port.put(REGISTER, {"Name": "db", "Checks": checks})
        assert status == 400 and "scripts are not supported" in text.lower()


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_this_machine_finds_its_own_address_in_both_families(host):
    try:
        socket.create_server((host, 0), family=socket.getaddrinfo(host, 0)[0][0]).close()
    except OSError:
        pytest.skip(f"this machine does not have the address {host}")
    assert callers._find_source(host) == host


async def test_a_removed_node_loses_its_services_before_its_own_record(tmp_path):
    async with serving(tmp_path) as port:
        for id in "az":
            service = {"Service": "web", "ID": id}
            await port.put("catalog/register", {"Node": "n", "Address": "h", "Service": service})
        removed, change = [], Records.change

        async def note(records, who, holder, edit):
            removed.append(holder.id)
            await change(records, who, holder, edit)

        with patch.object(Records, "change", note):
            await port.put("catalog/deregister", {"Node": "n"})
        assert removed == ["a", "z", ""]
