"""The backends of processes that do not lead: they forward everything to the leader."""

from functools import partial
from typing import Any, Final, Protocol

from zkpy.replica.backend import Backend
from zkpy.replica.keys.roles import LearnerKeys
from zkpy.replica.sessions.leases import HeldLeases
from zkpy.replica.uplink import Uplink
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.replica.zookeeper.requests import Requests
from zkpy.state.digest import Change
from zkpy.wire import forwarding, request_numbers
from zkpy.wire.forwarding import Identities
from zkpy.wire.peer import Ping
from zkpy.wire.txn import CloseSessionTxn, CreateSessionTxn, Txn, TxnHeader

FORWARD_BYTES_MAX: Final = 1 << 20
"""The size at which a message with several writes is sent."""
LONG_WRITE_BYTES: Final = FORWARD_BYTES_MAX // 4
"""Writes that may have this size on average are sent one by one."""


class Carrier(Protocol):
    """The way to the leader: an `Uplink`, or the line from a reader to its main process."""

    def send(self, sid: int, data: bytes) -> bool: ...


class ForwardingBackend(Backend):
    """The leader checks writes, revalidates sessions and answers syncs.

    A member without a leader has this backend too: `leader` is None then, and no client is served.
    """

    def __init__(
        self,
        leader: int | None,
        incarnation: int,
        carrier: Carrier,
        requests: Requests,
        handshakes: Handshakes,
        now: int,
    ) -> None:
        super().__init__(now)
        self._leader = leader
        self._incarnation = incarnation
        self._carrier = carrier
        self._requests = requests
        self._handshakes = handshakes
        self._writes: list[forwarding.ForwardedWrite] = []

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

    def sync(self, number: int) -> None:
        self._send(forwarding.Sync(number))

    def _send(self, message: forwarding.Message) -> None:
        """Send a message after the writes before it, because the leader must see this order."""
        self._send_writes()
        assert self._leader is not None, "no client is served without a leader"
        self._carrier.send(self._leader, forwarding.encode(message))

    def receive(self, sid: int, message: Any) -> None:
        if sid != self._leader:
            return
        if isinstance(message, forwarding.Synced):
            self._requests.synced(message.number, message.zxid)
        elif isinstance(message, forwarding.Revalidated):
            self._handshakes.revalidated(message.link, message.session, message.timeout_ms)
        elif isinstance(message, forwarding.Refused):
            self._requests.refused(message.number, message.code)
        elif isinstance(message, forwarding.LeaseTimes):
            self.keys.on_times(message)


class LearnerBackend(ForwardingBackend):
    """The backend of a follower or observer, for one link with its leader."""

    def __init__(
        self,
        leader: int,
        uplink: Uplink,
        clients: Clients,
        leases: HeldLeases,
        files: str,
        now: int,
    ) -> None:
        """`files` has the server lines of this member's files, if the ensemble follows them."""
        outstanding = clients.requests.outstanding
        super().__init__(
            leader, outstanding.incarnation, uplink, clients.requests, clients.handshakes, now
        )
        self.keys = LearnerKeys(outstanding.incarnation, partial(uplink.send, leader))
        self._server_id = outstanding.server
        self._uplink = uplink
        self._leases = leases
        self._files = files
        self._low_space = False
        """The value that the leader was told."""

    def flush(self) -> None:
        self._send_writes()
        self._uplink.flush(self.now)
        self._leases.flush(self.now)

    def sync(self, number: int) -> None:
        if request_numbers.is_probe(number):
            self.flush()
            self._uplink.probe(number)
        else:
            super().sync(number)

    def receive(self, sid: int, message: Any) -> None:
        if sid != self._leader:
            return
        if isinstance(message, forwarding.Synced):
            if request_numbers.is_probe(message.number):
                self._uplink.confirm(message.number, self.now)
        elif isinstance(message, forwarding.Revalidated):
            if message.timeout_ms != forwarding.EXPIRED:
                self._leases.on_granted(message.session, message.link, message.timeout_ms, self.now)
        elif isinstance(message, forwarding.Revoked):
            self._leases.on_revoked(message.session)
        super().receive(sid, message)

    def on_ping(self, sid: int, ping: Ping) -> None:
        """The leader may ask for the members in the files; once is enough."""
        self.keys.try_again()
        if ping.wants_lines and sid == self._leader and self._files:
            self._send(forwarding.Listed(self._files))
            self._files = ""

    def set_low_space(self, low: bool) -> None:
        """Tell the leader, which may resign in favour of a member with disk space."""
        if low is not self._low_space:
            self._low_space = low
            self._send(forwarding.Room(low))

    # --- session leases

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, changes: list[Change]) -> None:
        if type(txn) is CreateSessionTxn:
            if header.origin == self._server_id and header.incarnation == self._incarnation:
                self._leases.on_created(header.session, txn.timeout_ms, self.now)
        elif type(txn) is CloseSessionTxn:
            self._leases.forget(header.session)

    def on_upgrade(self, session: int, timeout_ms: int) -> None:
        self._leases.on_created(session, timeout_ms, self.now)

    def keep_sessions(self, sessions: list[int]) -> None:
        self._leases.keep(sessions)

    def on_connection_closed(self, link: ClientLink) -> None:
        self._leases.on_connection_closed(link.session, link.heard_ms)

    def take_touched_sessions(self) -> bytes:
        return self._leases.take_touched_sessions(self.now)

    def handle_timer(self) -> None:
        self._leases.handle_timer(self.now)

    def on_pause(self, pause_ms: int) -> None:
        self._leases.on_pause(pause_ms)

    def deadline(self) -> int | None:
        return self._leases.deadline()

    def end(self) -> None:
        super().end()
        self._leases.end()
