"""A server that runs imports no code on its event loop."""

import asyncio
import http.client
import sys
import threading
from types import SimpleNamespace

import pytest

from tests.server.fakes import LIMIT_S
from tests.server.http.test_admin_http import serving
from zkpy.server import lazy_imports
from zkpy.testing.realserver import HOST, RealServer, free_ports

TELLING = """
import asyncio, runpy, sys

class Finder:
    def find_spec(self, name, path, target=None):
        print("import", name, "on the loop" if asyncio._get_running_loop() else "aside", flush=True)

sys.meta_path.insert(0, Finder())
runpy.run_module("zkpy", run_name="__main__")
"""
"""A server that says where it imports each module."""


@pytest.fixture(autouse=True)
def nothing_loaded(monkeypatch):
    monkeypatch.setattr(lazy_imports, "_loaded", set())


@pytest.mark.served
def test_first_requests_import_nothing_on_the_loop(tmp_path):
    admin, etcd = free_ports(2)
    more = f"admin.enableServer=true\nadmin.serverPort={admin}\netcdPort={etcd}\n"
    with RealServer(tmp_path, (sys.executable, "-c", TELLING), more=more) as server:
        at_rest = server.log.read_text()
        for port, path in ((admin, "/commands/ruok"), (admin, "/"), (etcd, "/version")):
            connection = http.client.HTTPConnection(HOST, port, timeout=LIMIT_S)
            connection.request("GET", path)
            assert connection.getresponse().status == 200
            connection.close()
        later = server.log.read_text().removeprefix(at_rest)
    for name in ("httptools", "zkpy.server.admin.console", "zkpy.server.etcd.port"):
        assert f"import {name} aside" in later
    assert "on the loop" not in later


@pytest.mark.served
def test_the_catalog_is_imported_before_the_loop_runs(tmp_path):
    pytest.importorskip("dns", reason="catalogDnsPort needs dnspython")
    more = "catalogPort={}\ncatalogDnsPort={}\n".format(*free_ports(2))
    with RealServer(tmp_path, (sys.executable, "-c", TELLING), more=more) as server:
        log = server.log.read_text()
    for name in ("h11", "dns", "zkpy.server.consul.port", "zkpy.server.consul.dns"):
        assert f"import {name} aside" in log


@pytest.mark.served
def test_the_first_filter_with_a_pattern_imports_nothing_on_the_loop(tmp_path):
    pytest.importorskip("re2")
    (port,) = free_ports(1)
    more = f"catalogPort={port}\n"
    with RealServer(tmp_path, (sys.executable, "-c", TELLING), more=more) as server:
        connection = http.client.HTTPConnection(HOST, port, timeout=LIMIT_S)
        connection.request("GET", "/v1/catalog/service/a?filter=ServiceID+matches+a")
        assert connection.getresponse().status == 200
        connection.close()
        assert "import re2 aside" in server.log.read_text()


@pytest.fixture
def slow_import(monkeypatch):
    """Imports wait for `may_end`."""
    slow = SimpleNamespace(begun=threading.Event(), may_end=threading.Event(), names=[])

    def import_module(name):
        slow.names.append(name)
        slow.begun.set()
        assert slow.may_end.wait(LIMIT_S)

    monkeypatch.setattr(lazy_imports, "import_module", import_module)
    yield slow
    slow.may_end.set()
    with lazy_imports._one_at_a_time:  # a thread that is left must not reach the next test
        monkeypatch.undo()


async def test_connections_wait_while_code_is_loaded(slow_import):
    async with serving() as site:
        asked = asyncio.gather(*[site.get("/commands/ruok") for _ in range(3)])
        assert await asyncio.to_thread(slow_import.begun.wait, LIMIT_S)
        assert not asked.done()
        slow_import.may_end.set()
        assert [status for status, _ in await asked] == [200] * 3


async def test_a_port_that_stops_while_code_is_loaded_leaves_no_task(slow_import):
    before = asyncio.all_tasks()
    async with serving() as site:
        await site.connect()
        assert await asyncio.to_thread(slow_import.begun.wait, LIMIT_S)
    await asyncio.sleep(0)
    assert asyncio.all_tasks() == before


async def test_code_is_loaded_on_the_loop_if_the_system_refuses_a_thread(monkeypatch, caplog):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    async with serving() as site:
        with monkeypatch.context() as limited:
            limited.setattr(threading.Thread, "start", refuse)
            await lazy_imports.load("zkpy.server.admin.console")
            assert (await site.get("/commands/ruok"))[0] == 200
    assert "cannot answer" not in caplog.text


async def test_a_module_is_loaded_once(slow_import):
    slow_import.may_end.set()
    for _ in range(2):
        await lazy_imports.load("a")
    assert slow_import.names == ["a"]


async def test_a_missing_module_is_missed_each_time():
    for _ in range(2):
        with pytest.raises(ModuleNotFoundError):
            await lazy_imports.load("a_missing_module")
