"""Commands wait for a multi that is applied in parts: they neither see half of it, nor hurry it."""

import asyncio
from itertools import pairwise

import pytest

from tests.server.fakes import until
from tests.server.test_admin_http import head
from tests.server.test_catalog import CLOSE, serving
from zkpy.server.catalog.check_runner import LOCK
from zkpy.server.catalog.short_connections import Login, send_requests
from zkpy.server.http import step_runner as step_runner_module
from zkpy.server.http.admin_ports import ADMIN, CATALOG
from zkpy.server.http.step_runner import StepRunner
from zkpy.wire.codes import OpCode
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
