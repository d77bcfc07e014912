"""A disk that is much slower than the others': its member says so, and a leader hands over."""

from collections import deque

from tests.zab.leaders import FIRST, gave_up, join, serving
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, Ping
from zkpy.zab.disk_watch import LATE_MS, TELL_MS
from zkpy.zab.hand_over import SLOW_MS_MAX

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
        warnings += filter(None, [driver.zab.member.disk.take_warning()])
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
    assert driver.zab.serving and driver.zab.member.disk.is_slow
    assert driver.zab.member.window.committed > driver.zab.member.window.saved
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
    driver.zab.member.watch_disk(driver.now + TELL_MS)
    assert not driver.zab.member.disk.is_slow
