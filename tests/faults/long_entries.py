"""Prints a log with long entries, its digests and two snapshots of it, as JSON.

`test_long_entries.py` runs this program with the release that applied such entries in parts, so it
uses only names that this release has.
"""

import json
import sys

from zkpy.simulator.single_server import Solo

from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.snapshot import SnapshotWriter
from zkpy.wire import etcd as pb
from zkpy.wire.codes import OpCode
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import OPEN_ACL, CheckVersionRequest, CreateRequest, DeleteRequest

COUNT = 3500
"""More operations, keys and leases than that release handled in one pass."""
LOCKS = 1200
ONE, TWO, THREE = (letter * 36 for letter in "abc")


def create(path, data=b"", flags=0):
    return OpCode.CREATE, CreateRequest(path, data, list(OPEN_ACL), flags)


def multis():
    quota = "/zookeeper/quota/p"
    yield [create("/p", bytes(10_000)), *[create(f"/p/{n}", b"x", n % 2) for n in range(COUNT)]]
    yield [create(quota), create(f"{quota}/zookeeper_stats"), create(f"{quota}/zookeeper_limits")]
    deletes = [(OpCode.DELETE, DeleteRequest(f"/p/{n}", -1)) for n in range(0, COUNT, 2)]
    yield [*deletes, (OpCode.CHECK, CheckVersionRequest("/none", 0))]
    yield deletes


def nested(operations, **fields):
    while len(operations) > 20:
        groups = [operations[at : at + 20] for at in range(0, len(operations), 20)]
        operations = [pb.RequestOp(request_txn=pb.TxnRequest(success=each)) for each in groups]
    return pb.TxnRequest(success=operations, **fields)


def put(number, **fields):
    return pb.RequestOp(request_put=pb.PutRequest(key=b"%04d" % number, **fields))


def etcd_requests():
    every = {"key": b"0", "range_end": b"9"}
    exist = pb.Compare(result=pb.CompareResult.GREATER, **every)
    read = pb.RequestOp(request_range=pb.RangeRequest(sort_order=pb.SortOrder.DESCEND, **every))
    half = pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=b"0", range_end=b"2"))
    yield [pb.LeaseGrantRequest(ID=lease << 20, TTL=9000) for lease in range(1, COUNT)]
    yield [nested([put(n, value=b"v", lease=(n % 2) << 20) for n in range(COUNT)])]
    yield [nested([*[put(n) for n in range(COUNT)], put(COUNT, lease=1)])]  # no such lease
    yield [nested([read, *[put(n, ignore_lease=True) for n in range(COUNT)]], compare=[exist])]
    yield [nested([put(COUNT), half, read])]
    yield [pb.CompactionRequest(revision=3)]
    yield [pb.LeaseRevokeRequest(ID=1 << 20)]


def consul_requests():
    def request(*operations):
        return ConsulRequest(operations=operations)

    def end(session):
        return Operation(verb=Verb.DESTROY_SESSION, session=session)

    for session, rules in (
        (ONE, {"lock_delay_ms": 1}),
        (TWO, {"lock_delay_ms": 60_000, "deletes": True}),
        (THREE, {"lock_delay_ms": 60_000, "ttl_s": 10}),
    ):
        names = [b"%d/%s" % (number, session[:1].encode()) for number in range(LOCKS)]
        locks = [Operation(verb=Verb.LOCK, key=name, session=session) for name in names]
        yield [request(Operation(verb=Verb.CREATE_SESSION, session=session, **rules))]
        yield [request(*locks[at : at + 100]) for at in range(0, LOCKS, 100)]
    yield [request(end(ONE), Operation(verb=Verb.GET, key=b"none"))]  # it is undone
    yield [request(end(ONE))]
    yield [request(Operation(verb=Verb.DELETE_TREE, key=b"1"), end(TWO))]


def main():
    world, digests, snapshots = Solo(), [], []
    replica, client = world.replica, world.connect(timeout_ms=40_000)

    def settle(ms=500):
        world.run()
        world.wall += ms
        world.advance(ms)
        assert replica.zxid == world.log[-1].zxid
        digests.append((replica.zxid, replica.digest))

    def save():
        writer = SnapshotWriter(replica.state)
        snapshots.append([chunk.hex() for chunk in iter(lambda: writer.next_chunk(1000), None)])

    for operations in multis():
        client.send(OpCode.MULTI, MultiRequest(operations))
        settle()
    for space, groups in ((ETCD, etcd_requests()), (CONSUL, consul_requests())):
        for number, requests in enumerate(groups):
            for request in requests:
                replica.keys.write(request, world.now, space)
            settle()
            if number == 5:
                save()
    client.send(OpCode.CLOSE_SESSION)
    settle(30_000)  # Consul's third session expires
    assert not replica.keys.leases(CONSUL) and not replica.state.sessions
    log = [(entry.zxid, entry.kind, entry.data.hex()) for entry in world.log]
    json.dump({"log": log, "digests": digests, "snapshots": snapshots}, sys.stdout)


if __name__ == "__main__":
    main()
