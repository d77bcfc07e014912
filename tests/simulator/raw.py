"""One connection of a client, byte by byte, to send what no correct client would send."""

from zkpy.simulator.histories import Connection, Op
from zkpy.simulator.network import CLIENT
from zkpy.simulator.setup import Setup
from zkpy.wire.client import ClientConnection, Reply, Request, Role
from zkpy.wire.records import ConnectRequest, ConnectResponse

TICK_MS = Setup().tick_ms


class Raw:
    """One connection of a client, byte by byte."""

    def __init__(self, stage, host, server, then):
        self.stage = stage
        self.wire = ClientConnection(Role.CLIENT, 1 << 20)
        self.events = []
        self.record = Connection(0, server, stage.world.now, 0)
        self.socket = stage.ensemble.network.dial(host, server, CLIENT)
        self.socket.on_open = lambda: then(self)
        self.socket.on_data = self._take

    def _take(self, data):
        for event in self.wire.receive_data(data):
            self.events.append(event)
            if isinstance(event, Reply):
                op = next(op for op in self.record.ops if op.xid == event.xid)
                op.returned, op.zxid, op.error = self.stage.world.now, event.zxid, event.error
                op.reply = event.body
                self.record.stream.append(op)

    def connect(
        self, session=0, password=bytes(16), seen=0, *, timeout_ms=20 * TICK_MS, read_only=False
    ):
        self.record.session, self.record.last_zxid_seen = session, seen
        self.stage.connections.append(self.record)
        request = ConnectRequest(0, seen, timeout_ms, session, password, read_only)
        self.socket.send(self.wire.send(request))

    def skip_grant(self):
        """Send requests without waiting for the answer to the handshake, and pass over it."""

        def take_rest(data):
            self.socket.on_data = self._take
            self._take(data[4 + int.from_bytes(data[:4]) :])

        self.wire.resume(b"")
        self.socket.on_data = take_rest

    def ask(self, xid, opcode, body):
        self.record.ops.append(Op(xid, opcode, body, self.stage.world.now))
        self.socket.send(self.wire.send(Request(xid, opcode, body)))

    @property
    def granted(self):
        found = [event for event in self.events if isinstance(event, ConnectResponse)]
        return found[0] if found else None
