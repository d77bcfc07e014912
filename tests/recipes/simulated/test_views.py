"""Followed znodes and live views: what they read again, and what they show meanwhile."""

import asyncio
import weakref
from functools import partial

import pytest
from kazoo.exceptions import NoAuthError

from tests.recipes.obstacles import allow_only
from zkpy.recipes.shared.children import Followed
from zkpy.recipes.shared.liveview import LiveView, now_ms
from zkpy.recipes.shared.loop import RETRY_S
from zkpy.recipes.shared.wait import TimeUp, Wait
from zkpy.recipes.shared.watches import shared_watch
from zkpy.wire.codes import OpCode


def data_of(key, data, stat):
    return data


class Reader:
    def __init__(self, net, **options):
        self.net, self.wakes = net, 0
        self.nodes = Followed(net.client, self.wake, "/{}".format, data_of, **options)

    def wake(self):
        self.wakes += 1

    def read(self, keys="ab"):
        """Returns the znodes, and the number of requests."""
        self.net.clock.sleep()
        before = len(self.net.seen)
        with Wait(self.net.client) as wait:
            return self.nodes.read(wait, keys), len(self.net.seen) - before


@pytest.fixture
def make_reader(client, net, other):
    other.create("/a", b"1")
    return partial(Reader, net)


def test_znode_is_read_again_only_after_a_change(make_reader, other):
    reader = make_reader()
    other.create("/b", b"2")
    assert reader.read() == ({"a": b"1", "b": b"2"}, 2)
    assert reader.read() == ({"a": b"1", "b": b"2"}, 0)
    other.set("/a", b"3")
    assert reader.read() == ({"a": b"3", "b": b"2"}, 1)
    assert reader.read()[1] == 0
    other.delete("/b")
    assert reader.read() == ({"a": b"3"}, 1) and reader.wakes == 2


def test_change_during_a_read_is_not_lost(make_reader, net, other):
    reader = make_reader()
    other.create("/b", b"2")
    net.before(OpCode.GET_DATA, partial(other.set, "/b", b"3"), skip=2)
    other.create("/c")
    net.before(OpCode.GET_DATA, lambda: net.clock.sleep(0.1), skip=2)
    reader.read("cba")
    assert reader.read("cba") == ({"a": b"1", "b": b"3", "c": b""}, 1)


@pytest.mark.parametrize(("awaits", "requests"), [(False, [2, 1, 1]), (True, [4, 0, 1])])
def test_missing_znode_is_tried_each_time_unless_it_is_awaited(
    awaits, requests, make_reader, other
):
    reader = make_reader(awaits=awaits)
    reads = [reader.read(), reader.read()]
    other.create("/b", b"2")
    reads.append(reader.read())
    assert [count for _, count in reads] == requests
    assert reads[-1][0] == {"a": b"1", "b": b"2"} and reader.wakes == awaits


@pytest.mark.parametrize("awaits", [False, True])
def test_hidden_znode_is_logged_once_and_tried_each_time(awaits, make_reader, other, caplog):
    reader, repair = make_reader(awaits=awaits, skips=(NoAuthError,)), allow_only(other, "/a")
    assert reader.read("a") == reader.read("a") == ({}, 1)
    assert reader.nodes.skipped == {"a"} and len(caplog.messages) == 1
    repair()
    assert reader.read("a") == ({"a": b"1"}, 1) and not reader.nodes.skipped


@pytest.mark.parametrize("how", ["forgotten", "not wanted"])
def test_dropped_znode_wakes_nothing_and_is_read_anew(how, make_reader, clock, other):
    reader = make_reader()
    reader.read("a")
    reader.nodes.forget() if how == "forgotten" else reader.read("")
    other.set("/a", b"2")
    assert reader.read("a") == ({"a": b"2"}, 1) and reader.wakes == 0


def test_watch_keeps_no_path_alive_after_its_end(make_reader, client, clock, other):
    reader = make_reader()
    reader.read("a")
    shared, watch = weakref.ref(shared_watch(client, "/a")), reader.nodes._watches["a"]
    other.delete("/a")
    clock.sleep()
    watch.close()
    assert shared() is None


# --- live views --------------------------------------------------------------------------------


class Model:
    """It keeps the znodes that have gone, and is stale until `accept`.  Its events are texts."""

    def __init__(self):
        self.found, self.shown, self.is_connected, self.due = {}, {}, False, None

    @property
    def is_stale(self):
        return not self.is_connected or self.found != self.shown

    def update(self, found):
        new = sorted(found.keys() - self.shown.keys())
        self.found, self.shown, self.is_connected = found, self.shown | found, True
        return [f"+{name}" for name in new]

    def disconnect(self):
        self.is_connected = False
        return ["disconnected"]

    def accept(self):
        gone, self.shown = sorted(self.shown.keys() - self.found.keys()), self.found
        return [f"-{name}" for name in gone]

    def deadline(self):
        due, self.due = self.due, None
        return due


class View(LiveView):
    def __init__(self, client, clock):
        self.model, self.clock, self.steps, self.events = Model(), clock, [], []
        super().__init__(client, "/view", self.model, name="view", nodes="/view", read=data_of)
        self.add_listener(self.events.append)

    def _step(self, wait):
        self.steps.append(self.clock.time)
        self._deal(partial(self.model.update, self._nodes.read(wait)))
        return self._pause()

    def _show(self):
        return self.model.shown

    def shown(self):
        self.clock.sleep()
        return self._shown


@pytest.fixture
def view(client, clock, other):
    other.create("/view/a", b"1", makepath=True)
    with View(client, clock) as view:
        assert view.stale and view.shown() == {"a": b"1"} and not view.stale
        yield view


def test_changed_child_costs_one_request_and_no_listing(view, net, other):
    del net.seen[:]
    other.set("/view/a", b"2")
    assert view.shown() == {"a": b"2"} and [each.type for each in net.seen] == [OpCode.GET_DATA]
    other.create("/view/b")
    assert view.shown() == {"a": b"2", "b": b""} and view.events == ["+a", "+b"]


def test_view_is_stale_in_an_outage_and_reads_everything_afterwards(view, clock, net, other):
    """kazoo's thread of watches is busy, so only the session reports the break."""
    net.client.handler.callback_queue.is_held = True
    net.cut()
    other.set("/view/a", b"2")
    other.create("/view/b")
    assert view.shown() == {"a": b"1"} and view.stale and view.events == ["+a", "disconnected"]
    clock.sleep_until(2)
    assert view.shown() == {"a": b"2", "b": b""} and not view.stale
    net.client.handler.callback_queue.is_held = False


def test_accept_ends_a_stale_view_and_leaves_the_listeners_to_its_thread(view, other):
    other.delete("/view/a")
    assert view.shown() == {"a": b"1"} and view.stale
    view.accept()
    assert not view.stale and view.events == ["+a"]
    assert view.shown() == {} and view.events == ["+a", "-a"]


def test_stopped_view_keeps_its_znodes_and_no_watch(view, client):
    view.stop()
    assert view.shown() == {"a": b"1"} and view.stale
    assert not any(shared_watch(client, path).watches for path in ("/view", "/view/a"))


def test_restarted_view_is_like_a_new_one_after_its_first_read(view, clock, net, other):
    view.stop()
    other.delete("/view/a")
    other.create("/view/b")
    net.is_silent = True
    view.start()
    assert view.stale
    with pytest.raises(TimeUp):
        view.wait(lambda shown: True, 1)
    net.flow()
    view.wait(lambda shown: True, None)
    assert view.shown() == {"b": b""} and view.events[-2:] == ["+b", "-a"] and not view.stale
    other.delete("/view/b")
    assert view.shown() == {"b": b""} and view.stale


async def test_task_sees_a_restarted_view_only_after_its_first_read(view, clock, net, other):
    view.stop()
    other.set("/view/a", b"2")
    net.is_silent = True
    view.start()
    clock.sleep()
    first = asyncio.ensure_future(anext(aiter(view)))
    await asyncio.sleep(0)
    net.flow()
    clock.sleep()
    assert await first == {"a": b"2"}


def test_wait_ends_when_its_condition_holds(view, clock, other):
    async def condition(shown):
        """Would always count as true."""

    clock.at(2, other.create, "/view/b")
    view.wait(lambda shown: "b" in shown, 5)
    assert clock.time == 2
    with pytest.raises(TypeError, match="cannot be awaited"):
        view.wait(condition, 5)


def test_view_steps_at_the_deadline_of_its_model(view, clock):
    for ms in (1500, -1000):
        view.model.due = now_ms() + ms
        view.accept()
        clock.sleep(5)
    assert view.steps == [0, 0, 1.5, 5, 5]


def test_hidden_child_is_tried_until_it_can_be_read(view, clock, other):
    other.create("/view/b")
    clock.at(2.5 * RETRY_S, allow_only(other, "/view/b"))
    view.stop()
    view.start()
    clock.sleep_until(10)
    assert [each for each in view.steps if each] == [RETRY_S, 2 * RETRY_S, 3 * RETRY_S]
    assert "b" in view.shown()
