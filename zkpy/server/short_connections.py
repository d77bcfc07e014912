"""Short connections to this server's own core, each for a few requests in one session.

    login = Login(identities, timeout_ms=10_000)
    session = await send_requests(driver, login, [(OpCode.MULTI, body)])

The session goes on when the connection ends, and expires unless another connection comes within its
timeout, at any member.  So a session can stand for something that has no connection of its own: a
registration with a TTL (`zkpy.consul.catalog.changes`).  Its timeout is exactly the one asked for,
not between `minSessionTimeout` and `maxSessionTimeout`.

Without a timeout, the session ends with the connection, and the log has only its writes.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

import attrs

from zkpy.base.errors import ZkError
from zkpy.server.driver import Driver
from zkpy.server.in_process_link import InProcessLink
from zkpy.wire.client import ClientConnection, Event, Reply, Request, Role, State
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiResponse
from zkpy.wire.records import ConnectRequest, ConnectResponse, ErrorResponse

ADDRESS: Final = "catalog:0"
PATIENCE_S: Final = 10.0
"""How long a connection may take.  It takes long only while the leader changes."""
REPLY_BYTES_MAX: Final = 2**31 - 1

Asked = tuple[OpCode, Record | None]


@attrs.frozen
class Login:
    identities: Identities
    """The identities that the connection has."""
    session: int = 0
    """The session to resume; 0: open one."""
    password: bytes = bytes(16)
    timeout_ms: int = 0
    """For a new session that goes on after the connection."""


async def send_requests(driver: Driver, login: Login, requests: Sequence[Asked]) -> int:
    """Send the requests, and return the session once all have succeeded.

    Raises ZkError: the first refusal, also of an operation in a multi; SESSION_EXPIRED if the
    session is gone; CONNECTION_LOSS if the member has no leader: the requests may have been carried
    out or not."""
    connection = _ShortConnection(driver, login, requests)
    try:
        async with asyncio.timeout(PATIENCE_S):
            refusal = await connection.done
    except TimeoutError:
        refusal = ErrorCode.CONNECTION_LOSS
    finally:
        connection.leave()
    if refusal:
        raise ZkError(refusal)
    return connection.session


class _ShortConnection:
    def __init__(self, driver: Driver, login: Login, requests: Sequence[Asked]) -> None:
        self.done: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()
        """The first refusal, or OK.  An exception in it would refer to itself by its traceback: a
        cycle, and the garbage collector is off."""
        self._requests = requests
        self._opens_session = not login.session and login.timeout_ms > 0
        self.session = 0
        self._answered = 0
        self._connection = ClientConnection(Role.CLIENT, REPLY_BYTES_MAX)
        if driver.stopped:
            self._link: InProcessLink | None = None
            self._fail(ErrorCode.CONNECTION_LOSS)
            return
        self._link = InProcessLink(driver, ADDRESS, self._receive, self._lost)
        driver.adopt(self._link, login.identities)
        self._say(ConnectRequest(0, 0, login.timeout_ms, login.session, login.password, False))

    def leave(self) -> None:
        """Close the connection, if it is still there.  The session goes on."""
        link, self._link = self._link, None
        if link is not None:
            link.leave()

    def _say(self, event: Event) -> None:
        if self._link is not None:
            self._link.say(self._connection.send(event))

    def _receive(self, data: bytes) -> None:
        if self._link is None:
            return
        for event in self._connection.receive_data(data):
            if isinstance(event, ConnectResponse):
                self._on_welcome(event)
            elif isinstance(event, Reply):
                self._on_reply(event)

    def _on_welcome(self, answer: ConnectResponse) -> None:
        if answer.timeout_ms <= 0:
            self._fail(ErrorCode.SESSION_EXPIRED)
            return
        self.session = answer.session_id
        for xid, (opcode, body) in enumerate(self._requests, 1):
            self._say(Request(xid, opcode, body))
        self._finish()

    def _on_reply(self, reply: Reply) -> None:
        self._answered += 1
        code = reply.error
        if isinstance(reply.body, MultiResponse):
            errors = [each.body for each in reply.body.results]
            failed = [each.error for each in errors if isinstance(each, ErrorResponse)]
            # The operations around the refused one say only that it was refused.
            refused = ErrorCode.OK, ErrorCode.RUNTIME_INCONSISTENCY
            code = next((each for each in failed if each not in refused), code)
        if code:
            # The timeout of a new session may be weeks, and it owns nothing.
            if self._opens_session and self._connection.state is State.ESTABLISHED:
                self._say(Request(len(self._requests) + 1, OpCode.CLOSE_SESSION, None))
                self._link = None  # the server closes the connection when it has done that
            self._fail(ErrorCode(code))
        self._finish()

    def _finish(self) -> None:
        if self._answered == len(self._requests) and not self.done.done():
            self.done.set_result(ErrorCode.OK)

    def _fail(self, code: ErrorCode) -> None:
        if not self.done.done():
            self.done.set_result(code)

    def _lost(self) -> None:
        self._link = None
        self._fail(ErrorCode.CONNECTION_LOSS)
