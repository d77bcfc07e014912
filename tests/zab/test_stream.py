"""What a leader sends a learner that is behind, and how long it keeps entries for it."""

from dataclasses import replace

import pytest

from tests.zab.leaders import (
    FIRST,
    LOG,
    call,
    gave_up,
    join,
    keep_answering,
    leading,
    of_kind,
    promise,
    serving,
    told_up_to_date,
    with_followers,
    write,
)
from tests.zab.scripted import OPTIONS
from zkpy.base.effects import EntryKind
from zkpy.base.flow import START_BYTES
from zkpy.wire.peer import Ack, AckEpoch, Commit, Diff, Ping, Propose, Role, SnapAck, Standing
from zkpy.zab.window import ENTRY_OVERHEAD_BYTES

ENTRY_BYTES = ENTRY_OVERHEAD_BYTES + 1
NARROW = replace(OPTIONS, inflight_bytes_max=2 * ENTRY_BYTES, frame_bytes_max=1)
"""A learner has two frames under way, each with one entry."""
WANTS_SNAP = AckEpoch(True, [], 0)


def zxids_in(messages):
    return [zxid for frame in of_kind(Propose, messages) for zxid, _, _ in frame.entries]


def test_each_ack_makes_room_for_as_many_entries_as_it_covers():
    driver = with_followers(3, options=NARROW)
    zxids = [write(driver, 2) for _ in range(6)]
    assert zxids_in(driver.tell(3, Ack(zxids[0]))) == [zxids[2]]
    assert zxids_in(driver.tell(3, Ack(zxids[2]))) == zxids[3:5]


def test_a_slow_learner_hears_of_no_commit_or_digest_beyond_its_entries():
    driver = with_followers(3, options=NARROW)
    zxids = [driver.zab.propose(EntryKind.TXN, b"x") for _ in range(4)]
    driver.save()
    driver.tell(2, Ack(zxids[1]))
    driver.zab.receive(2, Ack(zxids[3]), driver.now)
    assert driver.sent(3) == []
    (frame,) = driver.tell(3, Ack(zxids[0]))
    assert (frame.committed, frame.digest_zxid) == (zxids[2], 0)
    (frame,) = driver.tell(3, Ack(zxids[1]))
    assert (frame.committed, frame.digest_zxid, frame.digest) == (zxids[3], zxids[3], 5)


def test_a_commit_has_no_digest_of_a_later_entry():
    driver = with_followers(3, options=NARROW)
    zxids = [driver.zab.propose(EntryKind.TXN, b"x") for _ in range(3)]
    driver.save()
    driver.zab.receive(3, Ack(FIRST), driver.now)
    driver.zab.active.progress[2].sent = zxids[2]  # as if it had more room
    driver.zab.receive(2, Ack(zxids[2]), driver.now)
    assert driver.sent(3) == [Commit(zxids[1], 0, 0)]


def test_a_frame_is_made_once_in_a_pass_and_is_up_to_date_in_the_next():
    driver = with_followers(3, 4)
    driver.zab.propose(EntryKind.TXN, b"x")
    first, second, third = driver.sent()
    assert first is second is third
    driver = with_followers(3, options=NARROW)
    zxids = [write(driver, 2) for _ in range(3)]
    assert driver.tell(3, Ack(zxids[0]))[0].committed == zxids[2]


def test_a_new_learner_is_sent_the_entries_that_wait_for_a_batch():
    driver = serving(options=replace(OPTIONS, batch_ms=4))
    write(driver)
    waiting = driver.zab.propose(EntryKind.TXN, b"waits")
    assert zxids_in(join(driver, 3))[-1] == waiting


def test_no_learner_is_synchronised_before_a_quorum_has_promised():
    driver = leading()
    for sid in (2, 4):
        call(driver, sid)
    driver.save()
    assert promise(driver, 4) == []
    assert of_kind(Diff, promise(driver, 2))


def test_a_learner_is_up_to_date_only_when_the_leader_is_established():
    driver = leading()
    join(driver, 2)
    driver.sent()
    assert not told_up_to_date(driver.tell(2, Ack(FIRST)))
    assert told_up_to_date(driver.save(2))


def test_a_learner_that_waits_for_its_synchronisation_is_not_up_to_date():
    driver = leading()
    call(driver, 3)
    join(driver, 2)
    driver.save()
    driver.zab.receive(2, Ack(FIRST), driver.now)
    assert not told_up_to_date(driver.sent(3))
    assert driver.zab.learners == [2] and not driver.zab.send(3, b"too early")


@pytest.mark.parametrize("chunks", [0, 3])
def test_an_ack_of_unsent_chunks_or_a_lower_one_ends_the_link(chunks):
    driver = serving()
    call(driver, 3)
    driver.tell(3, WANTS_SNAP)
    for _ in range(2):
        driver.zab.snapshot_chunk(3, b"chunk")
    driver.tell(3, SnapAck(1, 0), SnapAck(chunks, 0))
    assert driver.closed == [3]


def test_a_snapshot_has_no_room_before_it_has_begun_and_ends_with_its_link():
    driver = serving()
    call(driver, 3)
    driver.zab.receive(3, WANTS_SNAP, driver.now)
    assert driver.zab.snapshot_room(3) is None
    driver.zab.link_down(3, driver.now)
    assert driver.sent(3) == [] and driver.snapshots == []


def test_entries_behind_a_snapshot_are_released_by_its_acks():
    driver = serving(options=NARROW)
    call(driver, 3)
    driver.tell(3, WANTS_SNAP)
    zxids = [write(driver, 2) for _ in range(3)]
    driver.zab.snapshot_end(3, 99)
    assert zxids_in(driver.sent(3)) == zxids[:2]
    assert zxids_in(driver.tell(3, SnapAck(0, zxids[0]))) == zxids[2:]


@pytest.mark.parametrize("acked_at", [1_100, OPTIONS.init_ms - 900])
def test_a_snapshot_under_way_extends_the_wait_for_a_quorum_and_never_shortens_it(acked_at):
    driver = leading()
    call(driver, 2)
    driver.save()
    driver.tell(2, WANTS_SNAP)
    keep_answering(driver, acked_at, 2)
    driver.tell(2, SnapAck(0, 0))
    keep_answering(driver, max(OPTIONS.init_ms - acked_at, OPTIONS.sync_ms) - 50, 2)
    assert driver.zab.role is Role.LEADING
    driver.pass_time(50)
    assert gave_up(driver) and driver.zab.why_looking == "no quorum within initLimit"


def test_a_long_diff_extends_the_wait_for_a_quorum():
    driver = leading()
    join(driver, 2, LOG[:2])
    for entry in LOG[2:]:
        keep_answering(driver, OPTIONS.sync_ms - 100, 2)
        driver.tell(2, Ack(entry.zxid))
    assert driver.now > 2 * OPTIONS.init_ms and driver.zab.role is Role.LEADING


SMALL = replace(NARROW, window_bytes_max=20 * ENTRY_BYTES)


def test_a_learner_that_has_caught_up_after_a_snapshot_gets_no_more_patience():
    driver = serving(options=SMALL)
    call(driver, 3)
    driver.tell(3, WANTS_SNAP)
    driver.zab.snapshot_end(3, 99)
    driver.sent()
    for _ in range(80):
        write(driver, 2)
    assert driver.closed == [3]


def test_a_learner_that_has_not_caught_up_after_a_diff_gets_no_more_patience():
    driver = serving(options=SMALL)
    for _ in range(5):
        write(driver, 2)
    join(driver, 3)
    for _ in range(80):
        write(driver, 2)
    assert driver.closed == [3]


def test_entries_are_kept_for_the_hindmost_of_two_slow_learners():
    driver = with_followers(3, 4, options=SMALL)
    zxids = [write(driver, 2) for _ in range(10)]
    driver.tell(4, Ack(zxids[1]))
    for _ in range(20):
        write(driver, 2)
    assert driver.closed == [] and zxids_in(driver.tell(3, Ack(zxids[1]))) == zxids[2:4]


def test_a_learner_that_has_only_called_keeps_no_entries_in_memory():
    driver = serving(options=SMALL)
    call(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    for _ in range(30):
        write(driver, 2)
    assert driver.zab.log.base > LOG[-1].zxid


def test_a_learner_is_up_to_date_only_when_it_was_sent_all_committed_entries():
    driver = serving(options=NARROW)
    join(driver, 3)
    zxids = [write(driver, 2) for _ in range(2)]
    assert not told_up_to_date(driver.tell(3, Ack(FIRST)))
    assert told_up_to_date(driver.tell(3, Ack(zxids[0])))


def test_a_leader_knows_how_much_of_a_snapshot_has_arrived():
    driver = serving()
    zab = driver.zab
    assert zab.snapshot_delivered(2) is None and zab.snapshot_delivered(3) is None
    call(driver, 3)
    driver.tell(3, WANTS_SNAP)
    zab.snapshot_chunk(3, bytes(10))
    zab.snapshot_chunk(3, bytes(20))
    zab.snapshot_end(3, 99)
    driver.tell(3, SnapAck(1, 0))
    assert zab.snapshot_delivered(3) == 10
    driver.tell(3, Ack(FIRST))
    assert zab.snapshot_delivered(3) == 30


# --- a full link

LARGE = bytes(2 * START_BYTES)


def test_a_small_entry_follows_one_that_fills_the_link():
    driver = serving()
    write(driver, data=LARGE)
    small = driver.zab.propose(EntryKind.TXN, b"x")
    assert zxids_in(driver.sent(2)) == [small]


def test_a_full_link_gets_one_ping_whose_answer_makes_room():
    driver = serving()
    write(driver, data=LARGE)
    for _ in range(2):
        driver.zab.propose(EntryKind.TXN, 2 * LARGE)
    (ping,) = driver.sent(2)
    assert driver.tell(2, Ping(ping.round - 1)) == []
    assert len(zxids_in(driver.tell(2, ping))) == 1
    assert driver.sent(2) == [Ping(ping.round + 1)]


def test_a_learner_without_room_in_its_memory_gets_no_ping():
    driver = serving(options=NARROW)
    for _ in range(3):
        driver.zab.propose(EntryKind.TXN, b"x")
    assert of_kind(Ping, driver.sent(2)) == []
