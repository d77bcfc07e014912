"""The longest steps of the core under large requests: `python tests/bench/steps.py`.

The event loop serves no other client during a step.  With ordinary sizes, none should take longer
than about 50 ms.  The largest requests that a server admits must stay well below the time after
which followers elect another leader.  The figures are processor time, which other programs on the
machine change little.  `--largest` also plays the scenes of `products.py`.
"""

import argparse
import gc
import multiprocessing
import sys
from bisect import bisect_left
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.bench import products
from tests.bench.metered import METER, Keys, ask, create_all, nested, peak_of, world_of
from tests.simulator.single_server import Client, Solo
from zkpy.base.compiled import COMPILED
from zkpy.base.effects import SnapEvent, SnapStep
from zkpy.base.limits import Limits
from zkpy.base.steps import batched
from zkpy.replica.keys import work_limit
from zkpy.replica.keys.work_limit import check_work
from zkpy.replica.zookeeper.watch_events import EVENT_WORK
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.refusals import Refusal
from zkpy.state.snapshot import SnapshotWriter
from zkpy.wire import etcd
from zkpy.wire.codes import OpCode, WatchMode
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    AddWatchRequest,
    CreateRequest,
    DeleteRequest,
    GetChildrenRequest,
    SetDataRequest,
)

EPHEMERAL = 1


def save(client: Client) -> None:
    """Make a snapshot, which lets a server with a full disk remove old files."""
    world = client.world
    world.replica.set_low_space(True, world.now)
    client.ask(OpCode.DELETE, DeleteRequest("/none", -1))
    while world.replica.snapshots.busy:
        world.advance(2)
    world.replica.set_low_space(False, world.now)


def receive_snap(world: Solo) -> None:
    """The server is sent its own state, as if by a leader."""
    replica, writer = world.replica, SnapshotWriter(world.replica.state)
    chunks = (
        SnapEvent(SnapStep.DATA, 0, each) for each in iter(partial(writer.next_chunk, 400), None)
    )
    events = [
        SnapEvent(SnapStep.BEGIN, writer.zxid),
        *chunks,
        SnapEvent(SnapStep.END, writer.digest),
    ]
    for event in events:
        replica.zab.member.inbox.add_snap_event(event)
        replica.handle_timer(world.now)
    while replica._received.counting is not None:
        replica.handle_timer(world.now)
    replica.zab.member.inbox.add_snap_event(SnapEvent(SnapStep.ADOPT, writer.zxid))
    replica.handle_timer(world.now)
    world.advance(60_000)


# --- ZooKeeper's requests


def multis(count):
    world, client = world_of()
    paths = [f"/{number:x}" for number in range(count)]
    for what, op, body in (
        ("creates", OpCode.CREATE, lambda path: CreateRequest(path, b"", list(OPEN_ACL), 0)),
        ("setData", OpCode.SET_DATA, lambda path: SetDataRequest(path, b"", -1)),
        ("deletes", OpCode.DELETE, lambda path: DeleteRequest(path, -1)),
    ):
        request = MultiRequest([(op, body(path)) for path in paths])
        yield f"a multi of {count:,} {what}", partial(ask, client, OpCode.MULTI, request)


def watchers(count, writes):
    world, client = world_of()
    watch = AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE)
    for _ in range(count):
        world.connect().send(OpCode.ADD_WATCH, watch)
    world.run()
    for link in [link for link in world.clients if link != client.link]:
        del world.clients[link]  # to decode their events would take longest
    multi = MultiRequest([(OpCode.SET_DATA, SetDataRequest("/", b"", -1))] * writes)
    what = f"{count:,} clients watch a multi of {writes:,}"
    yield what, partial(ask, client, OpCode.MULTI, multi)


def sessions(count):
    world, _ = world_of()
    for number in range(count):
        request = CreateRequest(f"/{number}", b"", list(OPEN_ACL), EPHEMERAL)
        world.connect(timeout_ms=10_000).send(OpCode.CREATE, request)
    world.run()
    yield f"{count:,} sessions expire together", partial(world.advance, 20_000)
    assert len(world.replica.state.sessions) == 1


def znodes(count):
    world, client = world_of()
    client.create("/t")
    paths = [f"/t/{number}" for number in range(count)]
    yield f"{count:,} znodes are created", partial(create_all, client, paths)
    paths.clear()
    yield "a snapshot of them is made", partial(save, client)
    listing = OpCode.GET_CHILDREN, GetChildrenRequest("/t", False)
    yield "they are listed", partial(ask, client, *listing)
    client.create("/zookeeper/quota/t")
    limits = CreateRequest("/zookeeper/quota/t/zookeeper_limits", b"", list(OPEN_ACL), 0)
    yield "they get their first quota", partial(ask, client, OpCode.CREATE, limits)
    yield "a leader's snapshot replaces them", partial(receive_snap, world)


# --- requests on keys

BY_VALUE = {"sort_target": etcd.SortTarget.VALUE, "sort_order": etcd.SortOrder.DESCEND}


def first(count):
    return {"key": b"k/", "range_end": b"k/%010d" % count}


def compares(count):
    differs = etcd.Compare(target=etcd.CompareTarget.VALUE, result=3, **first(count))
    return etcd.TxnRequest(compare=[differs])


def nested_puts(count):
    puts = [etcd.PutRequest(key=number.to_bytes(3, "big")) for number in range(1, count + 1)]
    return nested([etcd.RequestOp(request_put=put) for put in puts])


REQUESTS = {
    "a Range of {:,} keys": (b"Range", lambda n: etcd.RangeRequest(**first(n))),
    "{:,} keys without values": (b"Range", lambda n: etcd.RangeRequest(**first(n), keys_only=True)),
    "{:,} keys sorted by value": (b"Range", lambda n: etcd.RangeRequest(**first(n), **BY_VALUE)),
    "a compare with {:,} keys": (b"Txn", compares),
}


def most_admitted(table, make, upper):
    """The greatest size up to `upper` at which a request is admitted, to within a hundredth."""

    def is_refused(size):
        try:
            check_work(make(size), table.keys.keyspace(ETCD), LIMIT)
        except Refusal:
            return True
        return False

    sizes = range(upper // 100, upper + 1, upper // 100)
    return sizes[max(bisect_left(sizes, True, key=is_refused) - 1, 0)]


def ranges(count):
    """Values have 100 bytes."""
    table = Keys()
    table.fill(count)
    for what, (method, make) in REQUESTS.items():
        size = most_admitted(table, make, count)
        yield what.format(size), partial(table.ask, b"KV/" + method, make(size))


def watched_delete(count):
    table = Keys()
    table.fill(count)
    size = most_admitted(table, lambda n: etcd.DeleteRangeRequest(**first(n)), count)
    watch = etcd.WatchCreateRequest(**first(size))
    table.ask(b"Watch/Watch", etcd.WatchRequest(create_request=watch), ends=False)
    delete = b"KV/DeleteRange", etcd.DeleteRangeRequest(**first(size))
    yield f"a watched DeleteRange of {size:,} keys", partial(table.ask, *delete)
    assert table.keys.count() == count - size


def transactions(count):
    table = Keys()
    size = most_admitted(table, nested_puts, count)
    what = f"nested Txns with {size:,} puts"
    yield what, partial(table.ask, b"KV/Txn", nested_puts(size))
    assert table.keys.count() == size


def refused_transaction(count):
    table = Keys()
    what = f"a refused Txn with {count:,} puts"
    yield what, partial(table.ask, b"KV/Txn", nested_puts(count))
    assert not table.keys.count()


def large_values(count):
    table = Keys()
    for number in range(count):
        put = etcd.PutRequest(key=b"k/%010d" % number, value=bytes(1_000_000))
        table.keys.write(put, table.world.now)
        table.run()
    size = most_admitted(table, lambda n: etcd.RangeRequest(**first(n)), count)
    read = etcd.RangeRequest(**first(size))
    yield f"a Range of {size:,} MB", partial(table.ask, b"KV/Range", read)

    def in_txn(size):
        return nested([etcd.RequestOp(request_range=etcd.RangeRequest(**first(size)))])

    size = most_admitted(table, in_txn, count)
    yield f"a Txn that reads {size} MB", partial(table.ask, b"KV/Txn", in_txn(size))


def key_watchers(count):
    table = Keys()
    watch = etcd.WatchRequest(create_request=etcd.WatchCreateRequest(key=b"a"))
    for _ in range(count - 1):  # the put needs the last stream of the connection
        table.ask(b"Watch/Watch", watch, ends=False)
    put = etcd.PutRequest(key=b"a")
    yield f"{count:,} clients watch a Put", partial(table.ask, b"KV/Put", put)


def lease(count):
    table = Keys()
    table.ask(b"Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=1, TTL=1 << 30))
    table.fill(count, lease=1)
    assert table.keys.count() == count
    revoke = b"Lease/LeaseRevoke", etcd.LeaseRevokeRequest(ID=1)
    yield f"a lease with {count:,} keys ends", partial(table.ask, *revoke)


def consul(count, locks):
    table, session = Keys(), "a" * 36

    def send(act, *operations):
        act(ConsulRequest(operations=operations), table.world.now, space=CONSUL)
        table.run()

    write = partial(send, table.keys.write)
    write(Operation(verb=Verb.CREATE_SESSION, lock_delay_ms=1, session=session))
    for numbers in batched(range(count), 100):
        verb = Verb.LOCK if numbers[0] < locks else Verb.SET
        write(*[Operation(verb=verb, key=b"k/%d" % n, session=session) for n in numbers])
    assert table.keys.count(CONSUL) == count + 1
    whole = Operation(verb=Verb.GET_TREE, key=b"k/")
    yield f"Consul's {count:,} keys are read", partial(send, table.keys.read, whole)
    end = Operation(verb=Verb.DESTROY_SESSION, session=session)
    yield f"a session with {locks:,} locks ends", partial(write, end)
    assert not table.keys.leases(CONSUL)


LIMIT = Limits().request_work_max
ORDINARY = [
    (multis, 1000),
    (watchers, 10_000, 1),
    (sessions, 10_000),
    (znodes, 1_000_000),
    (ranges, 10_000),
    (watched_delete, 10_000),
    (transactions, 1000),
    (key_watchers, 10_000),
    (lease, 10_000),
    (consul, 10_000, 1000),
]
LARGEST = [
    (multis, 19_000),
    (watchers, 1000, LIMIT // EVENT_WORK // 1000),
    (watchers, 10_000, 19_000),
    (ranges, 1_000_000),
    (watched_delete, 500_000),
    (transactions, 100_000),
    (refused_transaction, 190_000),
    (large_values, 1000),
    (lease, LIMIT // work_limit.DELETED),
    (consul, LIMIT // work_limit.CONSUL_LISTED - 10_000, LIMIT // work_limit.RELEASED),
    *[(scene, *sizes) for scene, row in products.SCENES.items() for sizes in row.largest],
]


def show(what, act, weighs=False):
    duration_ns, name = METER.measure(act)
    memory = f", {peak_of(act) / 2**20:.1f} MiB" if weighs else ""
    print(f"{what:72} {duration_ns / 1e6:8.1f} ms in {name}{memory}", flush=True)


def play(scene, *sizes):
    if scene in products.SCENES:
        print(f"{scene.__name__}: {products.SCENES[scene].describe(sizes)}")
        products.play(scene, sizes, lambda what, *more: show(f"  {what}", *more))
    else:
        for what, act in scene(*sizes):
            show(what, act)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    names = dict.fromkeys(scene.__name__ for scene, *_ in ORDINARY + LARGEST)
    parser.add_argument("scenes", nargs="*", metavar="scene", help=f"any of {', '.join(names)}")
    parser.add_argument("--largest", action="store_true", help="the largest admitted requests")
    options = parser.parse_args()
    gc.disable()  # as a server does
    print("compiled core" if COMPILED else "plain Python", flush=True)
    for scene, *sizes in LARGEST if options.largest else ORDINARY:
        if not options.scenes or scene.__name__ in options.scenes:
            # Each scene has a process of its own, and so begins with unused memory.
            with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as process:
                process.submit(play, scene, *sizes).result()


if __name__ == "__main__":
    main()
