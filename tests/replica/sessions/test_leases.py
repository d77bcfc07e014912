"""When a learner releases its session leases, and gives up silent connections."""

import pytest

from tests.replica.sessions.members import ANN, LINK, TICK_MS, TIMEOUT_MS, Learner
from zkpy.replica.sessions.leases import FIRST_GRANT, MUTED_AT_ONCE, MUTED_TICKS, RELEASE
from zkpy.wire.forwarding import Released

LATE_MS = TIMEOUT_MS + 100


@pytest.fixture
def learner():
    return Learner()


@pytest.fixture
def muted(learner):
    """Ann's connection, which was silent for too long and is still open."""
    link = learner.connect()
    assert learner.run_pass(LATE_MS) == [Released(RELEASE.pack(ANN, FIRST_GRANT, LATE_MS))]
    assert learner.links.take_closes() == []
    return link


def test_a_learner_without_clients_sends_nothing_and_needs_no_timer(learner):
    learner.leases.keep([])
    assert learner.run_pass(0) == []
    assert learner.leases.deadline() is None


def test_a_new_connection_causes_no_message_and_no_work_for_later_passes(learner):
    learner.connect()
    assert learner.run_pass(0) == []
    assert learner.leases._changed == []


def test_the_search_for_silent_clients_is_due_twice_in_a_tick(learner):
    learner.connect()
    for now, due in ((100, 500), (400, 500), (500, 1000)):
        learner.run_pass(now)
        assert learner.leases.deadline() == due


def test_the_shortest_tick_causes_no_busy_loop():
    learner = Learner(tick_ms=1)
    learner.connect()
    learner.run_pass(10)
    assert learner.leases.deadline() > 10


def test_a_session_that_is_resumed_before_its_creation_is_released_with_the_later_grant(learner):
    """The leader would ignore the release of the first grant, and never expire the session."""
    link = learner.connect(grant=LINK)
    learner.leases.on_created(ANN, TIMEOUT_MS, 0)
    learner.links.close(link)
    assert learner.run_pass(300) == [Released(RELEASE.pack(ANN, LINK, 300))]


def test_a_revoked_lease_ends_with_its_connection_and_is_not_released(learner):
    link = learner.connect()
    learner.leases.on_revoked(ANN)
    assert learner.links.take_closes() == [link.id]
    assert learner.run_pass(0) == []
    assert learner.leases.deadline() is None


def test_no_pause_of_the_learner_counts_as_silence(learner):
    link = learner.connect()
    learner.leases.on_pause(60_000)
    learner.leases.on_pause(20_000)
    learner.run_pass(80_000 + TIMEOUT_MS - TICK_MS)
    assert not link.closed
    learner.run_pass(80_000 + LATE_MS)
    assert link.closed


def test_a_muted_connection_is_closed_with_its_session(learner, muted):
    learner.leases.forget(ANN)
    assert learner.links.take_closes() == [muted.id]


def test_a_muted_connection_is_closed_when_the_role_ends(learner, muted):
    learner.leases.end()
    assert learner.links.take_closes() == [muted.id]


def test_a_muted_connection_is_closed_by_the_timer_if_its_session_lives_on(learner, muted):
    assert learner.leases.deadline() is not None
    learner.run_pass(LATE_MS + (MUTED_TICKS + 1) * TICK_MS)
    assert learner.links.take_closes() == [muted.id]
    assert learner.leases.deadline() is None


def test_a_muted_connection_is_closed_when_the_next_one_of_its_session_is_muted(learner):
    first = learner.connect(timeout_ms=TICK_MS // 2)
    learner.run_pass(TICK_MS)
    learner.connect(now=TICK_MS, timeout_ms=TICK_MS // 2)
    learner.run_pass(2 * TICK_MS)
    assert learner.links.take_closes() == [first.id]


def test_many_silent_connections_are_muted_in_passes_that_follow_at_once(learner):
    for session in range(1, 2 * MUTED_AT_ONCE + 1):
        learner.connect(session)
    for left in (MUTED_AT_ONCE, 0):
        assert learner.leases.deadline() <= LATE_MS
        learner.run_pass(LATE_MS)
        assert len(learner.links) == left
    assert learner.leases.deadline() > LATE_MS
