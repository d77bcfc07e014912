"""The requests of the page, answered by a whole server."""

import asyncio
import base64
import json
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

import pytest

from tests.console.inside import HEADERS, News, asking
from tests.offline.backups.states import apply
from tests.server.admin.test_backups import SUPERUSER
from tests.server.fakes import until
from tests.simulator.single_server import Solo
from zkpy.base.errors import ZkError
from zkpy.base.web import Request, Response
from zkpy.base.zxid import show
from zkpy.config import option_setting, standalone
from zkpy.console.csrf import find_refusal
from zkpy.console.tree import Refused
from zkpy.replica.status import Tables
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.server.admin import console, console_sessions
from zkpy.server.in_process_client import InProcessClient
from zkpy.state.apply import ReplicatedState
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.records import ACL, OPEN_ACL, CreateRequest, GetDataRequest, SetDataRequest
from zkpy.wire.txn import CloseSessionTxn, CreateSessionTxn

ANN = ["ann", "secret"]
ANNS = [ACL(int(Perm.ALL), "digest", digest_id(b"ann:secret"))]


class Scene:
    """A console, and a client that is not part of it: ann, who made what is hidden."""

    def __init__(self, page, client):
        self.page = page
        self.client = client

    async def create(self, path, data=b"", acl=None, mode=0):
        request = CreateRequest(path, data, acl or list(OPEN_ACL), mode)
        await self.client.request(OpCode.CREATE, request)

    async def owner_of(self, path):
        found = await self.client.request(OpCode.GET_DATA, GetDataRequest(path, False))
        return show(found.stat.ephemeral_owner)


@asynccontextmanager
async def staged(directory, *options):
    async with asking(directory, *options) as page:
        client = InProcessClient(page.driver, "test", auth="ann:secret")
        yield Scene(page, client)
        client.close()


def encode(text):
    return base64.b64encode(text.encode()).decode()


async def test_a_znode_is_shown_in_words(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/a", b"text", mode=CreateMode.EPHEMERAL)
        status, found = await scene.page.ask("node", path="/a")
        assert status == 200
        assert base64.b64decode(found["data"]) == b"text"
        assert found["stat"]["kind"] == "ephemeral"
        session = await scene.owner_of("/a")
        assert found["owner"] == {"session": session, "address": "test:0"}
        everything = list(console.tree.PERMISSIONS.values())
        assert found["acl"] == [{"scheme": "world", "id": "anyone", "perms": everything}]
        status, found = await scene.page.ask("node", path="/none")
        assert (status, found["error"]) == (404, "There is no such znode.")


async def test_acls_decide_what_each_user_sees_and_changes(tmp_path):
    async with staged(tmp_path) as scene:
        page = scene.page
        await scene.create("/private", b"hidden", ANNS)
        await scene.create("/private-child", b"")
        for login in (None, ["ann", "wrong"], ["bob", "secret"]):
            status, found = await page.ask("node", path="/private", login=login)
            assert (status, list(found)) == (403, ["error"])
            assert (await page.ask("children", path="/private", size=9, login=login))[0] == 403
        change = {"path": "/private", "data": encode("new"), "version": 0}
        assert (await page.ask("set", **change))[0] == 403
        assert (await page.ask("set", **change, login=["bob", "secret"]))[0] == 403
        assert await page.ask("set", **change, login=ANN) == (200, {"version": 1})
        status, found = await page.ask("node", path="/private", login=ANN)
        assert base64.b64decode(found["data"]) == b"new"


async def test_a_hidden_child_does_not_hide_its_parent(tmp_path):
    async with staged(tmp_path) as scene:
        page = scene.page
        await scene.create("/app")
        await scene.create("/app/members", b"", ANNS)
        await scene.create("/app/members/a", b"")
        assert (await page.ask("node", path="/app"))[0] == 200
        assert (await page.ask("uses", below="/"))[0] == 200
        for login, children in ((None, 0), (ANN, 1)):
            _, found = await page.ask("children", path="/app", size=9, login=login)
            assert [row["children"] for row in found["rows"]] == [children]


async def test_null_is_not_empty(tmp_path):
    async with staged(tmp_path) as scene:
        for path, data, shown in (("/null", None, None), ("/empty", b"", "")):
            await scene.create(path, data)
            assert (await scene.page.ask("node", path=path))[1]["data"] == shown


async def test_what_is_open_to_anyone_needs_no_user(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/open", b"")
        change = {"path": "/open", "data": encode("new"), "version": 0}
        assert await scene.page.ask("set", **change) == (200, {"version": 1})
        assert (await scene.page.ask("create", path="/open/a", data=encode("")))[0] == 200
        assert (await scene.page.ask("delete", path="/open/a", version=0))[0] == 200


async def test_a_login_tells_whether_there_is_such_a_user(tmp_path):
    async with staged(tmp_path) as scene:
        assert await scene.page.ask("login", login=["eve", "x"]) == (200, {"known": False})
        await scene.create("/private", b"", ANNS)
        assert await scene.page.ask("login", login=ANN) == (200, {"known": True})
        for login in (["ann", "wrong"], ["bob", "secret"]):
            assert await scene.page.ask("login", login=login) == (200, {"known": False})


async def test_a_change_of_another_version_is_refused_with_the_present_one(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/a", b"old")
        await scene.client.request(OpCode.SET_DATA, SetDataRequest("/a", b"theirs", 0))
        change = {"path": "/a", "data": encode("mine"), "version": 0, "login": ANN}
        status, found = await scene.page.ask("set", **change)
        assert status == 409
        assert base64.b64decode(found["node"]["data"]) == b"theirs"
        assert found["node"]["stat"]["version"] == 1
        assert (await scene.page.ask("delete", path="/a", version=0, login=ANN))[0] == 409
        assert (await scene.page.ask("delete", path="/a", version=-1, login=ANN))[0] == 400
        assert (await scene.page.ask("delete", path="/a", version=1, login=ANN))[0] == 200


async def test_a_new_child_is_as_open_as_its_parent_or_its_creators(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/open")
        await scene.create("/private", b"", ANNS)
        for path, schemes in (("/open/a", ["world"]), ("/private/a", ["digest"])):
            asked = {"path": path, "data": encode("new"), "login": ANN}
            assert await scene.page.ask("create", **asked) == (200, {})
            _, found = await scene.page.ask("node", path=path, login=ANN)
            assert [each["scheme"] for each in found["acl"]] == schemes
            assert (await scene.page.ask("create", **asked))[0] == 409
        acl = [ACL(int(Perm.READ | Perm.CREATE), "world", "anyone")]
        await scene.create("/board", b"", acl)
        status, found = await scene.page.ask("create", path="/board/a", data="")
        assert status == 403 and "belongs to its creator" in found["error"]


async def test_a_long_list_of_children_comes_in_pages(tmp_path, monkeypatch):
    monkeypatch.setattr(console.tree, "AT_ONCE", 7)

    async with staged(tmp_path) as scene:
        names = sorted(f"n{i * 37 % 100}" for i in range(100))
        for name in reversed(names):
            await scene.create(f"/{name}")
        seen = []
        more = True
        while more:
            after = seen[-1] if seen else None
            _, found = await scene.page.ask("children", path="/", size=30, after=after)
            seen += [row["name"] for row in found["rows"]]
            more = found["more"]
        assert [name for name in seen if name != "zookeeper"] == names
        _, found = await scene.page.ask("children", path="/", size=30, find="n9")
        assert [row["name"] for row in found["rows"]] == [n for n in names if "n9" in n]


async def test_very_many_children_are_read_with_rests(monkeypatch):
    monkeypatch.setattr(console.tree, "AT_ONCE", 3)
    names, left = list("abcdefghij"), []
    tables = Mock(children=lambda path: (names.pop(0) for _ in range(10)))
    rest = AsyncMock(side_effect=lambda: left.append(len(names)))
    parts = console.tree.Reader(AsyncMock(), tables, rest).in_parts("/")
    assert ["".join(some) async for some in parts] == ["abc", "def", "ghi", "j"]
    assert left == [7, 4, 1, 0]


def test_names_are_decoded_only_when_they_are_taken():
    names = iter("ab")
    console.tree.Reader(Mock(), Mock(children=lambda path: names), Mock()).names("/")
    assert [*names] == ["a", "b"]


async def test_a_search_finds_names_below_a_path_and_leaves_out_what_is_hidden(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/a")
        await scene.create("/a/Shop-1")
        await scene.create("/b", b"", ANNS)
        asked = {"text": "shop", "below": "/"}
        status, found = await scene.page.ask("search", **asked)
        assert (status, found["found"], found["complete"]) == (200, ["/a/Shop-1"], True)


async def test_the_stream_tells_of_changes_to_what_the_page_shows(tmp_path):
    async with staged(tmp_path) as scene:
        news = News(await scene.page.send("stream", b"{}"))
        token = await news.next("page")
        overview = await news.next("overview")
        assert overview["verdict"]["level"] in ("well", "care")
        await scene.page.ask("node", path="/a", page=token)
        await scene.create("/a", b"1")
        assert await news.next("changed") == ["/a"]
        await scene.page.ask("node", path="/a", page=token, login=ANN)
        await scene.client.request(OpCode.SET_DATA, SetDataRequest("/a", b"2", 0))
        assert await news.next("changed") == ["/a"]
        await scene.page.ask("children", path="/a", size=9, page=token)
        await scene.create("/a/b")
        assert await news.next("changed") == ["/a"]
        await news.close()


async def test_the_page_of_a_lock_is_told_of_its_contenders(tmp_path):
    async with staged(tmp_path) as scene:
        news = News(await scene.page.send("stream", b"{}"))
        token = await news.next("page")
        contender = f"/lock/{'0' * 32}__lock__0000000001"
        await scene.create("/lock")
        await scene.create(contender, b"a")
        for name, asked in (("node", {"path": "/lock"}), ("uses", {"below": "/"})):
            assert (await scene.page.ask(name, **asked, page=token))[0] == 200
            await scene.client.request(OpCode.SET_DATA, SetDataRequest(contender, b"b", -1))
            assert await news.next("changed") == ["/lock"]
        await news.close()


async def test_a_quota_is_named_by_the_path_that_it_is_set_on(tmp_path):
    async with staged(tmp_path) as scene:
        for path in ("/app", "/app/a", "/app/b"):
            await scene.create(path)
            await scene.create(f"/zookeeper/quota{path}")
        await scene.create("/zookeeper/quota/app/a/zookeeper_limits", b"count=1,bytes=-1")
        await scene.create("/zookeeper/quota/app/b/zookeeper_limits", b"count=9,bytes=-1")
        news = News(await scene.page.send("stream", b"{}"))
        said = [each["what"] for each in (await news.next("overview"))["attention"]]
        assert "The quota of /app/a is used up: 1 of 1 znodes." in said
        assert not any("/app/b" in each for each in said)
        await news.close()


async def test_nothing_runs_once_the_last_page_is_closed(tmp_path):
    async with staged(tmp_path) as scene:
        before = asyncio.all_tasks()
        pages = [News(await scene.page.send("stream", b"{}")) for _ in range(console.PAGES_MAX)]
        for news in pages:
            await news.next("overview")
        assert (await scene.page.ask("stream"))[0] == 503
        for news in pages:
            await news.close()
        await until(lambda: asyncio.all_tasks() <= before)
        assert not scene.page.console._pages and not scene.page.console._watchers


async def test_sessions_are_listed_with_what_they_hold(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/held", mode=CreateMode.EPHEMERAL)
        session = await scene.owner_of("/held")
        for find in ("/held", session, "test:0"):
            _, found = await scene.page.ask("sessions", find=find)
            assert [row["session"] for row in found["rows"]] == [session]
            assert found["rows"][0]["holds"] == ["/held"]


async def test_sessions_that_hold_znodes_come_first(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/a")
        later = InProcessClient(scene.page.driver, "later")
        request = CreateRequest("/held", b"", list(OPEN_ACL), CreateMode.EPHEMERAL)
        await later.request(OpCode.CREATE, request)
        _, found = await scene.page.ask("sessions", size=1)
        assert [row["holds"] for row in found["rows"]] == [["/held"]] and found["found"] == 3
        later.close()


async def test_sessions_hide_what_the_acls_hide(tmp_path):
    async with staged(tmp_path) as scene:
        await scene.create("/private", b"", ANNS)
        await scene.create("/private/locks")
        await scene.create("/private/locks/mine", mode=CreateMode.EPHEMERAL)
        for login, holds in ((ANN, [["/private/locks/mine"]]), (None, [])):
            _, found = await scene.page.ask("sessions", find="mine", login=login)
            assert [row["holds"] for row in found["rows"]] == holds
        _, found = await scene.page.ask("sessions", find="test:0")
        assert [(row["holds"], row["more"]) for row in found["rows"]] == [([], 0)]


# --- who is answered ------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, None),
        ({"origin": "https://console.example", "sec-fetch-site": "same-origin"}, None),
        ({"host": "localhost", "origin": "http://localhost"}, None),
        ({"host": "zk2.example:8080", "origin": "http://zk2.example:8080"}, None),
        ({"origin": "http://evil.example"}, 403),
        ({"origin": "null"}, 403),
        ({"sec-fetch-site": "cross-site"}, 403),
        ({"sec-fetch-site": "same-site"}, 403),
        ({"host": "evil.example", "origin": "http://evil.example"}, 403),
        ({"host": "evil.example", "sec-fetch-site": "same-origin"}, 403),
        ({"content-type": "text/plain"}, 415),
        ({"content-type": "application/x-www-form-urlencoded"}, 415),
    ],
)
def test_only_the_pages_own_requests_are_answered(headers, status):
    request = Request("POST", "/console/api/node", {**HEADERS, **headers}, False)
    refused = find_refusal(request, "127.0.0.1", lambda: {"zk1.example", "zk2.example"})
    assert (refused and refused[0]) == status


MALFORMED = [
    ("node", b""),
    ("node", b"[]"),
    ("node", b"[" * 100_000),
    ("node", b'{"path": "a"}'),
    ("node", b'{"path": "/\\ud800"}'),
    ("node", b'{"path": "/", "login": ["ann", "\\ud800"]}'),
    ("delete", b'{"path": "/zookeeper", "login": ["a", "b"], "version": 0}'),
    ("node", b'{"path": "/a/"}'),
    ("node", b'{"path": "/", "login": "ann"}'),
    ("node", b'{"path": "/", "login": ["a:b", ""]}'),
    ("node", b'{"path": "/", "login": "ab"}'),
    ("node", b'{"path": "/", "login": ["ann"]}'),
    ("node", b'{"path": "/", "login": ["", "secret"]}'),
    ("end", b'{"id": "1"}'),
    ("children", b'{"path": "/", "size": 0}'),
    ("children", b'{"path": "/", "size": 9, "after": 1}'),
    ("search", b'{"below": "/"}'),
    ("set", b'{"path": "/", "login": ["a", "b"], "data": "*", "version": 0}'),
    ("set", b'{"path": "/", "login": ["a", "b"], "data": "", "version": "0"}'),
]


async def test_what_is_refused_gets_a_reason(tmp_path):
    async with staged(tmp_path) as scene:
        for name, body in MALFORMED:
            response = await scene.page.send(name, body)
            assert isinstance(response.body, bytes)
            assert response.status == 400 and json.loads(response.body)["error"]
        foreign = await scene.page.send("node", b'{"path": "/"}', origin="http://evil.example")
        assert foreign.status == 403
        assert (await scene.page.ask("nothing"))[0] == 404


async def test_the_page_may_load_nothing_but_its_own_files(tmp_path):
    async with staged(tmp_path) as scene:

        def get(path, host="localhost"):
            answer = scene.page.console.answer(Request("GET", path, {"host": host}, True))
            assert isinstance(answer, Response)
            return answer

        for path in ("/", "/console/console.js", "/console/console.css", "/console/icon.svg"):
            response = get(path)
            assert response.status == 200
            policy = dict(response.headers)["Content-Security-Policy"]
            assert "default-src 'none'" in policy and "unsafe" not in policy
        assert get("/", "evil.example").status == 403
        assert get("/console/../setup.py").status == 404


def test_a_program_may_name_any_host():
    headers = {"host": "proxy.example", "content-type": "application/json"}
    assert find_refusal(Request("POST", "/console/api/node", headers, True), "", set) is None


async def test_a_request_is_a_post_for_a_known_store_and_a_file_is_read_by_get(tmp_path):
    async with staged(tmp_path) as scene:
        for method, path in (("GET", "/console/api/node"), ("POST", "/")):
            assert scene.page.console.answer(Request(method, path, HEADERS, True)).status == 405
        assert (await scene.page.ask("redis/node"))[0] == 404


async def ask_from_afar(scene, name, **question):
    body = json.dumps(question).encode()
    request = Request("POST", f"/console/api/{name}", HEADERS, False, body=body)
    return await scene.page.console.answer(request)


async def test_a_client_from_afar_gets_nothing_of_a_port_for_this_machine(tmp_path):
    async with staged(tmp_path) as scene:
        answer = await ask_from_afar(scene, "node", path="/")
        assert answer.status == 403 and b"own machine" in answer.body


async def test_the_log_gets_each_change_with_its_target_and_its_user_but_no_password(tmp_path):
    async with staged(tmp_path) as scene:
        for name, question, change in (
            ("node", {"path": "/"}, ""),
            ("create", {"path": "/a", "data": ""}, "console: create '/a'"),
            ("end", {"id": "0x1", "login": ANN}, "console: end '0x1' by 'ann'"),
        ):
            assert (await scene.page.send(name, json.dumps(question).encode())).change == change


def test_a_reader_without_a_connection_sees_no_protected_znode():
    world = Solo()
    world.connect().ask(OpCode.CREATE, CreateRequest("/a", b"", ANNS, 0))
    assert [Tables(world.replica).may_read(99, path) for path in ("/", "/a")] == [True, False]


class Ending:
    """A member that learns of the session, and of its end, only when it catches up."""

    def __init__(self, monkeypatch, *, on_loopback=True, error=None):
        self.state, self.on_loopback, self.identities = ReplicatedState.founded(), on_loopback, ()
        self.tables = Mock(state=self.state, owned_by=lambda session: ["/a", "/b"])
        self.rest, self.may = AsyncMock(), lambda perm, path: True
        self.send = AsyncMock(side_effect=error)
        monkeypatch.setattr(console_sessions, "send_requests", self.send)

    async def catch_up(self):
        apply(self.state, CloseSessionTxn() if self.send.called else CreateSessionTxn(9, b""), -2)

    async def end(self, *lines):
        config = standalone("data", 2181, map(option_setting, lines))
        await console_sessions.end_session(None, config, self, "0xfffffffffffffffe")


async def test_a_session_of_a_server_with_a_high_id_is_ended_by_the_current_state(monkeypatch):
    member = Ending(monkeypatch)
    await member.end()
    assert (member.send.call_count, member.rest.call_count) == (1, 2)
    with pytest.raises(ZkError):
        await Ending(monkeypatch, error=ZkError(ErrorCode.NO_AUTH)).end()


@pytest.mark.parametrize(
    ("lines", "advice"),
    [([], "Define one with"), ([SUPERUSER], "Log in as")],
)
async def test_a_client_from_afar_ends_no_session_of_a_local_port(monkeypatch, lines, advice):
    with pytest.raises(Refused) as refusal:
        await Ending(monkeypatch, on_loopback=False).end(*lines)
    assert advice in refusal.value.document["error"]
