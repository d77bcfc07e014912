"""Chooses the old files that a server keeps for an undo, beside its newest snapshots.

`zkpy.storage.reach` says what a start is.  The oldest start is the last one that is a day old, if
there is room for it and its log.  Later snapshots only shorten a rebuild, so each of them stays
only if it is smaller than the log that it saves.  A server that starts reads none of these files.
"""

import os
from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final

import attrs

from zkpy.base.zxid import NONE
from zkpy.config import Config
from zkpy.server.disk.space import AMPLE, reserve_of
from zkpy.server.disk.usage import measure_volume
from zkpy.start.data import fit_volume
from zkpy.start.markers import READ_ONLY
from zkpy.storage.fs import join
from zkpy.storage.reach import list_starts
from zkpy.storage.segments import segment_bases, segment_name
from zkpy.storage.snapshots import snapshot_name

REACH_S: Final = 24 * 3600
VOLUME_SHARE: Final = 0.05
LOG_FILES_MAX: Final = 1000
"""The server measures all files once a second, so a small `preAllocSize` limits the room too."""


@attrs.frozen
class Start:
    zxid: int
    written_s: float
    snapshot_bytes: int
    log_bytes: int
    """The size of the log files that this start needs, and the next one does not."""


def measure_starts(snapshots: str, logs: str) -> list[Start]:
    """Raises OSError."""
    zxids = list_starts(READ_ONLY, snapshots, logs)
    bases = segment_bases(READ_ONLY, logs)
    log_bytes = dict.fromkeys(zxids, 0)
    for base, last in pairwise(bases):
        if earlier := bisect_left(zxids, last):
            with suppress(FileNotFoundError):  # The log's thread has cut the log meanwhile.
                log_bytes[zxids[earlier - 1]] += os.path.getsize(join(logs, segment_name(base)))
    starts = []
    for zxid in zxids:
        if zxid == NONE:
            starts.append(Start(zxid, written_s=0, snapshot_bytes=0, log_bytes=log_bytes[zxid]))
        else:
            stat = os.stat(join(snapshots, snapshot_name(zxid)))
            starts.append(Start(zxid, stat.st_mtime, stat.st_size, log_bytes[zxid]))
    return starts


def measure_room(config: Config, starts: Sequence[Start]) -> float:
    """The bytes that old files may take.  They leave more space free than they take."""
    old = starts[: -config.snapshots_retained]
    taken = sum(start.snapshot_bytes + start.log_bytes for start in old)
    segment_bytes = fit_volume(config.segment_bytes, config.log_dir)
    reserved = AMPLE * reserve_of(segment_bytes) + starts[-1].snapshot_bytes
    room: float = LOG_FILES_MAX * segment_bytes
    for free, size in map(measure_volume, (config.data_dir, config.log_dir)):
        room = min(room, size * VOLUME_SHARE, (free + taken - reserved) / 2)
    return room


def choose(starts: Sequence[Start], retained: int, room: float, now_s: float) -> list[int]:
    """Return the zxids of the starts to keep beside the newest `retained` ones."""
    kept: list[Start] = []
    for start, following in zip(starts[:-retained], starts[1:], strict=False):
        if following.written_s <= now_s - REACH_S:
            kept.clear()
        elif kept and kept[-1].log_bytes < start.snapshot_bytes:
            kept[-1] = attrs.evolve(kept[-1], log_bytes=kept[-1].log_bytes + start.log_bytes)
        else:
            kept.append(start)
    zxids = []
    for start in reversed(kept):
        room -= start.snapshot_bytes + start.log_bytes
        if room < 0:
            break
        zxids.append(start.zxid)
    return sorted(zxids)
