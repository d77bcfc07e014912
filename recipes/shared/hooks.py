"""The recipes' use of kazoo's private parts.  The commands' use is in `zkpy.cli.client`.

Each part was checked against the release in `CHECKED`.

kazoo tells neither when a server last answered nor which timeout it granted.  It also writes one
byte for each request to a socket that wakes its connection's thread.  That socket takes about 270,
and then blocks every sender, that thread included.  `Hooks` wraps some methods of one client, and
replaces the writing end of that socket.  Requests stay in kazoo's own queue until the `Window` has
room, so their order and their errors are kazoo's.  `poll` and `wake_when_ready` only save processor
time.  `DialHooks` makes kazoo keep the rule of `dialing.py`.

A forked process shares the sockets of its parent's clients, and with gevent it even runs their
greenlets.  So `Hooks.leave_to_parent` cuts it off from each client before any other code runs.
"""

import contextlib
import math
import os
import select
import socket
import sys
import threading
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from types import FunctionType
from typing import Any, Final, NoReturn

import kazoo.version
from kazoo.client import CLOSED_STATES, KazooClient
from kazoo.exceptions import ConnectionClosedError, ConnectionDropped
from kazoo.handlers.threading import AsyncResult, SequentialThreadingHandler
from kazoo.protocol.connection import ConnectionHandler
from kazoo.protocol.paths import _prefix_root
from kazoo.protocol.serialization import (
    Auth,
    Connect,
    Create,
    GetACL,
    GetChildren,
    GetChildren2,
    GetData,
    Sync,
)
from kazoo.protocol.states import KeeperState
from kazoo.retry import KazooRetry
from kazoo.security import OPEN_ACL_UNSAFE

from zkpy.recipes.shared.attempts import Attempt, Attempts
from zkpy.recipes.shared.dialing import Address, Dialing
from zkpy.recipes.shared.interrupts import Latch, make_safe
from zkpy.recipes.shared.window import Window

CHECKED: Final = "2.11"
"""Read kazoo's `client.py` and `connection.py` before you raise this and the bound in setup.cfg."""
READS: Final = frozenset(each.type for each in (GetData, GetChildren, GetChildren2, GetACL))
"""The requests whose answers may be large."""
CREATE_CONTAINER: Final = 19
CONTAINER_FLAG: Final = 4
FORKED: Final = "the client was started before this process was forked: start another one here"
_HOOKED: Final["weakref.WeakSet[Hooks]"] = weakref.WeakSet()


def hookable(client: KazooClient) -> KazooClient:
    """The client that kazoo's threads use, since a program may pass a wrapper of it.  Raises
    RuntimeError for another release of kazoo, in which the hooks could fail without a sign."""
    found = kazoo.version.__version__
    if not found.startswith(f"{CHECKED}."):
        raise RuntimeError(
            f"the recipes need kazoo {CHECKED}, but {found} is installed: "
            f"run `pip install 'kazoo=={CHECKED}.*'`"
        )
    return client._connection.client


class Bell:
    """The writing end of the wake-up socket.  It sends one byte for any number of requests."""

    def __init__(self, writer: socket.socket) -> None:
        writer.setblocking(False)
        self._writer, self.is_rung = writer, False

    def send(self, byte: bytes) -> None:
        if self.is_rung:
            return
        try:
            self.is_rung = True
            self._writer.send(byte)
        except BlockingIOError:
            return  # A socket that was full before the hooks came wakes the thread as well.
        except BaseException:
            # After a signal's exception, no request would be sent before the next heartbeat.
            self.is_rung = False
            raise

    def close(self) -> None:
        self._writer.close()


class HandlerView:
    """A handler whose methods one connection may replace, although clients may share a handler."""

    def __init__(self, handler: object) -> None:
        self._handler = handler

    def __getattr__(self, name: str) -> Any:
        return getattr(self._handler, name)


def dialing_of(client: KazooClient) -> Dialing:
    """From the first call on, the client keeps the rule for dialling.  It may be running."""
    if not hasattr(client, "_zkpy_dial_hooks"):
        DialHooks(client)
    dialing: Dialing = client._zkpy_dial_hooks.dialing
    return dialing


class DialHooks:
    """Shortens kazoo's waits while it connects.  The commands use it without the other hooks."""

    def __init__(self, client: KazooClient) -> None:
        self._client = client
        self.dialing = Dialing(client._session_timeout / 1000, len(client.hosts))
        self._round: list[Address] = []
        self._attempts = Attempts(client.handler)
        self.winner: Attempt | None = None
        """The attempt whose socket kazoo has.  It may have gone to an earlier address."""
        self._retry: KazooRetry = client._connection.retry_sleeper
        """kazoo's thread works with a copy, which each attempt puts here."""
        connection = self._connection = client._connection
        its_socket = connection._socket  # kazoo's thread sets it to None before each attempt.
        if its_socket is not None:
            with contextlib.suppress(OSError):  # The connection has ended.
                self.dialing.on_connection(its_socket.getpeername()[:2], time.monotonic())
        self._kazoos_handler = connection.handler
        self._kazoos_resolve = connection._expand_client_hosts
        self._kazoos_attempt = connection._connect_attempt
        self._kazoos_invoke = connection._invoke
        self._kazoos_log_in = connection._authenticate_with_sasl
        connection._authenticate_with_sasl = self._log_in
        connection._invoke = self._invoke
        connection.handler = HandlerView(connection.handler)
        connection.handler.create_connection = self._create_connection
        connection._expand_client_hosts = self._resolve
        connection._connect_attempt = self._attempt
        client._zkpy_dial_hooks = self

    def _resolve(self) -> list[tuple[str, str, int]]:
        """The name, IP address and port for each attempt of a round."""
        servers: list[tuple[str, str, int]] = self._kazoos_resolve()
        while not servers and self._pause_for_names():
            servers = self._kazoos_resolve()
        # A fixed order is a circle, in which the server that has failed comes last anyway.
        if self._client.randomize_hosts:
            servers.sort(key=lambda server: self.dialing.rank(server[1:]))
        self._begin_round(servers)
        return servers

    def _begin_round(self, servers: list[tuple[str, str, int]]) -> None:
        self._round = [server[1:] for server in servers]
        self.dialing.on_round(self._round)

    def _pause_for_names(self) -> bool:
        """Make a short pause, or return False to leave the pause to kazoo.  The name of a container
        is gone while it restarts, and kazoo then makes no attempt."""
        self.dialing.on_attempt(time.monotonic())
        pause = self.dialing.longest_pause(time.monotonic())
        if pause == math.inf or not has_default_pauses(self._connection.retry_sleeper):
            return False
        return not self._client._stopped.wait(pause)

    def _attempt(self, host: str, ip: str, port: int, retry: KazooRetry) -> object:
        """Return when the attempt has failed, or its connection has ended."""
        if not self._round and len(self._client.hosts) == 1:
            # The round began before the hooks, and one name has all addresses.
            self._begin_round(self._kazoos_resolve())
        self.dialing.on_attempt(time.monotonic())
        self._retry = retry
        self.winner = None
        outcome = self._kazoos_attempt(host, ip, port, retry)
        if has_default_pauses(retry):
            retry._cur_delay = min(retry._cur_delay, self.dialing.longest_pause(time.monotonic()))
        return outcome

    def _create_connection(self, address: Address, **options: Any) -> Any:
        connect = partial(self._kazoos_handler.create_connection, address=address, **options)
        if not options:
            # kazoo sets no limit at all when a read-only client looks for a better server.
            return connect(timeout=self.dialing.share / 2)
        if not self.dialing.has_choice:
            return connect()
        self._attempts.abandon_unused(self.dialing.longest_unused)
        ask = None if self._client._session_id else self._ask_for_session
        attempt = self._attempts.begin(options["hostname"], address, connect, ask)
        # One half of the share is for TCP and TLS, and the other for the server's answer.
        winner = self._attempts.take(attempt, self.dialing.share / 2)
        if winner is None and attempt.socket is not None:
            winner = self._attempts.take(attempt, self.dialing.share / 2)
        if winner is None and self._is_last_chance(address):
            winner = self._attempts.take_last(options["timeout"])
        self.winner = winner
        if winner is not None:
            return winner.socket
        error = attempt.error or self._kazoos_handler.timeout_exception("no answer yet")
        if isinstance(error, TimeoutError | self._kazoos_handler.timeout_exception):
            self.dialing.on_timeout(address, time.monotonic())
        raise error

    def _is_last_chance(self, address: Address) -> bool:
        """Whether kazoo gives up after this address, or may make a long pause."""
        if self._round[-1:] != [address]:
            return False
        retry = self._retry
        if retry._attempts + 1 == retry.max_tries:
            return True
        longest_pause = retry._cur_delay * (1 + retry.max_jitter)
        if (
            retry._cur_stoptime is not None
            and time.monotonic() + longest_pause >= retry._cur_stoptime
        ):
            return True
        is_long_outage = self.dialing.is_long_outage(time.monotonic())
        return is_long_outage and retry._cur_delay > self.dialing.longest_unused

    def _ask_for_session(self, its_socket: socket.socket) -> Any:
        """Do in an attempt's thread what kazoo's `_connect` does.  An unused session expires."""
        client = self._client
        connection = ConnectionHandler(client, None, client.logger)
        connection.handler = self._connection.handler
        connection._socket = its_socket
        its_socket.setblocking(False)
        timeout_ms = client._session_timeout
        request = Connect(0, client.last_zxid, timeout_ms, 0, bytes(16), client.read_only)
        return connection._invoke(timeout_ms / 1000 / len(client.hosts), request)

    def _invoke(self, timeout: float, request: object, xid: int | None = None) -> Any:
        if not isinstance(request, Connect):
            return self._kazoos_invoke(timeout, request, xid)
        with self._connection._socket_error_handling():
            address = self._connection._socket.getpeername()[:2]
        if self.winner is not None and self.winner.answer is not None:
            answer, zxid = self.winner.answer
        else:
            answer, zxid = self._send_handshake(address, timeout, request)
        self._attempts.abandon_all()
        if answer.time_out > 0:
            self.dialing.on_grant(answer.time_out / 1000)
            self.dialing.on_connection(address, time.monotonic())
        return answer, zxid

    def _send_handshake(self, address: Address, timeout: float, request: Connect) -> Any:
        if self.dialing.has_choice and not self.dialing.is_long_outage(time.monotonic()):
            timeout = min(timeout, self.dialing.patience)
        try:
            return self._kazoos_invoke(timeout, request)
        except self._kazoos_handler.timeout_exception:
            self.dialing.on_timeout(address, time.monotonic())
            raise

    def _log_in(self, host: str, timeout: float) -> None:
        """A ticket of Kerberos must name the server that has answered."""
        if self.winner is not None:
            host = self.winner.host
        self._kazoos_log_in(host, timeout)

    def on_close(self) -> None:
        self._attempts.abandon_all()
        self.dialing.on_close()


def has_default_pauses(retry: KazooRetry) -> bool:
    """Whether the program has left the pauses to kazoo.  A program that counts the tries would give
    up sooner after shorter pauses."""
    default = KazooRetry()
    is_endless = retry.max_tries in (None, -1) and retry.deadline is None
    return is_endless and (retry.delay, retry.backoff) == (default.delay, default.backoff)


def is_kazoos_own(method: object) -> bool:
    """A decorator copies the name and module of its function, and a proxy even the class."""
    return type(method) is FunctionType and method.__globals__.get("__name__") == "kazoo.client"


class Hooks(ABC):
    """Takes part in the work of a client's connection thread, which calls all `on_` methods."""

    def __init__(self, client: KazooClient) -> None:
        self.client = client
        self._is_urgent = False
        """Whether the next request is a heartbeat, which needs no room."""
        self._window, self._timeout = Window(), math.inf
        self._written = 0
        """The size of the last request."""
        connection = self._connection = client._connection
        connection._zkpy_is_forked = is_forked(client)
        self.dialing = dialing_of(client)
        self._dial_hooks: DialHooks = client._zkpy_dial_hooks
        if has_plain_threads(client):
            client.handler.async_result = partial(safe_result, client.handler)
            make_queue_safe(client)
            if sys.platform != "win32" and hasattr(select, "poll"):
                connection.handler.select = poll
        _HOOKED.add(self)
        if "_call" not in vars(client):  # A program's own wrapper stays.
            client._call = self._call
        # No call lies between these lines, so no signal's exception leaves half of the hooks.
        # The connection's thread is running, so the hook that sends heartbeats comes last.
        self._kazoos_change, client._session_callback = client._session_callback, self._change
        self._kazoos_start, connection.start = connection.start, self._start
        self._kazoos_connect, connection._connect = connection._connect, self._connect
        self._kazoos_read, connection._read_socket = connection._read_socket, self._read
        self._kazoos_answer, connection._read_response = connection._read_response, self._answer
        self._kazoos_write, connection._write = connection._write, self._write
        self._kazoos_send, connection._send_request = connection._send_request, self._send
        client._zkpy_session = self
        self.ring()

    @abstractmethod
    def on_dial(self) -> None:
        """kazoo begins an attempt to connect."""

    @abstractmethod
    def on_new_session(self, asked_at: float) -> None:
        """The handshake was sent at that time, which may lie before `on_dial`."""

    @abstractmethod
    def on_turn(self, timeout: float) -> None:
        """kazoo is about to send, in a session of `timeout` seconds.  This method may call
        `sync_first` or `ping`, and may raise ConnectionDropped."""

    @abstractmethod
    def on_read(self) -> None:
        """kazoo has read an answer or an event."""

    @abstractmethod
    def on_change(self, state: str) -> contextlib.AbstractContextManager[None]:
        """The block in which kazoo takes a new KeeperState, and calls its listeners."""

    def ring(self, *, anew: bool = False) -> None:
        """Have the connection's thread call `on_turn`.  Any thread may call this method.  `anew`
        also sends a byte if the bell counts as rung: KeyboardInterrupt may have hit its sender."""
        try:
            if bell := self._bell():
                if anew:
                    bell.is_rung = False
                bell.send(b"\0")
        except OSError as why:
            # The program may close the client at any time.  A handler's TimeoutError has no number.
            if why.errno is None:
                raise

    def _call(self, request: object, answer: Any) -> object:
        """Queue a request.  kazoo's own method takes a signal's exception for a closed client."""
        # A program may decorate the method at any time, or override it.
        method = type(self.client)._call
        if self.client._state in CLOSED_STATES or not is_kazoos_own(method):
            return method(self.client, request, answer)
        self.client._queue.append((request, answer))
        self.ring()
        if self._connection._write_sock is None:
            answer.set_exception(ConnectionClosedError("Connection has been closed"))
        return None

    def _bell(self) -> Bell | None:
        """None while the client is closed.  Each new start has a new socket."""
        writer = self._connection._write_sock
        if writer is None or isinstance(writer, Bell):
            return writer
        bell = self._connection._write_sock = Bell(writer)
        return bell

    def sync_first(self, path: str) -> Any:
        """Put a sync before all requests that wait, and return its AsyncResult.  `path` ignores the
        chroot."""
        answer = self.client.handler.async_result()
        self.client._queue.appendleft((Sync(path), answer))
        self._is_urgent = True
        return answer

    def ping(self, timeout: float) -> None:
        """On a read-only connection, kazoo also looks for a better server with each ping."""
        self._connection._send_ping(timeout)

    @property
    def awaits_pong(self) -> bool:
        return bool(self._connection.ping_outstanding.is_set())

    @property
    def has_requests(self) -> bool:
        return bool(self.client._queue or self.client._pending)

    def _start(self) -> None:
        if has_plain_threads(self.client):
            make_queue_safe(self.client)
        # kazoo's thread clears this event only when it begins, which is too late for `is_closed`.
        self._connection.connection_stopped.clear()
        try:
            self._kazoos_start()
        except Exception:
            self._connection.connection_stopped.set()
            raise

    def _connect(self, *address: object) -> Any:
        self._window = Window()
        if self._timeout < math.inf:
            self.dialing.on_grant(self._timeout)  # The handshake may have come before the hooks.
        self.on_dial()
        # Before the handshake, since kazoo's listeners may send.
        self.ring()
        timeouts = self._kazoos_connect(*address)
        winner = self._dial_hooks.winner
        if winner is not None and winner.asked_at is not None:
            self.on_new_session(winner.asked_at)
        return timeouts

    def _send(self, read_timeout: float, connect_timeout: float) -> None:
        self._is_urgent = False
        # kazoo's read timeout is two thirds of the timeout that the server has granted.
        self._timeout = read_timeout * 1.5
        self.on_turn(self._timeout)
        if self._is_urgent or self._may_send():
            self._kazoos_send(read_timeout, connect_timeout)
            request, _, xid = self.client._pending[-1]
            if not isinstance(request, Auth):
                is_read = request.type in READS
                self._window.send(time.monotonic(), xid, self._written, is_read=is_read)
        else:
            self._connection._read_sock.recv(1)
        # Reset before the look at the queue: a sender that finds the bell rung is in the queue.
        if bell := self._bell():
            bell.is_rung = False
        if self._may_send():
            self.ring()

    def _write(self, message: bytes, timeout: float) -> None:
        self._written = len(message)
        self._kazoos_write(message, timeout)

    def _answer(self, header: Any, message: bytes, offset: int) -> Any:
        is_full = bool(self.client._queue)
        self._window.answer(time.monotonic(), header.xid, len(message), is_full=is_full)
        return self._kazoos_answer(header, message, offset)

    def _read(self, read_timeout: float) -> Any:
        while True:
            outcome = self._kazoos_read(read_timeout)
            self.on_read()
            # A record of TLS may hold several answers, of which kazoo's select knows nothing.
            if outcome is not None or not getattr(self._connection._socket, "pending", int)():
                break
        if self._may_send():
            self.ring()
        return outcome

    def _may_send(self) -> bool:
        queue = self.client._queue
        if not queue:
            return False
        request = queue[0][0]
        if isinstance(request, Auth):
            # Its answer overtakes others, and kazoo would take it for that of a heartbeat.
            return not self.client._pending
        # kazoo's test harness queues objects without a type.
        return self._window.has_room(self._timeout, is_read=getattr(request, "type", 0) in READS)

    def _change(self, state: str) -> None:
        if state == KeeperState.CLOSED:
            self._dial_hooks.on_close()
        with self.on_change(state):
            self._kazoos_change(state)

    def leave_to_parent(self) -> None:
        """Right after a fork, in the child.  This takes no lock, since a thread of the parent may
        have held it, and lets no other greenlet run."""
        client, connection = self.client, self._connection
        if is_stopping(client) and connection.connection_stopped.is_set():
            # The next start makes a wake-up socket that the parent does not read.
            connection.connection_closed = happened(client)
            return
        connection._zkpy_is_forked = True
        connection._zkpy_never = client.handler.event_object()
        # A greenlet of the connection gets no further than its next use of a socket.
        connection.handler.select = self._drop
        connection._socket = socket.socket()
        connection._socket.close()
        connection._read_sock = connection._write_sock = None
        client._session_callback = lambda state: halt_if_forked(client)
        # Requests fail at once, `stop` has nothing to do, and `start` says what is wrong.
        client._state = KeeperState.CLOSED
        client._stopped, connection.connection_stopped = happened(client), happened(client)
        client.handler._running = False
        client.start_async = self._refuse_start

    def _refuse_start(self) -> NoReturn:
        raise ConnectionClosedError(FORKED)

    def _drop(self, *ignored: object) -> NoReturn:
        halt_if_forked(self.client)
        raise ConnectionDropped(FORKED)


def has_plain_threads(client: KazooClient) -> bool:
    return type(client.handler) is SequentialThreadingHandler


def latch_of(client: KazooClient) -> Callable[[], Latch | threading.Event]:
    """What a `Signal` waits with in the threads, or the greenlets, of this client."""
    return Latch if has_plain_threads(client) else client.handler.event_object


def safe_result(handler: SequentialThreadingHandler) -> Any:
    result = AsyncResult(handler)
    make_safe(result._condition)
    return result


def make_queue_safe(client: KazooClient) -> None:
    """A caller puts its callback into this queue if the answer is there already."""
    completions = client.handler.completion_queue
    if not hasattr(completions, "not_full"):
        return  # gevent's monkey-patching has put a queue without locks in its place.
    make_safe(completions.not_full)
    make_safe(completions.not_empty)
    # After an interrupted `put`, this count would end kazoo's thread.  kazoo never reads it.
    completions.task_done = lambda: None


def happened(client: KazooClient) -> Any:
    event = client.handler.event_object()
    event.set()
    return event


def leave_clients_to_parent() -> None:
    for hooks in list(_HOOKED):
        hooks.leave_to_parent()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=leave_clients_to_parent)


def module_lock() -> threading.Lock:
    """A lock that is free in a forked process, even if a thread of the parent held it."""
    lock = threading.Lock()
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=lambda: lock.release() if lock.locked() else None)
    return lock


if sys.platform != "win32":

    def poll(
        readers: list[socket.socket], writers: list[socket.socket], errors: object, timeout: float
    ) -> tuple[list[socket.socket], list[socket.socket], list[socket.socket]]:
        """`select` for kazoo's connection.  kazoo's own makes and closes an epoll object five times
        for each request, which is much of a request's cost."""
        waiter = select.poll()
        for sockets, event in ((readers, select.POLLIN), (writers, select.POLLOUT)):
            for each in sockets:
                waiter.register(each, event)
        ready = dict(waiter.poll(timeout * 1000))
        readable = [each for each in readers if each.fileno() in ready]
        return readable, [each for each in writers if each.fileno() in ready], []


def wake_when_ready(asked: Any, wake: Callable[[], object]) -> None:
    """Like `asked.rawlink`, but without the detour through kazoo's thread of completions."""

    def fire() -> None:
        del asked._do_callbacks
        asked._do_callbacks()
        wake()

    if type(asked) is not AsyncResult or "_do_callbacks" in vars(asked):
        asked.rawlink(wake)
    elif not asked.ready():
        asked._do_callbacks = fire


def create_container(client: KazooClient, path: str) -> Any:
    """Like `create_async`, for a znode that the server deletes after its last child."""
    acl = client.default_acl or OPEN_ACL_UNSAFE
    answer = client.handler.async_result()
    client._call(
        CreateContainer(_prefix_root(client.chroot, path), b"", acl, CONTAINER_FLAG), answer
    )
    return answer


class CreateContainer(Create):  # type: ignore[misc]
    type = CREATE_CONTAINER


def has_login(client: KazooClient) -> bool:
    """Whether the client proves an identity, by a password, SASL or a certificate."""
    return bool(client.auth_data or client._connection.sasl_options or client.certfile)


def is_stopping(client: KazooClient) -> bool:
    return bool(client._stopped.is_set())


def let_thread_begin(client: KazooClient) -> None:
    """From `start_async` until the connection's thread begins, a client without hooks looks as if
    it had given up.  The wait ends after about a second, since a thread that has given up may be in
    a listener that waits for the caller."""
    connection = client._connection
    for pause_ms in range(50):
        if not connection.connection_stopped.is_set():
            return
        thread = connection._connection_routine
        # gevent's greenlets have no `is_alive`, and are false once they have ended.
        is_alive = thread.is_alive() if hasattr(thread, "is_alive") else bool(thread)
        if not is_alive:
            return
        client.handler.sleep_func(pause_ms / 1000)


def is_closed(client: KazooClient) -> bool:
    """Whether the client will have no connection, unless the program starts it again."""
    if client.client_state != KeeperState.CLOSED:
        return client.client_state == KeeperState.AUTH_FAILED or is_forked(client)
    # The state is also CLOSED from `start_async` to the first attempt to connect.
    return is_stopping(client) or bool(client._connection.connection_stopped.is_set())


def is_forked(client: KazooClient) -> bool:
    """Whether the client was started before this process was forked.  Its threads are not in this
    process, so no request would ever be answered."""
    if hasattr(client._connection, "_zkpy_is_forked"):
        return bool(client._connection._zkpy_is_forked)
    # A client that had no recipe at the fork can be known only by its thread.  Not by `is_alive`:
    # up to Python 3.12, a signal's exception in that method marks a running thread as ended.
    thread = client._connection._connection_routine
    has_gone = isinstance(thread, threading.Thread) and thread not in threading.enumerate()
    # A thread that ends in its own process sets this event first.
    return has_gone and not client._connection.connection_stopped.is_set()


def is_mock(client: KazooClient) -> bool:
    return not isinstance(client._connection, ConnectionHandler)


def is_patched() -> bool:
    """Whether gevent or eventlet has turned threads into greenlets."""
    return threading.get_ident.__module__ != "_thread"


def halt_if_forked(client: KazooClient) -> None:
    """For a thread of the client that is about to end.  If it is a greenlet in a forked process, it
    waits for ever instead, since Python has forgotten the thread, and would print an error."""
    if is_patched() and hasattr(client._connection, "_zkpy_never"):
        client._connection._zkpy_never.wait()


def threads_of(client: KazooClient, *, watches: bool) -> list[Any]:
    """The threads without which no call gets its answer; with `watches`, also that of watches."""
    workers = client.handler._workers
    return [client._connection._connection_routine, *(workers if watches else workers[:1])]
