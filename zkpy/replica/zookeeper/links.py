"""The client connections of this server and their output.

A link is one TCP connection, with a number that the shell chooses.  Bytes for it collect in `out`
during a pass and leave as one write.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterable
from struct import Struct
from typing import Final

from librt.strings import read_i64_be

from zkpy.replica.operator_log import OperatorLog
from zkpy.replica.sessions.probes import Probes
from zkpy.replica.zookeeper.counts import FRAME_HEAD, ResponseSizes, ServingCounts
from zkpy.replica.zookeeper.digest_md5 import SaslExchange
from zkpy.replica.zookeeper.identities import identities_of_address
from zkpy.replica.zookeeper.outstanding import Queued
from zkpy.wire import forwarding
from zkpy.wire.client import ClientConnection, Request, Role, encode_reply
from zkpy.wire.forwarding import Identities

_NOTHING: Final[deque[Request]] = deque()
"""The `deferred` of links without deferred requests.  They share one, because a deque takes more
memory than the rest of a link."""
_SIZE: Final = Struct(">i")
_NO_BODIES: Final[dict[int, "LargeBody"]] = {}
LARGE_BYTES: Final = 64 * 1024
"""From this size on, the body of a reply is sent without joining it to its head, which would copy
it.  Many clients may share one body."""
LARGE_BYTES_PER_PASS: Final = 1024 * 1024
"""A pass sends no further large reply after this many bytes of them.  The kernel takes about 0.5 ms
for a megabyte, and other clients are served between two passes."""
PIECE_BYTES: Final = 2 * LARGE_BYTES_PER_PASS
"""A longer body is made and sent in pieces of about this size, one in each pass.  To join 12 MB
takes 10 ms, most of them for new pages of memory."""
PACKET_BYTES: Final = 200
"""The memory of a request or a reply beside its own bytes."""

LINKS_PER_PASS: Final = 400
"""A pass sends to this number of links at most, at 8 to 15 us for each.  An event may have 10,000
watchers."""
LARGE_BYTES_UNREAD: Final = 64 * 1024 * 1024
"""While clients have this much of their large replies still to read, further ones wait here, where
they take no memory of their own.  In the buffers of their connections they would count towards
`output_total_bytes_max`, and clients that read would be dropped."""


class LargeBody:
    """The body of a reply, whose blocks are joined when they are sent first."""

    __slots__ = ("pieces", "size")

    def __init__(self, blocks: list[bytes]) -> None:
        self.pieces: list[list[bytes]] = [[]]
        """The blocks of each piece."""
        self.size = 0
        for block in blocks:
            if self.size >= PIECE_BYTES * len(self.pieces):
                self.pieces.append([])
            self.pieces[-1].append(block)
            self.size += len(block)

    def join(self, number: int) -> bytes:
        """The bytes of one piece.  Clients that share the body share its pieces."""
        joined = b"".join(self.pieces[number])
        self.pieces[number] = [joined]
        return joined


Body = bytes | LargeBody
Output = tuple[list[tuple[int, bytes]], list[int], list[int]]
"""The bytes for each link, the links that get the reply to a write, and the links to close."""


def body_of(blocks: list[bytes]) -> Body:
    if sum([len(block) for block in blocks]) > PIECE_BYTES:
        return LargeBody(blocks)
    return b"".join(blocks)


def size_of(body: Body) -> int:
    if isinstance(body, bytes):
        return len(body)
    return body.size


class ClientLink(Queued):
    """One connection, from accept to close."""

    __slots__ = (
        "address",
        "awaits_barrier",
        "bodies",
        "send_buffer_full",
        "closed",
        "connection",
        "heard_ms",
        "deferred",
        "host",
        "id",
        "identities",
        "is_brief",
        "is_local",
        "is_own",
        "large",
        "last_opcode",
        "last_xid",
        "last_zxid",
        "must_authenticate",
        "opened_ms",
        "out",
        "password",
        "pieces",
        "received",
        "reported_ms",
        "is_draining",
        "sasl",
        "sent",
        "session",
        "timeout_ms",
        "wrote",
    )

    def __init__(self, link: int, address: str, frame_bytes_max: int, now: int) -> None:
        super().__init__()
        self.id = link
        self.address = address
        """`host:port` of the other end."""
        self.connection = ClientConnection(Role.SERVER, frame_bytes_max)
        self.session = 0
        """0 until the handshake is answered."""
        self.timeout_ms = 0
        self.password = b""
        """The password of the link's session, or the one that the client gave to resume a
        session."""
        self.host = address.rpartition(":")[0]
        self.identities: Identities = identities_of_address(self.host)
        self.is_own = False
        """The connection is this server's own: see `ClientServer.adopt_client`."""
        self.is_brief = False
        """Its session is in no table, and ends with the connection: see `adopt_client`, too."""
        self.is_local = False
        """Only this server knows the session: see `zkpy.replica.sessions.local`."""
        self.sasl: SaslExchange | None = None
        """The connection's one SASL exchange, if it has begun."""
        self.must_authenticate = False
        """The client must authenticate first: any other request closes the connection."""
        self.deferred = _NOTHING
        """Requests not examined yet: behind a barrier, or beyond the link's share of a pass."""
        self.awaits_barrier = False
        """A barrier is in the queue, such as a sync, or an auth behind a write: later requests are
        deferred (see `Requests._advance_queue`)."""
        self.is_draining = False
        """Deferred requests are being served."""
        self.send_buffer_full = False
        """The client leaves its replies unread."""
        self.out: list[bytes] = []
        self.bodies = _NO_BODIES
        """Number of a frame, as `sent` counts -> the body of a large reply; `out` has its head."""
        self.pieces = 0
        """How many pieces of the first frame's body have been sent after its head."""
        self.large = 0
        """Bytes of the last large replies sent."""
        self.opened_ms = now
        self.heard_ms = now
        self.reported_ms = -1
        """The value of `heard_ms` that a reader process has reported to its main process."""
        self.closed = False
        self.last_opcode = 0
        self.last_xid = -1
        self.last_zxid = 0
        """The zxid in the last frame sent.  The reply to the handshake has other bytes there."""
        self.received = 0
        self.sent = 0
        self.wrote = False
        """`out` has the reply to a write."""

    def weigh(self) -> int:
        """The memory of its requests and replies that wait."""
        size = self.connection.unfinished_bytes + self.identity_bytes
        size += sum([request.size for request in self.deferred])
        size += sum([waiting.request.size for waiting in self.queue])
        size += sum([len(frame) for frame in self.out])
        size += sum([body.size for body in self.bodies.values()])
        return size + (len(self.deferred) + len(self.queue) + len(self.out)) * PACKET_BYTES

    def discard_output(self) -> None:
        self.out.clear()
        self.bodies = _NO_BODIES
        self.pieces = 0
        self.wrote = False

    def defer(self, requests: Iterable[Request]) -> None:
        """Defer requests, after those already deferred."""
        if self.deferred is _NOTHING:
            self.deferred = deque()
        self.deferred.extend(requests)

    def defer_first(self, request: Request) -> None:
        """Defer a request before all others."""
        self.defer(())
        self.deferred.appendleft(request)


class ReaderLinks(ABC):
    """The connections that reader processes have."""

    @abstractmethod
    def answer(self, number: int, message: forwarding.Message) -> None:
        """Pass on an answer to the connection or request of that number."""

    @abstractmethod
    def has(self, session: int) -> bool:
        """Whether a reader may have a connection of the session."""

    @abstractmethod
    def last_reported(self, session: int) -> int:
        """When a reader last said that it has heard the session; 0 if none has its connection."""

    @abstractmethod
    def last_heard(self, session: int) -> int:
        """The time from which the session's silence counts; 0 if no reader has its connection."""

    @abstractmethod
    def close(self, session: int) -> None:
        """Close the session's connection, if there is one."""


class LinkTable:
    """All links, by number and by session, and the output and closes of this pass."""

    def __init__(
        self,
        frame_bytes_max: int,
        forget: Callable[[ClientLink], None],
        probes: Probes | None = None,
    ) -> None:
        """`forget(link)` is called once for each link that is closed, by either end."""
        self._frame_bytes_max = frame_bytes_max
        self._forget = forget
        self.reader_links: ReaderLinks | None = None
        """None without reader processes."""
        self.probes = probes
        """None for a server without other members."""
        self.log = OperatorLog()
        self.counts = ServingCounts()
        self.by_id: dict[int, ClientLink] = {}
        self.by_session: dict[int, ClientLink] = {}
        self._dirty: list[ClientLink] = []
        self.withheld: list[ClientLink] = []
        """Links with output that are not in `_dirty`: see `withhold_below`."""
        self._abandoned: set[int] = set()
        self._least_timeout_ms = 0
        self._closes: list[int] = []
        self.delayed = False
        """Output was left behind when it was taken last: another pass is due."""
        self.blocked = False
        """Large replies wait for clients to read."""
        self._unread: dict[int, int] = {}
        """Links with unread output -> bytes of their large replies."""
        self._long_unread: dict[int, int] = {}
        """The links with unread output that were noted before the last `age_unread`."""
        self._unread_bytes = 0
        """The sum of both."""
        self._large_taken = 0
        """Bytes of large replies taken in this pass."""
        self.sizes = ResponseSizes()
        self.received_by_closed = self.sent_by_closed = 0
        """Packets of closed connections."""

    def __len__(self) -> int:
        return len(self.by_id)

    def open(self, link: int, address: str, now: int) -> ClientLink:
        assert link not in self.by_id, "a link number is used once"
        opened = ClientLink(link, address, self._frame_bytes_max, now)
        self.by_id[link] = opened
        return opened

    def attach(self, link: ClientLink, session: int, timeout_ms: int) -> ClientLink | None:
        """Move a session to this link; returns the link that it leaves, if that was here."""
        before = self.by_session.get(session)
        self.by_session[session] = link
        link.session = session
        link.timeout_ms = timeout_ms
        if self.probes is not None and not link.is_own:
            self.probes.on_client_connected(timeout_ms)
        if before is link:
            return None
        return before

    def emit(self, link: ClientLink, data: bytes) -> None:
        """Add a frame for a client."""
        if not link.out:
            self._dirty.append(link)
        link.out.append(data)

    def emit_error(self, link: ClientLink, xid: int, zxid: int, code: int) -> None:
        """Add the reply to a request that has failed, and count its error."""
        errors = self.counts.errors
        errors[int(code)] = errors.get(code, 0) + 1
        self.emit(link, encode_reply(xid, zxid, code))

    def emit_large(self, link: ClientLink, reply: bytes, body: Body) -> None:
        """Add a reply with a body of `LARGE_BYTES` or more; `reply` is the frame without it."""
        if link.bodies is _NO_BODIES:
            link.bodies = {}
        if isinstance(body, bytes):
            large = LargeBody([body])
        else:
            large = body
        link.bodies[link.sent + len(link.out)] = large
        self.emit(link, _SIZE.pack(len(reply) - FRAME_HEAD + large.size) + reply[FRAME_HEAD:])

    def set_send_buffer_full(self, link_id: int, is_full: bool) -> None:
        """Note whether a client leaves output unread.  Its large replies count until it reads
        them."""
        link = self.by_id.get(link_id)
        if link is not None:
            link.send_buffer_full = is_full
            self._forget_unread(link_id)
            if is_full:
                self._unread[link_id] = link.large
                self._unread_bytes += link.large

    def _forget_unread(self, link_id: int) -> None:
        if self._unread or self._long_unread:
            self._unread_bytes -= self._unread.pop(link_id, 0) + self._long_unread.pop(link_id, 0)

    def age_unread(self) -> None:
        """Stop counting clients that have not read since the call before the last: a client that
        does not read must not hold up the others."""
        self._long_unread = self._unread
        self._unread = {}
        self._unread_bytes = sum(self._long_unread.values())

    def close(self, link: ClientLink) -> None:
        """Close a connection from this side when its output is written."""
        if not link.closed:
            self._closes.append(link.id)
            self.drop(link)

    def drop_all(self) -> Iterable[ClientLink]:
        """Serve no present link any more; returns them, for `hang_up`.  `forget` is not called."""
        links = self.by_id.values()
        self.by_id = {}
        self.by_session = {}
        for link in links:
            link.closed = True
            self.received_by_closed += link.received
            self.sent_by_closed += link.sent
        return links

    def hang_up(self, link: ClientLink) -> None:
        """Close the connection of a link that was dropped earlier, when its output is written."""
        self._closes.append(link.id)
        self._forget_unread(link.id)

    def abandon(self, links: list[ClientLink]) -> None:
        """Close these connections without their output."""
        for link in links:
            link.discard_output()
            self.close(link)
            self._abandoned.add(link.id)

    def mute(self, link: ClientLink) -> None:
        """Serve a connection no more, but leave it open until `hang_up`."""
        link.discard_output()
        self._abandoned.add(link.id)
        self.drop(link)

    def _remove_abandoned(self) -> None:
        """This is done once in a pass, since thousands of links may be abandoned one by one."""
        if self._abandoned:
            self._dirty = [link for link in self._dirty if link.id not in self._abandoned]
            self.withheld = [link for link in self.withheld if link.id not in self._abandoned]
            self._abandoned.clear()

    def refuse(self, link: ClientLink, why: object) -> None:
        """Close a connection because of an error of its client."""
        self.log.failure(f"closing {link.address}: {why}")
        self.close(link)

    def drop(self, link: ClientLink) -> None:
        """Forget a closed link."""
        link.closed = True
        self._forget_unread(link.id)
        self.received_by_closed += link.received
        self.sent_by_closed += link.sent
        self.by_id.pop(link.id, None)
        if self.by_session.get(link.session) is link:
            del self.by_session[link.session]
        self._forget(link)

    def heard_ms(self, session: int) -> int:
        """When the session's link here last sent something; 0 if it has none."""
        link = self.by_session.get(session)
        if link is None:
            return 0
        return link.heard_ms

    def last_heard(self, session: int) -> int:
        """As `heard_ms`, but also for the connections of reader processes."""
        if self.reader_links is None:
            return self.heard_ms(session)
        return max(self.heard_ms(session), self.reader_links.last_heard(session))

    def disconnect(self, sessions: list[int]) -> None:
        """Close the connections of these sessions, here or in a reader, without further output."""
        links: list[ClientLink] = []
        for session in sessions:
            if session in self.by_session:
                links.append(self.by_session[session])
            if self.reader_links is not None:
                self.reader_links.close(session)
        self.abandon(links)

    def is_connected(self, session: int) -> bool:
        """Whether this process or one of its readers has a connection of the session."""
        if session in self.by_session:
            return True
        return self.reader_links is not None and self.reader_links.has(session)

    @property
    def has_output(self) -> bool:
        """Whether `take_output` has anything to return."""
        return bool(self._dirty or self._closes)

    def list_with_output(self) -> list[ClientLink]:
        return self._dirty + self.withheld

    def discard_output(self) -> None:
        """Drop the output of all links, but not the closes."""
        for link in self.list_with_output():
            link.discard_output()
        self._dirty = []
        self.withheld = []
        self.delayed = self.blocked = False

    def withhold_below(self, least_timeout_ms: int) -> None:
        """Call it before `take_output`: clients with a shorter session get no output, until a later
        call lets them."""
        links = self._dirty
        self._dirty = []
        if least_timeout_ms < self._least_timeout_ms:
            links = self.withheld + links
            self.withheld = []
        self._least_timeout_ms = least_timeout_ms
        for link in links:
            if 0 < link.timeout_ms < least_timeout_ms and not link.is_own:
                self.withheld.append(link)
            else:
                self._dirty.append(link)

    def take_closes(self) -> list[int]:
        """In place of `take_output` while output is withheld: the links to close that have none."""
        self._remove_abandoned()
        return self._postpone_closes(self._closes)

    def take_output(self) -> Output:
        """The output since the last call.

        The output of some links may have to wait for the next call: behind that of many others, or
        if it has a large reply.  Of many links, the first and the last ones are taken: a reply does
        not wait until 10,000 other clients have an event."""
        self._remove_abandoned()
        clients: list[tuple[int, bytes]] = []
        updated: list[int] = []
        waiting: list[ClientLink] = []
        later: list[ClientLink] = []
        taken = self._dirty
        if len(taken) > LINKS_PER_PASS:  # a copy of 50,000 would take milliseconds
            half = LINKS_PER_PASS // 2
            later = taken
            taken = taken[:half] + taken[-half:]
            del later[-half:], later[:half]
        for link in taken:
            out = link.out
            if not link.bodies:
                if len(out) == 1:
                    clients.append((link.id, out[0]))
                else:
                    clients.append((link.id, b"".join(out)))
                self.sizes.add(out, 0 if link.sent else 1)
            elif not self._take_large(link, clients):
                waiting.append(link)
                continue
            if link.wrote:
                updated.append(link.id)
                link.wrote = False
            link.last_zxid = read_i64_be(out[-1], 8)
            self._count_sent(link, len(out))
            out.clear()
        closes = self._closes
        if waiting:
            later[:0] = waiting
        self._dirty = later
        self._closes = []
        if self._dirty or self._large_taken or self.delayed or self.withheld:
            self.blocked = bool(waiting) and self._unread_bytes >= LARGE_BYTES_UNREAD
            if self.blocked:
                self.delayed = any(not link.bodies for link in later)
            else:
                self.delayed = bool(self._dirty)
            self._large_taken = 0
            closes = self._postpone_closes(closes)
        return clients, updated, closes

    def _count_sent(self, link: ClientLink, count: int) -> None:
        link.sent += count
        if link.closed:
            self.sent_by_closed += count

    def _postpone_closes(self, closes: list[int]) -> list[int]:
        """Keep the closes of links that still have output; returns the others."""
        if not closes:
            return []
        stay = {link.id for link in self.list_with_output()}
        self._closes = [number for number in closes if number in stay]
        return [number for number in closes if number not in stay]

    def _take_large(self, link: ClientLink, clients: list[tuple[int, bytes]]) -> bool:
        """Take the output of a link with large replies; False if some of it has to wait."""
        if self._large_taken >= LARGE_BYTES_PER_PASS or self._unread_bytes >= LARGE_BYTES_UNREAD:
            return False
        link.large = sum([large.size for large in link.bodies.values()])
        frames: list[bytes] = []
        for position, frame in enumerate(link.out):
            number = link.sent + position
            if not link.pieces:
                frames.append(frame)
                if number:
                    self.sizes.add_one(int.from_bytes(frame[:FRAME_HEAD]))
            body = link.bodies.get(number)
            if body is None:
                continue
            if frames:
                clients.append((link.id, b"".join(frames)))
                frames = []
            piece = body.join(link.pieces)
            clients.append((link.id, piece))
            self._large_taken += len(piece)
            link.pieces = (link.pieces + 1) % len(body.pieces)
            if not link.pieces:
                del link.bodies[number]
            if link.pieces or (link.bodies and self._large_taken >= LARGE_BYTES_PER_PASS):
                whole = position
                if not link.pieces:
                    whole += 1
                self._count_sent(link, whole)
                del link.out[:whole]
                return False
        if frames:
            clients.append((link.id, b"".join(frames)))
        link.bodies = _NO_BODIES
        return True
