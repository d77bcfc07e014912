"""Fixtures of the recipes' tests: one server for the whole run, clients, proxies, own paths.

`--server zookeeper` runs the same tests against Apache ZooKeeper. Without Maven they are
skipped, with one line in the report.
"""

import contextlib
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from itertools import count
from threading import Thread

import pytest
from kazoo.client import KazooClient

from tests.recipes.servers import command_of, make_server
from zkpy.testing.proxy import LIMIT_S, Fault, FaultProxy, Link, When

Connect = Callable[..., KazooClient]
"""connect(hosts, timeout=seconds) -> a started client. The default is the test server."""
TIMEOUT_S = 20.0
"""The timeout of sessions. A client gives up a connection that is silent for two thirds of that,
and a server on a busy machine may pause for seconds. No test waits for the whole timeout.
"""
QUICK = {"max_tries": -1, "delay": 0.01, "backoff": 1, "max_jitter": 0.1}
_places = count(1)


@pytest.fixture(scope="session")
def server(request, tmp_path_factory):
    """One server for all tests; each test leaves it running."""
    name = request.config.getoption("server")
    if command_of(name) is None:
        pytest.skip("Apache ZooKeeper is missing: apt-get install maven")
    with make_server(name, tmp_path_factory.mktemp(name)) as running:
        yield running


@pytest.fixture
def connect(server):
    with contextlib.ExitStack() as stack:

        def start(hosts="", timeout=TIMEOUT_S):
            client = KazooClient(hosts or server.hosts, timeout=timeout, connection_retry=QUICK)
            stack.callback(end, client)
            client.start(LIMIT_S)
            return client

        yield start


def end(client):
    with contextlib.suppress(Exception):
        client.stop()
    client.close()


@pytest.fixture
def make_proxy(server):
    """Creates proxies to the server."""
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(FaultProxy(server.port))


@pytest.fixture
def client(connect):
    return connect()


@pytest.fixture
def proxy(make_proxy, connect):
    """A proxy that is closed before the clients are."""
    return make_proxy()


# --- faults at one request ------------------------------------------------------------------


@pytest.fixture(params=list(When), ids=lambda when: when.value)
def when(request):
    """Before or after the server got the request."""
    return request.param


@pytest.fixture(params=[None, Link.expire], ids=["cut", "expired"])
def fault_at(request, when):
    """fault_at(3): the connection breaks at the third request, or the session ends, too."""
    return partial(Fault, when=when, do=request.param)


@pytest.fixture
def restart_at(when, server, proxy):
    """restart_at(3): the server restarts at the third request.  Clients that come through `proxy`
    have to wait, too."""

    def restart(link):
        with link.proxy.doors_shut(), proxy.doors_shut():
            server.restart()

    return partial(Fault, when=when, do=restart)


@pytest.fixture
def victims(server, connect, root):
    """`with victims(fault) as (client, path, proxy)`: a client that may meet the fault, and a path
    of its own."""
    places = count()

    @contextlib.contextmanager
    def victim(fault=None):
        with FaultProxy(server.port) as front:
            client = connect(front.hosts)
            if fault is not None:
                front.arm(fault)
            yield client, f"{root}/{next(places)}", front
            end(client)

    return victim


@pytest.fixture
def spawn():
    """spawn(function, *arguments) runs it in its own thread -> Future.

    A pending call ends with its client, so a failing test does not hang."""

    def start(call, *arguments):
        future = Future()
        Thread(target=run, args=(future, call, arguments), daemon=True).start()
        return future

    return start


def run(future, call, arguments):
    try:
        future.set_result(call(*arguments))
    except BaseException as failure:
        future.set_exception(failure)


@pytest.fixture
def root(request, tmp_path):
    """A path for one test, which does not exist yet."""
    return f"/{request.node.originalname or request.node.name}-{next(_places)}"
