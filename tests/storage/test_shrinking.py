"""A large removed file is freed in pieces, unless a backup still needs its data."""

import errno
import os
import sys

import pytest

from zkpy.storage import OsFileSystem
from zkpy.storage.shrinking import PIECE_BYTES

DATA = b"x" * (2 * PIECE_BYTES + 1)


@pytest.fixture
def large(tmp_path):
    path = tmp_path / "log"
    path.write_bytes(DATA)
    return path


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have no leases")
def test_the_name_is_durably_gone_before_the_pieces(large, monkeypatch):
    calls, truncate = [], os.ftruncate
    monkeypatch.setattr("zkpy.storage.fs._sync", lambda fd: calls.append(os.listdir(fd)))
    monkeypatch.setattr(os, "ftruncate", lambda fd, size: calls.append(truncate(fd, size) or size))
    OsFileSystem().unlink(str(large))
    assert calls == [[], 2 * PIECE_BYTES, PIECE_BYTES, 0]


def test_a_reader_gets_the_whole_file(large):
    with large.open("rb") as reader:
        OsFileSystem().unlink(str(large))
        assert not large.exists() and reader.read() == DATA


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_removing_a_link_leaves_the_data(large, link):
    other = large.with_name("other")
    link(large, other)
    OsFileSystem().unlink(str(other))
    assert os.listdir(large.parent) == ["log"] and large.read_bytes() == DATA


def test_a_file_that_cannot_shrink_is_removed_at_once(large, monkeypatch):
    def refuse(fd, size):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "ftruncate", refuse)
    OsFileSystem().unlink(str(large))
    assert not large.exists()


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EINVAL])
def test_a_file_whose_name_may_come_back_is_removed_whole(large, monkeypatch, code):
    def refuse(fd):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr("zkpy.storage.fs._sync", refuse)
    monkeypatch.setattr(os, "ftruncate", lambda fd, size: pytest.fail("it was shortened"))
    OsFileSystem().unlink(str(large))
    assert not large.exists()
