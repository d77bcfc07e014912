"""Real members change their leader, and the clients of the other members notice nothing."""

import base64
import json
import threading
import urllib.error
import urllib.request

import pytest

from zkpy.testing import Ensemble


@pytest.fixture(scope="module", params=["", "readers=1\n"], ids=["alone", "readers"])
def servers(request):
    """Ticks are shorter here than by default, so syncLimit needs more of them for its 10 s."""
    settings = f"syncLimit=20\n{request.param}"
    with Ensemble(settings=settings, keeps_clients=True) as started:
        yield started


@pytest.fixture
def ensemble(servers):
    servers.heal()
    with servers.own_chroot("failover"):
        yield servers
        servers.heal()


def ask_etcd(server, path, body):
    request = urllib.request.Request(f"http://{server.etcd}/v3/{path}", json.dumps(body).encode())
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as refusal:
        with refusal:
            return json.load(refusal)


@pytest.mark.parametrize("fault", ["stop", "freeze"])
def test_writes_through_a_follower_take_effect_once(ensemble, fault):
    leader, follower = ensemble.leader, ensemble.followers[0]
    client = ensemble.client(follower.address + ensemble.chroot, timeout=30)
    states, created = [], threading.Event()
    client.add_listener(states.append)
    client.create("/counter")
    client.exists("/last", watch=lambda event: created.set())
    key = {"key": base64.b64encode(ensemble.chroot.encode()).decode()}
    assert "header" in ask_etcd(follower, "kv/put", key)
    writes = [client.set_async("/counter", b"") for _ in range(100)]
    getattr(leader, fault)()
    writes += [client.set_async("/counter", b"") for _ in range(100)]
    assert "header" in ask_etcd(follower, "kv/put", key)
    assert [each.get(30).version for each in writes] == list(range(1, 201))
    assert ask_etcd(follower, "kv/range", key)["kvs"][0]["version"] == "2"
    client.create("/last")
    assert created.wait(30) and not states
    if fault == "stop":
        assert "this server is stopping" in leader.log.read_text()


def test_moving_the_clocks_causes_no_election(ensemble):
    leader = ensemble.leader
    client, states = ensemble.client(timeout=30), []
    client.add_listener(states.append)
    ensemble.advance(10)
    assert client.sync("/") and not states and ensemble.leader is leader


def test_move_leader_hands_over_to_the_chosen_member(ensemble):
    leader, (chosen, other) = ensemble.leader, ensemble.followers
    client, states = ensemble.client(leader.address, timeout=30), []
    client.add_listener(states.append)
    member = ask_etcd(chosen, "maintenance/status", {})["header"]["member_id"]
    move = "maintenance/transfer-leadership"
    assert ask_etcd(other, move, {"targetID": member})["message"] == "etcdserver: not leader"
    assert "bad leader transferee" in ask_etcd(leader, move, {"targetID": 77})["message"]
    assert ask_etcd(leader, move, {"targetID": member}) == {}
    assert ensemble.leader is chosen
    assert client.sync("/") and not states
