"""Opens the data directory that a Config names, and tells whose data it is."""

import os
import threading
import time
from collections.abc import Callable
from typing import Final, TypeAlias

from zkpy.base.effects import EntryKind, Recovered
from zkpy.base.errors import ConfigError, MissingError
from zkpy.config import Config
from zkpy.config.member_directory import named_directory
from zkpy.replica.membership import founding_set
from zkpy.replica.snapshots import load_state
from zkpy.start.memory_limit import LOG_PARTS, find_memory
from zkpy.state.apply import ReplicatedState
from zkpy.storage import OsFileSystem, Storage, StorageOptions
from zkpy.wire import txn as txns
from zkpy.zab.quorum import Members, Voter, VoterSet

SERVER_ID: Final = 1
"""The id of a server without `myid`."""
VOLUME_PARTS: Final = 16
SEGMENT_MIN_BYTES: Final = 1024 * 1024


def open_storage(
    config: Config,
    on_full: Callable[[str], None] | None = None,
    wait_for_room: Callable[[], None] | None = None,
) -> tuple[Storage, Recovered]:
    """Open the data directory, which no other process may use meanwhile.

    The directory stays as it is until `Storage.put_in_order` or the first write."""
    root = named_directory(config)
    if not config.data_dir_autocreate and not os.path.isdir(root):
        raise MissingError(
            f"{root}: no such directory, and datadir.autocreate is false: is its disk mounted?"
        )
    options = StorageOptions(
        segment_bytes=fit_volume(config.segment_bytes, config.log_dir),
        on_full=on_full,
        wait_for_room=wait_for_room,
        lock=threading.Lock(),
        on_trial=True,
    )
    return Storage.open(OsFileSystem(), config.data_dir, config.log_dir, options)


OpenData: TypeAlias = Callable[
    [Config, Callable[[str], None] | None, Callable[[], None] | None], tuple[Storage, Recovered]
]
"""`open_storage`, or what stands for it where the directory is open already."""


def fit_volume(wanted: int, directory: str) -> int:
    """`wanted` bytes, or a sixteenth of the directory's volume or of the memory if that is less.

    Used for the size of a log file: on a volume of 100 MB, one of 64 MB and the reserve for the
    next one would leave no room for writes.  And for the log between two snapshots: the server
    keeps the log since the third last one, which would fill a volume of 1 GB.  A start reads both
    into memory."""
    wanted = min(wanted, find_memory() // LOG_PARTS)
    while not os.path.isdir(directory):  # a start will create it
        directory = os.path.dirname(os.path.abspath(directory))
    try:
        found = os.statvfs(directory)
    except OSError:
        return wanted
    if not found.f_blocks:  # the file system reports no size
        return wanted
    return min(wanted, max(found.f_blocks * found.f_frsize // VOLUME_PARTS, SEGMENT_MIN_BYTES))


def find_server_id(config: Config, recovered: Recovered) -> int:
    """The id in `myid`; without it, the one in the data directory."""
    if recovered.identity is None:
        return SERVER_ID if config.server_id is None else config.server_id
    known = recovered.identity.server_id
    if config.server_id in (None, known):
        return known
    setting = config.given.lines.get("serverId")
    if setting is not None:
        raise ConfigError(
            f"{setting.where} makes this server {config.server_id}, but the data in "
            f"{config.data_dir} belongs to server {known}: set the value with which this data was "
            "made. If the data was copied from another member, move it away"
        )
    raise ConfigError(
        f"{named_directory(config)}/myid: it says {config.server_id}, but the data belongs to "
        f"server {known}: {_advise_on_myid(config, known)}"
    )


def _advise_on_myid(config: Config, known: int) -> str:
    if not config.is_ensemble:
        return f"write {known} into myid, or name another dataDir"
    return (
        "if it was copied from there, empty this directory by moving all but myid elsewhere: the "
        "ensemble sends this server everything. "
        f"If it is the data of this machine, write {known} into myid"
    )


def propose_voters(config: Config, server_id: int) -> VoterSet:
    """The voters in zoo.cfg, which only a new ensemble needs."""
    if not config.servers:
        return VoterSet(Members({server_id: Voter()}))
    return founding_set(config.membership, time.time_ns() // 1_000_000)


def replayed(recovered: Recovered) -> ReplicatedState:
    """The state after the last entry of the log, even if that may not be committed."""
    state = load_state(recovered)
    for entry in recovered.entries:
        if entry.kind == EntryKind.TXN:
            state.apply(entry.zxid, *txns.decode(entry.data))
        else:  # `/zookeeper/config` is not exported
            state.apply_other(entry.zxid)
    return state
