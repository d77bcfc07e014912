"""Tokens, required logins, and what ZooKeeper's clients may do to the znodes of Consul's API."""

from unittest.mock import AsyncMock, Mock

import pytest

from tests.server.consul.test_catalog import ANN, CLOSE, serving
from tests.server.fakes import until
from zkpy.base.errors import ConfigError, ZkError
from zkpy.base.web import Request, say
from zkpy.config import load
from zkpy.config.given import SASL_PROVIDER
from zkpy.config.tokens import UNCLEAR, parse_tokens, with_tokens
from zkpy.consul.errors import Refusal
from zkpy.consul.query import parse_query
from zkpy.consul.tokens import Tokens
from zkpy.replica.zookeeper.identities import Authenticator, digest_id
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.consul.check_runner import LOCK
from zkpy.server.consul.datacenters import Datacenters
from zkpy.server.consul.key_store import KeyStore, _unless_refused
from zkpy.server.consul.port import CatalogSite
from zkpy.server.short_connections import Login, send_requests
from zkpy.state.keys import refusals
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import ACL, OPEN_ACL, CreateRequest, DeleteRequest

LOOPS = ["uvloop"]
UUID = "00000000-1111-4222-8333-444444444444"
ANNS = (("digest", digest_id(b"ann:secret")),)
BOBS = (("digest", digest_id(b"bob:secret")),)
REGISTER = "agent/service/register"


async def send(port, who, opcode, body):
    """Send one request of ZooKeeper's protocol, and return its error."""
    try:
        await send_requests(port.driver, Login(who, timeout_ms=10_000), [(opcode, body), CLOSE])
    except ZkError as why:
        return why.code
    return ErrorCode.OK


async def keep_keys_for_ann(port):
    await until(lambda: port.has(LOCK))
    rules = CreateRequest("/zkpy/kv", b"", [ACL(31, *ANNS[0])], 0)
    assert await send(port, ANNS, OpCode.CREATE, rules) == ErrorCode.OK


async def test_a_token_of_consuls_is_anonymous_unless_it_is_tied_to_a_user(tmp_path):
    (tmp_path / "tokens").write_text(f"\ufeff# shop\r\n\r\n{UUID}\tann:secret\r\n")
    tied, other = {"X_Consul_Token": UUID}, {"Authorization": f"Bearer {UUID[::-1]}"}
    async with serving(tmp_path, f"catalogTokenFile={tmp_path}/tokens") as port:
        assert (await port.put("kv/a", 1, **other))[0] == 200
        assert (await port.put(REGISTER, {"Name": "web"}, **other))[0] == 200
        assert (await port.put("agent/service/deregister/web"))[0] == 200
        await keep_keys_for_ann(port)
        status, text = await port.put("kv/a", 2, **other)
        assert (status, text.startswith("Permission denied")) == (403, True)
        assert (await port.put("kv/a", 2, **tied))[0] == 200


def test_a_comment_in_the_token_file_is_no_part_of_a_password_and_gets_a_warning(tmp_path):
    file = tmp_path / "tokens"
    file.touch(0o600)
    file.write_text(" #all # of them\na s:pw  # second machine\nb s:x\t#\nc s:my #1\nd s:a b#c\n")
    lines = f"dataDir={tmp_path}\nclientPort=2181\ncatalogPort=8500\ncatalogTokenFile={file}\n"
    (tmp_path / "zoo.cfg").write_text(lines)
    config = with_tokens(load(str(tmp_path / "zoo.cfg")))
    assert config.catalog.tokens == {"a": "s:pw", "b": "s:x", "c": "s:my #1", "d": "s:a b#c"}
    assert config.warnings == tuple(f"{file}:{number}: {UNCLEAR}" for number in (2, 3, 4))


@pytest.mark.parametrize("line", ["lonely", "token secret", "token :secret", "a b:c\na d:e"])
def test_a_wrong_line_of_the_token_file_is_named_and_not_shown(line):
    with pytest.raises(ConfigError, match=r"^tokens:[23]: ") as error:
        parse_tokens(f"# first\n{line}", "tokens")
    assert "secret" not in str(error.value)


@pytest.mark.parametrize("scheme", ["digest", "sasl"])
async def test_a_required_login_holds_and_a_valid_user_gets_in(tmp_path, scheme):
    jaas = tmp_path / "jaas.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    jaas.write_text(f'Server {{ {module} required user_ann="secret"; }};')
    options = ["enforce.auth.enabled=true", f"enforce.auth.schemes={scheme}"]
    refused = [{}, {"X_Consul_Token": UUID}]
    if scheme == "sasl":
        options += [f"authProvider.1={SASL_PROVIDER}", f"java.security.auth.login.config={jaas}"]
        refused += [{"X_Consul_Token": "ann:wrong"}, {"X_Consul_Token": "bob:"}]
    async with serving(tmp_path, *options) as port:
        for headers, status in [*((each, 403) for each in refused), (ANN, 200)]:
            assert (await port.put("kv/a", 1, **headers))[0] == status
            assert (await port.put(REGISTER, {"Name": "web"}, **headers))[0] == status
            for path in ("kv/a", "catalog/services", "status/leader", "session/list"):
                assert (await port.get(path, **headers))[0] == status
        assert (await port.get("kv/a?dc=elsewhere"))[0] == 403


def test_a_listed_token_is_the_way_in_where_certificates_are_required():
    tokens = Tokens(Authenticator(required=("x509",)), {UUID: "ann:secret"})
    request = Request("GET", "/", {}, True)
    assert tokens.identify(request, parse_query(f"token={UUID}")) == ANNS
    with pytest.raises(Refusal):
        tokens.identify(request, parse_query("token=ann:secret"))


@pytest.mark.parametrize("name", ["pay", "shop/pay day"])
async def test_zookeepers_clients_cannot_undo_what_the_port_protects(tmp_path, name):
    async with serving(tmp_path, "catalogPath=/discovery/all") as port:
        await keep_keys_for_ann(port)
        check = {"CheckID": "beat", "TTL": "1h", "Status": "passing"}
        body = {"Name": name, "ID": "a/1", "Check": check}
        assert (await port.put(REGISTER, body, **ANN))[0] == 200
        tree = port.replica.state.tree
        lease, record = sorted(
            (each for each in tree.walk("/zkpy") if "a%2F1" in each), reverse=True
        )
        for path in ("/zkpy/kv", LOCK, lease, record, f"/discovery/all/{name}/a%2F1"):
            delete = DeleteRequest(path, -1)
            multi = MultiRequest([(OpCode.DELETE, delete)])
            assert await send(port, (), OpCode.DELETE, delete) == ErrorCode.NO_AUTH, path
            assert await send(port, BOBS, OpCode.MULTI, multi) == ErrorCode.NO_AUTH, path
        assert await send(port, ANNS, OpCode.DELETE, DeleteRequest(lease, -1)) == ErrorCode.OK
        heartbeat = CreateRequest(lease, b"", [*OPEN_ACL], 0)
        assert await send(port, BOBS, OpCode.CREATE, heartbeat) == ErrorCode.NO_AUTH
        assert await send(port, ANNS, OpCode.DELETE, DeleteRequest("/zkpy/kv", -1)) == ErrorCode.OK


async def test_other_znodes_are_deleted_by_the_acl_of_their_parent(tmp_path):
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        for path in ("/a", "/services/web/b"):
            create = CreateRequest(path, b"", [ACL(31, *ANNS[0])], 0)
            assert await send(port, ANNS, OpCode.CREATE, create) == ErrorCode.OK
            assert await send(port, (), OpCode.DELETE, DeleteRequest(path, -1)) == ErrorCode.OK


async def test_a_stranger_takes_no_service_away_by_its_node(tmp_path):
    async with serving(tmp_path) as port:
        assert (await port.put(REGISTER, {"Name": "web", "ID": "a"}, **ANN))[0] == 200
        node = {"Node": "127.0.0.1", "Address": "127.0.0.1"}
        assert (await port.put("agent/maintenance?enable=true"))[0] == 403
        assert (await port.put("catalog/deregister", node))[0] == 403
        await port.put("catalog/register", {**node, "Check": {"Name": "x", "Status": "critical"}})
        assert await port.ids("?passing") == ["a"] and port.has("/services/web/a")


async def test_sessions_lists_and_transactions_follow_the_rules_for_keys(tmp_path):
    async with serving(tmp_path) as port:
        session = (await port.put("session/create", {"TTL": "1h"}))[1]["ID"]
        await port.put("kv/a", 1)
        await keep_keys_for_ann(port)
        for headers, status in (({}, 403), (ANN, 200)):
            for path in ("create", f"renew/{session}", f"destroy/{session}"):
                assert (await port.put(f"session/{path}", **headers))[0] == status
            assert (await port.get("kv/?keys", **headers))[0] == status


async def test_a_request_for_another_namespace_is_refused(tmp_path):
    async with serving(tmp_path) as port:
        for header in ("X_Consul_Namespace", "X_Consul_Partition"):
            assert (await port.put("kv/a", 1, **{header: "team"}))[0] == 400
            assert (await port.put("kv/a", 1, **{header: "default"}))[0] == 200
        assert (await port.get("kv/a", Origin="http://localhost"))[0] == 200, "a page may read"


async def test_a_machine_is_changed_by_the_user_who_has_all_its_services(tmp_path):
    """A service that has only the address of a node is not on that node."""
    far = {"host": "127.0.0.2"}
    async with serving(tmp_path) as port:
        await port.put(REGISTER, {"Name": "web", "ID": "a", "Address": "127.0.0.2"}, **ANN)
        assert (await port.put("agent/maintenance?enable=true", **ANN))[0] == 200
        assert (await port.put("agent/maintenance?enable=true", **far))[0] == 200
        assert (await port.put("catalog/deregister", {}))[0] == 400
        assert (await port.put("catalog/deregister", {"Node": "127.0.0.2"}))[0] == 200
        assert await port.ids() == ["a"]
        await port.register(ID="b")
        session = (await port.put("session/create", {"TTL": "1h", "Checks": []}))[1]["ID"]
        assert (await port.put("catalog/deregister", {"Node": "127.0.0.1"}))[0] == 403
        assert (await port.put(f"session/renew/{session}"))[0] == 200
        assert await port.ids() == ["a", "b"]


@pytest.mark.parametrize(
    ("is_standalone", "query", "has_joined", "is_current"),
    [
        (True, "", True, True),
        (False, "stale", True, True),
        (False, "", True, False),
        (False, "stale", False, False),
    ],
)
def test_a_member_reads_keys_at_once_only_if_it_knows_the_acls(
    is_standalone, query, has_joined, is_current
):
    replica = Mock(keys=Mock(has_joined=has_joined))
    store = KeyStore(Mock(audit=None), replica, None, is_standalone=is_standalone)
    assert store.is_current(parse_query(query)) == is_current


@pytest.mark.parametrize(
    ("refusal", "status", "text"),
    [
        (refusals.NO_SPACE, 507, "the store is full"),
        (refusals.NO_LEADER, 500, "No cluster leader: "),
        ((3, "wrong"), 500, "wrong"),
    ],
)
def test_a_refusal_of_the_core_is_none_of_rights(refusal, status, text):
    with pytest.raises(Refusal) as caught:
        _unless_refused(refusals.Refusal(*refusal))
    assert caught.value.status == status and caught.value.text.startswith(text)


async def test_a_key_is_neither_read_nor_changed_by_a_stranger(tmp_path):
    async with serving(tmp_path) as port:
        for key in ("a", "ab"):
            await port.put(f"kv/{key}", 1)
        await keep_keys_for_ann(port)
        read, write = ([{"KV": {"Verb": verb, "Key": "ab"}}] for verb in ("get", "set"))
        for path, body in (("kv/a", 2), ("txn", read), ("txn", write)):
            assert (await port.put(path, body))[0] == 403
        assert (await port.get("kv/a"))[0] == 403
        assert "KnownLeader" in (await port.put("txn", read, **ANN))[1]
        assert "KnownLeader" not in (await port.put("txn", write, **ANN))[1]
        await port.ask("DELETE", "/v1/kv/a", **ANN)
        for path, status in (("kv/a", 404), ("kv/a?keys", 200)):
            assert (await port.get(path, **ANN))[0] == status
            assert "X-Consul-KnownLeader: true" in port.last_head


def test_dns_shows_nothing_behind_a_login_or_before_the_services_are_read():
    for tokens, was_loaded, is_shown in (((), True, True), (None, True, False), ((), False, False)):
        site = Mock(_tokens=Mock(anonymous=tokens), _watch=Mock(was_loaded=was_loaded))
        assert (CatalogSite.look(site) is not None) == is_shown


@pytest.mark.parametrize(
    ("path", "body"),
    [("agent/maintenance?enable=true", None), ("catalog/deregister", {"Node": "127.0.0.1"})],
)
async def test_a_member_that_cannot_catch_up_judges_no_change_of_a_machine(
    tmp_path, monkeypatch, path, body
):
    """Another user may have registered a service there through another member."""
    async with serving(tmp_path) as port:
        await port.register(ID="a")
        monkeypatch.setattr(CatalogWatch, "sync", AsyncMock(side_effect=Refusal(500, "cut off")))
        assert await port.put(path, body) == (500, "cut off")
        assert await port.ids("?passing&stale") == ["a"]


@pytest.mark.parametrize("path", ["kv/a?stale", "kv/a?stale&recurse"])
async def test_a_stale_read_tells_that_there_is_no_leader(tmp_path, monkeypatch, path):
    async with serving(tmp_path) as port:
        await port.put("kv/a", 1)
        monkeypatch.setattr(KeyStore, "has_leader", False)
        assert (await port.get(path))[0] == 200
        assert "X-Consul-KnownLeader: false" in port.last_head


@pytest.mark.parametrize(("query", "wait_ms"), [("&index=1&wait=16s", 17_000), ("&wait=16s", 0)])
async def test_another_data_centre_gets_the_time_of_a_blocking_query(
    tmp_path, monkeypatch, query, wait_ms
):
    pass_on = AsyncMock(return_value=say(200, "there"))
    monkeypatch.setattr(Datacenters, "pass_on", pass_on)
    async with serving(tmp_path) as port:
        assert (await port.get(f"kv/a?dc=dc2{query}"))[0] == 200
    assert pass_on.call_args.args[-1] == wait_ms
