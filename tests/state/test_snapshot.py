"""Snapshots: damage is noticed, chunks are bounded."""

import pytest

from tests.state.anew import chunks_of
from tests.state.driver import Driver
from tests.state.histories import history
from zkpy.base.errors import CorruptionError
from zkpy.state import snapshot
from zkpy.state.apply import ReplicatedState
from zkpy.wire.records import ACL


def a_state():
    state = ReplicatedState.founded()
    for step in history(3, 150):
        state.apply(*step)
    assert state.tree.acls and state.tree.owners and len(state.sessions)
    return state


def test_the_founded_state_has_a_snapshot():
    founded = ReplicatedState.founded()
    loaded = snapshot.load(chunks_of(founded))
    assert dict(loaded.tree.nodes) == dict(founded.tree.nodes)
    assert loaded.digest == founded.digest


def test_writing_a_loaded_snapshot_gives_the_same_bytes():
    chunks = list(chunks_of(a_state(), 10))
    assert list(chunks_of(snapshot.load(chunks), 10)) == chunks


def test_loaded_znodes_share_their_acls():
    driver = Driver()
    for path in ("/a", "/b"):
        driver.create(path, acl=(ACL(1, "ip", "10.0.0.1"),))
    acls = snapshot.load(chunks_of(driver.state, nodes=1)).tree.acls
    assert acls["/a"] is acls["/b"]


def test_a_missing_chunk_is_noticed():
    chunks = list(chunks_of(a_state(), 3))
    assert len(chunks) > 8
    for number in range(len(chunks)):
        with pytest.raises(CorruptionError):
            snapshot.load(chunks[:number] + chunks[number + 1 :])


@pytest.mark.parametrize("chunks", [[], [b""], [b"\0"], [b"zkpy" * 10]])
def test_no_snapshot_at_all(chunks):
    with pytest.raises(CorruptionError):
        snapshot.load(chunks)


def test_cut_or_lengthened_chunks_are_noticed():
    chunks = list(chunks_of(a_state(), 50))
    for number, chunk in enumerate(chunks):
        for damaged in (b"", chunk[:-1], chunk[: len(chunk) // 2], chunk + b"x"):
            with pytest.raises(CorruptionError):
                snapshot.load([*chunks[:number], damaged, *chunks[number + 1 :]])


def test_any_flipped_byte_is_noticed():
    chunks = list(chunks_of(a_state(), 1000))
    for number, chunk in enumerate(chunks):
        for at in range(0, len(chunk), 1 + len(chunk) // 40):
            if number == 0 and 7 <= at < 15:
                continue  # The zxid stands under the checksum of the file alone.
            damaged = chunk[:at] + bytes([chunk[at] ^ 0x40]) + chunk[at + 1 :]
            with pytest.raises(CorruptionError):
                snapshot.load([*chunks[:number], damaged, *chunks[number + 1 :]])


def test_rows_and_bytes_of_a_chunk_are_bounded():
    driver = Driver()
    for number in range(20):
        driver.create(f"/n{number}", bytes(400_000))
    writer = snapshot.SnapshotWriter(driver.state)
    sizes = []
    while (chunk := writer.next_chunk(1000)) is not None:
        sizes.append(len(chunk))
    assert max(sizes) < snapshot.CHUNK_BYTES_MAX + 500_000
    assert len(sizes) > 7
    assert writer.next_chunk(1000) is None
