"""What one member shows and tells a client, by the identities of its connection."""

import pytest

from tests.replica import lone_leader as ask
from tests.simulator.single_server import Solo
from zkpy.replica.zookeeper.identities import Authenticator, digest_id
from zkpy.replica.zookeeper.watch_events import CHECKED, EVENT_WORK
from zkpy.wire import records
from zkpy.wire.codes import XID_AUTH, ErrorCode, EventType, OpCode, WatchMode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import ACL, AuthPacket

ANNS = [ACL(31, "digest", digest_id(b"ann:pw"))]
CREATED, DELETED, CHANGED = (
    EventType.NODE_CREATED,
    EventType.NODE_DELETED,
    EventType.NODE_DATA_CHANGED,
)


def log_in(client, auth=b"ann:pw", scheme="digest"):
    """Return the error of the reply; None if there is no reply."""
    client.events.clear()
    client.send(OpCode.AUTH, AuthPacket(0, scheme, auth), XID_AUTH)
    client.world.run()
    return client.replies[0].error if client.replies else None


def connect_with(world, subject):
    client_up = world.replica.client_up

    class Certified:
        def __getattr__(self, name):
            return getattr(replica, name)

        def client_up(self, *arguments):
            client_up(*arguments, subject)

    replica, world.replica = world.replica, Certified()
    client = world.connect()
    world.replica = replica
    return client


@pytest.fixture
def ann(world):
    client = world.connect()
    log_in(client)
    return client


def watch_all(world):
    client = world.connect()
    client.ask(OpCode.ADD_WATCH, records.AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE))
    return client


# --- identities


def test_a_certificate_meets_a_required_login_and_counts_towards_the_limit():
    world = Solo(authenticator=Authenticator(required=("x509",)), identity_bytes_max=100)
    assert world.connect().get("/").error == ErrorCode.SESSION_CLOSED_REQUIRE_SASL_AUTH
    client = connect_with(world, "CN=" + "a" * 70)
    assert client.get("/").error == ErrorCode.OK
    assert log_in(client, b"", "x509") == ErrorCode.OK
    assert log_in(client) == ErrorCode.AUTH_FAILED


def test_a_certificate_or_a_list_of_ensembles_opens_no_other_scheme():
    world = Solo(authenticator=Authenticator(ensembles=()))
    client = connect_with(world, "CN=ann")
    assert log_in(client, b"", "super") == ErrorCode.AUTH_FAILED and client.closed
    assert "failed: scheme 'super'" in world.failures[0]


def test_a_client_of_another_ensemble_is_disconnected_without_an_answer():
    world = Solo(authenticator=Authenticator(ensembles=("red",)))
    client = world.connect()
    assert log_in(client, b"blue", "ensemble") is None and client.closed


@pytest.mark.parametrize(
    "limit",
    [{"identities_max": 2}, {"identity_bytes_max": len("127.0.0.1" + ANNS[0].id)}],
    ids=["number", "bytes"],
)
def test_a_connection_with_too_many_identities_is_closed(limit):
    client = Solo(**limit).connect()
    assert [log_in(client), log_in(client), client.closed] == [ErrorCode.OK, ErrorCode.OK, False]
    assert log_in(client, b"bob:pw") == ErrorCode.AUTH_FAILED and client.closed


# --- reads


def test_each_item_of_a_multi_read_needs_the_right_to_read(world, ann):
    ann.ask(*ask.create("/own", acl=ANNS, data=b"hidden"))
    read = MultiRequest([(OpCode.GET_DATA, records.GetDataRequest("/own", False))])
    for client, is_shown in ((ann, True), (world.connect(), False)):
        assert ("hidden" in repr(client.ask(OpCode.MULTI_READ, read).body)) == is_shown


# --- events


def test_an_event_goes_only_to_watchers_that_may_read_its_znode(world, ann):
    stranger, owner = watch_all(world), watch_all(world)
    log_in(owner)
    steps = ask.create("/a"), ask.create("/own", acl=ANNS), ask.create("/b")
    ann.ask(*ask.multi(*steps, ask.set_data("/own"), ask.set_data("/b"), ask.delete("/own")))
    assert stranger.watch_events == [(CREATED, "/a"), (CREATED, "/b"), (CHANGED, "/b")]
    assert [kind for kind, path in owner.watch_events if path == "/own"] == [
        CREATED,
        CHANGED,
        DELETED,
    ]
    assert not stranger.closed


@pytest.mark.parametrize(("old", "new", "told"), [(ANNS, None, CREATED), (None, ANNS, DELETED)])
def test_a_znode_that_a_multi_replaces_tells_each_event_by_its_own_acl(world, ann, old, new, told):
    """A change may belong to either znode, so it needs both."""
    hidden = [ACL(30, "world", "anyone")]
    ann.ask(*ask.create("/a", acl=old and hidden))
    stranger = watch_all(world)
    ann.ask(*ask.multi(ask.set_data("/a"), ask.delete("/a"), ask.create("/a", acl=new and hidden)))
    assert stranger.watch_events == [(told, "/a")]


def test_a_hidden_znode_that_a_multi_creates_and_deletes_is_not_told(world, ann):
    stranger = watch_all(world)
    ann.ask(*ask.multi(ask.create("/a", acl=ANNS), ask.delete("/a")))
    assert stranger.watch_events == []


def test_a_watcher_that_has_missed_an_event_gets_no_later_one():
    """It catches up after its connection is closed.  A gap would go unnoticed."""
    world = Solo(request_work_max=1)
    events = world.replica.clients._events
    writer, watcher = world.connect(), world.connect()
    checks = events._count_checks(10)
    assert checks == 2 + 1000, "a setWatches and one check for each connection always fit"
    roomy = Solo(request_work_max=900 * EVENT_WORK).replica.clients._events
    assert roomy._count_checks(100) == 1000 + 800 // CHECKED
    paths = [f"/{number}" for number in range(checks + 1)]
    lost = {path: (ACL(1, "world", "anyone"), ACL(1, "digest", f"{path}:x")) for path in paths}
    events.notify([([watcher.link], DELETED, path) for path in [*paths, "/open"]], 5, lost)
    world.run()
    assert [path for _, path in watcher.watch_events] == paths[:-1]
    assert watcher.closed and not writer.closed


def test_skipping_acls_lets_every_client_read():
    client = Solo(authenticator=Authenticator(skip_acl=True)).connect()
    client.ask(*ask.create("/own", acl=ANNS))
    assert client.get("/own").error == ErrorCode.OK
