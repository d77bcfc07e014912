"""Reads ZooKeeper's data directory: finds the files that count, and loads the tree from them.

    dataDir/version-2/     snapshot.<zxid>, acceptedEpoch, currentEpoch
    dataLogDir/version-2/  log.<zxid of its first transaction>

In: the directories of a server.  Out: the tree that this server would have after a restart, and the
place in the log from which that tree can follow a server that runs.  Nothing is written.  ZooKeeper
starts even if a log file is missing in the middle, without its transactions; here that is an error.
"""

import os
import re
from typing import Final

import attrs

from zkpy.base.errors import CorruptionError, StorageError
from zkpy.base.words import counted
from zkpy.base.zxid import epoch_of, make, show
from zkpy.offline.zookeeper_files.log import LogFollower, log_files
from zkpy.offline.zookeeper_files.snapshot import read_snapshot, unpack
from zkpy.offline.zookeeper_files.tree import Tree, digest_of

VERSION_DIR: Final = "version-2"
_SNAPSHOT: Final = re.compile(r"snapshot\.([0-9a-fA-F]{1,16})(\.gz|\.snappy)?")
_EPOCHS: Final = ("acceptedEpoch", "currentEpoch")
_EPOCH: Final = re.compile(r"[0-9]{1,10}")
BEGINNINGS: Final = (make(0, 1), make(1, 1))
"""The first transaction of a server alone, and that of an ensemble."""
EPOCH_MAX: Final = 0x7FFFFFFE
"""The next epoch must fit into a zxid."""


@attrs.define
class Loaded:
    tree: Tree
    directory: str
    """That of the snapshots."""
    snapshot: str
    """The snapshot file that was loaded."""
    log: LogFollower
    """Reads what comes after the tree."""
    accepted_epoch: int = 0
    current_epoch: int = 0
    """From its files, or the zxid; ZooKeeper's elections compare it before the zxid."""
    replayed: int = 0
    """Transactions of the log after the snapshot."""
    notes: list[str] = attrs.Factory(list)
    """Notes for the operator."""

    @property
    def epoch(self) -> int:
        """The highest epoch that this server has promised or seen."""
        return max(self.accepted_epoch, self.current_epoch, epoch_of(self.log.zxid))

    def read_epoch(self) -> int:
        """`epoch`, with what the server has promised since."""
        return max(self.epoch, *[_read_epoch(self.directory, name) for name in _EPOCHS])

    def __str__(self) -> str:
        tree = self.tree
        return (
            f"{self.snapshot} and {counted(self.replayed, 'later transaction')}: "
            f"{counted(len(tree.nodes), 'znode')}, {counted(len(tree.sessions), 'session')}, "
            f"epoch {self.current_epoch}, last zxid {show(tree.zxid)}"
        )


def load(
    data_dir: str, log_dir: str | None = None, without_logs: bool = False, grows: bool = False
) -> Loaded:
    """Load the tree from a data directory or its `version-2`; StorageError if it is not whole.

    `without_logs` loads the snapshot alone, such as one that `zkpy export` made.  `grows`:
    ZooKeeper may still run; an error may be due to a file that it is just writing or removing."""
    snapshots = _version_dir(data_dir)
    logs = _version_dir(log_dir) if log_dir else snapshots
    before = _look(snapshots, logs)
    loaded = _newest_snapshot(snapshots, logs)
    if not without_logs:
        _replay(loaded, ended=not grows)
    loaded.current_epoch = max(loaded.current_epoch, epoch_of(loaded.tree.zxid))
    _check(loaded)
    if not grows and _look(snapshots, logs) != before:
        raise StorageError(f"{data_dir}: its files are being written; stop ZooKeeper first")
    return loaded


def _check(loaded: Loaded) -> None:
    tree = loaded.tree
    if tree.zxid < tree.reaches:
        raise CorruptionError(
            f"{loaded.snapshot} contains changes up to zxid {show(tree.reaches)}, but the log ends "
            f"at {show(tree.zxid)}"
        )
    tree.check()
    if tree.logged_digest is not None and (digest_of(tree) - tree.logged_digest) % (1 << 64):
        loaded.notes.append(
            f"the digest of the data at zxid {show(tree.zxid)} does not match the one that "
            "ZooKeeper logged: compare the data before you use it"
        )


def _version_dir(path: str) -> str:
    below = os.path.join(path, VERSION_DIR)
    if os.path.isdir(below):
        return below
    if os.path.isdir(path) and os.path.basename(os.path.normpath(path)) == VERSION_DIR:
        return path
    raise StorageError(f"{path}: no directory {VERSION_DIR} with ZooKeeper's data")


def _look(*directories: str) -> dict[str, tuple[int, int]]:
    """The sizes and times of all files."""
    seen = {}
    for directory in directories:
        for entry in os.scandir(directory):
            stat = entry.stat()
            seen[entry.path] = (stat.st_size, stat.st_mtime_ns)
    return seen


def _files(directory: str, pattern: re.Pattern[str]) -> list[tuple[int, str]]:
    """(zxid, name) of the files of a kind, ascending."""
    found = [(pattern.fullmatch(name), name) for name in os.listdir(directory)]
    return sorted((int(match[1], 16), name) for match, name in found if match)


def _newest_snapshot(directory: str, logs: str) -> Loaded:
    """Load the newest intact snapshot, or the empty tree if the log begins at the beginning."""
    passed_over = []
    accepted, current = (_read_epoch(directory, each) for each in _EPOCHS)
    for zxid, name in reversed(_files(directory, _SNAPSHOT)):
        path = os.path.join(directory, name)
        try:
            tree = read_snapshot(unpack(name, _read(path)))
        except (CorruptionError, OSError) as error:
            passed_over.append(f"skipped {path}: {error}")
            continue
        tree.zxid = zxid
        log = LogFollower(logs, zxid)
        return Loaded(tree, directory, path, log, accepted, current, notes=passed_over)
    if not passed_over:
        passed_over.append(f"{directory}: no snapshot found")
    first = min((zxid for zxid, _ in log_files(logs)), default=None)
    if first not in BEGINNINGS:
        missing = "no log found" if first is None else f"the log begins with zxid {show(first)}"
        raise StorageError("; ".join([*passed_over, f"{logs}: {missing}"]))
    log = LogFollower(logs, 0)
    return Loaded(
        Tree.founded(), directory, "no snapshot", log, accepted, current, notes=passed_over
    )


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _read_epoch(directory: str, name: str) -> int:
    """Read an epoch file; 0 if there is none."""
    path = os.path.join(directory, name)
    if not os.path.exists(path):
        return 0
    text = _read(path).decode("ascii", "replace").strip()
    if not _EPOCH.fullmatch(text) or int(text) > EPOCH_MAX:
        raise CorruptionError(f"{path}: {text[:20]!r} is not an epoch")
    return int(text)


def _replay(loaded: Loaded, ended: bool) -> None:
    log, tree = loaded.log, loaded.tree
    if not log_files(log.directory):
        raise StorageError(
            f"{log.directory}: no log found: use --logs-from if ZooKeeper has a dataLogDir, or "
            "--without-logs to import the snapshot alone"
        )
    for header, body in log.read(ended):
        try:
            tree.replay(header, body)
        except CorruptionError as error:
            raise CorruptionError(f"{log.path}: {error}") from error
        loaded.replayed += 1
    loaded.notes += log.notes
