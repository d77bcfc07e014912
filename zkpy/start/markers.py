"""Marker files: what a command has left in a data directory for the next start.

They lie in the data directory, so they are lost with the disk.  `start_plan` says what each of
them does to a start, and `marker_changes` says when it is removed.
"""

import os
from collections.abc import Mapping
from typing import Final

from zkpy.storage.fs import FileSystem, OsFileSystem, join, read_whole, write_new

INITIALIZE: Final = "initialize"
"""ZooKeeper's empty file, from `zkpy init`: this server may found an ensemble with a majority, even
if `db.autocreate` is false.  A server that waits notices the file at once."""
SEED: Final = "seed"
"""This server's data is that of the ensemble, and the server needs no other one to serve it."""
FRESH: Final = "has not served yet\n"
"""The content of `SEED` while the server gives way to others with data.  Later, it is empty."""
RESTORED: Final = "from-backup"
"""The data is a restored backup, and has no ensemble yet.  If the members were named to the
restore, the first line is this server's id, and their lines `server.N` follow."""
UNNUMBERED: Final = "unnumbered"
"""Earlier releases wrote this file and `SEED` after a restore without a server id."""
FORCED: Final = "forced-new-cluster"
"""`--force-new-cluster` has had its effect, and has none until it is left out once."""
IMPORTING: Final = "importing"
"""An import or a restore is filling the directory.  Without this file, a server with unfinished
data would look empty, and could found an ensemble without the data."""
MOVED: Final = "moved"
"""An import has ended.  The file has the time when ZooKeeper stopped, in ms since 1970."""
TOKEN: Final = "cluster-token"
"""The `--initial-cluster-token` with which the cluster has begun.  Data without it matches any."""
BEGAN_NEW: Final = "began-new"
"""`zkpy etcd` has started with `new`, and may go on with that founding even with `existing`.  Start
scripts choose `existing` once `member` exists, and empty servers would then wait for each other."""
OWN_LINE: Final = "own-line"
"""This server's line in zoo.cfg when the membership last agreed with it; see `moved_ports`."""
ALL: Final = (
    INITIALIZE,
    SEED,
    RESTORED,
    UNNUMBERED,
    FORCED,
    IMPORTING,
    MOVED,
    TOKEN,
    BEGAN_NEW,
    OWN_LINE,
)
_WITH_TEXT: Final = (SEED, RESTORED, MOVED, TOKEN, OWN_LINE)
DISK: Final = OsFileSystem()
READ_ONLY: Final = OsFileSystem(read_only=True)


def read(data_dir: str, fs: FileSystem = READ_ONLY) -> dict[str, str]:
    """The marker files that are there, and their contents."""
    found: dict[str, str] = {}
    for name in ALL:
        path = join(data_dir, name)
        if not fs.exists(path) or fs.is_dir(path):
            continue
        if name in _WITH_TEXT:
            found[name] = read_whole(fs, path).decode(errors="replace")
        else:
            found[name] = ""
    return found


def exists(data_dir: str, name: str) -> bool:
    return os.path.exists(join(data_dir, name))


def change(data_dir: str, changes: Mapping[str, str | None], fs: FileSystem = DISK) -> None:
    """Write the files in this order, and remove those without a text.  Each step is durable."""
    for name, text in changes.items():
        path = join(data_dir, name)
        if text is not None:
            write_new(fs, path, (text.encode(),))
        elif fs.exists(path):
            fs.unlink(path)
            fs.sync_dir(data_dir)
