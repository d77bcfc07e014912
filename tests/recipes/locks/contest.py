"""Two clients, one lock, and a fault at one request of one of them.

Each write of a holder goes into a log on the server, marked with the sequence number of the
holder's znode. The log shows afterwards whether exclusion held: after a write of a later holder, no
write of an earlier one may follow. zkpy's `Lock` and kazoo's play the same contest; kazoo's has no
guarded writes, and uses plain ones.

    turns     the rival holds; the victim queues behind it; the rival releases and queues again;
              the victim writes twice and releases; the rival writes
    give up   the rival holds; the victim waits, and is cancelled; the rival releases
    alone     the victim creates the path, holds, writes and releases
"""

import contextlib
import enum
import threading
import time
from functools import partial

import attrs
from kazoo.exceptions import CancelledError, ConnectionLoss, KazooException, NoNodeError
from kazoo.recipe.lock import Lock as KazoosLock
from kazoo.retry import KazooRetry

from tests.recipes.faults import until
from zkpy.recipes.locks import (
    HoldState,
    Lock,
    LockError,
    LockSuspendedError,
    ReadLock,
    Semaphore,
    WriteLock,
)
from zkpy.testing.proxy import Link

surely = KazooRetry(max_tries=-1, delay=0.01, backoff=1, max_jitter=0)
"""Repeats calls that lost their connection or session."""
HANGS_S = 25.0
WRITES = 2


class Ours:
    kind = Lock
    waits_at = 4
    """The request after whose answer it waits, if others are before it."""
    antechamber = ""
    """The path of the contenders' znodes before they are in `directory`, if any."""

    def __init__(self, client, path):
        self.lock, self.directory = type(self).kind(client, path), path
        self.acquire, self.cancel = self.lock.acquire, self.lock.cancel
        self.release = self.lock.release

    def write(self, log):
        """Retries as eagerly as kazoo's, as long as the lock may be held."""
        guard = self.lock.guard()
        while True:
            try:
                guard.create(log, str(guard.token).encode(), sequence=True)
            except (ConnectionLoss, LockSuspendedError):
                until(lambda: guard.state is not HoldState.SUSPENDED)
            else:
                return

    def believes(self):
        return self.lock.held


class Writer(Ours):
    kind = WriteLock


class Reader(Ours):
    """A read lock, whose rival is a writer."""

    kind = ReadLock


class Leaseholder(Ours):
    """A semaphore with a single lease."""

    waits_at = 8
    kind = partial(Semaphore, leases=1)

    def __init__(self, client, path):
        super().__init__(client, path)
        self.directory, self.antechamber = f"{path}/leases", f"{path}/locks"


class Kazoos:
    """Used as in kazoo's documentation; writes are retried like client.retry does."""

    waits_at = 4
    antechamber = ""

    def __init__(self, client, path):
        self.client, self.directory = client, path
        self.lock = KazoosLock(client, path)
        self.acquire, self.cancel = self.lock.acquire, self.lock.cancel
        self.release = self.lock.release

    def write(self, log):
        number = int(self.lock.node[-10:])
        surely(self.client.create, log, str(number).encode(), sequence=True)

    def believes(self):
        return self.lock.is_acquired


class Harm(enum.Enum):
    STALE = "a write after the lock was lost"
    TWO = "two holders"
    ORPHAN = "a node left behind"
    HANGS = "hangs"


@attrs.define
class Outcome:
    harms: list
    requests: int
    """The number of the victim's requests."""
    operation: str = ""
    """The request that met the fault."""


class Trial:
    """Two clients, a proxy in front of the victim, a path of its own, and a log on the server."""

    scenarios = {}

    def __init__(self, rival, proxy, root, fault):
        self._fault, self.witness, self.proxy = fault, rival, proxy
        self.log = f"{root}/log"
        surely(rival.ensure_path, self.log)
        self.harms = {}

    def play(self, scenario):
        """The requests until the fault are counted from here on."""
        if self._fault is not None:
            self.proxy.arm(self._fault)
        self.scenarios[scenario](self)
        self.judge()
        seen = self._fault and self._fault.seen
        return Outcome(list(self.harms), len(self.proxy.seen), seen.operation if seen else "")

    def met(self):
        return self._fault is not None and self._fault.met.is_set()

    def note(self, harm):
        self.harms[harm] = None

    def children(self, path):
        try:
            return surely(self.witness.get_children, path)
        except NoNodeError:
            return []

    def wait_or_note(self, harm, condition, limit_s=HANGS_S):
        try:
            until(condition, limit_s)
        except AssertionError:
            self.note(harm)


class Contest(Trial):
    def __init__(self, make, rival, victim, proxy, root, fault=None):
        """`make` creates the rival's lock and the victim's."""
        super().__init__(rival, proxy, root, fault)
        self.victims_client, self.path = victim, f"{root}/locks/a"
        self.rival, self.victim = make[0](rival, self.path), make[1](victim, self.path)
        self._first_session = self._session()
        self._inside = False
        self._rival_is_done = False
        self._writes = False

    # --- the scenarios --------------------------------------------------------------------

    def turns(self):
        self._let_the_rival_hold()
        with self._in_thread(self._work):
            until(lambda: self._victim_waits() and self._queued() > 1)
            self.rival.release()
            self.rival.acquire()
            surely(self.rival.write, f"{self.log}/w-")
            self._compare_beliefs()
            self.rival.release()
            self._rival_is_done = True

    def give_up(self):
        self._let_the_rival_hold()
        with self._in_thread(self._try):
            until(lambda: self._victim_waits() and self._queued() > 1)
            self.victim.cancel()
        self.rival.release()

    def _let_the_rival_hold(self):
        """Wait until the znode is gone. The rival leaves the antechamber in the background, and a
        victim that met it there would send other requests."""
        self.rival.acquire()
        until(lambda: not self.rival.antechamber or not self.children(self.rival.antechamber))

    def alone(self):
        self._rival_is_done = True
        with self._in_thread(self._work):
            pass

    # --- the victim -----------------------------------------------------------------------

    @contextlib.contextmanager
    def _in_thread(self, part):
        thread = threading.Thread(target=part, daemon=True)
        thread.start()
        yield
        thread.join(HANGS_S)
        if thread.is_alive():
            self.note(Harm.HANGS)

    def _try(self):
        with contextlib.suppress(CancelledError, ConnectionLoss):
            self.victim.acquire()

    def _work(self):
        deadline = time.monotonic() + HANGS_S
        while time.monotonic() < deadline:
            with contextlib.suppress(LockError, KazooException):
                self._work_once()
                return

    def _work_once(self):
        self.victim.acquire()
        try:
            self._inside = True
            # The rival is in line: if the victim's session ends, the rival holds at once.
            until(lambda: self._rival_is_done or self._queued() > 1 or not self.victim.believes())
            for _ in range(WRITES):
                self.victim.write(f"{self.log}/w-")
                self._writes = True
        finally:
            self._inside = False
            self.victim.release()

    # --- observations -----------------------------------------------------------------------

    def _victim_waits(self):
        """Whether the victim has set its watch, or has met its fault before that. A request alone
        is not enough, since it could arrive after the next action."""
        return self.met() or self.proxy.answered >= self.victim.waits_at

    def _queued(self):
        return len(self.children(self.victim.directory))

    def _compare_beliefs(self):
        """Wait until the victim's client knows that its session has ended, if the rival holds for
        that reason: until then the victim cannot know it."""
        if self._fault is not None and self._fault.do is Link.expire:
            until(lambda: not self._inside or self._session() not in (None, self._first_session))
        if self._inside and self.victim.believes():
            self.note(Harm.TWO)

    def _session(self):
        identity = self.victims_client.client_id
        return None if identity is None else int(identity[0])

    def judge(self):
        self._judge_log()
        limit_s = HANGS_S if Harm.HANGS not in self.harms else 0
        self.wait_or_note(Harm.ORPHAN, lambda: not self._queued(), limit_s)

    def _judge_log(self):
        names = sorted(surely(self.witness.get_children, self.log))
        assert names or not self._writes, "the log lacks the victim's writes"
        numbers = [int(surely(self.witness.get, f"{self.log}/{name}")[0]) for name in names]
        if numbers != sorted(numbers):
            self.note(Harm.STALE)


SCENARIOS = Contest.scenarios = {
    "turns": Contest.turns,
    "give up": Contest.give_up,
    "alone": Contest.alone,
}
