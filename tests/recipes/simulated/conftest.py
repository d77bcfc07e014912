"""Fixtures: the clock, a server, a client with its network, and another client."""

import contextlib
from functools import partial

import pytest

from tests.recipes.simulated.clock import Clock
from tests.recipes.simulated.network import Network
from tests.simulator.single_server import Solo
from zkpy.recipes.shared.aio import Signal
from zkpy.recipes.shared.session import Session

STANDS_IN_FOR = """
    claims.time hooks.time liveview.time loop.time wait.time
    callbacks.threading gate.threading loop.threading session.threading
""".split()


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    for name in STANDS_IN_FOR:
        monkeypatch.setattr(f"zkpy.recipes.shared.{name}", clock)
    monkeypatch.setattr("kazoo.protocol.connection.time", clock)
    monkeypatch.setattr("zkpy.recipes.shared.attempts.now", clock.monotonic)
    monkeypatch.setattr("zkpy.recipes.shared.session.now", clock.monotonic)
    monkeypatch.setattr("zkpy.recipes.shared.loop.Signal", partial(Signal, clock.Event))
    return clock


@pytest.fixture
def make_network(clock):
    server = Solo()
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(contextlib.closing(Network(clock, server)))


@pytest.fixture
def net(make_network):
    return make_network()


@pytest.fixture
def client(net):
    """Its first heartbeat was answered at 0."""
    return started(net)


@pytest.fixture
def other(make_network):
    return started(make_network())


def started(network):
    session = Session.of(network.client)
    network.client.start()
    network.clock.sleep()
    assert session.confirms
    return network.client
