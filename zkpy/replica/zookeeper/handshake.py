"""From the first packet of a connection to its session.

The client opens a session, which is a write like others, or resumes one, which the leader has to
allow.  After the reply its bytes go to `requests`.
"""

from hmac import compare_digest
from itertools import islice
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.limits import Limits
from zkpy.replica.backend import Upstream
from zkpy.replica.leader.data_bound import OWN_SESSION
from zkpy.replica.zookeeper.connection_throttle import TokenBucket
from zkpy.replica.zookeeper.links import LINKS_PER_PASS, ClientLink, LinkTable
from zkpy.replica.zookeeper.outstanding import Waiting
from zkpy.replica.zookeeper.requests import Requests
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire import forwarding
from zkpy.wire.client import FourLetterWord, Request
from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.other_protocols import ADVICE, HTTP, recognize
from zkpy.wire.records import ConnectRequest, ConnectResponse, OpenSession

BRIEF_MS: Final = 30_000
"""The timeout of a brief session, which only says how long its connection waits for a leader."""


class Handshakes:
    """Connections without a session."""

    def __init__(
        self,
        server_id: int,
        wall_ms: int,
        limits: Limits,
        links: LinkTable,
        requests: Requests,
    ) -> None:
        self._session_ids = _SessionIds(server_id, wall_ms)
        self._limits = limits
        self._links = links
        self._requests = requests
        self._tokens = TokenBucket(
            limits.connect_tokens_max, limits.connect_fill_ms, limits.connect_fill_count
        )
        self.silent: dict[int, ClientLink] = {}
        """Connections without a complete first packet, oldest first."""
        self.words: list[tuple[int, str]] = []
        """(link, four-letter word, or HTTP) to be answered by the shell."""
        self.ahead: dict[int, tuple[ClientLink, ConnectRequest]] = {}
        """Clients that have seen elsewhere what is being applied here, and wait for it."""
        self._postponed: dict[int, tuple[ClientLink, ConnectRequest]] | None = None
        """Clients that have come while the others are suspended; None at all other times."""
        self._revalidating: dict[int, tuple[ClientLink, int]] = {}
        """Connections that wait for the leader's consent, with the session that each resumes."""

    def enter(
        self, state: ReplicatedState, upstream: Upstream, serving: bool, read_only: bool
    ) -> None:
        """Begin a role, when all connections of the one before are closed."""
        self._state = state
        self._upstream = upstream
        self.silent = {}
        self.ahead = {}
        self._revalidating = {}
        self._postponed = None
        self.serving = serving
        """All clients are served."""
        self.read_only = read_only
        """Only clients that accept a read-only server are served."""

    def suspend(self) -> None:
        """The leader is lost, and the connections stay.  New clients wait as well."""
        if self._postponed is None:
            self._postponed = {}

    def resume(self, upstream: Upstream) -> None:
        """Go on under a leader, with the clients that were suspended."""
        self._upstream = upstream
        self.ahead.update(self._postponed or {})
        self._postponed = None
        for link, session in list(self._revalidating.values()):
            self._revalidate(link, session)

    # --- the first packet

    def expect(self, link: ClientLink) -> None:
        """Wait for the first packet of a new connection."""
        self.silent[link.id] = link

    def forget(self, link: ClientLink) -> None:
        self.silent.pop(link.id, None)
        self.ahead.pop(link.id, None)
        self._revalidating.pop(link.id, None)
        if self._postponed is not None:
            self._postponed.pop(link.id, None)

    def retry_ahead(self) -> None:
        """Try again to connect some of the clients in `ahead`, in a new pass."""
        for link_id in list(islice(self.ahead, LINKS_PER_PASS)):
            self._connect(*self.ahead.pop(link_id))

    def deadline(self) -> int | None:
        """When the oldest connection that has not sent its handshake is due to be closed."""
        for link in self.silent.values():
            return link.opened_ms + self._limits.handshake_ms
        return None

    def take_words(self) -> list[tuple[int, str]]:
        """(link, four-letter word) asked since the last call."""
        words = self.words
        self.words = []
        return words

    def close_silent(self, now: int) -> None:
        """Close connections whose handshake is overdue.  If there are too many for one pass,
        `deadline` stays in the past."""
        late = now - self._limits.handshake_ms
        for link in list(islice(self.silent.values(), LINKS_PER_PASS)):
            if link.opened_ms > late:
                return
            self._links.counts.handshakes_expired += 1
            patience_s = self._limits.handshake_ms / 1000
            self._links.refuse(link, f"no handshake within {patience_s:g} s")

    def receive(self, link: ClientLink, data: bytes) -> None:
        """Handle bytes of a connection without a session."""
        connection = link.connection
        events = connection.receive_data(data)
        link.received += len(events)
        if connection.error is not None:
            self._refuse(link, data, connection.error)
        elif events:
            del self.silent[link.id]
            first = events[0]
            if isinstance(first, ConnectRequest):
                self._connect(link, first)
            else:
                assert isinstance(first, FourLetterWord)
                self.words.append((link.id, first.word))

    def _refuse(self, link: ClientLink, data: bytes, why: RemoteProtocolError) -> None:
        """Name what came instead of a handshake.  Only a browser gets an answer."""
        kind = ""
        if link.id in self.silent:  # Otherwise the handshake has come.
            kind = recognize(data)
        if not kind:
            self._links.refuse(link, why)
            return
        if kind != HTTP:
            self._links.refuse(link, kind + ADVICE.get(kind, ""))
            return
        self._links.log.failure(f"closing {link.address}: {kind}")
        del self.silent[link.id]
        self.words.append((link.id, HTTP))

    def _connect(self, link: ClientLink, request: ConnectRequest) -> None:
        """Open or resume a session; the checks are in ZooKeeper's order."""
        if self._postponed is not None:
            self._postponed[link.id] = link, request
            return
        if self._state.zxid < request.last_zxid_seen <= self._requests.backlog_zxid:
            self.ahead[link.id] = link, request
            return
        counts = self._links.counts
        if not link.is_own and not self._tokens.take(link.heard_ms):
            counts.connections_throttled += 1
            self._links.close(link)  # without a reply: the client waits and tries again
            return
        counts.connection_requests += 1
        counts.token_deficit.add(self._tokens.deficit)
        if not self.serving and not (self.read_only and request.read_only):
            counts.connections_without_service += 1
            self._links.close(link)
        elif request.last_zxid_seen > self._state.zxid:
            self._links.log.failure(
                f"refusing session {request.session_id:#x} of {link.address}: the client has seen "
                f"zxid {zxids.show(request.last_zxid_seen)}, and this server is at "
                f"{zxids.show(self._state.zxid)}; the client will try another server"
            )
            self._links.close(link)
        elif request.session_id:
            counts.connections_resumed += 1
            link.password = request.password or b""
            self._revalidate(link, request.session_id)
        else:
            self._open(link, request.timeout_ms)

    # --- sessions

    def _open(self, link: ClientLink, asked_ms: int) -> None:
        limits = self._limits
        if link.is_own:
            timeout_ms = asked_ms
            xid = OWN_SESSION
        else:
            least_ms = max(limits.session_timeout_min_ms, 1)
            timeout_ms = min(max(asked_ms, least_ms), limits.session_timeout_max_ms)
            xid = 0
        link.session = self._session_ids.draw(self._state)
        if link.is_own and not asked_ms:
            link.is_brief = True
            self._grant(link, link.session, BRIEF_MS, bytes(16))
            return
        password = self._upstream.open_local_session(link, timeout_ms)
        if password is None:
            self._requests.write(link, Request(xid, OpCode.CREATE_SESSION, OpenSession(timeout_ms)))
        else:
            self._grant(link, link.session, timeout_ms, password)

    def opened(self, waiting: Waiting, applied: Applied) -> None:
        """The createSession of a connection is applied."""
        link = waiting.link
        assert isinstance(link, ClientLink) and link.queue[0] is waiting
        link.queue.pop(0)
        link.wrote = True
        session = self._state.sessions.get(link.session)
        if applied.error or session is None:
            self._deny(link)
        else:
            self._grant(link, link.session, session.timeout_ms, session.password)

    def opened_locally(self, number: int, timeout_ms: int, password: bytes) -> None:
        """The createSession with that number needed no transaction."""
        waiting = self._requests.outstanding.take(number)
        if waiting is not None:
            link = waiting.link
            assert isinstance(link, ClientLink) and link.queue[0] is waiting
            link.queue.pop(0)
            self._grant(link, link.session, timeout_ms, password)

    def _revalidate(self, link: ClientLink, session: int) -> None:
        """Close the session's old connection here, then ask whether it may continue on this one.

        The order matters.  Losing schedule: the client has long moved to another server when its
        late attempt to return here arrives; the leader makes this server the owner again, and
        accepts a write that waited in the old connection all the while, after the client's later
        ones (C12).  It needs the right password, or any client could close the connection of
        another.
        """
        old = self._links.by_session.get(session)
        if self.serving and old is not None and compare_digest(old.password, link.password):
            self._links.close(old)
        self._revalidating[link.id] = link, session
        self._upstream.revalidate_session(link, session)

    def revalidated(self, link_id: int, session: int, timeout_ms: int) -> None:
        """Answer a client that resumes a session."""
        link = self._links.by_id.get(link_id)
        self._revalidating.pop(link_id, None)
        if link is None:
            if self._links.reader_links is not None:
                answer = forwarding.Revalidated(link_id, session, timeout_ms)
                self._links.reader_links.answer(link_id, answer)
        elif timeout_ms != forwarding.EXPIRED:
            self._grant(link, session, timeout_ms, link.password)
        else:
            self._deny(link)

    def _grant(self, link: ClientLink, session: int, timeout_ms: int, password: bytes) -> None:
        link.password = password
        old = self._links.attach(link, session, timeout_ms)
        if old is not None:
            self._links.close(old)
        response = ConnectResponse(0, timeout_ms, session, password, self.read_only)
        self._links.emit(link, link.connection.send(response))
        if link.connection.unfinished:  # requests that the client sent before this reply
            self._requests.await_backlog(link)
            self._requests.receive(link, b"")

    def _deny(self, link: ClientLink) -> None:
        """Tell the client, by timeout 0, that its session is gone."""
        refusal = ConnectResponse(0, 0, 0, bytes(16), read_only=False)
        self._links.emit(link, link.connection.send(refusal))
        self._links.close(link)


class _SessionIds:
    """Session ids as in ZooKeeper: server id in the top byte, then start time, then a counter."""

    def __init__(self, server_id: int, wall_ms: int) -> None:
        start = (wall_ms << 24 & 0xFFFFFFFFFFFFFFFF) >> 8
        self._next = start & 0x00FFFFFFFFFFFFFF | (server_id & 0xFF) << 56

    def draw(self, state: ReplicatedState) -> int:
        """A signed 64-bit id that no open session has, even if the clock went back."""
        while True:
            self._next += 1
            session = self._next
            if session >= 1 << 63:
                session -= 1 << 64
            if session not in state.sessions:
                return session
