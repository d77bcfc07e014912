"""Plays one trace on both servers, finds the first difference, and shortens the trace."""

from collections import Counter
from itertools import zip_longest

import attrs

from tests.differential.generator import SESSIONS
from tests.differential.known import find
from tests.differential.player import Line, Names, Player
from tests.differential.servers import SUPER
from tests.differential.trace import Ask, Batch, Connect, Drop, How, Step
from zkpy.wire import records
from zkpy.wire.codes import ErrorCode, EventType, OpCode

INSPECTOR = SESSIONS
"""The session that walks the tree, as super user."""


@attrs.frozen
class Difference:
    at: int
    """Index of the step; one past the last step means the tree that the trace left."""
    step: Step
    theirs: Line | None
    ours: Line | None

    def __str__(self):
        ask = (self.theirs and self.theirs.ask) or (self.ours and self.ours.ask) or self.step
        return f"upon {ask}\n  zookeeper: {self.theirs}\n  zkpy:      {self.ours}"


class Duel:
    def __init__(self, zookeeper, zkpy):
        """The ports of both."""
        self._ports = (zookeeper, zkpy)
        self.known = Counter()
        """How often each known difference appeared."""
        self.met = Counter()
        """How often each kind of answer and event was compared."""

    def play(self, steps, root):
        """The first difference in the answers, or in the tree that is left at `root`; or None."""
        theirs, ours = players = self._players()
        try:
            for at, step in enumerate([*steps, *ending()]):
                found = self._step(players, at, step)
                if found is not None:
                    return found
            return self._inspect(players, root, len(steps))
        finally:
            theirs.close()
            ours.close()

    def inspect(self, root):
        """Compare the trees below `root`."""
        theirs, ours = players = self._players()
        try:
            return self._inspect(players, root, 0)
        finally:
            theirs.close()
            ours.close()

    def _players(self):
        theirs, ours = (Player(port, SESSIONS + 1, Names()) for port in self._ports)
        return theirs, ours

    def _step(self, players, at, step):
        for player in players:
            player.begin(step)
        theirs, ours = (player.finish(step) for player in players)
        for player in players:
            player.probe(step)
        more_theirs, more_ours = (player.collect(step) for player in players)
        self.met.update(map(_kind_of, (*theirs, *more_theirs)))
        for one, other in zip_longest([*theirs, *more_theirs], [*ours, *more_ours]):
            if one != other and not self._is_known(one, other):
                return Difference(at, step, one, other)
        return None

    def _is_known(self, theirs, ours):
        known = find(theirs, ours)
        if known is None:
            return False
        self.known[known.name] += 1
        return True

    def _inspect(self, players, root, at):
        """Compare everything about every znode in one walk: both must have the same children."""
        auth = Ask(OpCode.AUTH, records.AuthPacket(0, "digest", SUPER))
        opening = [Connect(INSPECTOR, How.FRESH), Batch(INSPECTOR, (auth,))]
        for step in opening:
            found = self._step(players, at, step)
            if found is not None:
                return found
        pending = [root]
        while pending:
            path = pending.pop()
            step = Batch(INSPECTOR, look_at(path))
            found, names = self._look(players, at, step)
            if found is not None:
                return found
            pending += [f"{path.rstrip('/')}/{name}" for name in names]
        return self._step(players, at, Batch(INSPECTOR, (Ask(OpCode.CLOSE_SESSION),)))

    def _look(self, players, at, step):
        for player in players:
            player.begin(step)
        theirs, ours = (player.finish(step) for player in players)
        for one, other in zip_longest(theirs, ours):
            if one != other and not self._is_known(one, other):
                return Difference(at, step, one, other), []
        last = theirs[-1]
        return None, [] if last.error else last.what[1]


def _kind_of(line):
    """`SET_DATA NO_NODE` for an answer; events by their type."""
    if line.kind == "event":
        return f"event {EventType(line.what[1]).name}"
    if line.kind != "reply" or line.ask is None:
        return line.kind
    return f"{line.ask.name} {ErrorCode(line.error).name}"


def look_at(path):
    return (
        Ask(OpCode.GET_ACL, records.GetACLRequest(path)),
        Ask(OpCode.GET_DATA, records.GetDataRequest(path, False)),
        Ask(OpCode.GET_CHILDREN2, records.GetChildren2Request(path, False)),
    )


def ending():
    """Steps that reconnect and close every session."""
    steps = []
    for session in range(SESSIONS):
        steps += [Connect(session, How.AGAIN), Batch(session, (Ask(OpCode.CLOSE_SESSION),))]
    return steps


# --- shrinking

Unit = tuple[int, int]
"""(step, request in it); the request is -1 if the step is not a batch."""


def units_of(steps):
    return [unit for at, step in enumerate(steps) for unit in _units_of_step(at, step)]


def _units_of_step(at, step):
    if isinstance(step, Batch):
        yield from ((at, number) for number in range(len(step.asks)))
    else:
        yield at, -1


def only(steps, units):
    """The steps, reduced to these units."""
    kept = {}
    for at, number in units:
        kept.setdefault(at, []).append(number)
    return [_reduced(steps[at], numbers) for at, numbers in sorted(kept.items())]


def _reduced(step, numbers):
    if isinstance(step, Connect | Drop):
        return step
    return Batch(step.session, tuple(step.asks[number] for number in sorted(numbers)))
