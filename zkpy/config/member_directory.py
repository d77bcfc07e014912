"""Finds the data in a directory of `zkpy etcd`, for every command that is given one.

    --data-dir/member/snap/db/       all that `zkpy.storage.datadir` describes
    --data-dir/member/wal/zkpy.wal   empty; start scripts look for such a file

etcd's runbooks move, copy and delete `member`, so nothing lies beside it.  The data has the name of
etcd's database for two reasons: a copy of that path is a copy of the data, and etcd and earlier
releases of `zkpy etcd` refuse to start where that path is a directory.
"""

import glob
import os
import re
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config.config import Config

MEMBER: Final = "member"
WAL_FILE: Final = "member/wal/zkpy.wal"
DATABASE: Final = "member/snap/db"
NEW_DATABASE: Final = "member/snap/db.new"
"""Holds the data while etcdutl's file still has the name `DATABASE`."""
MOVING: Final = "member/snap/db/moving"
"""Exists while data from beside `member` is moved in."""
_GENERATION: Final = re.compile(r"gen-\d{4,10}")


def find_data(path: str) -> str:
    """The place of the data in a directory of `zkpy etcd`, or in a copy of its `member`.

    Any other path is returned as it is.  Raises ConfigError if the data has no single place."""
    if is_half_moved(path) or is_half_converted(path):
        raise ConfigError(
            f"{path}: the conversion of this directory was interrupted. Start `zkpy etcd` on it, "
            "which does the rest"
        )
    database = os.path.join(path, DATABASE)
    if holds_data(path) and holds_data(database):
        raise ConfigError(
            f"{path} holds data twice: in `member`, and beside it. Move away either `member` or "
            "everything else, whichever you do not want to use"
        )
    if holds_data(path):
        return path
    for place in (database, os.path.join(path, "snap/db")):
        if os.path.isdir(place):
            return place
    return path


def holds_data(path: str) -> bool:
    """Whether the directory itself has data, which may be damaged."""
    if os.path.lexists(os.path.join(path, "identity")):
        return True
    return any(map(_GENERATION.fullmatch, glob.glob("gen-*", root_dir=path)))


def is_half_moved(root: str) -> bool:
    return os.path.exists(os.path.join(root, MOVING))


def is_half_converted(root: str) -> bool:
    is_written = os.path.exists(os.path.join(root, NEW_DATABASE, "identity"))
    return is_written and not os.path.lexists(os.path.join(root, DATABASE))


def named_directory(config: Config) -> str:
    """The directory that `dataDir` or `--data-dir` names."""
    return os.path.abspath(str(config.given.value("dataDir")))


def with_data_in(config: Config, place: str) -> Config:
    """The settings with the data at that place.  A log without a directory of its own follows."""
    place = os.path.abspath(place)
    if config.log_dir == config.data_dir:
        return attrs.evolve(config, data_dir=place, log_dir=place)
    return attrs.evolve(config, data_dir=place)
