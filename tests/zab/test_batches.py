"""When a leader's proposals leave, by numbers and the time alone."""

import pytest

from tests.zab.leaders import of_kind, serving
from tests.zab.scripted import OPTIONS
from zkpy.wire.peer import Ping
from zkpy.zab.batches import BUSY_MS, BUSY_PROPOSALS, NEVER, Batches
from zkpy.zab.rounds import FAR_ROUNDS


def test_a_client_that_writes_alone_never_waits():
    batches = Batches(4)
    for now in range(100, 110):
        assert batches.schedule_release(1, committed=True, now=now) == now


def test_a_batch_waits_for_the_commit_of_the_last_one_but_not_for_long():
    batches = Batches(4)
    assert batches.schedule_release(1, committed=True, now=100) == 100
    assert batches.schedule_release(1, committed=False, now=101) == 104
    assert batches.schedule_release(1000, committed=False, now=103) == 104
    assert batches.schedule_release(1000, committed=False, now=104) == 104
    assert batches.schedule_release(1, committed=False, now=104) == 108


def test_a_batch_waits_for_most_clients_of_the_last_one_but_not_for_long():
    batches = Batches(4)
    assert batches.schedule_release(8, committed=True, now=100) == 100
    assert batches.schedule_release(0, committed=True, now=101) == NEVER
    assert batches.schedule_release(5, committed=True, now=102) == 105
    assert batches.schedule_release(6, committed=True, now=103) == 103
    assert batches.schedule_release(1, committed=True, now=104) == 108
    assert batches.schedule_release(1, committed=True, now=108) == 108


def test_a_write_after_a_burst_does_not_wait_for_its_clients():
    batches = Batches(4)
    assert batches.schedule_release(8, committed=True, now=100) == 100
    assert batches.schedule_release(0, committed=True, now=101) == NEVER
    assert batches.schedule_release(1, committed=True, now=200) == 200


def test_two_groups_of_clients_become_one_batch():
    """Otherwise they would take turns for good, with a sync for each."""
    batches = Batches(4)
    assert batches.schedule_release(4, committed=True, now=100) == 100
    assert batches.schedule_release(4, committed=False, now=101) == 104
    assert batches.schedule_release(4, committed=True, now=102) == 106, (
        "those just answered come back"
    )
    assert batches.schedule_release(8, committed=True, now=102) == 102


def test_without_patience_no_proposal_waits():
    batches = Batches(0)
    assert batches.schedule_release(8, committed=True, now=100) == 100
    assert batches.schedule_release(1, committed=False, now=100) == 100
    assert batches.schedule_release(1, committed=True, now=100) == 100


@pytest.mark.parametrize(("per_ms", "waits"), [(1, False), (3, True)])
def test_with_a_far_quorum_proposals_wait_only_while_the_leader_is_busy(per_ms, waits):
    batches = Batches(4)
    batches.is_quorum_far = True
    departures = {
        now: batches.schedule_release(per_ms, committed=False, now=now) for now in range(500)
    }
    assert any(leaves_at > now for now, leaves_at in departures.items()) is waits
    for now in (1000, 1001):
        assert batches.schedule_release(1, committed=False, now=now) == now


def test_the_quorum_is_far_until_it_answers_a_round_within_a_millisecond():
    driver, verdicts = serving(), []
    for delay_ms in [1] * FAR_ROUNDS + [0]:
        driver.pass_time(OPTIONS.beat_ms - driver.now % OPTIONS.beat_ms)
        (ping,) = of_kind(Ping, driver.sent(2))
        driver.pass_time(delay_ms)
        driver.tell(2, ping)
        verdicts.append(driver.zab.active.batches.is_quorum_far)
    assert verdicts == [False] * (FAR_ROUNDS - 1) + [True, False]


@pytest.mark.parametrize(
    ("took_ms", "later_ms", "waits"),
    [(BUSY_MS, BUSY_MS - 1, True), (BUSY_MS, BUSY_MS, False), (BUSY_MS + 1, 0, False)],
)
def test_a_leader_is_busy_for_a_while_after_a_quick_run_of_proposals(took_ms, later_ms, waits):
    batches = Batches(4)
    batches.is_quorum_far = True
    for now in (1000, 1000 + took_ms):
        assert batches.schedule_release(BUSY_PROPOSALS, committed=True, now=now) == now
    now += later_ms
    assert (batches.schedule_release(1, committed=True, now=now) > now) == waits


def test_a_quorum_that_is_always_a_round_behind_is_far():
    driver = serving()
    for _ in range(2 * FAR_ROUNDS):
        driver.pass_time(OPTIONS.beat_ms)
        (ping,) = of_kind(Ping, driver.sent(2))
        driver.tell(2, Ping(ping.round - 1))
    assert driver.zab.active.batches.is_quorum_far
