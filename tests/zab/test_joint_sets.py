"""While one set of voters replaces another, each decision needs a quorum of both."""

import pytest

from tests.zab import leaders
from tests.zab.leaders import FIRST, gave_up, of_kind
from tests.zab.scripted import VOTERS, Driver, log_with, member
from zkpy.wire.peer import Ack, AckEpoch, Trunc
from zkpy.zab.quorum import VoterSet

OLD, NEW, OBSERVER, REMOVED = 2, 5, 4, 9
"""With server 1, OLD is a quorum of the old voters only, and NEW of the new ones only."""
JOINT = VOTERS.join(VoterSet.of([1, 5, 6], [7]).members, b"")
LOG = log_with(leaders.LOG, JOINT)


def elected():
    """Server 1 is elected with the joint set in its log, and has chosen its epoch."""
    driver = Driver(member(2), LOG, leaders.LAST)
    driver.zab.decide(1, driver.now)
    leaders.call(driver, OLD)
    leaders.call(driver, NEW)
    driver.save()
    return driver


@pytest.mark.parametrize("sid", [OLD, NEW])
def test_the_longer_log_of_a_voter_deposes_a_new_leader(sid):
    driver = elected()
    leaders.promise(driver, sid, log_with(LOG, None))
    assert gave_up(driver)


@pytest.mark.parametrize("sid", [OBSERVER, REMOVED])
def test_the_longer_log_of_any_other_member_is_cut(sid):
    driver = leaders.leading()
    leaders.call(driver, sid)
    leaders.call(driver, OLD)
    driver.save()
    longer = log_with(leaders.LOG, None)
    marks = leaders.mark_of(longer) + leaders.mark_of(longer[:4])
    driver.tell(sid, AckEpoch(fresh=True, marks=marks, last=longer[-1].zxid))
    leaders.promise(driver, OLD)
    sent = [message for to, message in driver.last.peers if to == sid]
    assert [trunc.zxid for trunc in of_kind(Trunc, sent)] == [leaders.LAST]
    driver.save()
    driver.tell(OLD, Ack(FIRST))
    assert driver.zab.serving
