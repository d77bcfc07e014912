"""Work on many rows, a part in each pass of the core.

A request may concern hundreds of thousands of keys, and while a member works for one client, all
others wait.  So requests look at rows by `Keyspace.read` and `Keyspace.gather`, which raise `Later`
when the pass has done enough.  In the next pass the same request is carried out again, from its
beginning and on the same rows: it is given what it had made, and gets further.

That is possible as long as a request has changed nothing.  So the first change of a write comes
behind all of this work, or it makes its changes in a draft, and other clients never see a half of
it.  Only the index and the keys of leases change earlier: see `Keyspace.leases_differ`.
"""

from typing import Any, Final

from mypy_extensions import i64

FEW: Final = 1000
"""So many rows are looked at at once."""
ROWS_A_PASS: Final = 3000
"""These take 1 to 3 ms."""
ALL: Final = 1 << 62
"""As a limit: no limit."""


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

    __slots__ = ("_first", "_next", "_tasks", "plan", "room")

    def __init__(self) -> None:
        self._tasks: list[Task] = []
        """In the order in which the request comes to them, which is the same each time."""
        self._first: i64 = 0
        self._next: i64 = 0
        self.plan: Any = None
        """See `keep`."""
        self.room: i64 = ALL
        """So many rows may still be looked at in this pass."""

    @property
    def has_begun(self) -> bool:
        return bool(self._tasks)

    def begin(self, room: i64) -> None:
        """The request is carried out from its beginning."""
        self._next = self._first
        self.room = room

    @property
    def tasks_met(self) -> i64:
        """How many tasks the request has come to so far."""
        return self._next

    def keep(self, plan: Any, tasks: i64) -> None:
        """The request has made `plan` with its first tasks.  In later passes it skips them."""
        self.plan, self._first = plan, tasks

    def task(self, made: Any) -> Task:
        """The request's next task; `made` is what it has if it is new."""
        if self._next == len(self._tasks):
            self._tasks.append(Task(made))
        self._next += 1
        return self._tasks[self._next - 1]

    def all_made(self) -> list[object]:
        return [task.made for task in self._tasks]

    def take(self, wanted: i64) -> i64:
        """How many rows to look at now.  Raises Later if there is no room."""
        if self.room <= 0:
            raise Later
        taken = min(wanted, self.room)
        self.room -= taken
        return taken
