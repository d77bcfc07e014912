"""Random requests of several clients, with limits so small that most work takes several passes."""

import itertools
import random

import pytest

from tests.replica.test_readers import Crew
from tests.simulator.single_server import Solo
from zkpy.base.steps import STEP_NS
from zkpy.wire import txn as txns
from zkpy.wire.client import WatchEvent
from zkpy.wire.codes import XID_PING, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import AddWatchRequest, GetDataRequest, SetDataRequest, SyncRequest

PATHS = ("/a", "/b", "/c", "/d")
PASSES = 250


def draw_limits(rng):
    clock = itertools.count(0, rng.choice([0, STEP_NS]))
    return {"changes_per_pass": rng.choice([2, 4, 6]), "clock_ns": clock.__next__}


def draw_request(rng):
    def write():
        return OpCode.SET_DATA, SetDataRequest(rng.choice(PATHS), b"", -1)

    def read(watch=False):
        return OpCode.GET_DATA, GetDataRequest(rng.choice(PATHS), watch)

    requests = {
        10: write(),
        5: (OpCode.MULTI, MultiRequest([write() for _ in range(rng.randrange(2, 10))])),
        9: (OpCode.MULTI_READ, MultiRequest([read() for _ in range(rng.randrange(15))])),
        4: (OpCode.SYNC, SyncRequest("/")),
        55: read(rng.random() < 0.7),
    }
    return rng.choices(list(requests.values()), list(requests))[0]


def act(world, client, sent, rng):
    chance = rng.random()
    if chance < 0.1:
        client.send(OpCode.PING, xid=XID_PING)
    elif chance < 0.105:
        world.replica.client_down(client.link, world.now)
        client.closed = True
    elif chance < 0.13:
        world.replica.set_send_buffer_full(client.link, rng.random() < 0.5, world.now)
    else:
        request = draw_request(rng)
        sent[client.send(*request)] = request


def check(client, sent, watched, changes):
    """`changes`: (zxid, path) of each setData; `watched`: the path of a persistent watch."""

    def version(path, zxid):
        return sum(changed == path and at <= zxid for at, changed in changes)

    assert [reply.xid for reply in client.replies if reply.xid != XID_PING] == list(sent)
    seen, told, due = 0, [], set()
    for each in client.events:
        if type(each) is WatchEvent:
            assert each.zxid > seen, "an event comes before any reply that shows its change"
            told.append((each.zxid, each.event.path))
            continue
        seen = max(seen, each.zxid)
        opcode, body = sent.get(each.xid, (OpCode.PING, None))
        if opcode == OpCode.MULTI_READ:
            versions = [result.body.stat.version for result in each.body.results]
            assert versions == [version(item.path, each.zxid) for _, item in body.ops]
        elif opcode == OpCode.GET_DATA:
            assert each.body.stat.version == version(body.path, each.zxid)
            if body.watch and body.path != watched:
                later = [(at, path) for at, path in changes if path == body.path and at > each.zxid]
                due.update(later[:1])
    assert sorted(told) == sorted([*due, *(each for each in changes if each[1] == watched)])


def changes_since(world, begun):
    logged = [(entry.zxid, txns.decode(entry.data)[1]) for entry in world.log if entry.zxid > begun]
    return [(zxid, part.path) for zxid, txn in logged for part in getattr(txn, "txns", [txn])]


def prepare(clients, rng):
    """Create the znodes; returns the path of each client's persistent watch."""
    for path in PATHS:
        clients[0].create(path)
    watched = {client: rng.choice(PATHS) for client in clients[: rng.randrange(4)]}
    for client, path in watched.items():
        client.ask(OpCode.ADD_WATCH, AddWatchRequest(path, rng.randrange(2)))
    for client in clients:
        client.events.clear()
    return watched


@pytest.mark.parametrize("number", range(20))
def test_replies_keep_their_order_and_state_and_no_event_is_lost(seed, number):
    rng = random.Random(f"{seed} {number}")
    world = Solo(**draw_limits(rng))
    clients = [world.connect() for _ in range(rng.choice([4, 12]))]
    watched = prepare(clients, rng)
    sent, begun = {client: {} for client in clients}, world.replica.zxid

    for _ in range(PASSES):
        for client in rng.choices(clients, k=rng.choice([0, 0, 0, 1, 1, 3])):
            if not client.closed:
                act(world, client, sent[client], rng)
        world.replica.handle_timer(world.now)
        world.step()
    for client in clients:
        world.replica.set_send_buffer_full(client.link, False, world.now)
    world.run()
    world.advance(2000)

    assert world.replica.deadline() > world.now, "no pass spins"
    changes = changes_since(world, begun)
    for client in clients:
        if not client.closed:
            check(client, sent[client], watched.get(client), changes)


@pytest.mark.parametrize("number", range(20))
def test_reader_processes_do_the_same_and_show_what_was_sent_to_them(seed, number):
    rng = random.Random(f"{seed} {number}")
    crew = Crew(**draw_limits(rng))
    clients = [rng.choice(crew.readers).connect() for _ in range(rng.choice([4, 12]))]
    watched = prepare(clients, rng)
    sent, begun = {client: {} for client in clients}, crew.main.replica.zxid
    shared = {}
    """(client, xid) -> the zxid that any reader may have shown when it was sent."""

    for _ in range(PASSES):
        for client in rng.choices(clients, k=rng.choice([0, 0, 0, 1, 1, 3])):
            if not client.closed:
                act(client.world, client, sent[client], rng)
                shared.setdefault((client, client.xid), crew.template.state.zxid)
        crew.run_main()
        rng.choice(crew.readers).step()
    for client in clients:
        client.world.replica.set_send_buffer_full(client.link, False, crew.main.now)
    for _ in range(4 * PASSES):
        crew.advance(1)

    assert all(seat.replica.deadline() > crew.main.now for seat in crew.readers), "no pass spins"
    changes = changes_since(crew.main, begun)
    for client in [each for each in clients if not each.closed]:
        check(client, sent[client], watched.get(client), changes)
        for reply in client.replies:
            opcode, body = sent[client].get(reply.xid, (OpCode.PING, None))
            if opcode == OpCode.MULTI_READ:
                assert reply.zxid >= shared[client, reply.xid]
            elif opcode == OpCode.GET_DATA:
                missed = range(reply.zxid + 1, shared[client, reply.xid] + 1)
                assert not any(path == body.path and at in missed for at, path in changes)
