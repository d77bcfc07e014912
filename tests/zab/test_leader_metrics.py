"""The metrics of a leadership."""

from tests.zab.leaders import FIRST, call, join, leading, serving, write
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, AckEpoch


def test_proposals_and_commits_are_counted_without_the_history_and_the_epoch():
    driver = leading()
    for step in (driver.sent, lambda: join(driver, 2), driver.save):
        step()
        assert (driver.zab.counts.proposed, driver.zab.counts.committed) == (0, 0)
    driver.tell(2, Ack(FIRST))
    write(driver, 2)
    write(driver)
    assert (driver.zab.counts.proposed, driver.zab.counts.committed) == (2, 1)


def test_synchronisations_are_counted_with_those_of_their_kind_under_way():
    driver = serving()
    timings = driver.zab.status(driver.now).timings
    for sid in (3, 5):
        call(driver, sid)
        driver.tell(sid, AckEpoch(True, [], 0))
    join(driver, 4)
    assert (timings.diffs.count, timings.snaps.count) == (2, 2)
    assert (timings.diffs.last, timings.snaps.last) == (1, 2)


def test_an_entry_is_timed_until_the_disk_and_the_quorum_have_it():
    driver = serving()
    join(driver, 3)
    timings = driver.zab.status(driver.now).timings
    for is_own_disk_first in (True, False):
        zxid = driver.zab.propose(EntryKind.TXN, b"x")
        driver.zab.time_proposals(driver.now)
        driver.sent()
        steps = [driver.save, lambda zxid=zxid: driver.tell(2, Ack(zxid))]
        for step in steps if is_own_disk_first else reversed(steps):
            driver.now += 3
            step()
    assert timings.quorum_ack.summary().total == 6 + 6
    assert timings.acks[1].summary().total == 3 + 6
    assert 3 not in timings.acks, "it is not up to date"
