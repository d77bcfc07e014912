"""A view on a server: its events, its state without a connection, and no leftovers."""

import threading

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_acl

from tests.recipes.faults import begun_since, meet_all, until
from zkpy.recipes.registry import (
    Kind,
    ServiceInstance,
    ServiceRegistration,
    ServiceView,
    find,
    list_services,
)
from zkpy.recipes.registry.instance import departures_of, encode
from zkpy.testing.proxy import LIMIT_S

LIMIT = 40
LONG_S = 600.0


def instance(name):
    return ServiceInstance("orders", name, 80, name)


class Watched:
    """A view, and its events."""

    def __init__(self, client, base, window=LONG_S):
        self.view = ServiceView(client, base, "orders", window=window)
        self.events = []
        self.view.add_listener(self.events.append)
        self.view.start()

    def shows(self, names):
        """Wait for these instances, and until all events were reported."""
        self.view.wait(lambda found: sorted(found) == list(names), LIMIT_S)
        until(lambda: self.view._listeners.up_to_date)

    def told(self, kind):
        return [each.instance.id for each in self.events if each.kind is kind and each.instance]


@pytest.fixture
def watched(connect, root):
    watched = Watched(connect(), root)
    yield watched
    watched.view.stop()


@pytest.fixture
def register(connect, root):
    """register("a", "b") -> their registrations, each with a client of its own.  They end with the
    test."""
    registered = []

    def start(*names, hosts=""):
        made = [ServiceRegistration(connect(hosts), root, instance(name)) for name in names]
        for each in made:
            each.register(LIMIT_S)
        registered.extend(made)
        return made

    yield start
    for each in registered:
        each.deregister(0)


def test_view_reports_added_changed_and_removed_instances(watched, connect, root):
    client = connect()
    assert client.exists(root) is None
    with ServiceRegistration(client, root, instance("a")) as registration:
        watched.shows("a")
        assert watched.view.available == [registration.instance]
        registration.put_in_service(False)
        watched.view.wait(lambda found: not found["a"].is_in_service, LIMIT_S)
        assert watched.view.available == []
    watched.shows("")
    kinds = [each.kind for each in watched.events if each.instance]
    assert kinds == [Kind.ADDED, Kind.CHANGED, Kind.REMOVED]
    assert not watched.view.stale


def test_instance_that_curator_wrote_is_found(watched, connect, root):
    client = connect()
    client.create(f"{root}/orders/a", encode(instance("a")), ephemeral=True, makepath=True)
    watched.shows("a")


def test_unreadable_znode_is_reported_and_ignored(watched, connect, root, caplog):
    client = connect()
    client.create(f"{root}/orders/x", b"gibberish", makepath=True)
    with ServiceRegistration(client, root, instance("a")):
        watched.shows("a")
        until(lambda: "x" in watched.view.unreadable)
        assert "orders/x: not an instance" in caplog.text
        client.delete(f"{root}/orders/x")
        until(lambda: not watched.view.unreadable)


def test_instance_is_left_out_while_its_acl_forbids_reading(watched, connect, root, caplog):
    client, secret = connect(), [make_acl("world", "anyone", admin=True)]
    client.ensure_path(f"{root}/orders")
    client.create(f"{root}/orders/x", encode(instance("x")), acl=secret)
    for names in ("a", "ab"):
        client.create(f"{root}/orders/{names[-1]}", encode(instance(names[-1])))
        watched.shows(names)
    assert not watched.view.stale
    assert caplog.text.count("orders/x cannot be read") == 1
    assert list(find(client, root, "orders").instances) == ["a", "b"]
    client.set_acls(f"{root}/orders/x", OPEN_ACL_UNSAFE)
    watched.shows("abx")


def test_instances_that_become_hidden_are_no_mass_loss(connect, proxy, root):
    """No watch tells of an ACL, so the view notices it after a new connection."""
    client, secret = connect(), [make_acl("world", "anyone", admin=True)]
    watched, departures = Watched(connect(proxy.hosts), root), departures_of(f"{root}/orders")
    for name in "abc":
        client.create(f"{root}/orders/{name}", encode(instance(name)), makepath=True)
    watched.shows("abc")
    client.ensure_path(departures)
    for path in (departures, f"{root}/orders/a", f"{root}/orders/b"):
        client.set_acls(path, secret)
    proxy.cut()
    watched.shows("c")
    until(lambda: not watched.view.stale)
    client.set_acls(f"{root}/orders/a", OPEN_ACL_UNSAFE)
    watched.shows("ac")
    client.delete(f"{root}/orders/c")
    watched.shows("a")
    watched.view.stop()
    client.set_acls(departures, OPEN_ACL_UNSAFE)


def test_view_stays_without_a_connection(connect, proxy, register, root):
    watched = Watched(connect(proxy.hosts), root)
    first, _ = register("a", "b")
    watched.shows("ab")
    assert not watched.view.stale
    proxy.refuse()
    proxy.cut()
    until(lambda: watched.view.stale)
    first.deregister(LIMIT_S)
    assert sorted(watched.view.instances) == ["a", "b"]
    proxy.admit()
    watched.shows("b")
    until(lambda: not watched.view.stale)
    assert watched.told(Kind.REMOVED) == ["a"]
    watched.view.stop()


def test_mass_loss_keeps_the_instances(watched, proxy, register, root):
    register(*"abc", hosts=proxy.hosts)
    watched.shows("abc")
    proxy.refuse()
    proxy.expire()
    until(lambda: watched.view.client.get_children(f"{root}/orders") == [])
    until(lambda: watched.view.stale)
    assert sorted(watched.view.instances) == ["a", "b", "c"]
    assert len(watched.view.available) == 3
    proxy.admit()
    until(lambda: not watched.view.stale)
    watched.shows("abc")
    proxy.refuse()
    proxy.expire()
    until(lambda: watched.view.client.get_children(f"{root}/orders") == [])
    until(lambda: watched.view.stale)
    watched.view.accept()
    watched.shows("")
    assert not watched.view.stale


def test_deregistered_instances_may_all_go(watched, register):
    registrations = register(*"abc")
    watched.shows("abc")
    for each in registrations:
        assert each.deregister(LIMIT_S)
    watched.shows("")
    until(lambda: not watched.view.stale)


def test_instance_leaves_without_permission_to_record_it(watched, connect, root):
    client = connect()
    path = f"/zkpy/departed{root}/orders"
    client.ensure_path(f"/zkpy/departed{root}")
    client.create(path, acl=READ_ACL_UNSAFE)
    with ServiceRegistration(client, root, instance("a")):
        watched.shows("a")
    watched.shows("")
    assert client.get(path)[0] == b""


def test_znode_without_data_is_ignored(watched, connect, root):
    client = connect()
    client.ensure_path(f"{root}/orders")
    client.create(f"{root}/orders/b", None)
    assert client.get(f"{root}/orders/b")[0] is None
    client.create(f"{root}/orders/a", encode(instance("a")))
    watched.shows("a")
    assert list(watched.view.unreadable) == ["b"]


def test_view_is_stale_until_it_was_read_again(connect, proxy, root):
    """Even if a listener delays the read."""
    client, other = connect(proxy.hosts), connect()
    watched = Watched(client, root)
    called, go_on = threading.Event(), threading.Event()

    def told(event):
        called.set()
        go_on.wait(LIMIT_S)

    other.ensure_path(f"{root}/orders")
    until(lambda: not watched.view.stale)
    watched.view.add_listener(told)
    other.create(f"{root}/orders/a", encode(instance("a")))
    assert called.wait(LIMIT_S)
    proxy.cut()
    until(lambda: watched.view._loop.breaks and client.connected)
    assert watched.view.stale
    go_on.set()
    until(lambda: not watched.view.stale)
    watched.view.stop()
    watched.view.accept()
    assert watched.view.stale


def test_accept_does_not_call_listeners(connect, root):
    """The view's own thread calls them, and they may stop it. If accept called them, it would hold
    a lock that this thread needs, and wait for its end."""
    client, other = connect(), connect()
    watched = Watched(client, root)
    other.ensure_path(f"{root}/orders")
    for name in "abc":
        other.create(f"{root}/orders/{name}", encode(instance(name)))
    watched.shows("abc")
    for name in "abc":
        other.delete(f"{root}/orders/{name}")
    until(lambda: len(watched.view._view._view.suspects()) == 3)
    callers = []

    def told(event):
        callers.append(threading.current_thread())
        watched.view.stop()

    watched.view.add_listener(told)
    watched.view.accept()
    watched.view._loop._thread.join(LIMIT_S)
    assert set(callers) == {watched.view._loop._thread}
    assert not watched.view._loop._thread.is_alive()


def test_stopped_view_leaves_nothing_behind(connect, root):
    client, other = connect(), connect()
    before = threading.enumerate()
    with ServiceRegistration(other, root, instance("a")):
        for _ in range(3):
            with ServiceView(client, root, "orders") as view:
                view.wait(bool, LIMIT_S)
        assert len(begun_since(before)) == 1
        # One watch for each path, without listeners.
        for watchers in (client._child_watchers, client._data_watchers):
            assert [len(watch.watches) for each in watchers.values() for watch in each] == [0]


def test_find_and_list_read_once(connect, root):
    client = connect()
    assert list_services(client, root) == []
    assert find(client, root, "orders").instances == {}
    with (
        ServiceRegistration(client, root, instance("a")) as a,
        ServiceRegistration(client, root, instance("b")) as b,
    ):
        client.create(f"{root}/orders/x", b"gibberish")
        assert list_services(client, root) == ["orders"]
        first = find(client, root, "orders", timeout=LIMIT_S)
        assert first.instances == {"a": a.instance, "b": b.instance}
        assert first.changed == ("a", "b")
        assert find(client, root, "orders", since=first.zxid).changed == ()
        b.put_in_service(False)
        b.wait(LIMIT_S)
        second = find(client, root, "orders", since=first.zxid)
        assert (list(second.instances), second.changed) == (["a", "b"], ("b",))


# --- faults ------------------------------------------------------------------------------------


def test_view_survives_a_fault_at_every_request(fault_at, connect, victims):
    """In the end, the view shows the present instances, and has reported all of them."""
    calm = connect()

    def play(fault):
        with victims(fault) as (victim, base, _):
            watched = Watched(victim, base)
            registrations = [ServiceRegistration(calm, base, instance(name)) for name in "ab"]
            for each in registrations:
                each.register(LIMIT_S)
            watched.shows("ab")
            registrations[0].put_in_service(False)
            watched.view.wait(lambda found: not found["a"].is_in_service, LIMIT_S)
            registrations[0].deregister(LIMIT_S)
            watched.shows("b")
            registrations[1].deregister(LIMIT_S)
            watched.shows("")
            assert watched.told(Kind.ADDED) == watched.told(Kind.REMOVED) == ["a", "b"]
            watched.view.stop()

    assert 4 <= meet_all(play, fault_at, LIMIT) < LIMIT
