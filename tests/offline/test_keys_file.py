"""Keys in an export and back."""

import pytest

from zkpy.base.errors import CorruptionError
from zkpy.offline import keys_file
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import ETCD, Keyspaces
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest
from zkpy.wire.txn import TxnHeader


@pytest.fixture
def keys():
    keys, header = Keyspaces(), TxnHeader(0, 0, 0, 0, 0, 0)
    keys.apply(header, keyspaces.write(ETCD, LeaseGrantRequest(ID=7, TTL=60)))
    for number in range(5):
        request = PutRequest(key=b"%d" % number, value=b"v", lease=7)
        keys.apply(header, keyspaces.write(ETCD, request))
    return keys


def test_keys_are_read_back(keys, tmp_path):
    assert keys_file.read(str(tmp_path)) == {}
    (tmp_path / keys_file.NAME).write_bytes(b"".join(keys_file.pack(keys.spaces)))
    found = keys_file.read(str(tmp_path))
    assert found[ETCD].digest == keys.spaces[ETCD].digest


def test_damage_is_noticed(keys, tmp_path):
    path, data = tmp_path / keys_file.NAME, b"".join(keys_file.pack(keys.spaces))
    for wrong in (b"", data[:-1], data[:40], data[:-20], b"x" + data, data.replace(b"v", b"w", 1)):
        path.write_bytes(wrong)
        with pytest.raises(CorruptionError, match="is damaged"):
            keys_file.read(str(tmp_path))
