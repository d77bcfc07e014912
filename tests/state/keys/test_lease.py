"""Leases, and their way through a snapshot."""

import struct

import pytest

from tests.state.keys.test_keyspace import load
from zkpy.state.keys import etcd_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.snapshot import KeysReader, KeysWriter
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


def test_leases_stay_in_the_order_of_their_grants(rng):
    leases = ids(rng, 100)
    assert list(load(filled(leases), 100)[0].leases) == leases


def test_a_snapshot_has_the_leases_of_its_beginning_in_one_chunk(rng):
    """Earlier releases read no other form."""
    leases = ids(rng, 3 * 100)
    keys = filled(leases)
    before, digest, writer = content(keys), keys.digest, KeysWriter({1: keys})
    for lease in leases[:100]:
        etcd_rules.apply(keys, LeaseRevokeRequest(ID=lease))
    chunks, reader = list(iter(lambda: writer.next_chunk(100), None)), KeysReader()
    packed = struct.iter_unpack(">qq", chunks[0][struct.calcsize(">BBqqIII") :])
    assert sorted(packed) == sorted((lease, ttl) for lease, (ttl, _) in before.items())
    for chunk in chunks:
        reader.feed(chunk)
    loaded = reader.finish()[1]
    assert (content(loaded), loaded.digest) == (before, digest)


def test_a_snapshot_with_a_key_of_an_unknown_lease_is_refused():
    chunks, reader = load(filled([1, 2]), 100)[1], KeysReader()
    reader.feed(chunks[0][:-16] + struct.pack(">qq", 3, 3))
    with pytest.raises(LookupError):
        reader.feed(chunks[1])
