"""One queue, two clients, and a fault at one request of one of them.

The taker of an item writes an entry into a log on the server, under a name of its own, and then
finishes the item. So the log shows whether each value was done once, twice, or not at all. zkpy's
`Queue` writes the entry in the multi that finishes the item. Users of kazoo's queues have to write
it before (LockingQueue) or after (Queue). kazoo's calls are repeated after a lost connection or
session.

    put     the victim puts three values, two of them together; the rival takes
    take    the victim waits at an empty queue; the rival puts two values, and takes too, once the
            fault has happened
"""

import contextlib
import enum
import threading
import uuid
from collections import Counter

from kazoo.exceptions import CancelledError, KazooException, NodeExistsError, NoNodeError
from kazoo.recipe.queue import LockingQueue
from kazoo.recipe.queue import Queue as KazoosQueue

from tests.recipes.faults import until
from tests.recipes.locks.contest import Trial, surely
from zkpy.recipes.queue import ItemLostError, Queue, UnknownOutcomeError

PATIENCE_S = 0.2


def entry_of(log, value):
    return f"{log}/{value.decode()}-{uuid.uuid4().hex}"


class Ours:
    waits_at = 20
    """The request after whose answer it waits at an empty queue."""
    directories = "entries", "taken", "takers", "notes"
    """They must be empty in the end."""

    def __init__(self, client, path):
        self.queue = Queue(client, path)

    def put(self, values):
        """False if it is unknown whether the values were put."""
        try:
            self.queue.put_all(values)
        except UnknownOutcomeError:
            return False
        return True

    def take(self, log):
        with (
            contextlib.suppress(ItemLostError, UnknownOutcomeError, CancelledError),
            self.queue.take() as item,
        ):
            entry = entry_of(log, item.value)
            item.done(lambda writes: writes.create(entry))

    def end(self):
        self.queue.cancel()
        self.queue.close()


class KazoosLocking:
    waits_at = 10
    directories = "entries", "taken"

    def __init__(self, client, path):
        self.client, self.queue = client, LockingQueue(client, path)

    def put(self, values):
        surely(self.queue.put_all, values)
        return True

    def take(self, log):
        value = surely(self.queue.get, PATIENCE_S)
        if value is not None:
            note(self.client, log, value)
            try:
                if surely(self.queue.consume):
                    return
            except NoNodeError:
                pass
            # It reports that it has lost the item, and would return the item for ever.
            self.queue.processing_element = None

    def end(self): ...


class Kazoos:
    waits_at = 4
    directories = ("",)

    def __init__(self, client, path):
        self.client, self.queue = client, KazoosQueue(client, path)

    def put(self, values):
        for value in values:
            surely(self.queue.put, value)
        return True

    def take(self, log):
        value = surely(self.queue.get)
        if value is None:
            threading.Event().wait(PATIENCE_S / 10)
        else:
            note(self.client, log, value)

    def end(self): ...


def note(client, log, value):
    with contextlib.suppress(NodeExistsError):
        surely(client.create, entry_of(log, value))


class Harm(enum.Enum):
    LOST = "an item lost"
    TWICE = "an item done twice"
    HANGS = "an item that no taker gets"
    ORPHAN = "a node left behind"


class Shift(Trial):
    def __init__(self, make, rival, victim, proxy, root, fault=None):
        super().__init__(rival, proxy, root, fault)
        self.path = f"{root}/queue"
        self.rival, self.victim = make(rival, self.path), make(victim, self.path)
        self.expected = []
        self.unsure = []
        self.failures = []
        self._over = threading.Event()
        self._threads = []

    # --- the scenarios --------------------------------------------------------------------

    def put(self):
        """The rival starts second: otherwise it would create the directories, and the number of the
        victim's requests would depend on chance."""
        self._puts([b"1"])
        self._begin(self._takes, self.rival)
        self._puts([b"2", b"3"])

    def _puts(self, values):
        (self.expected if self.victim.put(values) else self.unsure).extend(values)

    def take(self):
        self._begin(self._takes, self.victim)
        self._begin(self._takes_from_the_fault, self.rival)
        until(lambda: self.met() or self.proxy.answered >= self.victim.waits_at)
        for value in (b"1", b"2"):
            assert self.rival.put([value])
            self.expected.append(value)

    def _begin(self, part, who):
        thread = threading.Thread(target=self._run, args=(part, who), daemon=True)
        self._threads.append(thread)
        thread.start()

    def _run(self, part, who):
        try:
            part(who)
        except BaseException as failure:
            self.failures.append(failure)

    def _takes_from_the_fault(self, who):
        until(lambda: self.met() or self._over.is_set())
        self._takes(who)

    def _takes(self, who):
        while not self._over.is_set():
            who.take(self.log)

    # --- observations -----------------------------------------------------------------------

    def done(self):
        return Counter(name.split("-")[0].encode() for name in self.children(self.log))

    def _left(self, *directories):
        paths = [f"{self.path}/{place}".rstrip("/") for place in directories]
        return [each for path in paths for each in self.children(path)]

    def _have_ended(self):
        """Repeated, since a call may be just about to wait."""
        ended = not any(thread.is_alive() for thread in self._threads)
        for each in (self.victim, self.rival):
            each.end()
        return ended

    def judge(self):
        self.wait_or_note(Harm.HANGS, lambda: not self._left(self.victim.directories[0]))
        self._over.set()
        self.wait_or_note(Harm.HANGS, self._have_ended)
        if Harm.HANGS not in self.harms:
            self.wait_or_note(Harm.ORPHAN, lambda: not self._left(*self.victim.directories))
        for failure in self.failures:
            if not isinstance(failure, KazooException):
                raise failure
            self.note(Harm.HANGS)
        done = self.done()
        if any(times > 1 for times in done.values()):
            self.note(Harm.TWICE)
        if Harm.HANGS not in self.harms and any(not done[each] for each in self.expected):
            self.note(Harm.LOST)
        assert set(done) <= {*self.expected, *self.unsure}


SCENARIOS = Shift.scenarios = {"put": Shift.put, "take": Shift.take}
