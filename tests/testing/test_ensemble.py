"""`zkpy.testing.Ensemble`: what clients notice of a failed member."""

import pytest
from kazoo.protocol.states import KazooState

from tests.recipes.faults import until
from zkpy.testing import Ensemble

pytestmark = pytest.mark.served


@pytest.fixture(scope="module")
def running():
    with Ensemble() as ensemble:
        yield ensemble


@pytest.fixture
def ensemble(running):
    running.heal()
    return running


@pytest.fixture
def path(request):
    return f"/{request.node.name}"


def test_clients_go_on_when_the_leader_is_killed(ensemble, path):
    client = ensemble.client()
    client.create(path, ephemeral=True)
    before = ensemble.leader
    before.kill()
    assert ensemble.leader is not before
    assert client.retry(client.exists, path)


def test_isolated_leader_gives_up_and_another_one_takes_over(ensemble, path):
    before = ensemble.leader
    with ensemble.isolate(before):
        after = ensemble.leader
        assert after is not before
        after.client().create(path)
        until(lambda: "Mode: leader" not in before.ask("srvr"))
    witness = before.client()
    witness.sync(path)
    assert witness.exists(path)


def test_the_first_leader_can_be_isolated():
    """Its lines, which name its own relays, are the ones that all members find in the log."""
    with Ensemble(keeps_clients=True) as ensemble:
        first = ensemble.leader
        ensemble.isolate(first)
        assert ensemble.leader is not first


def test_members_do_not_try_to_listen_on_the_ports_of_their_relays():
    with Ensemble() as ensemble:
        ensemble.client().create("/written")
        for server in ensemble.followers:
            server.stop()
            assert "ERROR" not in server.log.read_text()


def test_without_a_majority_there_is_no_leader_until_healed(ensemble, path):
    client = ensemble.client()
    states = []
    client.add_listener(states.append)
    one, other, _ = ensemble.servers
    one.stop()
    other.freeze()
    until(lambda: states[-1:] == [KazooState.SUSPENDED])
    ensemble.heal()
    until(lambda: client.connected)
    client.retry(client.create, path)


def test_advance_moves_the_clocks_of_all_members(ensemble, path):
    gone, witness = ensemble.client(timeout=30.0), ensemble.client()
    gone.create(path, ephemeral=True)
    leader = ensemble.leader
    ensemble.advance(60)
    assert gone.exists(path)
    assert ensemble.leader is leader
    states = []
    gone.add_listener(states.append)
    ensemble.advance(30, silent=True)
    until(lambda: KazooState.LOST in states)
    assert witness.retry(witness.exists, path) is None


def test_expire_works_on_any_member(ensemble, path):
    client = ensemble.client()
    client.create(path, ephemeral=True)
    ensemble.servers[0].stop()
    ensemble.expire(client)
    assert client.exists(path) is None
