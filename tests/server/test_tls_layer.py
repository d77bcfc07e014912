"""Data passes between a socket and a protocol over TLS in small pieces, and complete."""

import asyncio
import ssl
from contextlib import suppress
from types import SimpleNamespace

import pytest

from tests.server.authority import Authority, lines_of, read_tls
from zkpy.admin.metrics import Metrics
from zkpy.base.limits import Limits
from zkpy.server.certificates.contexts import build_context
from zkpy.server.members import links as peers
from zkpy.server.members.links import PeerLink
from zkpy.server.tls_layer import PIECE_BYTES, RECORD_BYTES, Sealed
from zkpy.wire.link import Side

MEGABYTE = 1 << 20


class Wire(asyncio.Transport):
    """A transport that records what it is to send."""

    def __init__(self):
        super().__init__()
        self.pieces = []
        self.waiting = 0

    def write(self, data):
        self.pieces.append(bytes(data))
        self.waiting += len(data)

    def get_write_buffer_size(self):
        return self.waiting

    def is_closing(self):
        return False


class Above(asyncio.Protocol):
    def __init__(self):
        self.heard = []

    def data_received(self, data):
        self.heard.append(data)


class Measured:
    """A buffer that remembers the most that it ever held."""

    def __init__(self, buffer):
        self._buffer = buffer
        self.most = 0

    def write(self, data):
        written = self._buffer.write(data)
        self.most = max(self.most, self._buffer.pending)
        return written


class Server(Sealed):
    """A `Sealed` connection, and its client."""

    def __init__(self, authority):
        super().__init__()
        self.below, self.above = Wire(), Above()
        self._socket = self.below
        tls = read_tls(*lines_of(authority, authority.issue()))
        self.begin(build_context(tls), server_side=True)
        self.measured = Measured(self._incoming)
        self._incoming = self.measured
        self.to_client, self._from_client = ssl.MemoryBIO(), ssl.MemoryBIO()
        context = authority.client(authority.issue())
        self.client = context.wrap_bio(self.to_client, self._from_client)

    def secured(self, tls):
        self._above = self.above

    def refused(self, why):
        raise AssertionError(why)

    def tell(self, text):
        raise AssertionError(text)

    def shake(self):
        while self._above is None:
            with suppress(ssl.SSLWantReadError):  # the other side continues
                self.client.do_handshake()
            self.carry()

    def carry(self):
        """Pass each side's output to the other."""
        if sealed := self._from_client.read():
            self.data_received(sealed)
        for piece in self.below.pieces:
            self.to_client.write(piece)
        self.below.pieces = []


@pytest.fixture(name="server")
def make_server(tmp_path):
    server = Server(Authority(tmp_path))
    server.shake()
    return server


def test_a_large_write_is_encrypted_in_pieces(server):
    """OpenSSL's buffers never shrink."""
    said = bytes(range(256)) * (MEGABYTE // 256)
    server.write(said)
    assert max(map(len, server.below.pieces)) < PIECE_BYTES + PIECE_BYTES // 16
    server.carry()
    heard = b""
    while len(heard) < len(said):
        heard += server.client.read(RECORD_BYTES)
    assert heard == said


def test_a_large_read_is_decrypted_in_pieces(server):
    """The protocol above gets it in one call."""
    said = bytes(range(256)) * (MEGABYTE // 256)
    assert server.client.write(said) == len(said)
    server.carry()
    assert server.above.heard == [said]
    assert PIECE_BYTES // 2 < server.measured.most < 2 * PIECE_BYTES


# --- nothing ---------------------------------------------------------------------------------


class Clock:
    now_ms = 0

    def read(self):
        return self.now_ms


class Links:
    """The part of `Peers` that a link needs."""

    def __init__(self):
        self.limits = Limits()
        self.dropped = []
        self.driver = SimpleNamespace(metrics=Metrics())

    def drop(self, link):
        self.dropped.append(link)


@pytest.mark.patches
@pytest.mark.parametrize("secure", [False, True], ids=["plain", "TLS"])
async def test_a_member_that_does_not_read_is_dropped_after_sync_limit(monkeypatch, server, secure):
    """A member that reads slowly is kept, even while its backlog grows."""
    clock = Clock()
    monkeypatch.setattr(peers, "monotonic_ms", clock.read)

    async def ping(takes, until_ms):
        links = Links()
        link = PeerLink(links, Side.LEADER)
        link.await_transport(server if secure else server.below)
        clock.now_ms = server.below.waiting = 0
        while clock.now_ms <= until_ms and not links.dropped:
            server.below.waiting -= min(takes, server.below.waiting)
            link.write(bytes(20))
            await asyncio.sleep(0)
            clock.now_ms += 500
        return links.dropped

    limits = Limits()
    sync_ms = limits.tick_ms * limits.sync_ticks
    assert await ping(0, sync_ms - 500) == []
    assert len(await ping(0, sync_ms + 1000)) == 1
    assert await ping(1, 5 * sync_ms) == []
