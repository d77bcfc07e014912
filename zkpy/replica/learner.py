"""The backend of members that do not lead: it forwards everything to the leader."""

from collections.abc import Callable
from typing import Any, Final, Protocol

from zkpy.replica.backend import SESSION, Backend
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.requests import Requests
from zkpy.wire import forwarding
from zkpy.wire.forwarding import Identities
from zkpy.wire.peer import Ping
from zkpy.wire.txn import TxnHeader

FORWARD_BYTES_MAX: Final = 1 << 20
"""The size at which a message with several writes is sent."""
LONG_WRITE_BYTES: Final = FORWARD_BYTES_MAX // 4
"""Writes that may have this size on average are sent one by one."""


class Carrier(Protocol):
    """The way to the leader: an `Uplink`, or the line from a reader to its main process."""

    def send(self, sid: int, data: bytes) -> bool: ...


class LearnerBackend(Backend):
    """Follower and observer: the leader checks writes, owns sessions and answers syncs.

    Also the backend of a member without a leader: `leader` is None then, and no client is served.
    """

    def __init__(
        self,
        leader: int | None,
        incarnation: int,
        zab: Carrier,
        requests: Requests,
        handshakes: Handshakes,
        links: LinkTable,
        now: int,
        files: str = "",
    ) -> None:
        """`files`: the members that they name, if the ensemble follows them."""
        super().__init__(now)
        self._files = files
        self._leader = leader
        self._incarnation = incarnation
        self._zab = zab
        self._uplink = zab if isinstance(zab, Uplink) else None
        self._requests = requests
        self._handshakes = handshakes
        self._links = links
        self._low_space = False
        """The value that the leader was told."""
        self._writes: list[forwarding.ForwardedWrite] = []
        self._left: dict[int, None] = {}
        """Sessions heard from since the last ping whose connection is closed."""

    def submit(self, header: TxnHeader, opcode: int, body: Any, identities: Identities) -> None:
        self._writes.append(
            forwarding.ForwardedWrite(
                header.number,
                opcode,
                header.session,
                header.cxid,
                body,
                identities,
            )
        )

    def flush(self) -> None:
        self._send_writes()
        if self._uplink is not None:
            self._uplink.flush(self.now)

    def _send_writes(self) -> None:
        """Send all writes of the pass, as one message unless it would be too long."""
        if self._writes:
            writes, self._writes = self._writes, []
            if self._requests.outstanding.bytes <= len(writes) * LONG_WRITE_BYTES:
                self._forward(writes)
                return
            for each in writes:  # to find out that they are too long together costs copies
                self._forward([each])

    def _forward(self, writes: list[forwarding.ForwardedWrite]) -> None:
        assert self._leader is not None, "no client is served without a leader"
        data = forwarding.encode(forwarding.Forward(self._incarnation, writes))
        if len(data) > FORWARD_BYTES_MAX and len(writes) > 1:
            middle = len(writes) // 2
            self._forward(writes[:middle])
            self._forward(writes[middle:])
        else:
            self._zab.send(self._leader, data)

    def claim(self, link: ClientLink, session: int) -> None:
        self._send(forwarding.Claim(link.id, session, link.password))

    def keep(self, sessions: list[int]) -> None:
        if sessions:
            self._send(forwarding.Kept(b"".join(map(SESSION.pack, sessions))))

    def sync(self, number: int) -> None:
        if number < 0 and self._uplink is not None:
            self.flush()
            self._uplink.probe(number)
        else:
            self._send(forwarding.Sync(number))

    def _send(self, message: forwarding.Message) -> None:
        """Send a message after the writes before it, because the leader must see this order."""
        self._send_writes()
        assert self._leader is not None, "no client is served without a leader"
        self._zab.send(self._leader, forwarding.encode(message))

    def take_heard(self) -> bytes:
        """The sessions heard from since the last ping, for the leader, which expires sessions."""
        heard, self._left = self._left, {}
        for link in self._links.by_session.values():
            if link.heard_ms != link.relayed_ms and not link.is_local:
                link.relayed_ms = link.heard_ms
                heard[link.session] = None
        return b"".join(map(SESSION.pack, heard))

    def hear(self, sid: int, ping: Ping) -> None:
        """The leader may ask for the members in the files; once is enough."""
        self.keys.try_again()
        if ping.wants_lines and sid == self._leader and self._files:
            files, self._files = self._files, ""
            self._send(forwarding.Listed(files))

    def left(self, link: ClientLink) -> None:
        if link.heard_ms != link.relayed_ms:
            self._left[link.session] = None

    def set_low_space(self, low: bool) -> None:
        """Tell the leader, which may resign in favour of a member with disk space."""
        if self._leader is not None and low is not self._low_space:
            self._low_space = low
            self._send(forwarding.Room(low))

    def receive(self, sid: int, message: Any) -> None:
        if sid == self._leader:
            handler = _HANDLERS.get(type(message))
            if handler is not None:
                handler(self, message)

    def _on_claimed(self, message: forwarding.Claimed) -> None:
        self._handshakes.claimed(message.link, message.session, message.timeout_ms)

    def _on_synced(self, message: forwarding.Synced) -> None:
        if message.number < 0 and self._uplink is not None:
            self._uplink.confirm(message.number, self.now)
        self._requests.synced(message.number, message.zxid)

    def _on_refused(self, message: forwarding.Refused) -> None:
        self._requests.refused(message.number, message.code)

    def _on_lease_times(self, message: forwarding.LeaseTimes) -> None:
        self.keys.on_times(message)


_HANDLERS: Final[dict[type, Callable[[LearnerBackend, Any], None]]] = {
    forwarding.Claimed: LearnerBackend._on_claimed,
    forwarding.Synced: LearnerBackend._on_synced,
    forwarding.Refused: LearnerBackend._on_refused,
    forwarding.LeaseTimes: LearnerBackend._on_lease_times,
}
