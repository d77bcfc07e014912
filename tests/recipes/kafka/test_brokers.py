"""Registration of brokers on a server, with faults at each of its requests."""

from queue import SimpleQueue

import attrs
import pytest

from tests.recipes.kafka.conftest import sweep
from tests.waiting import until
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import BrokerRegistration, list_brokers, read_brokers
from zkpy.recipes.kafka.formats import Broker, decode_broker
from zkpy.recipes.kafka.znodes import SomebodyElse, Znodes
from zkpy.testing.proxy import LIMIT_S, Fault, Link

BROKER = Broker.at(1, "h1", 9092, rack="r1")
PATH = paths.broker(1)
STAMP_MS = 1700000000000


def registered(place, proxy=None):
    broker = attrs.evolve(BROKER, timestamp_ms=STAMP_MS)
    registration = BrokerRegistration(place.client(proxy), broker)
    registration.start()
    return registration


def test_broker_is_registered_until_it_stops(place, witness):
    registration = registered(place)
    found = witness.read(PATH)
    assert decode_broker(1, found.data) == registration.broker
    assert registration.broker == attrs.evolve(BROKER, timestamp_ms=STAMP_MS)
    assert found.owner == registration.zk.session
    assert registration.epoch == found.czxid
    assert list_brokers(witness.zk) == {1: registration.broker}
    assert read_brokers(witness.zk) == {1: found}
    registration.stop()
    assert witness.read(PATH) is None
    assert registration.epoch is None


def test_unreadable_broker_is_alive_but_not_listed(place, witness):
    witness.client.create(paths.broker(7), b"{}", makepath=True)
    for name in ("no-number", "²", "٣", "1" * 5000):
        witness.client.create(f"{paths.BROKER_IDS}/{name}", b"")
    assert list_brokers(witness.zk) == {}
    assert list(read_brokers(witness.zk)) == [7]


def test_registration_survives_a_fault_at_each_request(fault_at, place, make_proxy, witness):
    def register(client):
        registration = BrokerRegistration(client, BROKER)
        registration.start()
        # A further step may meet the fault, and the broker then registers with a new epoch.
        until(lambda: is_registered(registration, witness))
        registration.stop()
        client.stop()
        witness.until(PATH, lambda node: node is None)
        assert registration.failure is None

    assert sweep(place, make_proxy, fault_at, register) >= 3


def check_registered(registration, witness, after=-1):
    """Registered by the live session, with no request in progress."""
    found = witness.until(PATH, lambda node: node is not None and node.czxid > after)
    assert registration.wait(LIMIT_S, after=found.czxid - 1)
    assert is_registered(registration, witness)


def is_registered(registration, witness):
    found = witness.read(PATH)
    return found is not None and found.czxid == registration.epoch


def test_new_registration_has_a_new_epoch(place, proxy, witness):
    epochs = []
    registration = BrokerRegistration(place.client(proxy), BROKER, epochs.append)
    registration.start()
    first = registration.epoch
    assert first is not None
    proxy.expire()
    check_registered(registration, witness, after=first)
    assert epochs == [first, None, registration.epoch]
    registration.stop()


def test_taken_id_is_refused(place, proxy, witness):
    first = registered(place)
    with pytest.raises(SomebodyElse, match="belongs to session"):
        registered(place)
    found = witness.read(PATH)
    assert found is not None and found.czxid == first.epoch
    first.stop()
    registered(place, proxy).stop()


def test_registration_can_start_again(place, witness, spawn):
    """After a stop, and after a refusal once the other broker has left."""
    first, second = registered(place), BrokerRegistration(place.client(), BROKER)
    with pytest.raises(SomebodyElse):
        second.start()
    first.stop()
    spawn(second.start).result(LIMIT_S)
    check_registered(second, witness)
    with pytest.raises(RuntimeError, match="runs already"):
        second.start()
    second.stop()
    spawn(first.start).result(LIMIT_S)
    check_registered(first, witness)
    first.stop()


def test_stop_ends_a_waiting_start(place, proxy, spawn):
    registration = BrokerRegistration(place.client(proxy), BROKER)
    fault = proxy.arm(Fault(1, do=Link.refuse))
    starting = spawn(registration.start)
    fault.wait()
    waited = spawn(registration.wait)
    registration.stop(0)
    starting.result(LIMIT_S)
    assert waited.result(LIMIT_S) is False
    assert registration.epoch is None


def test_broker_waits_for_a_rival_after_its_session_expired(place, proxy, witness):
    """Another broker took the id after our session had ended; ours returns when that one leaves."""
    rivals = SimpleQueue()
    registration = BrokerRegistration(place.client(proxy), BROKER, on_rival=rivals.put)
    registration.start()
    proxy.refuse()
    proxy.expire()
    rival = registered(place)
    proxy.admit()
    assert rivals.get(timeout=LIMIT_S) == rival.zk.session
    assert registration.epoch is None
    rival.stop()
    assert rivals.get(timeout=LIMIT_S) is None
    assert registration.wait(LIMIT_S)
    check_registered(registration, witness)
    registration.stop()


def test_registration_of_an_own_earlier_session_is_replaced(place, witness):
    """The server has not deleted it yet (ZOOKEEPER-2985), and it is known to be ours."""
    stale = place.client()
    Znodes(stale).ensure(paths.BROKER_IDS)
    stale.create(PATH, b"old", ephemeral=True)
    registration = BrokerRegistration(place.client(), BROKER)
    registration.note_session(stale.client_id[0])
    registration.start()
    check_registered(registration, witness)
    registration.stop()


def test_deleted_registration_is_created_again(place, witness):
    registration = registered(place)
    first = registration.epoch
    assert first is not None
    witness.client.delete(PATH)
    check_registered(registration, witness, after=first)
    registration.stop()


def test_patient_broker_waits_for_its_last_session(place, witness, spawn):
    last, rivals = registered(place), SimpleQueue()
    registration = BrokerRegistration(place.client(), BROKER, on_rival=rivals.put)
    starting = spawn(lambda: registration.start(patient=True))
    assert rivals.get(timeout=LIMIT_S) == last.zk.session
    last.client.stop()
    starting.result(LIMIT_S)
    assert witness.read(PATH).czxid == registration.epoch
    registration.stop()
    last.stop()
