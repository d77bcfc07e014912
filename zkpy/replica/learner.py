"""The backend of members that do not lead: it forwards everything to the leader."""

from typing import Any, Final, Protocol

from zkpy.replica.backend import Backend
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.requests import Requests
from zkpy.wire import forwarding, request_numbers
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
        carrier: Carrier,
        requests: Requests,
        handshakes: Handshakes,
        links: LinkTable,
        now: int,
        files: str = "",
    ) -> None:
        """`files` has the server lines of this member's files, if the ensemble follows them."""
        super().__init__(now)
        self._files = files
        self._leader = leader
        self._incarnation = incarnation
        self._carrier = carrier
        self._uplink: Uplink | None = None
        if isinstance(carrier, Uplink):
            self._uplink = carrier
        self._requests = requests
        self._handshakes = handshakes
        self._links = links
        self._low_space = False
        """The value that the leader was told."""
        self._writes: list[forwarding.ForwardedWrite] = []
        self._touched: dict[int, None] = {}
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
        writes = self._writes
        if not writes:
            return
        self._writes = []
        if self._requests.outstanding.bytes <= len(writes) * LONG_WRITE_BYTES:
            self._forward(writes)
        else:
            for write in writes:  # To find out that they are too long together would cost copies.
                self._forward([write])

    def _forward(self, writes: list[forwarding.ForwardedWrite]) -> None:
        assert self._leader is not None, "no client is served without a leader"
        data = forwarding.encode(forwarding.Forward(self._incarnation, writes))
        if len(data) > FORWARD_BYTES_MAX and len(writes) > 1:
            middle = len(writes) // 2
            self._forward(writes[:middle])
            self._forward(writes[middle:])
        else:
            self._carrier.send(self._leader, data)

    def revalidate_session(self, link: ClientLink, session: int) -> None:
        self._send(forwarding.Revalidate(link.id, session, link.password))

    def keep_sessions(self, sessions: list[int]) -> None:
        if sessions:
            self._send(forwarding.Kept(forwarding.pack_sessions(sessions)))

    def sync(self, number: int) -> None:
        if request_numbers.is_probe(number) and self._uplink is not None:
            self.flush()
            self._uplink.probe(number)
        else:
            self._send(forwarding.Sync(number))

    def _send(self, message: forwarding.Message) -> None:
        """Send a message after the writes before it, because the leader must see this order."""
        self._send_writes()
        assert self._leader is not None, "no client is served without a leader"
        self._carrier.send(self._leader, forwarding.encode(message))

    def take_touched_sessions(self) -> bytes:
        """The sessions heard from since the last ping, for the leader, which expires sessions."""
        touched = self._touched
        self._touched = {}
        for link in self._links.by_session.values():
            if link.heard_ms != link.reported_ms and not link.is_local:
                link.reported_ms = link.heard_ms
                touched[link.session] = None
        return forwarding.pack_sessions(touched)

    def on_ping(self, sid: int, ping: Ping) -> None:
        """The leader may ask for the members in the files; once is enough."""
        self.keys.try_again()
        if ping.wants_lines and sid == self._leader and self._files:
            self._send(forwarding.Listed(self._files))
            self._files = ""

    def on_connection_closed(self, link: ClientLink) -> None:
        if link.heard_ms != link.reported_ms:
            self._touched[link.session] = None

    def set_low_space(self, low: bool) -> None:
        """Tell the leader, which may resign in favour of a member with disk space."""
        if self._leader is not None and low is not self._low_space:
            self._low_space = low
            self._send(forwarding.Room(low))

    def receive(self, sid: int, message: Any) -> None:
        if sid != self._leader:
            return
        if isinstance(message, forwarding.Synced):
            if request_numbers.is_probe(message.number) and self._uplink is not None:
                self._uplink.confirm(message.number, self.now)
            self._requests.synced(message.number, message.zxid)
        elif isinstance(message, forwarding.Revalidated):
            self._handshakes.revalidated(message.link, message.session, message.timeout_ms)
        elif isinstance(message, forwarding.Refused):
            self._requests.refused(message.number, message.code)
        elif isinstance(message, forwarding.LeaseTimes):
            self.keys.on_times(message)
