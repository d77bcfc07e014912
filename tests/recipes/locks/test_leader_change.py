"""Three zkpy servers whose leader dies while a lock is held and another client waits for it."""

import pytest
from kazoo.client import KazooClient

from tests.recipes.conftest import QUICK, end
from tests.recipes.faults import until
from tests.recipes.locks.contest import surely
from zkpy.recipes.locks import HoldState, Lock
from zkpy.testing.proxy import LIMIT_S
from zkpy.testing.realserver import RealEnsemble

TIMEOUT_S = 20.0


@pytest.fixture(params=[True, False], ids=["kept", "disconnected"])
def ensemble(request, tmp_path):
    with RealEnsemble(tmp_path, keeps_clients=request.param) as running:
        yield running


@pytest.fixture
def clients(ensemble):
    made = []
    for _ in range(2):
        client = KazooClient(ensemble.hosts, timeout=TIMEOUT_S, connection_retry=QUICK)
        client.start(LIMIT_S)
        made.append(client)
    yield made
    for client in made:
        end(client)


def test_lock_survives_a_change_of_leader(ensemble, clients, root, spawn):
    """The session lives on, and so does the hold. The next contender gets the lock in its turn, and
    no znode stays."""
    one, two = (Lock(client, root) for client in clients)
    states = []
    one.add_listener(states.append)
    one.acquire()
    waiting = spawn(two.acquire)
    until(lambda: len(surely(clients[0].get_children, root)) == 2)
    leader = ensemble.find_leader()
    leader.kill()
    until(lambda: ensemble.find_leader() is not None)
    until(lambda: one.held)
    surely(clients[0].sync, "/")
    assert HoldState.LOST not in states
    assert not waiting.done()
    token = one.token
    one.release()
    assert waiting.result(LIMIT_S)
    assert two.token > token
    two.release()
    until(lambda: not surely(clients[0].get_children, root))
