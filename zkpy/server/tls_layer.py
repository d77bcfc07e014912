"""A TLS layer between a socket and the protocol above it.

In: encrypted bytes from the socket, which are decrypted for the protocol above.  Out: the bytes of
that protocol, encrypted.  To the event loop this layer is a protocol, to the protocol above it is a
transport, so that one works the same with and without TLS.

OpenSSL works on two buffers in memory.  So the same code serves asyncio and uvloop, and controls
all that happens before the handshake is done, which their own TLS transports do not allow.  Such a
buffer never shrinks while the connection is open, so data passes through it in small pieces.

OpenSSL keeps thousands of TLS 1.2 sessions for hours, and Python cannot switch that off.  It does
not keep a session that ends without `close_notify`, so with TLS 1.2 this layer never sends one.
The protocols above know where their messages end.  (Asking which sessions have a number, and so are
kept, would leak 5 KiB each time: `session` of CPython 3.11.)  From 3.12.7 and 3.13.1 on, CPython
tells OpenSSL that every connection has ended properly, so OpenSSL keeps up to 20,480 closed
sessions.  Only a fatal alert would remove one, and none is possible after a peer's `close_notify`.
"""

import asyncio
import ssl
from contextlib import suppress
from typing import Any, Final, cast

from zkpy.base.hosts import join_address

TLS_HANDSHAKE: Final = 0x16
"""The first byte of a TLS connection."""
RECORD_BYTES: Final = 64 * 1024
"""More than a TLS record holds."""
PIECE_BYTES: Final = 64 * 1024
"""Size of the pieces that pass through a buffer: plain bytes on their way out, encrypted ones on
their way in."""


class Sealed(asyncio.Protocol, asyncio.Transport):
    """One connection.  Subclasses decide which peers are admitted, and which protocol follows."""

    __slots__ = ("_above", "_has_ended", "_incoming", "_outgoing", "_socket", "_tls")

    def __init__(self) -> None:
        super().__init__()
        self._socket: asyncio.Transport | None = None
        self._tls: ssl.SSLObject | None = None
        self._above: asyncio.Protocol | None = None
        """None until the handshake is done."""
        self._has_ended = False
        """Whether this end has closed its half of the connection."""

    # --- for subclasses ------------------------------------------------------------

    def secured(self, tls: ssl.SSLObject) -> None:
        """The handshake is done, and the peer's certificate verified: set `_above`, or refuse."""
        raise NotImplementedError

    def refused(self, why: str) -> None:
        """The handshake has failed."""
        raise NotImplementedError

    def tell(self, text: str) -> None:
        """Log a line that a stranger can cause any number of times."""
        raise NotImplementedError

    def begin(self, context: ssl.SSLContext, *, server_side: bool) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)

    def shake_hands(self) -> None:
        """Continue the handshake with the bytes that have arrived."""
        assert self._tls is not None
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
        except ssl.SSLError as why:
            self._flush()  # the alert that tells the peer
            self.refused(explain(why))
        else:
            self._flush()
            self.secured(self._tls)

    # --- from the event loop ---------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        rest, said, ended = memoryview(data), list[bytes](), False
        while rest and self._tls is not None and not ended:
            self._incoming.write(rest[:PIECE_BYTES])
            rest = rest[PIECE_BYTES:]
            if self._above is None:
                self.shake_hands()
            if self._above is not None:
                try:
                    ended = self._open(said)
                except ssl.SSLError as why:
                    self._drop(why)
                    return
        if self._above is not None:
            self._pass_on(self._above, said, ended)

    def eof_received(self) -> bool:
        """The event loop closes the connection, unless the protocol above will do that."""
        if self._above is not None:
            return bool(self._above.eof_received())
        if self._tls is not None:
            self.refused("the other end closed the connection")
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._socket = None
        above, self._above, self._tls = self._above, None, None
        if above is not None:
            above.connection_lost(exc)

    def pause_writing(self) -> None:
        if self._above is not None:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._above is not None:
            self._above.resume_writing()

    def _open(self, said: list[bytes]) -> bool:
        """Decrypt into `said`; return whether the peer ended the stream.  Raises ssl.SSLError."""
        assert self._tls is not None
        try:
            while piece := self._tls.read(RECORD_BYTES):
                said.append(piece)
        except ssl.SSLWantReadError:
            return False  # everything that has arrived is read
        return True

    def _pass_on(self, above: asyncio.Protocol, said: list[bytes], ended: bool) -> None:
        self._flush()
        if said:
            above.data_received(said[0] if len(said) == 1 else b"".join(said))
        if ended and above.eof_received():
            self.pause_reading()
        elif ended:  # the peer may leave the connection open
            self.close()

    def _drop(self, why: ssl.SSLError) -> None:
        host, port, *_ = self.get_extra_info("peername") or ("?", 0)
        self.tell(f"closing {join_address(host, port)}: TLS error: {explain(why)}")
        self.abort()

    # --- from above: the transport -----------------------------------------------------

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """The next protocol above takes over."""
        self._above = cast(asyncio.Protocol, protocol)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        tls = self._tls
        if tls is None or self._socket is None or self._socket.is_closing():
            return
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[tls.write(rest[:PIECE_BYTES]) :]
                self._flush()
        except ssl.SSLError as why:
            self._drop(why)

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        """Send no more, and go on reading.  After a `close_notify`, OpenSSL might refuse that."""
        self._has_ended = True
        if self._socket is not None:
            self._socket.write_eof()

    def _flush(self) -> None:
        if self._has_ended:
            self._outgoing.read()  # the socket takes no more
        elif self._outgoing.pending and self._socket is not None:
            self._socket.write(self._outgoing.read())

    def close(self) -> None:
        """Send everything and, unless with TLS 1.2, `close_notify`; then close."""
        if self._socket is None or self._socket.is_closing():
            return
        if self._tls is not None and self._tls.version() != "TLSv1.2":
            with suppress(ssl.SSLError):  # the peer's own close_notify is not waited for
                self._tls.unwrap()
            self._flush()
        self._socket.close()

    def abort(self) -> None:
        if self._socket is not None:
            self._socket.abort()

    def is_closing(self) -> bool:
        return self._socket is None or self._socket.is_closing()

    def get_write_buffer_size(self) -> int:
        return 0 if self._socket is None else self._socket.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if self._socket is not None:
            self._socket.set_write_buffer_limits(high, low)

    def pause_reading(self) -> None:
        if self._socket is not None:
            self._socket.pause_reading()

    def resume_reading(self) -> None:
        if self._socket is not None:
            self._socket.resume_reading()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default if self._socket is None else self._socket.get_extra_info(name, default)


def explain(why: ssl.SSLError) -> str:
    """Put OpenSSL's reason in words: `certificate verify failed: certificate has expired`."""
    reason = (why.reason or str(why)).lower().replace("_", " ")
    detail = getattr(why, "verify_message", "")
    return f"{reason}: {detail}" if detail else reason
