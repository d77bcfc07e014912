"""A client is let in at another member only when the log has the move."""

import pytest

from tests.replica.sessions.members import ANN, RESUMED, Leader


@pytest.fixture
def leader():
    """Ann has left member 2, and asks member 3."""
    leader = Leader(keeps_clients=True)
    leader.open_session(server=2)
    leader.resume_at(3)
    return leader


def test_a_move_is_answered_when_its_record_is_committed(leader):
    leader.run_pass()
    assert leader.take_sent() == {}
    assert leader.commit() == 1
    assert leader.take_sent() == {3: [RESUMED]}


def test_the_moves_of_one_session_are_recorded_and_answered_in_turn(leader):
    leader.resume_at(2)
    for server in (3, 2):
        assert leader.commit() == 1
        assert leader.take_sent() == {server: [RESUMED]}
    assert leader.tracker.expiry.owner_of(ANN) == 2


@pytest.mark.parametrize(("lost", "sent"), [(3, {}), (2, {3: [RESUMED]})])
def test_the_answer_to_a_move_is_not_sent_on_a_later_link(leader, lost, sent):
    leader.backend.on_member_lost(lost)
    leader.commit()
    assert leader.take_sent() == sent


def test_a_leader_that_hands_over_neither_records_nor_answers_a_move(leader):
    last = leader.zab.log.last
    leader.zab.hand_over(None, "an operator has asked", 1000)
    assert leader.take_sent() == {}
    assert leader.zab.log.last == last


def test_a_move_needs_no_record_if_members_keep_no_clients():
    leader = Leader(keeps_clients=False)
    leader.open_session(server=2)
    leader.resume_at(3)
    assert leader.take_sent() == {3: [RESUMED]}
    assert leader.commit() == 0
