"""`Backlog`: the entries of a queue in the order of their turn.  One listing serves many takes.

The Stat of the entries' parent tells how many entries were created and deleted since the listing.
A new entry has the next number, and most likely a priority that the queue has already.  A deleted
entry was most likely at the front.  So a few requests bring a long list up to date.  If they do not
find every new entry, the queue is listed again: an urgent entry is never passed over.
"""

import bisect
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

from zkpy.formats.contenders import NUMBER, distance
from zkpy.recipes.shared.claims import Skipped
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.wait import Wait, session_of
from zkpy.recipes.shared.watches import Change

ENTRY: Final = re.compile(rf"entry-(\d{{3}})-({NUMBER.pattern})")
NAMES_PER_REQUEST: Final = 100
"""A request costs about as much as this number of names in a listing."""


def free_entries(entries: Iterable[str], taken: Iterable[str]) -> list[str]:
    """Return the entries that are not taken, by priority and then in the order of arrival.

    Numbers are compared as a server counts them, in 32 bits that overflow (see `locks/turn.py`).
    Names of another form are ignored."""
    names = sorted(filter(ENTRY.fullmatch, set(entries).difference(taken)))
    # Without negative numbers, the order is that of the names.
    if "--" in "".join(names):
        origin = number_of(names[0])
        names.sort(key=lambda name: place_of(priority_of(name), number_of(name), origin))
    return names


def place_of(priority: int, number: int, origin: int) -> tuple[int, int]:
    return priority, distance(origin, number)


def priority_of(name: str) -> int:
    return int(name.split("-")[1])


def number_of(name: str) -> int:
    return int(name.split("-", 2)[2])


def next_number(parent: Any) -> int:
    """The number of the next child, from the parent's Stat: `cversion` also counts deletions."""
    return int(parent.cversion + parent.numChildren) % (1 << 32) // 2


class Backlog:
    """The entries at one path, for all threads and tasks of one `Queue`."""

    def __init__(self, client: KazooClient, entries: str, taken: str) -> None:
        self.client, self._entries, self._taken = client, entries, taken
        self.skipped = Skipped(entries)
        self.targets: dict[Wait, str] = {}
        """The entry that each caller of `choose` is about to claim.  The caller removes it."""
        self._gate = ThreadGate(reentrant=False)
        self._names: list[str] = []
        self._priorities: set[int] = set()
        self._foreign = 0
        """The number of children that are not entries."""
        self._parent: Any = None
        """The Stat of the parent for which `_names` is complete."""
        self._session: int | None = None
        self._credit = 0
        """How many more requests may be in vain before a new listing is cheaper."""

    def free(self, wait: Wait, change: Change | None = None) -> Iterator[str]:
        """The free entries in turn.  `change` comes with a later change of entries or claims, if
        the caller has asked for all of them.  Raises NoNodeError if a directory is missing."""
        if change is not None and self._credit > 0:
            # Only a listing can set the watch, which is not needed while an entry is free.
            yield from self._in_turn(self._look_alone(wait, None))
        yield from self._in_turn(self._look_alone(wait, change))

    def choose(self, wait: Wait) -> list[str]:
        """The first free entry, if any, that is no other caller's target, so that the takers of one
        object do not race each other."""
        self._gate.wait(wait)
        try:
            # Before the look, which may miss the claim of a target that is removed meanwhile.
            passed = self.skipped.names().union(self.targets.copy().values())
            front = self._front(passed.union(self._look(wait, None)), 1)
            if front:
                self.targets[wait] = front[0]
            return front
        finally:
            self._gate.leave()

    def _in_turn(self, taken: list[str]) -> Iterator[str]:
        # Each slice starts at the front, since other takers change the list meanwhile.
        passed = self.skipped.names().union(taken)
        while front := self._front(passed, len(passed) + 1):
            passed.update(front)
            yield from front

    def _front(self, without: set[str], count: int) -> list[str]:
        return [each for each in self._names[: len(without) + count] if each not in without][:count]

    def _look_alone(self, wait: Wait, change: Change | None) -> list[str]:
        self._gate.wait(wait)
        try:
            return self._look(wait, change)
        finally:
            self._gate.leave()

    def _look(self, wait: Wait, change: Change | None) -> list[str]:
        """Bring the names up to date, and return those that are taken."""
        if change is None and self._credit > 0 and self._session == session_of(self.client):
            asked = self.client.exists_async(self._entries)
            taken: list[str] = wait.result(self.client.get_children_async(self._taken))
            if self._update(wait, wait.result(asked), taken):
                return taken
        return self._list(wait, change)

    def _list(self, wait: Wait, change: Change | None) -> list[str]:
        ask, session = self.client.get_children_async, session_of(self.client)
        entries = ask(self._entries, watch=change and change.of(self._entries), include_data=True)
        claims = ask(self._taken, watch=change and change.of(self._taken))
        names, self._parent = wait.result(entries)
        self._names, self._session = free_entries(names, ()), session
        self._priorities = set(map(priority_of, self._names))
        self._foreign = len(names) - len(self._names)
        self._credit = len(names) // NAMES_PER_REQUEST
        self.skipped.keep(names)
        return list(wait.result(claims))

    def _update(self, wait: Wait, parent: Any, taken: list[str]) -> bool:
        """Apply the changes up to the Stat `parent`; False if that needs a listing."""
        if parent is None:
            raise NoNodeError
        numbers = range(next_number(self._parent), next_number(parent))
        gone = len(self._names) + self._foreign + len(numbers) - parent.numChildren
        requests = len(numbers) * len(self._priorities) + gone
        is_same = parent.czxid == self._parent.czxid and numbers.start <= numbers.stop
        if not is_same or gone < 0 or requests * NAMES_PER_REQUEST > len(self._names):
            return False
        front = self._front({*taken, *self.skipped.names()}, gone)
        guesses = [f"entry-{each:03d}-{n:010d}" for n in numbers for each in self._priorities]
        asked = {n: self.client.exists_async(f"{self._entries}/{n}") for n in (*front, *guesses)}
        try:
            found = {name: wait.result(answer) for name, answer in asked.items()}
        except NoAuthError:
            return False
        since = range(self._parent.pzxid + 1, parent.pzxid + 1)
        new = [each for each in guesses if found[each] and found[each].czxid in since]
        if len(new) != len(numbers):
            return False
        for name in front:
            if found[name]:
                self._credit -= 1
            else:
                self._names.remove(name)
        for name in new:
            bisect.insort(self._names, name, key=priority_of)
        self._parent = parent
        return True
