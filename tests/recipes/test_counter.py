"""Counter: each addition counts once, whatever answer is lost."""

import contextlib
import gc
import threading

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.recipes.faults import until
from zkpy.recipes.counter import ROUNDS, Counter, TimeUp, UnknownOutcomeError
from zkpy.recipes.shared.once import MOST_SPARES, Once
from zkpy.recipes.shared.wait import Wait
from zkpy.testing.proxy import LIMIT_S, Fault, Link, When


def test_add_returns_the_new_value(connect, root):
    client = connect()
    counter = Counter(client, root, start=5)
    assert counter.value() == 5
    assert [counter.add(2), counter.add(-10)] == [7, -3]
    assert counter.value() == -3


def test_counter_is_shared_with_kazoo(connect, root):
    client = connect()
    theirs = client.Counter(root)
    theirs += 3
    assert Counter(client, root).add(1) == 4
    assert theirs.value == 4


def test_concurrent_additions_all_count(connect, root, spawn):
    def add(counter):
        return [counter.add(1) for _ in range(20)]

    adding = [spawn(add, Counter(connect(), root)) for _ in range(4)]
    found = [number for each in adding for number in each.result(LIMIT_S)]
    assert sorted(found) == list(range(1, 81))


def test_addition_survives_a_cut_at_every_request(when, connect, make_proxy, root):
    client = connect()
    for at in range(1, 9):
        proxy, path = make_proxy(), f"{root}-{at}"
        counter = Counter(connect(proxy.hosts), path)
        fault = proxy.arm(Fault(at, when))
        assert [counter.add(1) for _ in range(3)] == [1, 2, 3]
        fault.wait()
        assert Counter(client, path).value() == 3


def test_expired_session_adds_once_or_not_at_all(when, connect, make_proxy, root):
    """If the outcome is unknown, the call says so."""
    client = connect()
    unknown = 0
    for at in range(1, 9):
        proxy, path = make_proxy(), client.create(f"{root}-{at}")
        counter, sure, unsure = Counter(connect(proxy.hosts), path), 0, 0
        fault = proxy.arm(Fault(at, when, do=Link.expire))
        for _ in range(3):
            try:
                counter.add(1)
                sure += 1
            except UnknownOutcomeError:
                unsure += 1
        fault.wait()
        assert sure <= Counter(client, path).value() <= sure + unsure
        unknown += unsure
    # Three of these requests are additions.
    assert unknown == 3


def test_unsent_writes_are_repeated_in_the_next_session(connect, proxy, root, spawn):
    client = connect(proxy.hosts)
    once, filled, is_cut_off = Once(client, root), [], threading.Event()

    def fill(multi):
        if not filled:
            proxy.refuse()
            proxy.expire()
            until(lambda: not client.connected)
            is_cut_off.set()
        filled.append(multi)
        multi.create(f"{root}/new")

    def commit():
        with Wait(client) as wait:
            return once.commit(wait, fill)

    committed = spawn(commit)
    assert is_cut_off.wait(LIMIT_S)
    until(lambda: client._queue)
    proxy.admit()
    assert committed.result(LIMIT_S) == [f"{root}/new"]
    assert len(filled) == 2


def test_only_whole_numbers_are_added(connect, root):
    """Other clients could not read another value."""
    counter = Counter(connect(), root)
    with pytest.raises(TypeError, match="whole"):
        counter.add(0.5)
    assert counter.add(1) == 1


def test_znode_without_a_number_is_named(connect, root):
    client = connect()
    client.create(root, b"1.5")
    for ask in (Counter(client, root).value, lambda: Counter(client, root).add(1)):
        with pytest.raises(ValueError, match=f"{root} holds b'1.5', not a whole number"):
            ask()


def test_close_removes_the_znode(connect, root):
    client = connect()
    counter = Counter(client, root)
    counter.close()
    assert counter.add(1) == 1
    counter.close()
    until(lambda: client.get_children(root) == [])
    assert counter.add(1) == 2


def test_kazoos_counter_counts_twice(connect, proxy, root):
    """The reason why this package has its own counter."""
    counter = connect(proxy.hosts).Counter(root)
    counter += 1
    proxy.arm(Fault(2, When.AFTER))
    counter += 1
    assert retried(lambda: counter.value) == 3


def retried(call):
    while True:
        try:
            return call()
        except ConnectionLoss:
            continue


def test_objects_that_are_garbage_leave_few_znodes(connect, root):
    client = connect()
    for number in range(1, 31):
        assert Counter(client, f"{root}/same").add(1) == number
    assert len(client.get_children(f"{root}/same")) <= MOST_SPARES
    for number in range(30):
        Counter(client, f"{root}/{number}").add(1)
    gc.collect()
    Counter(client, f"{root}/same").add(1)
    assert sum(len(client.get_children(f"{root}/{each}")) for each in range(30)) <= MOST_SPARES + 2


def test_slow_client_gets_its_turn(connect, proxy, root):
    """Another client adds before each of its requests, unless that client has to stand in line."""
    fast, slow = Counter(connect(), root), Counter(connect(proxy.hosts), root)
    wins = [fast.add(1)]

    def overtake(link):
        proxy.arm(Fault(1, do=overtake, cut=False))
        with contextlib.suppress(TimeUp):
            wins.append(fast.add(1, timeout=0))

    proxy.arm(Fault(1, do=overtake, cut=False))
    assert slow.add(1000, timeout=LIMIT_S) > 1000
    assert fast.value() % 1000 >= ROUNDS
    assert fast.add(1, timeout=LIMIT_S) == 1001 + len(wins)


def test_dead_client_in_line_is_removed(client, root, monkeypatch):
    monkeypatch.setattr("zkpy.recipes.counter.TURN_S", 0.05)
    dead = client.create(f"{root}/turn-dead-", ephemeral=True, sequence=True, makepath=True)
    assert Counter(client, root).add(1, timeout=LIMIT_S) == 1
    assert client.exists(dead) is None
