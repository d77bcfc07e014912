"""Moves data that lies beside the directory `member` into it, at a start of `zkpy etcd`.

`zkpy serve` keeps its data there, and so did `zkpy etcd` up to 0.3.0.  That release filled `member`
with notes, and wrote `has-member` to notice when they were deleted.  Both have the cluster id.

The order of the steps makes a crash harmless, whichever release starts next:

1. Remove `has-member`, and then the notes.  The other way round, 0.3.0 would discard the data.
2. Make the new directory, with the file `MOVING`.  From now on, each start does the rest first.
3. Move the identity record.  Up to here, 0.3.0 serves the data; from here on, it refuses to start.
4. Move the other files, and remove `MOVING`.
"""

import errno
import logging
from contextlib import closing
from pathlib import Path
from typing import Final

from zkpy.base.effects import Identity
from zkpy.base.errors import ConfigError
from zkpy.config import Config
from zkpy.config.member_directory import DATABASE, MOVING, WAL_FILE, holds_data, is_half_moved
from zkpy.start import markers
from zkpy.start.data import find_server_id, open_storage
from zkpy.start.markers import DISK
from zkpy.start.member_directory import move, set_etcd_files_aside
from zkpy.start.procedure import describe_directory
from zkpy.start.startup_checks import refuse_unrepairable
from zkpy.storage.datadir import LOCK_NAME, DataDir, list_server_files
from zkpy.storage.fs import join, make_dirs, parent, write_new

log = logging.getLogger("zkpy.server")

_HAS_MEMBER: Final = "has-member"
_NOTES: Final = (WAL_FILE, DATABASE)
_NOTE_BEGINS: Final = b"This file is no database and no backup"


def is_note(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(len(_NOTE_BEGINS)) == _NOTE_BEGINS


def refuse_parted(root: str, identity: Identity | None) -> None:
    """Refuse a directory of 0.3.0 whose data and `member` were parted.  Only the operator knows
    whether that data is still wanted."""
    note = Path(root, DATABASE)
    marker = Path(root, _HAS_MEMBER)
    if is_note(note) and not holds_data(root):
        raise ConfigError(
            f"{root} has a directory `member` of zkpy 0.3.0, but not the data that lies beside it. "
            "Bring that data back; 0.3.0 may have moved it to `member.deleted`. Or move `member` "
            "away to start without data"
        )
    if not holds_data(root) or not marker.exists():
        return
    cluster_id = marker.read_bytes()
    if identity is not None and identity.cluster_id.hex().encode() != cluster_id:
        return  # The marker is about earlier data.
    if not is_note(note) or cluster_id not in note.read_bytes():
        raise ConfigError(
            f"{root}: `member` was deleted or replaced, but zkpy 0.3.0 has kept the data beside "
            "it. To serve that data, move `member` away if it exists, and remove the file "
            f"`{_HAS_MEMBER}`. To start without that data, move everything but `member` away"
        )


def move_into_member(config: Config) -> None:
    """Raises ConfigError or StorageError before any change if the data could not be served."""
    root = config.data_dir
    database = join(root, DATABASE)
    storage, recovered = open_storage(config)
    with closing(storage):
        if holds_data(database):
            return  # Another process has moved the data before this one had the lock.
        # A restored backup gets its server's number later, from the plan.
        if not describe_directory(root, recovered).is_restored:
            find_server_id(config, recovered)
        refuse_unrepairable(config, recovered)
        _refuse_relative_links(root)
        _remove(join(root, _HAS_MEMBER))
        for name in _NOTES:
            if is_note(Path(root, name)):
                _remove(join(root, name))
        set_etcd_files_aside(root)
        make_dirs(DISK, database)
        markers.change(database, dict.fromkeys(markers.ALL))  # a start without data may leave some
        write_new(DISK, join(root, MOVING), (b"",))
        _move_files(root)


def finish_move(root: str) -> None:
    """Do the rest of a move that a crash has interrupted, if there is one."""
    if not is_half_moved(root):
        return
    claim = DataDir.claim(DISK, root, None)
    try:
        _move_files(root)
    finally:
        claim.release()


def drop_unfinished(config: Config) -> None:
    """Remove what a server without data, or an unfinished restore, has left beside `member`."""
    root = config.data_dir
    storage, recovered = open_storage(config)
    with closing(storage):
        if recovered.identity is not None or recovered.suspect is not None:
            raise ConfigError(f"{root} holds data beside `member`: move one of the two away")
        storage.put_in_order()
        for name in [_HAS_MEMBER, *markers.read(root), LOCK_NAME]:
            _remove(join(root, name))


def _refuse_relative_links(root: str) -> None:
    for name in list_server_files(DISK, root):
        path = Path(root, name)
        if path.is_symlink() and not path.readlink().is_absolute():
            raise ConfigError(
                f"{path} is a relative link, and would break when the data moves into `member`. "
                f"Run `ln -sfn {path.resolve()} {path}`, and start the server again"
            )


def _move_files(root: str) -> None:
    database = join(root, DATABASE)
    names = [name for name in list_server_files(DISK, root) if name != LOCK_NAME]
    names += markers.read(root)
    try:
        for name in names:
            move(join(root, name), join(database, name))
    except OSError as why:
        if why.errno != errno.EXDEV:
            raise
        raise ConfigError(
            f"{root}: the server cannot move its data to another volume. Run "
            f"`mv {' '.join(names)} {DATABASE}` in that directory, and start the server again"
        ) from why
    _remove(join(root, LOCK_NAME))
    _remove(join(root, MOVING))
    log.info("%s: the data is now in %s, where releases before 0.4.0 do not look", root, DATABASE)


def _remove(path: str) -> None:
    if DISK.exists(path):
        DISK.unlink(path)
        DISK.sync_dir(parent(path))
