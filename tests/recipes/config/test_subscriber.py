"""Subscribers: the revisions that they show, keep and refuse, through outages and restarts."""

import contextlib
import shutil
import threading
from unittest.mock import Mock

import pytest
from kazoo.exceptions import CancelledError

from tests.recipes.config.settings import Mode, Settings
from tests.recipes.faults import until
from tests.recipes.servers import make_server
from zkpy.recipes.config import (
    ConfigPublisher,
    ConfigSubscriber,
    Freshness,
    InvalidConfigError,
    NotPublishedError,
    TimeUp,
)
from zkpy.testing.proxy import LIMIT_S, Fault, Link


@pytest.fixture
def publisher(client, root):
    return ConfigPublisher(client, root, Settings)


@contextlib.contextmanager
def subscribed(client, root, **options):
    with ConfigSubscriber(client, root, Settings, **options) as subscriber:
        yield subscriber


def current(subscriber, revision):
    return subscriber.wait(revision=revision, freshness=Freshness.CURRENT, timeout=LIMIT_S).value


def test_subscriber_follows_each_revision(client, root, publisher):
    with subscribed(client, root) as subscriber:
        publisher.publish(Settings.pair(1))
        assert current(subscriber, 1) == Settings.pair(1)
        publisher.publish(Settings.pair(2))
        assert current(subscriber, 2) == Settings.pair(2)
    assert subscriber.freshness is Freshness.STALE
    assert subscriber.value == Settings.pair(2)


def test_subscriber_follows_the_json_of_another_tool(connect, proxy, client, root, tmp_path):
    options = {"plain": True, "file": tmp_path / "copy.json"}
    with subscribed(client, root, **options) as subscriber:
        client.create(root, b'{"left": 1}')
        assert current(subscriber, 1) == Settings(left=1)
        client.set(root, b'{"left": "many"}')
        until(lambda: subscriber.refused)
        assert subscriber.value == Settings(left=1)
        client.set(root, b'{"left": 3, "unknown": "%b"}' % (b"x" * 600_000))
        assert current(subscriber, 3) == Settings(left=3)
    away = connect(proxy.hosts)
    proxy.refuse()
    proxy.cut()
    with subscribed(away, root, **options) as subscriber:
        assert (subscriber.revision, subscriber.value) == (3, Settings(left=3))


def test_subscriber_without_a_configuration_has_no_value(client, root):
    with subscribed(client, root) as subscriber:
        assert subscriber.freshness is Freshness.EMPTY
        assert subscriber.revision == 0
        with pytest.raises(NotPublishedError):
            _ = subscriber.value
        with pytest.raises(TimeUp):
            subscriber.wait(timeout=0.01)


def test_wait_read_returns_without_a_configuration(client, root):
    subscriber = ConfigSubscriber(client, root, Settings)
    with subscriber:
        subscriber.wait_read(LIMIT_S)
        assert subscriber.was_read
        assert subscriber.freshness is Freshness.EMPTY
        assert client._data_watchers.keys() == {root}
    # No watch is left that could call this object.
    assert [watch.watches for watch in client._data_watchers[root]] == [{}]


def test_listeners_get_each_revision(client, root, publisher):
    seen = []
    publisher.publish(Settings.pair(1))

    def fail(new):
        raise ValueError("a listener's own trouble")

    with subscribed(client, root) as subscriber:
        current(subscriber, 1)
        subscriber.add_listener(fail)
        subscriber.add_listener(lambda new: seen.append(new.revision))
        assert seen == [1]
        publisher.publish(Settings.pair(2))
        current(subscriber, 2)
        until(lambda: seen == [1, 2])


def test_listener_may_use_the_client(client, root, publisher):
    done = threading.Event()

    def answer(new):
        client.create(f"{root}-applied", str(new.revision).encode())
        done.set()

    with subscribed(client, root) as subscriber:
        subscriber.add_listener(answer)
        publisher.publish(Settings.pair(1))
        assert done.wait(LIMIT_S)
    assert client.get(f"{root}-applied")[0] == b"1"


# --- refused ----------------------------------------------------------------------------------


def refuse_odd(new):
    if new.left % 2:
        raise ValueError("odd")


def test_blocking_listener_does_not_block_wait(client, root, publisher):
    inside, go_on = threading.Event(), threading.Event()

    def block(new):
        inside.set()
        assert go_on.wait(LIMIT_S)

    with subscribed(client, root) as subscriber:
        subscriber.add_listener(block)
        publisher.publish(Settings.pair(1))
        assert inside.wait(LIMIT_S)
        assert subscriber.wait(timeout=LIMIT_S).value == Settings.pair(1)
        with pytest.raises(TimeUp):
            subscriber.wait(revision=2, timeout=0.01)
        subscriber.reconsider()
        subscriber.remove_listener(block)
        go_on.set()


def test_a_restarted_subscriber_waits_for_the_server(connect, proxy, client, root):
    publisher = ConfigPublisher(client, root, Settings)
    publisher.publish(Settings(rate=1))
    with ConfigSubscriber(connect(proxy.hosts), root, Settings) as subscriber:
        subscriber.wait(timeout=LIMIT_S)
        with pytest.raises(RuntimeError, match="runs already"):
            subscriber.start()
    publisher.publish(Settings(rate=2))
    proxy.refuse()
    proxy.cut()
    with subscriber:
        assert (subscriber.value.rate, subscriber.freshness) == (1, Freshness.STALE)
        with pytest.raises(TimeUp):
            subscriber.wait(timeout=0)
        proxy.admit()
        assert subscriber.wait(timeout=LIMIT_S).value.rate == 2


def test_stop_ends_a_wait(client, root, spawn):
    subscriber = ConfigSubscriber(client, root, Settings)
    waited = spawn(subscriber.wait)
    subscriber.start()
    subscriber.stop()
    assert isinstance(waited.exception(LIMIT_S), CancelledError)
    with pytest.raises(CancelledError):
        subscriber.wait()


def test_refused_revision_changes_nothing(client, root, publisher):
    publisher.publish(Settings.pair(2))
    with subscribed(client, root, accept=refuse_odd) as subscriber:
        current(subscriber, 1)
        publisher.publish(Settings.pair(3))
        until(lambda: subscriber.refused)
        assert subscriber.refused.problem == "odd"
        until(lambda: subscriber.freshness is Freshness.STALE)
        assert subscriber.value == Settings.pair(2)
        publisher.rollback(1)
        assert current(subscriber, 3) == Settings.pair(2)
        assert subscriber.refused is None


@pytest.mark.parametrize("data", [None, b"", b"by hand", b'{"format":1}'])
def test_data_of_another_program_change_nothing(client, root, publisher, data):
    publisher.publish(Settings.pair(1))
    with subscribed(client, root) as subscriber:
        current(subscriber, 1)
        client.set(root, data)
        until(lambda: subscriber.refused)
        assert subscriber.value == Settings.pair(1)
        publisher.publish(Settings.pair(2))
        assert current(subscriber, 3) == Settings.pair(2)


def test_a_restarted_subscriber_finds_its_value_in_the_history(client, root, publisher):
    publisher.publish(Settings.pair(2))
    with subscribed(client, root) as subscriber:
        current(subscriber, 1)
        client.set(root, b"by hand")
        until(lambda: subscriber.refused)
    with subscriber:
        assert subscriber.wait(timeout=LIMIT_S).value == Settings.pair(2)
        assert subscriber.refused and subscriber.freshness is Freshness.STALE


def test_reconsider_checks_a_refused_revision_again(client, root, publisher, monkeypatch):
    monkeypatch.setattr(ConfigSubscriber, "_next_pause", lambda _: None)
    doors = threading.Event()

    def accept(new):
        if not doors.is_set():
            raise ConnectionError("the database is away")

    publisher.publish(Settings.pair(1))
    with subscribed(client, root, accept=accept) as subscriber:
        until(lambda: subscriber.refused)
        doors.set()
        subscriber.reconsider()
        assert current(subscriber, 1) == Settings.pair(1)


@pytest.fixture
def flaky(monkeypatch):
    """An `accept` that fails three times."""
    monkeypatch.setattr("zkpy.recipes.config.subscriber._FIRST_PAUSE_S", 0.01)
    return Mock(side_effect=[ConnectionError("the database is away")] * 3 + [None])


@pytest.mark.parametrize("lefts", [(1, 2), (1, 2, "x")])
def test_a_failure_of_accept_does_not_lead_to_older_values(client, root, flaky, lefts):
    for left in lefts:
        ConfigPublisher(client, root, dict).publish({"left": left})
    with subscribed(client, root, accept=flaky) as subscriber:
        assert subscriber.wait(timeout=LIMIT_S).revision == 2
    assert [call.args[0].left for call in flaky.call_args_list] == [2] * 4


def test_the_copy_is_tried_again_without_a_server(client, root, publisher, flaky, tmp_path):
    publisher.publish(Settings.pair(1))
    with subscribed(client, root, file=tmp_path / "copy") as first:
        current(first, 1)
    client.stop()
    with subscribed(client, root, file=tmp_path / "copy", accept=flaky) as second:
        until(lambda: second.revision == 1)
    client.start(LIMIT_S)


def test_the_pauses_grow_up_to_a_limit(client, root):
    subscriber = ConfigSubscriber(client, root, dict)
    assert [subscriber._next_pause() for _ in range(7)] == [1, 2, 4, 8, 16, 30, 30]


def test_a_new_subscriber_skips_what_was_rolled_back(client, root):
    publisher = ConfigPublisher(client, root, dict)
    for left in (1, "x", 3):
        publisher.publish({"left": left})
    publisher.rollback(2, note="3 was harmful")
    with subscribed(client, root) as subscriber:
        assert subscriber.wait(timeout=LIMIT_S).revision == 1


def test_deleted_and_republished_configuration_is_adopted(client, root, publisher):
    publisher.publish(Settings.pair(1))
    publisher.publish(Settings.pair(2))
    with subscribed(client, root) as subscriber:
        current(subscriber, 2)
        client.delete(root, recursive=True)
        until(lambda: subscriber.freshness is Freshness.STALE)
        assert subscriber.value == Settings.pair(2)
        publisher.publish(Settings.pair(5))
        until(lambda: subscriber.revision == 1)
        assert current(subscriber, 1) == Settings.pair(5)


# --- outages and restarts ------------------------------------------------------------------------


def test_last_value_stays_during_an_outage(connect, proxy, root, publisher):
    publisher.publish(Settings.pair(1))
    with subscribed(connect(proxy.hosts), root) as subscriber:
        current(subscriber, 1)
        proxy.refuse()
        proxy.cut()
        subscriber.wait(freshness=Freshness.STALE, timeout=LIMIT_S)
        publisher.publish(Settings.pair(2))
        assert subscriber.value == Settings.pair(1)
        proxy.admit()
        assert current(subscriber, 2) == Settings.pair(2)


def test_subscriber_continues_after_an_expired_session(connect, proxy, root, publisher):
    publisher.publish(Settings.pair(1))
    with subscribed(connect(proxy.hosts), root) as subscriber:
        current(subscriber, 1)
        proxy.expire()
        publisher.publish(Settings.pair(2))
        assert current(subscriber, 2) == Settings.pair(2)


def test_copy_survives_a_restart_without_a_server(connect, proxy, root, publisher, tmp_path):
    file = tmp_path / "copy.json"
    client = connect(proxy.hosts)
    publisher.publish(Settings.pair(1))
    with subscribed(client, root, file=file) as first:
        current(first, 1)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    publisher.publish(Settings.pair(2))
    with subscribed(client, root, file=file) as second:
        assert second.freshness is Freshness.STALE
        assert second.value == Settings.pair(1)
        proxy.admit()
        assert current(second, 2) == Settings.pair(2)
    with subscribed(client, root, file=file) as third:
        assert third.revision == 2


def test_copy_that_accept_refuses_is_not_used(client, root, publisher, tmp_path):
    file = tmp_path / "copy.json"
    publisher.publish(Settings.pair(1))
    with subscribed(client, root, file=file) as first:
        current(first, 1)
    with subscribed(client, root, file=file, accept=refuse_odd) as second:
        until(lambda: second.refused)
        assert second.freshness is Freshness.EMPTY


def test_unwritable_file_does_not_hold_back_a_revision(client, root, publisher, tmp_path):
    missing = tmp_path / "not there" / "copy.json"
    with subscribed(client, root, file=missing) as subscriber:
        publisher.publish(Settings.pair(1))
        assert current(subscriber, 1) == Settings.pair(1)
        assert str(missing) in str(subscriber.store_problem)
        missing.parent.mkdir()
        publisher.publish(Settings.pair(2))
        current(subscriber, 2)
        assert subscriber.store_problem is None
    assert missing.exists()


def test_text_that_no_file_can_hold_does_not_hold_back_a_revision(
    client, root, publisher, tmp_path
):
    """Publishers in other languages may write half of a surrogate pair."""
    publisher.publish(Settings(labels={"a": "half"}))
    data = client.get(root)[0].replace(b'"revision":1', b'"revision":2')
    with subscribed(client, root, file=str(tmp_path / "copy.json")) as subscriber:
        current(subscriber, 1)
        client.set(root, data.replace(b"half", rb"\ud83d"))
        assert current(subscriber, 2).labels == {"a": "\ud83d"}
        assert "cannot be written" in str(subscriber.store_problem)


def test_subscriber_continues_after_a_restart_of_the_server(server, connect, proxy, root):
    client = connect(proxy.hosts)
    publisher = ConfigPublisher(client, root, Settings)
    publisher.publish(Settings.pair(1))
    with subscribed(client, root) as subscriber:
        current(subscriber, 1)
        with proxy.doors_shut():
            server.restart()
        publisher.publish(Settings.pair(2))
        assert current(subscriber, 2) == Settings.pair(2)


def test_subscribers_follow_a_restore_that_repeats_revisions(request, connect, tmp_path):
    data, backup, file = tmp_path / "data-0", tmp_path / "backup", tmp_path / "copy.json"

    def while_stopped(change):
        client.stop()
        own.stop()
        change()
        own.start()
        client.start(LIMIT_S)

    def restore():
        shutil.rmtree(data)
        backup.rename(data)

    with make_server(request.config.getoption("server"), tmp_path) as own:
        client = connect(own.hosts)
        publisher = ConfigPublisher(client, "/config", Settings)
        publisher.publish(Settings.pair(1))
        while_stopped(lambda: shutil.copytree(data, backup))
        publisher.publish(Settings.pair(2))
        with subscribed(client, "/config", file=file) as earlier:
            current(earlier, 2)
        with subscribed(client, "/config") as running:
            current(running, 2)
            while_stopped(restore)
            assert current(running, 1) == Settings.pair(1)
            assert publisher.publish(Settings.pair(7)) == 2
            assert current(running, 2) == Settings.pair(7)
        with subscribed(client, "/config", file=file) as later:
            assert current(later, 2) == Settings.pair(7)


def test_stop_cancels_a_pending_request(connect, proxy, root, publisher):
    publisher.publish(Settings(mode=Mode.FAST))
    client = connect(proxy.hosts)
    fault = proxy.arm(Fault(at=2, do=Link.stall, cut=False))
    with subscribed(client, root) as subscriber:
        fault.wait()
    assert subscriber.freshness is Freshness.EMPTY
    proxy.flow()


def test_publisher_check_refuses_a_bad_value(root, client):
    publisher = ConfigPublisher(client, root, Settings, check=refuse_odd)
    with subscribed(client, root) as subscriber:
        with pytest.raises(InvalidConfigError, match="odd"):
            publisher.publish(Settings.pair(1))
        publisher.publish(Settings.pair(2))
        assert current(subscriber, 1) == Settings.pair(2)
