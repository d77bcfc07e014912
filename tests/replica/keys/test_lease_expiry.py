"""zkpy/replica/keys/lease_expiry.py."""

from tests.replica.keys.test_requests import KeysClient
from zkpy.wire import etcd as pb


def test_the_expiry_of_a_lease_spares_a_newer_lease_with_the_same_id(world):
    client = KeysClient(world)
    client.grant(7, 2)
    world.advance(1900)
    world.disk_works = False
    for request in (
        pb.LeaseRevokeRequest(ID=7),
        pb.LeaseGrantRequest(ID=7, TTL=60),
        pb.PutRequest(key=b"a", value=b"new", lease=7),
    ):
        client.keys.write(request, world.now)
    world.run()
    world.advance(500)
    world.disk_works = True
    world.run()
    assert client.get(b"a") == [b"new"] and client.time_to_live(7).granted == 60
    world.advance(61_000)
    assert client.get(b"a") == []


def test_a_lease_expires_although_an_earlier_one_with_its_id_was_revoked(world):
    client = KeysClient(world)
    client.grant(7, 2)
    client.write(pb.LeaseRevokeRequest(ID=7))
    client.grant(7, 2)
    world.advance(2500)
    assert not client.keys.leases()
