"""Mistakes of programs: they end in an error or a warning, not in a call that waits for ever."""

import multiprocessing
import threading

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionClosedError, NoAuthError
from kazoo.security import make_acl

from tests.recipes.config.settings import Settings
from tests.recipes.faults import until
from zkpy.recipes.barriers import Barrier
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, Freshness
from zkpy.recipes.counter import Counter
from zkpy.recipes.election import Election
from zkpy.recipes.kafka import Controller, create_topic
from zkpy.recipes.kafka.znodes import Znodes
from zkpy.recipes.locks import HoldState, Lock, LockSuspendedError
from zkpy.recipes.membership import ClusterMember, ClusterObserver
from zkpy.recipes.queue import Queue
from zkpy.recipes.shared.wait import TimeUp
from zkpy.recipes.tasks import TaskBoard, TaskWorker
from zkpy.testing.proxy import LIMIT_S


def outcome(call):
    try:
        return call()
    except Exception as why:
        return type(why)


def in_fork(calls):
    """What each call does in a process that is forked now."""
    fork = multiprocessing.get_context("fork")
    ours, theirs = fork.Pipe()
    child = fork.Process(
        target=lambda: theirs.send({name: outcome(call) for name, call in calls.items()})
    )
    child.start()
    try:
        assert ours.poll(LIMIT_S), "a call waits for ever"
        return ours.recv()
    finally:
        child.kill()
        child.join()


def test_a_forked_process_cannot_use_its_parents_client(client, root, caplog):
    ConfigPublisher(client, f"{root}/config", Settings).publish(Settings())
    held = Lock(client, f"{root}/held")
    guard = held.__enter__()
    with ConfigSubscriber(client, f"{root}/config", Settings) as config:
        config.wait(freshness=Freshness.CURRENT, timeout=LIMIT_S)
        refused = {
            "lock": Lock(client, f"{root}/free").acquire,
            "put": lambda: Queue(client, f"{root}/queue").put(b"a"),
            "start": ClusterObserver(client, f"{root}/cluster").start,
            "wait": lambda: config.wait(revision=2),
            "topic": lambda: create_topic(Znodes(client), "orders", partitions=1, copies=1),
            "controller": lambda: Controller(client, 1).step(),
        }
        known = {
            "guard": lambda: guard.create(f"{root}/late"),
            "state": lambda: guard.state,
            "held": lambda: held.held,
            "freshness": lambda: config.freshness,
            "release": held.release,
            "value": lambda: config.value,
            "warnings": lambda: caplog.text.count(f"config {root}/config shows old data for ever"),
        }
        assert in_fork({**refused, **known}) == {
            **dict.fromkeys(refused, ConnectionClosedError),
            "guard": LockSuspendedError,
            "state": HoldState.SUSPENDED,
            "held": False,
            "freshness": Freshness.STALE,
            "release": None,
            "value": Settings(),
            "warnings": 1,
        }
        assert config.freshness is Freshness.CURRENT
    guard.create(f"{root}/still-held")
    held.release()


def test_a_client_that_gives_up_ends_calls(make_proxy, spawn):
    proxy = make_proxy()
    proxy.refuse()
    client = KazooClient(proxy.hosts, connection_retry={"max_tries": 3, "delay": 0.05})
    client.start_async()
    waited = spawn(Lock(client, "/lock").acquire)
    assert isinstance(waited.exception(LIMIT_S), ConnectionClosedError)
    client.stop()
    client.close()


def test_calls_wait_for_the_first_connection_of_a_client(connect, proxy, root, spawn):
    proxy.refuse()
    client = KazooClient(proxy.hosts, connection_retry={"max_tries": -1, "delay": 0.01})
    client.start_async()
    waited = spawn(Counter(client, root).add, 1)
    proxy.admit()
    assert waited.result(LIMIT_S) == 1
    client.stop()
    client.close()


def test_a_listener_of_the_connection_cannot_wait_for_an_answer(connect, proxy, root):
    client = connect(proxy.hosts)
    outcomes = []

    def listen(state):
        if state == "CONNECTED":
            outcomes.append(outcome(lambda: Counter(client, root).add(1)))

    client.add_listener(listen)
    proxy.cut()
    until(lambda: outcomes == [RuntimeError])
    assert Counter(client, root).add(1) == 1


def test_a_watch_cannot_wait_for_another_watch(client, root):
    Barrier(client, f"{root}/barrier").put()
    outcomes = []
    client.exists(
        f"{root}/first",
        watch=lambda event: outcomes.append(outcome(Barrier(client, f"{root}/barrier").wait)),
    )
    client.exists(f"{root}/second", watch=lambda event: outcomes.append("fired"))
    client.create(f"{root}/first", makepath=True)
    client.create(f"{root}/second")
    until(lambda: outcomes == [RuntimeError, "fired"])


def test_a_call_that_waits_for_a_start_is_logged(client, root, spawn, caplog):
    ConfigPublisher(client, root, Settings).publish(Settings())
    config = ConfigSubscriber(client, root, Settings)
    waited = spawn(config.wait)
    until(lambda: f"config {root}: a call waits, but it was not started yet" in caplog.messages)
    config.start()
    assert waited.result(LIMIT_S).value == Settings()
    config.stop()


def test_a_lasting_error_is_logged_once_and_told_to_callers(client, root, caplog, monkeypatch):
    monkeypatch.setattr("zkpy.recipes.shared.loop.RETRY_S", 0.01)
    client.create(root, acl=[make_acl("world", "anyone", read=True)])
    member = ClusterMember(client, root, "m")
    looks = []
    monkeypatch.setattr(client, "create_async", counted(client.create_async, looks))
    with pytest.raises(TimeUp):
        member.join(0)
    until(lambda: len(looks) > 5)
    with pytest.raises(TimeUp, match="member m") as caught:
        member.wait(0.01)
    assert isinstance(caught.value.__cause__, NoAuthError)
    assert caplog.text.count("member m failed") == 1
    member.leave()


def counted(call, calls):
    def count(*arguments, **options):
        calls.append(1)
        return call(*arguments, **options)

    return count


def leave(*ignored):
    """What `main()` of many command-line programs does."""
    raise SystemExit(1)


def test_a_coroutine_function_cannot_lead(client, root):
    async def lead(leadership):
        """Would run after the term."""

    with pytest.raises(TypeError, match="lead is a coroutine function"):
        Election(client, root).run(lead)


def test_sys_exit_in_the_work_of_a_task_is_a_failure(client, root):
    worker = TaskWorker(client, root, "w", leave, attempts=1)
    worker.start()
    board = TaskBoard(client, root)
    assert not board.take(board.submit("job"), timeout=LIMIT_S).ok
    assert worker.stop(LIMIT_S)


def test_sys_exit_in_a_listener_does_not_end_a_subscriber(client, root):
    publisher = ConfigPublisher(client, root, Settings)
    told = threading.Event()
    with ConfigSubscriber(client, root, Settings) as config:
        config.add_listener(leave)
        config.add_listener(lambda new: told.set())
        publisher.publish(Settings())
        assert told.wait(LIMIT_S)
        publisher.publish(Settings(rate=2))
        assert config.wait(revision=2, timeout=LIMIT_S).value.rate == 2
