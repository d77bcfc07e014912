"""Balancers, which choose the instance for a call: Dubbo's algorithms with its constants (pure).

    RandomChoice     by weight
    RoundRobin       by weight, smoothly: a, b, a for weights 2 and 1, and not a, a, b
    LeastActive      the fewest calls in progress; by weight among instances with the same number
    ConsistentHash   the same instance for the same key; few keys move when instances come or go

Each has `choose(candidates, call)`, with at least one candidate. Instances with a weight of 0 are
no candidates.
"""

import bisect
import enum
import hashlib
import random
import struct
from collections.abc import Mapping, Sequence
from typing import Final, Protocol

import attrs

from zkpy.recipes.registry.instance import ServiceInstance

WARM_UP_MS: Final = 600_000
IDLE_MS: Final = 60_000
VIRTUAL: Final = 160
PER_DIGEST: Final = 4


@attrs.frozen
class Candidate:
    """An instance that a call may go to, with its weight at present."""

    instance: ServiceInstance
    weight: int

    @property
    def id(self) -> str:
        return self.instance.id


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


@attrs.define
class RandomChoice:
    """Chooses at random, by weight."""

    dice: random.Random = attrs.field(factory=random.Random)

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        at = self.dice.randrange(sum(each.weight for each in candidates))
        for each in candidates:
            at -= each.weight
            if at < 0:
                return each
        raise AssertionError("a weight is negative")


@attrs.define
class _Turn:
    weight: int
    current: int = 0
    used_ms: int = 0


@attrs.define
class RoundRobin:
    """Chooses the instances in turn, in proportion to their weights."""

    # Each turn adds an instance's weight to its score.  The instance with the highest score is
    # chosen, and its score is reduced by the sum of all weights.

    _turns: dict[str, _Turn] = attrs.field(factory=dict, init=False)
    """By id. An instance that is not a candidate keeps its score for a minute."""

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        for each in candidates:
            turn = self._turn(each)
            turn.current += each.weight
            turn.used_ms = call.now_ms
        # max returns the first of equal scores.
        chosen = max(candidates, key=lambda each: self._turns[each.id].current)
        self._turns[chosen.id].current -= sum(each.weight for each in candidates)
        self._recycle(call.now_ms)
        return chosen

    def _turn(self, candidate: Candidate) -> _Turn:
        turn = self._turns.get(candidate.id)
        if turn is None or turn.weight != candidate.weight:
            turn = self._turns[candidate.id] = _Turn(candidate.weight)
        return turn

    def _recycle(self, now: int) -> None:
        idle = [each for each, turn in self._turns.items() if now - turn.used_ms > IDLE_MS]
        for each in idle:
            del self._turns[each]


@attrs.define
class LeastActive:
    """Chooses the instance to which this consumer has the fewest calls in progress."""

    _among: RandomChoice = attrs.field(factory=RandomChoice)

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        fewest = min(call.active.get(each.id, 0) for each in candidates)
        least = [each for each in candidates if call.active.get(each.id, 0) == fewest]
        return self._among.choose(least, call)


@attrs.define
class ConsistentHash:
    """Sends calls with the same key to the same instance.  As in Dubbo, it hashes the addresses and
    ports of the instances, and ignores their weights."""

    _of: tuple[str, ...] = attrs.field(default=(), init=False)
    _ring: list[tuple[int, str]] = attrs.field(factory=list, init=False)

    def choose(self, candidates: Sequence[Candidate], call: Call) -> Candidate:
        by_endpoint = {each.instance.endpoint: each for each in candidates}
        endpoints = tuple(sorted(by_endpoint))
        if endpoints != self._of:
            self._of, self._ring = endpoints, ring_of(endpoints)
        return by_endpoint[owner_of(self._ring, positions_of(call.key)[0])]


def positions_of(text: str) -> tuple[int, ...]:
    """Four numbers of 32 bits: the MD5 digest, little-endian."""
    return struct.unpack(
        "<4I", hashlib.md5(text.encode(errors="surrogatepass"), usedforsecurity=False).digest()
    )


def ring_of(endpoints: Sequence[str]) -> list[tuple[int, str]]:
    """Positions with their endpoints, in order."""
    digests = VIRTUAL // PER_DIGEST
    named = [(f"{each}{number}", each) for each in endpoints for number in range(digests)]
    return sorted((at, each) for text, each in named for at in positions_of(text))


def owner_of(ring: list[tuple[int, str]], position: int) -> str:
    """The endpoint at this position or the next one; the first follows the last."""
    return ring[bisect.bisect_left(ring, (position, "")) % len(ring)][1]
