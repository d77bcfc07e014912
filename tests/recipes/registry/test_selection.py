"""Routes as preferences, and the work and memory of a choice."""

import gc
import random
import sys
import weakref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.recipes.calls.sites import consumer_of, show
from tests.recipes.calls.test_call import UNSENT, World
from zkpy.recipes.calls.budget import Budget
from zkpy.recipes.registry import (
    Call,
    Candidate,
    ConsistentHash,
    LeastActive,
    NoInstanceError,
    RandomChoice,
    Reason,
    RoundRobin,
    Route,
    ServiceInstance,
    ServiceRules,
)
from zkpy.recipes.registry.balancers import Candidates
from zkpy.recipes.registry.dubbo.rules import DubboRoutes, read_rule
from zkpy.recipes.registry.selection import TIERS_PER_INSTANCE, Selection

ZONE = Route("=> zone=$zone")
BALANCERS = [RandomChoice, RoundRobin, LeastActive, ConsistentHash]


def instance(id, **metadata):
    """The id begins with the zone."""
    made = ServiceInstance("orders", f"h-{id}", 80, id, registered_at=1)
    return made.with_metadata(zone=id[0], **metadata)


def consumer_in_x(instances, *routes, balancer=RoundRobin, **rules):
    consumer = consumer_of(*instances, me={"zone": "x"}, balancer=balancer())
    consumer._no_rules = ServiceRules(routes=routes or [ZONE], **rules)
    return consumer


def choose(consumer, answered=True, tried=(), **attributes):
    choice = consumer.begin(attributes, tried=tried)
    consumer.end(choice.instance.id, answered)
    return choice


def eject(consumer, *ids):
    for id in ids * 2:
        others = [each for each in consumer.view.instances if each != id]
        assert choose(consumer, False, others).instance.id == id


FOUR = [instance(each) for each in ("x1", "x2", "y1", "y2")]


# --- preferences --------------------------------------------------------------------------------


def test_drained_zone_gets_no_calls():
    consumer = consumer_in_x(FOUR, weights={"x1": 0, "x2": 0})
    assert [each.id for each in consumer.candidates()] == ["y1", "y2"]


def test_zone_gets_calls_while_one_of_its_instances_can_take_them():
    consumer = consumer_in_x(FOUR)
    assert choose(consumer, tried=["x1"]).instance.id == "x2"
    eject(consumer, "x1")
    assert {choose(consumer).instance.id for _ in range(4)} == {"x2"}
    assert choose(consumer, tried=["x2"]).instance.id[0] == "y"
    eject(consumer, "x2")
    assert {choose(consumer).instance.id for _ in range(4)} == {"y1", "y2"}
    eject(consumer, "y1", "y2")
    choice = choose(consumer)
    assert (choice.instance.id[0], choice.reason) == ("x", Reason.ALL_FAILED)


def test_forced_route_is_never_left():
    consumer = consumer_in_x(FOUR, Route(ZONE.rule, force=True))
    eject(consumer, "x1", "x2")
    assert choose(consumer, False).instance.id[0] == "x"
    assert not consumer.has_others({}, ["x1", "x2"])
    with pytest.raises(NoInstanceError):
        choose(consumer, tried=["x1", "x2"])


def test_preference_yields_to_a_later_forced_route():
    instances = [instance("x1", version=1), instance("y1", version=2), instance("y2", version=1)]
    consumer = consumer_in_x(instances, ZONE, Route("=> version=2", force=True))
    assert [each.id for each in consumer.candidates()] == ["y1"]


def test_large_zone_that_refuses_connections_fails_no_call():
    ids = [*(f"x{n}" for n in range(50)), "y1"]
    world = World(ids, budget=Budget())
    world.service.consumer = consumer_in_x([instance(each) for each in ids])
    world.does = dict.fromkeys(ids, UNSENT) | {"y1": 200}
    assert [world.call(method="POST") for _ in range(60)] == [200] * 60


def test_calls_that_routes_tell_apart_have_their_own_instances():
    routes = Route("path=/old/* => id=y1"), Route("=> id!=$not & zone=$zone")
    consumer = consumer_in_x(FOUR, *routes)
    for _ in range(2):
        for call, ids in (
            ({"path": "/new/1"}, "x1 x2"),
            ({"path": "/old/1"}, "y1"),
            ({"zone": "y"}, "y1 y2"),
            ({"not": "x1"}, "x2"),
        ):
            assert [each.id for each in consumer.candidates(**call)] == ids.split()


@pytest.mark.parametrize(
    "rule",
    [
        b"conditions: ['method=get => zone=$to']",
        b"configVersion: v3.1\nconditions: [{from: {match: method=get}, to: [{match: zone=$to}]}]",
    ],
)
@pytest.mark.parametrize("key", ["orders", "shop"])
def test_routes_of_dubbo_tell_calls_apart_and_are_preferences(rule, key):
    routes = DubboRoutes({f"{key}.condition-router": read_rule("condition-router", rule)})
    view = {each.id: each for each in [*FOUR, instance("z1", **{"dubbo.tag": "gray"})]}
    selection = Selection(view, ServiceRules(), routes, {"application": "shop"})
    for call, tiers in (
        ({"method": "get", "to": "x"}, ["x1 x2", "y1 y2"]),
        ({"method": "get", "to": "y"}, ["y1 y2", "x1 x2"]),
        ({"method": "put", "to": "y"}, ["x1 x2 y1 y2"]),
        ({"dubbo.tag": "gray"}, ["z1", "x1 x2 y1 y2"]),
        ({"dubbo.tag": "gray", "dubbo.force.tag": "true"}, ["z1"]),
    ):
        assert [" ".join(sorted(each.ids)) for each in selection.tiers(call)] == tiers


# --- balancers that keep their work ---------------------------------------------------------------

WEIGHTS = st.lists(st.integers(1, 4), min_size=1, max_size=8)


def candidates_with(weights):
    return [Candidate(instance(f"x{n}"), each) for n, each in enumerate(weights)]


@given(WEIGHTS, st.integers(0, 8))
def test_round_robin_gives_the_same_turns_for_kept_and_for_new_candidates(weights, renewal):
    plain, one, other = candidates_with(weights), RoundRobin(), RoundRobin()
    kept = Candidates(plain)
    for turn in range(30):
        kept = Candidates(plain) if turn == renewal else kept
        assert one.choose(kept, Call()) is other.choose(plain, Call())


def test_round_robin_is_fair_to_calls_that_alternate_between_routes():
    balancer, plain = RoundRobin(), candidates_with([1] * 12)
    chosen = []
    for _ in range(4):  # as when weights grow
        halves = Candidates(plain[:6]), Candidates(plain[6:])
        chosen += [balancer.choose(each, Call()).id for each in halves * 3]
    assert sorted(chosen) == sorted(each.id for each in plain * 2)


def test_consistent_hash_does_not_depend_on_earlier_candidates():
    dice, balancer, plain = random.Random(1), ConsistentHash(), candidates_with([1] * 40)
    for _ in range(30):
        some, new = Candidates(dice.sample(plain, dice.choice([1, 5, 20, 39]))), ConsistentHash()
        same = Candidates(some)
        for call in (Call(key=str(n)) for n in range(20)):
            assert balancer.choose(some, call) is new.choose(same, call)


def test_balancer_of_a_program_may_change_its_list():
    class Last:
        def choose(self, candidates, call):
            return candidates.pop()

    consumer = consumer_in_x(FOUR, balancer=Last)
    assert [choose(consumer).instance.id for _ in range(3)] == ["x2"] * 3


# --- work and memory ------------------------------------------------------------------------------


def many(count):
    return [instance(f"{'xyz'[n % 3]}{n}", version=n % 2) for n in range(count)]


def count_lines(run):
    """The lines of Python that it runs."""
    count = 0

    def trace(frame, event, argument):
        nonlocal count
        count += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        run()
    finally:
        sys.settrace(before)
    return count


@pytest.mark.parametrize("balancer", BALANCERS)
def test_work_of_a_choice_does_not_grow_with_the_service(balancer):
    def measure(count):
        consumer = consumer_in_x(
            many(count), Route("tag=gray => version=1"), ZONE, balancer=balancer
        )
        eject(consumer, "x0")

        def run():
            for n in range(20):
                with consumer.use(key=str(n), path=f"/{n}", tag="gray" * (n % 2)):
                    pass

        run()
        return count_lines(run)

    assert measure(600) < 1.2 * measure(30)


@pytest.mark.parametrize("balancer", BALANCERS)
def test_nothing_is_kept_of_instances_that_have_gone(balancer):
    consumer = consumer_in_x(many(300), balancer=balancer)
    consumer.view._view._view.share = 1.0
    late = consumer.begin({}, tried=["x0"]).instance.id
    for _ in range(50):
        choose(consumer, False)
    alive = weakref.WeakSet([each for each in gc.get_objects() if isinstance(each, Candidates)])
    show(consumer, consumer.view.instances["x0"])
    consumer.end(late, False)
    gc.collect()
    assert max(map(len, alive), default=0) < 100
    chooser = consumer._chooser
    assert chooser._ejection._records.keys() <= {"x0"}
    assert getattr(chooser._balancer, "_turns", {}).keys() <= {"x0"}
    assert not getattr(chooser._balancer, "_rings", [])


def test_tiers_for_ever_new_values_are_bounded():
    consumer = consumer_in_x(FOUR, Route("=> id=$user"))
    for n in range(500):
        choose(consumer, user=str(n))
    assert len(consumer._selection._tiers) <= TIERS_PER_INSTANCE + 1
