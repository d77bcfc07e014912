"""The data directory: its locks, and the place of each file.

    dataDir/     lock      held while a server uses the directory
                 identity  the member's metadata: one record, replaced atomically
                 clock     by how much wall clocks have jumped; only after they did
                 myid      the server's number; and the marker files of `zkpy.start.markers`
      gen-0001/  image.<zxid>, and log.<base zxid> unless dataLogDir is set
    dataLogDir/  lock
      gen-0001/  log.<base zxid>, log-spare.tmp (the next log file, being prepared)

A generation is a log and its snapshots.  A leader's snapshot is received into a new generation
beside the current one.  Losing schedule, if it were installed over the old log: Q = {L, B, C} acked
w; L drops its log for C's snapshot; C dies before L has the rest of the log; w is on B alone.

While a generation is being received it contains the file `unadopted`.  The identity record that
names the generation adopts it, and then the file is removed.  Without this mark, a blank member
that stopped during its first synchronisation would look like one that lost its identity record
(D10).
"""

import re
from contextlib import closing, suppress
from typing import Final, Self

import attrs

from zkpy.base.errors import InUseError, StorageError
from zkpy.storage.fs import (
    TEMP_SUFFIX,
    FileSystem,
    Lock,
    join,
    make_dirs,
    parent,
    read_whole,
    remove_tree,
    write_new,
)
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.storage.segments import SEGMENT_PREFIX, segment_bases
from zkpy.storage.snapshots import SNAPSHOT_PREFIX

LOCK_NAME: Final = "lock"
CLOCK_NAME: Final = "clock"
UNADOPTED_NAME: Final = "unadopted"
_GENERATION: Final = re.compile(r"gen-(\d{4,10})")
_ASIDE: Final = re.compile(_GENERATION.pattern + r"\.damaged")
_ZOOKEEPER: Final = re.compile(r"version-\d+")


def generation_name(generation: int) -> str:
    return f"gen-{generation:04d}"


def has_data(fs: FileSystem, root: str) -> bool:
    """Whether a server has data in this directory already."""
    names = fs.listdir(root) if fs.is_dir(root) else []
    return IDENTITY_NAME in names or any(map(_GENERATION.fullmatch, names))


def list_server_files(fs: FileSystem, root: str) -> list[str]:
    """The names of all that `Storage` has made in this directory, the identity record first."""
    if not fs.is_dir(root):
        return []
    names = fs.listdir(root)
    files = [IDENTITY_NAME, IDENTITY_NAME + TEMP_SUFFIX, CLOCK_NAME, CLOCK_NAME + TEMP_SUFFIX]
    generations = [name for name in names if _GENERATION.fullmatch(name) or _ASIDE.fullmatch(name)]
    return [name for name in [*files, *generations, LOCK_NAME] if name in names]


def has_log(fs: FileSystem, path: str) -> bool:
    """Whether a generation's log is in this directory."""
    return fs.is_dir(path) and bool(segment_bases(fs, path))


@attrs.define(eq=False)
class DataDir:
    """The locked directories of one server."""

    fs: FileSystem
    data_dir: str
    log_dir: str
    is_on_trial: bool = False
    """Whether `release` undoes the claim."""
    _locks: list[Lock] = attrs.Factory(list)
    _made: list[str] = attrs.Factory(list)
    """The directories that a claim on trial has made."""
    _lock_texts: dict[str, bytes | None] = attrs.Factory(dict)
    """Lock file -> its content before a claim on trial; None if there was no such file."""

    @classmethod
    def claim(
        cls, fs: FileSystem, data_dir: str, log_dir: str | None, on_trial: bool = False
    ) -> Self:
        """Make the directories, refuse foreign ones, lock them.

        StorageError if another program uses them; it names the files or the process.
        """
        found = cls(fs, data_dir.rstrip("/") or "/", (log_dir or data_dir).rstrip("/") or "/")
        found.is_on_trial = on_trial
        try:
            for path in found.roots():
                found._made += _find_missing(fs, path) if on_trial else []
                make_dirs(fs, path)
            found.refuse_foreign()
            for path in found.roots():
                before = _read_lock(fs, path) if on_trial else {}
                found._locks += _take_locks(fs, path)
                found._lock_texts |= before
                fs.sync_dir(path)  # if it cannot do that, the operator has to know
        except BaseException:
            found.release()
            raise
        return found

    def refuse_foreign(self) -> None:
        """StorageError if there is no data of zkpy, but that of Apache ZooKeeper."""
        if not any(has_data(self.fs, path) for path in self.roots()):
            for path in filter(self.fs.is_dir, self.roots()):
                _refuse_zookeeper(self.fs, path)

    def _undo_claim(self) -> None:
        for path, text in self._lock_texts.items():
            with suppress(OSError):  # the caller reports why it gives up
                _restore_lock(self.fs, path, text)
        for path in reversed(self._made):
            with suppress(OSError):  # another process has written there
                self.fs.rmdir(path)

    def release(self) -> None:
        if self.is_on_trial:
            self.is_on_trial = False
            self._undo_claim()
        while self._locks:
            self._locks.pop().close()

    def roots(self) -> list[str]:
        return list(dict.fromkeys((self.data_dir, self.log_dir)))

    def snapshots(self, generation: int) -> str:
        """The directory of a generation's snapshots."""
        return join(self.data_dir, generation_name(generation))

    def logs(self, generation: int) -> str:
        """The directory of a generation's log."""
        return join(self.log_dir, generation_name(generation))

    def parts(self, generation: int) -> list[str]:
        return list(dict.fromkeys((self.snapshots(generation), self.logs(generation))))

    def generations(self) -> list[int]:
        """The numbers of all generations that have a directory, ascending."""
        roots = filter(self.fs.is_dir, self.roots())
        names = [name for root in roots for name in self.fs.listdir(root)]
        return sorted({int(m[1]) for name in names if (m := _GENERATION.fullmatch(name))})

    def generations_before(self, generation: int) -> list[int]:
        return [older for older in self.generations() if older < generation]

    def was_in_force(self, generation: int) -> bool:
        """Whether a generation holds data and no mark that it was never adopted."""
        return any(_holds_adopted(self.fs, path) for path in self.parts(generation))

    def make_generation(self, generation: int) -> None:
        """Make the directories of a new generation, marked as not adopted.

        If the identity record is lost, there may be data of the same number: it is renamed and
        kept for the operator.
        """
        if self.was_in_force(generation):
            self._set_aside(generation)
        self.drop_generation(generation)
        for path in self.parts(generation):
            make_dirs(self.fs, path)
            write_new(self.fs, join(path, UNADOPTED_NAME), (b"",))

    def adopt_generation(self, generation: int) -> None:
        """Remove the mark, once the identity record that names the generation is durable."""
        for path in self.parts(generation):
            mark = join(path, UNADOPTED_NAME)
            if self.fs.exists(mark):
                self.fs.unlink(mark)
                self.fs.sync_dir(path)

    def drop_generation(self, generation: int) -> None:
        """Remove a generation, its mark last: otherwise one half of it would look adopted."""
        for path in self.parts(generation):
            if self.fs.is_dir(path):
                self._drop(path)

    def drop_generations_before(self, generation: int) -> None:
        """Remove the generations that were replaced."""
        for older in self.generations_before(generation):
            self.drop_generation(older)

    def drop_other_generations(self, generation: int) -> None:
        """Remove all other generations, and the ones that were renamed."""
        for other in self.generations():
            if other != generation:
                self.drop_generation(other)
        for root in self.roots():
            aside = [name for name in self.fs.listdir(root) if _ASIDE.fullmatch(name)]
            for name in aside:
                self._drop(join(root, name))

    def drop_temp_files(self, generation: int) -> None:
        """Remove the files that were being written when the last run ended."""
        temps = [join(self.data_dir, name + TEMP_SUFFIX) for name in (IDENTITY_NAME, CLOCK_NAME)]
        for path in self.parts(generation):
            temps += [join(path, n) for n in self.fs.listdir(path) if n.endswith(TEMP_SUFFIX)]
        for temp in temps:
            if self.fs.exists(temp):
                self.fs.unlink(temp)

    def _drop(self, path: str) -> None:
        for name in self.fs.listdir(path):
            if name != UNADOPTED_NAME:
                remove_tree(self.fs, join(path, name))
        self.fs.sync_dir(path)
        remove_tree(self.fs, path)
        self.fs.sync_dir(parent(path))

    def _set_aside(self, generation: int) -> None:
        for root in self.roots():
            path = join(root, generation_name(generation))
            if not self.fs.is_dir(path):
                continue
            if self.fs.is_dir(path + ".damaged"):
                self._drop(path + ".damaged")
            self.fs.rename(path, path + ".damaged")
            self.fs.sync_dir(root)


def _holds_adopted(fs: FileSystem, path: str) -> bool:
    if not fs.is_dir(path):
        return False
    names = fs.listdir(path)
    if UNADOPTED_NAME in names:
        return False
    return any(name.startswith((SEGMENT_PREFIX, SNAPSHOT_PREFIX)) for name in names)


def _refuse_zookeeper(fs: FileSystem, path: str) -> None:
    """Raise StorageError for a directory with Apache ZooKeeper's data, which this server would
    seem to have lost.  Any other file may lie beside a server's own."""
    found = [name for name in fs.listdir(path) if _ZOOKEEPER.fullmatch(name)]
    if found:
        raise StorageError(
            f"{path} holds the data of Apache ZooKeeper ({found[0]}/): choose an empty "
            "directory, and let `zkpy import` read this one"
        )


def _find_missing(fs: FileSystem, path: str) -> list[str]:
    """The directories that `make_dirs` will make, in its order."""
    return (
        [] if fs.exists(path) or path == parent(path) else [*_find_missing(fs, parent(path)), path]
    )


def _read_lock(fs: FileSystem, root: str) -> dict[str, bytes | None]:
    path = join(root, LOCK_NAME)
    return {path: read_whole(fs, path) if fs.exists(path) else None}


def _restore_lock(fs: FileSystem, path: str, text: bytes | None) -> None:
    if text is None:
        fs.unlink(path)
        return
    with closing(fs.open(path)) as file:
        file.truncate(0)
        file.write(0, (text,))


def _take_locks(fs: FileSystem, path: str) -> list[Lock]:
    """Lock the directory itself, and the lock file in it.

    A cleaner of /tmp may remove the file under a running server, and a second server would make
    its own; the directory stays.  The file excludes older versions of zkpy, which lock only that.
    systemd-tmpfiles skips locked directories.
    """
    lock_path, taken = join(path, LOCK_NAME), list[Lock]()
    try:
        directory = fs.lock_dir(path)
        if directory is not None:
            taken.append(directory)
        taken.append(fs.lock(lock_path))
    except BlockingIOError as error:
        for each in taken:
            each.close()
        there = fs.exists(lock_path)
        holder = read_whole(fs, lock_path).decode("ascii", "replace").strip() if there else ""
        by = f" (process {holder})" if holder else ""
        raise InUseError(f"{path} is in use by another server{by}") from error
    return taken
