"""Thousands of connections may end together: each pass closes and frees a share of them."""

from tests.replica.test_long_txns import create
from tests.simulator.single_server import Solo
from zkpy.replica.zookeeper import connections
from zkpy.replica.zookeeper.links import LINKS_PER_PASS
from zkpy.replica.zookeeper.requests import REQUESTS_AT_ONCE
from zkpy.replica.zookeeper.watch_events import WATCHES_AT_ONCE
from zkpy.wire.client import Request
from zkpy.wire.codes import XID_PING, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import ExistsRequest, GetDataRequest, SetWatches

COUNT = 3 * LINKS_PER_PASS


def begin_role(world):
    world.replica.clients.enter(world.replica.backend, serving=True)


def count_closes(world):
    """How many connections each pass closes, until no work is left."""
    counts = []
    while not counts or counts[-1] or world.replica.clients.has_work:
        before = len(world.closed)
        world.step()
        counts.append(len(world.closed) - before)
    return counts


def test_connections_of_the_old_role_are_closed_in_shares_and_get_nothing_meanwhile(world):
    clients = [world.connect() for _ in range(COUNT)]
    for each in clients:
        each.ask(OpCode.EXISTS, ExistsRequest("/a", True))
        each.events.clear()
    for each in clients:
        each.send(*create("/a"))
        each.send(OpCode.EXISTS, ExistsRequest("/a", False))
    state, table = world.replica.clients, world.replica.clients.links
    links = list(table.by_id.values())
    received = table.received_by_closed + sum(link.received for link in links)
    begin_role(world)
    assert not table.by_id and table.received_by_closed == received
    for each in clients:
        each.send(OpCode.PING, xid=XID_PING)
    assert max(count_closes(world)) <= LINKS_PER_PASS
    assert world.connect().get("/a").error == 0
    assert world.closed == [each.link for each in reversed(clients)]
    assert not any(each.events for each in clients)
    assert not state.watches.count and not any(link.queue for link in links)


def test_a_session_goes_on_before_its_old_connection_is_closed(world):
    old, *_ = [world.connect() for _ in range(COUNT)]
    begin_role(world)
    new = world.connect(session_id=old.granted.session_id, password=old.granted.password)
    assert old.closed and new.create("/a").error == 0
    assert list(world.replica.clients.links.by_session) == [old.granted.session_id]


def test_waiting_requests_count_towards_the_share(world):
    clients = [world.connect() for _ in range(4)]
    world.disk_works = False
    for each in clients:
        each.send(*create("/a"))
        for _ in range(connections.FREED_PER_PASS // 2):
            each.send(OpCode.EXISTS, ExistsRequest("/a", False))
    begin_role(world)
    assert max(count_closes(world)) == 2


def test_long_reads_and_held_requests_of_the_old_role_are_not_answered():
    world = Solo(changes_per_pass=4)
    reader, hasty, silent = world.connect(), world.connect(), world.raw()
    read = OpCode.GET_DATA, GetDataRequest("/", False)
    reader.send(OpCode.MULTI_READ, MultiRequest([read] * 100))
    burst = [hasty.connection.send(Request(1, *read)) for _ in range(2 * REQUESTS_AT_ONCE)]
    world.replica.receive_client(hasty.link, b"".join(burst), world.now)
    requests = world.replica.clients.requests
    assert requests.long_reads and requests.run_queue
    begin_role(world)
    assert not requests.has_work
    world.advance(20_000)
    assert not reader.replies and len(hasty.replies) == REQUESTS_AT_ONCE
    assert sorted(world.closed) == [reader.link, hasty.link, silent.link] and not world.failures


def test_a_leader_that_stays_knows_when_it_last_heard_from_the_sessions(world):
    client = world.connect(timeout_ms=10_000)
    world.advance(9000)
    client.get("/")
    begin_role(world)
    world.advance(9000)
    assert client.granted.session_id in world.replica.state.sessions


def test_a_pass_removes_a_share_of_the_watches_of_all_closed_connections(world):
    paths = [f"/{number}" for number in range(WATCHES_AT_ONCE // 2)]
    clients = [world.connect() for _ in range(6)]
    for each in clients:
        each.ask(OpCode.SET_WATCHES, SetWatches(0, [], paths, []))
    watches = world.replica.clients.watches
    left = watches.count
    for each in clients:
        each.send(OpCode.CLOSE_SESSION)
    while left:
        world.step()
        assert left - watches.count <= WATCHES_AT_ONCE
        left = watches.count


def test_connections_without_a_handshake_are_closed_in_shares(world):
    silent = [world.raw() for _ in range(COUNT)]
    world.now += world.replica.options.limits.handshake_ms
    for passes in (1, 2, 3):
        assert world.replica.deadline() <= world.now
        world.replica.handle_timer(world.now)
        world.step()
        assert world.closed == [each.link for each in silent[: passes * LINKS_PER_PASS]]
