"""A reader moves to another process, and its clients notice only a short pause.

The more znodes a reader has changed or read, the less memory it shares.  A process that was just
forked from the template shares nearly all.

    HOLD   main process -> old process    it catches up, holds its clients, and answers the rest
    HELD   old process -> main process
    MOVE   main process -> old process    at the same point of the stream of applied entries as ...
    SPAWN  main process -> template       it forks the new process

From then on the main process sends to the new one, under the same number, so its core notices
nothing.  The old one gives it the clients over the socket on which it got them.  What they send
meanwhile waits in the kernel.
"""

import marshal
import os
import socket
from collections.abc import Iterable
from typing import Any, Final

from zkpy.replica.readers.client_migration import Packed
from zkpy.wire.reader import NUMBER, Frame

HOLD_S: Final = 0.25
"""After this time the clients go on where they are, and another reader may move."""
LOOK_S: Final = 0.002
"""The time between two looks whether all clients are idle."""
FIGURES: Final = ("answered_ns", "received_before", "sent_before")
"""Attributes of a connection that go with it, beside those in the core."""
Client = tuple[int, int, Packed, list[int], list[Any]]
"""Ordinal as in GONE, number, state in the core, latency, figures."""
State = tuple[int, int, list[Frame], list[Client]]
"""Connections taken over so far, the last number of a write, frames to be answered, clients."""


def send(channel: socket.socket, state: State, descriptors: Iterable[int]) -> None:
    channel.setblocking(True)
    data = marshal.dumps(state)
    channel.sendall(NUMBER.pack(len(data)) + data)
    for each in descriptors:
        socket.send_fds(channel, [b"c"], [each])


def receive(channel: socket.socket) -> tuple[State, list[int]]:
    """What the old process has sent, and the descriptors of the clients."""
    channel.setblocking(True)
    size = NUMBER.unpack(_read(channel, NUMBER.size)[0])[0]
    state: State = marshal.loads(_read(channel, size)[0])
    return state, [_read(channel, 1)[1][0] for _ in state[-1]]


def _read(channel: socket.socket, size: int) -> tuple[bytes, list[int]]:
    data, descriptors = b"", []
    while len(data) < size:
        piece, found, *_ = socket.recv_fds(channel, size - len(data), 1)
        if not piece:  # the old process has ended, and its clients connect again
            os._exit(1)
        data += piece
        descriptors += found
    return data, descriptors
