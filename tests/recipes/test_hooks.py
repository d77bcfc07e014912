"""The parts that stand in for kazoo's own, and what a fork leaves of a client."""

import contextlib
import functools
import queue
import socket
import threading
from unittest.mock import MagicMock

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionClosedError
from kazoo.handlers.threading import AsyncResult, SequentialThreadingHandler
from kazoo.protocol.states import KeeperState

from tests.recipes.test_misuse import in_fork
from zkpy.recipes.election import LeaderWatch
from zkpy.recipes.locks import Lock
from zkpy.recipes.shared.hooks import (
    Bell,
    is_closed,
    is_forked,
    module_lock,
    poll,
    wake_when_ready,
)
from zkpy.recipes.shared.session import Session
from zkpy.recipes.shared.wait import is_connected
from zkpy.testing.proxy import LIMIT_S


@pytest.fixture
def sockets():
    reader, writer = socket.socketpair()
    with reader, writer:
        yield reader, writer


def fill(writer):
    with contextlib.suppress(BlockingIOError):
        while True:
            writer.send(bytes(4096), socket.MSG_DONTWAIT)


def test_bell_sends_one_byte_for_many_requests(sockets):
    reader, writer = sockets
    bell = Bell(writer)
    for _ in range(3):
        bell.send(b"\0")
    assert reader.recv(10) == b"\0"


def test_bell_does_not_block_on_a_socket_that_kazoo_has_filled(sockets):
    fill(sockets[1])
    sockets[1].settimeout(1)
    Bell(sockets[1]).send(b"\0")


def test_poll_names_only_the_sockets_that_are_ready(sockets):
    reader, writer = sockets
    assert poll([reader], [writer], [], 0) == ([], [writer], [])
    fill(writer)
    assert poll([reader], [writer], [], 0) == ([reader], [], [])


def test_only_the_connection_of_kazoos_own_handler_gets_another_select():
    class Own(SequentialThreadingHandler):
        pass

    plain, own = KazooClient(), KazooClient(handler=Own())
    Session.of(plain), Session.of(own)
    assert plain._connection.handler.select is poll and plain.handler.select is not poll
    assert own._connection.handler.select == own.handler.select


def test_kazoos_own_handler_may_have_another_kind_of_queue(monkeypatch):
    """It has one after gevent's monkey-patching."""
    monkeypatch.setattr(SequentialThreadingHandler, "queue_impl", queue.SimpleQueue)
    client = KazooClient()
    assert Session.of(client).client is client


def test_system_without_poll_or_fork_is_served(monkeypatch):
    monkeypatch.delattr("select.poll")
    monkeypatch.delattr("os.register_at_fork")
    client = KazooClient()
    Session.of(client)
    assert client._connection.handler.select is not poll and not module_lock().locked()


class OtherResult(AsyncResult):
    """Like gevent's, it tells only the callbacks that were linked."""

    def set(self, value=None):
        for each in self._callbacks:
            each(self)


@pytest.mark.parametrize("kind", [AsyncResult, OtherResult])
def test_answer_wakes_all_waiters_and_keeps_kazoos_callbacks(kind):
    asked, heard = kind(SequentialThreadingHandler()), []
    asked.rawlink(lambda *answer: heard.append("linked"))
    wake_when_ready(asked, lambda *answer: heard.append("first"))
    wake_when_ready(asked, lambda *answer: heard.append("second"))
    asked.set()
    assert sorted(heard) == ["first", "linked", "second"]


def test_waiter_does_not_need_kazoos_thread_of_completions():
    handler, woken = SequentialThreadingHandler(), threading.Event()
    handler._running = True
    wake_when_ready(asked := handler.async_result(), woken.set)
    asked.set()
    assert woken.is_set()


def test_threads_that_ask_at_once_get_one_session(monkeypatch):
    def overtaken(client):
        monkeypatch.undo()
        first.append(Session.of(client))
        return client

    first = []
    monkeypatch.setattr("zkpy.recipes.shared.session.hookable", overtaken)
    assert [Session.of(KazooClient())] == first


def test_programs_own_wrapper_still_sees_each_request(client):
    def trace(request, answer):
        paths.append(request.path)
        return KazooClient._call(client, request, answer)

    paths, client._call = [], trace
    Session.of(client)
    assert client.exists("/") and paths == ["/"]


@pytest.mark.parametrize("comes_first", [True, False], ids=["before the hooks", "after the hooks"])
def test_decorator_on_kazoos_class_sees_each_request(comes_first, client, monkeypatch):
    paths = []
    undecorated = KazooClient._call

    @functools.wraps(undecorated)
    def trace(caller, request, answer):
        if caller is client:
            paths.append(request.path)
        return undecorated(caller, request, answer)

    if not comes_first:
        Session.of(client)
    monkeypatch.setattr(KazooClient, "_call", trace)
    Session.of(client)
    assert client.exists("/") and paths == ["/"]
    monkeypatch.undo()
    assert client.exists("/") and paths == ["/"]


def test_request_fails_if_the_client_is_closed_while_it_is_queued():
    client = KazooClient()
    Session.of(client)
    client._state = KeeperState.CONNECTED
    assert isinstance(client.exists_async("/").exception, ConnectionClosedError)


def test_client_may_be_closed_while_its_bell_rings(sockets):
    client = KazooClient()
    session = Session.of(client)
    bell = client._connection._write_sock = Bell(sockets[1])
    bell.close()
    session.ring()
    assert not bell.is_rung


def test_mock_of_a_client_is_pointed_to_the_fixtures():
    with pytest.raises(ConnectionClosedError, match=r"real KazooClient.*fixtures"):
        Lock(MagicMock(), "/lock").acquire()


# --- forks -------------------------------------------------------------------------------------


def test_lock_of_a_module_is_free_in_a_forked_process(monkeypatch):
    held, free, errors = module_lock(), module_lock(), []
    monkeypatch.setattr("sys.unraisablehook", errors.append)
    with held:
        found = in_fork({"held": held.locked, "free": free.locked, "errors": lambda: len(errors)})
    assert found == {"held": False, "free": False, "errors": 0}


def test_forked_process_cannot_reach_the_sockets_of_its_parent(client):
    Session.of(client)
    connection = client._connection
    assert in_fork(
        {
            "sockets": lambda: (connection._read_sock, connection._write_sock),
            "server": lambda: connection._socket.fileno(),
            "threads": lambda: client.handler.running,
            "start": client.start,
            "request": lambda: client.exists("/"),
        }
    ) == {
        "sockets": (None, None),
        "server": -1,
        "threads": False,
        "start": ConnectionClosedError,
        "request": ConnectionClosedError,
    }
    assert client.exists("/")


def test_client_without_a_recipe_at_the_fork_is_refused_too(client, root):
    calls = {
        "lock": Lock(client, root).acquire,
        "start": lambda: LeaderWatch(client, root).start(),
    }
    assert in_fork(calls) == dict.fromkeys(calls, ConnectionClosedError)

    def ask():
        with pytest.raises(ConnectionClosedError, match="before this process was forked"):
            Lock(client, root).contenders()
        return is_closed(client), is_connected(client)

    assert in_fork({"ask": ask}) == {"ask": (True, False)}


def test_client_that_has_given_up_is_closed_and_not_forked(proxy):
    proxy.refuse()
    client = KazooClient(proxy.hosts, connection_retry={"max_tries": 1})
    client.start_async()
    client._connection._connection_routine.join(LIMIT_S)
    assert is_closed(client) and not is_forked(client)
    client.stop()
    client.close()


def test_client_whose_start_has_failed_is_closed(monkeypatch):
    def refuse():
        raise OSError("too many open files")

    client = KazooClient()
    monkeypatch.setattr(client.handler, "create_socket_pair", refuse)
    Session.of(client)
    with pytest.raises(OSError, match="too many"):
        client.start_async()
    client.handler.stop()
    assert is_closed(client)
