"""While one set of voters replaces another, each decision needs a quorum of both."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest

from tests.zab import leaders
from tests.zab.leaders import FIRST, gave_up, keep_answering, of_kind
from tests.zab.scripted import CLUSTER, OPTIONS, VOTERS, Driver, log_with, member, vote_from
from tests.zab.voters import ELECTING, Voter
from zkpy.wire.peer import Ack, AckEpoch, Role, SnapBegin, Standing, Trunc
from zkpy.zab.election import JOINERS_MAX
from zkpy.zab.quorum import VoterSet
from zkpy.zab.reports import Report
from zkpy.zab.stuck_election import why_stuck

OLD, NEW, OBSERVER, REMOVED = 2, 5, 4, 9
"""With server 1, OLD is a quorum of the old voters only, and NEW of the new ones only."""
JOINT = VOTERS.join(VoterSet.of([1, 5, 6], [7]).members, b"")
LOG = log_with(leaders.LOG, JOINT)
LAST = LOG[-1].zxid
OTHER_VOTERS = [2, 3, 5, 6]
OF_THE_SAME_SET = {OLD: 3, NEW: 6}


def elected(callers=(OLD, NEW)):
    """Server 1 is elected with the joint set in its log."""
    driver = Driver(member(2), LOG, leaders.LAST)
    driver.zab.decide(1, driver.now)
    for sid in callers:
        leaders.call(driver, sid)
    driver.save()
    return driver


def changing(linked=OTHER_VOTERS):
    """Server 1 serves, and has proposed the joint set."""
    driver = leaders.with_followers(3, 5, 6)
    driver.zab.propose_voters(JOINT.joining)
    driver.save()
    for sid in OTHER_VOTERS:
        if sid not in linked:
            driver.zab.link_down(sid, driver.now)
    return driver


def looking():
    return Voter(member(2), LOG, committed=leaders.LAST)


def whole_sets(sids):
    """The servers, and with each the voter that makes it a quorum without server 1."""
    return sids + [OF_THE_SAME_SET[sid] for sid in sids]


# --- decisions of a quorum; each function returns whether the servers were enough


def chooses_an_epoch(sids):
    return elected(sids).zab.epoch == 3


def opens_the_epoch(sids):
    driver = elected()
    for sid in sids:
        leaders.promise(driver, sid, LOG)
    return driver.zab.log.last == FIRST


def commits(sids):
    driver = changing()
    zxid = driver.zab.log.last
    for sid in sids:
        driver.tell(sid, Ack(zxid))
    return driver.zab.log.committed == zxid


def confirms_a_sync(sids):
    driver = changing()
    token = driver.zab.confirm_leadership()
    keep_answering(driver, 50, *sids)
    return driver.zab.confirmed >= token


def stays_in_office(sids):
    driver = changing()
    keep_answering(driver, 2 * OPTIONS.sync_ms, *sids)
    return not gave_up(driver)


def blames_silence_and_not_lost_links(sids):
    driver = changing(sids)
    driver.pass_time(2 * OPTIONS.sync_ms)
    return "no answer from a quorum" in driver.zab.why_looking


def goes_on_when_another_voter_looks_again(sids):
    driver = elected(sids)
    deserter = OF_THE_SAME_SET[sids[0]]
    driver.zab.receive_vote(deserter, vote_from(driver.zab, deserter, round=9), driver.now)
    return not gave_up(driver)


def is_in_touch(sids):
    driver = changing(sids)
    return driver.zab.status(driver.now).is_in_touch


def hands_over_before_a_stop(sids):
    driver = changing(whole_sets(sids))
    return driver.zab.hand_over(None, "it stops", driver.now)


def wins_at_once(sids):
    voter = looking()
    for sid in [OLD, NEW, *whole_sets(sids)]:
        voter.hear(sid, leader=1, zxid=LAST)
    return voter.zab.role is Role.LEADING


def wins_after_a_wait(sids):
    voter = looking()
    for sid in sids:
        voter.hear(sid, leader=1, zxid=LAST)
    voter.pass_time(ELECTING.finalize_ms)
    return voter.zab.role is Role.LEADING


def hear_of_leader(voter, leader, sids):
    for sid in sids:
        role = Role.LEADING if sid == leader else Role.FOLLOWING
        voter.hear(sid, role=role, leader=leader, epoch=3)


def follows_at_once(sids):
    voter = looking()
    hear_of_leader(voter, sids[0], whole_sets(sids))
    return voter.zab.role is Role.FOLLOWING


def leaves_a_silent_leader(sids):
    voter = looking()
    hear_of_leader(voter, 3, OTHER_VOTERS)
    for sid in sids:
        voter.hear(sid, role=Role.FOLLOWING, leader=3, epoch=3, doubts=True)
    zab = voter.zab
    zab.election.announce_doubts(doubts=True, limit_ms=1200, now=voter.now)
    return zab.election.doubts.are_shared(zab.voters, zab.me, voter.now)


def expects_a_leader(sids):
    words = dict.fromkeys(OTHER_VOTERS, Report(Standing.SUSPECT, CLUSTER, looks=True))
    words |= dict.fromkeys([1, *sids], Report(Standing.MEMBER, CLUSTER, looks=True))
    return why_stuck(JOINT, words) is None


DECISIONS = {
    # A decision -> the function of zab that counts the quorum for it.
    chooses_an_epoch: "maybe_choose_epoch",
    opens_the_epoch: "_promise",
    commits: "maybe_commit",
    confirms_a_sync: "_update_confirmed",
    stays_in_office: "heard_by_quorum",
    blames_silence_and_not_lost_links: "beat",
    goes_on_when_another_voter_looks_again: "hear_looking",
    is_in_touch: "status",
    hands_over_before_a_stop: "is_possible",
    wins_at_once: "_count_votes",
    wins_after_a_wait: "_count_votes",
    follows_at_once: "_claimed_leader",
    leaves_a_silent_leader: "are_shared",
    expects_a_leader: "why_stuck",
}
NEVER_JOINT = {
    # A founding has the voters of the files.
    "update_terms",
    "_has_enough",
    "is_only_ensemble",
    "may_begin",
    # The leader waits until its set is committed, and replaces a joint set at that moment.
    "maybe_serve",
    "may_change_voters",
}


@pytest.mark.parametrize("decides", DECISIONS)
def test_a_decision_needs_the_old_and_the_new_voters(decides):
    assert not decides([OLD])
    assert not decides([NEW])
    assert decides([OLD, NEW])


def test_each_function_that_counts_a_quorum_has_a_row():
    counting = set()
    for path in (Path(__file__).parents[2] / "zkpy" / "zab").glob("*.py"):
        for function in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(function, ast.FunctionDef) and path.name != "quorum.py":
                used = {node.attr for node in ast.walk(function) if isinstance(node, ast.Attribute)}
                if used & {"won", "agreed", "unanimous"}:
                    counting.add(function.name)
    assert counting == set(DECISIONS.values()) | NEVER_JOINT


# --- what a single voter of either set can do


@pytest.mark.parametrize("sid", [OLD, NEW])
def test_a_voter_of_either_set_is_a_candidate_and_a_follower(sid):
    voter = Voter(member(2), LOG, me=sid)
    assert voter.vote == sid
    voter.zab.decide(1, voter.now)
    assert voter.zab.role is Role.FOLLOWING


def test_the_voters_of_both_sets_are_asked_and_missed_though_no_file_names_them():
    options = replace(ELECTING, voters=VoterSet.of([1]))
    driver = Driver(member(2), LOG, options=options)
    driver.sent()
    assert [to for to, _ in driver.votes] == OTHER_VOTERS
    assert driver.zab.status(driver.now).silent == OTHER_VOTERS


def test_many_unknown_senders_displace_no_voter_of_either_set():
    voter = Voter(member(2), LOG, options=replace(ELECTING, voters=VoterSet.of([1])))
    for sid in [*OTHER_VOTERS, *range(100, 100 + JOINERS_MAX)]:
        voter.hear(sid)
    assert voter.zab.status(voter.now).silent == []


def test_the_leader_times_the_acknowledgements_of_both_sets():
    driver = leaders.with_followers(3, 5, 6)
    driver.zab.propose_voters(JOINT.joining)
    driver.zab.time_proposals(driver.now)
    assert sorted(driver.zab.member.timings.acks) == [1, *OTHER_VOTERS]


@pytest.mark.parametrize(("old", "new"), [([1], [1, 2, 3]), ([1, 2, 3], [1])])
def test_the_only_voter_of_one_set_does_not_act_alone(old, new):
    joint = VoterSet.of(old).join(VoterSet.of(new).members, b"")
    options = replace(OPTIONS, voters=VoterSet.of([1, REMOVED]))
    driver = Driver(member(2), log_with(leaders.LOG, joint), LAST, options=options)
    assert driver.zab.member.voters_to_ask == []
    driver.zab.decide(1, driver.now)
    leaders.call(driver, 2)
    assert not driver.zab.active.promises, "its own promise is not on its disk yet"
    driver.save()
    leaders.promise(driver, 2)
    assert driver.zab.log.last == FIRST, "the final set waits until the leader is established"
    driver.zab.on_digest_mismatch(driver.now)
    driver.sent()
    assert driver.last.halt is None


def last_voter():
    """The final set, which is not committed, has only server 1.  So the former voters stand too."""
    joint = VOTERS.join(VoterSet.of([1]).members, b"")
    log = log_with(leaders.LOG, joint, joint.at(LAST).leave())
    return Voter(member(2), log, replace(ELECTING, keeps_members=True), committed=LAST)


def test_the_last_voter_opens_its_epoch_when_its_promise_is_durable():
    voter = last_voter()
    assert voter.zab.epoch == 3 and voter.zab.log.last < FIRST
    voter.save()
    assert voter.zab.serving


def test_the_last_voter_waits_for_the_best_of_the_former_ones_if_it_cannot_lead():
    voter = last_voter()
    voter.pass_time(ELECTING.init_ms)  # its disk hangs
    for sid in (2, 3):
        voter.hear(sid, round=voter.zab.election.round)
        assert voter.zab.role is Role.LOOKING
    voter.pass_time(ELECTING.finalize_ms)
    assert voter.zab.leader == 3


def test_a_snapshot_has_the_voters_of_its_own_zxid():
    driver = changing(linked=[OLD])
    leaders.call(driver, NEW)
    (begin,) = of_kind(SnapBegin, driver.tell(NEW, AckEpoch(fresh=True, marks=[], last=0)))
    assert not VoterSet.decode(begin.voters).joint


@pytest.mark.parametrize("sid", [OLD, NEW])
def test_the_longer_log_of_a_voter_deposes_a_new_leader(sid):
    driver = elected()
    leaders.promise(driver, sid, log_with(LOG, None))
    assert gave_up(driver)


@pytest.mark.parametrize("sid", [OBSERVER, REMOVED])
def test_the_longer_log_of_any_other_member_is_cut(sid):
    driver = leaders.leading()
    leaders.call(driver, sid)
    leaders.call(driver, OLD)
    driver.save()
    longer = log_with(leaders.LOG, None)
    marks = leaders.mark_of(longer) + leaders.mark_of(longer[:4])
    driver.tell(sid, AckEpoch(fresh=True, marks=marks, last=longer[-1].zxid))
    leaders.promise(driver, OLD)
    sent = [message for to, message in driver.last.peers if to == sid]
    assert [trunc.zxid for trunc in of_kind(Trunc, sent)] == [leaders.LAST]
    driver.save()
    driver.tell(OLD, Ack(FIRST))
    assert driver.zab.serving
