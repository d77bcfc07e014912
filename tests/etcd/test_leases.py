"""zkpy/etcd/leases.py, locks.py: leases, and what stands on them."""

import pytest

from zkpy.wire.etcd import (
    KeyValue,
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
)
from zkpy.wire.etcd_admin import (
    CampaignRequest,
    LeaderKey,
    LeaderRequest,
    LockRequest,
    ProclaimRequest,
    ResignRequest,
    UnlockRequest,
)


def grant(scene, lease=0, ttl=10):
    return scene.ask("LeaseGrant", LeaseGrantRequest(ID=lease, TTL=ttl)).ID


def keys(scene):
    found = scene.ask("Range", RangeRequest(key=b"\0", range_end=b"\0")).kvs
    return [KeyValue.decode(each).key for each in found]


def test_a_lease_lives_as_long_as_it_is_renewed(scene):
    lease = grant(scene)
    for key in (b"b", b"a"):
        scene.ask("Put", PutRequest(key=key, lease=lease))
    stream = scene.start("LeaseKeepAlive")
    for _ in range(4):
        scene.advance(6000)
        (alive,) = stream.request(LeaseKeepAliveRequest(ID=lease))
        assert (lease, 10) == (alive.ID, alive.TTL)
    left = scene.ask("LeaseTimeToLive", LeaseTimeToLiveRequest(ID=lease, keys=True))
    assert (left.grantedTTL, left.keys) == (10, [b"a", b"b"]) and 9 <= left.TTL <= 10
    scene.advance(12000)
    assert keys(scene) == []
    assert stream.request(LeaseKeepAliveRequest(ID=lease))[0].TTL == 0
    assert scene.ask("LeaseTimeToLive", LeaseTimeToLiveRequest(ID=lease)).TTL == -1
    stream.running.client_done()
    assert stream.status == (0, "")


def test_leases_are_listed_and_revoked(scene):
    grant(scene, 7), grant(scene, 8)
    assert [each.ID for each in scene.ask("LeaseLeases").leases] == [7, 8]
    scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=7))
    assert [each.ID for each in scene.ask("LeaseLeases").leases] == [8]
    refused = scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=7))
    assert refused == (5, "etcdserver: requested lease not found")


# --- locks


def lock(scene, lease):
    return scene.start("Lock", LockRequest(name=b"l", lease=lease))


def test_a_lock_goes_from_one_to_the_next(scene):
    first, second, third = [lock(scene, grant(scene, each)) for each in (1, 2, 3)]
    assert (first.status, second.status, third.status) == ((0, ""), None, None)
    assert first.messages[0].key == b"l/1" and keys(scene) == [b"l/1", b"l/2", b"l/3"]
    again = lock(scene, 1)
    assert again.messages[0].key == b"l/1"
    scene.ask("Unlock", UnlockRequest(key=b"l/1"))
    assert second.messages[0].key == b"l/2" and third.status is None
    scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=2))
    assert third.status == (0, "")


def test_a_client_that_leaves_leaves_no_key(scene):
    lock(scene, grant(scene, 1))
    waiting, last = lock(scene, grant(scene, 2)), lock(scene, grant(scene, 3))
    waiting.leave()
    assert keys(scene) == [b"l/1", b"l/3"] and last.status is None
    scene.ask("Unlock", UnlockRequest(key=b"l/1"))
    assert last.status == (0, "") and not scene.api.watches


def test_a_waiting_client_whose_lease_ends_hears_so(scene):
    lock(scene, grant(scene, 1))
    waiting = lock(scene, grant(scene, 2))
    scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=2))
    scene.ask("Unlock", UnlockRequest(key=b"l/1"))
    assert waiting.status == (2, "mutex: session is expired")


def test_a_lock_without_a_lease_gets_one(scene):
    key = scene.ask("Lock", LockRequest(name=b"l")).key
    (lease,) = scene.ask("LeaseLeases").leases
    assert key == b"l/%x" % lease.ID
    assert scene.ask("Lock", LockRequest(name=b"l", lease=99)) == (
        2,
        "etcdserver: requested lease not found",
    )


# --- elections


def campaign(scene, lease, value):
    return scene.start("Campaign", CampaignRequest(name=b"e", lease=lease, value=value))


def test_an_election(scene):
    watcher = scene.start("Observe", LeaderRequest(name=b"e"))
    assert scene.ask("Leader", LeaderRequest(name=b"e")) == (2, "election: no leader")
    first = campaign(scene, grant(scene, 1), b"one")
    second = campaign(scene, grant(scene, 2), b"two")
    leader = first.messages[0].leader
    assert leader == LeaderKey(name=b"e", key=b"e/1", rev=leader.rev, lease=1)
    scene.ask("Proclaim", ProclaimRequest(leader=leader, value=b"eins"))
    found = scene.ask("Leader", LeaderRequest(name=b"e"))
    assert KeyValue.decode(found.kv).value == b"eins" and second.status is None
    scene.ask("Resign", ResignRequest(leader=leader))
    assert second.messages[0].leader.key == b"e/2"
    refused = scene.ask("Proclaim", ProclaimRequest(leader=leader, value=b"x"))
    assert refused == (2, "election: not leader")
    told = [KeyValue.decode(each.kv).value for each in watcher.news()]
    assert told == [b"one", b"eins", b"two"]
    watcher.leave()
    assert not scene.api.watches


@pytest.mark.parametrize("name", ["Proclaim", "Resign"])
def test_the_leader_key_is_needed(scene, name):
    assert scene.ask(name) == (2, '"leader" field must be provided')
