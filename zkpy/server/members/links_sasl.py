"""Links between members by SASL: the end that connects logs in before either end says Hello.

    learner  Login(its server id, mechanism, GOES_ON, token)
    leader   Login(...), and so on until its DONE or REFUSED

`quorum.auth.learnerRequireSasl` decides whether this server logs in where it connects, and
`quorum.auth.serverRequireSasl` whether it refuses members that do not.  Nothing protects what
follows on the link: TLS does that, and this runs inside it.
"""

import asyncio
from typing import Final, cast

import attrs

from zkpy.config.members_access import ENABLED, LEARNER, MembersAccess
from zkpy.replica.zookeeper.digest_md5 import SaslError
from zkpy.server.members.addresses import Directory
from zkpy.server.members.keyring import Keyring
from zkpy.server.members.links import GREETING_S, STRANGERS_MAX, PeerLink, Peers
from zkpy.server.members.logins import Attempt, Check, Mechanism
from zkpy.server.sockets import plain_host
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import Side
from zkpy.wire.other_protocols import recognize
from zkpy.wire.peer import DECODERS, FRAME, TYPES, Login, Step, encode_message

LOGIN_BYTES_MAX: Final = 128 * 1024
"""Tickets of Active Directory have up to 64 KiB."""


@attrs.define(eq=False)
class PeerLogins:
    """How one server logs in at the other members, and has them log in here."""

    access: MembersAccess
    mechanism: Mechanism
    directory: Directory
    keyring: Keyring

    async def prepare(self, peers: Peers, link: PeerLink) -> bool:
        """Called before a link is connected, since a ticket may take longer than the other end
        waits.  Returns whether there is one."""
        assert link.sid is not None
        if self.access.authenticates:
            try:
                host = self.directory.specs[link.sid].addresses[0].host
                link.login = await self.mechanism.begin(link.sid, host)
            except SaslError as why:
                link.fail(f"cannot log in at server {link.sid}", str(why))
                return False
        return True

    def enter(self, peers: Peers, link: PeerLink) -> asyncio.Protocol:
        """Return the protocol of a new connection."""
        if link.wire.side is Side.LEADER:
            return Accepting(self, peers, link)
        return link if link.login is None else Connecting(self, peers, link)


class Threshold(asyncio.Protocol):
    """One connection before its link."""

    __slots__ = ("_held", "_host", "_link", "_logins", "_peers", "_timer", "_transport")

    def __init__(self, logins: PeerLogins, peers: Peers, link: PeerLink) -> None:
        self._logins = logins
        self._peers = peers
        self._link: PeerLink | None = link
        """None once the link has its connection."""
        self._held = bytearray()
        self._host = ""
        self._timer: asyncio.TimerHandle | None = None
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        peers, peer = self._peers, transport.get_extra_info("peername")
        if peers.stopped or not peer or not self.has_room():
            self._transport.abort()
            return
        self._host = plain_host(peer[0])
        peers.entering.add(self._transport)
        self._timer = asyncio.get_running_loop().call_later(GREETING_S, self._give_up)
        self.begin()

    def data_received(self, data: bytes) -> None:
        self._held += data
        if len(self._held) < FRAME.size:
            return
        length, number = FRAME.unpack_from(self._held)
        if TYPES.get(number) is not Login or length > LOGIN_BYTES_MAX:
            self.meet_other()
        elif len(self._held) >= 4 + length:
            body = bytes(self._held[FRAME.size : 4 + length])
            del self._held[: 4 + length]
            try:
                self.take(cast(Login, DECODERS[Login](body)))
            except (RemoteProtocolError, SaslError) as why:
                self.refuse(str(why))

    def connection_lost(self, exc: Exception | None) -> None:
        self.leave()

    def _give_up(self) -> None:
        self.fail(f"closing a link with {self._host}", f"no login in {GREETING_S:g} s")
        self._transport.close()

    # --- for both ends ----------------------------------------------------------------------

    def has_room(self) -> bool:
        return True

    def begin(self) -> None:
        """The connection is there."""

    def take(self, said: Login) -> None:
        """Handle a message.  Raises SaslError to refuse the other end."""
        raise NotImplementedError

    def meet_other(self) -> None:
        """The other end does not log in."""
        raise NotImplementedError

    def refuse(self, why: str) -> None:
        raise NotImplementedError

    def fail(self, what: str, why: str) -> None:
        if self._link is not None:
            self._link.fail(what, why)

    def say(self, step: Step, token: bytes = b"") -> None:
        logins = self._logins
        login = Login(logins.directory.me, logins.mechanism.name, step, token)
        self._transport.write(encode_message(login))

    def go_on(self) -> None:
        """The link takes the connection over, and what has arrived for it."""
        link = self.leave()
        if link is not None:
            self._transport.set_protocol(link)
            link.connection_made(self._transport)
            if self._held:
                link.data_received(bytes(self._held))

    def leave(self) -> PeerLink | None:
        """End the login, and return the link if it has no connection yet."""
        self._peers.entering.discard(self._transport)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        link, self._link = self._link, None
        return link


class Accepting(Threshold):
    """The end that has members log in."""

    __slots__ = ("_check", "_sid")

    def __init__(self, logins: PeerLogins, peers: Peers, link: PeerLink) -> None:
        super().__init__(logins, peers, link)
        self._check: Check | None = None
        self._sid: int | None = None

    def has_room(self) -> bool:
        return len(self._peers.strangers) + len(self._peers.entering) < STRANGERS_MAX

    def take(self, said: Login) -> None:
        logins = self._logins
        if self._check is None:
            self._sid = said.sid
            if not logins.directory.admits(said.sid):
                raise SaslError(logins.directory.why_not(said.sid))
            if said.mechanism != logins.mechanism.name:
                raise SaslError(tell_mechanisms(said, logins.mechanism))
            self._check = logins.mechanism.check(logins.directory, said.sid)
        try:
            answer = self._check.respond(said.token) or b""
        except SaslError as why:
            raise SaslError(f"{why}{logins.mechanism.hint}") from None
        if not self._check.user:
            self.say(Step.GOES_ON, answer)
            return
        logins.keyring.share(said.sid, self._check.key)
        self.say(Step.DONE, answer)
        if self._link is not None:
            self._link.logged_in_as = said.sid
        self.go_on()

    def meet_other(self) -> None:
        if not self._logins.access.requires:
            self.go_on()
            return
        what = recognize(bytes(self._held))
        self.refuse(what or f"it does not log in: set {LEARNER}=true there")

    def refuse(self, why: str) -> None:
        whom = self._host if self._sid is None else f"server {self._sid} ({self._host})"
        self._peers.complain(f"refusing a link with {whom}: {why}")
        self.say(Step.REFUSED)
        self._transport.close()


class Connecting(Threshold):
    """The end that logs in."""

    __slots__ = ("_attempt", "_sid", "_token")

    def __init__(self, logins: PeerLogins, peers: Peers, link: PeerLink) -> None:
        super().__init__(logins, peers, link)
        assert link.sid is not None
        self._sid = link.sid
        self._attempt: Attempt
        self._attempt, self._token = link.login

    def begin(self) -> None:
        assert self._link is not None
        self._link.await_transport(self._transport)
        self.say(Step.GOES_ON, self._token)

    def take(self, said: Login) -> None:
        mechanism = self._logins.mechanism
        if said.step == Step.REFUSED:
            if said.mechanism != mechanism.name:
                raise SaslError(tell_mechanisms(said, mechanism))
            raise SaslError("it refuses this server, and its log says why")
        if said.sid != self._sid:
            raise SaslError(f"server {said.sid} answers at its address")
        if said.step == Step.GOES_ON:
            self.say(Step.GOES_ON, self._attempt.respond(said.token))
            return
        keyring = self._logins.keyring
        keyring.share(self._sid, self._attempt.finish(said.token))
        keyring.note_login(self._sid, refused=False)
        self.go_on()

    def meet_other(self) -> None:
        self.refuse(f"it does not take part: set {ENABLED}=true there first")

    def refuse(self, why: str) -> None:
        self._logins.keyring.note_login(self._sid, refused=True)
        self.fail(f"cannot log in at server {self._sid} ({self._host})", why)
        self._transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        link = self.leave()
        if link is not None:  # `Peers` waits for it
            link.connection_lost(exc)


def tell_mechanisms(said: Login, own: Mechanism) -> str:
    theirs = said.mechanism[:20].decode("ascii", "replace")
    return (
        f"it uses {theirs}, and this server {own.name.decode()}: the JAAS files of all servers "
        "need the same login modules"
    )
