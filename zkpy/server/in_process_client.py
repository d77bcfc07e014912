"""Clients of this server inside its own process, for the parts that speak HTTP or DNS.

They speak the client protocol without a socket.  So they get exactly what a client outside gets:
ACLs, order, watches, a session, the same refusals; there is no second way to the tree.

    client = InProcessClient(driver, "console", auth="ann:secret")
    found = await client.request(OpCode.GET_DATA, GetDataRequest("/a", True))
    client.on_event = lambda path, event: ...
    client.on_state = lambda state: ...
    client.close()

`request` returns the reply's record, or raises RequestError with ZooKeeper's code.  Requests leave
in the order of the calls.  Events and replies are passed on in the server's order: a coroutine that
awaits `request` itself goes on before the callback for a later event is called.

The client connects again by itself, for example when its server has lost the quorum.  **Watches end
with the connection**: when `on_state` tells SYNC_CONNECTED or CONNECTED_READ_ONLY, read again, and
set watches again.  EXPIRED says that the session's ephemerals are gone, too; a new session follows.

Operators see these clients in `cons`, as `/console:0`.  They count as connections and sessions, but
not towards `maxClientCnxns`, and the figures for latency leave them out.  Their address matches no
ACL of scheme `ip`.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import attrs

from zkpy.base.errors import ZkError
from zkpy.base.limits import Limits
from zkpy.server.driver import Driver
from zkpy.server.in_process_link import InProcessLink
from zkpy.wire.client import ClientConnection, Event, Reply, Request, Role, State, WatchEvent
from zkpy.wire.codes import XID_AUTH, XID_PING, ErrorCode, EventType, KeeperState, OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.jute import Record
from zkpy.wire.records import AuthPacket, ConnectRequest, ConnectResponse

log = logging.getLogger("zkpy.server")

SUPER: Final = (("super", ""),)
"""The identities of a client that no ACL restricts."""
TIMEOUT_MS: Final = 30_000
IN_FLIGHT_MAX: Final = 500
"""Requests without a reply; others wait.  At twice as many the server would hold the client."""
WAITING_MAX: Final = 10_000
"""Requests that may wait; others are refused with THROTTLED_OP."""
PATIENCE_S: Final = 5.0
"""How long requests wait for a server that serves no clients, which is longer than most elections.
After that they fail with CONNECTION_LOSS, and later ones at once, until the server serves again."""
RETRY_S: Final = 0.05
"""The first pause before a new connection.  Each further one is twice as long, up to a second."""
RETRY_S_MAX: Final = 1.0
REPLY_BYTES_MAX: Final = 2**31 - 1
"""The list of a million children is longer than any request may be."""
CLIENTS_MAX: Final = 64
"""Clients of one pool."""
IDLE_S: Final = 60.0
_XID_MAX: Final = 2**31 - 1
_NO_PASSWORD: Final = bytes(16)


class RequestError(ZkError):
    """The server refused a request; or CONNECTION_LOSS: there is no reply, and a write may have
    been carried out or not."""


@attrs.define(eq=False)
class _Asked:
    """A request that waits to be sent, or for its reply."""

    opcode: OpCode
    body: Record | None
    reply: "asyncio.Future[Reply | None]"
    """None if the connection was lost."""


class InProcessClient:
    """One connection after the other, with one session as long as it lasts."""

    def __init__(
        self,
        driver: Driver,
        address: str,
        *,
        timeout_ms: int = TIMEOUT_MS,
        auth: str | None = None,
        identities: Identities | None = None,
        request_bytes_max: int = Limits().frame_bytes_max,
    ) -> None:
        """`address` is a name without a colon, for operators.  `auth` is `user:password` of scheme
        digest.  Call it while the event loop runs."""
        self.address = address
        self.on_event: Callable[[str, EventType], object] = _ignore
        """Called with the path and the kind of each event."""
        self.event_zxid = 0
        """The zxid of the change that `on_event` was last called for."""
        self.on_state: Callable[[KeeperState], object] = _ignore
        self.state = KeeperState.DISCONNECTED
        self._driver = driver
        self._loop = asyncio.get_running_loop()
        self._timeout_ms = timeout_ms
        self._auth = None if auth is None else auth.encode()
        self._identities = identities
        """The identities of a part of the server itself.  If None, `auth` gives the identities."""
        self._request_bytes_max = request_bytes_max
        self._link: InProcessLink | None = None
        self._session = 0, _NO_PASSWORD
        self._zxid = self._xid = 0
        self._waiting: deque[_Asked] = deque()
        self._in_flight: deque[_Asked] = deque()
        self._pause_s = RETRY_S
        self._retry: asyncio.TimerHandle | None = None
        self._ping: asyncio.TimerHandle | None = None
        self._patience: asyncio.TimerHandle | None = None
        """Set while requests wait for a connection."""
        self._hopeless = False
        """The patience is over, so requests fail at once."""
        self._was_serving: bool | None = None
        """Whether the member served after its last pass; None unless a connection is missing."""
        self._await_service()
        self._connect()

    # --- for its user -------------------------------------------------------------

    @property
    def connected(self) -> bool:
        return self.state in (KeeperState.SYNC_CONNECTED, KeeperState.CONNECTED_READ_ONLY)

    @property
    def session(self) -> int:
        """The id of the present session, or of the last one; 0 before the first."""
        return self._session[0]

    @property
    def ended(self) -> bool:
        """Whether it will not connect again: it was closed, or its `auth` was refused."""
        return self.state in (KeeperState.CLOSED, KeeperState.AUTH_FAILED)

    async def request(self, opcode: OpCode, body: Record | None = None) -> Any:
        """Send one request, and return the record of its reply.

        Raises RequestError; ValueError and the like if `body` cannot be encoded."""
        if body is not None and len(body.encode()) + 8 > self._request_bytes_max:
            raise RequestError(ErrorCode.MARSHALLING_ERROR)  # it would end the connection
        if self._hopeless or self.ended:
            raise RequestError(self._why_lost())
        if len(self._waiting) >= WAITING_MAX:
            raise RequestError(ErrorCode.THROTTLED_OP)
        asked = _Asked(opcode, body, self._loop.create_future())
        self._waiting.append(asked)
        self._send_waiting()
        reply = await asked.reply
        if reply is None:
            raise RequestError(self._why_lost())
        if reply.error:
            raise RequestError(ErrorCode(reply.error))
        return reply.body

    def _why_lost(self) -> ErrorCode:
        refused = self.state is KeeperState.AUTH_FAILED
        return ErrorCode.AUTH_FAILED if refused else ErrorCode.CONNECTION_LOSS

    def close(self) -> None:
        """End the session.  Requests without a reply fail with CONNECTION_LOSS."""
        self.on_event = self.on_state = _ignore
        self.state = KeeperState.CLOSED
        self._stop_looking()
        for timer in (self._retry, self._ping, self._patience):
            if timer is not None:
                timer.cancel()
        self._fail(self._in_flight)
        self._fail(self._waiting)
        link, self._link = self._link, None
        if link is None or self._driver.stopped:
            return
        if self._connection.state is State.ESTABLISHED:
            self._xid += 1
            link.say(self._connection.send(Request(self._xid, OpCode.CLOSE_SESSION, None)))
        else:
            link.leave()

    # --- connections ----------------------------------------------------------------

    def _connect(self) -> None:
        self._retry = None
        if self._driver.stopped:
            self.close()
            return
        self._connection = ClientConnection(Role.CLIENT, REPLY_BYTES_MAX)
        self._link = InProcessLink(self._driver, f"{self.address}:0", self._receive, self._lost)
        if self._identities is not None:
            self._driver.adopt(self._link, self._identities)
        self._say(ConnectRequest(0, self._zxid, self._timeout_ms, *self._session, True))

    def _say(self, event: Event) -> None:
        assert self._link is not None
        self._link.say(self._connection.send(event))

    def _lost(self) -> None:
        """The server has closed the connection."""
        self._link = None
        if self._ping is not None:
            self._ping.cancel()
        self._fail(self._in_flight)
        if self.ended:
            return
        if self.state is KeeperState.CONNECTED_READ_ONLY:  # its session ends with the connection
            self._session = 0, _NO_PASSWORD
        if self.connected:
            self._enter(KeeperState.DISCONNECTED)
            self._await_service()
        self._retry = self._loop.call_later(self._pause_s, self._connect)
        self._pause_s = min(2 * self._pause_s, RETRY_S_MAX)
        if self._was_serving is None:
            self._was_serving = self._driver.is_serving
            self._driver.after_pass.append(self._look)

    def _look(self) -> None:
        """Connect as soon as the member begins to serve, and let requests wait for that."""
        was_serving, self._was_serving = self._was_serving, self._driver.is_serving
        if was_serving or not self._was_serving:
            return
        self._pause_s, self._hopeless = RETRY_S, False
        self._end_patience()
        self._await_service()
        if self._retry is not None:
            self._retry.cancel()
            self._retry = self._loop.call_later(0, self._connect)

    def _stop_looking(self) -> None:
        if self._was_serving is not None:
            self._was_serving = None
            self._driver.after_pass.remove(self._look)

    def _end_patience(self) -> None:
        if self._patience is not None:
            self._patience.cancel()
            self._patience = None

    def _await_service(self) -> None:
        if self._patience is None:
            self._patience = self._loop.call_later(PATIENCE_S, self._give_up)

    def _give_up(self) -> None:
        self._patience = None
        self._hopeless = True
        self._fail(self._waiting)

    def _fail(self, asked: deque[_Asked]) -> None:
        while asked:
            _settle(asked.popleft(), None)

    def _enter(self, state: KeeperState) -> None:
        self.state = state
        self._loop.call_soon(self._tell, self.on_state, state)

    # --- from the server ------------------------------------------------------------

    def _receive(self, data: bytes) -> None:
        if self._link is None:
            return
        connection = self._connection
        for event in connection.receive_data(data):
            if isinstance(event, ConnectResponse):
                self._on_answer(event)
            elif isinstance(event, Reply):
                self._on_reply(event)
            elif isinstance(event, WatchEvent):
                # Behind the coroutines that earlier replies have woken.
                self._loop.call_soon(self._tell_event, event)
        if connection.error is not None:
            log.error("the client %s cannot read an answer: %s", self.address, connection.error)
            self._link.leave()
            self._lost()
        else:
            self._send_waiting()

    def _on_answer(self, answer: ConnectResponse) -> None:
        if answer.timeout_ms <= 0:  # the server closes the connection
            if self._session[0]:
                self._session = 0, _NO_PASSWORD
                self._enter(KeeperState.EXPIRED)
            return
        self._session = answer.session_id, answer.password or b""
        self._pause_s = RETRY_S
        self._hopeless = False
        self._end_patience()
        self._stop_looking()
        if self._auth is not None:
            packet = AuthPacket(0, "digest", self._auth)
            self._say(Request(XID_AUTH, OpCode.AUTH, packet))
        self._keep_alive(answer.timeout_ms / 3000)
        self._enter(
            KeeperState.CONNECTED_READ_ONLY if answer.read_only else KeeperState.SYNC_CONNECTED
        )

    def _keep_alive(self, pause_s: float) -> None:
        self._ping = self._loop.call_later(pause_s, self._send_ping, pause_s)

    def _send_ping(self, pause_s: float) -> None:
        self._say(Request(XID_PING, OpCode.PING, None))
        self._keep_alive(pause_s)

    def _on_reply(self, reply: Reply) -> None:
        self._zxid = max(self._zxid, reply.zxid)
        if reply.xid == XID_AUTH and reply.error:
            self._enter(KeeperState.AUTH_FAILED)
            self._fail(self._waiting)
        elif reply.xid >= 0:
            _settle(self._in_flight.popleft(), reply)

    def _send_waiting(self) -> None:
        link = self._link
        while (
            self._waiting
            and link is not None
            and self.connected
            and link.reading
            and len(self._in_flight) < IN_FLIGHT_MAX
        ):
            asked = self._waiting.popleft()
            if not asked.reply.cancelled():
                self._xid = self._xid % _XID_MAX + 1
                self._in_flight.append(asked)
                self._say(Request(self._xid, asked.opcode, asked.body))

    def _tell_event(self, event: WatchEvent) -> None:
        self.event_zxid = event.zxid
        self._tell(self.on_event, event.event.path, EventType(event.event.type))

    def _tell(self, callback: Callable[..., object], *arguments: object) -> None:
        """An exception of the client's user must not end the server."""
        if self.state is KeeperState.CLOSED:
            return
        try:
            callback(*arguments)
        except Exception:
            log.exception("the client %s failed to handle a change", self.address)


@attrs.define(eq=False)
class _PooledClient:
    """A client of a pool."""

    client: InProcessClient
    users: int = 0
    idle: asyncio.TimerHandle | None = None
    """Closes the client; set while it has no users."""


@attrs.define(eq=False)
class Pool:
    """One client for each identity, opened when it is needed.

        with pool.use("ann:secret") as client:
            await client.request(...)

    A client without users is closed after `IDLE_S`.  All users of an identity share its client, and
    so its `on_event`.  Each part of the server has a pool of its own."""

    _driver: Driver
    _address: str
    _clients_max: int = CLIENTS_MAX
    _request_bytes_max: int = Limits().frame_bytes_max
    _clients: dict[str | None, _PooledClient] = attrs.field(factory=dict, init=False)

    def __len__(self) -> int:
        return len(self._clients)

    @contextmanager
    def use(self, auth: str | None = None) -> Iterator[InProcessClient]:
        """The client that acts as the digest user `user:password`, or as an anonymous one.

        Raises RequestError with THROTTLED_OP while too many clients are in use."""
        pooled = self._clients.get(auth)
        if pooled is not None and pooled.client.ended:
            self._close(auth)
            pooled = None
        if pooled is None:
            pooled = self._open(auth)
        if pooled.idle is not None:
            pooled.idle.cancel()
            pooled.idle = None
        pooled.users += 1
        try:
            yield pooled.client
        finally:
            pooled.users -= 1
            if not pooled.users and self._clients.get(auth) is pooled:
                loop = asyncio.get_running_loop()
                pooled.idle = loop.call_later(IDLE_S, self._close, auth)

    def _open(self, auth: str | None) -> _PooledClient:
        if len(self._clients) >= self._clients_max:
            idle = [each for each, pooled in self._clients.items() if not pooled.users]
            if not idle:
                raise RequestError(ErrorCode.THROTTLED_OP)
            self._close(idle[0])
        client = InProcessClient(
            self._driver, self._address, auth=auth, request_bytes_max=self._request_bytes_max
        )
        pooled = self._clients[auth] = _PooledClient(client)
        return pooled

    def _close(self, auth: str | None) -> None:
        pooled = self._clients.pop(auth)
        if pooled.idle is not None:
            pooled.idle.cancel()
        pooled.client.close()

    def close(self) -> None:
        for auth in list(self._clients):
            self._close(auth)


def _ignore(*arguments: object) -> None:
    """What a client does with events that its user does not ask for."""


def _settle(asked: _Asked, reply: Reply | None) -> None:
    if not asked.reply.done():  # it is if the coroutine was cancelled
        asked.reply.set_result(reply)
