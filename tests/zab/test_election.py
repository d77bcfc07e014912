"""Election datagrams: votes, answers, and forged or late datagrams that must do no harm."""

import gc
import random
import sys

import pytest

from tests.zab.scripted import (
    CLUSTER,
    Driver,
    member,
    vote_from,
)
from tests.zab.voters import ELECTING, LOG, Voter
from zkpy.wire.peer import (
    NO_VOTE,
    Notification,
    Role,
    Standing,
)
from zkpy.wire.votes import decode_notification, encode_notification
from zkpy.zab.election import JOINERS_MAX, ROUND_MAX


def test_a_member_votes_for_itself_first():
    driver = Driver(member(1), LOG, options=ELECTING)
    driver.sent()
    votes = [vote for _, vote in driver.votes if isinstance(vote, Notification)]
    assert [to for to, _ in driver.votes] == [2, 3, 4]
    assert {(v.leader, v.zxid, v.round, v.role) for v in votes} == {
        (1, LOG[3].zxid, 1, Role.LOOKING)
    }


def test_a_member_adopts_a_better_vote_and_sends_it():
    voter = Voter()
    voter.hear(2, zxid=LOG[2].zxid)
    assert voter.vote == 1, "a longer log first"
    told = voter.hear(3)
    assert voter.vote == 3 and {to for to, _ in told} >= {2, 3}
    voter.hear(2)
    assert voter.vote == 3, "then the greater id"


def test_an_operator_who_lets_it_go_on_again_and_again_does_not_disturb_the_search():
    voter = Voter()
    voter.zab.permit_bootstrap(voter.now)
    assert voter.said(), "the others learn of it"
    voter.hear(3)
    voter.zab.permit_bootstrap(voter.now)
    assert voter.vote == 3 and not voter.said()


def test_a_quorum_waits_a_moment_for_a_better_vote():
    voter = Voter()
    voter.hear(3)
    voter.pass_time(ELECTING.finalize_ms - 1)
    assert voter.zab.dial is None
    voter.pass_time(1)
    assert voter.zab.role is Role.FOLLOWING and voter.zab.dial == 3


def test_a_better_vote_counts_if_it_comes_before_a_late_timer():
    voter = Voter()
    voter.hear(2)
    voter.now += ELECTING.finalize_ms
    voter.hear(3)
    voter.pass_time(ELECTING.finalize_ms)
    assert voter.zab.dial == 3


def test_a_unanimous_election_ends_at_once():
    voter = Voter()
    voter.hear(2, leader=3)
    voter.hear(3)
    assert voter.zab.dial == 3


def test_a_member_can_win_the_election():
    voter = Voter()
    voter.hear(2, leader=1)
    voter.hear(3, leader=1)
    assert voter.zab.role is Role.LEADING


@pytest.mark.parametrize(("age", "takes_office"), [(0, True), (1, False)])
def test_a_winner_takes_office_although_its_voters_settled_first(age, takes_office):
    """2 votes for this member, then follows it already; 3 was even quicker. Answers of an earlier
    round are about a leadership that was given up, and do not count."""
    voter = Voter()
    voter.hear(2, leader=1)
    earlier = voter.zab.election.round - age
    for sid in (2, 3):
        voter.hear(sid, leader=1, role=Role.FOLLOWING, round=earlier)
    voter.pass_time(ELECTING.finalize_ms)
    assert (voter.zab.role is Role.LEADING) == takes_office


def test_followers_do_not_reelect_a_leader_that_restarted():
    """The followers have not noticed the restart, after which rounds begin anew; they report the
    epoch that is in this member's log."""
    voter = Voter()
    for sid in (2, 3):
        voter.hear(sid, leader=1, role=Role.FOLLOWING, epoch=1)
    voter.pass_time(ELECTING.finalize_ms)
    assert voter.zab.role is Role.LOOKING


def test_no_number_of_forged_rounds_keeps_a_joiner_out():
    """Each forged vote raises the ensemble's round. A restarted member begins with round 1, and
    must not drop the votes of the others for being too far ahead."""
    voter = Voter()
    for _ in range(5):
        voter.hear(2, round=voter.zab.election.round + (1 << 32))
    joiner = Voter()
    later = voter.zab.election.round
    for sid, role in ((2, Role.FOLLOWING), (3, Role.LEADING)):
        joiner.hear(sid, role=role, leader=3, epoch=4, round=later)
    joiner.pass_time(500)
    assert joiner.zab.dial == 3


def test_elections_still_work_in_the_last_round():
    voter = Voter()
    voter.hear(2, round=ROUND_MAX, zxid=LOG[2].zxid)
    voter.hear(3, round=ROUND_MAX, zxid=LOG[2].zxid)
    voter.zab._look(voter.now)
    assert voter.zab.election.round == ROUND_MAX
    for sid in (2, 3):
        voter.hear(sid, round=ROUND_MAX, leader=3)
    voter.pass_time(ELECTING.finalize_ms)
    assert voter.zab.dial == 3


def test_a_late_datagram_ends_no_leadership():
    """A copy ends nothing either: it says nothing new about the partner."""
    voter = Voter()
    voter.hear(2, leader=3)
    voter.hear(3, sequence=500)
    assert voter.zab.dial == 3
    voter.hear(3, round=9, sequence=500)
    assert voter.zab.dial == 3
    voter.hear(3, round=9, sequence=501)
    assert voter.zab.role is Role.LOOKING


def test_a_later_round_replaces_an_earlier_one():
    voter = Voter()
    assert [(to, v.round) for to, v in voter.hear(2, round=0)][-1] == (2, 1), (
        "it is told of the later round"
    )
    assert voter.vote == 1
    voter.hear(2, round=7, zxid=LOG[2].zxid)
    assert voter.zab.election.round == 7 and voter.vote == 1
    voter.hear(3, round=5)
    assert voter.vote == 1, "a vote of an earlier round"


@pytest.mark.parametrize(
    "changes",
    [
        {"echo": 0},
        {"echo": 12345},
        {"cluster_id": b"another ensemble"},
        {"standing": Standing.BLANK, "cluster_id": bytes(16)},
        {"standing": Standing.SUSPECT},
        {"role": Role.LEADING, "cluster_id": b"another ensemble"},
    ],
)
def test_votes_that_do_not_count_change_nothing(changes):
    voter = Voter()
    for sid in (2, 3):
        assert len(voter.hear(sid, **changes)) <= 1, "at most one answer per datagram"
    voter.pass_time(5_000)
    assert voter.vote == 1 and voter.zab.role is Role.LOOKING


def test_copied_and_late_datagrams_are_dropped():
    voter = Voter()
    voter.hear(3, sequence=5)
    for sequence in (5, 4):
        assert voter.hear(3, sequence=sequence, round=9) == []
    assert voter.zab.election.round == 1
    voter.hear(3, sequence=1, incarnation=77, round=9)
    assert voter.zab.election.round == 9, "a restarted sender counts from one again"


@pytest.mark.parametrize("settled", [False, True])
def test_only_the_newest_unconfigured_senders_are_remembered(settled):
    """A host can claim to be a thousand servers; their answers must not fill the memory."""
    voter = Voter()
    if settled:
        voter.hear(2, leader=3)
        voter.hear(3)
    else:
        voter.hear(2)
    alike = {"standing": Standing.MEMBER, "cluster_id": b"another ensemble"}

    def hear_of(ids):
        for sid in ids:
            voter.hear(sid, **alike)
            voter.hear(sid, role=Role.LEADING, round=0, leader=sid, **alike)
        gc.collect()
        return sys.getallocatedblocks()

    before = hear_of(range(1000, 1000 + 2 * JOINERS_MAX))
    assert hear_of(range(2000, 2300)) - before < 100
    newest = range(2300 - JOINERS_MAX, 2300)
    assert not any(voter.hear(sid, sequence=1, **alike) for sid in newest), "copies are no news"
    assert not voter.hear(2, sequence=1), "nor are they of members, which are never forgotten"
    assert voter.hear(newest[0] - 1, sequence=1, **alike), "the oldest is forgotten first"


def test_a_datagram_that_names_another_sender_is_dropped():
    voter = Voter()
    voter.zab.receive_vote(2, vote_from(voter.zab, 3, round=9), voter.now)
    assert voter.zab.election.round == 1


def test_a_datagram_without_the_echo_gets_one_answer_with_it():
    voter = Voter()
    ((to, answer),) = voter.hear(3, echo=0)
    assert (to, answer.echo) == (3, 1003)
    ((to, answer),) = [x for x in voter.hear(2, zxid=LOG[2].zxid) if x[0] == 2]
    assert answer.echo == 1002, "it gets our incarnation, and then our votes count"
    assert voter.hear(2, zxid=LOG[2].zxid) == [], "known: no answer needed"


def test_votes_are_resent_at_growing_intervals():
    voter = Voter()
    times = []
    for _ in range(10_000):
        voter.pass_time(1)
        if voter.said():
            times.append(voter.now)
    gaps = [b - a for a, b in zip(times, times[1:], strict=False)]
    assert gaps[0] >= ELECTING.resend_ms and max(gaps) <= 1.25 * ELECTING.resend_cap_ms
    assert gaps[-1] >= ELECTING.resend_cap_ms


def claims(voter, leader=3):
    yield voter.hear(2, role=Role.FOLLOWING, leader=leader, epoch=4)
    yield voter.hear(leader, role=Role.LEADING, leader=leader, epoch=4)


def test_a_member_joins_the_leader_that_a_quorum_names():
    voter = Voter()
    list(claims(voter))
    assert voter.zab.dial == 3


def test_a_leader_without_other_witnesses_is_joined_after_a_wait():
    voter = Voter()
    voter.hear(3, role=Role.LEADING, epoch=4)
    assert voter.zab.dial is None
    voter.pass_time(ELECTING.resend_ms)
    assert voter.zab.dial == 3


def test_a_leader_has_to_confirm_that_it_leads():
    """The member that is cut off from the leader alone must not follow a leader by hearsay, nor
    disturb the others."""
    voter = Voter()
    for _ in range(30):
        voter.hear(2, role=Role.FOLLOWING, leader=3, epoch=4)
        voter.pass_time(100)
    assert voter.zab.role is Role.LOOKING


def test_the_leader_of_the_later_epoch_is_joined():
    voter = Voter()
    voter.hear(2, role=Role.LEADING, epoch=4)
    voter.hear(3, role=Role.LEADING, epoch=3)
    voter.pass_time(ELECTING.resend_ms)
    assert voter.zab.dial == 2


def test_a_settled_member_answers_and_changes_nothing():
    voter = Voter()
    list(claims(voter))
    voter.hear(2, role=Role.FOLLOWING, leader=3, epoch=4)
    ((to, answer),) = voter.hear(2, round=50, zxid=LOG[3].zxid + 9)
    assert (to, answer.role, answer.leader) == (2, Role.FOLLOWING, 3)
    assert voter.hear(2, role=Role.FOLLOWING, leader=3) == [], (
        "settled members send no datagrams unasked"
    )


def test_an_observer_is_no_candidate():
    voter = Voter(me=4)
    assert voter.vote == NO_VOTE
    voter.hear(2)
    voter.hear(3)
    voter.pass_time(5_000)
    assert voter.zab.dial is None, "it waits for a leader's answer"
    list(claims(voter))
    assert voter.zab.role is Role.OBSERVING


def test_a_damaged_member_has_no_vote():
    voter = Voter(suspect=True)
    assert voter.vote == NO_VOTE
    voter.hear(3)
    assert voter.vote == NO_VOTE


def test_a_member_with_a_wrong_state_votes_but_is_no_candidate():
    voter = Voter()
    voter.zab.on_digest_mismatch(voter.now)
    assert voter.vote == NO_VOTE
    voter.hear(2, round=2)
    assert voter.vote == 2


# --- after any earlier datagrams

STALE = [
    {"role": Role.LOOKING, "leader": leader, "round": round_, "zxid": LOG[length].zxid}
    for leader in (1, 2, 3)
    for round_ in (1, 9)
    for length in (2, 3)
]
STALE += [{"role": Role.FOLLOWING, "leader": leader, "epoch": 3} for leader in (1, 2, 3)]
STALE += [{"role": Role.LEADING, "epoch": epoch} for epoch in (0, 3)]


def learn_the_truth(voter):
    """3 leads epoch 4 and 2 follows it: both say so whenever they are asked."""
    for _ in range(60):
        if voter.zab.dial == 3:
            return
        if voter.zab.role is Role.LOOKING:
            voter.hear(2, role=Role.FOLLOWING, leader=3, epoch=4)
            voter.hear(3, role=Role.LEADING, epoch=4)
        voter.pass_time(500)
    raise AssertionError("it never joined")


@pytest.mark.parametrize("first", range(len(STALE)))
def test_a_late_joiner_finds_the_leader_after_any_two_stale_votes(first):
    """ZOOKEEPER-975, -1732, -1805, -1818: it may be misled for as long as initLimit, but not for
    good."""
    for second in STALE:
        voter = Voter()
        voter.hear(2, **STALE[first])
        voter.hear(3, **second)
        learn_the_truth(voter)


@pytest.mark.parametrize("round_", [1, 2, 50])
def test_a_joiner_finds_the_leader_whatever_round_its_members_report(round_):
    """ZOOKEEPER-1818: members that elected the leader, and those that joined it later, report
    different rounds."""
    voter = Voter()
    voter.hear(2, role=Role.FOLLOWING, leader=3, epoch=4, round=round_, zxid=LOG[1].zxid)
    voter.hear(3, role=Role.LEADING, epoch=4, round=51 - round_)
    assert voter.zab.dial == 3


EXTREMES = (-(2**63), -1, 0, 1, 2**31, 2**63 - 1)
UNSIGNED = (0, 1, 2**31, 2**63, 2**64 - 1)


@pytest.mark.parametrize("number", range(100))
def test_no_datagram_crashes_an_election(seed, number):
    """ZOOKEEPER-3769, -4787, -2186: each field at its extremes, from any sender, with a right or
    wrong echo. Every answer can be encoded, and the member still finds the leader."""
    rng = random.Random(f"{seed} {number}")
    voter = Voter()
    for _ in range(30):
        sid = rng.choice([1, 2, 3, 4, 99, -1, 2**63 - 1])
        odd = {
            "role": rng.choice(list(Role)),
            "standing": rng.choice(list(Standing)),
            "cluster_id": rng.choice([CLUSTER, CLUSTER, bytes(16)]),
            "incarnation": rng.choice([*UNSIGNED, 1000 + sid if sid > 0 else 0]),
            "sequence": rng.choice(UNSIGNED),
            "round": rng.choice(UNSIGNED),
            "leader": rng.choice([1, 2, 3, *EXTREMES]),
            "zxid": rng.choice(EXTREMES),
            "epoch": rng.choice(EXTREMES),
        }
        some = {key: odd[key] for key in rng.sample(sorted(odd), rng.randrange(1, len(odd)))}
        for _, answer in voter.hear(sid, **some):
            decode_notification(encode_notification(answer))
        voter.pass_time(rng.choice([0, 50, 5000]))
        for _, vote in voter.said():
            decode_notification(encode_notification(vote))
    learn_the_truth_from_new_starts(voter)


def learn_the_truth_from_new_starts(voter):
    """Like `learn_the_truth`; after forged sequences only a restart helps the sender."""
    for turn in range(60):
        if voter.zab.dial == 3:
            return
        if voter.zab.role is Role.LOOKING:
            new = {"incarnation": 5000, "sequence": turn + 1, "epoch": 4}
            voter.hear(2, role=Role.FOLLOWING, leader=3, **new)
            voter.hear(3, role=Role.LEADING, leader=3, **new)
        voter.pass_time(500)
    raise AssertionError("it never joined")


@pytest.mark.parametrize("role", [Role.LOOKING, Role.FOLLOWING])
def test_votes_and_answers_of_unconfigured_senders_do_not_fill_the_memory(role):
    voter = Voter()

    def hear_of(ids):
        for sid in ids:
            voter.hear(sid, role=role, leader=1, round=voter.zab.election.round)
        gc.collect()
        return sys.getallocatedblocks()

    hear_of(range(500, 500 + JOINERS_MAX))
    voter.zab.election.begin(voter.now)  # a new search still knows these senders
    before = hear_of(range(1000, 1000 + 2 * JOINERS_MAX))
    assert hear_of(range(2000, 2300)) - before < 100
