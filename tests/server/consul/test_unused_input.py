"""Parameters, headers and fields that would have no effect."""

from tests.server.consul.test_catalog import serving

LOOPS = ["uvloop"]
NODE = {"Node": "n", "Address": "10.0.0.1"}


async def test_a_request_for_another_namespace_or_node_is_refused(tmp_path):
    async with serving(tmp_path) as port:
        for path, body, headers in (
            ("kv/a", 1, {"X_Consul_Namespace": "shop"}),
            ("kv/a", 1, {"X_Consul_Partition": "shop"}),
            ("txn", [{"KV": {"Verb": "set", "Key": "a", "Namespace": "shop"}}], {}),
            ("agent/service/register", {"Name": "web", "Partition": "shop"}, {}),
            ("catalog/register", {**NODE, "PeerName": "shop"}, {}),
            ("catalog/register", {**NODE, "Check": {"Name": "c", "Node": "shop"}}, {}),
        ):
            status, text = await port.put(path, body, **headers)
            assert (status, "shop" in text) == (400, True)
        operation = {"Verb": "set", "Key": "a", "Namespace": "default", "Partition": ""}
        assert (await port.put("txn", [{"KV": operation}], X_Consul_Namespace="default"))[0] == 200


async def test_a_registration_warns_of_fields_without_an_effect(tmp_path):
    check = {"ttl": "1h", "Timeuot": "1s", "Shell": ""}
    body = {"Name": "web", "Prot": 80, "Connect": {"Native": True}, "Checks": [check]}
    async with serving(tmp_path) as port:
        assert (await port.put("agent/service/register", body))[0] == 200
        assert 'no effect: "Prot", "Native", "Timeuot"\r\n' in port.last_head
        assert (await port.put("agent/check/register", {**check, "Name": "c"}))[0] == 200
        assert 'no effect: "Timeuot"\r\n' in port.last_head
        await port.put("agent/service/register", {"name": "db", "Connect": {"Native": False}})
        assert "Warning" not in port.last_head


async def test_no_node_belongs_to_a_peer(tmp_path):
    async with serving(tmp_path) as port:
        await port.put("catalog/register", {**NODE, "Check": {"Name": "c"}})
        assert (await port.get("catalog/node/n?peer=far"))[2] is None
        assert (await port.get("catalog/node-services/n?peer=far"))[2]["Node"] is None
        assert (await port.get("health/node/n?peer=far"))[2] == []


async def test_names_that_are_not_utf_8_do_not_become_one_key(tmp_path):
    async with serving(tmp_path) as port:
        status, text = await port.put("kv/caf%E9", 1)
        assert (status, "UTF-8" in text) == (400, True)
