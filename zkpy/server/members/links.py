"""Learner links over TCP, on the quorum port: a learner connects to the leader, which accepts.

In: bytes of other members, passed to the core as messages with their server id.  Out: the core's
messages, one write per member and pass.

The core decides which links there are.  These rules hold in the simulator, too:

- `dial()` names the member to connect to, again and again until a link is up.  There is one attempt
  at a time, and it ends when `dial()` names another member.
- Both sides send Hello.  Without one within `GREETING_S` the link is closed.
- A new link is kept only if (this side connected) == (`dial()` is that member).  Otherwise two
  members could each take the other for the leader.  The core never hears of the others.  A newer
  link replaces an older one with the same server.
- Exactly one `link_down` follows each `link_up`, whichever side ends the link.

Links for votes arrive at the same port, and are greeted here.  `vote_links` keeps them.

The core watches for silence on a link (pings, syncLimit).  This module drops a member that does not
read: too much waits for it, or nothing of that moves.
"""

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import Awaitable, Callable, Container, Coroutine, Iterable, Sequence
from functools import partial
from typing import Any, Final, Protocol, cast

import attrs

from zkpy.admin.metrics import Metrics
from zkpy.base.limits import Limits
from zkpy.server.clock import monotonic_ms, monotonic_ns
from zkpy.server.log_limits import Complaints
from zkpy.server.members.addresses import Directory
from zkpy.server.sockets import Place, keep_alive, plain_host
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import PeerConnection, Phase, Side, encode_writes
from zkpy.wire.other_protocols import recognize
from zkpy.wire.peer import Hello, VotesHello

log = logging.getLogger("zkpy.server")

CONNECT_S: Final = 1.0
"""How long a connection to each address of the leader may take."""
GREETING_S: Final = 2.0
REDIAL_MIN_S: Final = 0.05
REDIAL_MAX_S: Final = 1.0
STRANGERS_MAX: Final = 64
"""Accepted connections without a Hello."""
QUESTION: Final = b"members?"
"""What a server sends in place of a Hello to learn the members (`inquiry`)."""
LARGE_READ_BYTES: Final = 64 * 1024
SLOW_READ_NS: Final = 1_000_000
"""After a large read that took so long, clients get a turn.  uvloop would go on for up to 8 MB,
which takes 50 ms on a member that catches up."""
HEAR_MS: Final = 10
"""The core is told at most this often that parts of a message arrive, since that costs a pass."""


class Inputs(Protocol):
    """The part of `Driver` that takes input from other members."""

    metrics: Metrics

    def link_up(self, sid: int, version: int) -> None: ...
    def link_down(self, sid: int) -> None: ...
    def receive_peer(self, sid: int, messages: list[object]) -> None: ...
    def hear_peer(self, sid: int) -> None: ...
    def halt(self, why: str) -> None: ...


class VoteKeeper(Protocol):
    """The part of `VoteLinks` that takes links for votes."""

    def add(self, sid: int, link: "PeerLink") -> None: ...
    def take(self, link: "PeerLink", messages: Iterable[object]) -> None: ...
    def forget(self, sid: int, link: "PeerLink") -> None: ...


class Peers:
    """All learner links of one server."""

    def __init__(
        self,
        driver: Inputs,
        directory: Directory,
        limits: Limits,
        *,
        dial: Callable[[], int | None],
        greeting: Callable[[], Hello],
        enter: Callable[["Peers", "PeerLink"], asyncio.Protocol] | None = None,
        prepare: Callable[["Peers", "PeerLink"], Awaitable[bool]] | None = None,
        list_members: Callable[[], str] | None = None,
    ) -> None:
        """`enter` returns the protocol of a new connection, by default the link itself.  `prepare`
        is called before a link is connected, and decides whether it may be.  `list_members` returns
        the answer to `QUESTION`."""
        self.driver = driver
        self.directory = directory
        self.limits = limits
        self.greeting = greeting
        self.list_members = list_members
        self.up: dict[int, PeerLink] = {}
        """Links that the core knows of, by server id."""
        self.votes: VoteKeeper | None = None
        self.strangers: dict[PeerLink, None] = {}
        """Accepted links without a Hello so far."""
        self.entering: set[asyncio.Transport] = set()
        """Connections whose TLS handshake or login is under way."""
        self._enter = enter or (lambda peers, link: link)
        self._prepare = prepare
        self._dial = dial
        self._target: int | None = None
        self._dialling: asyncio.Task[None] | None = None
        self._servers: dict[asyncio.AbstractServer, int] = {}
        """With the port of each.  Compiled code cannot ask them for it: uvloop's `sockets` is a
        list, and asyncio's a tuple."""
        self._processes: dict[int, tuple[tuple[int, str], ...]] = {}
        """Member -> incarnation and host of the last two processes with its id."""
        self.complain = Complaints().add
        self.stopped = False

    async def listen(self, sockets: Iterable[socket.socket]) -> None:
        loop = asyncio.get_running_loop()
        for each in sockets:
            port = each.getsockname()[1]
            server = await loop.create_server(
                lambda: self._enter(self, PeerLink(self, Side.LEADER)), sock=each
            )
            self._servers[server] = port

    def leave(self, ports: Container[int]) -> None:
        """Accept no more links on the given ports.  Existing links stay open."""
        for server in [each for each, port in self._servers.items() if port in ports]:
            del self._servers[server]
            server.close()

    def stop(self) -> None:
        """Close all links, without a word to the core."""
        self.stopped = True
        self._aim(None)
        for server in self._servers:
            server.close()
        for link in (*self.up.values(), *self.strangers):
            link.abort()
        for connection in list(self.entering):
            connection.abort()

    # --- from the driver --------------------------------------------------------

    def send(self, messages: Sequence[tuple[int, object]]) -> None:
        for sid, data in encode_writes(messages, self.up):
            self.up[sid].write(data)

    def close(self, sid: int) -> None:
        """Close a link for the core, which is told of its end by `link_down`."""
        link = self.up.get(sid)
        if link is not None:
            self.drop(link)

    def hold_leader(self, held: bool) -> None:
        """Read nothing from the leader for now, or go on."""
        link = None if self._target is None else self.up.get(self._target)
        if link is not None:
            link.hold(held)

    def keep(self) -> None:
        """The member to connect to may have changed."""
        target = self._dial()
        if target != self._target:
            self._aim(target)

    # --- dialling ---------------------------------------------------------------

    def _aim(self, target: int | None) -> None:
        self._target = target
        if self._dialling is not None:
            self._dialling.cancel()
            self._dialling = None
        if target is not None:
            self._dialling = self.begin(self._keep_link(target))

    def begin(self, dialling: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(dialling)
        task.add_done_callback(self._dialling_ended)
        return task

    def _dialling_ended(self, task: asyncio.Task[None]) -> None:
        failure = None if task.cancelled() else task.exception()
        if failure is not None:
            log.critical("internal error while connecting to a member", exc_info=failure)
            self.driver.halt("an internal error")

    async def _keep_link(self, sid: int) -> None:
        """Connect, wait while the link is up, and try again, until this task is cancelled."""
        delay = REDIAL_MIN_S
        while True:
            link = PeerLink(self, Side.LEARNER, sid)
            if await self.connect(link):
                delay = REDIAL_MIN_S
                await link.gone.wait()
            await asyncio.sleep(delay)
            delay = min(2 * delay, REDIAL_MAX_S)

    async def connect(self, link: "PeerLink") -> bool:
        """Returns whether the link has come up.  If not, its `failure` may say why."""
        assert link.sid is not None
        places = self.directory.quorum(link.sid)
        if not places:
            link.failure = "its name does not resolve"
        elif self._prepare is not None and not await self._prepare(self, link):
            return False
        for place in places:
            opened = await self._open(place, link)
            if opened is not None:
                link.failure = ""
                loop = asyncio.get_running_loop()
                try:
                    await loop.create_connection(partial(self._enter, self, link), sock=opened)
                except OSError:  # the other end has reset it already
                    opened.close()
                    return False
                return await link.settle()
        self.directory.look_again()
        return False

    async def _open(self, place: Place, link: "PeerLink") -> socket.socket | None:
        """Return a connected socket; None if that address does not answer."""
        family, address = place
        try:
            opened = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        except OSError as why:  # no descriptor is left, or the kernel has no such address family
            link.fail(f"cannot connect to {address[0]}", str(why))
            return None
        done = False
        try:
            opened.setblocking(False)
            async with asyncio.timeout(CONNECT_S):
                await asyncio.get_running_loop().sock_connect(opened, address)
            done = True
        except OSError as why:  # TimeoutError included
            silence = f"no answer in {CONNECT_S:g} s: it is down, or a firewall blocks TCP"
            link.failure = os.strerror(why.errno).lower() if why.errno else silence
            return None
        finally:
            if not done:
                opened.close()
        return opened

    # --- from the links ---------------------------------------------------------

    def greeted(self, link: "PeerLink", hello: Hello) -> None:
        """The other side has sent its server id."""
        self.strangers.pop(link, None)
        why = self._refusal(link, hello)
        if why is not None:
            link.fail(f"closing a link with {link.host}", why)
            link.abort()
            return
        link.sid, link.incarnation = hello.sid, hello.incarnation
        self._note_process(hello, link.host)
        if link.carries_votes or isinstance(hello, VotesHello):
            self._greeted_for_votes(link, hello)
            return
        if (link.wire.side is Side.LEARNER) != (self._dial() == link.sid):
            link.abort()
            return
        old = self.up.get(link.sid)
        if old is not None:
            self.drop(old)
        self.up[link.sid] = link
        link.come_up()
        self.driver.link_up(link.sid, link.wire.version)

    def _note_process(self, hello: Hello, host: str) -> None:
        """A process that greets again after its successor was not restarted: both run."""
        known = self._processes.get(hello.sid, ())
        if hello.sid not in self.directory or (known and known[-1][0] == hello.incarnation):
            return
        self._processes[hello.sid] = (*known[-1:], (hello.incarnation, host))
        if known and known[0][0] == hello.incarnation:
            hosts = " and ".join(sorted({host, known[-1][1]}))
            self.complain(
                f"two servers have the id {hello.sid}, at {hosts}, and take each other's links: "
                "stop one of them, or give it an id of its own (myid, or --name)"
            )

    def _greeted_for_votes(self, link: "PeerLink", hello: Hello) -> None:
        link.carries_votes = True
        if self.votes is None:
            link.abort()
        else:
            link.come_up()
            self.votes.add(hello.sid, link)

    def _refusal(self, link: "PeerLink", hello: Hello) -> str | None:
        if link.sid not in (None, hello.sid):
            return f"server {hello.sid} answers at the address of server {link.sid}"
        if link.logged_in_as not in (None, hello.sid):
            return f"it has logged in as server {link.logged_in_as}, not as server {hello.sid}"
        if not self.directory.admits(hello.sid):
            return self.directory.why_not(hello.sid)
        if link.proves is not None and not link.proves(hello.sid):
            return f"its certificate names no host of server {hello.sid}"
        return None

    def drop(self, link: "PeerLink") -> None:
        """End a link.  The core is told once, if it knew of the link."""
        link.abort()
        link.is_up = False
        self.strangers.pop(link, None)
        if link.sid is not None and self.votes is not None:
            self.votes.forget(link.sid, link)
        if link.sid is not None and self.up.get(link.sid) is link:
            del self.up[link.sid]
            if not self.stopped:
                self.driver.link_down(link.sid)


class PeerLink(asyncio.Protocol):
    """One connection to another member."""

    __slots__ = (
        "_deadline",
        "_heard_ms",
        "_held",
        "_moved_ms",
        "_peers",
        "_settled",
        "_traffic",
        "_transport",
        "_waited",
        "carries_votes",
        "failure",
        "gone",
        "host",
        "incarnation",
        "is_up",
        "logged_in_as",
        "login",
        "on_unheard",
        "proves",
        "sid",
        "wire",
    )

    def __init__(
        self, peers: Peers, side: Side, sid: int | None = None, *, carries_votes: bool = False
    ) -> None:
        self._peers = peers
        self._traffic = peers.driver.metrics.members
        self._transport: asyncio.Transport | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._settled = asyncio.Event()
        self._waited = self._moved_ms = 0
        self._heard_ms = 0
        self._held = False
        self.gone = asyncio.Event()
        self.wire = PeerConnection(side)
        self.sid = sid
        """The other side's server id; None on an accepted link before its Hello."""
        self.host = ""
        self.logged_in_as: int | None = None
        """The server id that the other side has logged in with; None without a login."""
        self.proves: Callable[[int], bool] | None = None
        """Whether its certificate proves that server id; None without a certificate."""
        self.login: Any = None
        """How this server logs in on it, if it does so (see `links_sasl`)."""
        self.carries_votes = carries_votes
        self.is_up = False
        self.incarnation = 0
        """As in the other side's Hello."""
        self.failure = ""
        """Why the link has not come up."""
        self.on_unheard: Callable[[], None] | None = None
        """Called if the connection ends before the other side's Hello."""

    @property
    def is_authenticated(self) -> bool:
        return any(each is not None for each in (self.proves, self.logged_in_as, self.login))

    @property
    def socket(self) -> Any:
        return None if self._transport is None else self._transport.get_extra_info("socket")

    def fail(self, what: str, why: str) -> None:
        self.failure = why
        self._peers.complain(f"{what}: {why}")

    def await_transport(self, transport: asyncio.Transport) -> None:
        """The TLS handshake has begun.  The attempt can be given up before it ends."""
        self._transport = transport

    async def settle(self) -> bool:
        """Wait for the greeting, and return whether the link is up.  A cancelled wait closes it."""
        try:
            await self._settled.wait()
        except asyncio.CancelledError:
            if not self.is_up:
                self.abort()
            raise
        return self.is_up

    # --- from the event loop ----------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        peers, peer = self._peers, transport.get_extra_info("peername")
        full = self.sid is None and len(peers.strangers) >= STRANGERS_MAX
        if peers.stopped or not peer or full:
            self._transport.abort()
            return
        self.host = plain_host(peer[0])
        self._moved_ms = monotonic_ms()
        set_up(transport.get_extra_info("socket"), peers.limits)
        if self.sid is None:
            peers.strangers[self] = None
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(GREETING_S, self._give_up)
        hello = peers.greeting()
        if self.carries_votes:
            hello = VotesHello(*attrs.astuple(hello))
        self._transport.write(self.wire.send(hello))

    def data_received(self, data: bytes) -> None:
        self._traffic.bytes_received += len(data)
        if self.sid is None and data == QUESTION and self._peers.list_members is not None:
            self._answer(self._peers.list_members())
            return
        begun_ns = monotonic_ns() if len(data) >= LARGE_READ_BYTES else None
        try:
            messages = self.wire.receive_data(data) if self.is_up else self._receive_first(data)
        except RemoteProtocolError as why:
            kind = "" if self.is_up else recognize(data)
            what = "" if self.is_up else "not the greeting of a zkpy server: "
            self.fail(f"closing the link with {self.name}", f"{what}{kind or why}")
            self._peers.drop(self)
            return
        if self.carries_votes and self._peers.votes is not None:
            self._peers.votes.take(self, messages)
        elif messages and self.is_up:
            assert self.sid is not None
            self._peers.driver.receive_peer(self.sid, messages)
            if begun_ns is not None and monotonic_ns() - begun_ns >= SLOW_READ_NS:
                self._let_others_run()
        else:
            self.hear_bytes()

    def hear_bytes(self) -> None:
        """Bytes have arrived that complete no message, or no record of TLS."""
        now = monotonic_ms()
        if self.is_up and not self.carries_votes and now - self._heard_ms >= HEAR_MS:
            assert self.sid is not None
            self._heard_ms = now
            self._peers.driver.hear_peer(self.sid)

    def _let_others_run(self) -> None:
        self._set_reading(False)
        asyncio.get_running_loop().call_soon(lambda: self._set_reading(not self._held))

    def _answer(self, members: str) -> None:
        assert self._transport is not None
        self._transport.write(f"{members}\n".encode())
        self._transport.close()

    def _receive_first(self, data: bytes) -> list[object]:
        """Read nothing behind the Hello before its sender is admitted.

        Raises RemoteProtocolError."""
        if self.wire.phase is not Phase.HELLO:
            return self.wire.receive_data(data)
        hello = self.wire.receive_hello(data)
        if hello is not None:
            self._peers.greeted(self, hello)
        return self.wire.receive_data(b"") if hello is not None and self.is_up else []

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._end_deadline()
        self._peers.drop(self)
        if self.on_unheard is not None and self.wire.phase is not Phase.OPEN:
            self.on_unheard()
        self._settled.set()
        self.gone.set()

    def _give_up(self) -> None:
        self.fail(f"closing the link with {self.name}", f"no greeting in {GREETING_S:g} s")
        self._peers.drop(self)

    def _end_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    @property
    def name(self) -> str:
        return self.host if self.sid is None else f"server {self.sid} ({self.host})"

    # --- from the peers ---------------------------------------------------------

    def come_up(self) -> None:
        self.is_up = True
        self._end_deadline()
        self._settled.set()

    def write(self, data: bytes) -> None:
        transport = self._transport
        if transport is None:
            return
        before = transport.get_write_buffer_size()
        transport.write(data)
        self._traffic.bytes_sent += len(data)
        waiting = transport.get_write_buffer_size()
        if waiting:
            self._check_output(before, waiting)

    def _check_output(self, before: int, waiting: int) -> None:
        """Drop a member that does not read.  `before` and `waiting` are what the socket held before
        and after a write; with TLS that is more than the messages."""
        limits, now = self._peers.limits, monotonic_ms()
        if not before or before < self._waited:
            self._moved_ms = now
        self._waited = waiting
        stuck = now - self._moved_ms > limits.tick_ms * limits.sync_ticks
        if stuck or waiting > limits.output_bytes_max:
            log.warning("closing the link with %s: it left %d bytes unread", self.name, waiting)
            # Not from within a pass that still sends on it.
            asyncio.get_running_loop().call_soon(self._peers.drop, self)

    def hold(self, held: bool) -> None:
        """Read nothing for now, or go on."""
        self._held = held
        self._set_reading(not held)

    def _set_reading(self, reading: bool) -> None:
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        if reading:
            transport.resume_reading()
        else:
            transport.pause_reading()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()


def set_up(opened: Any, limits: Limits) -> None:
    """Send small frames at once, and have the kernel end a connection that does not acknowledge
    data within syncLimit."""
    if opened is None:
        return
    with contextlib.suppress(OSError):  # it is closed already
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        keep_alive(opened)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            user_ms = limits.tick_ms * limits.sync_ticks
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, user_ms)
