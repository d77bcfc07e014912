"""The last good configuration in a file, for starts without a connection.

The file is JSON. It is replaced atomically (new file, fsync, rename, fsync of the directory), so it
holds the old or the new configuration whenever the machine stops:

    {"path":"/shop","born":<czxid>,"version":7,"sha256":"<of document>","document":"{...}"}
"""

import errno
import hashlib
import json
import logging
import os
import stat
import sys
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import attrs

from zkpy.recipes.config.document import Good, Node, examine
from zkpy.recipes.config.errors import ConfigError, InvalidConfigError
from zkpy.recipes.config.schema import Schema

log = logging.getLogger(__name__)

T = TypeVar("T")
NEW_SUFFIX: Final = ".new"
_CANNOT_SYNC: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS, errno.EBADF)


@attrs.frozen
class Saved:
    """The file's contents."""

    path: str
    """The znode's path."""
    born: int
    version: int
    sha256: str
    document: str


_SAVED: Final = Schema(Saved)


def save(file: Path, path: str, node: Node, data: bytes, *, is_private: bool = False) -> None:
    """Raises OSError. Each subscriber needs its own file.  Only its owner can read a private file,
    unless the file that it replaces was shared with a group alone."""
    digest = hashlib.sha256(data).hexdigest()
    saved = Saved(path, node.born, node.version, digest, data.decode())
    content = json.dumps(_SAVED.write(saved)).encode()
    if not is_private:
        replace_file(file, content, mode=0o666)
    elif file.exists() and file.stat().st_mode & (stat.S_IRGRP | stat.S_IRWXO) == stat.S_IRGRP:
        try:
            replace_file(file, content, like=file.stat())
        except PermissionError:
            replace_file(file, content)
            log.warning("%s is no longer shared, because this user is not in its group", file)
    else:
        replace_file(file, content)


def replace_file(
    file: Path, data: bytes, *, mode: int = 0o600, like: os.stat_result | None = None
) -> None:
    """Replace a file atomically.  It gets `mode` within the umask, unless `like` gives it the
    owner, group and mode of another file.  Raises OSError."""
    fresh = file.with_name(file.name + NEW_SUFFIX)
    fresh.unlink(missing_ok=True)
    with open(fresh, "xb", opener=partial(os.open, mode=mode)) as out:
        if sys.platform != "win32" and like is not None:
            owner = like.st_uid if os.geteuid() == 0 else -1  # Only root can give a file away.
            os.fchown(out.fileno(), owner, like.st_gid)
            os.fchmod(out.fileno(), stat.S_IMODE(like.st_mode))
        out.write(data)
        out.flush()
        os.fsync(out.fileno())
    fresh.replace(file)
    if sys.platform != "win32":  # Windows cannot open a directory.
        _sync_directory(file.parent)


def _sync_directory(directory: Path) -> None:
    """Shared folders may not support this.  A power cut can then bring the previous copy back."""
    opened = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(opened)
    except OSError as error:
        if error.errno not in _CANNOT_SYNC:
            raise
    finally:
        os.close(opened)


def load(file: Path, path: str, schema: Schema[T]) -> Good[T] | None:
    """Load the copy. Returns None and logs a warning if the file cannot be used: if it is damaged,
    belongs to another path, or has values that the schema refuses."""
    try:
        return _load(file.read_bytes(), path, schema)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, RecursionError, ConfigError) as why:
        log.warning("%s cannot be used: %s", file, why)
        return None


def _load(data: bytes, path: str, schema: Schema[T]) -> Good[T]:
    saved = _SAVED.read(json.loads(data))
    document = saved.document.encode()
    if saved.path != path:
        raise InvalidConfigError([f"it is a copy of {saved.path}"])
    if hashlib.sha256(document).hexdigest() != saved.sha256:
        raise InvalidConfigError(["its checksum does not match"])
    return examine(document, Node(saved.born, saved.version), schema)
