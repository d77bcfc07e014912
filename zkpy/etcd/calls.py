"""Calls of clients, as the methods of the API see them, whatever protocol brought them.

A method is a function of an `Api`, a `Call` and a request.  What it returns says how it goes on:

    a message    the response
    a number     the core's answer to this request will be the response (`Api.keys`)
    steps        a generator, for all that takes several requests:

        def unlock(api, call, request):
            answer = yield api.write(call, DeleteRangeRequest(key=request.key))
            return HeaderResponse(header=answer.header)

Procedure may yield

    a number     to wait for the core's answer, which is raised if it is a `Refusal`
    a `Job`      to wait for its result
    `News`       to wait until a watch has something to read
    `Tick`       to wait for about a second
    `Pass`       to let others go on
    None         to wait until the client reads on

If the client leaves, the generator is closed: `finally` tidies up.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Any, TypeAlias

from mypy_extensions import mypyc_attr, trait

from zkpy.base.traffic import MethodCounts
from zkpy.wire.grpc_status import CANCELED
from zkpy.wire.protobuf_message import Message


class Job:
    """Work that takes long.  A function runs in a thread, and a coroutine function as a task."""

    def __init__(self, work: Callable[[], object]) -> None:
        self.work = work


class News:
    """Something to read for this watch of the core; `Api.read_watch` has to have found nothing."""

    def __init__(self, watch: int) -> None:
        self.watch = watch


class Tick:
    """The next call of `Api.tick`."""


class Pass:
    """The next call of `Api.deliver`."""


Step: TypeAlias = int | Job | News | Tick | Pass | None
Procedure: TypeAlias = Generator[Step, Any, Message | None]
Part: TypeAlias = Generator[Step, Any, Any]
"""Procedure within others, for `yield from`."""
Outcome: TypeAlias = Message | int | Procedure | None


@trait
class Waiter:
    """Waits for an answer of the core."""

    @abstractmethod
    def answered(self, answer: object) -> None: ...


@trait
class Stream:
    """The server's side of a method whose clients send many requests."""

    @abstractmethod
    def receive(self, request: Any) -> None: ...

    @abstractmethod
    def client_done(self) -> None:
        """The client sends no more requests."""

    @abstractmethod
    def close(self) -> None:
        """The call is over."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Call(ABC):
    """One call of a client.

    `token` or `subject`, the common name in a certificate, names its user.  With `needs_leader`,
    the client prefers an error to waiting while there is no leader."""

    def __init__(self, token: str = "", subject: str = "", needs_leader: bool = False) -> None:
        self.token = token
        self.subject = subject
        self.needs_leader = needs_leader
        self.asked: Message | None = None
        """The request of a call that has only one."""
        self.user = ""
        """The user that the token or the certificate has named, once it is checked."""
        self.running: Stream | Procedure | int | None = None
        """What has to end with the call; a number is that of a request to the core."""
        self.code = CANCELED
        """The status with which the call has ended.  It stays CANCELED if the client leaves."""
        self.response: Message | None = None
        """The response of a call that has only one."""
        self.name = ""
        """The full name of the method.  `zkpy.etcd.meter` sets this and the following fields."""
        self.address = ""
        self.counts: MethodCounts | None = None
        self.begun_ns = 0

    @abstractmethod
    def send(self, message: Message) -> None:
        """Send a response, of which there may be more."""

    def send_encoded(self, kind: type[Message], data: bytes) -> None:
        """Send a response that is encoded already."""
        self.send(kind.decode(data))

    def send_parts(self, kind: type[Message], parts: list[bytes]) -> None:
        """Send a long response, whose bytes are these together."""
        self.send_encoded(kind, b"".join(parts))

    @abstractmethod
    def finish(self, code: int = 0, text: str = "") -> None:
        """End the call with a status of gRPC."""

    @property
    @abstractmethod
    def has_room(self) -> bool:
        """Whether the client reads what it is sent."""

    def reply(self, message: Message) -> None:
        """Send the only response."""
        self.send(message)
        self.finish()
