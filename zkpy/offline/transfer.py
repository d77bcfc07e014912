"""Imports ZooKeeper's data (see `takeover`), and exports a server's data to ZooKeeper.

An export is one snapshot, from which every member of a ZooKeeper ensemble can start.  Beside a
running server, it is a backup.
"""

import os
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import Final

import attrs

from zkpy.base.errors import InUseError, StorageError
from zkpy.base.words import counted
from zkpy.base.zxid import epoch_of, show
from zkpy.config import Config
from zkpy.offline import keys_file
from zkpy.offline.backups.advance import advance
from zkpy.offline.recover import Data, open_data
from zkpy.offline.takeover import Takeover
from zkpy.offline.zookeeper_files.convert import from_state
from zkpy.offline.zookeeper_files.directory import VERSION_DIR, Loaded
from zkpy.offline.zookeeper_files.snapshot import write_snapshot
from zkpy.offline.zookeeper_files.tree import Tree
from zkpy.start.data import replayed
from zkpy.state.keys.keyspaces import Keyspaces
from zkpy.storage import OsFileSystem
from zkpy.storage.fs import TEMP_SUFFIX, join, make_dirs, parent, remove_tree, write_new
from zkpy.storage.inspect import read_running

LOST_ADVICE: Final = "a session that begins here needs zookeeperPasswords=true"
LOOK_S: Final = 0.05
"""The time between two looks whether the server has stopped."""
RETURN_MS: Final = 60_000
"""Exported sessions have at least this timeout until their clients come back."""
TTL_WARNING: Final = "ZooKeeper keeps TTL znodes only with zookeeper.extendedTypesEnabled=true"


@attrs.define(frozen=True)
class Moved:
    """The result of an import or export."""

    zxid: int
    znodes: int
    sessions: int
    ended: int
    """Ephemeral znodes that were left out, since their sessions have ended."""
    place: str
    uncertain: int = 0
    """Transactions that are included, though they may not be committed."""
    ttls: int = 0
    """Exported TTL znodes."""
    lost: int = 0
    """Sessions that were to be exported, but that ZooKeeper could not resume."""
    keys: int = 0
    """Keys of clients of other protocols."""

    def __str__(self) -> str:
        kept = f", {counted(self.sessions, 'session')}" if self.sessions else ""
        keys = f", {counted(self.keys, 'key')}" if self.keys else ""
        owners = "its session" if self.ended == 1 else "their sessions"
        gone = f"; {counted(self.ended, 'ephemeral znode')} ended with {owners}" * bool(self.ended)
        last = "transaction" if self.uncertain == 1 else f"{self.uncertain} transactions"
        doubt = f"; the last {last} may not have reached a majority"
        ttls = f"; {counted(self.ttls, 'TTL znode')}: {TTL_WARNING}" if self.ttls else ""
        lost = f"; {counted(self.lost, 'session')} ended: {LOST_ADVICE}" if self.lost else ""
        return (
            f"{self.place}: {self.znodes} znodes{kept}{keys}, as of zxid {show(self.zxid)}{gone}"
            f"{doubt if self.uncertain else ''}{ttls}{lost}"
        )


# --- in


def take_over(
    config: Config,
    loaded: Loaded,
    keep_sessions: bool,
    cluster_id: bytes,
    stopped_ms: int,
    is_backup: bool = False,
) -> Moved:
    """Write the loaded tree into the data directory; StorageError if there is data already.

    With `is_backup`, clients may have seen later data than this, so all numbers are raised."""
    target = Takeover.begin(config)
    with closing(target.storage):
        state = target.convert(loaded, keep_sessions)
        zxid = state.zxid
        if is_backup:
            advance(state, stopped_ms, promised_epoch=loaded.epoch, keep_sessions=True)
        target.write_state(state)
        target.finish(cluster_id, stopped_ms)
    return Moved(
        zxid,
        state.node_count,
        len(state.sessions),
        target.ended,
        config.data_dir,
        keys=state.keys.count,
    )


# --- out


def hand_over(
    config: Config,
    target: str,
    keep_sessions: bool = False,
    tell: Callable[[str], None] = lambda _: None,
) -> Moved:
    """Write the server's data as a snapshot of ZooKeeper, into the new directory
    `target`/version-2.

    `keep_sessions`: wait until the server has stopped, and write the sessions that ZooKeeper's
    clients can resume, too.  `tell` gets a line for the operator."""
    place = os.path.join(target, VERSION_DIR)
    if os.path.exists(place):
        raise StorageError(f"{place} exists already: choose another directory")
    with ExitStack() as stack:
        try:
            data = stack.enter_context(open_data(config))
        except InUseError:
            if keep_sessions:
                tell("ready: stop the server now, and the export begins")
                data = _wait_for_end(config, stack)
            else:
                data = read_beside(config)
        state = replayed(data.recovered)
        znodes = state.node_count
        tree = from_state(state, keep_sessions)
        tree.has_keys = state.keys.in_use
        for session, timeout_ms in tree.sessions.items():
            tree.sessions[session] = max(timeout_ms, RETURN_MS)
        epoch = max(data.identity.accepted_epoch, epoch_of(state.zxid))
        _write_directory(place, tree, epoch, state.keys)
        # A running member always has some that are on their way.
        uncertain = 0 if data.is_alone or data.storage is None else data.uncertain
    ended = znodes - len(tree.nodes)
    ttls = len(state.lifetimes.ttls)
    lost = len(state.sessions) - len(tree.sessions) if keep_sessions else 0
    return Moved(
        state.zxid,
        len(tree.nodes),
        len(tree.sessions),
        ended,
        place,
        uncertain,
        ttls,
        lost,
        state.keys.count,
    )


def _wait_for_end(config: Config, stack: ExitStack) -> Data:
    while True:
        try:
            return stack.enter_context(open_data(config))
        except InUseError:
            time.sleep(LOOK_S)


def read_beside(config: Config) -> Data:
    """The data of a running server."""
    found = read_running(OsFileSystem(read_only=True), config.data_dir, config.log_dir)
    assert found.identity is not None
    if found.identity.founding:
        raise StorageError(f"{config.data_dir} holds no data of a member")
    return Data(found.identity, found)


def _write_directory(place: str, tree: Tree, epoch: int, keys: Keyspaces) -> None:
    """Create the directory atomically."""
    fs, made = OsFileSystem(), place + TEMP_SUFFIX
    if fs.exists(made):  # left by a try that failed
        remove_tree(fs, made)
    make_dirs(fs, made)
    for name in ("acceptedEpoch", "currentEpoch"):
        write_new(fs, join(made, name), (str(epoch).encode(),))
    if keys.in_use:
        write_new(fs, join(made, keys_file.NAME), list(keys_file.pack(keys.spaces)))
    with closing(fs.open(join(made, f"snapshot.{tree.zxid:x}"), create=True)) as file:
        offset = 0
        for piece in write_snapshot(tree):
            file.write(offset, (piece,))
            offset += len(piece)
        file.sync()
    fs.sync_dir(made)
    fs.rename(made, place)
    fs.sync_dir(parent(place))
