"""Folders that a host shares, and network folders: some have no locks, or cannot sync names."""

import errno
import fcntl
import os
import stat

import pytest

from tests.storage.model import IDENTITY
from zkpy.base.effects import DiskBatch, WriteIdentity
from zkpy.base.errors import StorageError
from zkpy.storage import OsFileSystem, Storage


def refuse(code):
    raise OSError(code, os.strerror(code))


@pytest.mark.parametrize("code", [errno.ENOLCK, errno.EOPNOTSUPP])
def test_a_folder_without_locks_serves_and_is_named(monkeypatch, tmp_path, code):
    monkeypatch.setattr(fcntl, "flock", lambda *_: refuse(code))
    storage, recovered = Storage.open(OsFileSystem(), str(tmp_path))
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    storage.close()
    (note,) = recovered.notes
    assert note.startswith(f"the file system of {tmp_path} has no locks: make sure that no second")


@pytest.mark.parametrize("code", [errno.EINVAL, errno.EOPNOTSUPP, errno.EBADF])
def test_a_folder_that_cannot_sync_directories_serves_and_is_named(monkeypatch, tmp_path, code):
    def sync(fd):
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            refuse(code)

    monkeypatch.setattr("zkpy.storage.fs._sync", sync)
    storage, recovered = Storage.open(OsFileSystem(), str(tmp_path / "data"))
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    storage.close()
    (note,) = recovered.notes
    assert "cannot sync directories: a power cut may lose new files" in note


def test_a_failed_sync_of_a_directory_is_still_a_failure(monkeypatch, tmp_path):
    monkeypatch.setattr("zkpy.storage.fs._sync", lambda fd: refuse(errno.EIO))
    with pytest.raises(StorageError, match="EIO"):
        Storage.open(OsFileSystem(), str(tmp_path))
