"""How the leader opens, resumes, expires and forgets a session."""

import pytest

from tests.replica.lone_leader import CLOSE
from tests.replica.sessions.members import ANN, PASSWORD, REFUSED, TIMEOUT_MS, Leader
from zkpy.replica.sessions.expiry_queue import INHERITED_AT_ONCE
from zkpy.replica.sessions.leases import FIRST_GRANT, RELEASE
from zkpy.wire.forwarding import Released, Revoked
from zkpy.wire.peer import Ping


@pytest.fixture
def leader():
    """Ann has opened her session at member 2."""
    leader = Leader()
    leader.open_session()
    return leader


@pytest.mark.parametrize("committed_ms", [5000, 2 * TIMEOUT_MS])
def test_the_timeout_of_a_new_session_runs_from_its_commit(committed_ms):
    leader = Leader()
    leader.propose_session()
    leader.tracker.take_expired(committed_ms)
    leader.backend.now = committed_ms
    leader.commit()
    leader.assert_timeout_runs_from(committed_ms)


def test_the_leader_grants_itself_no_lease():
    leader = Leader()
    leader.open_session(server=1)
    assert ANN not in leader.tracker.leases_of(1, 0)


@pytest.mark.parametrize("server", [2, 3])
def test_a_session_outlives_the_last_ping_of_each_member_with_a_lease(leader, server):
    leader.resume_at(3)
    leader.backend.now = 5000
    leader.backend.on_ping(server, Ping(1))
    leader.assert_timeout_runs_from(5000)


@pytest.mark.parametrize(("silent_ms", "heard_ms"), [(3000, 5000), (-60_000, 8000)])
def test_a_release_says_when_in_the_past_the_client_was_heard(leader, silent_ms, heard_ms):
    leader.backend.now = 8000
    leader.backend.receive(2, Released(RELEASE.pack(ANN, FIRST_GRANT, silent_ms)))
    leader.assert_timeout_runs_from(heard_ms)


def test_a_session_is_neither_resumed_nor_kept_once_its_close_is_proposed(leader):
    leader.submit(CLOSE)
    leader.resume_at(3)
    leader.keep_at(2)
    assert leader.take_sent() == {3: [REFUSED], 2: [Revoked(ANN)]}


def test_a_kept_session_stays_at_the_member_where_its_client_has_resumed_it(leader):
    leader.begin_leadership()
    leader.resume_at(3)
    leader.keep_at(2)
    assert leader.tracker.expiry.owner_of(ANN) == 3


def test_an_unknown_session_is_revoked_while_the_leader_still_inherits_others():
    leader = Leader()
    for number in range(2 * INHERITED_AT_ONCE):
        leader.state.sessions.add(100 + number, TIMEOUT_MS, PASSWORD)
    leader.begin_leadership()
    leader.keep_at(2)
    assert leader.take_sent() == {2: [Revoked(ANN)]}


def test_a_closed_session_leaves_no_memory(leader):
    leader.submit(CLOSE)
    leader.commit()
    assert leader.backend.session_deadlines() == {}
    assert ANN not in leader.tracker.leases_of(2, 0)
    assert leader.backend._pending.opening == {}
    assert leader.backend._pending.closing == {}
