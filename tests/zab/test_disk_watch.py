"""A disk that is much slower than the others': its member says so, and a leader hands over."""

from collections import deque

import pytest

from tests.zab.leaders import FIRST, gave_up, join, keep_answering, serving
from tests.zab.learners import NEW, following, propose
from tests.zab.scripted import OPTIONS
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, Ping
from zkpy.zab.disk_watch import LATE_MS, REMIND_MS, DiskWatch
from zkpy.zab.hand_over import SLOW_MS_MAX
from zkpy.zab.window import Window

STEP_MS = 250
SYNC_MS = 3 * LATE_MS
"""How long the leader's disk takes for each batch."""


def lead(others_ms, duration_ms):
    """A leader, whose followers acknowledge after `others_ms`; and what it has warned of."""
    driver = serving()
    join(driver, 3)
    driver.save()
    driver.tell(3, Ack(FIRST))
    driver.save()
    warnings = []
    acks = deque()
    saved_at, end = 0, driver.now + duration_ms
    while driver.now < end and not gave_up(driver):
        zxid = driver.zab.propose(EntryKind.TXN, b"")
        driver.zab.time_proposals(driver.now)
        acks.append((driver.now + others_ms, zxid))
        pings = [message for message in driver.sent(2) if isinstance(message, Ping)]
        warnings += filter(None, [driver.zab.member.disk_watch.take_warning()])
        acked = [acks.popleft()[1] for due, _ in list(acks) if due <= driver.now]
        for sid in (2, 3):
            driver.tell(sid, *pings, *map(Ack, acked[-1:]))
        if driver.batch is not None and saved_at <= driver.now:
            number, driver.batch = driver.batch.number, None
            driver.zab.saved(number, driver.now)
            saved_at = driver.now + SYNC_MS
        driver.pass_time(STEP_MS)
    return driver, warnings


def test_a_leader_whose_disk_is_slow_serves_and_says_so_once_a_minute():
    driver, warnings = lead(0, SLOW_MS_MAX // 2)
    assert driver.zab.serving and driver.zab.member.disk_watch.is_slow
    assert driver.zab.log.committed > driver.zab.log.saved
    assert len(warnings) == 1 and "slower than those of the others" in warnings[0]


def test_a_leader_whose_disk_stays_slow_hands_over_to_a_quicker_one():
    driver, _ = lead(0, SLOW_MS_MAX + 4 * SYNC_MS)
    assert gave_up(driver)
    assert driver.zab.why_looking == ("this server's disk is much slower than that of server 2")
    assert not driver.zab.member.may_lead, "the others have time to take over"


def test_where_all_disks_are_slow_no_leader_hands_over():
    driver, _ = lead(SYNC_MS, 2 * SLOW_MS_MAX)
    assert driver.zab.serving


def test_a_disk_that_keeps_up_again_is_forgiven():
    driver, _ = lead(0, SLOW_MS_MAX // 2)
    driver.save()
    driver.zab.member.watch_disk(driver.now + REMIND_MS)
    assert not driver.zab.member.disk_watch.is_slow


# --- the watch alone


def owing(sync_ms=SYNC_MS):
    """A watch that has seen, at time 0, a batch and a committed entry that the disk lacks."""
    watch, window = DiskWatch(sync_ms), Window()
    window.append(FIRST, 0, b"")
    window.committed = FIRST
    watch.check(1, window, 0)
    return watch, window


def test_a_disk_is_slow_after_a_second_and_hangs_after_sync_limit():
    watch, window = owing()
    seen = []
    for now in (LATE_MS - 1, LATE_MS, SYNC_MS, SYNC_MS + 1):
        watch.check(1, window, now)
        seen.append((watch.is_slow, watch.hangs))
    assert seen == [(False, False), (True, False), (True, False), (True, True)]


def test_a_disk_that_has_written_what_it_owed_is_not_late():
    watch, window = owing()
    window.record_saved(FIRST, window.size)
    watch.check(0, window, 10 * SYNC_MS)
    assert not watch.is_slow and watch.take_warning() is None


def test_the_warning_names_the_delay_and_is_repeated_after_a_minute():
    watch, window = owing()
    watch.check(1, window, 5, stood_still=True)
    told = []
    for now in (LATE_MS + 4, LATE_MS + 5, REMIND_MS + LATE_MS + 4, REMIND_MS + LATE_MS + 5):
        watch.check(1, window, now)
        told.append(watch.take_warning())
    assert told[0] is told[2] is None and f": {LATE_MS} ms" in told[1] and told[3]


@pytest.mark.parametrize("sync_ms", [LATE_MS // 2, SYNC_MS])
def test_delays_are_one_series_while_they_follow_each_other_closely(sync_ms):
    watch, window = owing(sync_ms)
    gap_ms = max(sync_ms, LATE_MS)
    for now in (LATE_MS, LATE_MS + gap_ms):
        watch.check(1, window, now)
    assert (watch.was_slow_for(now + sync_ms), watch.was_slow_for(now + sync_ms + 1)) == (gap_ms, 0)
    watch.check(1, window, now + gap_ms + 1)
    assert watch.was_slow_for(now + gap_ms + 1) == 0


@pytest.mark.parametrize("stands_still", [False, True])
def test_a_follower_does_not_blame_its_disk_for_a_standstill(stands_still):
    driver = following()
    driver.tell(2, propose(NEW[5:], committed=NEW[5].zxid))
    driver.tell(2, Ping(1))
    driver.now += OPTIONS.sync_ms + 1
    if stands_still:
        driver.zab.stood_still(driver.now)
    driver.tell(2, Ping(2))
    assert driver.zab.status(driver.now).has_slow_disk != stands_still
    assert driver.zab.member.may_lead == stands_still


def test_the_disk_of_an_idle_member_does_not_hang():
    driver = serving()
    keep_answering(driver, 2 * OPTIONS.sync_ms, 2, step=1000)
    assert driver.zab.member.may_lead
