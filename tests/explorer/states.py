"""States as values: equal ones are one object, and each step from a state is computed once.

A machine is kept as its pickle, and so is the memory of the invariants.  An ensemble has very many
states, but they are combinations of far fewer states of its parts.  So most steps of a search are
two lookups, and run no code of zkpy.  Two equal states may have different pickles, which only costs
time.  Different states never have the same pickle.
"""

import io
import pickle
from functools import cache
from types import SimpleNamespace

from tests.explorer.machine import member_of
from zkpy.base.effects import Entry, Identity
from zkpy.base.summary import Samples
from zkpy.base.zxid import show
from zkpy.simulator.invariants import Invariants
from zkpy.simulator.setup import Setup
from zkpy.simulator.timeline import Timeline
from zkpy.simulator.world import Violation
from zkpy.zab.counts import Counts, Timings
from zkpy.zab.member import ZabOptions
from zkpy.zab.quorum import VoterSet


class Rules(Invariants):
    """The simulator's invariants, and C5, which the simulator checks in the clients' histories."""

    ensemble = SimpleNamespace(timeline=Timeline())

    def __init__(self, setup):
        super().__init__(setup)
        self._owed = {}

    def sync_asked(self, member):
        self._owed[member.sid] = self._last

    def sync_answered(self, member, barrier):
        owed = self._owed.pop(member.sid)
        if barrier < owed:
            raise Violation("C5", f"server {member.sid} answers a sync without {show(owed)}")

    def __getstate__(self):
        """Leave out what no rule reads, and the order in which the keys of a dict came."""
        fields = vars(self) | {"commits": [], "acks_checked": 0, "promises_checked": 0}
        return {k: dict(sorted(v.items())) if type(v) is dict else v for k, v in fields.items()}


class Node:
    """One state of a machine."""

    __slots__ = ("facts", "frozen", "steps")

    def __init__(self, frozen, facts):
        self.frozen, self.facts = frozen, facts
        self.steps = {}
        """Input -> the next node, and the effects."""


class Calls:
    """What the invariants see of one step."""

    __slots__ = ("calls", "results")

    def __init__(self, calls):
        self.calls = calls
        self.results = {}
        """The invariants before -> the invariants after."""


class States:
    """All states of machines and invariants that one search has met."""

    def __init__(self):
        self._nodes, self._values, self._seen = {}, {}, {}
        self._member_of = cache(member_of)

    def node(self, machine):
        frozen = _freeze(machine)
        if frozen not in self._nodes:
            self._nodes[frozen] = Node(frozen, machine.facts())
        return self._nodes[frozen]

    def rules(self, rules):
        return self._one(_freeze(rules, is_tree=True))

    def step(self, node, event):
        """Compute an entry of `node.steps`."""
        machine = pickle.loads(node.frozen)
        out = machine.take(*event)
        peers, votes = ([(to, self._one(each)) for to, each in x] for x in (out.peers, out.votes))
        calls = [(name, self._member_of(sid, view), data) for name, sid, view, data in out.seen]
        seen = self._seen.setdefault(tuple(out.seen), Calls(calls)) if calls else None
        node.steps[event] = self.node(machine), peers, votes, out.closes, seen
        return node.steps[event]

    def check(self, frozen, seen):
        """The invariants after they have seen a step.  Raises Violation."""
        after = seen.results.get(frozen)
        if after is None:
            rules = pickle.loads(frozen)
            for name, member, data in seen.calls:
                getattr(rules, name)(member, *pickle.loads(data))
            after = seen.results[frozen] = self.rules(rules)
        return after

    def _one(self, value):
        return self._values.setdefault(value, value)


_SHARED = []
_BY_KEY, _BY_ID = {}, {}


def _get_shared(number):
    return _SHARED[number]


def _share(key_of):
    """A reducer that pickles a number in place of a value: the same for values of the same key."""

    def reduce(value):
        number = _BY_ID.get(id(value))
        if number is None:
            number = _BY_KEY.setdefault(key_of(value), len(_SHARED))
        if number == len(_SHARED):
            _SHARED.append(value)
            _BY_ID[id(value)] = number
        return _get_shared, (number,)

    return reduce


_REDUCERS = {
    # No decision depends on metrics, so they must not tell states apart.
    **dict.fromkeys([Counts, Timings, Samples], _share(type)),
    # These values never change, and are slow to pickle.
    **dict.fromkeys([Setup, ZabOptions, VoterSet], _share(repr)),
}
# A machine's records are left out: `Member.is_recorded` asks whether two are the same object.
_TREE_REDUCERS = _REDUCERS | dict.fromkeys([Identity, Entry], _share(repr))


def _freeze(value, is_tree=False):
    """`is_tree`: it does not matter which parts of the value are the same object."""
    file = io.BytesIO()
    pickler = pickle.Pickler(file, pickle.HIGHEST_PROTOCOL)
    pickler.dispatch_table, pickler.fast = _TREE_REDUCERS if is_tree else _REDUCERS, is_tree
    pickler.dump(value)
    return file.getvalue()
