"""The simulated time, and threads, events and queues that follow it."""

import math
import queue
import threading
from functools import partial

from greenlet import getcurrent, greenlet

START, END = 1000.0, 1300.0
MOST_STEPS = 5000


class Clock:
    """It stands in for the modules `time` and `threading`."""

    Lock, RLock = staticmethod(threading.Lock), staticmethod(threading.RLock)
    current_thread = get_ident = staticmethod(getcurrent)

    def __init__(self):
        self.now, self.steps = START, 0
        self.blocked = {}
        """A thread -> the condition and the time for which it waits."""
        self.Thread, self.Queue = partial(Thread, self), partial(Queue, self)

    def monotonic(self):
        return self.now

    def monotonic_ns(self):
        return round(self.now * 1e9)

    def Event(self):
        event = threading.Event()
        event.wait = partial(self.until, event.is_set)
        return event

    @property
    def time(self):
        """The seconds since the test began."""
        return round(self.now - START, 6)

    def sleep(self, seconds=0):
        """With 0, the other threads do all that they can do without time."""
        self.until(bool, seconds)

    def sleep_until(self, time):
        self.sleep(START + time - self.now)

    def spawn(self, call, *arguments):
        thread = self.Thread(partial(call, *arguments), getattr(call, "__name__", None))
        thread.start()
        return thread

    def at(self, time, call, *arguments):
        """Make the call at that time, in another thread."""
        self.spawn(lambda: (self.sleep_until(time), call(*arguments)))

    def until(self, is_ready, timeout=None):
        end = math.inf if timeout is None else self.now + timeout
        self._count()
        if isinstance(getcurrent(), Thread):
            if not is_ready():
                self.blocked[getcurrent()] = is_ready, end
                getcurrent().parent.switch()
            return is_ready()
        while not is_ready():
            if not self._run_one():
                if self.now >= end:
                    return False
                self.now = min([end, *(its_end for _, its_end in self.blocked.values())])
                assert self.now < END, "the test waits for ever"
        return True

    def _count(self):
        self.steps += 1
        if self.steps > MOST_STEPS:
            # To the test, since the spinning thread may catch any error.
            test = getcurrent().parent or getcurrent()
            test.throw(AssertionError("a thread spins"))

    def _run_one(self):
        for thread, (is_ready, end) in self.blocked.items():
            if is_ready() or end <= self.now:
                del self.blocked[thread]
                thread.parent = getcurrent()
                thread.switch()
                return True
        return False


class Thread(greenlet):
    def __init__(self, clock, target, name=None, daemon=None):
        super().__init__(target)
        self._clock, self.name, self.daemon = clock, name, daemon

    def start(self):
        self._clock.blocked[self] = bool, self._clock.now

    def is_alive(self):
        return not self.dead

    def join(self):
        self._clock.until(lambda: self.dead)


class Queue(queue.Queue):
    def __init__(self, clock):
        super().__init__()
        self._clock, self.is_held = clock, False

    def get(self):
        self._clock.until(lambda: self.qsize() and not self.is_held)
        return super().get(block=False)
