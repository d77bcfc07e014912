"""Elections of members that could begin an ensemble: blank ones, restored ones, and seeds."""

from dataclasses import replace

import pytest

from tests.zab.learners import following, propose
from tests.zab.scripted import CLUSTER, VOTERS, log_to, log_with
from tests.zab.voters import (
    BLANK,
    ELECTING,
    FORGOTTEN_MS,
    LOG,
    ORIGIN,
    OTHER,
    RESTORED,
    Voter,
    record_of,
)
from zkpy.base import zxid as zxids
from zkpy.wire.peer import NO_CLUSTER, NO_VOTE, Role, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import id_with, origin_for
from zkpy.zab.quorum import VoterSet

WAIT_MS = ELECTING.founding_wait_ms
TOLD = replace(ELECTING, permit=Permit.TOLD)
BACKUP = zxids.make(1, 9), 7
COPY = {"standing": Standing.FOUNDING, "cluster_id": RESTORED, "zxid": BACKUP[0]}
OTHER_COPY = COPY | {"cluster_id": id_with(origin_for(b"another backup"), b"a copy")}
FOUNDER = {"standing": Standing.FOUNDING, "cluster_id": OTHER}
ALONE = VoterSet.of([1])


def blank(options=ELECTING):
    return Voter(None, [], options=options)


def restored(options=ELECTING):
    return Voter(record_of(RESTORED), [], options=options, base=BACKUP)


def seed(permit=Permit.NONE, voters=ALONE, **changes):
    """Its log names it as the only voter, and its files name three."""
    entries = log_with(LOG, voters)
    record = record_of(CLUSTER, voters.at(entries[-1].zxid), 1, founding=False)
    return Voter(record, entries, options=replace(ELECTING, permit=permit, **changes))


def repeat(voter, duration_ms, *sids, **word):
    """These members say the same again and again."""
    for _ in range(duration_ms // 500):
        for sid in sids:
            voter.hear(sid, **word)
        voter.pass_time(500)


def why_waiting(voter):
    return voter.zab.status(voter.now).why_waiting


# --- blank members


@pytest.mark.parametrize(("has_permit", "leader"), [(False, None), (True, 2)])
def test_two_blank_members_go_on_without_the_third_only_if_an_operator_says_so(has_permit, leader):
    voter = blank()
    repeat(voter, 1000, 2, **BLANK, has_permit=has_permit)
    assert voter.zab.leader == leader
    assert (why_waiting(voter) is None) == has_permit


def test_a_blank_member_says_that_it_waits_until_all_have_answered():
    voter = blank()
    voter.hear(2, **BLANK)
    assert "No answer from server 3" in why_waiting(voter) and voter.zab.status(0).is_blank
    voter.hear(3, **BLANK)
    assert why_waiting(voter) is None


def test_the_operators_word_makes_a_blank_member_the_best_candidate():
    voter = blank()
    assert not any(vote.has_permit for _, vote in voter.hear(2, **BLANK))
    voter.zab.permit_bootstrap(voter.now)
    assert voter.vote == 1 and all(vote.has_permit for _, vote in voter.said())


def test_the_operators_word_does_not_disturb_a_member_that_has_a_leader():
    voter = blank()
    voter.hear_of_leader()
    voter.zab.permit_bootstrap(voter.now)
    assert voter.said() == [] and voter.hear(2)[0][1].leader == 3


@pytest.mark.parametrize(
    ("sid", "word"),
    [(2, {"leader": 9}), (4, {"leader": 3}), (2, {"standing": Standing.MEMBER})],
    ids=["a candidate that is no voter", "a sender that is no voter", "a member with data"],
)
def test_a_blank_member_agrees_only_with_blank_voters_on_a_voter(sid, word):
    voter = blank()
    voter.hear(sid, **BLANK | word | {"round": 5})
    assert voter.zab.election.round == 1


def test_a_blank_member_adopts_the_round_of_one_without_a_candidate():
    voter = blank()
    voter.hear(2, **BLANK | {"leader": NO_VOTE, "zxid": -1, "round": 5})
    assert voter.zab.election.round == 5


@pytest.mark.parametrize("standing", [Standing.MEMBER, Standing.SUSPECT])
def test_one_word_of_a_member_with_data_ends_all_foundings_in_this_process(standing):
    voter = blank(TOLD)
    voter.hear(2, standing=standing)
    voter.pass_time(FORGOTTEN_MS)
    repeat(voter, 1000, 3, **BLANK, has_permit=True)
    assert voter.vote == NO_VOTE and voter.zab.leader is None


def test_a_member_that_was_about_to_join_founds_nothing_after_a_restart():
    assert Voter(record_of(NO_CLUSTER), [], options=TOLD).vote == NO_VOTE
    assert Voter(record_of(OTHER), [], options=TOLD).vote == 1


@pytest.mark.parametrize(
    ("options", "sids", "has_permit", "joins"),
    [
        (ELECTING, [2, 3], False, True),
        (ELECTING, [3], True, True),
        (ELECTING, [3], False, False),
        (replace(ELECTING, autocreate=False), [2, 3], True, False),
    ],
)
def test_a_blank_member_joins_a_founding_that_it_could_have_begun(options, sids, has_permit, joins):
    voter = blank(options)
    for sid in sids:
        role = Role.LEADING if sid == 3 else Role.FOLLOWING
        voter.hear(sid, **FOUNDER, role=role, leader=3, has_permit=has_permit)
    voter.pass_time(ELECTING.resend_ms)
    assert (voter.zab.leader == 3) == joins


def test_a_vote_that_is_told_to_found_does_not_beat_a_log_with_a_voter_set():
    voter = Voter(record_of(CLUSTER, epoch=1))
    voter.hear(2, standing=Standing.FOUNDING, zxid=0, has_permit=True)
    assert voter.vote == 1


# --- an unfinished founding


def unfinished():
    return Voter(record_of(OTHER, epoch=1), log_to((1, 1)), options=TOLD, committed=0)


@pytest.mark.parametrize(
    ("word", "resumes"),
    [
        ({}, True),
        ({"zxid": zxids.make(1, 1)}, False),
        ({"leader": 3}, False),
        ({"cluster_id": CLUSTER}, False),
    ],
)
def test_a_founder_helps_one_that_has_got_further_and_begins_no_other_founding(word, resumes):
    voter = unfinished()
    voter.hear(2, **FOUNDER | word)
    assert voter.zab.member.may_found != resumes
    assert voter.zab.election.round == 1 + resumes
    voter.hear(2, **FOUNDER | word)
    assert voter.zab.election.round == 1 + resumes, "one new round is enough"


def test_a_founder_may_begin_again_once_the_others_of_its_founding_are_gone():
    voter = unfinished()
    voter.hear(2, **FOUNDER)
    voter.pass_time(FORGOTTEN_MS)
    assert voter.zab.member.may_found and voter.said()[-1][1].has_permit


def test_a_founding_without_a_quorum_is_not_resumed():
    five = VoterSet.of(range(1, 6))
    options = replace(TOLD, voters=five)
    voter = Voter(record_of(OTHER, five, 1), log_to((1, 1)), options=options, committed=0)
    voter.hear(2, **FOUNDER)
    assert voter.zab.member.may_found


def test_a_founder_with_a_voter_set_rejoins_only_its_own_unfinished_founding():
    for cluster_id, leader in ((CLUSTER, 3), (OTHER, None)):
        voter = Voter(record_of(CLUSTER, epoch=1))
        voter.hear_of_leader(standing=Standing.FOUNDING, cluster_id=cluster_id)
        assert voter.zab.leader == leader


def test_a_founder_leaves_its_founding_for_an_ensemble_that_runs():
    voter = unfinished()
    voter.hear_of_leader()
    assert voter.zab.leader == 3 and voter.last.alarm is None


# --- restores


def test_a_blank_member_elects_the_one_with_the_backup_and_is_no_candidate():
    voter = blank(TOLD)
    voter.hear(2, **COPY | {"leader": NO_VOTE, "zxid": -1})
    assert voter.vote == NO_VOTE and "restored data serves when" in why_waiting(voter)
    repeat(voter, 1000, 2, **COPY, has_permit=True)
    assert voter.zab.leader == 2


def test_a_blank_member_that_has_heard_of_a_backup_founds_no_empty_ensemble():
    voter = blank(TOLD)
    voter.hear(2, **COPY)
    voter.pass_time(FORGOTTEN_MS)
    assert voter.vote == NO_VOTE


def test_the_backup_of_a_server_that_no_file_names_is_not_restored():
    voter = blank()
    voter.hear(9, **COPY)
    voter.hear(2, **BLANK, has_permit=True)
    assert not voter.zab.member.may_found


def test_a_member_that_has_only_promised_a_restore_is_no_candidate():
    assert Voter(record_of(RESTORED, epoch=1), []).vote == NO_VOTE
    assert restored().vote == 1


@pytest.mark.parametrize(
    ("cluster_id", "leader"), [(id_with(ORIGIN, b"other"), 3), (CLUSTER, None)]
)
def test_a_restored_member_joins_only_an_ensemble_from_its_backup(cluster_id, leader):
    voter = restored()
    voter.hear_of_leader(cluster_id=cluster_id)
    assert voter.zab.leader == leader


def test_a_restored_member_joins_no_founding_without_its_backup():
    voter = restored()
    voter.hear_of_leader(**FOUNDER, has_permit=True)
    assert voter.zab.leader is None


def test_different_backups_found_nothing_and_are_reported():
    voter = restored(TOLD)
    voter.hear(3, **BLANK)
    repeat(voter, 1000, 2, **OTHER_COPY)
    voter.sent()
    assert voter.zab.leader is None and not voter.zab.member.may_found
    assert "restored from different backups" in why_waiting(voter)


def test_a_restored_member_says_which_servers_still_have_old_data():
    voter = restored()
    repeat(voter, 1000, 2, 3, cluster_id=CLUSTER, standing=Standing.SUSPECT)
    assert "server 2 and server 3 still have the data of another" in why_waiting(voter)


def test_a_member_of_a_restored_ensemble_does_not_blame_the_backups():
    voter = Voter(record_of(RESTORED, VOTERS.at(LOG[1].zxid), 1, founding=False))
    repeat(voter, 1000, 2, **OTHER_COPY)
    assert why_waiting(voter) is None


def test_the_token_does_not_part_servers_with_one_backup():
    voter = restored(replace(ELECTING, token=7))
    voter.hear_of_leader(cluster_id=id_with(ORIGIN, b"other"), token=8)
    assert voter.zab.leader == 3


# --- seeds


def leads(voter):
    voter.pass_time(ELECTING.finalize_ms)
    return voter.zab.role is Role.LEADING


def test_a_seed_begins_when_the_other_voters_in_its_files_have_answered():
    voter = seed()
    voter.hear(2, **BLANK)
    assert not leads(voter) and "No answer from server 3" in why_waiting(voter)
    voter.hear(3, **BLANK)
    assert leads(voter) and why_waiting(voter) is None


def test_a_seed_that_is_told_to_begins_after_it_has_waited():
    voter = seed(Permit.TOLD)
    voter.now += 10 * WAIT_MS
    voter.zab.election.begin(voter.now)
    voter.pass_time(WAIT_MS - 1)
    assert voter.zab.role is Role.LOOKING and why_waiting(voter)
    voter.pass_time(2 * ELECTING.resend_cap_ms)
    assert voter.zab.role is Role.LEADING


@pytest.mark.parametrize(
    ("keeps_members", "decided", "asks"), [(True, 7, False), (True, 0, True), (False, 7, True)]
)
def test_a_member_that_a_reconfig_left_alone_asks_no_other(keeps_members, decided, asks):
    voter = seed(voters=replace(ALONE, decided=decided), keeps_members=keeps_members)
    assert leads(voter) != asks


def begun():
    voter = seed(Permit.HELD)
    for sid in (2, 3):
        voter.hear(sid, **BLANK)
    voter.save()
    voter.said()
    assert voter.zab.serving
    return voter


def test_a_seed_that_leads_asks_the_others_once_a_second():
    voter = begun()
    voter.pass_time(ELECTING.beat_ms)
    assert [(to, vote.echo) for to, vote in voter.said()] == [(2, 0), (3, 0)]
    voter.zab.handle_timer(voter.now + ELECTING.resend_cap_ms - 1)
    assert voter.said() == []
    voter.zab.handle_timer(voter.now + ELECTING.resend_cap_ms)
    assert len(voter.said()) == 2


def test_a_seed_stops_when_it_meets_another_ensemble_that_runs_and_does_not_begin_again():
    voter = begun()
    voter.hear(2, cluster_id=OTHER)
    assert voter.zab.serving, "that member has no leader"
    voter.hear(2, cluster_id=OTHER, role=Role.LEADING)
    assert "server 2 runs another ensemble" in voter.zab.why_looking
    assert not leads(voter)
    repeat(voter, 2 * WAIT_MS, 2, cluster_id=OTHER, role=Role.LEADING)
    assert voter.zab.role is Role.LOOKING


def test_a_seed_that_has_begun_does_not_wait_again_after_it_has_given_up():
    voter = begun()
    voter.zab.active.fail("a test")
    voter.pass_time(0)
    assert voter.zab.role is Role.LEADING


def test_of_two_seeds_that_held_their_data_the_smaller_one_gives_the_other_time():
    voter = seed(Permit.HELD)
    voter.hear(3, **BLANK)
    repeat(voter, 1000, 2, cluster_id=OTHER, zxid=zxids.make(9, 9), role=Role.LEADING)
    repeat(voter, WAIT_MS - 500, 2, 3, cluster_id=OTHER, zxid=zxids.make(9, 9))
    assert voter.zab.role is Role.LOOKING
    repeat(voter, 1000, 2, 3, cluster_id=OTHER, zxid=zxids.make(9, 9))
    assert voter.zab.role is Role.LEADING


def test_a_founder_does_not_go_on_asking_like_a_seed():
    voter = blank()
    for sid in (2, 3):
        voter.hear(sid, **BLANK | {"leader": 1, "has_permit": False})
    voter.pass_time(ELECTING.beat_ms)
    assert voter.zab.role is Role.LEADING
    assert [vote for _, vote in voter.said() if vote.echo == 0] == []


def test_a_blank_member_does_not_take_a_joiners_half_copy_for_a_founding():
    voter = blank()
    voter.hear(2, **BLANK | {"zxid": LOG[-1].zxid})
    assert voter.zab.member.may_found


def test_a_founder_that_hears_of_data_keeps_its_word_on_its_leader():
    voter = blank()
    for sid in (2, 3):
        voter.hear(sid, **BLANK | {"leader": 3})
    ((_, answer),) = voter.hear(4)
    assert (answer.role, answer.leader) == (Role.FOLLOWING, 3)


def test_a_restored_member_founds_from_its_backup_or_not_at_all():
    voter = restored()
    assert voter.zab.member.may_found
    voter.hear(9, **BLANK)
    voter.zab.member.restores = b""
    assert not voter.zab.member.may_found


def test_a_founding_with_a_voter_set_in_the_log_is_never_begun_again():
    assert not Voter(record_of(CLUSTER, epoch=1), options=TOLD).zab.member.may_found


def test_a_damaged_member_founds_nothing():
    voter = Voter(None, [], options=TOLD, suspect=True)
    assert not voter.zab.member.may_found and voter.vote == NO_VOTE


def test_a_blank_member_joins_an_ensemble_that_was_restored():
    voter = blank()
    voter.hear_of_leader(cluster_id=RESTORED)
    assert voter.zab.leader == 3


def test_a_founder_that_is_elected_to_begin_again_waits_for_all_voters():
    voter = Voter(record_of(OTHER, epoch=1), [])
    repeat(voter, 2 * WAIT_MS, 2, **BLANK)
    assert voter.zab.leader is None


def test_the_reason_for_waiting_ends_with_the_search_that_found_it():
    voter = restored()
    repeat(voter, 1000, 2, **OTHER_COPY)
    voter.hear(3, cluster_id=id_with(ORIGIN, b"other"), role=Role.LEADING)
    voter.now += ELECTING.resend_ms
    voter.hear(3, cluster_id=id_with(ORIGIN, b"other"), role=Role.LEADING)
    assert voter.zab.leader == 3 and why_waiting(voter) is None
    voter.zab.drop_link(3, "a test", voter.now)
    assert "different backups" not in why_waiting(voter)


def test_a_new_reason_for_waiting_is_logged_at_once():
    voter, alarms = restored(), []
    for word in (OTHER_COPY, {"standing": Standing.SUSPECT}):
        voter.hear(2, **word)
        voter.pass_time(2 * ELECTING.resend_cap_ms)
        voter.sent()
        alarms.append(voter.last.alarm)
    assert "different backups" in alarms[0] and "still has the data" in alarms[1]


def test_a_founder_without_a_voter_set_adopts_the_vote_of_kin_that_is_told_to_found():
    voter = Voter(record_of(OTHER, epoch=1), [])
    voter.hear(2, **FOUNDER, zxid=0, has_permit=True)
    assert voter.vote == 2


def test_a_damaged_member_that_has_lost_its_record_joins_without_an_alarm():
    voter = Voter(None, [], suspect=True)
    voter.hear_of_leader()
    assert voter.zab.leader == 3 and voter.last.alarm is None


def test_a_blank_member_does_not_judge_by_its_files_that_no_leader_can_be_elected():
    voter = blank()
    repeat(voter, 1000, 2, 3, standing=Standing.SUSPECT)
    assert why_waiting(voter) is None


def test_an_observer_is_no_candidate_while_a_voter_set_without_it_is_uncommitted():
    assert Voter(entries=log_with(LOG, VOTERS), committed=LOG[-1].zxid, me=4).vote == NO_VOTE


def test_a_restored_member_does_not_vote_with_old_data_that_only_its_record_names():
    voter = restored(replace(ELECTING, voters=VoterSet.of([1, 3, 5])))
    voter.hear(2, zxid=zxids.make(9, 9))
    assert voter.vote == 1


def test_a_member_of_a_restored_ensemble_is_a_candidate_without_a_snapshot():
    assert Voter(record_of(RESTORED, VOTERS.at(LOG[1].zxid), 1, founding=False)).vote == 1


def test_the_permit_of_a_founder_does_not_spare_a_seed_its_wait():
    voter = Voter(record_of(CLUSTER, ALONE, 1, founding=False), log_to((1, 1)))
    repeat(voter, 1000, 2, standing=Standing.FOUNDING, has_permit=True)
    assert voter.vote == 2 and voter.zab.leader is None


def test_a_member_that_becomes_a_seed_after_an_election_asks_the_other_voters():
    voter = Voter()
    for sid in (2, 3):
        voter.hear(sid, leader=2)
    assert voter.zab.leader == 2
    entries = log_with(following(voter).zab.log.entries, ALONE)
    voter.tell(2, propose(entries[-1:], committed=entries[-1].zxid))
    voter.save()
    voter.zab.link_down(2, voter.now)
    assert not leads(voter) and "No answer from server 2 and server 3" in why_waiting(voter)


@pytest.mark.parametrize("before", [{"cluster_id": OTHER, "role": Role.LEADING}, BLANK])
def test_the_time_for_a_greater_seed_begins_when_it_first_looks_for_a_leader(before):
    voter = seed(Permit.HELD)
    repeat(voter, WAIT_MS - 500, 2, **before)
    repeat(voter, WAIT_MS - 500, 2, cluster_id=OTHER, zxid=zxids.make(9, 9))
    assert voter.zab.role is Role.LOOKING
    repeat(voter, 1500, 2, cluster_id=OTHER, zxid=zxids.make(9, 9))
    assert voter.zab.role is Role.LEADING
