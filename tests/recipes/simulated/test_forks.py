"""A fork in which the parent's threads go on, as gevent's greenlets do."""

import threading
import types

import pytest
from kazoo.exceptions import ConnectionClosedError

from tests.recipes.test_misuse import in_fork
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.session import Session


@pytest.fixture
def patched(client, monkeypatch):
    """The signs of gevent and its monkey-patching."""
    green = types.SimpleNamespace(get_ident=lambda: 1, Thread=threading.Thread)
    monkeypatch.setattr("zkpy.recipes.shared.hooks.threading", green)
    client.handler.name = "sequential_gevent_handler"


@pytest.fixture
def loop(client, clock):
    loop = Loop(client, "recipe", lambda wait: 1)
    yield loop
    assert loop.stop()


def test_greenlets_of_the_parent_halt_in_silence(patched, loop, client, clock, net, caplog):
    def in_child():
        is_running = loop.is_running
        clock.sleep(30)
        ends = [clock.blocked[each][1] for each in threads]
        return ends, net.seen, caplog.messages, is_running, loop.stop(), clock.time

    loop.start()
    clock.sleep()
    threads = client._connection._connection_routine, Session.of(client)._timer, loop._thread
    assert in_fork({"all": in_child}) == {
        "all": ([float("inf")] * 3, net.seen, [], False, True, 30)
    }


def test_greenlets_without_patching_end(loop, client, clock):
    timer = Session.of(client)._timer
    assert in_fork({"timer": lambda: clock.sleep(30) or timer.is_alive()}) == {"timer": False}


@pytest.mark.parametrize("state", ["is stopping", "has given up"])
def test_child_cannot_start_a_client_that_was_not_stopped_completely(state, clock, net):
    Session.of(net.client)
    net.client._connection.retry_sleeper.max_tries = 1
    net.client.start()
    if state == "is stopping":
        net.is_silent = True
        clock.spawn(net.client.stop)
    else:
        net.cut(refuses=True)
    clock.sleep(1)
    assert in_fork({"start": net.client.start}) == {"start": ConnectionClosedError}
