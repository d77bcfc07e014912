"""Barrier and DoubleBarrier, also with a fault at every request of one member."""

import itertools
import threading
from collections.abc import Callable

import pytest
from kazoo.security import make_acl

from tests.recipes.faults import until
from zkpy.recipes.barriers import Barrier, DoubleBarrier, find_namesakes
from zkpy.testing.proxy import LIMIT_S, Fault, Link

Do = Callable[[Link], None] | None


def test_barrier_blocks_until_it_is_lifted(connect, root, spawn):
    barrier, other = Barrier(connect(), root), Barrier(connect(), root)
    assert other.wait(LIMIT_S)
    barrier.put()
    barrier.put()
    assert not other.wait(0.05)
    waited = spawn(other.wait)
    barrier.lift()
    assert waited.result(LIMIT_S)
    barrier.lift()


def test_barrier_survives_a_fault_at_every_request(fault_at, connect, make_proxy, root, spawn):
    client = connect()
    for at in (1, 2, 3):
        proxy, path = make_proxy(), f"{root}-{at}"
        Barrier(client, path).put()
        fault = proxy.arm(fault_at(at))
        waited = spawn(Barrier(connect(proxy.hosts), path).wait)
        if at == 3:
            proxy.wait_until(lambda seen: len(seen) == 2)
            proxy.cut()
        fault.wait()
        Barrier(client, path).lift()
        assert waited.result(LIMIT_S)


def test_barrier_asks_a_server_that_lags_behind_to_catch_up(make_proxy, connect, root):
    proxy = make_proxy()
    assert Barrier(connect(proxy.hosts), root).wait(LIMIT_S)
    assert [seen.operation for seen in proxy.seen] == ["sync", "get"]


@pytest.mark.parametrize("identifiers", ["abcd", "aaab"])
def test_double_barrier_can_be_used_again(identifiers, connect, root, spawn):
    client, inside = connect(), []

    def take_part(barrier):
        for number in range(3):
            assert barrier.enter()
            inside.append(number)
            assert barrier.leave()

    members = [DoubleBarrier(connect(), root, 4, each) for each in identifiers]
    for each in [spawn(take_part, member) for member in members]:
        each.result(LIMIT_S)
    assert inside == sorted(inside)
    assert client.get_children(root) == []


def test_enter_fails_if_members_are_missing(connect, root):
    client = connect()
    barrier = DoubleBarrier(client, root, 2)
    # The member may or may not create its znode in that time.
    client.ensure_path(root)
    assert not barrier.enter(0.05)
    assert client.get_children(root) == []
    with pytest.raises(ValueError, match="at least one"):
        DoubleBarrier(client, root, 0)


def test_leave_fails_if_members_stay(connect, root, spawn):
    one, two = DoubleBarrier(connect(), root, 2), DoubleBarrier(connect(), root, 2)
    entered = spawn(one.enter)
    assert two.enter(LIMIT_S)
    assert entered.result(LIMIT_S)
    assert not one.leave(0.05)
    assert two.leave(LIMIT_S)


def test_entering_survives_a_fault_at_every_request(fault_at, connect, make_proxy, root, spawn):
    """The victim waits for the other member; in the end both enter, and both leave."""
    other = connect()
    for at in range(1, 7):
        proxy, path = make_proxy(), f"{root}-{at}"
        other.ensure_path(path)
        fault = proxy.arm(fault_at(at))
        victim = spawn(enter_and_leave, connect(proxy.hosts), path)
        fault.wait()
        until(lambda: len(other.get_children(path)) == 1)  # noqa: B023
        assert enter_and_leave(other, path)
        assert victim.result(LIMIT_S)
        assert other.get_children(path) == []


def enter_and_leave(client, path):
    barrier = DoubleBarrier(client, path, 2)
    return barrier.enter(LIMIT_S) and barrier.leave(LIMIT_S)


def test_leaving_survives_a_fault_at_every_request(when, connect, make_proxy, root, spawn):
    other = connect()
    for at in range(1, 4):
        proxy, path = make_proxy(), f"{root}-{at}"
        one = DoubleBarrier(connect(proxy.hosts), path, 2)
        two = DoubleBarrier(other, path, 2)
        entered = spawn(one.enter)
        assert two.enter(LIMIT_S)
        assert entered.result(LIMIT_S)
        proxy.arm(Fault(at, when))
        left = spawn(one.leave)
        assert two.leave(LIMIT_S)
        assert left.result(LIMIT_S)
        until(lambda: other.get_children(path) == [])  # noqa: B023


def test_waiting_member_survives_a_broken_connection(connect, proxy, root, spawn):
    """kazoo's waits for ever: the watch was lost with the connection, and the number was completed
    then."""
    victim = spawn(DoubleBarrier(connect(proxy.hosts), root, 2).enter)
    other = connect()
    until(lambda: other.exists(root) and len(other.get_children(root)) == 1)
    proxy.wait_until(lambda seen: sum(each.operation == "get_children" for each in seen))
    proxy.refuse()
    proxy.cut()
    assert DoubleBarrier(other, root, 2).enter(LIMIT_S)
    proxy.admit()
    assert victim.result(LIMIT_S)


def test_leftovers_of_a_crash_admit_no_member(connect, root, spawn):
    client, other = connect(), connect()
    assert DoubleBarrier(client, root, 1).enter(LIMIT_S)
    client.stop()
    assert other.get_children(root) == ["ready"]
    assert not DoubleBarrier(other, root, 2).enter(0.05)
    entered = spawn(DoubleBarrier(other, root, 2).enter)
    assert DoubleBarrier(connect(), root, 2).enter(LIMIT_S)
    assert entered.result(LIMIT_S)


def test_new_member_waits_for_the_end_of_the_round(connect, root, spawn):
    """One of two members has crashed, and comes again."""
    crashed, other = connect(), connect()
    entered = spawn(DoubleBarrier(crashed, root, 2).enter)
    stays = DoubleBarrier(other, root, 2)
    assert stays.enter(LIMIT_S)
    assert entered.result(LIMIT_S)
    crashed.stop()
    again = DoubleBarrier(connect(), root, 2)
    assert not again.enter(0.05)
    entered = spawn(again.enter)
    assert stays.leave(LIMIT_S)
    assert stays.enter(LIMIT_S)
    assert entered.result(LIMIT_S)


def test_timeouts_hold_without_a_connection(connect, proxy, root):
    client, other = connect(proxy.hosts), connect()
    inside, waits = DoubleBarrier(client, f"{root}/1", 1), DoubleBarrier(client, f"{root}/2", 2)
    assert inside.enter(LIMIT_S)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    assert not waits.enter(0.01)
    assert not inside.leave(0.01)
    proxy.admit()
    until(lambda: other.get_children(f"{root}/1") in ([], ["ready"]))


def test_member_that_did_not_enter_can_leave(connect, root):
    client = connect()
    client.ensure_path(root)
    assert DoubleBarrier(client, root, 2).leave(LIMIT_S)
    assert client.exists(root)


def test_member_without_a_znode_creates_it_with_the_next_connection(connect, proxy, root, spawn):
    """It has seen the end of the last round. kazoo keeps its requests without a connection, and
    sends them with the next one. Without a znode, it would wait for a number that does not include
    itself."""
    client, other = connect(proxy.hosts), connect()
    barrier = DoubleBarrier(client, root, 2)
    create, tried = barrier._node.create, threading.Event()

    def create_cut_off(wait):
        barrier._node.create = create
        proxy.refuse()
        proxy.cut()
        until(lambda: not client.connected)
        try:
            create(wait)
        finally:
            proxy.admit()
            tried.set()

    barrier._node.create = create_cut_off
    entered = spawn(barrier.enter)
    assert tried.wait(LIMIT_S)
    assert DoubleBarrier(other, root, 2).enter(LIMIT_S)
    assert entered.result(LIMIT_S)


def test_waiting_client_does_not_miss_a_short_release(connect, proxy, root, spawn):
    barrier = Barrier(connect(), root)
    barrier.put()
    waited = spawn(Barrier(connect(proxy.hosts), root).wait)
    until(lambda: proxy.answered == 2)
    proxy.stall()
    barrier.lift()
    barrier.put()
    proxy.flow()
    assert waited.result(LIMIT_S)


def test_restarted_member_counts_once(connect, root, spawn):
    client = connect()
    client.create(f"{root}/killed", b"a", ephemeral=True, makepath=True)
    assert not DoubleBarrier(connect(), root, 2, "a").enter(0)
    entered = spawn(DoubleBarrier(connect(), root, 3, "a").enter)
    until(lambda: len(client.get_children(root)) == 2)
    assert not DoubleBarrier(client, root, 3, "b").enter(0)
    client.create(f"{root}/third", b"c", ephemeral=True)
    assert DoubleBarrier(client, root, 3, "b").enter(LIMIT_S)
    assert entered.result(LIMIT_S)


def test_member_that_has_answered_and_is_killed_counts_once(connect, proxy, root, spawn):
    """All members have one identifier.  A silent network stands for the kill."""
    client, killed = connect(), connect(proxy.hosts)

    def versions():
        return sorted(client.exists(f"{root}/{each}").version for each in client.get_children(root))

    def enter(client):
        return spawn(DoubleBarrier(client, root, 3, "a").enter)

    client.create(f"{root}/first-killed", b"a", ephemeral=True, makepath=True)
    enter(killed)
    until(lambda: len(versions()) == 2)
    entered = [enter(client)]
    until(lambda: versions() == [0, 1, 2])
    proxy.stall()
    entered.append(enter(client))
    until(lambda: versions() == [0, 1, 2, 3])
    assert not client.exists(f"{root}/ready")
    entered.append(enter(client))
    assert [each.result(LIMIT_S) for each in entered] == [True] * 3
    proxy.flow()


def test_waiting_member_whose_znode_is_deleted_joins_again(client, root, spawn):
    entered = spawn(DoubleBarrier(client, root, 2).enter)
    (name,) = until(lambda: client.exists(root) and client.get_children(root))
    client.delete(f"{root}/{name}")
    assert DoubleBarrier(client, root, 2).enter(LIMIT_S) and entered.result(LIMIT_S)


def before_the_next_multi(proxy, act):
    """Call `act` when the proxy's client sends a transaction, before the server gets it."""

    def look(link):
        if proxy.seen[-1].operation == "multi":
            act()
        else:
            proxy.arm(Fault(1, do=look, cut=False))

    proxy.arm(Fault(1, do=look, cut=False))


def test_round_does_not_begin_with_a_member_that_has_just_withdrawn(connect, proxy, root):
    other = connect()
    other.create(f"{root}/other", ephemeral=True, makepath=True)
    before_the_next_multi(proxy, lambda: other.delete(f"{root}/other"))
    assert not DoubleBarrier(connect(proxy.hosts), root, 2).enter(0)
    assert other.get_children(root) == []


def test_member_does_not_withdraw_from_a_round_that_has_just_begun(
    connect, proxy, root, monkeypatch
):
    monkeypatch.setattr("zkpy.recipes.barriers.TRY_S", LIMIT_S)
    other, entered = DoubleBarrier(connect(), root, 2), []
    before_the_next_multi(proxy, lambda: entered.append(other.enter(LIMIT_S)))
    assert DoubleBarrier(connect(proxy.hosts), root, 2).enter(0)
    assert entered == [True]
    assert not other.leave(0)


def test_member_that_just_misses_a_round_waits_for_the_next(connect, proxy, root, spawn):
    inside, client = DoubleBarrier(connect(), root, 1), connect(proxy.hosts)
    client.create(root)
    # After the sync and the look at `ready`.
    proxy.arm(Fault(3, do=lambda link: inside.enter(LIMIT_S), cut=False))
    late = DoubleBarrier(client, root, 1)
    assert not late.enter(0)
    entered = spawn(late.enter)
    assert inside.leave(LIMIT_S)
    assert entered.result(LIMIT_S)


def test_slow_leaver_does_not_end_the_next_round(connect, make_proxy, root):
    """Before each request of the leaver in turn, a further member begins the next round."""
    other = connect()
    for at in itertools.count(2):  # the first request deletes the leaver's znode
        proxy, path = make_proxy(), f"{root}-{at}"
        slow, later = DoubleBarrier(connect(proxy.hosts), path, 1), DoubleBarrier(other, path, 1)
        assert slow.enter(LIMIT_S)
        fault = proxy.arm(Fault(at, do=lambda link, later=later: later.enter(LIMIT_S), cut=False))
        assert slow.leave(LIMIT_S)
        if fault.seen is None:
            break
        assert other.exists(f"{path}/ready"), fault.seen
    assert at > 4


@pytest.mark.parametrize(("data", "may_write"), [(b"nightly job", True), (b"", False)])
def test_round_leaves_a_path_alone_that_has_data_or_is_protected(data, may_write, client, root):
    acl = make_acl("world", "anyone", read=True, create=True, delete=True, write=may_write)
    client.create(root, data, [acl])
    barrier = DoubleBarrier(client, root, 1)
    assert barrier.enter(LIMIT_S) and barrier.leave(LIMIT_S)
    assert (client.exists(root).version, client.get_children(root)) == (0, [])


def test_only_members_that_may_share_an_identifier_are_read():
    digests = ["aa", "bb", "aa", "", ""]
    names = [f"m-{digest}-{number:032x}" for number, digest in enumerate(digests)]
    assert find_namesakes(names) == [names[0], names[2]]
    names.append(f"m-{9:032x}")  # as 0.3.0 names its members
    assert find_namesakes(names) == names


def test_killed_member_of_this_release_counts_once(connect, proxy, root, spawn):
    client = connect()
    killed = spawn(DoubleBarrier(connect(proxy.hosts), root, 2, "a").enter)
    until(lambda: client.exists(root) and client.get_children(root))
    proxy.refuse()
    proxy.cut()
    assert not DoubleBarrier(client, root, 2, "a").enter(0)
    proxy.admit()
    assert DoubleBarrier(client, root, 2, "b").enter(LIMIT_S) and killed.result(LIMIT_S)
