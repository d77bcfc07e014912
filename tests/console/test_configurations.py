"""In the console, an edit of a published configuration is a revision."""

import base64

from tests.console.test_rights import ANN, ANNS, create
from tests.console.test_stores import ask
from tests.server.all_ports import serving
from zkpy.console.tree import Reader
from zkpy.formats.configurations import KEEP, Document, Report, decode, encode
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL, SetACLRequest, SetDataRequest

LOOPS = ["uvloop"]
FIRST = encode(Document(1, "a" * 32, 1, "ops", "", {"rate": 1}))


async def plant(clients):
    client = clients.zookeeper("ann:pw")
    for path in ("/c", "/c/history", "/c/history/0000000001"):
        await create(client, path, ANNS)
    for path in ("/c", "/c/history/0000000001"):
        await client.request(OpCode.SET_DATA, SetDataRequest(path, FIRST, 0))
    return client


async def edit(clients, data, version, login=ANN):
    text = base64.b64encode(data).decode()
    return (await clients.console("set", path="/c", data=text, version=version, login=login))[0]


async def read(clients, path="/c"):
    return decode(base64.b64decode((await ask(clients, "node", path=path, login=ANN))["data"]))


async def test_an_edit_gets_a_protected_copy_in_a_bounded_history(tmp_path):
    async with serving(tmp_path) as clients:
        await plant(clients)
        assert await edit(clients, FIRST.replace(b'"rate":1', b'"rate":2'), 1) == 200
        found = await read(clients)
        assert (found.revision, found.by, found.values) == (2, "ann in the console", {"rate": 2})
        assert found == await read(clients, "/c/history/0000000002")
        assert (await clients.console("node", path="/c/history/0000000002"))[0] == 403
        for version in range(2, KEEP + 2):
            assert await edit(clients, b"{}", version) == 200
        history = (await ask(clients, "node", path="/c", login=ANN))["configuration"]["history"]
        assert [row["revision"] for row in history] == list(range(KEEP + 2, 2, -1))


async def test_a_refused_edit_changes_nothing(tmp_path):
    async with serving(tmp_path) as clients:
        await plant(clients)
        for data in (b"{", b"[]", b'{"a": NaN}', b'{"a": 1e999}', rb'{"a": "\ud83d"}'):
            assert await edit(clients, data, 1) == 400
        assert await edit(clients, b'{"a": "%b"}' % (b"x" * 500_000), 1) == 413
        assert await edit(clients, b"{}", 0) == 409
        assert await edit(clients, b"{}", 1, login=None) == 403
        for revision, login, status in ((9, ANN, 404), ("1", ANN, 400), (1, None, 403)):
            question = {"path": "/c", "version": 1, "revision": revision, "login": login}
            assert (await clients.console("rollback", **question))[0] == status
        assert await read(clients) == await read(clients, "/c/history/0000000001") == decode(FIRST)


async def test_a_rollback_repairs_an_overwritten_znode(tmp_path):
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        await client.request(OpCode.SET_DATA, SetDataRequest("/c", b"by hand", 1))
        assert (await ask(clients, "node", path="/c", login=ANN))["use"]["level"] == "bad"
        await ask(clients, "rollback", path="/c", version=2, revision=1, login=ANN)
        found = await read(clients)
        assert (found.revision, found.note, found.values) == (3, "rollback to 1", {"rate": 1})


async def test_an_open_copy_of_a_protected_configuration_is_pointed_out(tmp_path):
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        await client.request(OpCode.SET_ACL, SetACLRequest("/c/history/0000000001", [*OPEN_ACL], 0))
        await edit(clients, b"{}", 1)
        history = (await ask(clients, "node", path="/c", login=ANN))["configuration"]["history"]
        assert [row["is_more_open"] for row in history] == [False, True]


async def test_the_list_of_uses_warns_of_a_refusal(tmp_path):
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        for path in ("/c/subscribers", "/c/subscribers/a"):
            await create(client, path, ANNS)
        for path, data, level, words in (
            ("/c/subscribers/a", encode(Report("web", 1, 1, "")), "well", "in force"),
            ("/c/subscribers/a", encode(Report("web", 0, 1, "no")), "care", "refused by 1"),
            ("/c", b"by hand", "bad", "another tool"),
        ):
            await client.request(OpCode.SET_DATA, SetDataRequest(path, data, -1))
            (use,) = (await ask(clients, "uses", below="/", login=ANN))["uses"]
            assert use["level"] == level and words in use["says"]


async def test_the_list_of_uses_reads_only_reports_with_a_problem(tmp_path, monkeypatch):
    read_paths = []
    data_of = Reader.data_of

    async def record_read(reader, path):
        read_paths.append(path)
        return await data_of(reader, path)

    monkeypatch.setattr(Reader, "data_of", record_read)
    async with serving(tmp_path) as clients:
        client = await plant(clients)
        await create(client, "/c/subscribers", ANNS)
        for number in range(20):
            path = f"/c/subscribers/{number}"
            report = Report("web", 1, 1, "")
            if number == 7:
                report = Report('"problem":""', 0, 1, '"problem":""')
            await create(client, path, ANNS)
            await client.request(OpCode.SET_DATA, SetDataRequest(path, encode(report), 0))
        (use,) = (await ask(clients, "uses", below="/", login=ANN))["uses"]
    assert "refused by 1 " in use["says"]
    # The search for other uses samples a few children of each znode.
    assert len([path for path in read_paths if path.startswith("/c/subscribers/")]) < 10
