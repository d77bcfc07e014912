"""`Call`: one call with all its attempts. It decides on them, and does no I/O but its pauses.

Each transport runs it in the same way; an asynchronous one writes `await call.next_async()`:

    while True:
        with call.next() as attempt:
            response = send(request, attempt.target)
            if attempt.ends_with(response, response.status, response.headers):
                return response
            response.read() if is_short(response.headers) else response.close()

`next` returns after the pause, with the instance chosen. The `with` block ends with the client's
error if this was the last attempt, and otherwise drops it. With FailBack, it ends with a
CallFailedError, also after an answer that counts as a failure.
"""

import contextlib
import random
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from types import TracebackType
from typing import Final

import attrs

from zkpy.recipes.calls.budget import Budget
from zkpy.recipes.calls.client import Client, Fault
from zkpy.recipes.calls.hops import SENT
from zkpy.recipes.calls.observer import Observer, tell
from zkpy.recipes.calls.options import Options
from zkpy.recipes.calls.strategy import IDEMPOTENT, Strategy, seconds_of
from zkpy.recipes.calls.target import NotHttpError, Target, target_of
from zkpy.recipes.registry import (
    Choice,
    NoInstanceError,
    NotAdmittedError,
    ServiceConsumer,
    ServiceInstance,
)

KEY_HEADER: Final = "Idempotency-Key"
"""A request with this header may be repeated: the server finds the repetition by its key."""

SHORTEST_S: Final = 0.01
"""The least time for an attempt. On a busy machine, a pause may outlast the deadline, and clients
refuse a timeout of 0 or less."""

EARLY_S: Final = 0.01
"""How much too early a pause may end: uvloop counts in milliseconds."""


class CallFailedError(Exception):
    """A call with FailBack has failed. `call.attempts[0]` has the instance, and the error or the
    client's response."""

    def __init__(self, call: "Call | str") -> None:
        """A task queue that keeps only the text, as Celery does in JSON, makes the error again from
        it.  Such an error has no `call`, and its `was_sent` is true."""
        super().__init__(str(call))
        if not isinstance(call, str):
            self.call: Call = call

    @property
    def was_sent(self) -> bool:
        """Whether an instance may have carried out the call, or a request that led to it by a
        redirect, an authentication or a retry.  If not, the call is safe to repeat."""
        if not hasattr(self, "call") or self.call._is_later_hop:
            return True
        return any(each.fault is not Fault.UNSENT for each in self.call.attempts)


@attrs.define(eq=False, getstate_setstate=False)
class Attempt:
    """One request to one instance."""

    call: "Call"
    number: int
    """The number of this attempt within its call, counted from 1."""
    began: float
    """When the attempt began, by the monotonic clock."""
    timeout: float | None = None
    """The seconds that are left until the call's deadline."""
    choice: Choice | None = None
    """The instance and why it was chosen, or None if no instance could be called."""
    headers: dict[str, str] = attrs.field(factory=dict)
    """Headers that observers add to the request, such as the trace that it belongs to."""
    duration: float = 0.0
    """The seconds until the headers of the answer, or the error, arrived."""
    status: int | None = None
    response: object = None
    """The response object of the HTTP client."""
    error: BaseException | None = None
    fault: Fault | None = None
    """What `error` tells about the attempt, if there is an error."""
    ejected: bool = False
    """Whether this failure has ejected the instance, which then gets no calls for a while."""
    pause: float | None = None
    """The seconds until the next attempt; None if this was the last one."""
    is_written: bool = False
    """Whether the transport has seen a request go out.  After retries below the transport, the last
    error alone does not tell that."""

    @property
    def instance(self) -> ServiceInstance:
        assert self.choice is not None
        return self.choice.instance

    @property
    def target(self) -> Target:
        return target_of(self.instance, self.call.scheme)

    @property
    def tls_name(self) -> str:
        """The name that the instance's certificate must have."""
        return self.target.host if self.call._tls_by_address else self.call.host

    def shorten(self, timeout: float | None) -> float | None:
        """The client's timeout, or what is left until the deadline if that is less."""
        return min((each for each in (timeout, self.timeout) if each is not None), default=None)

    def ends_with(self, response: object, status: int, headers: Mapping[str, str]) -> bool:
        """Whether the caller gets this answer. If not, the transport drops it."""
        self.status = status
        self.call._on_answer(self, headers)
        if self._must_explain:
            self.response = response
        return self.pause is None and self.response is None

    @property
    def _must_explain(self) -> bool:
        """Whether the answer is a failure that the caller gets as a CallFailedError."""
        explains = self.call.strategy.explains and self.pause is None
        return explains and self.status in self.call._service.failures

    def __enter__(self) -> "Attempt":
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool:
        if error is None:
            if self._must_explain:
                raise CallFailedError(self.call)
            return False
        if self.status is None:
            self.call._on_error(self, error)
        elif not isinstance(error, Exception):
            # Interrupted while the transport dropped an answer. Its errors do not matter.
            if self.pause is not None:
                self.call._end()
            return False
        if self.pause is None:
            self.call._explain(self, error)
        return self.pause is not None

    def __str__(self) -> str:
        where = f"{self.instance.id} at {self.instance.endpoint}" if self.choice else "no instance"
        said = f"status {self.status}" if self.error is None else repr(self.error)
        return f"{where}: {said}"

    def __getstate__(self) -> tuple[None, dict[str, object]]:
        """A response holds a connection, and so may an error.  Only the error's text is pickled."""
        error = None if self.error is None else Exception(repr(self.error))
        return None, {**attrs.asdict(self, recurse=False), "response": None, "error": error}


@attrs.define(eq=False)
class Service:
    """What all calls to one service share."""

    consumer: ServiceConsumer
    strategy: Strategy
    failures: Collection[int]
    """The statuses by which an instance shows that it has failed."""
    budget: Budget
    observers: Sequence[Observer] = ()
    tls_by_address: bool = False
    dice: random.Random = attrs.field(factory=random.SystemRandom)
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], object] = time.sleep
    mutex: threading.Lock = attrs.field(factory=threading.Lock)
    """Held to use the budget."""


class Call:
    def __init__(
        self,
        service: Service,
        scheme: str,
        host: str,
        method: str,
        path: str,
        *,
        options: Options,
        headers: Collection[str],
        is_replayable: bool,
        client: Client,
        request: object = None,
    ) -> None:
        """One call to a service, with all its attempts.  `is_replayable` says whether the body of
        the request can be sent again.  `request` is the HTTP client's object for it."""
        self.service, self.scheme = service.consumer.name, scheme
        self.method, self.path = method, path
        self.strategy = options.strategy or service.strategy
        self.host = host
        """The name by which the caller knows the service."""
        self.attempts: list[Attempt] = []
        """The attempts so far, in order."""
        self.began = service.clock()
        self.duration = 0.0
        self._service, self._client, self._request = service, client, request
        self._tls_by_address = service.tls_by_address
        self._is_later_hop = request in SENT
        """Whether an earlier request of the program's call may have been carried out.  The client
        is asked only before a CallFailedError."""
        self._key = options.key
        self._attributes = {"method": method.lower(), "path": path, **options.attributes}
        is_idempotent = options.idempotent
        if is_idempotent is None:
            is_idempotent = method.upper() in IDEMPOTENT or KEY_HEADER in headers
        self.is_repeatable = is_idempotent and is_replayable
        """Whether the call is safe to carry out twice."""
        self._rests: dict[str, float] = {}
        """The instances that failed, by id, with the time from which they may be tried again."""
        self._is_over_budget = False
        """Whether the next attempt has no budget, and so must go to another tier of instances."""

        with service.mutex:
            service.budget.note_call(self.began)
        for observer in service.observers:
            tell(observer.on_call, self)

    def next(self) -> Attempt:
        """The next attempt.  Raises NoInstanceError or NotAdmittedError."""
        while True:
            with self._pause() as pause:
                if pause:
                    self._service.sleep(pause)
            attempt = self._begin()
            if attempt.choice is not None:
                return attempt

    async def next_async(self) -> Attempt:
        """The same without blocking the event loop."""
        while True:
            with self._pause() as pause:
                if pause:
                    await self._client.sleep_async(pause)
            attempt = self._begin()
            if attempt.choice is not None:
                return attempt

    def __str__(self) -> str:
        tried = "; ".join(str(each) for each in self.attempts)
        return f"{self.method} {self.path} of {self.service}: {tried}"

    def __getstate__(self) -> dict[str, object]:
        """A CallFailedError takes the record of its call into other processes."""
        return {**vars(self), "_service": None, "_client": None, "_request": None}

    # --- steps --------------------------------------------------------------------------------

    @contextlib.contextmanager
    def _pause(self) -> Iterator[float | None]:
        """Seconds until the next attempt may begin.  An error while they pass ends the call."""
        try:
            yield self.attempts[-1].pause if self.attempts else None
        except BaseException:
            self._end()
            raise

    def _begin(self) -> Attempt:
        """The next attempt; without an instance, if another one follows that."""
        now = self._service.clock()
        left = self._left(now)
        timeout = None if left is None else max(left, SHORTEST_S)
        attempt = Attempt(self, len(self.attempts) + 1, now, timeout)
        self.attempts.append(attempt)
        error: Exception | None = None
        try:
            attempt.choice = self._choose(now)
        except Exception as why:
            error = self._translate(why)
        for observer in self._service.observers:
            tell(observer.on_attempt, attempt)
        if error is not None:
            self._on_error(attempt, error)
            if attempt.pause is None:
                self._explain(attempt, error)
                raise error
        return attempt

    def _translate(self, why: Exception) -> Exception:
        if isinstance(why, NoInstanceError):
            return self._client.no_instance(str(why))
        return self._client.not_admitted(str(why)) if isinstance(why, NotAdmittedError) else why

    def _choose(self, now: float) -> Choice:
        if self._rests and not self._has_others():
            soon = now + EARLY_S
            self._rests = {id: until for id, until in self._rests.items() if until > soon}
        tried = self._find_skipped() or self._rests
        return self._service.consumer.begin(self._attributes, key=self._key, tried=tried)

    def _find_skipped(self) -> Collection[str]:
        left = 1 if self._is_over_budget else self.strategy.retries + 2 - len(self.attempts)
        try:
            return self._service.consumer.find_skipped(self._attributes, self._rests, left)
        except (NoInstanceError, NotAdmittedError):
            return ()

    def _on_answer(self, attempt: Attempt, headers: Mapping[str, str]) -> None:
        has_failed = attempt.status in self._service.failures
        attempt.ejected = self._service.consumer.end(attempt.instance.id, not has_failed)
        now = self._service.clock()
        if has_failed:
            rest = seconds_of(headers.get("Retry-After"), time.time())
            attempt.pause = self._plan(attempt, now, Fault.UNSURE, rest)
        self._end_attempt(attempt, now)

    def _on_error(self, attempt: Attempt, why: BaseException) -> None:
        attempt.error = why
        fault = self._fault_of(why)
        if fault is Fault.UNSENT and attempt.is_written:
            fault = Fault.UNSURE
        attempt.fault = fault
        if attempt.choice is not None:
            answered = None if fault is Fault.OWN else False
            attempt.ejected = self._service.consumer.end(attempt.instance.id, answered)
        now = self._service.clock()
        if fault is not Fault.OWN:
            attempt.pause = self._plan(attempt, now, fault, 0.0)
        self._end_attempt(attempt, now)

    def _fault_of(self, why: BaseException) -> Fault:
        if isinstance(why, (NoInstanceError, NotHttpError)):
            return Fault.UNSENT
        return Fault.OWN if isinstance(why, NotAdmittedError) else self._client.judge(why)

    def _plan(self, attempt: Attempt, now: float, fault: Fault, rest: float) -> float | None:
        """Seconds until the next attempt; None if the call ends here. `rest`: how long the instance
        asks to be left alone."""
        strategy, service = self.strategy, self._service
        if attempt.number > strategy.retries:
            return None
        if fault is Fault.LATE or (fault is Fault.UNSURE and not self.is_repeatable):
            return None
        if attempt.choice is not None:
            self._rests[attempt.instance.id] = now + rest
        pause = strategy.pause_after(attempt.number, service.dice)
        if not self._has_others():
            if not strategy.pause:
                return None
            pause = max(pause, min(self._rests.values(), default=now) - now)
        left = self._left(now)
        patience = strategy.longest if left is None else left
        if pause >= patience:
            return None
        if fault is Fault.UNSENT and not strategy.pause:
            return pause  # The service has had no work with that attempt.
        with service.mutex:
            turn = service.budget.take(now, patience if strategy.pause else 0.0)
        self._is_over_budget = turn is None
        if turn is None:
            # Another zone gets the call once, as it would if the first one were known to be down.
            return pause if self._find_skipped() else None
        return max(pause, turn)

    def _has_others(self) -> bool:
        try:
            return self._service.consumer.has_others(self._attributes, self._rests)
        except (NoInstanceError, NotAdmittedError):
            return False

    def _explain(self, attempt: Attempt, error: BaseException) -> None:
        """Tell the caller more about an error that ends the call. Raises CallFailedError if that is
        the strategy."""
        if self.strategy.explains and attempt.fault is not Fault.OWN:
            self._is_later_hop = self._is_later_hop or self._client.is_later_hop()
            raise CallFailedError(self) from error
        if attempt.number > 1:
            error.add_note(str(self))

    def _left(self, now: float) -> float | None:
        deadline = self.strategy.deadline
        return None if deadline is None else self.began + deadline - now

    # --- events -------------------------------------------------------------------------------

    def _end_attempt(self, attempt: Attempt, now: float) -> None:
        attempt.duration = now - attempt.began
        if attempt.fault is not Fault.UNSENT and self._request is not None:
            SENT.add(self._request)
        for observer in self._service.observers:
            tell(observer.on_attempt_end, attempt)
        if attempt.pause is None:
            self._end()

    def _end(self) -> None:
        self.duration = self._service.clock() - self.began
        for observer in self._service.observers:
            tell(observer.on_call_end, self)
