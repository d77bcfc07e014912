"""The bytes of a message that is still arriving end a silence, and confirm nothing."""

import pytest

from tests.zab.leaders import serving
from tests.zab.learners import OLD, following, promised
from tests.zab.scripted import OPTIONS, Driver, member
from tests.zab.test_doubts import doubter, follower
from zkpy.wire.peer import Ping, Terms


def trickle(driver, sid, duration_ms, step_ms=100):
    """Bytes arrive from that member.  Returns the messages that are sent meanwhile."""
    sent = []
    for _ in range(duration_ms // step_ms):
        driver.pass_time(step_ms)
        driver.zab.hear_bytes(sid, driver.now)
        sent += driver.sent()
    return sent


@pytest.mark.parametrize("make", [serving, following])
@pytest.mark.parametrize(("sid", "stays"), [(2, True), (3, False)])
def test_only_the_bytes_of_its_partner_keep_a_member_in_its_role(make, sid, stays):
    driver = make()
    driver.zab.link_up(3, driver.now)
    trickle(driver, sid, 2 * OPTIONS.sync_ms, step_ms=1000)
    assert driver.zab.serving == stays and driver.zab.confirmed == 0


@pytest.mark.parametrize(
    ("failover_ms", "interval_ms"), [(0, OPTIONS.beat_ms), (1200, 200), (9000, OPTIONS.beat_ms)]
)
def test_a_learner_repeats_its_last_answer_as_often_as_it_would_be_pinged(failover_ms, interval_ms):
    driver = follower(Terms(failover_ms, keeps_clients=True, is_cut_off=False))
    driver.tell(2, Ping(7))
    assert trickle(driver, 2, 3 * interval_ms) == [Ping(7)] * 3


def test_bytes_end_a_doubt_at_once():
    voter = doubter()
    assert voter.is_paused()
    voter.zab.hear_bytes(2, voter.now)
    assert not voter.is_paused()


def test_bytes_do_not_prolong_the_discovery():
    driver = promised(Driver(member(2), OLD))
    assert trickle(driver, 2, OPTIONS.sync_ms + 100) == []
    assert driver.zab.leader is None
