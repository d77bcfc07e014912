"""Options and fixtures of all tests.

`--seed N` is the seed of every random test (the default never changes, so that a plain run is the
same each time); `--rewrite` lets tests that compare with a saved file (traces of scripts, golden
bytes) write it again, so that the diff shows the change; `--server zookeeper` runs the recipes'
tests against Apache ZooKeeper.
"""

import asyncio
import gc
import inspect
import os
import random

import pytest
from hypothesis import HealthCheck, settings

from tests import tiers
from tests.markers import add_markers

DEFAULT_SEED = 1
ASYNC_LIMIT_S = 30
"""An async test that waits for ever is reported after this time."""

# Otherwise grpcio starts threads in a forked child, which may abort it before it runs its program.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
# A developer's own variables must not lead the commands in tests to a real server.
for variable in ("SERVER", "ADMIN_SERVER", "AUTH", "CA", "CERT", "KEY"):
    os.environ.pop(f"ZKPY_{variable}", None)

settings.register_profile(
    "zkpy",
    derandomize=True,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("zkpy")


def pytest_addoption(parser):
    group = parser.getgroup("zkpy")
    group.addoption(
        "--seed", type=int, default=DEFAULT_SEED, metavar="N", help="seed of all random tests"
    )
    group.addoption("--rewrite", action="store_true", help="write the saved traces and bytes again")
    group.addoption(
        "--server",
        choices=["zkpy", "zookeeper"],
        default="zkpy",
        help="what the recipes' tests run against; zookeeper is Apache's, from Maven",
    )
    group.addoption(
        "--part", action="append", choices=tiers.NAMES, help="run only this part of the suite"
    )


def pytest_itemcollected(item):
    add_markers(item)


def pytest_collection_modifyitems(config, items):
    parts = config.getoption("part")
    if parts:
        chosen, others = [], []
        for item in items:
            part = tiers.part_of(item.nodeid, {mark.name for mark in item.iter_markers()})
            (chosen if part in parts else others).append(item)
        config.hook.pytest_deselected(items=others)
        items[:] = chosen


def pytest_report_header(config):
    return f"seed: {config.getoption('seed')}"


def pytest_collection_finish(session):
    """Thousands of tests are millions of objects, and each server that starts collects garbage."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Run a test that is an `async def`, on a new event loop: made by its parameter `loop`."""
    if not inspect.iscoroutinefunction(pyfuncitem.function):
        return None

    async def bounded():
        names = inspect.signature(pyfuncitem.function).parameters
        async with asyncio.timeout(ASYNC_LIMIT_S):
            await pyfuncitem.function(**{name: pyfuncitem.funcargs[name] for name in names})

    loop = pyfuncitem.callspec.params.get("loop") if hasattr(pyfuncitem, "callspec") else None
    enabled = gc.isenabled()
    try:
        with asyncio.Runner(loop_factory=loop) as runner:
            runner.run(bounded())
    finally:
        if enabled:  # a server turns it off
            gc.enable()
    return True


@pytest.fixture
def seed(request):
    value = request.config.getoption("seed")
    assert isinstance(value, int)
    return value


@pytest.fixture
def rng(seed, request):
    """Random numbers of one test, from the seed and the test's name, whatever the order of
    tests."""
    return random.Random(f"{seed} {request.node.nodeid}")


@pytest.fixture
def rewrite(request):
    return bool(request.config.getoption("rewrite"))
