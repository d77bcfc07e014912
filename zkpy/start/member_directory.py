"""The directory `member`, by which etcd's scripts tell a used disk from a new one.

Start scripts test for `member`, `member/wal` or `member/snap/db`, and runbooks delete `member` to
empty a disk.  zkpy's data lies beside that directory, where every release looks for it.  So `zkpy
etcd` fills `member` with notes, and the marker `HAS_MEMBER` says that it has done so.

Notes and marker have the cluster id.  They say nothing about data that another command or an older
release has put there since.
"""

import logging
from contextlib import closing
from typing import Final

from zkpy.start import markers
from zkpy.storage.datadir import DataDir
from zkpy.storage.fs import FileSystem, join, make_dirs, parent, write_new

log = logging.getLogger("zkpy.server")

MEMBER: Final = "member"
DATABASE: Final = "member/snap/db"
DELETED: Final = "member.deleted"
_NOTES: Final = ("member/wal/zkpy.wal", DATABASE)
_TEXT: Final = b"""\
This file is no database and no backup: use `etcdctl snapshot save`. zkpy's data lies beside the
directory `member`. If you delete that directory, the next start sets the data aside.
Cluster: """
_ID_BYTES: Final = 32


def read_note(data_dir: str, fs: FileSystem = markers.READ_ONLY) -> str | None:
    """The cluster id in `DATABASE`; None without that file, and empty if the file is etcd's."""
    try:
        if not fs.exists(join(data_dir, MEMBER)):
            return None
        with closing(fs.open(join(data_dir, DATABASE))) as file:
            head = file.read(0, min(file.size(), len(_TEXT) + _ID_BYTES))
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError:  # another user owns the directory, which must not look like a deletion
        return ""
    return head[len(_TEXT) :].decode(errors="replace") if head.startswith(_TEXT) else ""


def write(data_dir: str, cluster_id: bytes) -> bool:
    """Make `member` stand for this data; returns whether there was none.  Files of etcd stay."""
    note, wanted = read_note(data_dir), cluster_id.hex()
    if note == "" or note == wanted == markers.read(data_dir).get(markers.HAS_MEMBER):
        return False
    try:
        markers.change(
            data_dir, {markers.HAS_MEMBER: None}
        )  # a crash must not look like a deletion
        for path in (join(data_dir, name) for name in _NOTES):
            make_dirs(markers.DISK, parent(path))
            write_new(markers.DISK, path, (_TEXT, f"{wanted}\n".encode()))
        markers.change(data_dir, {markers.HAS_MEMBER: wanted})
    except OSError as why:  # a server has to start on a full disk
        log.warning("%s is not written, so scripts may take this member for new: %s", MEMBER, why)
        return False
    return note is None


def set_data_aside(data_dir: str, log_dir: str) -> None:
    """Leave an empty directory.  After a crash, the marker has the next start do the rest."""
    dirs = DataDir.claim(markers.DISK, data_dir, log_dir, on_trial=True)
    dirs.is_on_trial = False  # both directories are locked
    try:
        others = [name for name in markers.ALL if name != markers.HAS_MEMBER]
        dirs.move_data(DELETED, others)
        markers.change(data_dir, {markers.HAS_MEMBER: None})
    finally:
        dirs.release()
    kept = " and ".join(join(root, DELETED) for root in dirs.roots())
    log.warning(
        "%s: the directory `member` was deleted or replaced, so this server does not serve its old "
        "data. That data is now in %s, which you may delete",
        *(data_dir, kept),
    )
