"""Tells a directory that `etcdutl snapshot restore` has made from one on which etcd has run.

Only in the first is the database `member/snap/db` all the data.  A running etcd acknowledges writes
when they are in its log, before they reach the database.  So the log decides:

    log file   frames, and zeros behind them
    frame      <Q length of the record, with its padding in the highest byte; `_Record`; padding

etcdutl writes the member's id, one entry for each member of the new cluster, and the term 1.  Any
etcd that has led or followed since has written a later term.
"""

import json
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs

from zkpy.config.member_directory import MEMBER
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.protobuf_message import Field, Message, uint64

_FRAME: Final = struct.Struct("<Q")
_RECORD_BYTES_MAX: Final = 1024 * 1024
_METADATA, _ENTRY, _STATE = 1, 2, 3


class _Record(Message):
    kind: Field[int, 1] = 0
    data: Field[bytes, 3] = b""


class _Metadata(Message):
    member: Field[int, 1, uint64] = 0
    cluster: Field[int, 2, uint64] = 0


class _State(Message):
    term: Field[int, 1, uint64] = 0


class _Entry(Message):
    term: Field[int, 2, uint64] = 0
    data: Field[bytes, 4] = b""


class _Change(Message):
    member: Field[int, 3, uint64] = 0
    description: Field[bytes, 4] = b""
    """JSON."""


@attrs.frozen
class RestoredCluster:
    """What etcdutl was told."""

    name: str
    members: str
    """As in `--initial-cluster`."""
    token: str
    """Not the token itself, but a number that etcdutl has derived from it."""


def read_restored(data_dir: str, log_dir: str) -> RestoredCluster | None:
    """None unless etcdutl has restored the directory, and no etcd has run on it since."""
    home = Path(data_dir, MEMBER)
    logs = [*home.glob("wal/[0-9]*.wal")] or [*Path(log_dir).glob("*.wal")]
    if len(logs) != 1 or not any(home.glob("snap/*.snap")):
        return None
    try:
        return _read_log(logs[0])
    except (RemoteProtocolError, ValueError, KeyError, TypeError):
        return None


def _read_log(path: Path) -> RestoredCluster | None:
    own, members = _Metadata(), {}
    for record in _records(path):
        if record.kind == _METADATA:
            own = _Metadata.decode(record.data)
        elif record.kind == _STATE and _State.decode(record.data).term > 1:
            return None
        elif record.kind == _ENTRY:
            entry = _Entry.decode(record.data)
            if entry.term > 1:
                return None
            change = _Change.decode(entry.data)
            members[change.member] = json.loads(change.description)
    lines = [f"{each['name']}={url}" for each in members.values() for url in each["peerURLs"]]
    return RestoredCluster(members[own.member]["name"], ",".join(lines), str(own.cluster))


def _records(path: Path) -> Iterator[_Record]:
    with path.open("rb") as file:
        while len(head := file.read(_FRAME.size)) == _FRAME.size and any(head):
            (field,) = _FRAME.unpack(head)
            length, padding = field & (1 << 56) - 1, field >> 56 & 7
            if length > _RECORD_BYTES_MAX:
                raise ValueError("etcdutl writes no such record")
            yield _Record.decode(file.read(length + padding)[:length])
