"""`zookeeper.faults()` finds what a program does wrong when a connection or a session is lost."""

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from zkpy.recipes.locks import Lock, LockLostError, LockSuspendedError
from zkpy.testing import Server
from zkpy.testing.base import RETRIES

pytestmark = pytest.mark.served


@pytest.fixture(scope="module")
def server():
    with Server() as running:
        yield running


def add_under_a_naive_lock(client, amount):
    """`retry` hides lost connections.  After one, the lock may be this client's own, or gone."""
    client.retry(client.create, "/lock", ephemeral=True)
    total = int(client.retry(client.get, "/total")[0])
    client.retry(client.set, "/total", b"%d" % (total + amount))
    client.retry(client.delete, "/lock")


def add_under_a_lock_with_a_guard(client, amount):
    with Lock(client, "/lock") as guard:
        total = int(client.retry(client.get, "/total")[0])
        guard.set("/total", b"%d" % (total + amount))


def check(server, add):
    """An addition that returns has counted once; one that raises has not counted twice."""
    runs = []
    for run in server.faults():
        runs.append(run)
        with run:
            client, other = run.client(), run.safe_client()
            other.create("/total", b"0")
            try:
                add(client, 5)
                expected = [b"5"]
            except LockSuspendedError:
                expected = [b"0"]
            except (ConnectionLoss, LockLostError):
                expected = [b"0", b"5"]
            assert other.get("/total")[0] in expected
    return runs


def test_lock_that_ignores_lost_connections_is_found_out(server):
    with pytest.raises(Exception) as found:  # noqa: PT011
        check(server, add_under_a_naive_lock)
    assert type(found.value).__name__ == "NodeExistsError"
    assert found.value.__notes__ == [
        "in the run in which the connection was lost after request 1 (create /lock)"
    ]


def test_lock_with_a_guard_keeps_its_promise_at_every_request(server):
    runs = check(server, add_under_a_lock_with_a_guard)
    requests = runs[0].requests
    assert len(runs) > 4 * requests >= 16
    assert str(runs[0]) == "without a fault"
    assert all(run.met for run in runs[:-1])


def test_each_run_has_its_own_znodes(server):
    for run in server.faults():
        with run:
            assert run.safe_client().get_children("/") == []
            client = run.client()
            client.retry(client.exists, "/a")
            run.safe_client().create("/a")


def test_program_that_connects_by_itself_makes_no_other_requests(server):
    runs = []
    for run in server.faults():
        runs.append(run)
        with run:
            client = KazooClient(run.hosts, connection_retry=RETRIES)
            client.start()
            client.retry(client.exists, "/a")
            client.stop()
            client.close()
    assert (runs[0].requests, len(runs)) == (1, 6)


def test_block_without_requests_proves_nothing_and_says_so(server):
    def play():
        for run in server.faults():
            with run:
                run.safe_client().exists("/a")

    with pytest.raises(RuntimeError, match=r"no request that could fail.*run\.client"):
        play()


def test_run_without_its_with_block_says_so(server):
    with pytest.raises(RuntimeError, match="write `with run:`"):
        next(server.faults()).client()


def test_more_requests_than_the_bound_are_not_passed_over(server):
    def play():
        for run in server.faults(most=1):
            with run:
                client = run.client()
                client.retry(client.exists, "/a")
                client.retry(client.exists, "/b")

    with pytest.raises(RuntimeError, match="more than 1 requests"):
        play()


def test_rival_acts_between_the_loss_and_the_new_connection(server):
    orders = {}
    for run in server.faults():
        with run:
            client, worker, done = run.client(), run.safe_client(), []

            def work(worker=worker, done=done):
                if worker.exists("/order"):
                    done.append(worker.delete("/order"))

            run.meanwhile(work)
            client.retry(client.create, "/order")
            work()
        orders[str(run)] = len(done)
    assert [name for name, count in orders.items() if count != 1] == [
        "the connection was lost after request 1 (create /order)",
        "the session ended after request 1 (create /order)",
    ]


def test_error_of_a_rival_fails_the_run(server):
    def play():
        for run in server.faults():
            with run:
                run.meanwhile(lambda: 1 / 0)
                client = run.client()
                client.retry(client.exists, "/a")

    with pytest.raises(ZeroDivisionError) as found:
        play()
    assert "raised by the rival, in the run in which the connection" in found.value.__notes__[0]


def test_preparations_meet_no_fault(server):
    runs = []
    for run in server.faults():
        runs.append(run)
        with run:
            client = run.client()
            with run.without_faults():
                client.create("/a")
            client.retry(client.exists, "/a")
    assert (runs[0].requests, len(runs)) == (1, 6)
