"""What a member tells the monitoring: its counts, its timings, and its lags."""

from dataclasses import astuple

import pytest

from tests.zab import leaders
from tests.zab.learners import NEW, OLD, TARGET, following, linked, promised, propose
from tests.zab.scripted import OPTIONS, Driver, log_with, member
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, Commit, Diff, Ping, UpToDate
from zkpy.zab.counts import Stopwatch


def status(driver):
    return driver.zab.status(driver.now)


def counted(driver):
    return driver.zab.counts.received, driver.zab.counts.commits_received


def test_a_learner_counts_entries_and_commits_since_its_synchronisation():
    driver = promised(Driver(member(2), OLD))
    driver.tell(2, Diff(OLD[3].zxid, OLD[3].chain, TARGET.zxid))
    assert counted(driver) == (0, 0)
    more = log_with(NEW, None, None)
    driver.tell(2, propose(more[4:]))
    assert counted(driver) == (3, 0)
    driver.tell(2, Commit(more[6].zxid, 0, 0))
    driver.zab.link_down(2, driver.now)
    assert counted(driver) == (3, 2), "the counts outlive the role"


@pytest.mark.parametrize(("me", "name"), [(1, "follower_sync"), (4, "observer_sync")])
def test_the_way_back_to_service_is_timed_from_the_loss_of_the_leader(me, name):
    driver = Driver(member(2), OLD, me=me)
    driver.now += 3
    linked(driver)
    driver.now += 5
    driver.zab.link_down(2, driver.now)
    driver.now += 7
    promised(driver).tell(2, Diff(OLD[3].zxid, OLD[3].chain, TARGET.zxid), propose(NEW[4:]))
    driver.now += 11
    driver.tell(2, UpToDate(0), Ping(1))
    timings = status(driver).timings
    totals = {each: getattr(timings, each).total for each in ("follower_sync", "observer_sync")}
    assert totals == {"follower_sync": 0, "observer_sync": 0, name: 11}
    assert (timings.election.total, timings.unavailable.total) == (3 + 7, 3 + 5 + 7 + 11)
    assert (timings.unavailable.count, timings.leader_unavailable.count) == (1, 0)
    driver.zab.reset_counts()
    assert getattr(timings, name).count == timings.election.count == 0
    assert not any(astuple(driver.zab.counts))


def test_a_learner_lags_by_the_committed_entries_that_its_disk_lacks():
    driver = following()
    more = log_with(NEW, None, None)
    driver.tell(2, propose(more[5:], committed=more[6].zxid))
    assert status(driver).lag == 2 and status(driver).is_in_touch
    driver.save()
    assert status(driver).lag == 0 and not status(driver).is_blank
    assert (driver.zab.lags, driver.zab.learners, driver.zab.successors) == ({}, [], [])
    driver.zab.time_proposals(driver.now)


def test_a_leader_lags_by_its_slowest_learner_that_is_up_to_date():
    driver = leaders.with_followers(3)
    leaders.join(driver, 4)
    for _ in range(2):
        leaders.write(driver, 2)
    assert driver.zab.lags == {2: 0, 3: 2} and status(driver).lag == 2
    assert driver.zab.successors == [2, 3] and driver.zab.learners == [2, 3, 4]


def test_a_leader_without_a_quorum_of_links_is_out_of_touch_at_once():
    driver = leaders.serving()
    assert status(driver).is_in_touch
    driver.zab.link_down(2, driver.now)
    assert driver.zab.serving and not status(driver).is_in_touch


def test_a_leader_counts_the_pings_that_a_learner_owes():
    driver = leaders.serving()
    driver.pass_time(3 * OPTIONS.beat_ms)
    driver.tell(2, Ping(1))
    assert (driver.zab.count_unanswered(2), driver.zab.count_unanswered(3)) == (2, 0)


def test_the_entries_of_a_synchronisation_are_not_timed():
    driver = leaders.leading()
    leaders.join(driver, 2)
    driver.zab.time_proposals(driver.now)
    driver.save()
    driver.tell(2, Ack(leaders.FIRST))
    assert status(driver).timings.quorum_ack.summary().count == 0


def test_an_entry_is_timed_from_its_proposal_or_not_at_all():
    driver = leaders.serving()
    zxids = []
    for _ in range(2):
        zxids.append(driver.zab.propose(EntryKind.TXN, b""))
        driver.zab.time_proposals(driver.now)
    driver.save()
    for zxid in zxids:
        driver.tell(2, Ack(zxid))
        driver.zab.time_proposals(driver.now)
    assert status(driver).timings.quorum_ack.summary().count == 1


def test_an_entry_that_has_arrived_already_is_not_timed():
    samples = status(following()).timings.quorum_ack
    watch = Stopwatch(samples)
    watch.start(5, 5, 0)
    watch.arrived(6, 100)
    assert samples.summary().count == 0


def test_the_time_without_service_is_counted_for_the_leader_too():
    driver = leaders.leading()
    driver.now += 7
    leaders.join(driver, 2)
    driver.save()
    driver.tell(2, Ack(leaders.FIRST))
    assert status(driver).timings.leader_unavailable.total == 7


def test_a_return_to_the_same_leader_is_no_change_of_leader_and_ends_the_limit_for_held_clients():
    driver = following()
    driver.zab.link_down(2, driver.now)
    assert driver.zab.keep_until is not None
    promised(driver).tell(2, Diff(TARGET.zxid, TARGET.chain, TARGET.zxid), UpToDate(TARGET.zxid))
    assert driver.zab.serving and driver.zab.keep_until is None
    assert driver.zab.counts.leader_changes == 0
