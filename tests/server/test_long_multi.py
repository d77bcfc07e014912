"""Commands wait for a multi that is applied in parts: they neither see half of it, nor hurry it."""

import asyncio
from itertools import pairwise

import pytest

from tests.server.consul.test_catalog import CLOSE, serving
from tests.server.fakes import until
from tests.server.http.test_admin_http import head
from zkpy.admin.web import API
from zkpy.base.membership import ClientAddress
from zkpy.server.consul import registrations
from zkpy.server.consul.check_runner import LOCK
from zkpy.server.consul.port import CatalogSite
from zkpy.server.consul.short_connections import Login, send_requests
from zkpy.server.etcd.members import Members
from zkpy.server.http import step_runner as step_runner_module
from zkpy.server.http.admin_ports import ADMIN, CATALOG
from zkpy.server.http.step_runner import StepRunner
from zkpy.server.in_process_client import InProcessClient
from zkpy.wire.codes import EventType, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import OPEN_ACL, CreateRequest

LOOPS = ["uvloop"]
PARTS = 6
ONCE = "Connection: close\r\n"


@pytest.mark.parametrize(
    ("port", "asked", "expected"),
    [
        ("client", b"mntr", "zk_znode_count\t{}\n"),
        (ADMIN, head("/metrics", more=ONCE), "\nznode_count {}"),
        (CATALOG, head("/v1/catalog/services", more=ONCE), "200 OK"),
        (CATALOG, head("/v1/kv/missing?stale", more=ONCE), "404 Not Found"),
    ],
    ids=["mntr", "metrics", "services", "keys"],
)
async def test_a_command_waits_for_a_multi_that_has_begun(tmp_path, port, asked, expected):
    options = "admin.enableServer=true", "admin.serverPort=0", "4lw.commands.whitelist=*"
    async with serving(tmp_path, *options) as server:
        await until(lambda: server.has(LOCK))
        nodes = server.replica.state.tree.nodes
        at_once = server.replica.options.limits.operations_at_once
        reader, writer = await asyncio.open_connection("127.0.0.1", server.ports[port])
        sizes = [len(nodes)]

        def look():
            if len(nodes) > sizes[-1] == sizes[0]:  # the first part is applied
                writer.write(asked)
            sizes.append(len(nodes))

        server.driver.after_pass.append(look)
        creates = [
            CreateRequest(f"/{each}", b"", [*OPEN_ACL], 0) for each in range(PARTS * at_once)
        ]
        multi = OpCode.MULTI, MultiRequest([(OpCode.CREATE, each) for each in creates])
        await send_requests(server.driver, Login((), timeout_ms=10_000), [multi, CLOSE])
        assert expected.format(sizes[0] + len(creates)) in (await reader.read()).decode()
        writer.close()
        assert max(after - before for before, after in pairwise(sizes)) <= 2 * at_once


class Multis:
    """Begins long multis at the worst moments."""

    def __init__(self, server):
        self.server = server
        self.at_once = 10
        self.sizes, self.sending = [], []
        server.replica._long_txns._at_once = self.at_once
        nodes = server.replica.state.tree.nodes
        server.driver.after_pass.append(lambda: self.sizes.append(len(nodes)))

    async def begin(self):
        """Return when one is half applied."""
        paths = [f"/{len(self.sending)}-{each}" for each in range(10 * PARTS * self.at_once)]
        creates = [(OpCode.CREATE, CreateRequest(path, b"", [*OPEN_ACL], 0)) for path in paths]
        requests = [(OpCode.MULTI, MultiRequest(creates)), CLOSE]
        sending = send_requests(self.server.driver, Login((), timeout_ms=10_000), requests)
        self.sending.append(asyncio.create_task(sending))
        while self.server.replica.state_as_is.is_whole:  # noqa: ASYNC110  (it looks at each pass)
            await asyncio.sleep(0)

    def after(self, act):
        async def act_and_begin(*arguments):
            result = await act(*arguments)
            await self.begin()
            return result

        return act_and_begin

    async def check(self):
        """All have kept their parts."""
        assert await asyncio.gather(*self.sending)
        assert max(after - before for before, after in pairwise(self.sizes)) <= 2 * self.at_once


async def test_the_console_waits_for_one_that_begins_amid_its_request(tmp_path, monkeypatch):
    async with serving(tmp_path, "admin.enableServer=true", "admin.serverPort=0") as server:
        await until(lambda: server.has(LOCK))
        multis, server.port = Multis(server), server.ports[ADMIN]
        monkeypatch.setattr(InProcessClient, "request", multis.after(InProcessClient.request))
        headers = {"Origin": "http://localhost", "Content_Type": "application/json"}
        found = await server.ask("POST", API + "node", {"path": "/zookeeper"}, **headers)
        assert found[0] == 200
        await multis.check()


async def test_a_registration_does_so_too(tmp_path, monkeypatch):
    async with serving(tmp_path) as server:
        await until(lambda: server.has(LOCK))
        multis = Multis(server)
        monkeypatch.setattr(registrations, "send_requests", multis.after(send_requests))
        monkeypatch.setattr(InProcessClient, "request", multis.after(InProcessClient.request))
        await server.register(ID="a", Check={"TTL": "10s"})
        assert await server.put("agent/check/pass/service:a") == (200, "")
        assert await server.ids("?passing") == ["a"]
        await multis.check()


async def test_events_of_the_catalog_and_the_list_of_members_need_no_whole_state(
    tmp_path, monkeypatch
):
    sites, load = [], CatalogSite._load
    monkeypatch.setattr(CatalogSite, "_load", lambda site: sites.append(site) or load(site))
    async with serving(tmp_path) as server:
        await until(lambda: server.has(LOCK))
        multis = Multis(server)
        await multis.begin()
        sites[0]._on_event("/services/web", EventType.NODE_DELETED)
        assert len(Members(server.replica, ClientAddress("127.0.0.1", 1), "http").list()) == 1
        await multis.check()


async def test_long_work_takes_no_step_while_it_must_wait(monkeypatch):
    """It also has to wait between the step that wakes it and its own next one."""
    monkeypatch.setattr(step_runner_module, "SLICE_NS", 1)
    answers, seen = [True, True, False, False, True, False, True, True, False], []

    def must_wait():
        seen.append(answers.pop(0) if answers else False)
        return seen[-1]

    def work():
        for _ in range(8):
            assert seen[-1:] == [False]
            yield
        return "done"

    assert await StepRunner(asyncio.get_running_loop(), must_wait).finish(work()) == "done"
    assert not answers
