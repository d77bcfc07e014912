"""Which votes and answers a member counts, when it forgets them, and whom it answers."""

import random
from dataclasses import replace

import pytest

from tests.zab.scripted import CLUSTER, member, vote_from
from tests.zab.voters import BLANK, ELECTING, FORGOTTEN_MS, LOG, OTHER, Voter
from zkpy.wire.peer import NO_VOTE, Role, Standing
from zkpy.zab.election import FRESH_RESENDS, JOINERS_MAX, ROUND_MAX
from zkpy.zab.quorum import VoterSet

FINALIZE_MS, RESEND_MS = ELECTING.finalize_ms, ELECTING.resend_ms
LAST = LOG[-1].zxid


def one_of_five():
    five = VoterSet.of(range(1, 6))
    record = member(1, voters=five.at(LAST).encode(), proposed_voters=five.at(LAST).encode())
    return Voter(record, options=replace(ELECTING, voters=five))


def receivers(said):
    return [to for to, _ in said]


def decides(voter):
    voter.pass_time(FINALIZE_MS)
    return voter.zab.leader


def lose_leader(voter):
    voter.zab.drop_link(voter.zab.leader, "a test", voter.now)
    assert voter.zab.role is Role.LOOKING


# --- rounds


def test_a_former_follower_is_one_round_ahead_of_a_former_leader():
    follower, leader = Voter(), Voter()
    follower.hear_of_leader()
    lose_leader(follower)
    for sid in (2, 3):
        leader.hear(sid, leader=1)
    leader.zab.resign("a test", leader.now)
    leader.sent()
    leader.pass_time(0)
    assert (follower.said()[-1][1].round, leader.said()[-1][1].round) == (3, 2)


def test_the_votes_for_a_lost_leader_do_not_elect_it_again():
    voter = one_of_five()
    for sid in (2, 3, 4, 5):
        voter.hear(sid, leader=5)
    lose_leader(voter)
    voter.hear(5, round=voter.zab.election.round)
    assert decides(voter) is None


def test_the_votes_of_an_earlier_round_do_not_count_in_a_later_one():
    voter = one_of_five()
    voter.hear(5)
    voter.hear(4, leader=5, round=2)
    assert decides(voter) is None


def test_a_later_round_begins_with_the_own_vote_and_is_announced():
    voter = Voter()
    voter.hear(3)
    voter.hear(2, zxid=LAST - 1)
    voter.hear(2, zxid=LAST - 1, round=2)
    assert voter.vote == 1, "server 3 may be gone"
    said = voter.hear(2, zxid=LAST - 1, round=3)
    assert receivers(said) == [2, 3, 4] and {vote.round for _, vote in said} == {3}


def test_a_member_in_an_earlier_round_is_told_the_present_one():
    voter = Voter()
    voter.hear(2, zxid=0)
    voter.hear(3, zxid=0, round=5)
    ((to, vote),) = voter.hear(2, zxid=0)
    assert (to, vote.round) == (2, 5)


@pytest.mark.parametrize(("leader", "zxid", "answers"), [(2, 0, [2]), (1, LAST, [])])
def test_a_member_that_has_just_lost_its_leader_is_told_a_better_vote_once(leader, zxid, answers):
    voter = Voter()
    assert receivers(voter.hear(2, role=Role.FOLLOWING, leader=3)) == [2], "it learns the echo"
    assert receivers(voter.hear(2, leader=leader, zxid=zxid)) == answers
    assert voter.hear(2, leader=leader, zxid=zxid) == []


def test_answers_are_not_answered():
    voter = Voter()
    voter.hear(2, role=Role.FOLLOWING, leader=3)
    assert voter.hear(2, role=Role.FOLLOWING, leader=3) == []


def test_a_vote_in_the_own_name_is_ignored():
    voter = Voter()
    assert voter.hear(1, leader=3, round=5) == [] and voter.vote == 1
    voter.hear(2, leader=1, round=1)
    assert decides(voter) == 1
    voter.hear(1, round=5)
    assert voter.zab.role is Role.LEADING


@pytest.mark.parametrize("changes", [{"round": ROUND_MAX + 1}, {"round": 5, "token": 8}])
def test_an_ignored_vote_of_the_leader_ends_no_attempt(changes):
    voter = Voter(None, [], options=replace(ELECTING, token=7))
    voter.hear_of_leader()
    voter.hear(3, **changes)
    assert voter.zab.leader == 3


@pytest.mark.parametrize("changes", [{"role": Role.LEADING, "round": 5}, {"round": 0, "leader": 2}])
def test_only_a_present_vote_of_the_leader_ends_an_attempt(changes):
    voter = Voter()
    voter.hear_of_leader()
    voter.hear(3, **changes)
    assert voter.zab.leader == 3


# --- the wait for a better vote


def test_a_better_vote_begins_the_wait_again():
    voter = one_of_five()
    for sid in (2, 3):
        voter.hear(sid, leader=5, zxid=LAST + 1)
    voter.pass_time(FINALIZE_MS - 1)
    for sid in (2, 3):
        voter.hear(sid, leader=5, zxid=LAST + 2)
    voter.pass_time(FINALIZE_MS - 1)
    assert voter.zab.leader is None
    three = Voter()
    three.hear(2)
    three.pass_time(FINALIZE_MS - 1)
    three.hear(3)
    three.pass_time(FINALIZE_MS - 1)
    assert three.zab.leader is None


def test_a_quorum_that_was_lost_waits_again():
    voter = Voter()
    voter.hear(3)
    voter.hear(3, role=Role.FOLLOWING, leader=2)
    voter.pass_time(FINALIZE_MS)
    voter.hear(3)
    assert voter.zab.leader is None and decides(voter) == 3


def test_a_repeated_vote_does_not_prolong_the_wait():
    voter = Voter()
    voter.hear(3)
    voter.pass_time(FINALIZE_MS - 1)
    voter.hear(3)
    voter.pass_time(1)
    assert voter.zab.leader == 3


def test_members_that_have_no_candidate_elect_none():
    voter = Voter()
    voter.zab.on_digest_mismatch(voter.now)
    for sid in (2, 3):
        voter.hear(sid, leader=NO_VOTE, zxid=-1, round=voter.zab.election.round)
    assert decides(voter) is None


def test_an_observer_waits_for_the_word_of_the_elected_leader():
    voter = Voter(me=4)
    for sid in (1, 2, 3):
        voter.hear(sid, leader=3)
    assert decides(voter) is None


def test_followers_of_this_member_do_not_count_for_another_candidate():
    voter = one_of_five()
    voter.hear(2, role=Role.FOLLOWING, leader=1)
    voter.hear(5)
    assert decides(voter) is None


def test_a_member_that_only_observes_this_one_does_not_elect_it():
    voter = Voter()
    voter.hear(2, role=Role.OBSERVING, leader=1)
    assert decides(voter) is None


# --- answers of settled members


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"role": Role.LEADING, "cluster_id": OTHER},
        {"role": Role.FOLLOWING},
        {"role": Role.LEADING, "leader": 2},
    ],
)
def test_a_leader_that_takes_its_word_back_is_not_joined(changes):
    voter = one_of_five()
    voter.hear(3, role=Role.LEADING)
    voter.hear(3, **changes)
    voter.pass_time(RESEND_MS)
    assert voter.zab.leader is None


def test_the_wait_for_a_leader_without_witnesses_begins_when_it_first_says_that_it_leads():
    voter = Voter()
    voter.hear(3, role=Role.FOLLOWING, leader=2)
    voter.pass_time(RESEND_MS)
    voter.hear(3, role=Role.LEADING)
    voter.pass_time(RESEND_MS - 1)
    voter.hear(3, role=Role.LEADING)
    assert voter.zab.leader is None
    voter.pass_time(1)
    assert voter.zab.leader == 3


def test_the_follower_of_another_leader_is_no_witness():
    voter = Voter()
    voter.hear(2, role=Role.FOLLOWING, leader=5)
    voter.hear(3, role=Role.LEADING)
    assert voter.zab.leader is None


def test_a_leader_that_no_file_names_is_asked_too():
    voter = Voter()
    voter.hear(2, role=Role.FOLLOWING, leader=9)
    voter.hear(3, role=Role.FOLLOWING, leader=NO_VOTE)
    voter.pass_time(2 * RESEND_MS)
    assert receivers(voter.said()) == [2, 3, 4, 9]


# --- forgetting


def test_an_old_vote_does_not_count():
    voter = one_of_five()
    voter.hear(5)
    voter.pass_time(FORGOTTEN_MS)
    voter.hear(4, leader=5)
    assert decides(voter) is None


def test_an_old_answer_is_no_witness():
    voter = Voter()
    voter.hear(2, role=Role.FOLLOWING, leader=3)
    voter.pass_time(FORGOTTEN_MS)
    voter.hear(3, role=Role.LEADING)
    assert voter.zab.leader is None


def test_each_search_finds_out_anew_which_voters_are_silent():
    voter = Voter()
    voter.hear(3, role=Role.LEADING)
    voter.pass_time(RESEND_MS)
    assert voter.zab.status(voter.now).silent == [], "a follower does not ask"
    lose_leader(voter)
    assert voter.zab.status(voter.now).silent == [2, 3]


def test_an_early_timer_sends_no_vote():
    voter = Voter()
    voter.zab.handle_timer(voter.now + 1)
    assert voter.said() == []


def test_the_joiner_that_was_heard_last_is_forgotten_last():
    voter = Voter()
    first, *others = range(100, 101 + JOINERS_MAX)
    for sid in (first, *others[:-1], first, others[-1]):
        voter.hear(sid, **BLANK)
    assert voter.hear(first, **BLANK) == []
    assert receivers(voter.hear(others[0], **BLANK)) == [others[0]], "it is told the echo again"


def test_a_member_announces_the_standing_that_its_disk_has():
    voter = Voter(suspect=True)
    voter.zab.receive_vote(2, vote_from(voter.zab, 2), voter.now)
    assert {(vote.standing, vote.cluster_id) for _, vote in voter.said()} == {
        (Standing.SUSPECT, CLUSTER)
    }


def test_members_do_not_resend_their_votes_in_step():
    """Even the shortest period has some jitter."""
    options = replace(ELECTING, resend_ms=4, resend_cap_ms=4)
    deadlines = {Voter(options=options, rng=random.Random(n)).zab.deadline() for n in range(20)}
    assert len(deadlines) == 2


def test_a_voter_counts_as_heard_for_three_of_the_longest_resend_periods():
    voter, fresh_ms = Voter(), FRESH_RESENDS * ELECTING.resend_cap_ms
    voter.hear(2, zxid=0)
    voter.zab.handle_timer(voter.now + fresh_ms)
    assert voter.zab.status(voter.now).silent == [3]


def test_the_better_vote_of_a_later_round_is_adopted_and_sent_with_its_echo():
    voter = Voter()
    said = voter.hear(3, round=5)
    echo = vote_from(voter.zab, 3).incarnation
    assert {(vote.leader, vote.echo) for to, vote in said if to == 3} == {(3, echo)}
