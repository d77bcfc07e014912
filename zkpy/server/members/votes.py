"""The votes of all members, as datagrams on the election port and over links (`vote_links`).

In: votes, passed to the core as `Notification`s with the sender's server id.  Out: the core's
notifications, each as a datagram to every address of the member, and on the link with it.  The core
drops the copy that comes second, so neither side has to find out whether UDP passes.

`asyncio_dgram` reads the sockets.  Of a flood, uvloop takes 32 datagrams from each socket in a turn
(asyncio's own loop takes one).  They are handled before it takes many more, so none pile up here.

Each datagram must echo this process's incarnation (see `wire.peer`), which only the configured
addresses of the members are told.  So the sender receives what is sent there, and its own address
does not matter: balancers and address translation change it.  This is no authentication, since a
stranger may see the traffic.  With keys a datagram must be signed as well: with those in
`electionKeyFile`, or those that follow from logins (`keyring`).  Members that authenticate by TLS
alone have no keys, and count only the votes on their links.

A member that does not know the incarnation yet has it sent to its configured address.  Servers that
are not members (joiners, see `addresses`) are told another number, so that they cannot speak for a
member.
"""

import asyncio
import logging
import random
import socket
from collections.abc import Callable, Container, Coroutine, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import asyncio_dgram
import attrs
from asyncio_dgram.aio import DatagramServer

from zkpy.server.clock import monotonic_ms
from zkpy.server.log_limits import Complaints
from zkpy.server.members.addresses import Directory
from zkpy.server.members.links import PeerLink
from zkpy.server.members.vote_links import ASKING_MS, SILENCE_MS, VoteLinks
from zkpy.server.sockets import Place, plain_host
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import NO_VOTE, Notification, Role
from zkpy.wire.votes import decode_notification, encode_notification

if TYPE_CHECKING:
    from zkpy.server.members.keyring import Keyring

log = logging.getLogger("zkpy.server")

WAITING_MAX: Final = 1000
"""Datagrams that may wait at a socket until the kernel can send.  Later ones are dropped: votes are
repeated."""
INTRODUCTION_MS: Final = 250
"""Datagrams without the right echo that claim to be from a member, and come from another address
than configured, have an answer at most so often: strangers could send any number."""


@attrs.define
class _Search:
    """A member that has not answered this server's votes."""

    since: int
    last: int
    told: bool = False


class Votes:
    """The election sockets of one server, and which votes count."""

    def __init__(
        self,
        directory: Directory,
        links: VoteLinks,
        receive: Callable[[int, Notification], object],
        clock: Callable[[], int] = monotonic_ms,
        keys: Sequence[bytes] = (),
        takes_unsigned: bool = False,
        keyring: "Keyring | None" = None,
        trusts_datagrams: bool = True,
    ) -> None:
        """With `keys`, datagrams are signed with the first one, and received ones must be signed
        with any of them, unless `takes_unsigned`.  Without them, `keyring` has keys for each
        member.  Unless it `trusts_datagrams`, only the links count."""
        self._directory = directory
        self._links = links
        links.receive = self._take_from
        self._trusts_datagrams = trusts_datagrams
        self._receive = receive
        self._clock = clock
        self._streams: list[tuple[int, DatagramServer]] = []
        """With the family of each."""
        self._tasks: dict[asyncio.Task[None], DatagramServer] = {}
        """Which socket each uses.  The event loop itself holds tasks only weakly."""
        self._key = keys[0] if keys else None
        self._keyring = keyring
        self._keys = () if takes_unsigned else keys
        self._searches: dict[int, _Search] = {}
        self._odd: dict[int, _Search] = {}
        """Members whose datagrams come from another address, and have had no right echo yet."""
        self._incarnation = 0
        """This process's, as the core sends it; 0 before the first datagram."""
        self._mask = random.SystemRandom().getrandbits(62)
        """Turns the incarnation into the number that joiners are told, and back."""
        self._complain = Complaints(clock).add

    async def listen(self, sockets: Iterable[socket.socket]) -> None:
        """Take over these sockets."""
        for each in sockets:
            stream = await asyncio_dgram.from_socket(each)
            assert isinstance(stream, DatagramServer)  # which is not connected
            self._streams.append((each.family, stream))
            self._begin(stream, self._read(each.family, stream))

    def leave(self, ports: Container[int]) -> None:
        """Close the sockets on these ports."""
        for each in [each for each in self._streams if each[1].sockname[1] in ports]:
            self._streams.remove(each)
            each[1].close()

    def stop(self) -> None:
        self._links.stop()
        for _, stream in self._streams:
            stream.close()
        self._streams.clear()
        for task in self._tasks:
            task.cancel()

    def _begin(self, stream: DatagramServer, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks[task] = stream
        task.add_done_callback(self._tasks.pop)

    # --- in ---------------------------------------------------------------------

    async def _read(self, family: int, stream: DatagramServer) -> None:
        loop = asyncio.get_running_loop()
        with suppress(asyncio_dgram.TransportClosed):
            while True:
                with suppress(OSError):  # an error of a datagram that was sent earlier
                    data, sender = await stream.recv()
                    loop.call_soon(self._take, data, family, sender)

    def _take(self, data: bytes, family: int, sender: Any) -> None:
        host = plain_host(sender[0])
        try:
            notification = decode_notification(data, self._keys)
        except RemoteProtocolError as why:
            self._complain(f"ignoring datagrams from {host}: {why}")
            return
        sid = notification.sid
        if not self._directory.admits(sid):
            self._complain(f"ignoring datagrams from {host}: {self._directory.why_not(sid)}")
        elif not self._is_trusted(sid, data):
            return  # a member sends such datagrams until its link is up
        elif sid not in self._directory:
            self._directory.meet(sid, family, sender)
            self._hear_sure(notification)
        elif notification.echo == self._incarnation != 0 or self._directory.is_at(sid, host):
            self._hear_sure(notification)
        elif self._may_introduce(sid, host):
            self._hear(sid, notification)  # the core answers, and ignores it otherwise

    def _is_trusted(self, sid: int, data: bytes) -> bool:
        return self._trusts_datagrams and (self._keyring is None or self._keyring.admits(sid, data))

    def _take_from(self, link: PeerLink, data: bytes) -> None:
        try:
            notification = decode_notification(data, () if link.is_authenticated else self._keys)
        except RemoteProtocolError as why:
            self._complain(f"ignoring votes of {link.name}: {why}")
            return
        if notification.sid == link.sid:
            self._hear_sure(notification)
        else:
            self._complain(f"ignoring votes of {link.name} in the name of another server")

    def _hear_sure(self, notification: Notification) -> None:
        """Hear a vote whose sender is taken for the server that it names."""
        sid = notification.sid
        if sid not in self._directory:
            notification.echo = notification.echo and notification.echo ^ self._mask
        self._searches.pop(sid, None)
        self._odd.pop(sid, None)
        self._hear(sid, notification)

    def _hear(self, sid: int, notification: Notification) -> None:
        """A vote for a member that this server could not follow counts as none: that member could
        be elected again and again.  The sender may still be told of another leader."""
        leader = notification.leader
        takes_login = self._keyring is None or self._keyring.can_follow(leader)
        can_follow = takes_login and not self._links.is_one_way(leader)
        if notification.role == Role.LOOKING and not can_follow:
            self._receive(
                sid, attrs.evolve(notification, leader=NO_VOTE, zxid=-1, has_permit=False)
            )
        elif takes_login:
            self._receive(sid, notification)

    def _may_introduce(self, sid: int, host: str) -> bool:
        """Whether a datagram from an unexpected address, without the right echo, has an answer."""
        self._directory.look_again()
        now = self._clock()
        odd = self._odd.get(sid)
        if odd is None:
            self._odd[sid] = _Search(now, now)
            return True
        if now - odd.last < INTRODUCTION_MS:
            return False
        odd.last = now
        if now - odd.since >= SILENCE_MS:
            self._complain(f"ignoring datagrams from {host}: server {sid} has another address")
        return True

    # --- out --------------------------------------------------------------------

    def send(self, sid: int, notification: Notification) -> None:
        if notification.role == Role.LOOKING and sid in self._directory:  # joiners may be absent
            self._search(sid)
        self._incarnation = notification.incarnation
        if sid not in self._directory:
            told = notification.incarnation ^ self._mask
            notification = attrs.evolve(notification, incarnation=told)
        key = self._key
        if key is None and self._keyring is not None:
            key = self._keyring.find(sid)
        data = encode_notification(notification, key)
        is_linked = self._links.send(sid, data)
        if self._trusts_datagrams or not is_linked:
            for index, place in enumerate(self._directory.election(sid)):
                self._send_to(index, place, data)

    def _send_to(self, index: int, place: Place, data: bytes) -> None:
        """Use the server's own address with the same index: the networks may be parallel ones."""
        family, address = place
        fitting = [stream for each, stream in self._streams if each == family]
        if fitting:
            stream = fitting[min(index, len(fitting) - 1)]
            if list(self._tasks.values()).count(stream) <= WAITING_MAX:
                self._begin(stream, self._post(stream, data, address))

    async def _post(self, stream: DatagramServer, data: bytes, address: Any) -> None:
        """Without a route, the datagram counts as lost."""
        _forget_errors(stream)
        with suppress(OSError, asyncio_dgram.TransportClosed):
            await stream.send(data, address)

    def _search(self, sid: int) -> None:
        now = self._clock()
        search = self._searches.get(sid)
        if search is None or now - search.last > ASKING_MS:
            self._searches[sid] = _Search(now, now)
            return
        search.last = now
        if now - search.since >= SILENCE_MS and not search.told and not self._links.has_failed(sid):
            search.told = True
            log.warning(
                "no answer from server %d at %s for %d s: it is frozen or cut off, or its log says "
                "why it ignores this server",
                *(sid, self._directory.show(sid), SILENCE_MS // 1000),
            )


def _forget_errors(stream: DatagramServer) -> None:
    """Drop the errors of earlier datagrams, perhaps to other members: `send` would raise the next
    one, and not send its own datagram."""
    while True:
        with suppress(OSError):
            _ = stream.exception
            return
