"""The verdict that no leader can be elected needs the word of every voter (D5)."""

import pytest

from tests.zab.scripted import VOTERS
from tests.zab.voters import Voter
from zkpy.wire.peer import Role, Standing
from zkpy.zab.quorum import VoterSet
from zkpy.zab.reports import Report
from zkpy.zab.stuck_election import REMIND_MS, why_stuck

X, Y, NONE = b"one ensemble....", b"another ensemble", bytes(16)
SOUND = Report(Standing.MEMBER, X, True)
FOUNDING = Report(Standing.FOUNDING, X, True)
FOUNDING_Y = Report(Standing.FOUNDING, Y, True)
DAMAGED = Report(Standing.SUSPECT, X, True)
BLANK = Report(Standing.BLANK, NONE, True)
FOLLOWING = Report(Standing.MEMBER, X, False)


@pytest.mark.parametrize(
    "words",
    [
        {1: SOUND, 2: DAMAGED},
        {1: DAMAGED, 2: DAMAGED, 4: SOUND},
        {1: SOUND, 2: SOUND, 3: DAMAGED},
        {1: SOUND, 2: FOUNDING, 3: DAMAGED},
        {1: FOLLOWING, 2: DAMAGED, 3: DAMAGED},
        {1: BLANK, 2: BLANK, 3: BLANK},
        {1: FOUNDING, 2: FOUNDING_Y, 3: BLANK},
        {},
    ],
)
def test_no_alarm_while_a_leader_may_still_be_elected(words):
    assert why_stuck(VOTERS, words) is None


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ({1: DAMAGED, 2: DAMAGED, 3: SOUND}, ["1 has damaged data", "2 has damaged", "(server 3)"]),
        ({1: BLANK, 2: DAMAGED, 3: SOUND}, ["1 has no data", "2 has damaged data"]),
        ({1: DAMAGED, 2: DAMAGED, 3: DAMAGED}, ["(none)", "3 has damaged data"]),
        ({1: SOUND, 2: FOUNDING_Y, 3: BLANK}, ["2 began to found", "3 has no data"]),
    ],
)
def test_an_alarm_says_why_no_leader_can_be_elected(words, named):
    why = why_stuck(VOTERS, words)
    assert why is not None
    assert all(part in why for part in named), why


def test_a_joint_set_needs_sound_voters_in_both_sets():
    joint = VoterSet.of([1, 2, 3]).at(5).join(VoterSet.of([3, 4, 5]).members, b"")
    words = {1: SOUND, 2: SOUND, 3: DAMAGED, 4: DAMAGED, 5: SOUND}
    assert why_stuck(joint, words) is not None
    assert why_stuck(joint, words | {4: SOUND}) is None


def why_waiting(voter):
    return voter.zab.status(voter.now).why_waiting


def is_lost(voter):
    return "no leader can be elected" in (why_waiting(voter) or "")


def alarm(voter):
    """The alarm of the next pass."""
    voter.said()
    return voter.last.alarm


def hear_all(voter, standing=Standing.SUSPECT):
    for sid in (2, 3):
        voter.hear(sid, standing=standing, leader=-1)
    voter.pass_time(voter.zab.options.resend_cap_ms * 2)


def test_the_alarm_is_repeated_after_a_minute():
    voter = Voter()
    alarms = []
    for _ in range(20):
        hear_all(voter)
        alarms.append(alarm(voter))
    assert [text is not None for text in alarms] == [True] + 19 * [False]
    voter.now += REMIND_MS
    hear_all(voter)
    assert alarm(voter) == alarms[0]


def test_the_alarm_ends_when_a_voter_falls_silent():
    voter = Voter()
    hear_all(voter)
    assert is_lost(voter)
    voter.hear(2)  # it has its data back
    voter.pass_time(voter.zab.options.resend_cap_ms * 2)
    assert not is_lost(voter)
    voter = Voter()
    hear_all(voter)
    voter.pass_time(20_000)
    assert not is_lost(voter), "voters silent for long may have been repaired"


def hear_stranger(voter, sid, role=Role.LOOKING, **changes):
    """The alarm that this datagram causes."""
    voter.hear(sid, **{"cluster_id": Y, "role": role, "leader": 3, "epoch": 4} | changes)
    return voter.last.alarm


@pytest.mark.parametrize("role", [Role.LOOKING, Role.FOLLOWING])
def test_a_member_of_another_ensemble_is_reported_once(role):
    voter = Voter()
    told = hear_stranger(voter, 2, role)
    assert told is not None
    assert f"server 2 belongs to another ensemble (cluster id {Y.hex()}," in told
    assert f"this server's is {X.hex()})" in told
    assert hear_stranger(voter, 2, role) is None
    voter.hear(2)  # one of our members has the same number
    assert hear_stranger(voter, 2, role) is None
    assert hear_stranger(voter, 3, role) is not None
    assert voter.zab.role is Role.LOOKING


def test_members_of_other_ensembles_explain_a_missing_leader():
    voter = Voter()
    hear_stranger(voter, 3, Role.LEADING)
    hear_stranger(voter, 2, Role.FOLLOWING)
    voter.pass_time(voter.zab.options.resend_cap_ms)
    why = why_waiting(voter)
    assert why is not None and voter.zab.role is Role.LOOKING
    assert all(f"server {sid} belongs to another ensemble" in why for sid in (2, 3))
    voter.pass_time(20_000)
    assert why_waiting(voter) is None, "they have been silent for too long"


def test_a_follower_reports_members_of_other_ensembles():
    voter = Voter()
    voter.hear(3, role=Role.LEADING, leader=3, epoch=4)
    voter.pass_time(voter.zab.options.resend_ms)
    assert voter.zab.dial == 3
    told = hear_stranger(voter, 2)
    assert told is not None and told.startswith("server 2 belongs to another ensemble")
    assert why_waiting(voter) is None


@pytest.mark.parametrize(
    "changes",
    [
        {"cluster_id": X},
        {"standing": Standing.BLANK, "cluster_id": NONE},
        {"standing": Standing.FOUNDING},
    ],
)
def test_members_that_may_join_are_not_reported_as_strangers(changes):
    voter = Voter()
    assert hear_stranger(voter, 2, **changes) is None
    assert why_waiting(voter) is None


def test_a_leader_ends_the_alarm():
    voter = Voter()
    hear_all(voter)
    voter.hear(3, role=Role.LEADING, leader=3, epoch=4)
    voter.pass_time(voter.zab.options.resend_ms)
    assert voter.zab.dial == 3
    assert not is_lost(voter)


def test_voters_are_silent_until_a_datagram_comes():
    voter = Voter()
    silent = voter.zab.status(voter.now).silent
    assert silent and voter.zab.member.me not in silent
    for sid in silent:
        voter.hear(sid)
        assert sid not in voter.zab.status(voter.now).silent
