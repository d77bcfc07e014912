"""Deleting subtrees and prefixes, editing ACLs, deregistering, and ending sessions and leases."""

import asyncio
import json
import logging
from itertools import count

import pytest

from tests.console.test_rights import ANN, ANNS, create
from tests.console.test_stores import ask, both, put
from tests.server.all_ports import send, serving
from tests.server.fakes import until
from zkpy.base.errors import ZkError
from zkpy.base.zxid import show
from zkpy.console import subtree
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.server.admin import console_sessions
from zkpy.server.admin.console import CHANGES
from zkpy.server.listeners import ADMIN
from zkpy.state.listing import WIDE
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    GetACLRequest,
    SetACLRequest,
    SetDataRequest,
)

LOOPS = ["uvloop"]
AUDITED = "audit.enable=true"
SUPERUSER = f"DigestAuthenticationProvider.superDigest={digest_id(b's:s')}"
READ_ONLY = [ACL(int(Perm.READ), "world", "anyone"), *ANNS]
ALL = ["read", "write", "create", "delete", "change the ACL"]
TREE = ("/t", "/t/a", "/t/a/x", "/t/b", "/t/c", "/t/c/y")


@pytest.fixture
def audit(caplog):
    """Returns the audit log's lines since the last call that have this text."""
    caplog.set_level(logging.INFO)

    def take(text):
        lines = [each.message for each in caplog.records if each.name == "zkpy.audit"]
        caplog.clear()
        return [line.replace("\t", " ") for line in lines if text in line]

    return take


async def plant(clients):
    client = clients.zookeeper("ann:pw")
    for path in (*TREE, "/t2"):
        await create(client, path)
    return client


async def names(clients, path, **more):
    return [
        row["name"] for row in (await ask(clients, "children", path=path, size=9, **more))["rows"]
    ]


async def counted(clients, path, store="", **more):
    """The arguments for the deletion of what is there now."""
    as_of = (await ask(clients, f"{store}count", path=path, **more))["as_of"]
    return {"path": path, "as_of": as_of, **more}


# --- subtrees


@pytest.mark.parametrize("batch", [1, 4, 500])
async def test_a_subtree_is_counted_and_deleted(tmp_path, audit, caplog, monkeypatch, batch):
    monkeypatch.setattr(subtree, "BATCH", batch)
    async with serving(tmp_path, AUDITED) as clients:
        client = await plant(clients)
        await client.request(OpCode.SET_DATA, SetDataRequest("/t/b", b"four", 0))
        await create(client, "/t/held", mode=CreateMode.EPHEMERAL)
        found = await ask(clients, "count", path="/t")
        assert (found["count"], found["bytes"], found["ephemerals"]) == (7, 4, 1)
        asked = {"path": "/t", "as_of": found["as_of"], "login": ANN}
        assert await ask(clients, "delete-all", **asked) == {"deleted": 7}
        assert {"t", "t2"} & {*await names(clients, "/")} == {"t2"}
        assert "console: delete-all '/t' by 'ann'" in caplog.text
        lines = audit("operation=delete")
        assert len(lines) == 7 and all("digest:ann" in line for line in lines)
        assert lines[-1].endswith("operation=delete znode=/t result=success")


async def test_long_paths_are_deleted_in_requests_that_the_server_takes(tmp_path):
    async with serving(tmp_path, "jute.maxbuffer=4096") as clients:
        client = await plant(clients)
        for number in range(9):
            await create(client, f"/t/{'ü' * 500}{number}")
        assert await ask(clients, "delete-all", **await counted(clients, "/t")) == {"deleted": 15}


async def test_a_parent_of_very_many_children_is_deleted(tmp_path):
    """The tree keeps a long list of names in another form, which shrinks during the walk."""
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        await asyncio.gather(*(create(client, f"/t/a/{number}") for number in range(2 * WIDE)))
        found = await ask(clients, "delete-all", **await counted(clients, "/t"))
        assert found["deleted"] == 2 * WIDE + len(TREE) and "t" not in await names(clients, "/")


WRITES = [
    (OpCode.CREATE, CreateRequest("/t/c/new", b"", [*OPEN_ACL], 0)),
    (OpCode.SET_DATA, SetDataRequest("/t/c", b"new", 0)),
]


@pytest.mark.parametrize("write", WRITES)
async def test_a_write_after_the_count_saves_the_whole_subtree(tmp_path, monkeypatch, write):
    monkeypatch.setattr(subtree, "BATCH", 1)
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        asked = await counted(clients, "/t")
        await client.request(*write)
        status, answer = await clients.console("delete-all", **asked)
        assert status == 409 and "Nothing was deleted" in answer["error"]
        assert await names(clients, "/t/a") == ["x"]
        await ask(clients, "delete-all", **await counted(clients, "/t"))


def interrupt(monkeypatch, act):
    """Let the second multi of a deletion wait for `act`, after it has been made."""
    monkeypatch.setattr(subtree, "BATCH", 3)
    send, turns = subtree._send, count()

    class Late:
        def __init__(self, client):
            self.session, self._client = client.session, client

        async def request(self, *request):
            if next(turns) == 1:
                await act()
            return await self._client.request(*request)

    def send_late(reader, *more):
        return send(subtree.Reader(Late(reader.client), reader.tables, reader.rest), *more)

    monkeypatch.setattr(subtree, "_send", send_late)


@pytest.mark.parametrize(
    ("write", "status", "why"),
    [
        (WRITES[0], 409, "created a child of /t/c"),
        (WRITES[1], 409, "has written /t/c"),
        ((OpCode.SET_ACL, SetACLRequest("/t/c", READ_ONLY, 0)), 403, "delete /t/c/y"),
    ],
)
async def test_a_deletion_that_stops_says_where(tmp_path, monkeypatch, write, status, why):
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        interrupt(monkeypatch, lambda: client.request(*write))
        got, answer = await clients.console("delete-all", **await counted(clients, "/t"))
        assert got == status and why in answer["error"] and "after 3 znodes" in answer["error"]
        assert await names(clients, "/t") == ["c"] and "y" in await names(clients, "/t/c")


async def test_a_deletion_that_loses_its_connection_does_not_claim_a_number(tmp_path, monkeypatch):
    async def lose():
        raise ZkError(ErrorCode.CONNECTION_LOSS)

    async with serving(tmp_path) as clients:
        await plant(clients)
        interrupt(monkeypatch, lose)
        status, answer = await clients.console("delete-all", **await counted(clients, "/t"))
        assert status == 503 and "after 3 znodes. Up to 3 more may be gone" in answer["error"]


async def test_a_znode_that_goes_by_itself_does_not_stop_a_deletion(tmp_path, monkeypatch):
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        interrupt(monkeypatch, lambda: client.request(OpCode.DELETE, DeleteRequest("/t/c/y", 0)))
        assert await ask(clients, "delete-all", **await counted(clients, "/t")) == {"deleted": 5}
        assert "t" not in await names(clients, "/")


@pytest.mark.parametrize(("acl", "why"), [(READ_ONLY, "delete /t/c/y"), (ANNS, "/t/c does not")])
async def test_acls_below_the_top_refuse_count_and_deletion(tmp_path, audit, acl, why):
    async with serving(tmp_path, AUDITED) as clients:
        client = await plant(clients)
        await client.request(OpCode.SET_ACL, SetACLRequest("/t/c", acl, 0))
        anns = await counted(clients, "/t", login=ANN)
        for request in ("count", "delete-all"):
            status, answer = await clients.console(request, **{**anns, "login": None})
            assert status == 403 and why in answer["error"]
        assert len(audit("multiOperation\tresult=failure")) == (acl is READ_ONLY)
        assert await ask(clients, "delete-all", **anns) == {"deleted": 6}


# --- prefixes


@both
async def test_a_prefix_is_deleted_unless_it_was_written_after_the_count(tmp_path, audit, store):
    async with serving(tmp_path, AUDITED) as clients:
        for key in ("a", "a/", "a/1", "a/b/2", "a0"):
            await put(clients, store, key)
        assert (await ask(clients, f"{store}/count", path="a/"))["count"] == 3
        for written in ("a/new", "a/1"):
            asked = await counted(clients, "a/", f"{store}/")
            await put(clients, store, written, b"later")
            assert (await clients.console(f"{store}/delete-all", **asked))[0] == 409
        asked = await counted(clients, "a/", f"{store}/")
        await put(clients, store, "a0", b"elsewhere")
        audit("")
        assert (await ask(clients, f"{store}/delete-all", **asked))["deleted"] == 4
        rows = (await ask(clients, f"{store}/children", path=""))["rows"]
        assert [row["name"] for row in rows] == ["a", "a0"]
        mine = audit("protocol=")
        if store == "etcd":
            assert "operation=DeleteRange key=a/ range_end=a0 deleted=4 result=success" in mine[0]
        else:
            await clients.consul("DELETE", "kv/a/?recurse")
            assert mine == audit("operation=delete-tree")


async def test_consuls_prefix_with_two_slashes_is_not_the_one_with_one(tmp_path):
    async with serving(tmp_path) as clients:
        await put(clients, "consul", "a/1")
        assert (await ask(clients, "consul/count", path="a//"))["count"] == 0
        await ask(clients, "consul/delete-all", **await counted(clients, "a//", "consul/"))
        assert await clients.consul("GET", "kv/?keys") == ["a/1"]


async def test_etcds_roles_decide_on_prefixes_and_leases(tmp_path, audit):
    async with serving(tmp_path, AUDITED) as clients:
        for lease, key in ((0xA, "/app/own/a"), (0xB, "/app/b")):
            await clients.etcd("lease/grant", ID=lease, TTL=600)
            await put(clients, "etcd", key, lease=lease)
        await put(clients, "etcd", "/app/own/c")
        await clients.switch_on_etcds_users()
        assert (await clients.console("etcd/count", path="/", login=ANN))[0] == 403
        asked = await counted(clients, "/app/", "etcd/", login=ANN)
        assert (await clients.console("etcd/delete-all", **asked))[0] == 403
        for lease, status in (("b", 403), ("a", 200), ("a", 404)):
            assert (await clients.console("etcd/end", id=lease, login=ANN))[0] == status
        asked = await counted(clients, "/app/own/", "etcd/", login=ANN)
        assert (await ask(clients, "etcd/delete-all", **asked))["deleted"] == 1
        assert (await ask(clients, "etcd/count", path="/app/", login=ANN))["count"] == 1
        assert [f"{line.split()[3]} {line.split()[-1]}" for line in audit("user=ann")] == [
            "operation=DeleteRange result=failure",
            "operation=LeaseRevoke result=failure",
            "operation=LeaseRevoke result=success",
            "operation=LeaseRevoke result=failure",
            "operation=DeleteRange result=success",
        ]


async def test_acls_decide_on_consuls_prefixes_and_sessions(tmp_path, audit):
    async with serving(tmp_path, AUDITED, SUPERUSER) as clients:
        session = (await clients.consul("PUT", "session/create", {"TTL": "1h"}))["ID"]
        await put(clients, "consul", "a/own/1", acquire=session)
        root, blind = clients.zookeeper("s:s"), [ACL(int(Perm.WRITE), "world", "anyone"), *ANNS]
        for path, acl in (("", READ_ONLY), ("/a", OPEN_ACL), ("/a/own", blind)):
            await create(root, f"/zkpy/kv{path}", acl)
        anns = await counted(clients, "a/", "consul/", login=ANN)
        strangers = {**anns, "login": None}
        for request in ("consul/count", "consul/delete-all"):
            assert (await clients.console(request, **strangers))[0] == 409, "it sees no key"
        await root.request(OpCode.SET_ACL, SetACLRequest("/zkpy/kv/a/own", READ_ONLY, 0))
        audit("")
        assert (await clients.console("consul/delete-all", **strangers))[0] == 403
        assert (await clients.console("consul/end", id=session))[0] == 403
        assert len(audit("result=failure")) == 2
        assert await ask(clients, "consul/delete-all", **anns) == {"deleted": 1}
        await ask(clients, "consul/end", id=session, login=ANN)
        assert await clients.consul("GET", "session/list") == []
        (line,) = audit("destroy-session")
        assert "user=digest:ann ip=127.0.0.1" in line and line.endswith("result=success")


# --- ACLs


async def test_an_acl_is_replaced_by_a_user_who_may(tmp_path, audit):
    async with serving(tmp_path, AUDITED) as clients:
        client = clients.zookeeper("ann:pw")
        await create(client, "/a", READ_ONLY)
        masked = {"path": "/a", "version": 0, "acl": (await ask(clients, "node", path="/a"))["acl"]}
        assert (await clients.console("set-acl", **masked))[0] == 403
        assert (await clients.console("set-acl", **masked, login=ANN))[0] == 400

        _, anns = (await ask(clients, "node", path="/a", login=ANN))["acl"]
        bobs = {"scheme": "digest", "id": "bob", "password": "new", "perms": ["read", "write"]}
        asked = {"path": "/a", "version": 0, "acl": [anns, bobs], "login": ANN}
        await ask(clients, "set-acl", **asked)
        stored = (await client.request(OpCode.GET_ACL, GetACLRequest("/a"))).acl
        assert stored == [*ANNS, ACL(3, "digest", digest_id(b"bob:new"))]
        refused, done = audit("operation=setAcl")
        assert refused.endswith("failure") and "digest:ann " in done
        assert done.endswith("znode=/a acl=digest:ann:cdrwa,digest:bob:rw result=success")
        assert (await clients.console("set-acl", **asked))[0] == 409, "it is another version now"


async def test_an_acl_that_locks_its_author_out_needs_a_second_yes(tmp_path):
    async with serving(tmp_path) as clients:
        await create(clients.zookeeper(), "/a")
        asked = {"path": "/a", "version": 0, "acl": [{"scheme": "ip", "id": "::1", "perms": ALL}]}
        status, answer = await clients.console("set-acl", **asked)
        assert status == 409 and answer["locks_out"]
        await ask(clients, "set-acl", **asked, is_sure=True)
        assert (await clients.console("node", path="/a"))[0] == 403


# --- instances and sessions


async def test_an_instance_is_deregistered_by_its_owner(tmp_path, audit):
    async with serving(tmp_path, AUDITED) as clients:
        for id in ("w1", "w2"):
            service = {"Name": "web", "ID": id, "Check": {"TTL": "1h"}}
            await clients.consul("PUT", "agent/service/register", service, token="ann:pw")
        first, _ = (await ask(clients, "consul/service", name="web"))["rows"]
        asked = {"name": "web", "node": first["node"], "id": "w1"}
        assert (await clients.console("consul/deregister", **asked))[0] == 403
        await ask(clients, "consul/deregister", **asked, login=ANN)
        assert [
            row["id"] for row in (await ask(clients, "consul/service", name="web"))["rows"]
        ] == ["w2"]
        refused, done = audit("operation=catalog/deregister")
        assert refused.endswith("failure") and done.endswith("serviceid=w1 result=success")


async def test_an_instance_of_zookeepers_clients_is_not_reported_as_gone(tmp_path):
    async with serving(tmp_path) as clients:
        client = clients.zookeeper()
        await clients.consul("PUT", "agent/service/register", {"Name": "web"})
        data = json.dumps({"name": "web", "id": "z", "address": "10.0.0.1", "port": 1}).encode()
        await client.request(OpCode.CREATE, CreateRequest("/services/web/z", data, [*OPEN_ACL], 0))
        asked = {"name": "web", "node": "10.0.0.1", "id": "z"}
        status, answer = await clients.console("consul/deregister", **asked)
        assert status == 409 and "delete its znode" in answer["error"]


@pytest.mark.parametrize("protection", ["", "acl", "admin.snapshot.enabled=false"])
async def test_a_session_is_ended_by_a_user_who_would_get_its_password(tmp_path, audit, protection):
    options = [protection] if "=" in protection else []
    async with serving(tmp_path, AUDITED, SUPERUSER, *options) as clients:
        client = clients.zookeeper("ann:pw")
        acl = ANNS if protection == "acl" else OPEN_ACL
        await create(client, "/held", acl, CreateMode.EPHEMERAL)
        session = client.session
        asked = {"id": show(session), "login": ["s", "s"] if protection else None}
        for login in (None, ANN) if protection else ():
            status, answer = await clients.console("end", id=show(session), login=login)
            assert status == 403 and "Only the superuser" in answer["error"]
        assert "held" in await names(clients, "/")
        await ask(clients, "end", **asked)
        assert "held" not in await names(clients, "/")
        assert len(audit(f"session={show(session)}\toperation=ephemeralZNodeDeletion")) == 1
        await until(lambda: client.session != session)
        assert (await clients.console("end", **asked))[0] == 404


async def test_ending_a_session_deletes_no_ephemeral_against_an_acl(tmp_path):
    """An ACL that forbids only changes does not keep a stranger from a backup."""
    async with serving(tmp_path, SUPERUSER) as clients:
        client = clients.zookeeper()
        await create(client, "/brokers", [ACL(int(Perm.READ | Perm.CREATE), "world", "anyone")])
        await create(client, "/brokers/1", mode=CreateMode.EPHEMERAL)
        status, answer = await clients.console("end", id=show(client.session))
        assert status == 403 and "delete /brokers/1" in answer["error"]
        assert await names(clients, "/brokers") == ["1"]
        await ask(clients, "end", id=show(client.session), login=["s", "s"])
        assert await names(clients, "/brokers") == []


@pytest.mark.parametrize(("losses", "status"), [(1, 200), (console_sessions.TRIES, 409)])
async def test_a_client_may_take_its_session_back(tmp_path, monkeypatch, losses, status):
    close, turns = console_sessions.send_requests, count()

    async def close_late(*request):
        if next(turns) < losses:
            raise ZkError(ErrorCode.SESSION_MOVED)
        await close(*request)

    monkeypatch.setattr(console_sessions, "send_requests", close_late)
    async with serving(tmp_path) as clients:
        client = clients.zookeeper()
        await create(client, "/held", mode=CreateMode.EPHEMERAL)
        assert (await clients.console("end", id=show(client.session)))[0] == status
        assert ("held" in await names(clients, "/")) == (status != 200)


# --- all of them


async def test_repairs_work_at_the_bound_on_data(tmp_path):
    async with serving(tmp_path, "maxDataBytes=1MiB") as clients:
        client = await plant(clients)
        await clients.etcd("lease/grant", ID=0xA, TTL=600)
        session = (await clients.consul("PUT", "session/create", {"TTL": "1h"}))["ID"]
        await clients.consul("PUT", "agent/service/register", {"Name": "web"})
        for store in ("etcd", "consul"):
            await put(clients, store, "a/1")
        for path in ("/t2/1", "/t2/2"):
            await client.request(OpCode.CREATE, CreateRequest(path, bytes(540_000), [*OPEN_ACL], 0))

        await ask(clients, "delete-all", **await counted(clients, "/t"))
        for store in ("etcd/", "consul/"):
            await ask(clients, f"{store}delete-all", **await counted(clients, "a/", store))
        await ask(clients, "etcd/end", id="a")
        await ask(clients, "consul/end", id=session)
        await ask(clients, "consul/deregister", name="web", node="127.0.0.1", id="web")
        await ask(clients, "end", id=show(client.session))
        status, answer = await clients.console("create", path="/more", data="")
        assert status == 409 and "maxDataBytes" in answer["error"], "it was full all the while"


async def test_unsound_repairs_get_a_reason_and_change_nothing(tmp_path):
    def entry(scheme, id, **more):
        return {
            "path": "/",
            "version": 0,
            "acl": [{"scheme": scheme, "id": id, "perms": ALL, **more}],
        }

    async with serving(tmp_path) as clients:
        for request, question in (
            ("count", {"path": "/"}),
            ("delete-all", {"path": "/zookeeper", "as_of": "99"}),
            ("delete-all", {"path": "/a"}),
            ("etcd/delete-all", {"path": "", "as_of": "99"}),
            ("etcd/delete-all", {"path": "a", "as_of": "-1"}),
            ("consul/delete-all", {"path": "", "as_of": "99"}),
            ("consul/delete-all", {"path": "\udcff", "as_of": "99"}),
            ("consul/deregister", {"name": "a", "node": "127.0.0.1", "id": ""}),
            ("consul/end", {}),
            ("etcd/end", {"id": "lease"}),
            ("etcd/end", {"id": "f" * 16}),
            ("end", {"id": 1}),
            ("set-acl", {"path": "/", "version": 0}),
            ("set-acl", {"path": "/", "version": 0, "acl": []}),
            ("set-acl", entry("world", "anyone", perms=[{}])),
            ("set-acl", entry("world", "anyone", password="pw")),
            ("set-acl", entry("world", "all")),
            ("set-acl", entry("auth", "")),
            ("set-acl", entry("digest", "ann:password")),
        ):
            status, answer = await clients.console(request, **question)
            assert status == 400 and answer["error"], (request, question, answer)


async def test_a_page_of_another_site_can_ask_for_no_change(tmp_path):
    async with serving(tmp_path) as clients:
        foreign = {"Content-Type": "application/json", "Sec-Fetch-Site": "cross-site"}
        for verb in CHANGES:
            for headers, status in ((foreign, 403), ({"Content-Type": "text/plain"}, 415)):
                sent = (clients.ports[ADMIN], "POST", f"/console/api/{verb}", {}, headers)
                assert (await asyncio.to_thread(send, *sent))[0] == status
