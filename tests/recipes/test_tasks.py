"""Tasks: each has one result, late reports are refused, and no znode stays behind."""

import asyncio
import contextlib
import threading
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.recipes.faults import meet_all, until
from tests.recipes.obstacles import OBSTACLES, allow_only
from zkpy.recipes.tasks import (
    Failures,
    Outcome,
    TaskBoard,
    TaskWorker,
    TimeUp,
    UnknownOutcomeError,
    choose,
)
from zkpy.testing.proxy import LIMIT_S, Fault, Link, When

LIMIT = 40
NAMES = st.lists(st.integers(0, 20).map(lambda n: f"a~{n:010d}"), unique=True)


def double(job):
    return job.payload * 2


def left_behind(client, path):
    found = []
    for place in ("tasks", "claims", "results"):
        found += [f"{place}/{n}" for n in client.retry(client.get_children, f"{path}/{place}")]
    return found


@given(NAMES, NAMES, st.text(max_size=3))
def test_chosen_task_is_free(tasks, claims, worker):
    chosen = choose([*tasks, "foreign"], claims, worker)
    free = set(tasks) - set(claims)
    assert chosen in free if free else chosen is None


def test_result_of_a_task_is_taken(connect, root):
    board, worker = TaskBoard(connect(), root), TaskWorker(connect(), root, "w", double)
    tasks = [board.submit(each) for each in range(5)]
    worker.start()
    outcomes = [board.take(each, timeout=LIMIT_S) for each in tasks]
    assert outcomes == [Outcome(True, each * 2, "w", 1) for each in range(5)]
    worker.stop()
    assert left_behind(board.client, root) == []


def test_worker_without_attempts_is_refused(connect, root):
    with pytest.raises(ValueError, match="attempts must be 1 or more"):
        TaskWorker(connect(), root, "w", double, attempts=0)


def test_take_ends_after_its_timeout(connect, root):
    board = TaskBoard(connect(), root)
    with pytest.raises(TimeUp):
        board.take(board.submit(1), timeout=0.01)


def test_failing_task_is_repeated_and_given_up(connect, root):
    tokens = []

    def fail(job):
        tokens.append(job.token)
        raise ValueError("no")

    board, worker = TaskBoard(connect(), root), TaskWorker(connect(), root, "w", fail, attempts=3)
    worker.start()
    outcome = board.take(board.submit(1), timeout=LIMIT_S)
    worker.stop()
    assert outcome == Outcome(False, "ValueError('no')", "w", 3)
    assert tokens == [1, 2, 3]
    assert left_behind(board.client, root) == []


@pytest.mark.parametrize("payload", [b"no JSON", b"", None, b"[" * 100_000])
def test_undecodable_task_fails_and_delays_no_other(connect, root, payload):
    board, worker = TaskBoard(connect(), root), TaskWorker(connect(), root, "w", double)
    task = board.submit(1)
    path = board.client.create(f"{root}/tasks/foreign~", payload, sequence=True)
    worker.start()
    outcome = board.take(path.rpartition("/")[2], timeout=LIMIT_S)
    assert not outcome.ok
    assert "is not JSON" in outcome.result
    assert board.take(task, timeout=LIMIT_S).result == 2
    worker.stop()


def test_too_large_payload_and_result_are_refused(connect, proxy, root):
    """A server would close the connection on the request, again and again."""
    client = connect(proxy.hosts)
    board = TaskBoard(connect(), root)
    with pytest.raises(ValueError, match="1100002 bytes"):
        board.submit("x" * 1_100_000)

    def repeat(job):
        if job.token == 2:
            raise ValueError("y" * 1_100_000)
        return "x" * int(job.payload)

    foreign = b'"' + b"z" * 1_047_900 + b'"'
    board.client.create(f"{root}/tasks/0~", foreign, sequence=True, makepath=True)
    worker = TaskWorker(client, root, "w", repeat, attempts=2)
    worker.start()
    outcome = board.take(board.submit(1_100_000), timeout=LIMIT_S)
    assert not outcome.ok
    assert outcome.result.startswith("ValueError('yyy")
    assert board.take(board.submit(3), timeout=LIMIT_S).result == "xxx"
    worker.stop()
    assert {each.link for each in proxy.seen} == {1}


def test_late_report_is_refused(connect, proxy, root):
    board = TaskBoard(connect(), root)
    inside, go_on = threading.Event(), threading.Event()

    def wait(job):
        inside.set()
        assert go_on.wait(LIMIT_S)
        return "late"

    slow = TaskWorker(connect(proxy.hosts), root, "slow", wait)
    slow.start()
    task = board.submit("x")
    assert inside.wait(LIMIT_S)
    proxy.expire()
    quick = TaskWorker(connect(), root, "quick", double)
    quick.start()
    until(lambda: board.client.exists(f"{root}/results/{task}"))
    go_on.set()
    until(lambda: slow.refused == 1)
    assert board.take(task, timeout=LIMIT_S) == Outcome(True, "xx", "quick", 2)
    slow.stop()
    quick.stop()
    assert left_behind(board.client, root) == []


def test_stop_ends_after_its_timeout(connect, proxy, root):
    """Without a connection, the report has to wait."""
    client, board = connect(proxy.hosts), TaskBoard(connect(), root)
    inside, go_on = threading.Event(), threading.Event()

    def wait(job):
        inside.set()
        assert go_on.wait(LIMIT_S)
        return 1

    worker = TaskWorker(client, root, "w", wait)
    worker.start()
    task = board.submit("x")
    assert inside.wait(LIMIT_S)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    go_on.set()
    assert not worker.stop(0.01)
    proxy.admit()
    assert board.take(task, timeout=LIMIT_S).result == 1
    assert worker.stop()


def test_two_workers_share_the_tasks(connect, root):
    board = TaskBoard(connect(), root)
    workers = [TaskWorker(connect(), root, name, double) for name in "ab"]
    tasks = [board.submit(each) for each in range(20)]
    for each in workers:
        each.start()
    results = [board.take(each, timeout=LIMIT_S) for each in tasks]
    assert [each.result for each in results] == [each * 2 for each in range(20)]
    for each in workers:
        each.stop()
    assert left_behind(board.client, root) == []


# --- one bad party -----------------------------------------------------------------------------


def test_pause_grows_with_the_failures_while_others_work():
    failures, pauses = Failures(), []
    failures.see(0, has_rivals=True)
    for _ in range(2000):
        pauses.append(failures.pause(0))
        failures.add(0)
    assert pauses[:4] == [0, 0.05, 0.1, 0.2]
    assert pauses[-1] == 60
    assert [failures.leaves(59, token, 3) for token in range(1, 5)] == [False, True, True, False]
    assert not failures.leaves(60, 2, 3)
    failures.see(10, has_rivals=False)
    assert [failures.pause(10), failures.pause(11)] == [1, 0]
    assert not failures.leaves(11, 2, 3)


def test_worker_that_always_fails_leaves_its_tasks_to_a_busy_one(connect, root):
    board, failed = TaskBoard(connect(), root), []
    inside, go_on = threading.Event(), threading.Event()

    def work(job):
        inside.set()
        return go_on.wait(LIMIT_S)

    def fail(job):
        failed.append(job.token)
        raise OSError("the disk is full")

    tasks = [board.submit(each) for each in range(4)]
    with TaskWorker(connect(), root, "healthy", work, attempts=2):
        assert inside.wait(LIMIT_S)
        with TaskWorker(connect(), root, "broken", fail, attempts=2) as broken:
            # It has had each task before it again.
            entries = broken._skipped._entries
            until(lambda: [pause > 0.25 for _, pause, _ in entries.copy().values()] == [True] * 3)
        go_on.set()
        assert [board.take(each, timeout=LIMIT_S).ok for each in tasks] == [True] * 4
    assert failed == [1, 1, 1]


class Unprintable(Exception):
    def __repr__(self):
        raise TypeError


@pytest.mark.parametrize(
    "error", [SystemExit, KeyboardInterrupt, asyncio.CancelledError, GeneratorExit, Unprintable]
)
def test_any_error_of_the_work_frees_the_task_after_a_pause(error, client, root):
    times = []

    def work(job):
        times.append(time.monotonic())
        if job.token == 1:
            raise error

    board = TaskBoard(client, root)
    with TaskWorker(client, root, "w", work):
        assert board.take(board.submit(1), timeout=LIMIT_S) == Outcome(True, None, "w", 2)
    assert times[1] - times[0] >= 0.25


def test_task_is_given_back_when_async_work_ends_the_event_loop(client, root):
    board = TaskBoard(client, root)
    task = board.submit(1)

    async def work(job):
        raise SystemExit

    async def main():
        async with worker:
            await asyncio.Event().wait()

    worker = TaskWorker(client, root, "exits", work)
    with pytest.raises(SystemExit):
        asyncio.run(main())
    assert worker.stop(LIMIT_S)
    with TaskWorker(client, root, "w", double):
        assert board.take(task, timeout=LIMIT_S) == Outcome(True, 2, "w", 2)


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_unusable_task_is_skipped_until_it_is_repaired(obstacle, connect, proxy, root, caplog):
    board = TaskBoard(connect(), root)
    bad, *others = sorted(board.submit(1) for _ in range(3))
    repair = OBSTACLES[obstacle](board.client, f"{root}/tasks/{bad}")
    began = time.monotonic()
    with TaskWorker(connect(proxy.hosts), root, "w", double):
        assert [board.take(each, timeout=LIMIT_S).result for each in others] == [2, 2]
        path = f"{root}/tasks/{bad}"
        proxy.wait_until(
            lambda seen: [(e.operation, e.path) for e in seen].count(("get", path)) > 1
        )
        assert time.monotonic() - began >= 0.25
        repair()
        assert board.take(bad, timeout=LIMIT_S).result == 2
    assert caplog.text.count("is skipped") == 1


def test_missing_directory_of_results_is_made_again(client, root):
    board = TaskBoard(client, root)
    task = board.submit(1)
    with TaskWorker(client, root, "w", lambda job: client.delete(f"{root}/results")):
        assert board.take(task, timeout=LIMIT_S) == Outcome(True, True, "w", 1)


def test_task_whose_result_is_forbidden_is_given_back(client, root, caplog):
    board = TaskBoard(client, root)
    task = board.submit(1)
    client.set_acls(f"{root}/results", [make_acl("world", "anyone", read=True, admin=True)])
    with TaskWorker(client, root, "w", double, attempts=100):
        until(lambda: "the server refuses its result" in caplog.text)
        client.set_acls(f"{root}/results", OPEN_ACL_UNSAFE)
        assert board.take(task, timeout=LIMIT_S).result == 2


def test_stop_lets_a_claim_that_was_sent_have_its_attempt(connect, proxy, root):
    board = TaskBoard(connect(), root)
    task = board.submit(1)
    worker = TaskWorker(connect(proxy.hosts), root, "w", double, attempts=1)
    fault = proxy.arm(Fault(5, do=lambda link: worker.stop(0), cut=False))
    worker.start()
    assert board.take(task, timeout=LIMIT_S) == Outcome(True, 2, "w", 1)
    assert fault.seen.operation == "multi"
    assert worker.stop(LIMIT_S)


def test_accepted_report_does_not_count_as_refused(connect, proxy, root):
    """Its answer is lost, and its result is taken before the worker is back."""
    board = TaskBoard(connect(), root)
    task = board.submit(1)

    def work(job):
        proxy.arm(Fault(1, When.AFTER, do=Link.refuse))

    with TaskWorker(connect(proxy.hosts), root, "w", work) as worker:
        assert board.take(task, timeout=LIMIT_S).ok
        proxy.wait_refused()
        proxy.admit()
    assert worker.refused == 0


@pytest.mark.parametrize("expires", [False, True])
def test_task_whose_result_is_taken_meanwhile_is_not_submitted_again(expires, connect, proxy, root):
    board, other = TaskBoard(connect(proxy.hosts), root), TaskBoard(connect(), root)

    def collect(link):
        (task,) = other.client.get_children(f"{root}/tasks")
        with TaskWorker(other.client, root, "w", double):
            assert other.take(task, timeout=LIMIT_S).ok
        if expires:
            link.expire()

    other.client.delete(f"{root}/tasks/{board.submit(1)}")
    fault = proxy.arm(Fault(3, When.AFTER, do=collect))
    with pytest.raises(UnknownOutcomeError) if expires else contextlib.nullcontext():
        board.submit(1, timeout=LIMIT_S)
    assert fault.seen.operation == "multi"
    assert left_behind(other.client, root) == []


def test_client_that_may_not_create_a_note_submits_each_task_once(fault_at, connect, victims):
    other = connect()

    def play(fault):
        with victims(fault) as (victim, path, _):
            for each in ("tasks", "claims", "results"):
                other.ensure_path(f"{path}/{each}")
            allow_only(other, path, read=True)
            task = TaskBoard(victim, path).submit(1, timeout=LIMIT_S)
            assert left_behind(other, path) == [f"tasks/{task}"]

    assert 3 < meet_all(play, fault_at, LIMIT) < LIMIT


# --- faults ------------------------------------------------------------------------------------


@pytest.fixture
def play(request, connect, proxy, victims):
    """The board or the only worker is behind the faults: two tasks, two results."""
    calm = connect(proxy.hosts)

    def perform(fault):
        with victims(fault) as (victim, path, _):
            clients = (victim, calm) if request.param == "board" else (calm, victim)
            board = TaskBoard(clients[0], path)
            worker = TaskWorker(clients[1], path, "w", double, attempts=100)
            worker.start()
            for number in range(2):
                task = board.submit(number)
                assert board.take(task, timeout=LIMIT_S).result == number * 2
            worker.stop()
            until(lambda: left_behind(calm, path) == [])

    return perform


@pytest.mark.parametrize("play", ["board", "worker"], indirect=True)
def test_tasks_survive_a_fault_at_every_request(fault_at, play):
    assert meet_all(play, fault_at, LIMIT) >= 10


@pytest.mark.sweep
@pytest.mark.parametrize("play", ["board", "worker"], indirect=True)
def test_tasks_survive_a_restart_of_the_server_at_every_request(restart_at, play):
    assert meet_all(play, restart_at, LIMIT) >= 10
