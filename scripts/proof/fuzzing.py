"""The section that sends malformed input to the core."""

import random
import time
from collections.abc import Callable
from typing import Final

from scripts.proof.section import Row, Task
from tests.simulator.malformed_input import assault
from tests.wire.test_peer import CASES, HELLO
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import PeerConnection
from zkpy.wire.peer import Notification
from zkpy.wire.peer import encode_message as encode
from zkpy.wire.votes import decode_notification
from zkpy.wire.votes import encode_notification as encode_vote

ARENA_CASES: Final = 50_000
"""Malformed inputs per server, before a fresh one is started."""
DAMAGED_PER_LOOK: Final = 10_000


def fuzz(task: Task) -> list[Row]:
    clients = _fuzz_clients(task, 0.6)
    rng = random.Random(task.first)
    peers = _fuzz(task.seconds * 0.2, lambda: damage_link(rng))
    votes = _fuzz(task.seconds * 0.2, lambda: _damage_vote(rng))
    return [
        Row("malformed inputs, client port; crashes, hangs", "0", f"{clients}; 0", True),
        Row("malformed frames, peer link; crashes", "0", f"{peers}; 0", True),
        Row("malformed election datagrams; crashes", "0", f"{votes}; 0", True),
    ]


def _fuzz_clients(task: Task, share: float) -> int:
    """Any failure raises, which ends the section."""
    until, done = time.monotonic() + task.seconds * share, 0
    while done == 0 or time.monotonic() < until:
        assault(task.first + done, ARENA_CASES)
        done += ARENA_CASES
    return done


def _fuzz(seconds: float, throw: Callable[[], None]) -> int:
    until, done = time.monotonic() + seconds, 0
    while done == 0 or time.monotonic() < until:
        for _ in range(DAMAGED_PER_LOOK):
            throw()
        done += DAMAGED_PER_LOOK
    return done


_FRAMES: Final = [(side, encode(message)) for side, message in CASES]
_VOTE: Final = encode_vote(Notification(0, 0, bytes(16), 1, 5, 1, 7, 1, 1, 1 << 32, 0))


def damage_link(rng: random.Random) -> None:
    side, data = rng.choice(_FRAMES)
    connection = PeerConnection(side)
    connection.receive_data(encode(HELLO))
    try:
        connection.receive_data(_damaged(rng, data))
    except RemoteProtocolError:
        return


def _damage_vote(rng: random.Random) -> None:
    try:
        decode_notification(_damaged(rng, _VOTE))
    except RemoteProtocolError:
        return


def _damaged(rng: random.Random, data: bytes) -> bytes:
    """Change a few bytes; one time in four also cut the end or add bytes."""
    changed = bytearray(data)
    for _ in range(rng.randrange(1, 4)):
        changed[rng.randrange(len(changed))] = rng.randrange(256)
    if rng.random() < 0.25:
        del changed[rng.randrange(len(changed)) :]
    return bytes(changed) + rng.randbytes(rng.choice((0, 0, 0, 0, 1, 20)))
