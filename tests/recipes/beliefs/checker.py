"""Finds beliefs that contradict each other.  All times are of one machine's monotonic clock.

A program cannot ask a recipe and read the clock at the same moment, since it may be paused in
between.  So a belief counts from the end of its first look to the beginning of its last one, and
each overlap that is reported has really happened.
"""

from collections import defaultdict
from itertools import combinations

import attrs

from tests.recipes.beliefs.believer import LEASES, TIMEOUT_S


@attrs.define
class Belief:
    """One term of one program."""

    program: int
    since: float
    until: float

    def overlaps(self, other):
        return self.since < other.until and other.since < self.until


class Checker:
    def __init__(self):
        self._beliefs = defaultdict(dict)
        """Resource -> (program, term) -> belief."""
        self._outdated = {}
        """A value of the configuration -> the time when a later one had been published."""

    def note(self, program, before, beliefs, after):
        for resource, term in beliefs.items():
            its = self._beliefs[resource]
            its.setdefault((program, term), Belief(program, after, before)).until = before

    def note_outdated(self, number, at):
        self._outdated[number] = at

    def count_terms(self):
        return sum(len(its) for name, its in self._beliefs.items() if not name.endswith("config"))

    def find_violations(self):
        """Yield the time when each violation ended, and its description."""
        for resource, its in self._beliefs.items():
            if resource.endswith("config"):
                yield from self._find_outdated(resource, its)
            else:
                capacity = LEASES if resource.endswith("semaphore") else 1
                yield from find_overlaps(resource, its.values(), capacity)

    def _find_outdated(self, resource, beliefs):
        """A change needs time to arrive, but never as long as a session lasts."""
        for (program, number), belief in beliefs.items():
            late_s = belief.until - self._outdated.get(number, belief.until)
            if late_s > TIMEOUT_S:
                text = f"program {program} called a value CURRENT {late_s:.1f} s after its change"
                yield belief.until, f"{resource}: {text}"


def find_overlaps(resource, beliefs, capacity):
    earlier = []
    for belief in sorted(beliefs, key=lambda each: each.since):
        earlier = [each for each in earlier if each.until > belief.since]
        for others in combinations(earlier, capacity):
            group = [*others, belief]
            if all(one.overlaps(other) for one, other in combinations(group, 2)):
                end = max(belief.since, min(each.until for each in group))
                programs = " and ".join(str(each.program) for each in group)
                yield end, f"{resource}: programs {programs} had it for {end - belief.since:.2f} s"
        earlier.append(belief)
