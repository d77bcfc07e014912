"""A consumer's decisions: the table of events, and protection against a mass loss."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkpy.formats.departures import REMEMBERED
from zkpy.recipes.registry import Kind, ServiceInstance
from zkpy.recipes.registry.view import Event, Instances

WINDOW = 100


def instances(names):
    return {name: ServiceInstance("orders", name, 80, name) for name in names}


def kinds(events):
    return [f"{e.kind.value} {e.instance.id if e.instance else ''}".strip() for e in events]


@pytest.fixture
def view():
    """A view of the instances a to d, at time 0."""
    view = Instances(WINDOW)
    events = view.observe(0, instances("abcd"))
    assert kinds(events) == ["added a", "added b", "added c", "added d", "fresh"]
    return view


def test_changes_are_reported(view):
    assert kinds(view.observe(10, instances("abc"))) == ["removed d"]
    assert kinds(view.observe(20, instances("abce"))) == ["added e"]
    changed = ServiceInstance("orders", "a", 81, "a")
    assert view.observe(30, {**instances("bce"), "a": changed}) == [Event(Kind.CHANGED, changed)]
    assert view.by_id["a"] == changed
    assert kinds(view.observe(40, instances("abcde"))) == ["added d", "changed a"]


def test_half_of_the_instances_may_go_at_once(view):
    assert kinds(view.observe(10, instances("ab"))) == ["removed c", "removed d"]
    assert not view.is_stale


def test_mass_loss_keeps_the_instances(view):
    assert kinds(view.observe(10, instances("a"))) == ["stale"]
    assert list(view.by_id) == list("abcd")
    assert view.deadline() is None
    assert view.observe(10_000, instances("a")) == []
    assert kinds(view.observe(10_010, instances("ab"))) == ["removed c", "removed d", "fresh"]


def test_mass_loss_within_the_window_keeps_the_instances(view):
    assert kinds(view.observe(10, instances("abc"))) == ["removed d"]
    assert kinds(view.observe(20, instances("ab"))) == ["removed c"]
    assert kinds(view.observe(109, instances("a"))) == ["added c", "added d", "stale"]
    assert kinds(view.observe(200, {})) == []
    assert sorted(view.by_id) == list("abcd")


def test_instances_that_go_one_by_one_after_a_mass_loss_are_dropped():
    view, names = Instances(WINDOW), "abcdefghijklmnop"
    view.observe(0, instances("12345abc"))
    assert kinds(view.observe(10, instances("abc"))) == ["stale"]
    for first in range(1, 14):
        now, live = 2 * first * WINDOW, names[first : first + 3]
        events = kinds(view.observe(now, instances(live)))
        assert events == [f"removed {names[first - 1]}", f"added {live[-1]}"]
        assert view.deadline() == now + WINDOW
    # A second mass loss is kept like the first, and brings back no earlier instance.
    assert view.observe(10_000, {}) == []
    assert sorted(view.by_id) == list("12345nop")


def test_kept_instance_that_returns_and_then_goes_alone_is_dropped(view):
    view.observe(10, {})
    assert view.observe(1000, instances("a")) == []
    assert kinds(view.observe(2000, {})) == ["removed a"]


def test_restarts_of_a_single_instance_leave_no_dead_ones():
    """A Java service has a new random id after each start, and unregisters without a trace."""
    view = Instances(WINDOW)
    for number, name in enumerate("abcd"):
        restarted = {name: ServiceInstance("orders", "10.0.0.1", 8080, name)}
        view.observe(number, {}, {})
        view.observe(number, restarted, {name: number})
        assert (list(view.by_id), view.is_stale) == ([name], False)


def test_all_instances_may_go_over_a_longer_time(view):
    for at, left in enumerate(("abc", "ab", "a", ""), 1):
        assert len(view.observe(at * WINDOW, instances(left))) == 1
        assert view.deadline() == (at + 1) * WINDOW
        assert sorted(view.by_id) == list(left)
    assert not view.is_stale


def test_any_number_may_go_after_recording_it():
    view, born = Instances(WINDOW), {name: ord(name) for name in "abcd"}
    view.observe(0, instances("abcd"), born)
    departed = frozenset(str(ord(name)) for name in "abc")
    assert kinds(view.observe(10, {}, {}, departed)) == [f"removed {n}" for n in "abcd"]
    assert not view.is_stale


def test_departure_of_an_earlier_registration_does_not_count():
    view = Instances(WINDOW)
    view.observe(0, instances("ab"), {"a": 5, "b": 6})
    assert kinds(view.observe(10, {}, {}, frozenset(["3", "4"]))) == ["stale"]
    assert view.misses({"b"})
    assert not view.misses({"a", "b", "c"})


def test_instance_that_registers_again_is_the_same(view):
    assert view.observe(10, instances("abcd"), dict.fromkeys("abcd", 7)) == []


def test_new_instances_end_the_protection(view):
    assert kinds(view.observe(10, instances("ef"))) == ["added e", "added f", "stale"]
    events = kinds(view.observe(20, instances("efgh")))
    assert events == [*(f"removed {n}" for n in "abcd"), "added g", "added h", "fresh"]


def test_accept_removes_missing_instances(view):
    view.observe(10, {})
    assert kinds(view.accept()) == ["removed a", "removed b", "removed c", "removed d", "fresh"]
    assert view.by_id == {}


def test_nothing_changes_without_a_connection(view):
    view.observe(10, instances("abc"))
    assert kinds(view.disconnect()) == ["stale"]
    assert view.disconnect() == []
    assert list(view.by_id) == list("abc")
    # The window of d starts again, so two of four may go.
    assert kinds(view.observe(10_000, instances("ab"))) == ["removed c", "fresh"]
    assert view.deadline() == 10_000 + WINDOW


def test_returning_instance_reports_its_changes(view):
    view.observe(10, instances("a"))
    changed = ServiceInstance("orders", "b", 81, "b")
    events = view.observe(20, {**instances("a"), "b": changed})
    assert kinds(events) == ["removed c", "removed d", "changed b", "fresh"]


def test_unreadable_instance_keeps_its_last_form(view):
    assert view.observe(10, {**instances("abcd"), "a": None, "e": None}) == []
    assert list(view.by_id) == list("abcd")


STEPS = st.lists(
    st.tuples(st.integers(0, 150), st.none() | st.sets(st.sampled_from("abcdef"))), max_size=20
)


@given(STEPS, st.sampled_from([0.0, 0.3, 0.5, 1.0]))
def test_events_describe_the_whole_view(steps, share):
    view, now = Instances(WINDOW, share), 0
    told = {}
    stale = True
    for passed, there in steps:
        now += passed
        before = list(view.by_id)
        if there is None:
            events = view.disconnect()
            assert list(view.by_id) == before
        else:
            events = view.observe(now, instances("".join(sorted(there))))
        for each in events:
            if each.instance is None:
                stale = each.kind is Kind.STALE
            elif each.kind is Kind.REMOVED:
                del told[each.instance.id]
            else:
                told[each.instance.id] = each.instance
        assert told == view.by_id
        assert stale == view.is_stale
        assert there is None or there <= told.keys()
        assert stale or told.keys() == there


def test_more_departures_than_the_list_holds_are_no_mass_loss():
    born = {f"i{n}": n for n in range(1, 4 * REMEMBERED)}
    present = {id: ServiceInstance("orders", id, 80, id) for id in born}
    for listed, left in (range(2, REMEMBERED + 2), 1), (range(-REMEMBERED, 0), len(born)):
        view = Instances()
        view.observe(0, present, born)
        view.observe(1, {"i1": present["i1"]}, born, frozenset(map(str, listed)))
        assert len(view.by_id) == left


def test_view_is_the_same_object_while_nothing_changes():
    view, present = Instances(), {"a": ServiceInstance("orders", "a", 80, "a")}
    view.observe(0, present)
    before = view.by_id
    view.observe(1, present)
    assert view.by_id is before
