"""Routes as preferences, and the work and memory of a choice."""

import gc
import random
import sys
import weakref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.recipes.calls.sites import consumer_of, show
from tests.recipes.calls.test_call import UNSENT, UNSURE, World
from zkpy.recipes.calls import FailFast, FailOver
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
from zkpy.recipes.registry.outages import FAILED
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
    choices = [choose(consumer, False) for _ in range(4)]
    assert [each.instance.id[0] for each in choices] == list("xyxy")
    assert {each.reason for each in choices} == {Reason.ALL_FAILED}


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


def world_of(size, does, *routes):
    """The zone x has `size` instances, which all fail.  The zone y has five that work."""
    own, others = [f"x{n}" for n in range(size)], [f"y{n}" for n in range(5)]
    world = World(own + others, budget=Budget())
    instances = [instance(each, rack=each[-1]) for each in own + others]
    world.service.consumer = consumer_in_x(instances, *routes)
    world.does |= dict.fromkeys(own, does)
    return world


@pytest.mark.parametrize("size", [1, 4, 50])
@pytest.mark.parametrize("retries", [1, 2, 9])
@pytest.mark.parametrize(("does", "method"), [(UNSENT, "POST"), (UNSURE, "GET"), (503, "GET")])
def test_zone_that_is_down_fails_no_call_that_may_be_repeated(size, retries, does, method):
    world = world_of(size, does)
    world.service.budget = Budget(0, 1)
    assert [world.call(FailOver(retries=retries), method) for _ in range(20)] == [200] * 20


def test_each_retry_reaches_one_more_tier():
    world = world_of(50, 503, ZONE, Route("=> rack=1"))
    assert world.call() == 200
    assert (world.asked.count("x"), world.asked.count("y")) == (2, 1)


def test_function_is_called_in_another_zone_with_the_last_retry():
    def ask(chosen):
        if chosen.id[0] == "x":
            raise ConnectionError
        return chosen.id

    assert consumer_in_x(FOUR).call(ask, retries=1) == "y1"


def test_retry_stays_in_its_zone_if_the_others_are_failing():
    world = world_of(2, 503)
    eject(world.service.consumer, *(f"y{n}" for n in range(5)))
    world.does["x1"] = 200
    assert (world.call(FailOver(retries=1)), world.asked) == (200, "x0x1")


def test_retries_need_the_budget_when_all_zones_are_down():
    world = world_of(50, 503)
    world.does, world.service.budget = dict.fromkeys(world.does, 503), Budget(0, 0)
    assert [world.call() for _ in range(100)] == [503] * 100
    assert world.asked.count("x") + world.asked.count("y") <= 100 + FAILED


def test_large_zone_that_is_down_gets_only_trials_until_it_answers(monkeypatch):
    world = world_of(50, 503)
    consumer = world.service.consumer
    monkeypatch.setattr("zkpy.recipes.registry.chooser.now_ms", lambda: int(world.clock.now * 1000))

    def count_calls_to_x():
        world.asked = ""
        for _ in range(20):
            world.call(FailFast())
        return world.asked.count("x")

    assert count_calls_to_x() == FAILED
    show(consumer, *consumer.view.instances.values(), instance("y0", changed=True))
    assert count_calls_to_x() == 0
    world.clock.now += 30
    trial = consumer.begin({}).instance.id
    assert (trial[0], count_calls_to_x()) == ("x", 0)
    consumer.end(trial, False)
    show(consumer, *consumer.view.instances.values(), instance("x0", restarted=True))
    assert count_calls_to_x() == FAILED
    world.does = dict.fromkeys(world.does, 200)
    world.clock.now += 30
    assert count_calls_to_x() == 20


def test_zone_in_which_some_instances_answer_is_not_down():
    world = world_of(50, 503)
    world.does |= {f"x{n}": 200 for n in range(0, 50, 2)}
    for _ in range(200):
        world.call(FailFast())
    assert "y" not in world.asked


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
    assert not chooser._outages._known and not chooser._tiers


def test_tiers_for_ever_new_values_are_bounded():
    consumer = consumer_in_x(FOUR, Route("=> id=$user"))
    for n in range(500):
        choose(consumer, user=str(n))
    assert len(consumer._selection._tiers) <= TIERS_PER_INSTANCE + 1
