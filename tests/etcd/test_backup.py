"""zkpy/etcd/backup.py: what the file has.  In tests/programs/test_etcd.py, etcd reads it."""

import dataclasses
import hashlib
import random
import struct
from itertools import pairwise

import pytest

from tests.etcd import stores
from tests.etcd.scene import Scene
from tests.etcd.test_auth import DENIED, INVALID, anna, cheap_passwords  # noqa: F401
from zkpy.base.steps import batched, finish
from zkpy.etcd.backup import NO_DATA, TOO_MANY
from zkpy.etcd.bolt_format import StoredLease
from zkpy.etcd.database_file import DatabaseFile
from zkpy.etcd.users import USER_EMPTY
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.row import key_of, pack
from zkpy.wire.etcd import (
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.etcd_admin import (
    AlarmAction,
    AlarmRequest,
    AlarmType,
    AuthRoleAddRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest,
)
from zkpy.zab.quorum import VoterSet

PAGE = 4096
LEAF = 2


class File:
    """Reads a database of bbolt."""

    def __init__(self, data):
        assert len(data) % PAGE == 0
        self.data = data
        self.seen = {0, 1, 2, 3}
        magic, _, size, _, root, _, _, self.pages, _ = struct.unpack_from("<IIIIQQQQQ", data, 16)
        assert (magic, size, self.pages * PAGE) == (0xED0CDAED, PAGE, len(data))
        buckets = dict(self.read(root))
        self.buckets = {
            name: list(self.read(struct.unpack("<QQ", value)[0])) for name, value in buckets.items()
        }
        for entries in self.buckets.values():
            assert all(one < other for (one, _), (other, _) in pairwise(entries))
        assert self.seen == {*range(self.pages)}

    def read(self, number):
        """The entries of a tree, in its order."""
        start = number * PAGE
        own, kind, count, more = struct.unpack_from("<QHHI", self.data, start)
        assert own == number and (kind == LEAF or count >= 2)
        self.seen |= {*range(number, number + more + 1)}
        for at in range(start + 16, start + 16 + 16 * count, 16):
            if kind == LEAF:
                _, way, key, value = struct.unpack_from("<IIII", self.data, at)
                middle = at + way + key
                yield self.data[at + way : middle], self.data[middle : middle + value]
            else:
                way, key, child = struct.unpack_from("<IIQ", self.data, at)
                below = list(self.read(child))
                assert below[0][0] == self.data[at + way : at + way + key]
                yield from below


def save(scene):
    return unpack(scene.start("Snapshot"))


def unpack(call):
    assert call.status == (0, "")
    *parts, last = call.messages
    data = b"".join(part.blob for part in parts)
    assert last.blob == hashlib.sha256(data).digest()
    assert [part.remaining_bytes for part in parts][-1:] == [0]
    return File(data).buckets


def test_an_empty_server_has_an_empty_file(scene):
    buckets = save(scene)
    assert [*buckets] == [b"key", b"lease", b"meta", b"zkpyAuth"]
    assert buckets[b"key"] == buckets[b"lease"] == []


@pytest.mark.parametrize("count", [1, 70, 9000])
def test_all_keys_are_there_in_the_order_of_their_revisions(scene, count):
    """As many as need one page, two, and a tree with three levels."""
    for number in range(count):
        scene.api.keys.write(
            PutRequest(key=b"%d" % (number * 7919 % count), value=b"v" * 60), scene.solo.now
        )
    scene.run()
    scene.ask("Put", PutRequest(key=b"long", value=b"x" * 20_000))
    scene.ask("Put", PutRequest(key=b"0", value=b"again"))
    rows = [row for _, row in save(scene)[b"key"]]
    assert sorted(rows) == sorted(scene.ask("Range", RangeRequest(key=b"\0", range_end=b"\0")).kvs)


def test_rows_are_sorted_however_their_revisions_are_spread():
    """Many share a revision, many lie close together, and some lie far from all others."""
    revisions = [7] * 3000 + [*range(10_000, 20_000)] + [1 << bits for bits in range(20, 63)]
    rows = [pack(b"%d" % n, 2, each, 1, b"", 0) for n, each in enumerate(revisions)]
    random.Random(1).shuffle(rows)
    file = DatabaseFile()
    finish(file.plan(max(revisions), [*batched(rows)], {}, {}))
    entries = File(b"".join(iter(file.read, b""))).buckets[b"key"]
    assert [struct.unpack_from(">q", key)[0] for key, _ in entries] == revisions
    assert sorted(row for _, row in entries) == sorted(rows)


def test_the_revision_and_leases_are_kept(scene):
    lease = scene.ask("LeaseGrant", LeaseGrantRequest(TTL=60)).ID
    scene.ask("Put", PutRequest(key=b"a", lease=lease))
    deleted = scene.ask("DeleteRange", DeleteRangeRequest(key=b"a"))
    buckets = save(scene)
    ((key, stored),) = buckets[b"lease"]
    assert (key, StoredLease.decode(stored)) == (
        struct.pack(">q", lease),
        StoredLease(ID=lease, TTL=60),
    )
    revision = struct.pack(">qcq", deleted.header.revision, b"_", 0)
    assert dict(buckets[b"meta"])[b"finishedCompactRev"] == revision


def test_keys_of_one_transaction_have_numbers(scene):
    puts = [RequestOp(request_put=PutRequest(key=key)) for key in (b"b", b"a")]
    scene.ask("Txn", TxnRequest(success=puts))
    keys = [key for key, _ in save(scene)[b"key"]]
    assert keys == [struct.pack(">qcq", 2, b"_", number) for number in (0, 1)]


def test_a_client_that_does_not_read_gets_no_more(scene):
    for number in range(10):
        scene.ask("Put", PutRequest(key=b"%d" % number, value=b"x" * 500_000))
    call = scene.start("Snapshot", reads=False)
    assert len(call.messages) == 1 and call.status is None
    call.reads = True
    scene.api.resume(call)
    scene.run()
    assert len(call.messages) > 10 and call.status == (0, "")


def test_only_two_files_are_under_way_at_a_time(scene):
    first, _, third = (scene.start("Snapshot", reads=False) for _ in range(3))
    assert third.status == TOO_MANY
    first.leave()
    assert b"key" in save(scene)


def test_users_are_there_for_zkpy_to_restore(scene):
    scene.ask("UserAdd", AuthUserAddRequest(name="ann", password="pw"))
    scene.ask("Alarm", AlarmRequest(action=AlarmAction.ACTIVATE, alarm=AlarmType.NOSPACE))
    assert [key for key, _ in save(scene)[b"zkpyAuth"]] == [b"users/ann"]


@pytest.mark.parametrize("shape", stores.SHAPES)
def test_a_store_of_any_shape_keeps_the_rules_of_bbolt(shape):
    store = stores.Store(shape)
    buckets = File(store.pack()[:-32]).buckets
    assert sorted(row for _, row in buckets[b"key"]) == sorted(store.rows)
    assert len(buckets[b"lease"]) == len(store.leases)
    assert dict(buckets[b"zkpyAuth"]) == store.users


def save_at_survivor(before, token=""):
    """The call at that member after a restart, as one of three voters without the others.  Its log
    does not say that the last write is committed."""
    disk, three = before.solo.recovered(), VoterSet.of([1, 2, 3]).encode()
    identity = dataclasses.replace(disk.identity, voters=three, proposed_voters=three)
    scene = Scene(recovered=dataclasses.replace(disk, identity=identity), voters=(1, 2, 3))
    call = scene.start("Snapshot", token=token)
    scene.advance(4000)
    assert not scene.api.status.leader
    return call, scene


def test_a_member_without_a_quorum_gives_all_that_its_log_has(scene):
    lease = scene.ask("LeaseGrant", LeaseGrantRequest(TTL=60)).ID
    scene.ask("Put", PutRequest(key=b"first", lease=lease))
    scene.ask("Put", PutRequest(key=b"last", lease=lease))
    call, survivor = save_at_survivor(scene)
    assert [key_of(row) for _, row in unpack(call)[b"key"]] == [b"first", b"last"]
    state = survivor.api.keys.keyspace(1)
    assert (state.table.count, state.leases[lease].keys) == (1, [b"first"])


@pytest.mark.parametrize("is_last_write", [True, False])
def test_a_member_without_a_quorum_gives_protected_keys_to_no_stranger(scene, is_last_write):
    scene.ask("Put", PutRequest(key=b"secret"))
    scene.ask("UserAdd", AuthUserAddRequest(name="root", password="pw"))
    scene.ask("RoleAdd", AuthRoleAddRequest(name="root"))
    scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user="root", role="root"))
    scene.ask("AuthEnable")
    if not is_last_write:
        scene.api.keys.write(PutRequest(key=b"later"), scene.solo.now)
        scene.run()
    assert scene.ask("Snapshot") == USER_EMPTY
    call, _ = save_at_survivor(scene)
    assert (call.status, call.messages) == (USER_EMPTY, [])


def test_a_member_without_a_quorum_takes_the_token_of_root(scene, anna):  # noqa: F811
    scene.ask("Put", PutRequest(key=b"secret"))
    assert save_at_survivor(scene, anna)[0].status == DENIED
    assert len(unpack(save_at_survivor(scene, scene.token)[0])[b"key"]) == 1


@pytest.mark.parametrize("end", ["password", "lease"])
def test_a_member_without_a_quorum_refuses_a_token_that_its_log_ends(scene, anna, end):  # noqa: F811
    scene.ask("Put", PutRequest(key=b"secret"))
    if end == "password":
        scene.ask("UserChangePassword", AuthUserChangePasswordRequest(name="root", password="new"))
    else:
        lease = scene.api.tokens.lease_for(scene.token).ID
        scene.api.keys.write(LeaseRevokeRequest(ID=lease), scene.solo.now, ETCD_AUTH)
        scene.run()
    call, _ = save_at_survivor(scene, scene.token)
    assert (call.status, call.messages) == (INVALID, [])


def test_a_member_with_neither_quorum_nor_keys_gives_no_empty_file(scene):
    scene.ask("LeaseGrant", LeaseGrantRequest(TTL=60))
    assert save_at_survivor(scene)[0].status == NO_DATA
    empty = Scene(voters=(1, 2, 3))
    call = empty.start("Snapshot")
    empty.advance(8000)
    assert call.status == NO_DATA
