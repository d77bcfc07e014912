"""Balancers, which choose the instance for a call: Dubbo's algorithms with its constants (pure).

    RandomChoice     by weight
    RoundRobin       by weight, smoothly: a, b, a for weights 2 and 1, and not a, a, b
    LeastActive      the fewest calls in progress; by weight among instances with the same number
    ConsistentHash   the same instance for the same key; few keys move when instances come or go

Each has `choose(candidates, call)`, with at least one candidate. Instances with a weight of 0 are
no candidates.

A consumer passes the same `Candidates` until something changes.  A balancer looks at all of them
once, and then takes about the same time for five as for five thousand.
"""

import bisect
import enum
import hashlib
import heapq
import itertools
import random
import struct
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Final, Protocol, overload

import attrs

from zkpy.recipes.registry.instance import ServiceInstance

WARM_UP_MS: Final = 600_000
IDLE_MS: Final = 60_000
VIRTUAL: Final = 160
PER_DIGEST: Final = 4
DRAWS: Final = 8
"""How often LeastActive draws an instance, in the hope of an idle one, before it looks at all."""
RINGS: Final = 8
"""How many rings ConsistentHash keeps."""
SPARSE: Final = 16
"""A ring also serves a part of its endpoints, unless it has this many times as many."""

Ring = list[tuple[int, str]]


@attrs.frozen
class Candidate:
    """An instance that a call may go to, with its weight at present."""

    instance: ServiceInstance
    weight: int

    @property
    def id(self) -> str:
        return self.instance.id


class Candidates(Sequence[Candidate]):
    """Candidates that never change, so a balancer may keep what it has worked out for them."""

    def __init__(self, candidates: Iterable[Candidate]) -> None:
        self._all = tuple(candidates)
        self.weights = [each.weight for each in self._all]
        self.sums = list(itertools.accumulate(self.weights))
        """For each candidate, the sum of the weights up to its own."""
        self.had_round = False
        """Whether RoundRobin has seen these candidates."""
        self.hashed: tuple[dict[str, Candidate], Ring] | None = None
        """For ConsistentHash: the candidates by their endpoints, and a ring that has these."""

    @staticmethod
    def of(candidates: Sequence[Candidate]) -> "Candidates":
        return candidates if isinstance(candidates, Candidates) else Candidates(candidates)

    @overload
    def __getitem__(self, at: int) -> Candidate: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[Candidate]: ...
    def __getitem__(self, at: int | slice) -> Candidate | Sequence[Candidate]:
        return self._all[at]

    def __iter__(self) -> Iterator[Candidate]:
        return iter(self._all)

    def __len__(self) -> int:
        return len(self._all)


@attrs.frozen
class Call:
    """The data of a call that a balancer may use."""

    now_ms: int = 0
    """The time in milliseconds, from a clock that never goes back."""
    key: str = ""
    """ConsistentHash sends calls with the same key to the same instance."""
    active: Mapping[str, int] = attrs.field(factory=dict)
    """The number of calls in progress, by the id of the instance."""


class Reason(enum.Enum):
    """Why an instance got a call."""

    BALANCED = "balanced"
    """The balancer chose the instance from the working ones."""
    TRIAL = "trial"
    """The instance had failed, and this call tests it."""
    ALL_FAILED = "all failed"
    """All instances have failed lately, so one of them is tried."""


@attrs.frozen
class Choice:
    """The instance for a call, and why it was chosen."""

    instance: ServiceInstance
    reason: Reason


class Balancer(Protocol):
    """Chooses the instance for a call.  Each service needs a balancer of its own, which only one
    thread at a time may use."""

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        """Return the candidate that gets the call."""


def candidates_of(
    instances: Sequence[ServiceInstance],
    wall_ms: int,
    weights: Mapping[str, int] | None = None,
    warm_up_ms: int = WARM_UP_MS,
) -> list[Candidate]:
    """The candidates with their weights: those in `weights`, by id, or their own, reduced while
    they warm up."""
    given = weights or {}
    found = [
        Candidate(each, warm(given.get(each.id, each.weight), each, wall_ms, warm_up_ms))
        for each in instances
    ]
    return [each for each in found if each.weight > 0]


def warm(weight: int, instance: ServiceInstance, wall_ms: int, warm_up_ms: int) -> int:
    """The weight grows with the time since the registration, from 1 to its full value after
    `warm_up_ms`. An instance without a time of registration has its full weight."""
    uptime = wall_ms - instance.registered_at
    if not instance.registered_at or uptime >= warm_up_ms or not weight:
        return weight
    return max(1, uptime * weight // warm_up_ms)


class Dice(random.SystemRandom):
    """Random numbers without a state, which processes would share after a fork."""

    def __reduce__(self) -> tuple[type["Dice"], tuple[()]]:
        return Dice, ()


@attrs.define
class RandomChoice:
    """Chooses at random, by weight."""

    dice: random.Random = attrs.field(factory=Dice)

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        sums = Candidates.of(candidates).sums
        return candidates[bisect.bisect_right(sums, self.dice.randrange(sums[-1]))]


@attrs.define
class _Turn:
    weight: int
    current: int = 0
    used_ms: int = 0


class _Round:
    """The turns among one set of candidates.  The scores of candidates with the same weight grow
    alike, so each weight has a heap, and a turn looks only at the top of each."""

    def __init__(self, turns: list[_Turn]) -> None:
        self._turns, self._total = turns, sum(each.weight for each in turns)
        self._heaps: dict[int, list[tuple[int, int]]] = {}
        """By weight: each candidate's negated score without the growth, and its place."""
        for place, each in enumerate(turns):
            heapq.heappush(self._heaps.setdefault(each.weight, []), (-each.current, place))
        self._count = self._saved = self._used_ms = 0
        """The number of turns, their number at the last `save`, and the time of the last one."""
        self._chosen: dict[int, int] = {}
        """How often each place was chosen since the last `save`."""

    def take(self, now_ms: int) -> int:
        """The place of the next candidate: the first of those with the highest score."""
        self._count = count = self._count + 1
        self._used_ms = now_ms
        _, place, heap = min(
            (heap[0][0] - count * weight, heap[0][1], heap) for weight, heap in self._heaps.items()
        )
        heapq.heapreplace(heap, (heap[0][0] + self._total, place))
        self._chosen[place] = self._chosen.get(place, 0) + 1
        return place

    def save(self) -> None:
        """Add the turns since the last call to the scores that all rounds share."""
        count = self._count - self._saved
        for place, each in enumerate(self._turns if count else ()):
            each.current += count * each.weight - self._chosen.get(place, 0) * self._total
            each.used_ms = max(each.used_ms, self._used_ms)
        self._saved, self._chosen = self._count, {}


@attrs.define
class RoundRobin:
    """Chooses the instances in turn, in proportion to their weights."""

    # Each turn adds an instance's weight to its score.  The instance with the highest score is
    # chosen, and its score is reduced by the sum of all weights.

    _turns: dict[str, _Turn] = attrs.field(factory=dict, init=False)
    """By id. An instance that is not a candidate keeps its score for a minute."""
    _rounds: dict[Candidates, _Round] = attrs.field(factory=dict, init=False, eq=False, repr=False)
    """Calls that routes send to different candidates alternate, so several rounds run at once."""

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        found = Candidates.of(candidates)
        if found not in self._rounds:
            self._begin_round(found, call.now_ms)
        return found[self._rounds[found].take(call.now_ms)]

    def _begin_round(self, candidates: Candidates, now: int) -> None:
        for each in self._rounds.values():
            each.save()
        if not candidates.had_round:  # They may replace those of any round.
            candidates.had_round, self._rounds = True, {}
        turns = [self._turn(each, now) for each in candidates]
        self._rounds[candidates] = _Round(turns)
        self._turns = {id: e for id, e in self._turns.items() if now - e.used_ms <= IDLE_MS}

    def _turn(self, candidate: Candidate, now: int) -> _Turn:
        turn = self._turns.get(candidate.id)
        if turn is None or turn.weight != candidate.weight:
            turn = self._turns[candidate.id] = _Turn(candidate.weight)
        turn.used_ms = now
        return turn

    def forget(self, instance: ServiceInstance) -> None:
        """Drop what is kept about an instance that has gone.  A consumer calls this method."""
        while self._rounds:
            self._rounds.popitem()[1].save()
        self._turns.pop(instance.id, None)


@attrs.define
class LeastActive:
    """Chooses the instance to which this consumer has the fewest calls in progress."""

    _among: RandomChoice = attrs.field(factory=RandomChoice)

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        candidates = Candidates.of(candidates)
        for _ in range(DRAWS):
            drawn = self._among.choose(candidates, call)
            if not call.active.get(drawn.id):
                return drawn
        fewest = min(call.active.get(each.id, 0) for each in candidates)
        least = [each for each in candidates if call.active.get(each.id, 0) == fewest]
        return self._among.choose(least, call)


@attrs.define
class ConsistentHash:
    """Sends calls with the same key to the same instance.  As in Dubbo, it hashes the addresses and
    ports of the instances, and ignores their weights."""

    _rings: list[tuple[set[str], Ring]] = attrs.field(factory=list, init=False, repr=False)
    """The latest rings with their endpoints, the newest first."""
    _gone: int = attrs.field(default=0, init=False, repr=False)
    """The number of instances that have gone since the rings were last dropped."""

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        found = Candidates.of(candidates)
        if found.hashed is None:
            by_endpoint = {each.instance.endpoint: each for each in found}
            found.hashed = by_endpoint, self._find_ring(set(by_endpoint))
        by_endpoint, ring = found.hashed
        position = positions_of(call.key)[0]
        return by_endpoint[owner_of(ring, position, by_endpoint)]

    def _find_ring(self, endpoints: set[str]) -> Ring:
        """A ring that has these endpoints.  Hashing takes longest, so a new ring takes what it can
        from the most similar one, and replaces it if it takes most of it."""
        for known, ring in self._rings:
            if endpoints <= known and len(known) <= SPARSE * len(endpoints):
                return ring
        known, ring = max([(set(), []), *self._rings], key=lambda each: len(each[0] & endpoints))
        kept = [each for each in ring if each[1] in endpoints]
        made = sorted(kept + ring_of(sorted(endpoints - known)))
        others = [e for e in self._rings if e[1] is not ring or 2 * len(kept) <= len(ring)]
        self._rings = [(endpoints, made), *others][:RINGS]
        return made

    def forget(self, instance: ServiceInstance) -> None:
        """Drop the rings once half of their instances have gone.  A consumer calls this method."""
        self._gone += 1
        if 2 * self._gone > max((len(known) for known, _ in self._rings), default=0):
            self._rings, self._gone = [], 0


def positions_of(text: str) -> tuple[int, ...]:
    """Four numbers of 32 bits: the MD5 digest, little-endian."""
    return struct.unpack(
        "<4I", hashlib.md5(text.encode(errors="surrogatepass"), usedforsecurity=False).digest()
    )


def ring_of(endpoints: Sequence[str]) -> Ring:
    """Positions with their endpoints, in order."""
    digests = VIRTUAL // PER_DIGEST
    named = [(f"{each}{number}", each) for each in endpoints for number in range(digests)]
    return sorted((at, each) for text, each in named for at in positions_of(text))


def owner_of(ring: Ring, position: int, among: Container[str] | None = None) -> str:
    """The endpoint at this position or the next one; the first follows the last.  Endpoints that
    are not `among` the given ones are skipped."""
    at = bisect.bisect_left(ring, (position, ""))
    while among is not None and ring[at % len(ring)][1] not in among:
        at += 1
    return ring[at % len(ring)][1]
