"""Sessions on a link with a member that knows no session leases."""

import pytest

from tests.replica.sessions.members import ANN, BOB, Leader, Learner
from zkpy.replica.readers.relay import open_relay
from zkpy.replica.sessions.old_members import LEASES_VERSION, OldLeader
from zkpy.wire.forwarding import unpack_sessions
from zkpy.wire.peer import Ping

# --- an old learner


@pytest.fixture
def leader():
    """Ann was last heard at time 0.  A report from 8000 on shows that she is silent."""
    leader = Leader(versions={2: LEASES_VERSION - 1})
    leader.open_session(server=2)
    return leader


REPORTS = {
    # The rounds with their times, the round that is answered at 10,000, and the timeout's start.
    "a recent report": ([(1, 0), (2, 9000)], 2, 0),
    "a delayed report": ([(1, 0), (2, 1000)], 2, 10_000),
    "the answer to an earlier round": ([(1, 0), (2, 9000)], 1, 10_000),
    "a learner that lags by a round": ([(1, 0), (2, 9000), (3, 9500)], 2, 0),
    "a round whose ping is repeated": ([(1, 0), (1, 9000)], 1, 10_000),
    "a round that may be older than the link": ([(4, 9000)], 4, 10_000),
}


@pytest.mark.parametrize("is_link_lost", [False, True])
@pytest.mark.parametrize(("rounds", "answered", "heard_ms"), REPORTS.values(), ids=REPORTS)
def test_a_lease_counts_until_a_report_shows_a_silent_client(
    leader, rounds, answered, heard_ms, is_link_lost
):
    for number, now in rounds:
        leader.tracker.begin_round(number, now)
    leader.backend.now = 10_000
    leader.backend.on_ping(2, Ping(answered))
    if is_link_lost:
        leader.backend.on_member_lost(2)
    leader.assert_timeout_runs_from(heard_ms)


def test_the_loss_of_the_link_does_not_revive_an_expired_session(leader):
    leader.assert_timeout_runs_from(0)
    leader.backend.on_member_lost(2)
    assert not leader.tracker.is_alive(ANN)


# --- an old leader


@pytest.fixture
def learner():
    return Learner(OldLeader)


def report(learner, now):
    assert learner.run_pass(now) == [], "an old leader could not decode a release"
    return unpack_sessions(learner.leases.take_touched_sessions(now))


@pytest.mark.parametrize("has_readers", [False, True])
def test_a_message_right_behind_a_report_is_in_the_next_one(learner, world, has_readers):
    if has_readers:
        learner.links.reader_links = open_relay(world.replica)
    link = learner.connect()
    report(learner, 1000)
    link.heard_ms = 1000
    assert report(learner, 2000) == [ANN]
    assert report(learner, 3000) == []


def test_a_closed_connection_is_reported_only_if_its_client_was_heard(learner):
    heard, silent = learner.connect(ANN), learner.connect(BOB)
    report(learner, 5000)
    heard.heard_ms = 5500
    learner.links.close(heard)
    learner.links.close(silent)
    assert report(learner, 6000) == [ANN]


def test_a_client_is_reported_after_a_pause_because_its_messages_are_unread(learner):
    learner.connect()
    report(learner, 1000)
    learner.leases.on_pause(5000)
    assert report(learner, 6000) == [ANN]
