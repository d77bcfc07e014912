"""Conformance: the operating system's files and those in memory behave alike."""

import errno
import fcntl
import os
import sys
from contextlib import suppress

import pytest

import zkpy.storage.fs
from tests import os_messages
from zkpy.storage.fs import (
    FileSystem,
    OsFileSystem,
    join,
    make_dirs,
    parent,
    read_whole,
    remove_tree,
    write_new,
)

Place = tuple[FileSystem, str]


def test_what_is_written_is_read(place):
    fs, base = place
    file = fs.open(join(base, "f"), create=True)
    file.write(0, (b"abc", b"", b"def"))
    file.write(10, (b"xyz",))
    assert file.size() == 13
    assert file.read(0, 100) == b"abcdef\0\0\0\0xyz"
    assert file.read(4, 4) == b"ef\0\0"
    assert file.read(13, 4) == b""
    file.sync_data()
    file.sync()
    file.close()
    file.close()
    assert read_whole(fs, join(base, "f")) == b"abcdef\0\0\0\0xyz"


@pytest.mark.parametrize(("offset", "length"), [(4096, 8192), (3, 5000)])
def test_zeros_replace_their_range_alone(place, offset, length):
    fs, base = place
    file = fs.open(join(base, "f"), create=True)
    file.write(0, (b"x" * 20_000,))
    file.write_zeros(offset, length)
    assert file.read(0, 30_000) == b"x" * offset + bytes(length) + b"x" * (20_000 - offset - length)
    file.close()


def test_truncate_cuts_and_extends_with_zeros(place):
    fs, base = place
    file = fs.open(join(base, "f"), create=True)
    file.write(0, (b"abcdef",))
    file.truncate(2)
    file.truncate(4)
    assert file.read(0, 10) == b"ab\0\0"


def test_preallocate_reads_as_zeros_and_never_shortens(place):
    fs, base = place
    file = fs.open(join(base, "f"), create=True)
    file.write(0, (b"ab",))
    file.preallocate(5000)
    assert file.read(0, 6000) == b"ab" + bytes(4998)
    file.preallocate(10)
    assert file.size() == 5000


def test_file_names_can_be_listed_changed_and_removed(place):
    fs, base = place
    for name in ("b", "a", "c"):
        fs.open(join(base, name), create=True).close()
    fs.mkdir(join(base, "d"))
    assert fs.listdir(base) == ["a", "b", "c", "d"]
    fs.rename(join(base, "b"), join(base, "a"))
    fs.unlink(join(base, "c"))
    fs.sync_dir(base)
    assert fs.listdir(base) == ["a", "d"]
    assert fs.exists(join(base, "a")) and not fs.is_dir(join(base, "a"))
    assert fs.is_dir(join(base, "d")) and not fs.exists(join(base, "c"))
    fs.rename(join(base, "d"), join(base, "e"))
    fs.rmdir(join(base, "e"))
    assert fs.listdir(base) == ["a"]


def test_an_open_file_outlives_its_name(place):
    fs, base = place
    file = fs.open(join(base, "f"), create=True)
    fs.unlink(join(base, "f"))
    file.write(0, (b"still",))
    assert file.read(0, 9) == b"still"
    assert not fs.exists(join(base, "f"))


@pytest.mark.parametrize(
    ("act", "code"),
    [
        (lambda fs, d: fs.open(d + "/none"), errno.ENOENT),
        (lambda fs, d: fs.open(d + "/file", create=True), errno.EEXIST),
        (lambda fs, d: fs.open(d + "/dir"), errno.EISDIR),
        (lambda fs, d: fs.open(d + "/none/x", create=True), errno.ENOENT),
        (lambda fs, d: fs.listdir(d + "/none"), errno.ENOENT),
        (lambda fs, d: fs.listdir(d + "/file"), errno.ENOTDIR),
        (lambda fs, d: fs.mkdir(d + "/dir"), errno.EEXIST),
        (lambda fs, d: fs.unlink(d + "/none"), errno.ENOENT),
        (lambda fs, d: fs.rename(d + "/none", d + "/x"), errno.ENOENT),
        (lambda fs, d: fs.rmdir(d + "/dir"), errno.ENOTEMPTY),
        (lambda fs, d: fs.sync_dir(d + "/none"), errno.ENOENT),
    ],
)
def test_errors_have_a_code_and_the_path(place, act, code):
    fs, base = place
    fs.open(base + "/file", create=True).close()
    fs.mkdir(base + "/dir")
    fs.open(base + "/dir/inner", create=True).close()
    with pytest.raises(OSError) as caught:  # noqa: PT011 - the code is checked below
        act(fs, base)
    assert caught.value.errno == code
    assert str(caught.value.filename).startswith(base)


def test_a_lock_is_exclusive_until_closed(place):
    fs, base = place
    lock = fs.lock(base + "/lock")
    with pytest.raises(BlockingIOError):
        fs.lock(base + "/lock")
    lock.close()
    lock.close()
    fs.lock(base + "/lock").close()


def test_a_directory_can_be_locked_as_well_as_a_file_in_it(place):
    fs, base = place
    lock = fs.lock_dir(base)
    assert lock is not None
    with pytest.raises(BlockingIOError) as caught:
        fs.lock_dir(base)
    assert caught.value.filename == base
    fs.lock(base + "/lock").close()
    lock.close()
    again = fs.lock_dir(base)
    again.close()


@pytest.mark.parametrize("code", [errno.EBADF, errno.EIO])
def test_a_directory_goes_unlocked_only_if_the_file_system_cannot_lock_it(
    tmp_path, monkeypatch, code
):
    def refuse(fd, operation):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(fcntl, "flock", refuse)
    if code == errno.EBADF:
        assert OsFileSystem().lock_dir(str(tmp_path)) is None
    else:
        with pytest.raises(OSError, match=str(tmp_path)):
            OsFileSystem().lock_dir(str(tmp_path))


def test_a_log_opens_again_on_a_file_system_without_locks(tmp_path, monkeypatch):
    def refuse(fd, operation):
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    monkeypatch.setattr(fcntl, "flock", refuse)
    monkeypatch.setattr("zkpy.storage.fs._direct", lambda fd: os.O_NOCTTY)
    file = OsFileSystem().open(str(tmp_path / "log"), create=True)
    file.await_durable()
    assert file.open_durable() is None
    file.close()


@pytest.mark.skipif(not hasattr(os, "RWF_NOWAIT"), reason="this Python cannot ask the kernel")
@pytest.mark.parametrize(
    ("code", "dropped"), [(errno.EAGAIN, True), (errno.EOPNOTSUPP, False), (0, False)]
)
def test_a_file_left_the_cache_only_if_the_kernel_says_so(tmp_path, monkeypatch, code, dropped):
    def read(fd, buffers, offset, flags):
        if code:
            raise OSError(code, os.strerror(code))
        return 1

    monkeypatch.setattr(os, "preadv", read)
    file = OsFileSystem().open(str(tmp_path / "f"), create=True)
    file.write(0, (b"abc",))
    assert file.forget() is dropped
    assert file.read(0, 9) == b"abc"


@pytest.mark.parametrize("code", [0, errno.ENOTTY, errno.EIO])
def test_on_macos_a_sync_reaches_the_disk(tmp_path, monkeypatch, code):
    """fsync leaves the data in the drive's cache there."""
    synced = []

    def full_sync(fd, command):
        synced.append(command)
        if code:
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(zkpy.storage.fs, "_FULL_SYNC", 51)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append("fsync"))
    if code == errno.EIO:
        with pytest.raises(OSError, match=os_messages.EIO):
            zkpy.storage.fs._sync_fully(3)
    else:
        zkpy.storage.fs._sync_fully(3)
    assert synced == [51, "fsync"] if code == errno.ENOTTY else [51]


def test_reserved_space_is_written_in_place_on_btrfs(tmp_path, monkeypatch):
    """Otherwise each write needs new room, and a full disk stops the log."""
    calls = []

    def control(fd, request, flags):
        calls.append(bytes(flags))
        if isinstance(flags, bytearray):
            flags[0] = 0x10

    monkeypatch.setattr(fcntl, "ioctl", control)
    file = OsFileSystem().open(str(tmp_path / "f"), create=True)
    file.preallocate(100)
    file.preallocate(200)
    assert [int.from_bytes(flags, sys.byteorder) for flags in calls] == [0, 0x800010]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root makes files for others")
def test_what_root_makes_belongs_to_the_owner_of_the_directory(tmp_path):
    fs = OsFileSystem()
    os.chown(tmp_path, 7, 8)
    make_dirs(fs, f"{tmp_path}/a/b")
    write_new(fs, f"{tmp_path}/a/b/f", (b"x",))
    fs.lock(f"{tmp_path}/lock").close()
    for name in ("a", "a/b", "a/b/f", "lock"):
        found = (tmp_path / name).stat()
        assert (found.st_uid, found.st_gid) == (7, 8), name


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files away")
@pytest.mark.parametrize("link", [os.symlink, os.link])
def test_the_owner_of_a_directory_gets_no_other_files_of_root(tmp_path, link):
    """The account of the server may have put a link there, and wait for root's next command."""
    secret, directory = tmp_path / "secret", tmp_path / "data"
    secret.touch()
    directory.mkdir()
    os.chown(directory, 7, 8)
    link(secret, directory / "lock")
    with suppress(OSError):
        OsFileSystem().lock(f"{directory}/lock").close()
    assert secret.stat().st_uid == 0


def test_entropy_differs(place):
    fs, _ = place
    assert len({fs.entropy(8) for _ in range(20)}) == 20


def test_files_and_directories_are_made_replaced_and_removed(place):
    fs, base = place
    make_dirs(fs, base + "/a/b/c")
    write_new(fs, base + "/a/b/f", (b"one",))
    fs.open(base + "/a/b/f.tmp", create=True).close()
    write_new(fs, base + "/a/b/f", (b"two",))
    assert fs.listdir(base + "/a/b") == ["c", "f"]
    assert read_whole(fs, base + "/a/b/f") == b"two"
    remove_tree(fs, base + "/a")
    assert fs.listdir(base) == []


@pytest.mark.parametrize(
    ("path", "above"),
    [("/a/b", "/a"), ("/a", "/"), ("a/b/", "a"), ("a", "."), ("/", "/")],
)
def test_parent(path, above):
    assert parent(path) == above


def test_a_short_write_is_completed(tmp_path, monkeypatch):
    whole = os.pwritev

    def write_half(fd, parts, offset):
        data = b"".join(parts)
        return whole(fd, (data[: len(data) // 2],), offset)

    monkeypatch.setattr(os, "pwritev", write_half)
    file = OsFileSystem().open(str(tmp_path / "f"), create=True)
    file.write(3, (b"abc", b"defgh"))
    assert file.read(0, 20) == b"\0\0\0abcdefgh"


@pytest.mark.parametrize("code", [errno.EOPNOTSUPP, errno.ENOSPC])
def test_preallocation_needs_space_but_no_support(tmp_path, monkeypatch, code):
    def refuse(fd, offset, size):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr("zkpy.storage.fs._allocate", refuse)
    file = OsFileSystem().open(str(tmp_path / "f"), create=True)
    if code == errno.ENOSPC:
        with pytest.raises(OSError, match=os_messages.ENOSPC) as caught:
            file.preallocate(100)
        assert caught.value.filename == str(tmp_path / "f")
    else:
        file.preallocate(100)
        assert file.read(0, 200) == bytes(100)


CHANGES = {
    "open": lambda fs: fs.open("data/file"),
    "create": lambda fs: fs.open("data/new", create=True),
    "mkdir": lambda fs: fs.mkdir("data/new"),
    "rename": lambda fs: fs.rename("data/file", "data/new"),
    "unlink": lambda fs: fs.unlink("data/file"),
    "rmdir": lambda fs: fs.rmdir("data/folder"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_directory_that_replaces_a_locked_one_stays_unchanged(change, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fs = OsFileSystem()
    fs.mkdir("data")
    lock = fs.lock_dir("data")
    os.rename("data", "data.bak")
    os.makedirs("data/folder")
    (tmp_path / "data/file").touch()
    with pytest.raises(OSError, match="was replaced"):
        CHANGES[change](fs)
    assert fs.listdir("data") == ["file", "folder"]
    lock.close()
    fs.unlink("data/file")
