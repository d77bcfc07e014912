"""A registration on a server: owners of the znode, lost answers, expired sessions."""

import json
import pickle
import threading
from types import SimpleNamespace

import attrs
import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, ConnectionLoss, NoAuthError
from kazoo.security import READ_ACL_UNSAFE, make_acl, make_digest_acl

from tests.recipes.faults import begun_since, meet_all, until
from zkpy.formats.departures import decode_departed
from zkpy.formats.instances import CLASS, DUBBO
from zkpy.recipes.registry import (
    ServiceInstance,
    ServiceRegistration,
    ServiceType,
    SomebodyElseError,
    TimeUp,
    find,
)
from zkpy.recipes.registry.instance import decode, encode
from zkpy.recipes.registry.payload import form_of
from zkpy.recipes.shared.wait import session_of
from zkpy.testing.proxy import LIMIT_S

LIMIT = 40
ORDERS = ServiceInstance("orders", "h", 80, "a")


def shown(client, base):
    return decode(client.retry(client.get, f"{base}/orders/a")[0], "a")


def owner(client, base):
    stat = client.exists(f"{base}/orders/a")
    return None if stat is None else int(stat.ephemeralOwner)


def test_instance_is_registered_updated_and_deregistered(connect, root):
    client, other = connect(), connect()
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    assert registration.present
    assert shown(other, root) == registration.instance
    assert registration.instance.registered_at > 0
    born = other.exists(f"{root}/orders/a").czxid
    registration.update(ORDERS.with_metadata(zone="x"))
    registration.wait(LIMIT_S)
    assert shown(other, root).metadata == {"zone": "x"}
    registration.put_in_service(False)
    registration.wait(LIMIT_S)
    assert not shown(other, root).is_in_service
    registration.put_in_service(True)
    registration.wait(LIMIT_S)
    assert shown(other, root).is_in_service
    # It was changed in place, and never missing.
    assert other.exists(f"{root}/orders/a").czxid == born
    assert registration.deregister(LIMIT_S)
    assert other.get_children(f"{root}/orders") == []
    assert registration.deregister(0)
    with pytest.raises(CancelledError):
        registration.wait(LIMIT_S)


def test_deregistered_instance_leaves_nothing_behind(connect, root):
    client = connect()
    before = threading.enumerate()
    for _ in range(3):
        with ServiceRegistration(client, root, ORDERS):
            assert len(begun_since(before)) == 1
    assert begun_since(before) == []
    assert not client._data_watchers.get(f"{root}/orders/a")


def test_payload_follows_a_dubbo_application_that_starts_later(connect, root):
    """Without Dubbo's payload, one instance of ours would cost its consumers all the others."""
    client, dubbo = connect(), connect()
    greeting = ServiceInstance("greeting", "h", 1, "a")
    with (
        ServiceRegistration(client, root, greeting),
        ServiceRegistration(client, root, attrs.evolve(greeting, id="b").with_metadata(zone="x")),
    ):
        payload = {CLASS: DUBBO, "id": "c", "name": "greeting", "metadata": {}}
        theirs = ServiceInstance("greeting", "h", 2, "c", payload=payload, uri=None)
        dubbo.create(f"{root}/greeting/c", encode(theirs), ephemeral=True)
        for each in "ab":
            path = f"{root}/greeting/{each}"
            until(lambda path=path: form_of(decode(dubbo.get(path)[0], path[-1]).payload) == DUBBO)


def test_instances_cost_few_requests_and_follow_dubbo_after_their_scout_has_left(
    connect, proxy, root
):
    client, other = connect(proxy.hosts), connect()
    instances = [ServiceInstance("orders", "h", 80, f"i{number}") for number in range(30)]
    first, *rest = registrations = [ServiceRegistration(client, root, each) for each in instances]
    for each in registrations:
        each.register(LIMIT_S)
    assert len(proxy.seen) < 30 * 12
    assert first.deregister(LIMIT_S)
    dubbos = attrs.evolve(ORDERS, payload={CLASS: DUBBO, "id": "a", "name": "orders"})
    other.create(f"{root}/orders/a", encode(dubbos))

    def forms():
        return {form_of(each.payload) for each in find(other, root, "orders").instances.values()}

    until(lambda: forms() == {DUBBO})
    assert all(each.deregister(LIMIT_S) for each in rest)
    assert other.exists(f"/zkpy/forms{root}/orders") is None


def test_payload_follows_dubbo_where_an_acl_refuses_the_note(connect, root):
    client = connect()
    client.ensure_path(f"/zkpy/forms{root}")
    client.set_acls(f"/zkpy/forms{root}", READ_ACL_UNSAFE)
    with ServiceRegistration(client, root, ORDERS):
        dubbos = ServiceInstance("orders", "h", 81, "b", payload={CLASS: DUBBO})
        client.create(f"{root}/orders/b", encode(dubbos))
        until(lambda: form_of(shown(client, root).payload) == DUBBO)


def test_instance_that_an_acl_hides_does_not_stop_a_registration(client, root):
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    client.create(f"{root}/orders/b", b"{}", acl=[make_digest_acl("ann", "a", all=True)])
    dubbos = ServiceInstance("orders", "h", 81, "c", payload={CLASS: DUBBO})
    client.create(f"{root}/orders/c", encode(dubbos))
    until(lambda: form_of(shown(client, root).payload) == DUBBO)
    assert registration.deregister(LIMIT_S)


def test_registration_that_may_not_list_its_service_fails_with_the_reason(client, root):
    client.ensure_path(root)
    client.create(f"{root}/orders", acl=[make_digest_acl("ann", "a", all=True)])
    registration = ServiceRegistration(client, root, ORDERS)
    with pytest.raises(TimeUp):
        registration.register(0)
    until(lambda: isinstance(registration._loop.failure, NoAuthError))
    assert client.exists(f"/zkpy/forms{root}/orders") is None
    assert registration.deregister(LIMIT_S)


@pytest.mark.parametrize("may_announce", [True, False], ids=["announced", "refused by an ACL"])
def test_instances_that_deregister_at_once_are_all_recorded(connect, proxy, root, may_announce):
    client, departed = connect(proxy.hosts), f"/zkpy/departed{root}/orders"
    client.ensure_path(f"/zkpy/departed{root}")
    rights = make_acl("world", "anyone", read=True, write=True, create=may_announce, delete=True)
    client.create(departed, acl=[rights])
    instances = [ServiceInstance("orders", "h", 80, f"i{number}") for number in range(40)]
    registrations = [ServiceRegistration(client, root, each) for each in instances]
    for each in registrations:
        each.register(LIMIT_S)
    born = {str(client.exists(each.path).czxid) for each in registrations}
    before = len(proxy.seen)
    proxy.stall()
    assert not any(each.deregister(0) for each in registrations)
    proxy.flow()
    assert all(each.deregister(LIMIT_S) for each in registrations)
    assert not may_announce or len(proxy.seen) - before < 40 * 25
    assert set(decode_departed(client.get(departed)[0])) == born
    assert client.get_children(f"{root}/orders") == []
    until(lambda: client.get_children(departed) == [])


def test_metadata_beside_instances_without_them_cause_a_warning(connect, root, caplog):
    """Java programs that cannot read one instance find none of the service."""
    client = connect()
    theirs = json.loads(encode(attrs.evolve(ORDERS, id="b"))) | {"uriSpec": None}
    client.create(f"{root}/orders/b", json.dumps(theirs).encode(), makepath=True)
    with ServiceRegistration(client, root, ORDERS):
        assert "find none" not in caplog.text
    with ServiceRegistration(client, root, ORDERS.with_metadata(zone="x")):
        assert "find none of its instances: register without metadata" in caplog.text


def test_service_with_a_slash_in_its_name_is_found(connect, root):
    client = connect()
    with ServiceRegistration(client, root, ServiceInstance("shop/orders", "h", 80, "a")) as ours:
        assert find(client, root, "shop/orders").instances == {"a": ours.instance}


def test_unhealthy_instance_is_out_of_service(connect, root):
    answers = [True]

    def check():
        if answers[0] is None:
            raise OSError("no answer")
        return answers[0]

    client = connect()
    with ServiceRegistration(client, root, ORDERS, health=check, every=0.01) as registration:
        assert shown(client, root).is_in_service
        for bad in (False, None):
            answers[0] = bad
            until(lambda: not shown(client, root).is_in_service)
            assert not registration.instance.is_in_service
            answers[0] = True
            until(lambda: shown(client, root).is_in_service)
        registration.put_in_service(False)
        until(lambda: not shown(client, root).is_in_service)


def test_manual_changes_are_undone(connect, root):
    client, other = connect(), connect()
    with ServiceRegistration(client, root, ORDERS) as registration:
        other.set(f"{root}/orders/a", b"gibberish")
        until(lambda: other.get(f"{root}/orders/a")[0] == encode(registration.instance))
        other.delete(f"{root}/orders/a")
        until(lambda: owner(other, root) == session_of(client))


@pytest.mark.parametrize("ephemeral", [True, False])
def test_znode_of_another_session_is_left_alone(connect, root, ephemeral):
    client, other = connect(), connect()
    other.ensure_path(f"{root}/orders")
    other.create(f"{root}/orders/a", b"theirs", ephemeral=ephemeral)
    registration = ServiceRegistration(client, root, ORDERS)
    with pytest.raises(SomebodyElseError) as refused:
        registration.register(LIMIT_S)
    assert refused.value.session == (session_of(other) if ephemeral else 0)
    assert registration.deregister(LIMIT_S)
    assert other.get(f"{root}/orders/a")[0] == b"theirs"


def test_failed_registration_leaves_no_znode(connect, root, monkeypatch):
    """Even if the other one leaves, and ours is created, while we give up."""
    client, other = connect(), connect()
    other.ensure_path(f"{root}/orders")
    other.create(f"{root}/orders/a", b"theirs", ephemeral=True)
    registration = ServiceRegistration(client, root, ORDERS)

    def wait(holds, timeout):
        monkeypatch.undo()
        registration._loop.wait(holds, timeout)
        other.delete(f"{root}/orders/a")
        registration._loop.wait(lambda: registration.present, LIMIT_S)

    monkeypatch.setattr(registration._loop, "wait", wait)
    with pytest.raises(SomebodyElseError):
        registration.register(LIMIT_S)
    assert client.get_children(f"{root}/orders") == []


def test_instance_is_deregistered_in_a_session_that_began_with_its_create(
    connect, root, monkeypatch
):
    """The process paused; then the answer was lost, and it has to deregister."""
    client = connect()
    registration = ServiceRegistration(client, root, ORDERS)
    client.ensure_path(f"{root}/orders")
    create_async = client.create_async

    def create(path, *args, **how):
        if path != registration.path:
            return create_async(path, *args, **how)
        client.stop()
        client.start(LIMIT_S)
        create_async(path, *args, **how).get(timeout=LIMIT_S)
        registration._leaving = True
        raise ConnectionLoss

    monkeypatch.setattr(client, "create_async", create)
    with pytest.raises(CancelledError):
        registration.register(LIMIT_S)
    assert client.get_children(f"{root}/orders") == []


def test_another_registration_of_the_same_session_is_a_rival(connect, root):
    client = connect()
    with ServiceRegistration(client, root, ORDERS) as first:
        second = ServiceRegistration(client, root, ORDERS.with_metadata(zone="x"))
        with pytest.raises(SomebodyElseError):
            second.register(LIMIT_S)
        assert second.deregister(LIMIT_S)
        assert first.present
        assert shown(client, root) == first.instance


def test_patient_registration_waits_for_its_last_session(connect, root, spawn):
    last, client = connect(), connect()
    ServiceRegistration(last, root, ORDERS).register(LIMIT_S)
    registration = ServiceRegistration(client, root, ORDERS)
    registering = spawn(lambda: registration.register(LIMIT_S, patient=True))
    until(lambda: registration.rival == session_of(last))
    last.stop()
    registering.result(LIMIT_S)
    assert owner(client, root) == session_of(client)
    assert registration.rival is None
    registration.deregister(LIMIT_S)


def test_instance_is_registered_again_after_an_expired_session(connect, proxy, root):
    client, other = connect(proxy.hosts), connect()
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    first, at = session_of(client), registration.instance.registered_at
    proxy.refuse()
    proxy.expire()
    until(lambda: owner(other, root) is None)
    until(lambda: not registration.present)
    proxy.admit()
    until(lambda: owner(other, root) not in (None, first))
    registration.wait(LIMIT_S)
    assert shown(other, root).registered_at == at
    registration.deregister(LIMIT_S)


def test_id_taken_by_another_session_is_not_taken_back(connect, proxy, root):
    client, other = connect(proxy.hosts), connect()
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    proxy.refuse()
    proxy.expire()
    until(lambda: owner(other, root) is None)
    other.create(f"{root}/orders/a", b"theirs", ephemeral=True)
    proxy.admit()
    until(lambda: registration.rival == session_of(other))
    assert not registration.present
    other.delete(f"{root}/orders/a")
    registration.wait(LIMIT_S)
    assert registration.deregister(LIMIT_S)


def test_znode_of_an_own_earlier_session_is_replaced(connect, proxy, root):
    """A client that stops without a connection cannot end its session, and gets another."""
    client, other = connect(proxy.hosts, timeout=60.0), connect()
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    first = session_of(client)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    client.stop()
    assert owner(other, root) == first
    proxy.admit()
    client.start(LIMIT_S)
    registration.wait(LIMIT_S)
    assert owner(other, root) == session_of(client) != first
    assert registration.deregister(LIMIT_S)


def test_instance_is_deregistered_with_the_next_connection(connect, proxy, root):
    client, other = connect(proxy.hosts), connect()
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    assert not registration.deregister(0.01)
    proxy.admit()
    until(lambda: owner(other, root) is None)
    assert registration.deregister(LIMIT_S)
    assert not registration._loop._thread.is_alive()


def test_stopped_client_ends_a_deregistration(connect, proxy, root):
    client = connect(proxy.hosts)
    registration = ServiceRegistration(client, root, ORDERS)
    registration.register(LIMIT_S)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    assert not registration.deregister(0.01)
    client.stop()
    until(lambda: not registration._loop._thread.is_alive())


def test_deregister_ends_after_its_timeout(connect, root, spawn):
    """Even with a stopped client, while the health check does not return."""
    called, go_on = threading.Event(), threading.Event()

    def check():
        if registration.present:
            called.set()
            go_on.wait(LIMIT_S)
        return True

    client = connect()
    registration = ServiceRegistration(client, root, ORDERS, health=check, every=0.01)
    registration.register(LIMIT_S)
    assert called.wait(LIMIT_S)
    client.stop()
    leaving = spawn(lambda: registration.deregister(0.01))
    try:
        assert leaving.result(LIMIT_S / 2)
    finally:
        go_on.set()
    until(lambda: not registration._loop._thread.is_alive())


def test_register_ends_after_its_timeout(connect, proxy, root):
    registration = ServiceRegistration(connect(proxy.hosts), root, ORDERS)
    proxy.refuse()
    proxy.cut()
    with pytest.raises(TimeUp):
        registration.register(0.01)
    proxy.admit()
    registration.wait(LIMIT_S)
    registration.deregister(LIMIT_S)


def test_unusable_instances_are_refused():
    with pytest.raises(ValueError, match="only DYNAMIC"):
        ServiceRegistration(KazooClient(), "/x", ServiceInstance("a", kind=ServiceType.STATIC))
    registration = ServiceRegistration(KazooClient(), "/x", ORDERS)
    with pytest.raises(ValueError, match="register a new instance"):
        registration.update(ServiceInstance("orders", id="b"))
    with pytest.raises(ValueError, match="only DYNAMIC"):
        registration.update(attrs.evolve(ORDERS, kind=ServiceType.STATIC))
    assert registration.deregister(0)


# --- faults ------------------------------------------------------------------------------------


def may_expire_when_present(fault, registration):
    """A scout goes on working when its instance is present.  Only the writes of the instance are
    sure to come before that."""
    if fault.do is None or fault.seen is None:
        return False
    is_write = fault.seen.operation in ("create", "set")
    return not (is_write and fault.seen.path == registration.path)


def test_registration_survives_a_fault_at_every_request(fault_at, connect, victims):
    """The instance is registered once, changed, and gone in the end, whichever answer is lost."""
    witness = connect()

    def play(fault):
        with victims(fault) as (victim, base, _):
            registration, first = ServiceRegistration(victim, base, ORDERS), session_of(victim)

            def look():
                found = find(witness, base, "orders").instances
                if may_expire_when_present(fault, registration):
                    until(lambda: session_of(victim) not in (None, first))
                    registration.wait(LIMIT_S)
                    found = find(witness, base, "orders").instances
                return found

            registration.register(LIMIT_S)
            assert list(look()) == ["a"]
            registration.update(ORDERS.with_metadata(zone="x"))
            registration.wait(LIMIT_S)
            assert look()["a"].metadata == {"zone": "x"}
            assert registration.deregister(LIMIT_S)
            until(lambda: witness.get_children(f"{base}/orders") == [])
            assert registration.rival is None

    assert 5 <= meet_all(play, fault_at, LIMIT) < LIMIT


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_registration_starts_again(connect, proxy, root, is_confirmed):
    other = connect()
    registration = ServiceRegistration(connect(proxy.hosts), root, ORDERS)
    registration.register(LIMIT_S)
    if not is_confirmed:
        proxy.refuse()
        proxy.cut()
    assert registration.deregister(LIMIT_S if is_confirmed else 0) == is_confirmed
    proxy.admit()
    with registration:
        assert shown(other, root) == registration.instance
    assert owner(other, root) is None


def test_each_forked_process_registers_a_random_id_of_its_own(connect, root, monkeypatch):
    instance = ServiceInstance("orders", "h", 80).with_metadata(zone="x")
    made = [ServiceRegistration(connect(), root, each) for each in (instance, instance, ORDERS)]
    with made[0]:
        # Only the registry sees another process: the clients would refuse to work in one.
        child = SimpleNamespace(getpid=lambda: -1)
        for module in ("instance", "registration"):
            monkeypatch.setattr(f"zkpy.recipes.registry.{module}.os", child)
        with made[1], made[2]:
            made[1].update(instance.with_metadata(zone="y"))
            made[1].wait(LIMIT_S)
            found = find(connect(), root, "orders").instances
    assert found.keys() == {instance.id, made[1].instance.id, "a"}
    assert len(found) == 3
    renamed = found[made[1].instance.id]
    assert (renamed.metadata, renamed.weight) == ({"zone": "y"}, 100)


def test_forked_process_keeps_the_random_id_of_its_parent_unless_it_is_taken(
    connect, root, monkeypatch
):
    instance = ServiceInstance("orders", "h", 80)
    monkeypatch.setattr("zkpy.recipes.registry.instance.os", SimpleNamespace(getpid=lambda: -2))
    first, second = (ServiceRegistration(connect(), root, instance) for _ in range(2))
    with first, second:
        assert first.instance.id == instance.id != second.instance.id
        assert find(connect(), root, "orders").instances.keys() == {instance.id, second.instance.id}
    assert not find(connect(), root, "orders").instances


def test_error_about_a_rival_survives_pickle():
    error = pickle.loads(pickle.dumps(SomebodyElseError("/a", 255)))
    assert (error.path, error.session, str(error)) == ("/a", 255, "/a belongs to session 0xff")
