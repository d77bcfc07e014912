"""The backup file: the whole state at one zxid, with a checksum.

    file    MAGIC | frame with the description | a frame for each chunk | END | SHA-256
    frame   >I length, which is not 0 | the bytes

The description is JSON, and the chunks are those of `zkpy.state.snapshot`.  The checksum covers all
bytes before it.  A backup has no sessions of ZooKeeper's clients: a restore ends them anyway, and
their passwords would let the reader of a backup take them over.  It has no history of
Consul's keys and etcd's users either, which would show deleted values and hashes of passwords.

`consul snapshot save` checks that it got a compressed tar archive with certain names and checksums.
`pack_for_consul` makes such an archive, in which `state.bin` is the backup file.
"""

import hashlib
import json
import mmap
import struct
import tarfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final, TypeAlias

from zkpy.base.errors import CorruptionError, StorageError
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotWriter, load

FAMILY: Final = b"zkpy backup "
MAGIC: Final = FAMILY + b"1\n"
END: Final = bytes(4) + b"end of the backup\n"
CHECKSUM_BYTES: Final = 32
CHUNK_ROWS: Final = 1000
"""The znodes or keys in one chunk.  A server packs them in about a millisecond."""
CONSUL_STATE: Final = "state.bin"
CONSUL_META: Final = "meta.json"
CONSUL_SUMS: Final = "SHA256SUMS"

_LENGTH: Final = struct.Struct(">I")
_HASHED_BYTES: Final = 1 << 20
_GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS

Contents: TypeAlias = bytes | mmap.mmap


# --- writing


def pack(
    state: ReplicatedState, now_ms: int, replaced: dict[str, bytes] | None = None
) -> Iterator[bytes]:
    """Return the pieces of a backup of the state as it is now.  The state may change meanwhile.

    The backup has the znodes in `replaced` in place of those with the same paths."""
    description: dict[str, object] = {"time_ms": now_ms}
    writer = SnapshotWriter(state, is_backup=True, replaced=replaced)
    pieces = _with_checksum(_frames(description, writer))
    # Only a generator that has begun cleans up when it is dropped.
    return chain([next(pieces)], pieces)


def _frames(description: dict[str, object], writer: SnapshotWriter) -> Iterator[bytes]:
    try:
        yield MAGIC + _frame(json.dumps(description).encode())
        while (chunk := writer.next_chunk(CHUNK_ROWS)) is not None:
            yield _frame(chunk)
        yield END
    finally:
        writer.give_up()


def _frame(data: bytes) -> bytes:
    return _LENGTH.pack(len(data)) + data


def _with_checksum(pieces: Iterable[bytes]) -> Iterator[bytes]:
    checksum = hashlib.sha256()
    yield from _hashed(pieces, checksum.update)
    yield checksum.digest()


def _hashed(pieces: Iterable[bytes], update: Callable[[bytes], None]) -> Iterator[bytes]:
    for piece in pieces:
        update(piece)
        yield piece


def pack_for_consul(pieces: Iterable[bytes], size: int, index: int) -> Iterator[bytes]:
    """Wrap a backup of `size` bytes in Consul's archive.  The data is stored without compression,
    which would take the server's time."""
    packer = zlib.compressobj(0, wbits=_GZIP_FORMAT)
    for piece in _tar_for_consul(pieces, size, index):
        yield packer.compress(piece)
    yield packer.flush()


def _tar_for_consul(pieces: Iterable[bytes], size: int, index: int) -> Iterator[bytes]:
    meta = json.dumps({"Version": 1, "ID": "zkpy", "Index": index, "Size": size}).encode()
    yield from _tar_member(CONSUL_META, [meta], len(meta))
    checksum = hashlib.sha256()
    yield from _tar_member(CONSUL_STATE, _hashed(pieces, checksum.update), size)
    sums = (
        f"{hashlib.sha256(meta).hexdigest()}  {CONSUL_META}\n"
        f"{checksum.hexdigest()}  {CONSUL_STATE}\n"
    ).encode()
    yield from _tar_member(CONSUL_SUMS, [sums], len(sums))
    yield bytes(2 * tarfile.BLOCKSIZE)


def _tar_member(name: str, pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    member = tarfile.TarInfo(name)
    member.size, member.mode = size, 0o600
    yield member.tobuf()
    yield from pieces
    yield bytes(-size % tarfile.BLOCKSIZE)


# --- reading


def has_right_checksum(data: Contents) -> bool:
    """Whether the last 32 bytes are the SHA-256 of all others, as in etcd's snapshots, too."""
    end, checksum = len(data) - CHECKSUM_BYTES, hashlib.sha256()
    for start in range(0, end, _HASHED_BYTES):
        checksum.update(data[start : min(start + _HASHED_BYTES, end)])
    return checksum.digest() == data[end:]


def verify(data: Contents) -> None:
    """Raise StorageError unless the backup is whole."""
    if data[-CHECKSUM_BYTES - len(END) : -CHECKSUM_BYTES] != END:
        raise CorruptionError(f"the backup is cut short: it breaks off after {len(data):,} bytes")
    if not has_right_checksum(data):
        raise CorruptionError("the backup is damaged: its checksum is wrong")
    if data[: len(MAGIC)] != MAGIC:
        raise StorageError("the backup has the format of a later release of zkpy: use that release")


def read(data: Contents) -> tuple[ReplicatedState, int]:
    """Return the state in a backup, and when the backup was taken, in ms since 1970."""
    verify(data)
    frames = _read_frames(data)
    description = json.loads(next(frames))
    return load(frames), description["time_ms"]


def _read_frames(data: Contents) -> Iterator[bytes]:
    at = len(MAGIC)
    while length := _LENGTH.unpack_from(data, at)[0]:
        at += _LENGTH.size + length
        yield data[at - length : at]
