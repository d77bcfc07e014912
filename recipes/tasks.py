"""`TaskBoard` hands out tasks and collects results; `TaskWorker` does the work.

    board = TaskBoard(client, "/tasks/mail")
    task = board.submit({"to": "a@example.org"})
    worker = TaskWorker(other_client, "/tasks/mail", "w-1", lambda job: send(job.payload))
    worker.start()
    outcome = board.take(task, timeout=60)

    PATH/tasks/<32 hex>~<digits>   the payload; its version counts how often it was handed out
    PATH/claims/<the same>         ephemeral: the worker that has the task, while it is alive
    PATH/results/<the same>        the one result, until it is taken
    PATH/notes/<32 hex>            ephemeral: see `shared/once.py`

All values are JSON. `shared/claims.py` says how tasks are claimed. A report is one multi: it
deletes the task and the claim at exactly their versions, and creates the result. So if a worker's
session has ended, and its task was handed out again, the server refuses the first worker's report,
however late it comes.

A worker whose work fails at once is faster than the healthy ones, and would use up the attempts of
most tasks.  `Failures` holds it back.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import math
import operator
import time
import uuid
import zlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Self

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import CancelledError, NodeExistsError, NoNodeError

from zkpy.formats.contenders import NUMBER
from zkpy.recipes.shared.aio import awaitable, in_task
from zkpy.recipes.shared.claims import NOT_MINE, Claim, Skipped, UnusableError, read_entry
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.once import Once
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import (
    NO_ROOM,
    CheckedWait,
    TimeUp,
    UnknownOutcomeError,
    Wait,
    first_error,
    raise_first,
)
from zkpy.recipes.shared.watches import Change

log = logging.getLogger(__name__)

ATTEMPTS: Final = 5
MOST_BYTES: Final = 1_000_000
"""The largest payload or result.  The rest of the request has to fit as well."""
MOST_TEXT: Final = 10_000
"""The largest number of characters of an error that is stored as a result."""
FIRST_PAUSE_S: Final = 0.05
ALONE_S: Final = 1.0
"""A worker is alone once it has seen no claim for this time, which is then its longest pause."""
LONGEST_PAUSE_S: Final = 60.0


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
    """Return a free task, or None.  The choice depends on `worker`, so workers spread out."""
    return next(iter(in_turn(tasks, claims, worker)), None)


def in_turn(tasks: Iterable[str], claims: Iterable[str], worker: str) -> list[str]:
    """All free tasks, from that of `choose` on."""
    free = sorted(filter(NUMBER.search, set(tasks).difference(claims)))
    first = zlib.crc32(worker.encode()) % len(free) if free else 0
    return free[first:] + free[:first]


@attrs.define
class Failures:
    """A worker's failures in a row, and how long they hold it back (pure).  A worker that is alone
    pauses only briefly: no other worker would do the tasks, and the fault may be theirs."""

    count: int = 0
    last_at: float = -math.inf
    alone_from: float = -math.inf

    def add(self, now: float) -> None:
        self.count, self.last_at = self.count + 1, now

    def see(self, now: float, has_rivals: bool) -> None:
        """Note whether other workers have claims."""
        self.alone_from = math.inf if has_rivals else min(self.alone_from, now + ALONE_S)

    def pause(self, now: float) -> float:
        """Seconds until the worker may take a task."""
        if not self.count:
            return 0
        end = self.last_at + min(FIRST_PAUSE_S * 2.0 ** min(self.count - 1, 20), LONGEST_PAUSE_S)
        return max(0, min(end, max(self.last_at + ALONE_S, self.alone_from)) - now)

    def leaves(self, now: float, token: int, attempts: int) -> bool:
        """Whether the worker leaves this attempt to the others, as the task has failed before."""
        is_suspect = self.count >= (1 if token == attempts else 2)
        is_needless = now < min(self.alone_from, self.last_at + LONGEST_PAUSE_S)
        return 1 < token <= attempts and is_suspect and is_needless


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
    """The outcome, and the id of the claim that reported it."""
    plain = json.loads(data)
    return Outcome(plain["ok"], plain["result"], plain["worker"], plain["token"]), plain["claim"]


class TaskBoard:
    """Submits tasks and takes their results."""

    def __init__(self, client: KazooClient, path: str) -> None:
        self.client, self.path = client, path.rstrip("/")
        self._once = Once(client, f"{self.path}/notes", needs_note=False)

    def submit(self, payload: Any, *, timeout: float | None = None) -> str:
        """Submit a task, and return its name.  The task is not submitted twice, even if an answer
        is lost.

        Raises TypeError or ValueError if JSON cannot hold the payload, or if it is too large.
        Raises UnknownOutcomeError if the session ended during the call, and the task may have been
        done and its result taken meanwhile.  After TimeUp the task may have been submitted or
        not."""
        # Workers ignore names that do not end like that of a sequential znode.
        data, task = encode(payload), f"{uuid.uuid4().hex}~0000000000"
        path = f"{self.path}/tasks/{task}"
        with Wait(self.client, timeout) as wait:
            while True:
                before = wait.persist(lambda: self._last_changes(wait))
                try:
                    results = self._once.commit(wait, lambda writes: writes.create(path, data))
                    # The name is unique, so a task that exists comes from a request that was late.
                    raise_first(results, but=(NodeExistsError,))
                except UnknownOutcomeError:
                    if wait.persist(lambda: self._is_known(wait, task)):
                        return task
                    # A task that has come and gone has changed both directories.
                    after = wait.persist(lambda: self._last_changes(wait))
                    if all(map(operator.ne, before, after)):
                        raise
                else:
                    return task

    def _last_changes(self, wait: Wait) -> list[int]:
        """When the tasks and the results last changed.  Missing directories are created."""
        paths = [f"{self.path}/tasks", f"{self.path}/results"]
        while True:
            asked = [self.client.exists_async(path) for path in paths]
            stats = [wait.result(answer) for answer in asked]
            if None not in stats:
                return [stat.pzxid for stat in stats]
            for directory in ("tasks", "claims", "results"):
                wait.ensure(f"{self.path}/{directory}")

    def _is_known(self, wait: Wait, task: str) -> bool:
        """Whether the task exists, or its result."""
        return any(wait.czxid(f"{self.path}/{each}/{task}") for each in ("tasks", "results"))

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
                with contextlib.suppress(TimeUp, *NO_ROOM):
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
        its result says so.  After a failure the worker pauses, for longer with each failure in a
        row."""
        if attempts < 1:
            raise ValueError(f"attempts must be 1 or more, not {attempts}")
        self.client, self.path, self.name = client, path.rstrip("/"), name
        self._attempts = attempts
        self.refused = 0
        """How many reports the server refused because they came too late."""
        self._begin()
        self._loop = Loop(client, f"worker {name}", self._step, begin=self._begin)
        self._work = self._loop.callbacks.awaited(work)

    def _begin(self) -> None:
        self._skipped, self._failures = Skipped(f"{self.path}/tasks"), Failures()

    def start(self) -> None:
        """Begin to take tasks, in a thread of the worker's own, also after a `stop`."""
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

    def _step(self, wait: Wait) -> float | None:
        self._loop.sync(wait, self.path)
        claims, tasks = self._list_claims_and_tasks(wait)
        since = time.monotonic()
        self._failures.see(since, bool(claims))
        self._skipped.keep(tasks)
        for task in in_turn(tasks, [*claims, *self._skipped.names()], self.name):
            if pause := self._failures.pause(time.monotonic()):
                return pause
            if not self._try_task(wait, task):
                return 0
        return self._skipped.pause(since)

    def _try_task(self, wait: Wait, task: str) -> bool:
        """Whether the listing can serve the next task: not after a failure, nor after another
        worker was faster."""
        if not self._loop.callbacks.can_run:
            # Each task would fail, and be given up in the end.
            raise RuntimeError("the event loop of the work is not running")
        try:
            found = read_entry(wait, f"{self.path}/tasks/{task}")
            if found is None or not self._loop.follows:
                return False
            claim = self._claim_on(task, found[0], found[1].version + 1)
            if self._failures.leaves(time.monotonic(), claim.token, self._attempts):
                self._skipped.add(task)
                return True
            return self._do(claim, task)
        except UnusableError as why:
            self._skipped.add(task, str(why))
            return True

    def _list_claims_and_tasks(self, wait: Wait) -> list[list[str]]:
        """Missing directories are created.  The watches cause a step."""
        paths = [f"{self.path}/claims", f"{self.path}/tasks"]
        while True:
            asked = [self.client.get_children_async(path, self._loop.wake) for path in paths]
            try:
                return [wait.result(answer) for answer in asked]
            except NoNodeError:
                for path in paths:
                    wait.ensure(path)

    def _claim_on(self, task: str, value: bytes, token: int, id: str | None = None) -> Claim:
        entry, path = f"{self.path}/tasks/{task}", f"{self.path}/claims/{task}"
        return Claim(self.client, entry, path, value, token, id)

    # --- work and report ----------------------------------------------------------------------

    def _do(self, claim: Claim, task: str) -> bool:
        """Claim a task and do it; False if it is another worker's, or has failed."""
        # This Wait is separate, so that `stop` cancels neither claim nor report: each claim counts
        # as an attempt.
        with CheckedWait(self.client, partial(self._check_stop, claim)) as wait:
            if not claim.make(wait):
                return False
            try:
                job = Job(task, decode_payload(claim.value), claim.token, claim.id)
                return self._settle(wait, claim, job)
            except BaseException:
                self._fail(task)
                raise
            finally:
                wait.done(claim.give_back())

    def _settle(self, wait: Wait, claim: Claim, job: Job) -> bool:
        """Do the work, and report its outcome if that is final.  False if the work has failed."""
        ok, result, has_failed = False, None, False
        if job.token > self._attempts:
            result = f"given up: handed out {self._attempts} times"
        elif isinstance(job.payload, Unreadable):
            result = job.payload.why[:MOST_TEXT]
        else:
            ok, result = self._run(job)
            has_failed = not ok
        if not has_failed or job.token == self._attempts:
            try:
                self.report(wait, job, ok, result)
                claim.may_exist = False
            except StaleReportError as why:
                self.refused += 1
                log.warning("%s: the claim was lost before the report of %s", self.path, why)
        if has_failed:
            self._fail(job.task)
        elif ok:
            self._failures.count = 0
        return not has_failed

    def _fail(self, task: str) -> None:
        self._failures.add(time.monotonic())
        self._skipped.add(task)

    def _check_stop(self, claim: Claim) -> None:
        session = self._loop.session
        if self._loop.stopping and session.state is State.TIMED_OUT:
            log.warning("lost the claim on %s: the session timed out during the stop", claim.entry)
            claim.give_back()
            raise CancelledError

    def _run(self, job: Job) -> tuple[bool, Any]:
        try:
            result = self._work(job)
            encode(result)
        except BaseException as why:
            log.exception("%s: task %s failed", self.path, job.task)
            return False, repr(why)[:MOST_TEXT]
        return True, result

    def report(self, wait: Wait, job: Job, ok: bool, result: Any) -> None:
        """Write the result.  Raises StaleReportError."""
        plain = {"ok": ok, "result": result, "worker": self.name, "token": job.token}
        data = dump({**plain, "claim": job.claim})
        tries = itertools.count()
        wait.persist(lambda: self._try_report(wait, job, data, again=next(tries) > 0))

    def _try_report(self, wait: Wait, job: Job, data: bytes, again: bool) -> None:
        while True:
            request = TransactionRequest(self.client)
            self._claim_on(job.task, b"", job.token, job.claim).finish(request)
            request.create(f"{self.path}/results/{job.task}", data)
            results = wait.result(request.commit_async())
            if not isinstance(results[-1], NoNodeError):
                break
            wait.ensure(f"{self.path}/results")
        why = first_error(results)
        if why is None:
            return
        if not isinstance(why, NOT_MINE) or why is results[-1]:
            raise UnusableError(f"the server refuses its result: {why!r}")
        if not again or self._is_refused(wait, job, data):
            reason = "its session has ended, or another client has changed the task's znodes"
            raise StaleReportError(f"{job.task}, token {job.token}: {reason}") from why

    def _is_refused(self, wait: Wait, job: Job, data: bytes) -> bool:
        """Whether a report whose answer was lost has certainly had no effect.  A result that is
        missing proves nothing, since it may have been taken."""
        if wait.result(self.client.exists_async(f"{self.path}/tasks/{job.task}")):
            return True
        found = wait.read(f"{self.path}/results/{job.task}")
        return found is not None and found[0] != data


__all__ = [
    "Job",
    "Outcome",
    "StaleReportError",
    "TaskBoard",
    "TaskWorker",
    "TimeUp",
    "UnknownOutcomeError",
    "choose",
]
