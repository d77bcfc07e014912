"""Relays in front of the ports that members have for each other, to cut links or slow them down.

`zkpy.testing.relays` gives each member other addresses for its peers.  That does not work for etcd,
whose members share one list.  So each port has one relay here, and the kernel's tables tell from
which member a connection comes.  A cut holds streams and drops datagrams, as lost packets do.
A slow link delays and paces streams.  It has neither losses nor TCP's slow start.
"""

import asyncio
import contextlib
import itertools
import time
from pathlib import Path

from zkpy.testing.realserver import HOST, free_ports

RETRY_S = 0.5
"""ZooKeeper's followers try a port that refuses them five times, 100 ms apart."""
PIECE_BYTES = 1 << 15
BUFFER_S = 0.05
"""A slow link takes bytes from the sender this long before it can carry them."""


async def connect(port):
    """Connect to a member, and try again for a moment if it refuses.

    A new leader of ZooKeeper opens its port only after the election.  A follower that comes too
    early tries again if it is refused.  But the relay has accepted it already, and a follower whose
    connection is closed begins another election, while the leader waits for it for `initLimit`.
    """
    deadline = time.monotonic() + RETRY_S
    while True:
        try:
            return await asyncio.open_connection(HOST, port)
        except ConnectionRefusedError:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.01)


def find_owner(pids, port):
    """The member whose process has the TCP socket with this local port, or 0.  It takes long."""
    tables = Path("/proc/net/tcp").read_text(), Path("/proc/net/tcp6").read_text()
    rows = [line.split() for table in tables for line in table.splitlines()[1:]]
    sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
    for member, pid in pids.items():
        for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
            with contextlib.suppress(OSError):  # it was closed meanwhile
                if str(descriptor.readlink()) in sockets:
                    return member
    return 0


class SlowLink:
    """One direction between two members.  All their connections share it."""

    def __init__(self, round_trip_ms, mbit):
        self._delay_s = round_trip_ms / 2000
        self._bytes_per_s = mbit * 1e6 / 8
        self._free_at = 0

    async def carry(self, data, writer):
        """Returns when the link has room for more.  Empty data is the end of the stream."""

        def arrive():
            if not writer.is_closing():
                writer.write(data)

        loop = asyncio.get_running_loop()
        self._free_at = max(self._free_at, loop.time()) + len(data) / self._bytes_per_s
        if data:
            loop.call_at(self._free_at + self._delay_s, arrive)
            await asyncio.sleep(self._free_at - BUFFER_S - loop.time())
        else:
            await asyncio.sleep(self._free_at + self._delay_s - loop.time())


class Fronts:
    """`pids` has the process of each member that runs."""

    def __init__(self):
        self.pids = {}
        self._fronts = {}
        """A member's own port -> (the member, the port of its relay)."""
        self._cut = None
        self._healed = asyncio.Event()
        self._listeners = []
        self._slow_links = {}
        """(sender, receiver) -> their link."""

    async def add(self, member, port):
        """Returns the port of the relay."""
        (front,) = free_ports(1)
        self._fronts[port] = member, front

        async def accept(reader, writer):
            with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
                await self._carry(member, port, reader, writer)

        self._listeners.append(await asyncio.start_server(accept, HOST, front))
        datagrams, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: _Datagrams(self, member, port), (HOST, front)
        )
        self._listeners.append(datagrams)
        return front

    def cut(self, member):
        self._cut = member
        self._healed.clear()

    def slow_down(self, round_trip_ms, mbit, of=None):
        """Slow down all links for good, or only the links `of` one member."""
        for ends in itertools.permutations(self.pids, 2):
            if of is None or of in ends:
                self._slow_links[ends] = SlowLink(round_trip_ms, mbit)

    def heal(self):
        self._cut = None
        self._healed.set()

    def close(self):
        for each in self._listeners:
            each.close()

    def passes(self, member, sender_port):
        """Whether a datagram gets through."""
        return self._cut not in (member, self._fronts[sender_port][0])

    async def _carry(self, member, port, reader, writer):
        far_reader, far_writer = await connect(port)
        with contextlib.closing(far_writer):
            source = writer.get_extra_info("peername")[1]
            caller = await asyncio.to_thread(find_owner, dict(self.pids), source)
            await asyncio.gather(
                self._pump((caller, member), reader, far_writer),
                self._pump((member, caller), far_reader, writer),
            )

    async def _pump(self, ends, reader, writer):
        """ZooKeeper's first message names the sender's own port, which the receiver may dial."""
        data = await reader.read(PIECE_BYTES)
        for port, (_, front) in self._fronts.items():
            data = data.replace(f"{HOST}:{port}".encode(), f"{HOST}:{front}".encode())
        while True:
            if self._cut in ends:
                await self._healed.wait()
            if ends in self._slow_links:
                await self._slow_links[ends].carry(data, writer)
            else:
                writer.write(data)
            if not data:
                writer.close()
                return
            await writer.drain()
            data = await reader.read(PIECE_BYTES)


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, fronts, member, port):
        self._fronts, self._member, self._port = fronts, member, port

    def connection_made(self, transport):
        self._transport = transport

    def datagram_received(self, data, sender):
        if self._fronts.passes(self._member, sender[1]):
            self._transport.sendto(data, (HOST, self._port))
