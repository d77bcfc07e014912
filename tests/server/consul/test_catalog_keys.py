"""The key-value store, sessions and transactions of the catalog's port."""

import asyncio
import base64
import tracemalloc

import pytest

from tests.server.consul.test_catalog import CLOSE, serving
from tests.server.fakes import until
from zkpy.consul import kv, sessions
from zkpy.consul.answers import PIECE_BYTES
from zkpy.server.consul import key_store
from zkpy.server.consul import sessions as session_handlers
from zkpy.server.short_connections import Login, send_requests
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.wire.codes import OpCode
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.records import ACL, CreateRequest

LOOPS = ["uvloop"]

DAY = {"TTL": "24h", "LockDelay": "0s"}


async def put(port, key, value):
    """`value` is stored as JSON, since the client of these tests sends that."""
    status, answer = await port.put(f"kv/{key}", value)
    assert status == 200
    return answer.strip() == "true"


async def get(port, key):
    status, index, found = await port.get(f"kv/{key}")
    return index, found if status == 200 else None


async def create(port, **body):
    status, answer = await port.put("session/create", {**DAY, **body})
    assert status == 200, answer
    return answer["ID"]


async def test_a_key_has_consuls_fields_and_indexes(tmp_path):
    async with serving(tmp_path) as port:
        assert (await port.get("kv/shop/colour"))[0] == 404
        assert await put(port, "shop/colour?flags=7", 1)
        index, (found,) = await get(port, "shop/colour")
        assert found == {
            "LockIndex": 0,
            "Key": "shop/colour",
            "Flags": 7,
            "Value": base64.b64encode(b"1").decode(),
            "CreateIndex": index,
            "ModifyIndex": index,
        }
        assert not await put(port, f"shop/colour?cas={index - 1}", 2)
        assert await put(port, f"shop/colour?cas={index}", 2)
        assert (await port.get("kv/shop/colour?raw"))[2] == "2"
        await put(port, "shop/size/a", 1)
        assert (await get(port, "shop/?keys&separator=/"))[1] == ["shop/colour", "shop/size/"]
        assert (await port.ask("DELETE", "/v1/kv/shop/?recurse"))[0] == 200
        assert (await get(port, "?recurse"))[1] is None


@pytest.mark.parametrize(
    ("change", "woken"),
    [
        (("PUT", "a/1"), ["a/1", "a/", "?recurse"]),
        (("DELETE", "a/1"), ["a/1", "a/", "?recurse"]),
        (("PUT", "b"), ["?recurse"]),
    ],
)
async def test_a_query_waits_for_changes_of_its_own(tmp_path, change, woken):
    """The answer for a key, or for all that begin with a prefix."""
    async with serving(tmp_path) as port:
        await put(port, "a/1", 1)
        paths = {"a/1": "a/1?", "a/": "a/?recurse", "?recurse": "?recurse", "a/2": "a/2?"}
        polls = {}
        for name, path in paths.items():
            index, _ = await get(port, path)
            polls[name] = asyncio.create_task(port.get(f"kv/{path}&index={index}&wait=60s"))
        method, key = change
        assert (await port.ask(method, f"/v1/kv/{key}", 2 if method == "PUT" else None))[0] == 200
        await until(lambda: [name for name, poll in polls.items() if poll.done()] == woken)
        for key in ("a/1", "a/2"):
            await put(port, key, 3)
        await asyncio.gather(*polls.values())


async def test_many_keys_are_read_and_their_deletion_wakes_queries(tmp_path):
    names = [f"a/{number:04}" for number in range(1050)]
    async with serving(tmp_path) as port:
        for start in range(0, len(names), 50):
            sets = [{"KV": {"Verb": "set", "Key": name}} for name in names[start : start + 50]]
            assert (await port.put("txn", sets))[0] == 200
        assert (await get(port, "a/?keys&stale"))[1] == names
        index, found = await get(port, "a/?recurse")
        assert [each["Key"] for each in found] == names
        concerned, other = [
            asyncio.create_task(port.get(f"kv/{key}?index={index}&wait=60s"))
            for key in (names[-1], "b")
        ]
        await get(port, "a/?keys")  # both wait by now
        assert len(names) > key_store.CHANGES_MAX
        assert (await port.ask("DELETE", "/v1/kv/a/?recurse"))[0] == 200
        assert (await concerned)[0] == 404
        await put(port, "b", 1)
        assert (await other)[0] == 200


async def test_a_lock_belongs_to_a_session_until_its_end(tmp_path):
    async with serving(tmp_path) as port:
        one, two = await create(port, Name="one"), await create(port)
        assert await put(port, f"leader?acquire={one}", 1)
        assert not await put(port, f"leader?acquire={two}", 2)
        index, (found,) = await get(port, "leader")
        assert (found["Session"], found["LockIndex"]) == (one, 1)
        poll = asyncio.create_task(port.get(f"kv/leader?index={index}&wait=60s"))
        assert (await port.put(f"session/destroy/{one}"))[0] == 200
        assert "Session" not in (await poll)[2][0]
        assert await put(port, f"leader?acquire={two}", 2)
        status, text = await port.put(f"kv/leader?acquire={one}", 1)
        assert (status, text.startswith("invalid session")) == (500, True)
        assert (await port.put(f"session/renew/{one}"))[0] == 404
        _, _, (left,) = await port.get("session/list")
        assert left["ID"] == two


async def test_a_session_ends_unless_it_is_renewed(tmp_path, monkeypatch):
    """After twice its TTL."""
    monkeypatch.setattr(sessions, "TTL_MIN_S", 1)
    async with serving(tmp_path, "tickTime=50") as port:
        session = await create(port, TTL="1s", Behavior="delete")
        assert await put(port, f"leader?acquire={session}", 1)
        index, _ = await get(port, "leader")
        assert (await port.get(f"kv/leader?index={index}&wait=60s"))[0] == 404
        assert (await port.put(f"session/renew/{session}"))[0] == 404


async def test_a_session_ends_with_a_check_that_it_names(tmp_path, monkeypatch):
    monkeypatch.setattr(session_handlers, "GUARD_S", 0.01)
    async with serving(tmp_path) as port:
        wanted = {**DAY, "Checks": ["serfHealth", "beat"]}
        status, text = await port.put("session/create", wanted)
        assert (status, "Missing check" in text) == (500, True)
        await port.register(ID="a", Check={"CheckID": "beat", "TTL": "60s", "Status": "passing"})
        session = await create(port, **wanted)
        assert await put(port, f"leader?acquire={session}", 1)
        index, _ = await get(port, "leader")
        await port.put("agent/check/fail/beat")
        _, _, (found,) = await port.get(f"kv/leader?index={index}&wait=60s")
        assert "Session" not in found


async def test_a_transaction_does_all_or_nothing(tmp_path):
    async with serving(tmp_path) as port:
        operations = [
            {"KV": {"Verb": "set", "Key": "a", "Value": "MQ=="}},
            {"KV": {"Verb": "check-not-exists", "Key": "b"}},
        ]
        status, answer = await port.put("txn", operations)
        assert (status, answer["Errors"]) == (200, None)
        assert "X-Consul-KnownLeader: true" in port.last_head
        assert "X-Consul-LastContact: 0" in port.last_head
        await put(port, "b", 1)
        operations[0]["KV"]["Value"] = "Mg=="
        status, answer = await port.put("txn", operations)
        assert (status, answer["Errors"][0]["OpIndex"]) == (409, 1)
        assert (await port.get("kv/a?raw"))[2] == "1"
        operations[0]["KV"]["Flags"] = 2**64
        assert (await port.put("txn", operations))[0] == 400


async def test_the_acl_of_a_znode_decides_on_keys(tmp_path):
    async with serving(tmp_path) as port:
        await until(lambda: port.has("/zkpy/catalog"))
        (ann,) = port.replica.options.authenticator.authenticate("digest", b"ann:secret", "")
        anyone = ACL(31, "world", "anyone")
        znodes = {"/zkpy/kv": anyone, "/zkpy/kv/secret": ACL(31, *ann)}
        create = [
            (OpCode.CREATE, CreateRequest(path, b"", [acl], 0)) for path, acl in znodes.items()
        ]
        await send_requests(port.driver, Login((), timeout_ms=1000), [*create, CLOSE])
        token = {"X_Consul_Token": "ann:secret"}
        assert (await port.put("kv/secret/a", 1))[0] == 403
        assert (await port.put("kv/secret/a", 1, **token))[0] == 200
        await put(port, "open", 1)
        assert (await port.get("kv/secret/a"))[0] == 403
        assert [each["Key"] for each in (await get(port, "?recurse"))[1]] == ["open"]
        assert (await port.ask("DELETE", "/v1/kv/?recurse"))[0] == 403
        for prefix, status in (("/", 403), ("//sec", 403), ("/other", 200)):  # as for `/secret/a`
            txn = [{"KV": {"Verb": "delete-tree", "Key": prefix}}]
            assert (await port.put("txn", txn))[0] == status
        txn = [{"KV": {"Verb": "get", "Key": "secret/a"}}]
        assert (await port.put("txn", txn))[0] == 403
        txn = [{"KV": {"Verb": "get-tree", "Key": ""}}]
        status, answer = await port.put("txn", txn)
        assert [each["KV"]["Key"] for each in answer["Results"]] == ["open"]


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "kv/", 400),
        ("PUT", "kv/a?cas=1&acquire=x", 400),
        ("PUT", "kv/a?flags=x", 400),
        ("PUT", "session/create?x", 400),
        ("PUT", "txn", 400),
        ("PUT", "session/destroy", 400),
    ],
)
async def test_a_request_that_makes_no_sense_is_refused(tmp_path, method, path, status):
    async with serving(tmp_path) as port:
        body = None if method == "GET" else "text"
        assert (await port.ask(method, f"/v1/{path}", body))[0] == status


async def test_web_pages_change_no_keys(tmp_path):
    async with serving(tmp_path) as port:
        for method in ("PUT", "DELETE"):
            answer = await port.ask(method, "/v1/kv/a", None, Origin="http://evil.test")
            assert answer[0] == 403


async def test_long_values_are_not_copied_by_the_core_and_leave_in_pieces(tmp_path):
    async with serving(tmp_path) as port:
        for key in "abc":
            await put(port, key, key * PIECE_BYTES)
        space = port.replica.keys.keyspace(CONSUL)
        for verb in (Verb.GET, Verb.GET_TREE):
            request = ConsulRequest(operations=[Operation(verb=verb, key=b"a")])
            (entry,) = consul_rules.read(space, request).entries
            assert entry.row is space.table.get(consul_rules.stored_key(b"a")) and not entry.value
        _, found = await get(port, "?recurse")
        assert "Content-Length" in port.last_head
        values = [base64.b64decode(each["Value"]).decode() for each in found]
        assert values == [f'"{key * PIECE_BYTES}"' for key in "abc"]
        assert (await get(port, "a"))[1] == found[:1]
        _, answer = await port.put("txn", [{"KV": {"Verb": "get", "Key": key}} for key in "abc"])
        assert [each["KV"] for each in answer["Results"]] == found


async def test_doubled_slashes_name_the_same_key_unless_such_a_key_is_stored(tmp_path):
    async with serving(tmp_path) as port:
        assert await put(port, "/shop//colour", 1)
        for path in ("//v1/kv/shop/colour", "/v1//kv/shop/./colour", "/v1/kv/%2Fshop/colour"):
            assert (await port.ask("GET", f"{path}?raw"))[2] == "1"
        assert (await get(port, "/shop/?keys"))[1] == ["shop/colour"]
        await port.put("txn", [{"KV": {"Verb": "set", "Key": "/old/key"}}])
        assert await put(port, "/old/key", 2)
        assert (await get(port, "?keys"))[1] == ["/old/key", "shop/colour"]


async def test_a_long_key_costs_memory_in_line_with_its_length(tmp_path):
    async with serving(tmp_path) as port:
        index, _ = await get(port, "k?keys")
        poll = asyncio.create_task(port.get(f"kv/k?keys&index={index}&wait=60s"))
        await get(port, "k?keys")  # the query waits by now
        tracemalloc.start()
        try:
            await port.put("txn", [{"KV": {"Verb": "set", "Key": "k" * 20_000}}])
            assert (await poll)[2] == ["k" * 20_000]
            assert tracemalloc.get_traced_memory()[1] < 10_000_000
        finally:
            tracemalloc.stop()


async def test_a_standalone_server_reads_a_key_without_its_core(tmp_path):
    async with serving(tmp_path) as port:
        await put(port, "a", 1)
        asked = port.replica.keys.last_number
        assert (await port.get("kv/a?raw&consistent"))[2] == "1"
        assert port.replica.keys.last_number == asked


async def test_queries_that_wait_together_share_one_answer(tmp_path, monkeypatch):
    def show_row(*arguments, original=kv.show_row, **more):
        looks.append(True)
        return original(*arguments, **more)

    looks = []
    async with serving(tmp_path) as port:
        index, _ = await get(port, "a")
        monkeypatch.setattr(kv, "show_row", show_row)
        polls = [asyncio.create_task(port.get(f"kv/a?raw&index={index}")) for _ in range(20)]
        await until(lambda: len(looks) == 20)
        await put(port, "a", 1)
        assert {each[2] for each in await asyncio.gather(*polls)} == {"1"}
        assert len(looks) == 21


async def test_a_request_that_is_too_much_work_gets_413_and_names_the_setting(tmp_path):
    async with serving(tmp_path, "maxRequestWork=100000") as port:
        for start in range(0, 300, 50):
            sets = [{"KV": {"Verb": "set", "Key": f"a/{n}"}} for n in range(start, start + 50)]
            assert (await port.put("txn", sets))[0] == 200
        status, answer = await port.put("txn", [{"KV": {"Verb": "get-tree", "Key": "a"}}] * 50)
        assert status == 413 and "maxRequestWork" in answer
