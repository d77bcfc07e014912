"""Members and an observer on a server: joins, departures, expired sessions, faults at requests."""

import threading

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError
from kazoo.security import make_digest_acl

from tests.recipes.faults import meet_all, until
from zkpy.recipes.membership import ClusterMember, ClusterObserver, Kind, TimeUp
from zkpy.recipes.membership.view import Status
from zkpy.testing.proxy import LIMIT_S

LONG_S = 600.0
LIMIT = 40


class Watched:
    """An observer, and its events."""

    def __init__(self, client, path, grace=LONG_S):
        self.observer = ClusterObserver(client, path, grace=grace)
        self.events = []
        self.observer.add_listener(self.events.append)
        self.observer.start()

    def wait(self, condition):
        """Wait for these members, and until all events were reported."""
        self.observer.wait(condition, LIMIT_S)
        until(lambda: self.observer._listeners.up_to_date)

    def alive(self, *names):
        self.wait(lambda members: sorted(alive(members)) == sorted(names))

    def told(self, kind):
        return [each.member.name for each in self.events if each.kind is kind and each.member]


def alive(members):
    return [name for name, its in members.items() if its.status is Status.ALIVE]


@pytest.fixture
def watched(connect, root):
    watched = Watched(connect(), root)
    yield watched
    watched.observer.stop()


@pytest.fixture
def join(connect, root):
    """join("a", "b") -> these members, each with a client of its own.  They leave in the end."""
    joined = []

    def start(*names, hosts=""):
        members = [ClusterMember(connect(hosts), root, name) for name in names]
        for member in members:
            member.join(LIMIT_S)
        joined.extend(members)
        return members

    yield start
    for member in joined:
        member.leave(timeout=0)


def test_observer_reports_joins_updates_and_departures(watched, connect, root):
    client = connect()
    with ClusterMember(client, root, "a", {"zone": "x"}) as member:
        assert member.present
        watched.alive("a")
        assert watched.observer.members["a"].member.metadata == {"zone": "x"}
        member.update({"zone": "y"})
        member.wait(LIMIT_S)
        watched.wait(lambda members: members["a"].member.metadata == {"zone": "y"})
    watched.wait(lambda members: not members)
    assert [each.kind for each in watched.events if each.member] == [
        Kind.JOINED,
        Kind.CHANGED,
        Kind.LEFT,
    ]
    assert client.get_children(f"{root}/members") == []


def test_stop_ends_a_wait(watched, connect, proxy, root, spawn):
    client = connect(proxy.hosts)
    proxy.refuse()
    proxy.cut()
    until(lambda: not client.connected)
    member = ClusterMember(client, root, "a")
    waits = [spawn(member.join), spawn(watched.observer.wait, bool, None)]
    until(lambda: member._loop.is_running)
    member.leave(0)
    watched.observer.stop()
    assert all(isinstance(each.exception(LIMIT_S), CancelledError) for each in waits)


def test_member_joins_again_as_a_new_incarnation(watched, client, root):
    member = ClusterMember(client, root, "a", {"zone": "x"})
    incarnations = [member.incarnation]
    for _ in range(2):
        with member:
            watched.alive("a")
            shown = watched.observer.members["a"].member
            assert (shown.incarnation, shown.metadata) == (member.incarnation, {"zone": "x"})
            incarnations.append(shown.incarnation)
        watched.wait(lambda members: not members)
    assert incarnations[0] == incarnations[1] != incarnations[2]


def test_oldest_member_is_master(watched, join):
    first, _ = join("b", "a")
    watched.alive("a", "b")
    assert watched.observer.master.name == "b"
    first.leave()
    watched.alive("a")
    assert watched.observer.master.name == "a"


def test_dead_member_is_suspect_first(connect, root):
    watched = Watched(connect(), root, grace=0.05)
    client = connect()
    ClusterMember(client, root, "a").join(LIMIT_S)
    watched.alive("a")
    client.stop()
    watched.wait(lambda members: not members)
    assert watched.told(Kind.SUSPECT) == watched.told(Kind.LEFT) == ["a"]
    watched.observer.stop()


def test_member_returns_after_an_expired_session(watched, join, proxy):
    (member,) = join("a", hosts=proxy.hosts)
    watched.alive("a")
    proxy.refuse()
    proxy.expire()
    watched.wait(lambda members: members["a"].status is Status.SUSPECT)
    until(lambda: not member.present)  # The observer may hear of a forced expiry first.
    proxy.admit()
    watched.alive("a")
    member.wait(LIMIT_S)
    assert watched.told(Kind.RETURNED) == ["a"]
    assert watched.told(Kind.LEFT) == []


def test_deleted_znode_is_created_again(watched, connect, root):
    client = connect()
    with ClusterMember(client, root, "a"):
        watched.alive("a")
        (node,) = client.get_children(f"{root}/members")
        client.delete(f"{root}/members/{node}")
        until(lambda: client.get_children(f"{root}/members") not in ([], [node]))
        # The observer may miss the moment without a znode, but it must not report a departure.
        watched.alive("a")
        assert watched.told(Kind.LEFT) == []


@pytest.mark.parametrize("end", ["leave", "crash"])
def test_replaced_incarnation_stays_away(end, watched, join, connect, root):
    (old,) = join("a")
    old._loop.stop()  # like a program that is killed, and whose session has not expired yet
    _, new = join("b", "a")
    watched.wait(
        lambda members: (
            len(members) == 2 and members["a"].member.joined > members["b"].member.joined
        )
    )
    if end == "leave":
        new.leave()
    else:
        new.client.stop()
    late = Watched(connect(), root)
    for each in (watched, late):
        each.alive("b")
        assert each.observer.master.name == "b"
    late.observer.stop()


def test_replaced_member_that_lives_counts_once_the_newer_one_has_left(watched, join):
    old, new = join("a", "a")
    until(lambda: old.client.exists(old._node.path).version == 2)
    watched.wait(lambda members: members and members["a"].member.incarnation == new.incarnation)
    assert new.client.exists(new._node.path).version == 0
    new.leave()
    watched.wait(lambda members: members and members["a"].member.incarnation == old.incarnation)


def test_hidden_list_of_departures_stops_neither_member_nor_observer(watched, join, client, root):
    member, _ = join("a", "b")
    client.create(f"{root}/departed", acl=[make_digest_acl("other", "secret", all=True)])
    watched.alive("a", "b")
    member.leave()
    watched.alive("b")


def test_mass_loss_keeps_the_members(watched, join, proxy):
    join(*"abc", hosts=proxy.hosts)
    watched.alive("a", "b", "c")
    proxy.refuse()
    proxy.expire()
    until(lambda: sorted(watched.told(Kind.SUSPECT)) == ["a", "b", "c"])
    until(lambda: watched.observer.stale)
    assert sorted(watched.observer.members) == ["a", "b", "c"]
    proxy.admit()
    watched.alive("a", "b", "c")
    until(lambda: not watched.observer.stale)
    assert watched.told(Kind.LEFT) == []
    proxy.refuse()
    proxy.expire()
    watched.alive()
    until(lambda: watched.observer.stale)
    watched.observer.accept()
    assert watched.observer.members == {}
    until(lambda: not watched.observer.stale)


def test_accept_does_not_call_listeners(watched, join, proxy):
    """The observer's own thread calls them, and they may stop it. If accept called them, it would
    hold a lock that this thread needs, and wait for its end."""
    join(*"abc", hosts=proxy.hosts)
    watched.alive("a", "b", "c")
    proxy.refuse()
    proxy.expire()
    watched.alive()
    callers = []

    def told(event):
        callers.append(threading.current_thread())
        watched.observer.stop()

    watched.observer.add_listener(told)
    watched.observer.accept()
    watched.observer._loop._thread.join(LIMIT_S)
    assert not watched.observer._loop._thread.is_alive()
    assert set(callers) == {watched.observer._loop._thread}
    assert watched.observer.stale


def test_observer_keeps_its_view_without_a_connection(connect, join, proxy, root):
    watched = Watched(connect(proxy.hosts), root)
    first, _ = join("a", "b")
    watched.alive("a", "b")
    proxy.refuse()
    proxy.cut()
    until(lambda: watched.observer.stale)
    first.leave()
    assert sorted(watched.observer.members) == ["a", "b"]
    proxy.admit()
    watched.alive("b")
    assert not watched.observer.stale
    assert watched.told(Kind.LEFT) == ["a"]
    watched.observer.stop()


def test_member_leaves_without_a_record_if_it_must(connect, join, proxy, root):
    (member,), witness = join("a", hosts=proxy.hosts), connect()
    proxy.refuse()
    proxy.cut()
    until(lambda: not member.client.connected)
    member.leave(timeout=0.01)
    proxy.admit()
    until(lambda: witness.get_children(f"{root}/members") == [])


def test_join_ends_after_its_timeout(connect, proxy, root):
    member = ClusterMember(connect(proxy.hosts), root, "a")
    proxy.refuse()
    proxy.cut()
    with pytest.raises(TimeUp):
        member.join(timeout=0.01)
    proxy.admit()
    member.wait(LIMIT_S)
    member.leave()


@pytest.mark.parametrize("name", ["", "a/b", "a~b"])
def test_unusable_names_are_refused(name):
    with pytest.raises(ValueError, match="cannot name a member"):
        ClusterMember(KazooClient(), "/x", name)


# --- faults ------------------------------------------------------------------------------------


@pytest.fixture
def play(request, connect, proxy, victims):
    """Two members and an observer, one of them behind the faults. In the end, all see the same."""
    calm = connect(proxy.hosts)

    def perform(fault):
        with victims(fault) as (victim, path, _):
            if request.param == "member":
                scene(calm, calm, victim, path)
            else:
                scene(victim, calm, calm, path)

    return perform


def scene(eye, first, second, path):
    watched = Watched(eye, path)
    members = [ClusterMember(first, path, "a"), ClusterMember(second, path, "b", {"load": 0})]
    for member in members:
        member.join(LIMIT_S)
    watched.alive("a", "b")
    members[1].update({"load": 1})
    watched.wait(lambda members: members["b"].member.metadata == {"load": 1})
    members[1].leave(LIMIT_S)
    # If its session ended, no departure was recorded, and it is suspect for the grace period.
    watched.alive("a")
    members[0].leave(LIMIT_S)
    watched.alive()
    watched.observer.stop()
    until(lambda: first.retry(first.get_children, f"{path}/members") == [])


@pytest.mark.parametrize("play", ["member", "observer"], indirect=True)
def test_membership_survives_a_fault_at_every_request(fault_at, play):
    assert 5 <= meet_all(play, fault_at, LIMIT) < LIMIT
    assert threading.active_count() < 200


@pytest.mark.sweep
@pytest.mark.parametrize("play", ["member", "observer"], indirect=True)
def test_membership_survives_a_restart_of_the_server_at_every_request(restart_at, play):
    assert 5 <= meet_all(play, restart_at, LIMIT) < LIMIT


def test_members_that_leave_at_once_need_few_requests_each(connect, proxy, root, watched, spawn):
    client = connect(proxy.hosts)
    members = [ClusterMember(client, root, f"m{number}") for number in range(60)]
    for each in members:
        each.join(LIMIT_S)
    watched.wait(lambda found: len(found) == 60)
    before = len(proxy.seen)
    proxy.stall()
    leaving = [spawn(each.leave, LIMIT_S) for each in members]
    until(lambda: not any(each._loop.is_running for each in members))
    proxy.flow()
    for each in leaving:
        each.result(LIMIT_S)
    watched.wait(lambda found: not found)
    assert (len(watched.told(Kind.LEFT)), watched.told(Kind.SUSPECT)) == (60, [])
    assert len(proxy.seen) - before < 60 * 20
    until(lambda: client.get_children(f"{root}/departed") == [])
