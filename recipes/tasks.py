"""`TaskBoard` hands out tasks and collects results; `TaskWorker` does the work.

    board = TaskBoard(client, "/tasks/mail")
    task = board.submit({"to": "a@example.org"})
    worker = TaskWorker(other_client, "/tasks/mail", "w-1", lambda job: send(job.payload))
    worker.start()
    outcome = board.take(task, timeout=60)

    PATH/tasks/<32 hex>~<number>   the payload; its version counts how often it was handed out
    PATH/claims/<the same>         ephemeral: the worker that has the task, while it is alive
    PATH/results/<the same>        the one result, until it is taken

All values are JSON. `shared/claims.py` says how tasks are claimed. A report is one multi: it
deletes the task and the claim at exactly their versions, and creates the result. So if a worker's
session has ended, and its task was handed out again, the server refuses the first worker's report,
however late it comes.
"""

import asyncio
import contextlib
import json
import logging
import uuid
import zlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Self

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import CancelledError

from zkpy.formats.contenders import NUMBER
from zkpy.recipes.shared.aio import awaitable, in_task, running_loop
from zkpy.recipes.shared.callbacks import awaited, is_async
from zkpy.recipes.shared.claims import NOT_MINE, Claim
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.nodes import Removal, find_own, name_of
from zkpy.recipes.shared.once import is_too_large
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import CheckedWait, TimeUp, Wait
from zkpy.recipes.shared.watches import Change

log = logging.getLogger(__name__)

ATTEMPTS: Final = 5
MOST_BYTES: Final = 1_000_000
"""The largest payload or result.  The rest of the request has to fit as well."""
MOST_TEXT: Final = 10_000
"""The largest number of characters of an error that is stored as a result."""


class StaleReportError(Exception):
    """The report was refused: the task was handed out again, or its claim has gone."""


@attrs.frozen
class Outcome:
    """The result of a task, or the reason why it was given up."""

    ok: bool
    result: Any
    """The result of the work, or the text of the error if `ok` is false."""
    worker: str
    token: int


@attrs.frozen
class Job:
    """A task as a worker gets it."""

    task: str
    payload: Any
    token: int
    """The fencing token.  It starts at 1, and grows each time the task is handed out.  Pass it to
    stores that can refuse a smaller token."""
    claim: str
    """The id of the worker's claim, which its report repeats."""


def choose(tasks: Iterable[str], claims: Iterable[str], worker: str) -> str | None:
    """Choose a free task; workers get different ones, if there are enough (pure)."""
    taken = set(claims)
    free = sorted(each for each in tasks if each not in taken)
    first = zlib.crc32(worker.encode()) % len(free) if free else 0
    return next(filter(NUMBER.search, free[first:] + free[:first]), None)


@attrs.frozen
class Unreadable:
    """A payload that is not JSON, so no TaskBoard wrote it."""

    why: str


def dump(value: object) -> bytes:
    return json.dumps(value, allow_nan=False, separators=(",", ":")).encode()


def encode(value: object) -> bytes:
    """Encode as JSON.  Raises TypeError or ValueError if JSON cannot hold the value, or if it is
    too large for a request."""
    data = dump(value)
    if len(data) > MOST_BYTES:
        raise ValueError(f"the value is too large: {len(data)} bytes of JSON, limit {MOST_BYTES}")
    return data


def decode_payload(data: bytes) -> Any:
    try:
        return json.loads(data)
    except (ValueError, RecursionError) as why:
        return Unreadable(f"the payload is not JSON: {why}")


def decode_outcome(data: bytes) -> tuple[Outcome, str]:
    """The outcome, and the claim under which it was reported."""
    plain = json.loads(data)
    outcome = Outcome(plain["ok"], plain["result"], plain["worker"], plain["token"])
    return outcome, plain["claim"]


class TaskBoard:
    """Submits tasks and takes their results."""

    def __init__(self, client: KazooClient, path: str) -> None:
        self.client, self.path = client, path.rstrip("/")

    def submit(self, payload: Any, *, timeout: float | None = None) -> str:
        """Submit a task, and return its name.  If an answer is lost, the call looks for the task
        before it submits it again.

        Raises TypeError or ValueError if JSON cannot hold the payload, or if it is too large.
        After TimeUp the task may have been submitted or not."""
        data, prefix = encode(payload), f"{uuid.uuid4().hex}~"
        tried: list[bool] = []
        with Wait(self.client, timeout) as wait:
            return str(wait.persist(lambda: self._submit(wait, prefix, data, tried)))

    def _submit(self, wait: Wait, prefix: str, data: bytes, tried: list[bool]) -> str:
        parent = f"{self.path}/tasks"
        for each in ("tasks", "claims", "results"):
            wait.ensure(f"{self.path}/{each}")
        if tried:
            # The task may have been created and done already, so that only its result exists.
            wait.sync(parent)
            for place in ("tasks", "results"):
                if found := find_own(wait.children(f"{self.path}/{place}") or [], prefix):
                    return found
        tried.append(True)
        asked = self.client.create_async(f"{parent}/{prefix}", data, sequence=True)
        return name_of(wait.result(asked))

    def take(self, task: str, *, timeout: float | None = None) -> Outcome:
        """Wait for the result, delete it and return it.  Only one caller may take a task's result.
        Raises TimeUp.  After a timeout or a cancellation, the result can still be taken."""
        path = f"{self.path}/results/{task}"
        with Wait(self.client, timeout) as wait:
            data = wait.persist(lambda: self._await(wait, path))
            # From here on the result must reach the caller: a task, which could be cancelled, does
            # not wait for the deletion.
            is_deleted = False
            if not in_task():
                with contextlib.suppress(TimeUp):
                    wait.persist(lambda: wait.delete(path))
                    is_deleted = True
        if not is_deleted:
            Removal(self.client, f"{self.path}/results", task)
        return decode_outcome(data)[0]

    submit_async = awaitable(submit)
    take_async = awaitable(take)

    def _await(self, wait: Wait, path: str) -> bytes:
        while True:
            change = Change(wait)
            found = wait.follow(wait.read, path, change.of(path))
            if found is not None:
                return found[0]
            wait.until(change.has_come)


class TaskWorker(Running):
    """Works on one task at a time, in its own thread, from `start` to `stop` or for the length of a
    `with` block."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        name: str,
        work: Callable[[Job], Any],
        *,
        attempts: int = ATTEMPTS,
    ) -> None:
        """`work` returns a value that JSON can hold, of up to a million bytes; if it raises, the
        task is handed out again. It may run more than once for a task, even at the same time in two
        workers. A task that was handed out `attempts` times without a result is given up, and
        its result says so."""
        if attempts < 1:
            raise ValueError(f"attempts must be 1 or more, not {attempts}")
        self.client, self.path, self.name = client, path.rstrip("/"), name
        self._work = awaited(work)
        self._event_loop = running_loop() if is_async(work) else None
        self._attempts = attempts
        self.refused = 0
        """How many reports the server refused because they came too late."""
        self._too_large: dict[str, None] = {}
        """Tasks from other programs that are too large to be written again."""
        self._loop = Loop(client, f"worker {name}", self._step)

    def start(self) -> None:
        """Begin to take tasks, in a thread of the worker's own."""
        self._loop.start()

    def stop(self, timeout: float | None = None) -> bool:
        """Stop once the current task, if any, is done and reported.  The report waits for a
        connection until the session has timed out; the task is then handed out again.

        Returns False if that takes longer than `timeout` seconds.  The worker then takes no other
        task, and ends after this one, or when the client is stopped."""
        return self._loop.stop(timeout)

    stop_async = awaitable(stop)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.stop(0 if kind is asyncio.CancelledError else None)

    def _step(self, wait: Wait) -> None:
        if self._event_loop is not None and not self._event_loop.is_running():
            # Each task would fail, and be given up in the end.
            raise RuntimeError("the event loop of the work is not running")
        self._loop.sync(wait, self.path)
        claims = self._children(wait, "claims")
        tasks = self._children(wait, "tasks")
        self._too_large = {each: None for each in self._too_large if each in tasks}
        task = choose((each for each in tasks if each not in self._too_large), claims, self.name)
        if task is not None:
            self._loop.wake()
            claim = self._claim(wait, task)
            if claim is not None:
                self._do(claim, Job(task, decode_payload(claim.value), claim.token, claim.id))

    def _children(self, wait: Wait, place: str) -> list[str]:
        """The children of a node, which is created if it is missing.  The watch causes a step."""
        path = f"{self.path}/{place}"
        while (found := wait.children(path, self._loop.wake)) is None:
            wait.ensure(path)
        return found

    def _claim(self, wait: Wait, task: str) -> Claim | None:
        """Claim a task; None if another worker was faster."""
        path = f"{self.path}/tasks/{task}"
        found = wait.read(path)
        if found is None:
            return None
        claim = self._claim_on(task, found[0], found[1].version + 1)
        if is_too_large(claim.request()):
            log.warning("%s is skipped: too large for a claim", path)
            self._too_large[task] = None
            return None
        return claim if claim.make(wait) else None

    def _claim_on(self, task: str, value: bytes, token: int, id: str | None = None) -> Claim:
        entry, path = f"{self.path}/tasks/{task}", f"{self.path}/claims/{task}"
        return Claim(self.client, entry, path, value, token, id)

    # --- work and report ----------------------------------------------------------------------

    def _do(self, claim: Claim, job: Job) -> None:
        ok, result = self._run(job)
        # This Wait is separate, so that `stop` does not cancel the report at once.
        with CheckedWait(self.client, partial(self._check_stop, claim)) as wait:
            if ok or job.token >= self._attempts:
                try:
                    self.report(wait, job, ok, result)
                    claim.may_exist = False
                except StaleReportError as why:
                    self.refused += 1
                    log.warning("%s: %s", self.path, why)
            wait.done(claim.give_back())

    def _check_stop(self, claim: Claim) -> None:
        session = self._loop.session
        if self._loop.stopping and session.state is State.TIMED_OUT:
            claim.give_back()
            raise CancelledError

    def _run(self, job: Job) -> tuple[bool, Any]:
        if job.token > self._attempts:
            return False, f"given up: handed out {self._attempts} times"
        if isinstance(job.payload, Unreadable):
            return False, job.payload.why[:MOST_TEXT]
        try:
            result = self._work(job)
            encode(result)
        except CALLBACK_ERRORS as why:
            log.exception("%s: task %s failed", self.path, job.task)
            return False, repr(why)[:MOST_TEXT]
        return True, result

    def report(self, wait: Wait, job: Job, ok: bool, result: Any) -> None:
        """Write the result.  Raises StaleReportError."""
        plain = {"ok": ok, "result": result, "worker": self.name, "token": job.token}
        data = dump({**plain, "claim": job.claim})
        wait.persist(lambda: self._try_report(wait, job, data))

    def _try_report(self, wait: Wait, job: Job, data: bytes) -> None:
        request = TransactionRequest(self.client)
        self._claim_on(job.task, b"", job.token, job.claim).finish(request)
        request.create(f"{self.path}/results/{job.task}", data)
        try:
            wait.commit(request)
        except NOT_MINE as why:
            if not self._is_reported(wait, job):
                raise StaleReportError(f"{job.task}, token {job.token}: {why!r}") from why

    def _is_reported(self, wait: Wait, job: Job) -> bool:
        """Whether this worker has reported the task before, and the answer was lost."""
        found = wait.read(f"{self.path}/results/{job.task}")
        if found is None:
            return False
        outcome, claim = decode_outcome(found[0])
        return claim == job.claim and outcome.token == job.token


__all__ = ["Job", "Outcome", "StaleReportError", "TaskBoard", "TaskWorker", "TimeUp", "choose"]
