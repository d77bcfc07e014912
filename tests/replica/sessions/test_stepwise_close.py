"""What the leader does while it closes a session in steps."""

import pytest

from tests.replica.lone_leader import CLOSE, create, ephemeral
from tests.replica.sessions.members import ANN, REFUSED, Leader
from zkpy.replica.leader.work_limit import BYTES_A_UNIT
from zkpy.replica.sessions.stepwise_close import STEP_WORK
from zkpy.wire.forwarding import Revoked
from zkpy.wire.txn import TxnHeader


def with_ephemerals(count, **limits):
    leader = Leader(**limits)
    leader.open_session()
    for number in range(count):
        leader.submit(ephemeral(f"/e{number}"))
    leader.commit()
    return leader


@pytest.fixture
def leader():
    """The close takes three transactions, of which the first is proposed."""
    leader = with_ephemerals(6, ephemerals_at_once=2)
    leader.submit(CLOSE)
    return leader


def finish_close(leader):
    for _ in range(3):
        leader.commit()
    assert ANN not in leader.state.sessions


def test_a_step_waits_until_the_one_before_is_applied(leader):
    for left in (4, 2, 0):
        leader.run_pass()
        assert leader.tracker.closes.choose_next() is None
        assert leader.commit() == 1
        assert leader.state.lifetimes.ephemeral_count == left
    assert ANN not in leader.state.sessions
    assert not leader.tracker.closes.under_way


def test_no_write_of_the_session_follows_the_first_step(leader):
    leader.submit(create("/late"))
    finish_close(leader)
    assert "/late" not in leader.state.tree.nodes


def test_a_client_learns_of_the_end_only_when_the_last_step_is_proposed(leader):
    leader.resume_at(3)
    for _ in range(2):
        assert leader.take_sent() == {}
        leader.commit()
    assert leader.take_sent() == {3: [REFUSED]}
    leader.resume_at(2)
    assert leader.take_sent() == {2: [REFUSED]}


def test_the_answer_is_not_sent_on_a_later_link(leader):
    leader.resume_at(2)
    leader.resume_at(3)
    leader.backend.on_member_lost(3)
    finish_close(leader)
    assert leader.take_sent() == {2: [REFUSED]}


def test_the_next_leader_finishes_the_close_and_lets_no_member_have_the_session(leader):
    leader.commit()
    leader.begin_leadership()
    leader.keep_at(2)
    leader.resume_at(3)
    finish_close(leader)
    assert leader.take_sent() == {2: [Revoked(ANN)], 3: [REFUSED]}


def test_a_session_that_has_ended_is_not_closed_again(leader):
    finish_close(leader)
    assert not leader.tracker.accept_final_close(TxnHeader(ANN, 1, 2, 1, 1, 0), 0)
    assert leader.backend.session_deadlines() == {}


def test_a_session_with_few_but_large_ephemerals_ends_in_steps():
    leader = with_ephemerals(200)
    assert not leader.tracker.closes.needs_steps(ANN)
    large = bytes(STEP_WORK * BYTES_A_UNIT // 100)
    for path in leader.state.lifetimes.ephemerals[ANN]:
        leader.state.tree.nodes[path] = large  # The znodes share it, to save 200 MB.
    assert leader.tracker.closes.needs_steps(ANN)
