"""zkpy/etcd/kv.py, cluster.py: what the protocol's side adds to the core's answers."""

import gc

import pytest

from zkpy.wire.etcd import (
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.etcd_admin import AlarmRequest, HashKVRequest


def test_the_header_has_the_revision_of_the_request(scene):
    put = scene.ask("Put", PutRequest(key=b"a", value=b"1"))
    found = scene.ask("Range", RangeRequest(key=b"a"))
    assert (put.header.revision, found.header.revision) == (2, 2)
    assert put.header.cluster_id and put.header.member_id and put.header.raft_term
    assert KeyValue.decode(found.kvs[0]) == KeyValue(
        key=b"a", value=b"1", create_revision=2, mod_revision=2, version=1
    )


def test_a_transaction_without_writes_is_a_read(scene):
    read = RequestOp(request_range=RangeRequest(key=b"a"))
    before = scene.solo.replica.state.zxid
    answer = scene.ask("Txn", TxnRequest(success=[read, RequestOp(request_txn=TxnRequest())]))
    assert answer.succeeded and scene.solo.replica.state.zxid == before
    write = TxnRequest(failure=[RequestOp(request_delete_range=DeleteRangeRequest(key=b"a"))])
    scene.ask("Txn", TxnRequest(success=[RequestOp(request_txn=write)]))
    assert scene.solo.replica.state.zxid > before


@pytest.mark.parametrize("limit", [0, 1, 1000, 1001, 2500, 9999])
def test_a_streamed_range_is_the_range_in_parts(scene, limit):
    for number in range(2500):
        scene.api.keys.write(PutRequest(key=b"%06d" % number), scene.solo.now)
    scene.run()
    request = RangeRequest(key=b"0", range_end=b"1", limit=limit)
    whole = scene.ask("Range", request)
    call = scene.start("RangeStream", request)
    parts = [each.range_response for each in call.messages]
    assert [kv for part in parts for kv in part.kvs] == whole.kvs
    assert [part.header is None for part in parts] == [True] * (len(parts) - 1) + [False]
    assert (parts[-1].count, parts[-1].more) == (whole.count, whole.more)
    assert call.status == (0, "")


def test_a_streamed_range_shows_one_revision_and_waits_for_its_client(scene):
    for number in range(1500):
        scene.api.keys.write(PutRequest(key=b"%06d" % number), scene.solo.now)
    scene.run()
    request = RangeRequest(key=b"0", range_end=b"1")
    whole = scene.ask("Range", request)
    call = scene.start("RangeStream", request, reads=False)
    assert len(call.messages) == 1
    scene.ask("DeleteRange", DeleteRangeRequest(key=b"0", range_end=b"1"))
    call.reads = True
    scene.api.resume(call)
    scene.run()
    assert [kv for part in call.messages for kv in part.range_response.kvs] == whole.kvs


def test_what_is_not_there_says_what_to_do(scene):
    code, said = scene.ask("MemberAdd")
    assert code == 12 and "in zoo.cfg, or with `zkpy reconfig`" in said
    assert "etcdManagesMembers=true" in said
    assert scene.ask("Alarm", AlarmRequest(action=1, alarm=2))[0] == 12


def test_an_alarm_stops_writes_that_need_room(scene):
    for member in (0, 7):
        assert scene.ask("Alarm", AlarmRequest(action=1, memberID=member, alarm=1)).alarms
    alarms = scene.ask("Alarm", AlarmRequest()).alarms
    assert [each.memberID for each in alarms] == [0, 7]
    full = (8, "etcdserver: mvcc: database space exceeded")
    put = PutRequest(key=b"a")
    inner = TxnRequest(success=[RequestOp(request_put=put)])
    assert scene.ask("Put", put) == scene.ask("LeaseGrant") == full
    assert scene.ask("Txn", TxnRequest(failure=[RequestOp(request_txn=inner)])) == full
    assert scene.ask("DeleteRange", DeleteRangeRequest(key=b"a")).header
    assert len(scene.ask("Status").errors) == 2
    for member in (0, 7):
        assert scene.ask("Alarm", AlarmRequest(action=2, memberID=member, alarm=1)).alarms
    assert scene.ask("Alarm", AlarmRequest(action=2)).alarms == ()
    assert scene.ask("Put", put).header


def test_hashes_are_those_of_the_revision(scene):
    scene.ask("Put", PutRequest(key=b"a", value=b"1"))
    first = scene.ask("HashKV", HashKVRequest())
    scene.ask("Put", PutRequest(key=b"a", value=b"2"))
    assert scene.ask("HashKV", HashKVRequest()).hash != first.hash
    again = scene.ask("HashKV", HashKVRequest(revision=2))
    assert (again.hash, again.hash_revision) == (first.hash, 2)


@pytest.mark.patches
def test_large_values_are_hashed_in_several_passes(scene, monkeypatch):
    for number in range(10):
        scene.ask("Put", PutRequest(key=b"%d" % number, value=bytes(1000)))
    whole, passes = scene.ask("HashKV"), scene.passes
    monkeypatch.setattr("zkpy.etcd.kv.PART_BYTES", 1000)
    assert scene.ask("HashKV") == whole and scene.passes - passes >= 10


def test_status(scene):
    assert scene.ask("Status").dbSize > 0  # etcdctl divides by it
    scene.ask("Put", PutRequest(key=b"a", value=b"1"))
    status = scene.ask("Status")
    assert status.leader == status.header.member_id and status.dbSizeInUse == status.dbSize
    assert status.version.startswith("3.6.") and status.errors == ()


def test_the_hash_of_no_keys_is_not_0(scene):
    assert scene.ask("Hash").hash == scene.ask("HashKV").hash != 0


def test_a_refusal_within_several_steps_leaves_no_garbage(scene):
    """The server's garbage collector is off."""
    gc.collect()
    gc.disable()
    try:
        assert scene.ask("RangeStream", RangeRequest(key=b"a", revision=99))[0] == 11
        assert gc.collect() == 0
    finally:
        gc.enable()
