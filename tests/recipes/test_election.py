"""Election and LeaderWatch: the order of leaders, their observers, and faults at requests."""

import threading

import pytest
from kazoo.exceptions import CancelledError, ConnectionLoss, NoNodeError

from tests.recipes.faults import until
from tests.recipes.locks.contest import surely
from zkpy.recipes.election import Election, LeaderWatch
from zkpy.recipes.locks import LockError, LockLostError, LockSuspendedError
from zkpy.recipes.shared.session import Session, State
from zkpy.testing.proxy import LIMIT_S


class Words:
    """The leaders that a LeaderWatch reported."""

    def __init__(self):
        self.all = []
        self._news = threading.Condition()

    def __call__(self, leader):
        with self._news:
            self.all.append(leader)
            self._news.notify_all()

    def wait(self, *names):
        def told():
            return [each.identifier if each else None for each in self.all]

        with self._news:
            assert self._news.wait_for(lambda: told() == list(names), LIMIT_S), self.all


def until_over(leadership):
    leadership.wait()
    return leadership.epoch


def test_candidates_lead_in_order(connect, root, spawn):
    clients = [connect() for _ in range(3)]
    elections = [Election(client, root, f"c{i}") for i, client in enumerate(clients)]
    running = []
    for count, election in enumerate(elections):
        running.append(spawn(election.run, until_over))
        until(lambda n=count: len(elections[0].candidates()) == n + 1)
    epochs = []
    for i, election in enumerate(elections):
        until(lambda: election.leads)  # noqa: B023
        leader = elections[0].leader()
        assert leader.identifier == f"c{i}"
        election.resign()
        epochs.append(running[i].result(LIMIT_S))
        assert leader.epoch == epochs[-1]
    assert epochs == sorted(set(epochs))
    assert elections[0].leader() is None


def test_cancel_ends_a_candidacy(connect, root, spawn):
    leading, waiting = Election(connect(), root), Election(connect(), root)
    led = spawn(leading.run, until_over)
    until(lambda: leading.leads)
    waited = spawn(waiting.run, until_over)
    until(lambda: len(leading.candidates()) == 2)
    waiting.cancel()
    with pytest.raises(CancelledError):
        waited.result(LIMIT_S)
    leading.resign()
    led.result(LIMIT_S)


def test_cancel_and_resign_reach_a_first_run_that_is_about_to_begin(client, root):
    cancelled, resigned = Election(client, root), Election(client, root)
    cancelled.cancel()
    with pytest.raises(CancelledError):
        cancelled.run(until_over)
    resigned.resign()
    assert resigned.run(lambda leadership: leadership.wait(0))
    for each in (cancelled, resigned):
        each.cancel()
        each.resign()
        assert not each.run(lambda leadership: leadership.wait(0))


def test_close_ends_present_and_later_runs(client, root, spawn):
    election = Election(client, root)
    led = spawn(election.run, until_over)
    until(lambda: election.leads)
    election.close()
    assert led.result(LIMIT_S)
    with pytest.raises(CancelledError):
        election.run(until_over)
    assert election.candidates() == []


def test_leader_is_told_of_its_loss_at_once(connect, proxy, root, spawn):
    client = connect(proxy.hosts)
    election = Election(client, root)
    checked = []

    def lead(leadership):
        proxy.refuse()
        proxy.cut()
        until(lambda: not election.leads)
        try:
            leadership.check()
        except LockSuspendedError as why:
            checked.append(type(why))
        assert not leadership.wait(0)
        proxy.admit()
        until(lambda: election.leads)
        proxy.expire()
        assert leadership.wait(LIMIT_S)

    with pytest.raises(LockLostError):
        spawn(election.run, lead).result(LIMIT_S)
    assert checked == [LockSuspendedError]


def test_each_term_ends_by_itself(connect, proxy, root, spawn):
    """Another thread stands for election with the same object."""
    client = connect(proxy.hosts)
    election = Election(client, root)
    second = []

    def lead(leadership):
        proxy.expire()
        leadership.wait(LIMIT_S)
        second.append(spawn(election.run, lambda its: its.wait(0)))
        until(lambda: len(election._runs) == 2)
        return leadership.wait(0)

    def resigned(leadership):
        election.resign()
        second.append(spawn(election.run, lambda its: its.wait(0)))
        until(lambda: len(election._runs) == 2)
        return leadership.wait(0)

    assert election.run(resigned)
    assert not second.pop().result(LIMIT_S)
    over = []
    with pytest.raises(LockLostError):
        election.run(lambda leadership: over.append(lead(leadership)))
    assert over == [True]
    assert not second.pop().result(LIMIT_S)
    assert not election._runs


def test_observers_are_told_of_each_leader(connect, root, spawn):
    words = Words()
    watch = LeaderWatch(connect(), root, words)
    words.wait(None)
    first, second = Election(connect(), root, "a"), Election(connect(), root, "b")
    led = [spawn(first.run, until_over)]
    until(lambda: first.leads)
    words.wait(None, "a")
    led.append(spawn(second.run, until_over))
    until(lambda: len(first.candidates()) == 2)
    first.resign()
    words.wait(None, "a", "b")
    assert watch.certain
    second.resign()
    words.wait(None, "a", "b", None)
    assert [each.result(LIMIT_S) for each in led] == [e.epoch for e in words.all if e is not None]
    watch.close()
    with first._lock:
        pass
    assert len(words.all) == 4


def test_leader_without_data_is_reported(connect, root):
    """Its znode has null data, which a program in Java may write."""
    client, words = connect(), Words()
    client.ensure_path(root)
    client.create(f"{root}/0__lock__", None, ephemeral=True, sequence=True)
    watch = LeaderWatch(connect(), root, words)
    words.wait("")
    watch.close()
    assert [each.identifier for each in Election(client, root).candidates()] == [""]


def test_candidates_do_not_wake_observers(connect, proxy, root, spawn):
    election, words = Election(connect(), root, "a"), Words()
    led = spawn(election.run, until_over)
    until(lambda: election.leads)
    observer = connect(proxy.hosts)
    # A session that is confirmed during the first step would cause another.
    session = Session.of(observer)
    until(lambda: session.state is State.CONFIRMED)
    LeaderWatch(observer, root, words)
    words.wait("a")
    assert [each.operation for each in proxy.seen] == ["get_children", "get"]
    other = Election(connect(), root, "b")
    waited = spawn(other.run, until_over)
    until(lambda: len(election.candidates()) == 2)
    other.cancel()
    with pytest.raises(CancelledError):
        waited.result(LIMIT_S)
    # It is removed in the background; otherwise it would still be seen to lead.
    until(lambda: len(election.candidates()) == 1)
    election.resign()
    led.result(LIMIT_S)
    words.wait("a", None)
    # The leader's znode has gone, and there is no other; the next candidate is reported.
    assert [each.operation for each in proxy.seen[2:]] == ["get_children", "get_children"]


def test_observers_keep_the_leader_while_the_order_is_unknown(connect, root, spawn):
    """A znode of another format is on the path: the leader continues, but its successor is
    unknown."""
    client, words = connect(), Words()
    election = Election(client, root, "a")
    led = spawn(election.run, until_over)
    until(lambda: election.leads)
    watch = LeaderWatch(connect(), root, words)
    words.wait("a")
    stray = client.create(f"{root}/_c_stray-", sequence=True)
    blind = LeaderWatch(connect(), root, words)
    watch._loop.wake()
    until(lambda: watch._is_mixed and blind._is_mixed)
    assert not watch.certain and not blind.certain
    assert len(words.all) == 1
    client.delete(stray)
    words.wait("a", "a")
    until(lambda: watch.certain and blind.certain)
    election.resign()
    led.result(LIMIT_S)
    words.wait("a", "a", None, None)


def test_observer_survives_a_cut_at_every_request(fault_at, connect, make_proxy, root, spawn):
    client = connect()
    for at in range(1, 7):
        proxy, words, path = make_proxy(), Words(), f"{root}-{at}"
        fault = proxy.arm(fault_at(at))
        LeaderWatch(connect(proxy.hosts), path, words)
        until(lambda: words.all == [None] or fault.met.is_set())  # noqa: B023
        election = Election(client, path, "a")
        led = spawn(election.run, until_over)
        until(lambda: words.all and words.all[-1])  # noqa: B023
        assert words.all[-1] == election.leader()
        election.resign()
        led.result(LIMIT_S)
        until(lambda: words.all[-1] is None)  # noqa: B023
        assert len(words.all) <= 3


def test_candidate_survives_a_cut_at_every_request(fault_at, connect, make_proxy, root, spawn):
    """create, list, read, two writes, delete. Another candidate waits, and leads in the end."""
    witness = connect()
    for at in range(1, 7):
        proxy, path, log = make_proxy(), f"{root}/{at}", f"{root}/log-{at}"
        witness.ensure_path(path)
        witness.ensure_path(log)
        fault = proxy.arm(fault_at(at))
        behind = Election(witness, path)
        led = spawn(candidate, Election(connect(proxy.hosts), path), log)
        until(lambda: fault.met.is_set() or witness.get_children(path))  # noqa: B023
        followed = spawn(behind.run, lambda leadership: write(leadership, log))  # noqa: B023
        led.result(LIMIT_S)
        followed.result(LIMIT_S)
        fault.wait()
        epochs = [int(witness.get(f"{log}/{each}")[0]) for each in sorted(children(witness, log))]
        assert epochs == sorted(epochs)
        assert len(set(epochs)) >= 2
        until(lambda: not witness.get_children(path))  # noqa: B023


def children(client, path):
    try:
        found = surely(client.get_children, path)
    except NoNodeError:
        return []
    return found


def candidate(election, log):
    """Lead until both lines were written in one term."""
    while True:
        try:
            election.run(lambda leadership: write(leadership, log, 2))
        except (LockError, ConnectionLoss):
            continue
        return


def write(leadership, log, times=1):
    for _ in range(times):
        leadership.guard.create(f"{log}/w-", str(leadership.epoch).encode(), sequence=True)
