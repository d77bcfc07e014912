"""What `zkpy etcd` finds in the directory `member`, and where it keeps its data.

`zkpy.config.member_directory` describes the layout.
"""

import errno
import logging
import os
from pathlib import Path
from typing import Final

from zkpy.base.errors import ConfigError, StorageError
from zkpy.config import Config
from zkpy.config.member_directory import (
    DATABASE,
    MEMBER,
    NEW_DATABASE,
    WAL_FILE,
    find_data,
    holds_data,
    named_directory,
)
from zkpy.start import markers
from zkpy.start.markers import DISK
from zkpy.storage.datadir import DataDir, list_server_files
from zkpy.storage.fs import TEMP_SUFFIX, join, make_dirs, parent, write_new
from zkpy.storage.identity import IDENTITY_NAME

log = logging.getLogger("zkpy.server")

ETCD_FILES: Final = "member/from-etcd"
"""Keeps the files of etcd whose place zkpy's data has taken."""


def choose_place(root: str) -> str:
    """Where the server's files are at present, or where a new server is to make them."""
    found = find_data(root)
    if holds_data(found) or is_in_member(root):
        return found
    if markers.read(root) or list_server_files(DISK, root):
        return root
    return join(root, DATABASE)


def is_in_member(place: str) -> bool:
    return Path(place).absolute().match("snap/db")


def refuse_stray_data(config: Config) -> None:
    """Refuse to start without data in a directory that has some at another place."""
    if holds_data(config.data_dir):
        return
    root = named_directory(config)
    DataDir(DISK, root, root).refuse_foreign()
    if Path(root, NEW_DATABASE).is_dir() and Path(root, DATABASE).is_file():
        return  # An interrupted conversion has left that data, and is repeated.
    stray = next(Path(root, MEMBER).rglob(IDENTITY_NAME), None)
    if stray is not None:
        raise ConfigError(
            f"{stray.parent} holds data, but the server looks for it in {join(root, DATABASE)}. "
            "Move the data there, or move it out of `member` to start without it"
        )
    directories = DataDir(DISK, config.data_dir, config.log_dir)
    if any(map(directories.was_in_force, directories.generations())):
        raise ConfigError(
            f"{config.log_dir} holds the log of a member whose other data is not in {root}. Bring "
            "its directory `member` back, or move that log away too"
        )


def list_foreign_files(config: Config) -> list[Path]:
    """What no server has made in `member/snap/db`.  etcd's runbooks copy a database to that path,
    and `cp` then puts it inside."""
    if not is_in_member(config.data_dir):
        return []
    known = {*list_server_files(DISK, config.data_dir), *markers.ALL, "myid", "lost+found"}
    return [
        path
        for path in sorted(Path(config.data_dir).glob("*"))
        if path.name.removesuffix(TEMP_SUFFIX) not in known
        and not Path(config.log_dir).is_relative_to(path)
    ]


def refuse_lost_database(root: str, place: str) -> None:
    """Refuse to begin a cluster in half of `member`.  etcd can rebuild its database from its log,
    so an operator who takes only `snap` away does not expect an empty store."""
    if DISK.exists(join(root, WAL_FILE)) and not list_server_files(DISK, place):
        raise ConfigError(
            f"{join(root, DATABASE)} was moved or emptied, and `member/wal` holds no data. Bring "
            "it back, or move all of `member` away to start without data"
        )


def make_wal_file(data_dir: str) -> None:
    """Some start scripts tell a used disk from a new one by `member/wal` or its files."""
    if not data_dir.endswith(f"/{DATABASE}"):
        return
    path = data_dir.removesuffix(DATABASE) + WAL_FILE
    if DISK.exists(path):
        return
    try:
        make_dirs(DISK, parent(path))
        write_new(DISK, path, (b"",))
    except OSError as why:  # a server has to start on a full disk
        log.warning("%s is missing, so scripts may take this member for new: %s", path, why)


def list_etcd_files(root: str) -> list[Path]:
    """etcd's files in `member`: first its database, and last its logs."""
    member = Path(root, MEMBER)
    paths = [Path(root, DATABASE), *member.glob("snap/*.snap"), *member.glob("wal/[0-9]*.wal")]
    return [path for path in paths if path.is_file()]


def set_etcd_files_aside(root: str) -> None:
    """Only the files move, since `--wal-dir` may have put zkpy's log beside them."""
    for path in list_etcd_files(root):
        kept = Path(root, ETCD_FILES, path.relative_to(Path(root, MEMBER)))
        make_dirs(DISK, str(kept.parent))
        try:
            move(str(path), str(kept))
        except OSError as why:
            if why.errno != errno.EXDEV:
                raise
            if path.suffix == ".wal":
                continue  # etcd's log often has a disk of its own, and is not in zkpy's way.
            raise ConfigError(
                "the server cannot move etcd's files to another volume. Run "
                f"`mv {path} {kept}`, and start the server again"
            ) from why


def move(old: str, new: str) -> None:
    """Rename a file or a directory durably, and never replace another one."""
    if os.path.lexists(new):
        raise StorageError(f"{old} cannot be moved, because {new} exists: move one of them away")
    DISK.rename(old, new)
    DISK.sync_dir(parent(new))
    DISK.sync_dir(parent(old))
