"""The file with the keys in an export, beside ZooKeeper's snapshot, which has no place for them.

    "zkpK" | per chunk of `state.keys.snapshot`: I length, I CRC-32, the chunk | I 0

There is none where no client has stored keys.  ZooKeeper ignores the file, and `zkpy import` reads
it.  The header of the snapshot says whether the file belongs to the export, so its loss is noticed.
"""

import os
import struct
from collections.abc import Iterator
from typing import Final

from zkpy.base.crc import crc32
from zkpy.base.errors import CorruptionError
from zkpy.offline.zookeeper_files.convert import to_state
from zkpy.offline.zookeeper_files.directory import Loaded
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.snapshot import KeysReader, KeysWriter

NAME: Final = "keys"
_MAGIC: Final = b"zkpK"
_HEAD: Final = struct.Struct(">II")
_END: Final = struct.pack(">I", 0)
_CHUNK_ROWS: Final = 4096


def pack(spaces: dict[int, Keyspace]) -> Iterator[bytes]:
    """The pieces of the file."""
    writer = KeysWriter(spaces)
    yield _MAGIC
    while (chunk := writer.next_chunk(_CHUNK_ROWS)) is not None:
        yield _HEAD.pack(len(chunk), crc32(chunk)) + chunk
    yield _END


def state_of(loaded: Loaded) -> ReplicatedState:
    """Return the state of a loaded tree, with the keys that were exported beside it."""
    if loaded.tree.has_keys and not os.path.exists(os.path.join(loaded.directory, NAME)):
        raise CorruptionError(
            f"{loaded.directory}: the export is incomplete: its file `{NAME}` is missing, which "
            "has the data of etcd's and Consul's clients"
        )
    state = to_state(loaded.tree)
    state.restore_keys(read(loaded.directory))
    return state


def read(directory: str) -> dict[int, Keyspace]:
    """The keyspaces in an export; none without the file.  CorruptionError if it is damaged."""
    path = os.path.join(directory, NAME)
    if not os.path.exists(path):
        return {}
    reader = KeysReader()
    with open(path, "rb") as file:
        try:
            if file.read(len(_MAGIC)) != _MAGIC:
                raise ValueError("it is another program's")
            while (head := file.read(_HEAD.size)) != _END:
                length, checksum = _HEAD.unpack(head)
                chunk = file.read(length)
                if crc32(chunk) != checksum:
                    raise ValueError("a checksum is wrong")
                reader.feed(chunk)
            return reader.finish()
        except (ValueError, LookupError, struct.error) as why:
            raise CorruptionError(f"{path} is damaged: {why}") from why
