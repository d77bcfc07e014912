"""Malformed client input, by the hundred thousand, and a server to send it to.

`cases(seed)` yields cases without end. First the systematic ones: each sample of the protocol with
each 4 bytes replaced by each bad length, cut at each byte, and with one byte too many. Then words
that look like four-letter words, unknown opcodes, vectors and paths that are too long, and random
damage. The seed determines all of them.

`Arena` is one server, in process and in virtual time, and checks that another
client's session, reads, writes and watches do not suffer, and that nothing is left of a hostile
connection once it is gone.
"""

import random
import struct
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

import attrs

from tests.simulator.single_server import Raw, Solo
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.zookeeper.digest_md5 import SaslUsers, secret_of
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.wire.client import encode_frame
from zkpy.wire.codes import XID_AUTH, XID_PING, XID_SET_WATCHES, EventType, OpCode
from zkpy.wire.jute import Record
from zkpy.wire.operations import REQUESTS, MultiRequest
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    AddWatchRequest,
    AuthPacket,
    CheckVersionRequest,
    CheckWatchesRequest,
    ConnectRequest,
    ConnectResponse,
    CreateRequest,
    CreateTTLRequest,
    DeleteContainerRequest,
    DeleteRequest,
    ExistsRequest,
    GetACLRequest,
    GetAllChildrenNumberRequest,
    GetChildren2Request,
    GetChildrenRequest,
    GetDataRequest,
    GetEphemeralsRequest,
    ReconfigRequest,
    RemoveWatchesRequest,
    SaslRequest,
    SetACLRequest,
    SetDataRequest,
    SetWatches,
    SetWatches2,
    SyncRequest,
)

PLAYGROUND: Final = "/h"
"""Hostile clients may change znodes below this one, and only read elsewhere."""
BAD_LENGTHS: Final = (-1, 0, 1, -2, 0x7FFFFFFF, -0x80000000, 0x100000, 0x00FFFFFF)
_INT: Final = struct.Struct(">i")
_HEADER: Final = struct.Struct(">ii")
FRAME_BYTES_MAX: Final = 0xFFFFF


@attrs.define(frozen=True)
class Case:
    """The bytes that one hostile connection sends."""

    name: str
    pieces: tuple[bytes, ...]
    """The pieces as they arrive."""
    connected: bool
    """Whether a session is opened first."""


# --- samples ---------------------------------------------------------------------------

CONNECT: Final = ConnectRequest(0, 0, 10_000, 0, bytes(16), False)
_A: Final = PLAYGROUND + "/a"
_CREATE: Final = CreateRequest(PLAYGROUND + "/n-", b"data", list(OPEN_ACL), 2)
_MULTI: Final[list[tuple[int, Record]]] = [
    (OpCode.CHECK, CheckVersionRequest(_A, -1)),
    (OpCode.CREATE, _CREATE),
    (OpCode.SET_DATA, SetDataRequest(_A, b"x", -1)),
    (OpCode.DELETE, DeleteRequest(PLAYGROUND + "/gone", 3)),
]
_MULTI_READ: Final[list[tuple[int, Record]]] = [
    (OpCode.GET_DATA, GetDataRequest(_A, False)),
    (OpCode.GET_CHILDREN, GetChildrenRequest("/", False)),
]
_PATHS: Final = [_A, PLAYGROUND + "/b"]
_TOKEN: Final = (
    b'charset=utf-8,username="bob",realm="zk-sasl-md5",nonce="OA6MG9tEQGm2hh",nc=00000001,'
    b'cnonce="OA6MHXh6VqTrRk",digest-uri="zookeeper/zk-sasl-md5",'
    b"response=d388dad90d4bbd760a152321f2143af7,qop=auth"
)
"""An answer of SASL's DIGEST-MD5, to another challenge."""
SAMPLES: Final[tuple[tuple[OpCode, Record | None], ...]] = (
    (OpCode.CREATE, _CREATE),
    (OpCode.CREATE, CreateRequest(PLAYGROUND + "/e-", None, [ACL(31, "auth", "")], 3)),
    (OpCode.CREATE2, _CREATE),
    (OpCode.CREATE_CONTAINER, CreateRequest(PLAYGROUND + "/c", b"", list(OPEN_ACL), 4)),
    (OpCode.CREATE_TTL, CreateTTLRequest(PLAYGROUND + "/t-", b"", list(OPEN_ACL), 6, 1000)),
    (OpCode.DELETE, DeleteRequest(_A, 7)),
    (OpCode.DELETE_CONTAINER, DeleteContainerRequest(_A)),
    (OpCode.EXISTS, ExistsRequest(PLAYGROUND + "/nothing", True)),
    (OpCode.GET_DATA, GetDataRequest(_A, True)),
    (OpCode.SET_DATA, SetDataRequest(_A, b"payload", -1)),
    (OpCode.GET_ACL, GetACLRequest(_A)),
    (OpCode.SET_ACL, SetACLRequest(_A, [ACL(31, "digest", "u:p"), ACL(1, "ip", "10.0.0.0/8")], 9)),
    (OpCode.GET_CHILDREN, GetChildrenRequest("/", True)),
    (OpCode.GET_CHILDREN2, GetChildren2Request("/", True)),
    (OpCode.SYNC, SyncRequest("/")),
    (OpCode.PING, None),
    (OpCode.CHECK, CheckVersionRequest(_A, 0)),
    (OpCode.MULTI, MultiRequest(_MULTI)),
    (OpCode.MULTI_READ, MultiRequest(_MULTI_READ)),
    (OpCode.RECONFIG, ReconfigRequest("server.2=a:1:2;3", "", "", -1)),
    (OpCode.CHECK_WATCHES, CheckWatchesRequest(_A, 3)),
    (OpCode.REMOVE_WATCHES, RemoveWatchesRequest(_A, 3)),
    (OpCode.AUTH, AuthPacket(0, "digest", b"user:password")),
    (OpCode.SET_WATCHES, SetWatches(0, _PATHS, _PATHS, _PATHS)),
    (OpCode.SET_WATCHES2, SetWatches2(1 << 40, _PATHS, _PATHS, _PATHS, _PATHS, _PATHS)),
    (OpCode.SASL, SaslRequest(_TOKEN)),
    (OpCode.GET_EPHEMERALS, GetEphemeralsRequest("/")),
    (OpCode.GET_ALL_CHILDREN_NUMBER, GetAllChildrenNumberRequest("/")),
    (OpCode.ADD_WATCH, AddWatchRequest(PLAYGROUND, 1)),
    (OpCode.WHO_AM_I, None),
    (OpCode.CLOSE_SESSION, None),
)
_XIDS: Final = {
    OpCode.PING: XID_PING,
    OpCode.AUTH: XID_AUTH,
    OpCode.SET_WATCHES: XID_SET_WATCHES,
    OpCode.SET_WATCHES2: XID_SET_WATCHES,
}
LOOK_ALIKES: Final = (
    *(b"ruok\n", b"ruo", b"RUOK", b"ruok" * 100, b"stmk", b"stmk\0\0\0\0\0\0\0\1", b"mntrmntr"),
    *(b"GET / HTTP/1.1\r\n\r\n", b"SSH-2.0-x\r\n", b"\x16\x03\x01\x02\x00\x01\x00", b"srv\xff"),
    *(b"xyzz", b"dump", b"kill", b"    ", b"\0\0\0", b"\0", b"wchpwchc", b"con"),
)


def packet(opcode: int, body: Record | None, xid: int = 1) -> bytes:
    """A request without its frame."""
    return _HEADER.pack(xid, opcode) + (b"" if body is None else body.encode())


def _samples() -> list[tuple[str, bytes, bool]]:
    """(name, packet without frame, whether it needs a session)."""
    assert {opcode for opcode, _ in SAMPLES} == set(REQUESTS), "every operation needs a sample"
    found = [("connect", CONNECT.encode(), False)]
    for opcode, body in SAMPLES:
        data = packet(opcode, body, _XIDS.get(opcode, 1))
        found.append((opcode.name.lower(), data, True))
    return found


# --- the cases -------------------------------------------------------------------------


def cases(seed: int) -> Iterator[Case]:
    """Cases without end."""
    yield from systematic()
    yield from _unusual()
    rng = random.Random(f"{seed} hostile")
    while True:
        yield _random_case(rng)


def systematic() -> Iterator[Case]:
    """Every sample with bad lengths, cuts and surplus, in frames of the right and of a wrong
    length."""
    for name, data, connected in _samples():
        for damage, broken in _damaged(data):
            yield Case(f"{name} {damage}", (encode_frame(broken),), connected)
        framed = encode_frame(data)
        for bad in BAD_LENGTHS:
            yield Case(f"{name} in a frame of {bad}", (_INT.pack(bad) + data,), connected)
        for at in range(1, len(framed)):
            yield Case(f"{name} torn at {at}", (framed[:at],), connected)
            yield Case(f"{name} in pieces at {at}", (framed[:at], framed[at:]), connected)
        yield Case(f"{name} at the wrong time", (framed,), not connected)


def _damaged(data: bytes) -> Iterator[tuple[str, bytes]]:
    for at in range(len(data) - 3):
        beyond = len(data) - at - 3
        for bad in (*BAD_LENGTHS, beyond):
            yield f"{bad} at {at}", data[:at] + _INT.pack(bad) + data[at + 4 :]
    for at in range(len(data)):
        yield f"cut at {at}", data[:at]
    yield "with a byte too many", data + b"\0"


def _unusual() -> Iterator[Case]:
    for text in LOOK_ALIKES:
        yield Case(f"{text!r}", (text,), False)
        yield Case(f"{text!r} byte by byte", tuple(bytes((each,)) for each in text), False)
        yield Case(f"{text!r} in a session", (text,), True)
    for opcode in (*range(-20, 130), *range(500, 510), 1 << 30, -(1 << 31)):
        yield Case(f"opcode {opcode}", (encode_frame(_HEADER.pack(1, opcode)),), True)
        yield Case(f"opcode {opcode} with a body", (encode_frame(packet(opcode, _CREATE)),), True)
    for name, body in _huge():
        yield Case(name, (encode_frame(body),), True)
    for size in (0, 1, 4, 7, 8, FRAME_BYTES_MAX, FRAME_BYTES_MAX + 1):
        yield Case(f"a frame of {size} zeros", (encode_frame(bytes(size)),), True)
        yield Case(f"a first frame of {size} zeros", (encode_frame(bytes(size)),), False)
    early = encode_frame(packet(OpCode.GET_DATA, GetDataRequest("/", False)))
    hasty = encode_frame(CONNECT.encode()) + early
    yield Case("requests behind the ConnectRequest", (hasty,), False)
    yield Case("more requests than may wait", (hasty, early * 40_000), False)
    yield Case("two handshakes", (encode_frame(CONNECT.encode()),) * 2, False)
    yield Case("a flood of pings", (encode_frame(packet(OpCode.PING, None, -2)) * 5000,), True)
    yield Case("a flood of words", (b"ruok" * 5000,), False)
    data = encode_frame(packet(OpCode.SET_DATA, SetDataRequest(_A, bytes(1_000_000), -1)))
    many = encode_frame(packet(OpCode.MULTI_READ, MultiRequest(_MULTI_READ[:1] * 20_000)))
    again = encode_frame(packet(OpCode.GET_DATA, GetDataRequest(_A, False)))
    yield Case("a multiRead of gigabytes", (data, many), True)
    yield Case("many reads of gigabytes", (data, again * 10_000), True)
    yield from _sasl()
    yield Case("many identities", tuple(_auth(number) for number in range(300)), True)


def _sasl() -> Iterator[Case]:
    """Second tokens of an exchange."""
    begun = encode_frame(packet(OpCode.SASL, SaslRequest(b"")))
    tokens = [_TOKEN[:at] for at in range(len(_TOKEN))]
    tokens += [_TOKEN.replace(each, b"") for each in (b'"', b",", b"=", b"0")]
    tokens += [
        (part * 5000)[:size] for part in (b"\\", b'a="', b", ", b"\xff") for size in (99, 4095)
    ]
    tokens += [_TOKEN * 2, bytes(4096), bytes(900_000), b"username=" + b"\xed\xa0\x80" * 1000]
    for number, token in enumerate(tokens):
        second = encode_frame(packet(OpCode.SASL, SaslRequest(token), 2))
        yield Case(f"sasl token {number}", (begun, second), True)
        yield Case(f"sasl token {number} in one piece", (begun + second * 2,), True)


def _auth(number: int) -> bytes:
    body = AuthPacket(0, "digest", b"user%d:x" % number)
    return encode_frame(packet(OpCode.AUTH, body, XID_AUTH))


def _huge() -> Iterator[tuple[str, bytes]]:
    deep, wide = PLAYGROUND + "/x" * 400_000, PLAYGROUND + "/" + "y" * 900_000
    for name, path in (("deep", deep), ("wide", wide), ("slashes", "/" * 900_000)):
        yield f"exists {name}", packet(OpCode.EXISTS, ExistsRequest(path, True))
        yield f"create {name}", packet(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0))
        yield f"delete {name}", packet(OpCode.DELETE, DeleteRequest(path, -1))
        yield f"recursive watch {name}", packet(OpCode.ADD_WATCH, AddWatchRequest(path, 1))
    many = [f"{PLAYGROUND}/{number}" for number in range(60_000)]
    yield "many watches", packet(OpCode.SET_WATCHES, SetWatches(0, [], many, []), -8)
    acl = [ACL(31, "ip", f"10.{n >> 8}.{n & 255}.1") for n in range(30_000)]
    yield "a long ACL", packet(OpCode.CREATE, CreateRequest(PLAYGROUND + "/l-", b"", acl, 2))
    yield "much data", packet(OpCode.SET_DATA, SetDataRequest(_A, bytes(FRAME_BYTES_MAX - 50), -1))
    sub: list[tuple[int, Record]] = [(OpCode.CHECK, CheckVersionRequest("/", -1))] * 40_000
    yield "a long multi", packet(OpCode.MULTI, MultiRequest(sub))
    for count in (1 << 16, 1 << 20, 0x7FFFFFFF):
        begun = _HEADER.pack(-8, OpCode.SET_WATCHES) + bytes(8) + _INT.pack(count)
        yield f"a vector of {count}", begun
        yield f"{count} empty strings", begun + bytes(80_000)


def _random_case(rng: random.Random) -> Case:
    """Several requests, some damaged, in random pieces."""
    name, data, connected = rng.choice(_SAMPLES)
    stream = b"".join(_random_frame(rng, data) for _ in range(rng.randint(1, 4)))
    at = sorted(rng.randrange(len(stream) + 1) for _ in range(rng.randint(0, 3)))
    pieces = [stream[a:b] for a, b in zip([0, *at], [*at, len(stream)], strict=True)]
    return Case(f"random {name}", tuple(pieces), connected ^ (rng.random() < 0.05))


def _random_frame(rng: random.Random, data: bytes) -> bytes:
    broken = bytearray(data)
    for _ in range(rng.randint(0, 3)):
        _DAMAGE[rng.randrange(len(_DAMAGE))](rng, broken)
    size = len(broken) if rng.random() < 0.95 else rng.choice((*BAD_LENGTHS, len(broken) + 1))
    return _INT.pack(size) + broken


def _flip(rng: random.Random, data: bytearray) -> None:
    if data:
        data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)


def _resize(rng: random.Random, data: bytearray) -> None:
    if len(data) >= 4:
        at = rng.randrange(len(data) - 3)
        data[at : at + 4] = _INT.pack(rng.choice((*BAD_LENGTHS, len(data) - at)))


def _insert(rng: random.Random, data: bytearray) -> None:
    at = rng.randrange(len(data) + 1)
    data[at:at] = rng.randbytes(rng.randint(1, 8))


def _remove(rng: random.Random, data: bytearray) -> None:
    at = rng.randrange(len(data) + 1)
    del data[at : at + rng.randint(1, 8)]


_DAMAGE: Final = (_flip, _resize, _insert, _remove)
_SAMPLES: Final = _samples()


# --- the arena -------------------------------------------------------------------------

PACE_MS: Final = 5
"""Virtual time between two cases."""
PING_MS: Final = 2000
CHECK_INTERVAL: Final = 500
"""Number of cases between two checks of the other client."""
_READ_ONLY: Final = [ACL(1, "world", "anyone"), ACL(31, "auth", "")]


class Arena(Solo):
    """One server, hostile connections, and one client that must not notice them."""

    def __init__(self, seed: int = 0) -> None:
        super().__init__(
            rules=Rules(extended_types=True),
            authenticator=Authenticator(sasl=SaslUsers({"bob": secret_of("bob", "secret")})),
            seed=seed,
            connections_per_address_max=0,
            # A small window, so that its contents do not look like growth.
            window_bytes_max=64 * 1024,
        )
        self._session = (0, bytes(16))
        """The session of the cases and its password, as long as it lasts: a case may close it."""
        self._count = 0
        self._ping_at = 0
        self.bystander = self.connect()
        """It has a session, a znode and a watch of its own."""
        self.bystander.send(OpCode.AUTH, AuthPacket(0, "digest", b"by:stander"), XID_AUTH)
        for path, acl in (PLAYGROUND, OPEN_ACL), (_A, OPEN_ACL), ("/mine", _READ_ONLY):
            self._work(OpCode.CREATE, CreateRequest(path, b"", list(acl), 0))
        for path in ("/", "/zookeeper", "/zookeeper/quota"):
            self._work(OpCode.SET_ACL, SetACLRequest(path, _READ_ONLY, -1))
        self.rest = self.replica.state.node_count

    def throw(self, case: Case) -> None:
        """One connection: a handshake if the case needs one, its pieces, and its end."""
        link = self._shake_hands() if case.connected else self.raw()
        for piece in case.pieces:
            if link.closed:
                break
            self._send(link, piece)
        if not link.closed:
            self.replica.client_down(link.link, self.now)
            self.run()
        assert self.halted is None, self.halted
        self._forget()
        self.wait(PACE_MS)

    def check(self) -> None:
        """The other client is served, and only the znodes of the hostile connections are left."""
        self._serve_bystander()
        clients = self.replica.clients
        assert list(clients.links.by_id) == [self.bystander.link]
        assert not clients.requests.outstanding
        assert clients.watches.connection_count <= 1
        self._tidy()
        assert self.replica.state.node_count == self.rest, "hostile clients changed other znodes"

    def wait(self, ms: int) -> None:
        """Let time pass; the other client pings."""
        until = self.now + ms
        while self.now < until:
            if self.now >= self._ping_at:
                self._ping_at = self.now + PING_MS
                self.bystander.send(OpCode.PING, xid=XID_PING)
            self.advance(min(until, self._ping_at) - self.now)

    def _shake_hands(self) -> Raw:
        link = self.raw()
        request = ConnectRequest(0, 0, 10_000, *self._session, False)
        self._send(link, encode_frame(request.encode()))
        if link.closed:
            self._session = (0, bytes(16))
            return self._shake_hands()
        granted = ConnectResponse.parse(link.data, 4, len(link.data))
        self._session = (granted.session_id, granted.password or b"")
        return link

    def _send(self, link: Raw, data: bytes) -> None:
        self.replica.receive_client(link.link, data, self.now)
        self.run()

    def _forget(self) -> None:
        """Keep nothing of a case, because what is left of one counts as growth."""
        self.replica.take_admin()
        self.take_notices()
        self.clients = {self.bystander.link: self.bystander}
        for told in self.batches, self.closed, self.snapshot_steps, self.failures:
            told.clear()

    def _serve_bystander(self) -> None:
        """Set a watch, fire it by a write, and read the written data."""
        self._count += 1
        value = b"%d" % self._count
        self.bystander.events.clear()
        self.bystander.get("/mine", watch=True)
        self._work(OpCode.SET_DATA, SetDataRequest("/mine", value, -1))
        assert getattr(self.bystander.get("/mine").body, "data", None) == value
        assert self.bystander.watch_events == [(EventType.NODE_DATA_CHANGED, "/mine")]

    def _work(self, opcode: OpCode, body: Record) -> None:
        reply = self.bystander.ask(opcode, body)
        assert not reply.error, reply

    def _tidy(self) -> None:
        """Remove the znodes that the cases created, children before parents."""
        nodes = self.replica.state.tree.nodes
        below = [path for path in nodes if path.startswith(PLAYGROUND + "/")]
        for path in sorted(below, key=len, reverse=True):
            if path != _A:
                self.bystander.ask(OpCode.DELETE, DeleteRequest(path, -1))
        if _A not in nodes:
            self.bystander.create(_A)


def assault(seed: int, count: int, on_check: Callable[[int], None] | None = None) -> None:
    """Send `count` cases of the seed; raises if the server or its other client suffers.

    `on_check(number)` is called each time that nothing of them should be left.
    """
    arena = Arena(seed)
    for number, case in enumerate(islice(cases(seed), count), 1):
        try:
            arena.throw(case)
            if not number % CHECK_INTERVAL:
                arena.check()
        except Exception as failure:
            raise AssertionError(f"case {number} of seed {seed}: {case.name}") from failure
        if on_check is not None and not number % CHECK_INTERVAL:
            on_check(number)
    arena.wait(60_000)
    arena.check()
    assert len(arena.replica.state.sessions) == 1, "only the other client's session is left"
