"""The console and the admin server allow only what a user could do at the protocol's own port."""

import json

import attrs
import pytest

from tests.server.all_ports import encode, serving
from tests.server.authority import Authority, lines_of
from zkpy.config import option_setting, standalone
from zkpy.config.reach import CONSUL, ETCD, ZOOKEEPER, Entrance, entrances_of, why_out_of_reach
from zkpy.console.key_requests import ON_CONSUL, ON_ETCD
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.server.admin.console import ON_TREE
from zkpy.wire.codes import CreateMode, OpCode, Perm
from zkpy.wire.records import ACL, OPEN_ACL, CreateRequest, ExistsRequest

LOOPS = ["uvloop"]
ANN = ["ann", "pw"]
ANNS = [ACL(int(Perm.ALL), "digest", digest_id(b"ann:pw"))]
EVERY_REQUEST = (
    *(name for name in ON_TREE if name != "login"),
    *(f"etcd/{name}" for name in ON_ETCD if name != "login"),
    *(f"consul/{name}" for name in ON_CONSUL),
)
QUESTION = {
    "path": "/a",
    "below": "/",
    "text": "a",
    "size": 9,
    "version": 2,
    "data": "",
    "name": "a",
    "node": "a",
    "id": "a",
    "as_of": "99",
    "acl": [],
}
REQUIRED = ("enforce.auth.enabled=true", "enforce.auth.schemes=digest")


async def create(client, path, acl=OPEN_ACL, mode=0):
    await client.request(OpCode.CREATE, CreateRequest(path, b"", [*acl], mode))


async def test_etcds_roles_decide_and_a_revoked_one_ends_at_once(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.etcd("lease/grant", ID=0xA, TTL=600)
        await clients.etcd("kv/put", key=b"/hidden/a", value=b"hidden", lease=0xA)
        await clients.etcd("kv/put", key=b"/app/colour", value=b"red")
        root = await clients.switch_on_etcds_users()
        for request in (each for each in EVERY_REQUEST if each.startswith("etcd/")):
            assert (await clients.console(request, **QUESTION))[0] == 401, request
        assert (await clients.console("etcd/node", path="/app/colour", login=["ann", "no"]))[
            0
        ] == 400

        status, top = await clients.console("etcd/children", path="/", login=ANN)
        assert (status, top["rows"]) == (200, [{"name": "app/", "children": 1}])
        ann = {"login": ANN, "token": top["token"]}
        for request in ON_ETCD:
            asked = {**QUESTION, "path": "/hidden/a", "below": "", **ann}
            assert "hidden" not in json.dumps(await clients.console(f"etcd/{request}", **asked))
        for path, wanted in (("/app/own/new", 200), ("/app/new", 403)):
            assert (await clients.console("etcd/create", path=path, data="", **ann))[0] == wanted
        await clients.etcd("auth/user/revoke", root, name="ann", role="app")
        assert (await clients.console("etcd/node", path="/app/colour", **ann))[0] == 403


async def test_the_acl_of_consuls_keys_decides(tmp_path):
    async with serving(
        tmp_path, f"DigestAuthenticationProvider.superDigest={digest_id(b's:s')}"
    ) as clients:
        session = (await clients.consul("PUT", "session/create", {"TTL": "1h"}))["ID"]
        await clients.consul("PUT", f"kv/own/hidden?acquire={session}", b"hidden")
        await create(clients.zookeeper("s:s"), "/zkpy/kv")
        await create(clients.zookeeper("s:s"), "/zkpy/kv/own", ANNS)
        for request in ON_CONSUL:
            for path in ("", "own/", "own/hidden"):
                asked = {**QUESTION, "path": path, "below": path, "text": "h"}
                answer = json.dumps(await clients.console(f"consul/{request}", **asked))
                assert "hidden" not in answer and encode("hidden") not in answer
        _, node = await clients.console("consul/node", path="own/hidden", login=ANN)
        assert node["data"] == encode("hidden"), "the stranger has changed nothing"


async def test_a_required_login_holds_for_every_request(tmp_path):
    async with serving(tmp_path, *REQUIRED) as clients:
        for request in EVERY_REQUEST:
            asked = {**QUESTION, "id": "0x1"} if request == "end" else QUESTION
            assert (await clients.console(request, **asked))[0] in (401, 403), request
        for request in ("children", "consul/children"):
            assert (await clients.console(request, path="/", size=9, login=ANN))[0] == 200
        for command in ("dump", "watches", "watches_by_path"):
            status, answer = await clients.admin(f"/commands/{command}")
            assert status == 403 and "4lw.commands.whitelist" in answer["error"]


@pytest.mark.parametrize(("words", "is_shown"), [("srvr", False), ("*", True)])
async def test_commands_name_a_hidden_path_only_if_their_words_do(tmp_path, words, is_shown):
    async with serving(tmp_path, f"4lw.commands.whitelist={words}") as clients:
        client = clients.zookeeper("ann:pw")
        await create(client, "/own", ANNS)
        for path in ("/open", "/own/hidden"):
            await create(client, path, mode=CreateMode.EPHEMERAL)
            await client.request(OpCode.EXISTS, ExistsRequest(path, True))
        for command in ("dump", "watches", "watches_by_path"):
            answer = json.dumps(await clients.admin(f"/commands/{command}"))
            assert "/open" in answer and ("hidden" in answer) == is_shown


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    """The lines of zoo.cfg with the stores for clients."""
    authority = Authority(tmp_path_factory.mktemp("authority"))
    return lines_of(authority, authority.issue())


async def test_keys_behind_a_certificate_are_not_shown_without_one(tmp_path, stores):
    async with serving(tmp_path, "etcdTls=true", "etcdAddress=127.0.0.1", *stores) as clients:
        for request in ON_ETCD:
            status, answer = await clients.console(f"etcd/{request}", **QUESTION)
            assert status == 403 and "demands a client certificate" in answer["error"]


CERTIFIED = "admin.forceHttps=true admin.needClientAuth=true"


@pytest.mark.parametrize(
    ("protocol", "lines", "on_loopback", "why"),
    [
        (ETCD, "", True, "set etcdPort"),
        (ETCD, "etcdPort=1", True, ""),
        (ETCD, "etcdPort=1", False, "own machine"),
        (ETCD, "etcdPort=1 etcdTls=true", True, "certificate"),
        (ETCD, "etcdPort=1 etcdTls=true ssl.clientAuth=none", False, ""),
        (ETCD, f"etcdPort=1 etcdTls=true {CERTIFIED}", False, ""),
        (ETCD, "etcdPort=1 etcdTls=true admin.forceHttps=true", True, "certificate"),
        (
            ETCD,
            "etcdPort=1 etcdTls=true admin.portUnification=true admin.needClientAuth=true",
            True,
            "certificate",
        ),
        (
            ETCD,
            f"etcdPort=1 etcdTls=true {CERTIFIED} ssl.quorum.keyStore.location=/a.pem "
            "ssl.quorum.trustStore.location=/other.pem",
            True,
            "same trust store",
        ),
        (ETCD, "etcdPort=1 etcdTls=true admin.enableServer=false", True, "certificate"),
        (ETCD, "etcdPort=1 secureClientPort=2", True, ""),
        (CONSUL, "catalogPort=1", False, "own machine"),
        (CONSUL, f"catalogPort=1 catalogHttps=true {CERTIFIED}", True, ""),
        (ZOOKEEPER, "", False, "own machine"),
        (ZOOKEEPER, "secureClientPort=1 secureClientPortAddress=0.0.0.0", True, ""),
        (ZOOKEEPER, "secureClientPort=1 secureClientPortAddress=0.0.0.0", False, "certificate"),
    ],
)
def test_a_port_is_in_reach_if_the_client_could_connect(stores, protocol, lines, on_loopback, why):
    config = standalone("/data", 2181, map(option_setting, (*stores, *lines.split())))
    found = why_out_of_reach(config, protocol, on_loopback=on_loopback)
    assert why in found and bool(found) == bool(why)


@pytest.mark.parametrize(
    ("admin", "port", "is_in_reach"),
    [
        ({}, {}, True),
        ({"crl": True}, {"crl": True}, True),
        ({"crl": True}, {}, True),
        ({}, {"crl": True}, False),
        ({"client_auth": "want"}, {}, False),
        ({"trust_store": None}, {}, False),
        ({}, {"trust_store": None}, False),
    ],
)
def test_a_certificate_counts_only_if_the_protocols_port_would_take_it(
    stores, admin, port, is_in_reach
):
    config = standalone("/data", 2181, map(option_setting, (*stores, "etcdPort=1", "etcdTls=true")))
    via = Entrance(config.client, attrs.evolve(config.tls, **admin))
    config = attrs.evolve(config, tls=attrs.evolve(config.tls, **port))
    assert (not why_out_of_reach(config, ETCD, on_loopback=True, via=via)) == is_in_reach


@pytest.mark.parametrize(
    ("lines", "needs"),
    [
        ("", ""),
        ("catalogHttps=true", "TLS"),
        (f"catalogHttps=true {CERTIFIED}", "TLS and a certificate"),
    ],
)
def test_the_operator_is_told_what_a_port_needs(stores, lines, needs):
    settings = map(option_setting, (*stores, "catalogPort=1", *lines.split()))
    assert entrances_of(standalone("/data", 2181, settings), CONSUL)[0].needs == needs
