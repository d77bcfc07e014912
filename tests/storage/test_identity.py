"""The identity record is replaced atomically, and a damaged one does not make a member blank."""

from dataclasses import replace

import pytest

from tests.storage.model import DATA_DIR, IDENTITY, append, open_storage, state_of, write_snapshot
from zkpy.base.effects import DiskBatch, Identity, WriteIdentity
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.simulator.memfs import PowerCut
from zkpy.storage import identity as identities
from zkpy.storage.identity import decode_identity, encode_identity, read_identity, write_identity

OTHER = Identity(b"f" * 16, 255, False, 7, b"", b"proposed, and longer than before", 12)


@pytest.mark.parametrize("identity", [IDENTITY, OTHER])
def test_round_trip(identity):
    assert decode_identity(encode_identity(identity)) == identity


def test_every_damage_is_noticed():
    data = encode_identity(IDENTITY)
    damaged = [data[:end] for end in range(len(data))] + [data + b"\0"]
    damaged += [
        data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1 :]
        for at in range(len(data))
        for bit in range(8)
    ]
    for wrong in damaged:
        with pytest.raises(CorruptionError, match="damaged"):
            decode_identity(wrong)


def test_an_unknown_version_is_not_reported_as_damage(monkeypatch):
    monkeypatch.setattr(identities, "FORMAT_VERSION", 9)
    data = encode_identity(IDENTITY)
    monkeypatch.undo()
    with pytest.raises(StorageError, match="identity format 9") as caught:
        decode_identity(data)
    assert not isinstance(caught.value, CorruptionError)


def test_a_member_without_a_record_is_blank(memory):
    assert read_identity(memory, DATA_DIR) is None


@pytest.mark.parametrize("number", range(1, 8))
def test_a_crash_leaves_the_old_record_or_the_new_one(memory, number):
    write_identity(memory, DATA_DIR, IDENTITY)
    found = set()
    for seed in range(40):
        fs = memory.clone(seed)
        fs.cut_power_at(fs.calls + number)
        try:
            write_identity(fs, DATA_DIR, OTHER)
            done = True
        except PowerCut:
            done = False
        fs.crash()
        left = read_identity(fs, DATA_DIR)
        assert left in ([OTHER] if done else [IDENTITY, OTHER])
        found.add(left == OTHER)
    # Calls: create, write, sync, close, rename, sync of the directory.
    assert found == ({False} if number < 6 else {True, False} if number == 6 else {True})


def test_a_member_with_a_damaged_record_is_suspect(memory):
    storage, _ = open_storage(memory)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    storage.close()
    memory.flip(DATA_DIR + "/identity", 30)
    storage, recovered = open_storage(memory)
    assert recovered.identity is None
    assert recovered.suspect == f"{DATA_DIR}/identity: the identity record is damaged"
    with pytest.raises(StorageError, match="never received"):
        storage.execute(DiskBatch(2, [WriteIdentity(IDENTITY)]))
    assert memory.get(DATA_DIR + "/identity") != encode_identity(IDENTITY)


def test_a_member_with_data_but_no_record_is_suspect(memory):
    storage, _ = open_storage(memory)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    storage.close()
    memory.remove(DATA_DIR + "/identity")
    _, recovered = open_storage(memory)
    assert recovered.suspect == f"{DATA_DIR}/identity is missing, but there is data of generation 1"


@pytest.mark.parametrize("damaged", [False, True])
def test_data_without_a_record_can_be_read_and_used_again(memory, damaged):
    history = make_history(memory)
    if damaged:
        memory.flip(DATA_DIR + "/identity", 30)
    else:
        memory.remove(DATA_DIR + "/identity")
    storage, _ = open_storage(memory)
    before = {name: memory.get(f"{DATA_DIR}/gen-0001/{name}") for name in names(memory)}
    generation, recovered = storage.read_without_identity()
    assert (generation, state_of(recovered).history) == (1, tuple(history))
    assert before == {name: memory.get(f"{DATA_DIR}/gen-0001/{name}") for name in names(memory)}
    known = replace(OTHER, generation=generation)
    storage.execute(DiskBatch(1, [WriteIdentity(known)]))
    append(storage, history)
    memory.crash()
    _, recovered = open_storage(memory)
    assert recovered.identity == known
    assert state_of(recovered).history == tuple(history)


def names(memory):
    return memory.listdir(DATA_DIR + "/gen-0001")


def make_history(memory):
    storage, _ = open_storage(memory)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    history = []
    append(storage, history, 5)
    write_snapshot(storage, history[:3])
    storage.close()
    return history


def test_damaged_data_without_a_record_is_refused(memory):
    make_history(memory)
    memory.remove(DATA_DIR + "/identity")
    memory.flip(f"{DATA_DIR}/gen-0001/log.{0:016x}", 5)
    storage, _ = open_storage(memory)
    with pytest.raises(StorageError, match="header of log.0* is damaged"):
        storage.read_without_identity()


def test_a_wiped_directory_is_blank(memory):
    storage, _ = open_storage(memory)
    storage.execute(DiskBatch(1, [WriteIdentity(replace(IDENTITY, generation=1))]))
    storage.close()
    memory.wipe(DATA_DIR)
    _, recovered = open_storage(memory)
    assert (recovered.identity, recovered.suspect) == (None, None)
