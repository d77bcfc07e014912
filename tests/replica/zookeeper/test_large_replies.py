"""Large replies: clients that ask for the same share one, and other clients are
served in between.  Steps are counted, not timed."""

from zkpy.replica.zookeeper.connections import TIDY_MS
from zkpy.replica.zookeeper.links import (
    LARGE_BYTES,
    LARGE_BYTES_PER_PASS,
    LARGE_BYTES_UNREAD,
    LINKS_PER_PASS,
    PIECE_BYTES,
    LinkTable,
    body_of,
)
from zkpy.wire.client import encode_reply
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    CreateRequest,
    ExistsRequest,
    GetChildren2Request,
    GetChildren2Response,
    GetChildrenRequest,
    GetChildrenResponse,
    GetDataRequest,
)

CHILDREN = 5000
NAME = "n" * 295 + "{:05}"


def grow(client, count=CHILDREN):
    """Create a parent whose list of children is larger than a pass sends."""
    client.create("/wide")
    for start in range(0, count, 1000):
        paths = [f"/wide/{NAME.format(number)}" for number in range(start, start + 1000)]
        creates = [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0)) for path in paths]
        client.ask(OpCode.MULTI, MultiRequest(creates))


def one_pass(world):
    ready = world.replica.ready()
    for link, data in ready.clients:
        world.clients[link].take(data)
    return ready


def test_small_requests_are_answered_between_large_replies(world, client):
    grow(client)
    listers = [world.connect() for _ in range(10)]
    for each in listers:
        each.send(OpCode.GET_CHILDREN, GetChildrenRequest("/wide", False))
    client.send(OpCode.EXISTS, ExistsRequest("/wide", False))
    for left in reversed(range(len(listers))):
        ready = one_pass(world)
        assert sum(len(data) for _, data in ready.clients) < 2 * LARGE_BYTES_PER_PASS
        assert (world.replica.deadline() == world.now) == bool(left), "another pass at once"
        assert client.replies[-1].xid == client.xid, "the small one did not wait"
        client.send(OpCode.EXISTS, ExistsRequest("/wide", False))
    for each in listers:
        assert isinstance(each.replies[-1].body, GetChildrenResponse)
        assert len(each.replies[-1].body.children) == CHILDREN


def test_large_replies_behind_one_write_take_several_passes(world, client):
    data = bytes(LARGE_BYTES_PER_PASS * 2 // 3)
    client.ask(OpCode.CREATE, CreateRequest("/large", data, list(OPEN_ACL), 0))
    asked = [client.send(OpCode.CREATE, CreateRequest("/small", b"", list(OPEN_ACL), 0))]
    for _ in range(7):
        asked.append(client.send(OpCode.GET_DATA, GetDataRequest("/large", False)))
        asked.append(client.send(OpCode.EXISTS, ExistsRequest("/small", False)))
    client.events.clear()
    world.replica.saved(one_pass(world).disk.number, world.now)
    sent = [sum(len(each) for _, each in one_pass(world).clients) for _ in range(5)]
    assert [size // len(data) for size in sent] == [2, 2, 2, 1, 0]
    assert [reply.xid for reply in client.replies] == asked
    assert all(reply.body.data == data for reply in client.replies[1::2])


def test_clients_that_ask_for_the_same_list_share_one_copy(world, client):
    grow(client)
    listers = [world.connect() for _ in range(5)]

    def bodies():
        for each in listers:
            each.send(OpCode.GET_CHILDREN2, GetChildren2Request("/wide", False))
        found = {}
        for _ in listers:
            found.update({id(data): data for _, data in one_pass(world).clients})
        return {key: data for key, data in found.items() if len(data) > LARGE_BYTES}

    before = bodies()
    assert len(before) == 1
    client.create("/wide/more")
    after = bodies()
    assert len(after) == 1
    assert list(before.values()) != list(after.values())
    last = listers[0].replies[-1].body
    assert isinstance(last, GetChildren2Response)
    assert last.children[-1] == "more" and last.stat.num_children == CHILDREN + 1


def test_replies_of_one_client_keep_their_order(world, client):
    grow(client)
    other = world.connect()
    other.send(OpCode.GET_CHILDREN, GetChildrenRequest("/wide", False))
    wanted = [
        client.send(opcode, GetChildrenRequest("/wide", False))
        for opcode in (
            OpCode.EXISTS,
            OpCode.GET_CHILDREN,
            OpCode.GET_CHILDREN,
            OpCode.EXISTS,
            OpCode.GET_CHILDREN,
            OpCode.EXISTS,
        )
    ]
    world.run()
    assert [reply.xid for reply in client.replies[-len(wanted) :]] == wanted


def test_a_connection_is_closed_behind_its_last_large_reply(world, client):
    grow(client)
    listers = [world.connect() for _ in range(3)]
    for each in listers:
        each.send(OpCode.GET_CHILDREN, GetChildrenRequest("/wide", False))
        each.send(OpCode.CLOSE_SESSION)
    world.run()
    for each in listers:
        assert each.closed
        assert [len(getattr(reply.body, "children", ())) for reply in each.replies] == [CHILDREN, 0]


def test_large_replies_wait_while_other_clients_have_many_unread(world, client):
    """A client that does not read at all holds them up for two seconds at most."""
    grow(client)
    size = CHILDREN * 304
    slow = [world.connect() for _ in range(LARGE_BYTES_UNREAD // size + 1)]
    for each in slow:
        each.send(OpCode.GET_CHILDREN, GetChildrenRequest("/wide", False))
        one_pass(world)
        world.replica.set_send_buffer_full(each.link, True, world.now)
    listers = [world.connect(), world.connect()]
    asked = [each.send(OpCode.GET_CHILDREN, GetChildrenRequest("/wide", False)) for each in listers]
    world.run()
    assert not listers[0].replies and not listers[1].replies
    world.advance(1)
    assert not listers[0].replies and world.replica.deadline() > world.now, "there is no busy wait"
    world.replica.set_send_buffer_full(slow[0].link, False, world.now)
    one_pass(world)
    assert [each.xid for each in listers[0].replies] == asked[:1]
    world.replica.set_send_buffer_full(listers[0].link, True, world.now)
    one_pass(world)
    assert not listers[1].replies
    world.advance(TIDY_MS * 2)
    assert [each.xid for each in listers[1].replies] == asked[1:]


def test_no_pass_is_due_for_many_large_replies_that_have_to_wait():
    table = LinkTable(LARGE_BYTES, lambda link: None)
    slow, *others = [table.open(number, "127.0.0.1:1", 0) for number in range(3 * LINKS_PER_PASS)]
    slow.large = LARGE_BYTES_UNREAD
    table.set_send_buffer_full(slow.id, True)
    small, body = others[LINKS_PER_PASS], bytes(LARGE_BYTES)
    for link in others:
        if link is small:
            table.emit(link, bytes(20))
        else:
            table.emit_large(link, bytes(20), body)
    sent = []
    for _ in range(5):
        sent += table.take_output()[0]
        assert table.delayed == (not sent)
    assert sent == [(small.id, bytes(20))] and table.blocked


def test_a_very_long_list_is_sent_in_pieces_as_it_was_when_asked_for(world, client):
    grow(client, 3 * CHILDREN)
    lister = world.connect()
    listing = OpCode.GET_CHILDREN, GetChildrenRequest("/wide", True)
    sent = [lister.send(*listing)]
    sizes = []
    while not lister.replies:
        client.send(OpCode.CREATE, CreateRequest(f"/wide/{len(sizes)}", b"", list(OPEN_ACL), 0))
        sent.append(lister.send(OpCode.EXISTS, ExistsRequest("/wide", False)))
        sizes.append(sum(len(data) for _, data in one_pass(world).clients))
    assert len(sizes) == 3 and max(sizes) < 1.1 * PIECE_BYTES
    assert [reply.xid for reply in lister.replies] == sent
    assert lister.replies[0].body.children == [NAME.format(n) for n in range(3 * CHILDREN)]
    too_long = lister.ask(OpCode.MULTI_READ, MultiRequest([listing]))
    assert too_long.error == ErrorCode.MARSHALLING_ERROR


def test_pieces_keep_their_place_among_other_frames_and_the_close_comes_last():
    table = LinkTable(LARGE_BYTES, lambda link: None)
    link = table.open(1, "127.0.0.1:1", 0)
    blocks = [bytes([number]) * PIECE_BYTES for number in range(3)]
    expected = []
    for xid in range(4):
        if xid % 2:
            table.emit_large(link, encode_reply(xid, 0, 0), body_of(blocks))
        else:
            table.emit(link, encode_reply(xid, 0, 0))
        expected.append(encode_reply(xid, 0, 0, b"".join(blocks) if xid % 2 else b""))
    table.close(link)
    sent, closes = [], []
    while not closes:
        clients, _, closes = table.take_output()
        sent += [data for _, data in clients]
        assert table.delayed != bool(closes)
    assert b"".join(sent) == b"".join(expected)
    assert link.sent == table.sent_by_closed == 4 and not table.has_output
