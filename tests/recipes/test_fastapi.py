"""The service of the guide on asyncio, under uvicorn and under mypy."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pydantic
import pytest

from tests.pages import ROOT, example
from tests.waiting import LIMIT_S, until
from zkpy.recipes.config import ConfigPublisher
from zkpy.testing.proxy import Fault
from zkpy.testing.realserver import HOST, free_ports

STOP_S = 10
"""Docker kills a program this long after SIGTERM."""


class Settings(pydantic.BaseModel):
    rate: float


class Shop:
    """A copy of the service."""

    def __init__(self, directory, hosts):
        changes = {"zk1:2181,zk2:2181,zk3:2181": hosts}
        program = example("docs/guides/recipes/asyncio.md", "# shop.py", changes)
        (directory / "shop.py").write_text(program)
        (port,) = free_ports(1)
        self.log = directory / "log"
        self.http = httpx.Client(base_url=f"http://{HOST}:{port}", timeout=LIMIT_S, trust_env=False)
        command = [sys.executable, "-m", "uvicorn", "shop:app", f"--host={HOST}", f"--port={port}"]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)

    def rate(self):
        assert self.process.poll() is None, self.log.read_text()
        with suppress(httpx.ConnectError):
            return self.http.get("/rate").json()

    def count_terms(self, rate):
        return self.log.read_text().count(f"applies rate={rate}")

    def stop(self):
        self.process.terminate()
        self.process.wait(STOP_S)
        assert "Application shutdown complete" in self.log.read_text()
        assert "Traceback" not in self.log.read_text()


@pytest.fixture
def publisher(client, root):
    client.create(f"{root}/motto", b"old", makepath=True)
    publisher = ConfigPublisher(client, f"{root}/config/shop", Settings)
    publisher.publish(Settings(rate=2))
    return publisher


@pytest.fixture
def shop(publisher, proxy, root, tmp_path):
    shop = Shop(tmp_path, proxy.hosts + root)
    with shop.process, shop.http:
        try:
            until(lambda: shop.rate() == 2 and shop.count_terms(2.0))
            yield shop
        finally:
            shop.process.kill()


def test_service_works_outlives_its_session_and_leaves_in_order(
    shop, publisher, proxy, client, root
):
    publisher.publish(Settings(rate=3))
    until(lambda: shop.rate() == 3 and shop.count_terms(3.0) == 1)
    with ThreadPoolExecutor(5) as threads:
        tokens = list(threads.map(lambda _: shop.http.put("/motto/new").json(), range(5)))
    assert len(set(tokens)) == 5
    # The service answers with 503 if its read takes a second.
    assert until(lambda: shop.http.get("/motto").text) == '"new"'
    proxy.expire()
    until(lambda: shop.count_terms(3.0) == 2 and client.get_children(f"{root}/services/shop"))
    shop.stop()
    for path in ("services/shop", "shop/leader", "locks/motto"):
        assert client.get_children(f"{root}/{path}") == []


def test_service_does_without_its_motto(shop, client, root):
    client.delete(f"{root}/motto")
    assert until(lambda: {shop.http.get("/motto").status_code} - {503}) == {404}
    assert shop.http.put("/motto/first").status_code == 200
    assert client.get(f"{root}/motto")[0] == b"first"


def test_service_is_unavailable_when_a_write_is_lost(shop, proxy):
    def cut_at_the_write(link):
        if any(each.seen and each.seen.operation == "multi" for each in faults):
            link.cut()

    faults = [proxy.arm(Fault(at, do=cut_at_the_write, cut=False)) for at in range(1, 30)]
    assert shop.http.put("/motto/new").status_code == 503
    for each in faults:
        each.do = None


@pytest.mark.parametrize("outage", ["cut", "silent"])
def test_service_answers_and_ends_in_an_outage(shop, proxy, outage):
    """More requests wait than an event loop has threads."""
    if outage == "cut":
        proxy.refuse()
        proxy.cut()
    else:
        proxy.stall()
    with ThreadPoolExecutor(41) as threads:
        waiting = [threads.submit(shop.http.get, "/motto") for _ in range(40)]
        waiting.append(threads.submit(shop.http.put, "/motto/lost"))
        assert shop.rate() == 2
        assert {each.result().status_code for each in waiting} == {503}
    assert shop.rate() == 2
    shop.stop()


MISTAKES = """
async def make_mistakes() -> None:
    zk.get("/not/awaited")
    await zk.set("/motto", "not bytes")
    async for new in config:
        print(new.value.no_such_field)
    async with Lock(client, "/lock")(timeout=1) as guard:
        await guard.set_async("/no/value")
"""


@pytest.mark.slow
def test_mypy_accepts_the_service_and_finds_mistakes(tmp_path):
    program = example("docs/guides/recipes/asyncio.md", "# shop.py")
    (tmp_path / "shop.py").write_text(program + MISTAKES)
    shared = example("docs/guides/programs/hosts.md", "# coordination.py")
    (tmp_path / "coordination.py").write_text(shared)
    (tmp_path / "mypy.ini").write_text(
        "[mypy]\nstrict=True\nfollow_imports=silent\n[mypy-kazoo.*]\nignore_missing_imports=True\n"
    )
    command = [sys.executable, "-m", "mypy", "shop.py", "coordination.py"]
    env = {**os.environ, "MYPYPATH": str(ROOT)}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    lines = [int(each.split(":")[1]) for each in done.stdout.splitlines() if ": error" in each]
    assert [each - program.count("\n") for each in lines] == [3, 4, 6, 8], done.stdout
