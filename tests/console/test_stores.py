"""etcd's and Consul's keys, locks and services in the console."""

import base64
import random

import pytest

from tests.server.all_ports import encode, serving
from zkpy.console import etcd
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.records import OPEN_ACL, CreateRequest

LOOPS = ["uvloop"]
both = pytest.mark.parametrize("store", ["etcd", "consul"])


async def put(clients, store, key, value=b"", **more):
    if store == "etcd":
        await clients.etcd("kv/put", key=key.encode(), value=value, **more)
    else:
        query = "&".join(f"{name}={each}" for name, each in more.items())
        assert await clients.consul("PUT", f"kv/{key}?{query}", value) is True


async def ask(clients, request, **question):
    status, answer = await clients.console(request, **question)
    assert status == 200, answer
    return answer


@both
async def test_folders_come_in_pages_with_each_name_once(tmp_path, store, monkeypatch):
    monkeypatch.setattr(etcd, "FIRST_BATCH", 2)
    rng = random.Random(1)
    keys = {"t/" + "".join(rng.choices("ab/.0", k=rng.randint(1, 5))) for _ in range(80)}
    keys = {each for each in keys if "//" not in each and "/." not in each}
    counts = {}
    for key in sorted(keys):
        name = "".join(key[2:].partition("/")[:2])
        counts[name] = counts.get(name, 0) + 1
    async with serving(tmp_path) as clients:
        for key in (*keys, "t", "t/", "t0"):
            await put(clients, store, key)
        rows, page = [], {"more": True}
        while page["more"]:
            after = rows[-1]["name"] if rows else None
            page = await ask(clients, f"{store}/children", path="t/", size=3, after=after)
            rows += page["rows"]
        assert [row["name"] for row in rows] == [*counts]
        if store == "etcd":
            folders = {name: count for name, count in counts.items() if name.endswith("/")}
            assert {row["name"]: row["children"] for row in rows if row["children"]} == folders
        found = await ask(clients, f"{store}/search", text="AB", below="t/")
        assert found["found"] == sorted(key for key in keys if "ab" in key) and found["complete"]


@both
async def test_an_edit_notices_another_clients_change(tmp_path, store):
    async with serving(tmp_path) as clients:
        await ask(clients, f"{store}/create", path="a b?%/c", data=encode("one"))
        assert (await clients.console(f"{store}/create", path="a b?%/c", data=""))[0] == 409
        old = {"path": "a b?%/c"}
        old["version"] = (await ask(clients, f"{store}/node", **old))["stat"]["version"]
        await ask(clients, f"{store}/set", **old, data=encode("two"))
        status, refusal = await clients.console(f"{store}/set", **old, data=encode("three"))
        assert status == 409 and base64.b64decode(refusal["node"]["data"]) == b"two"
        assert (await clients.console(f"{store}/delete", **old))[0] == 409
        version = refusal["node"]["stat"]["version"]
        await ask(clients, f"{store}/delete", path=old["path"], version=version)
        assert (await clients.console(f"{store}/node", path=old["path"]))[0] == 404


async def test_an_edit_keeps_lease_lock_and_flags(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.etcd("lease/grant", ID=0xAB, TTL=600)
        session = (await clients.consul("PUT", "session/create", {"TTL": "1h"}))["ID"]
        await put(clients, "etcd", "a", lease=0xAB)
        await put(clients, "consul", "a", acquire=session, flags=2**64 - 1)
        kept = {"etcd": {"lease": "ab"}, "consul": {"session": session, "flags": str(2**64 - 1)}}
        for store, wanted in kept.items():
            version = (await ask(clients, f"{store}/node", path="a"))["stat"]["version"]
            await ask(clients, f"{store}/set", path="a", version=version, data=encode("new"))
            assert wanted.items() <= (await ask(clients, f"{store}/node", path="a"))["stat"].items()


async def test_a_key_that_is_no_text_can_be_opened(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.etcd("kv/put", key=b"\xff\xfe/\0", value=b"found")
        (folder,) = (await ask(clients, "etcd/children", path=""))["rows"]
        (row,) = (await ask(clients, "etcd/children", path=folder["name"]))["rows"]
        node = await ask(clients, "etcd/node", path=folder["name"] + row["name"])
        assert base64.b64decode(node["data"]) == b"found"


async def test_the_history_ends_at_the_creation_or_the_compaction(tmp_path):
    async with serving(tmp_path) as clients:

        async def history():
            version = (await ask(clients, "etcd/node", path="a"))["stat"]["version"]
            found = await ask(clients, "etcd/history", path="a", version=version)
            return [base64.b64decode(each["data"]) for each in found["versions"]], found["end"]

        for key, value in ("a1", "b1", "a2", "b2", "a3"):
            await put(clients, "etcd", key, value.encode())
        assert await history() == ([b"2", b"1"], "created")
        await clients.etcd("kv/compaction", revision=5)
        assert await history() == ([b"2"], "compacted")


async def test_locks_of_all_protocols_are_listed_with_their_holders(tmp_path):
    async with serving(tmp_path) as clients:
        for lease, name in ((0xB, b"first"), (0xA, b"second")):
            await clients.etcd("lease/grant", ID=lease, TTL=600)
            await put(clients, "etcd", f"door/{lease:x}", name, lease=lease)
        about = {"TTL": "1h", "Name": "patroni"}
        session = (await clients.consul("PUT", "session/create", about))["ID"]
        await put(clients, "consul", "leader", acquire=session)
        client = clients.zookeeper()
        for path, mode in (("/l", 0), (f"/l/{'0' * 32}__lock__", CreateMode.EPHEMERAL_SEQUENTIAL)):
            await client.request(OpCode.CREATE, CreateRequest(path, b"me", [*OPEN_ACL], mode))

        (door,) = (await ask(clients, "etcd/locks"))["rows"]
        assert (door["name"], door["holder"], door["owner"]) == ("door", "first", "b")
        assert door["waiting"] == 1
        assert (await ask(clients, "etcd/locks", find="b"))["rows"] == [door]
        (leader,) = (await ask(clients, "consul/locks"))["rows"]
        assert leader["holder"].startswith("patroni on ") and leader["owner"] == session
        (lock,) = (await ask(clients, "locks"))["rows"]
        assert (lock["name"], lock["holder"], lock["waiting"]) == ("/l", "me (test:0)", 0)
        (lease,) = (await ask(clients, "etcd/leases", find="a"))["rows"]
        assert (lease["holds"], lease["ttl_s"]) == (["door/a"], 600)
        assert (await ask(clients, "consul/sessions", find="patr"))["rows"][0]["id"] == session


async def test_services_are_listed_once_and_the_worst_come_first(tmp_path):
    async with serving(tmp_path) as clients:
        for name, id, state in (("a", "a1", "pass"), ("b", "b1", "pass"), ("b", "b2", "fail")):
            service = {"Name": name, "ID": id, "Tags": [f"tag-{name}"], "Check": {"TTL": "1h"}}
            await clients.consul("PUT", "agent/service/register", service)
            await clients.consul("PUT", f"agent/check/{state}/service:{id}?note=said-{id}")
        found = await ask(clients, "consul/services", find="TAG")
        shown = [[row[each] for each in ("name", "status", "instances")] for row in found["rows"]]
        assert shown == [["b", "critical", 2], ["a", "passing", 1]]
        assert found["rows"][0]["output"] == "said-b2"
        assert (await ask(clients, "consul/services", status="critical"))["found"] == 1
        worst, _ = (await ask(clients, "consul/service", name="b"))["rows"]
        assert (worst["id"], worst["checks"][0]["output"]) == ("b2", "said-b2")
        assert (await ask(clients, "uses", below="/"))["uses"] == [], "znodes do not tell health"


async def test_a_service_on_a_failing_node_has_the_output_of_the_nodes_check(tmp_path):
    async with serving(tmp_path) as clients:
        checks = [
            {"CheckID": "disk", "Status": "critical", "Output": "full"},
            {"CheckID": "ping", "Status": "warning", "Output": "slow", "ServiceID": "db"},
        ]
        entity = {"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "db"}}
        await clients.consul("PUT", "catalog/register", {**entity, "Checks": checks})
        (row,) = (await ask(clients, "consul/services", find="db"))["rows"]
        assert (row["status"], row["output"]) == ("critical", "Node n: full")


@both
async def test_unsound_arguments_get_a_reason(tmp_path, store):
    async with serving(tmp_path) as clients:
        for request, question in (
            ("node", {"path": 1}),
            ("node", {"path": "\ud800"}),
            ("children", {"path": "", "size": 0}),
            ("search", {"text": ""}),
            ("create", {"path": "", "data": ""}),
            ("set", {"path": "a", "data": "", "version": 0}),
            ("set", {"path": "a", "data": "*", "version": 1}),
        ):
            status, answer = await clients.console(f"{store}/{request}", **question)
            assert status == 400 and answer["error"], (request, question)
        assert (await clients.console(f"{store}/nothing"))[0] == 404
