"""Every kind of backup is read whole, or refused with the reason."""

import gzip
import hashlib
import io
import tarfile

import pytest

from tests.offline.backups.states import NOW_MS, PASSWORD, consul, create, filled, write
from zkpy.base.errors import StorageError
from zkpy.base.steps import finish
from zkpy.etcd.database_file import DatabaseFile
from zkpy.offline.backups import archive
from zkpy.offline.backups.sources import read_backup
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.wire.consul import Verb
from zkpy.wire.etcd import DeleteRangeRequest, PutRequest


def own(state):
    return b"".join(archive.pack(state, NOW_MS))


def for_consul(state):
    data = own(state)
    return b"".join(archive.pack_for_consul([data], len(data), 1))


def for_etcd(state):
    keys = state.keys.get(ETCD)
    file = DatabaseFile()
    finish(file.plan(keys.revision, keys.table.copy(), keys.leases.copy(), {}))
    data = b"".join(iter(file.read, b""))
    return data + hashlib.sha256(data).digest()


def compressed(state):
    return gzip.compress(for_etcd(state))


KINDS = [own, for_consul, for_etcd, compressed]


@pytest.fixture
def read(tmp_path):
    def read(data, **options):
        (tmp_path / "file").write_bytes(data)
        return read_backup(str(tmp_path / "file"), **options)

    return read


@pytest.mark.parametrize("kind", KINDS)
def test_the_keys_and_leases_come_back(read, kind):
    state = filled()
    before, after = state.keys.get(ETCD), read(kind(state)).state.keys.get(ETCD)
    assert after.read(b"", None, 9) == before.read(b"", None, 9)
    assert (after.revision, [*after.leases]) == (before.revision, [*before.leases])


@pytest.mark.parametrize("kind", KINDS)
def test_a_file_that_is_cut_short_is_refused(read, kind):
    data = kind(filled())
    for size in [*range(32, len(data), max(len(data) // 60, 1)), len(data) - 32, len(data) - 1]:
        with pytest.raises(StorageError, match="cut short"):
            read(data[:size])


@pytest.mark.parametrize("kind", [own, for_etcd])
def test_a_changed_byte_is_noticed(read, kind):
    data = kind(filled())
    for at in range(0, len(data), max(len(data) // 90, 1)):
        with pytest.raises(StorageError):
            read(data[:at] + bytes([data[at] ^ 0x40]) + data[at + 1 :])


def test_a_database_without_its_checksum_is_read_on_request(read):
    data = for_etcd(filled())[:-32]
    assert read(data, skip_hash_check=True).state.keys.get(ETCD).table.count == 3
    with pytest.raises(StorageError, match="cut short"):
        read(data[:-4096], skip_hash_check=True)


def test_a_backup_is_of_one_moment_and_has_no_passwords_of_sessions(read):
    state = filled()
    nodes, pieces = dict(state.tree.nodes.items()), archive.pack(state, NOW_MS)
    create(state, "/later")
    data = b"".join(pieces)
    assert dict(read(data).state.tree.nodes.items()) == nodes
    assert PASSWORD not in data


def test_a_backup_has_no_deleted_data_that_clients_cannot_read(read):
    state = filled()
    write(state, ETCD_AUTH, PutRequest(key=b"users/ann", value=b"hash of a password"))
    write(state, ETCD_AUTH, DeleteRangeRequest(key=b"users/ann"))
    consul(state, Verb.SET, key=b"setting", value=b"stored by mistake")
    consul(state, Verb.DELETE, key=b"setting")
    data = own(state)
    assert b"hash of a password" not in data and b"stored by mistake" not in data
    assert read(data).state.keys.count == state.keys.count


def tar_of(name, data, kind=tarfile.REGTYPE, target=""):
    member, out = tarfile.TarInfo(name), io.BytesIO()
    member.size, member.type, member.linkname = len(data), kind, target
    with tarfile.open(fileobj=out, mode="w:gz") as tar:
        tar.addfile(member, io.BytesIO(data))
    return out.getvalue()


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "the file is empty"),
        (b"only the superuser gets a backup\n", "it begins b'only the superuser"),
        (b"ZKSN\0\0\0\2", "snapshot of Apache ZooKeeper"),
        (b"PK\3\4", "zip: unpack it first"),
        (tar_of("state.bin", b"\x81\xa9LastIndex"), "consul kv export"),
        (tar_of("backup", b"x"), "tar: unpack it first"),
    ],
    ids=["empty", "refusal", "zookeeper", "zip", "consul", "tar"],
)
def test_another_file_is_named(read, data, why):
    with pytest.raises(StorageError, match=why):
        read(data)


@pytest.mark.parametrize(
    ("kind", "target"),
    [
        (tarfile.SYMTYPE, "missing"),
        (tarfile.SYMTYPE, "state.bin"),
        (tarfile.LNKTYPE, "missing"),
        (tarfile.DIRTYPE, ""),
        (tarfile.CHRTYPE, ""),
        (tarfile.FIFOTYPE, ""),
    ],
    ids=["dangling link", "link to itself", "hard link", "directory", "device", "pipe"],
)
def test_an_archive_whose_state_is_no_file_is_refused(read, kind, target):
    with pytest.raises(StorageError, match="state.bin in this tar archive is no plain file"):
        read(tar_of("state.bin", b"", kind, target))


def test_an_empty_state_is_not_taken_for_one_of_a_real_consul(read):
    with pytest.raises(StorageError, match="state.bin in this tar archive is empty"):
        read(tar_of("state.bin", b""))


@pytest.mark.parametrize("size", [-tarfile.BLOCKSIZE, 1 << 80])
def test_an_archive_with_an_impossible_size_is_refused(read, size):
    first, second = tarfile.TarInfo("meta.json"), tarfile.TarInfo("state.bin")
    second.size = size
    with pytest.raises(StorageError, match="the archive is cut short or damaged"):
        read(first.tobuf() + second.tobuf(tarfile.GNU_FORMAT) + bytes(1024))
