"""Work on many rows, a part in each pass of the core.

A request may concern hundreds of thousands of keys, and while a member works for one client, all
others wait.  So requests look at rows by `Scanner.read` and `Scanner.gather`, which raise `Later`
when the pass has done enough.  In the next pass the same request is carried out again, from its
beginning and on the same rows: it is given what it had made, and gets further.  Of a transaction,
only the present step is carried out again: see `zkpy.state.keys.plans`.

That is possible as long as a request has changed nothing.  So the first change of a write comes
behind all of this work, or it makes its changes in a draft, and other clients never see a half of
it.  Only the index and the keys of leases change earlier: see `Keyspace.leases_differ`.
"""

from collections.abc import Sequence
from typing import Any, Final

from mypy_extensions import i64

FEW: Final = 1000
"""So many rows are looked at at once."""
ROWS_A_PASS: Final = 3000
"""These take 1 to 3 ms."""
ALL: Final = 1 << 62
"""As a limit: no limit."""


def weight_of(rows: Sequence[bytes], row_bytes: i64) -> int:
    """For how many rows these count, if so many bytes count for one more.  Beyond the work of a
    pass, their bytes do not matter."""
    weight: i64 = len(rows)
    if weight <= ROWS_A_PASS:
        for row in rows:
            weight += len(row) // row_bytes
    return weight


class Later(Exception):
    """The pass has done enough: carry out the same again in the next one."""


class Task:
    """What a request has made of some rows so far."""

    __slots__ = ("at", "made")

    def __init__(self, made: Any) -> None:
        self.made = made
        self.at: i64 = 0
        """So many rows are done."""


class Work:
    """What a request has made in earlier passes."""

    __slots__ = ("_counted", "_next", "_tasks", "has_begun", "looked", "plan", "room", "spent")

    def __init__(self) -> None:
        self._tasks: list[Task] = []
        """In the order in which the request comes to them, which is the same each time."""
        self._next: i64 = 0
        self.has_begun = False
        """Whether this is of no use for another request."""
        self.plan: Any = None
        """That of a transaction that has paused."""
        self.spent: list[object] = []
        """What finished steps have used.  Each may take milliseconds to free."""
        self.room: i64 = ALL
        """So many rows may still be looked at in this pass."""
        self.looked: i64 = 0
        """Rows of this pass in pieces that were too short for a task."""
        self._counted: i64 = 0
        """Those of them that `room` has lost."""

    def begin(self, room: i64) -> None:
        """The request is carried out from its beginning."""
        self._next = self.looked = self._counted = 0
        self.room = room

    @property
    def left(self) -> i64:
        """`room`, less the short pieces."""
        return max(self.room - self.looked + self._counted, 0)

    def task(self, made: Any) -> Task:
        """The request's next task; `made` is what it has if it is new."""
        if self._next == len(self._tasks):
            self._tasks.append(Task(made))
            self.has_begun = True
        self._next += 1
        return self._tasks[self._next - 1]

    def all_made(self) -> list[object]:
        return self.spent + [task.made for task in self._tasks]

    def end_step(self, rows: i64, may_pause: bool) -> None:
        """The request will not come to its tasks so far again.  Short pieces add up, so this may
        raise `Later`."""
        if self._tasks:
            self.spent += [task.made for task in self._tasks if task.made is not None]
            self._tasks, self._next = [], 0
        self.looked += rows
        if self.looked > FEW:
            self.room = self.left
            self._counted = self.looked
            if may_pause and self.room == 0:
                self.has_begun = True
                raise Later

    def take(self, wanted: i64) -> i64:
        """How many rows to look at now.  Raises Later if there is no room."""
        if self.room <= 0:
            self.has_begun = True
            raise Later
        taken = min(wanted, self.room)
        self.room -= taken
        return taken
