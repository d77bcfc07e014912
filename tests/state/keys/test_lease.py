"""The table of leases, and its way through a snapshot."""

import struct

import pytest

from tests.state.keys.test_keyspace import load
from zkpy.state.keys import etcd_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.lease import Lease, Leases
from zkpy.state.keys.snapshot import KeysReader, KeysWriter
from zkpy.state.keys.work import FEW
from zkpy.wire.etcd import LeaseGrantRequest, LeaseRevokeRequest, PutRequest


def ids(rng, count):
    return [rng.getrandbits(64) - (1 << 63) for _ in range(count)]


def filled(leases):
    keys = Keyspace()
    for ttl, lease in enumerate(leases, 2):
        etcd_rules.apply(keys, LeaseGrantRequest(ID=lease, TTL=ttl))
        if ttl % 3 == 0:
            etcd_rules.apply(keys, PutRequest(key=b"%d" % ttl, lease=lease))
    return keys


def content(keys):
    return {lease: (held.ttl, list(held.keys)) for lease, held in keys.leases.items()}


def test_a_few_leases_stay_in_the_order_of_their_grants(rng):
    leases = ids(rng, FEW)
    assert list(load(filled(leases), 100)[0].leases) == leases


@pytest.mark.parametrize("count", [1, FEW, 3 * FEW])
def test_a_list_of_leases_shows_no_later_change(rng, count):
    table, before, later = Leases(), ids(rng, count), ids(rng, FEW)
    for lease in before:
        table.put(lease, Lease(2))
    listed = iter(table)
    for lease in later:
        table.put(lease, Lease(2))
    assert all(table.pop(lease) for lease in before) and table.pop(before[0]) is None
    assert sorted(listed) == sorted(before)
    assert sorted(table) == sorted(later) and len(table) == FEW


def test_a_snapshot_has_the_leases_of_its_beginning_in_one_chunk(rng):
    """Earlier releases read no other form."""
    leases = ids(rng, 3 * FEW)
    keys = filled(leases)
    before, digest, writer = content(keys), keys.digest, KeysWriter({1: keys})
    for lease in leases[:FEW]:
        etcd_rules.apply(keys, LeaseRevokeRequest(ID=lease))
    for _ in range(2):
        assert not writer.complete
        writer.advance(FEW)
    assert writer.complete
    chunks, reader = list(iter(lambda: writer.next_chunk(100), None)), KeysReader()
    packed = struct.iter_unpack(">qq", chunks[0][struct.calcsize(">BBqqIII") :])
    assert sorted(packed) == sorted((lease, ttl) for lease, (ttl, _) in before.items())
    for chunk in chunks:
        reader.feed(chunk)
    assert len(list(reader.load_leases())) == 2
    loaded = reader.finish()[1]
    assert (content(loaded), loaded.digest) == (before, digest)


def test_a_snapshot_with_a_key_of_an_unknown_lease_is_refused():
    chunks, reader = load(filled([1, 2]), 100)[1], KeysReader()
    for chunk in (chunks[0][:-16] + struct.pack(">qq", 3, 3), *chunks[1:]):
        reader.feed(chunk)
    with pytest.raises(ValueError, match="3 leases"):
        reader.finish()
