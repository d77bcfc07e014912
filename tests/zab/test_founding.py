"""A leader that founds an ensemble: whom it waits for, whom it counts, and what stops it."""

from dataclasses import replace

import pytest

from tests.zab.leaders import (
    FIRST,
    LOG,
    call,
    gave_up,
    join,
    leading,
    of_kind,
    promise,
    serving,
    told_up_to_date,
)
from tests.zab.scripted import CLUSTER, OPTIONS, Driver, log_to, log_with, member
from zkpy.base import zxid as zxids
from zkpy.base.effects import EntryKind, Identity
from zkpy.wire.peer import NO_CLUSTER, Ack, Joined, LeaderInfo, Role, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import id_with, origin_for, origin_of
from zkpy.zab.quorum import Members, Voter, VoterSet

TOLD = replace(OPTIONS, permit=Permit.TOLD, founding_wait_ms=2500)
BLANK = {"epoch": 0, "standing": Standing.BLANK, "cluster": NO_CLUSTER}
OTHER = b"another ensemble"
ORIGIN = origin_for(b"a backup")
RESTORED = id_with(ORIGIN, b"a copy")
OPENING, VOTERS_ENTRY = zxids.make(1, 1), zxids.make(1, 2)


def founder(*blank, identity=None, options=OPTIONS, restores=b"", **changes):
    driver = Driver(identity, [], options=options, **changes)
    driver.zab.member.restores = restores
    driver.zab.decide(1, driver.now)
    for sid in blank:
        call(driver, sid, **BLANK)
    return driver


def unfinished(cluster, voters=OPTIONS.voters):
    """The record of a founding that has not got its voter set into the log."""
    return Identity(cluster, 1, True, 0, voters.encode(), voters.encode())


def restorer(*blank, options=TOLD):
    changes = {"options": options, "restores": ORIGIN, "base": (zxids.make(1, 9), 7)}
    return founder(*blank, identity=unfinished(RESTORED), **changes)


def with_voter_set(driver, *sids):
    """The given founders promise, and acknowledge the epoch's entry and the voter set."""
    driver.save()
    for sid in sids:
        promise(driver, sid, [])
    for zxid in (OPENING, VOTERS_ENTRY):
        driver.save()
        for sid in sids:
            driver.tell(sid, Ack(zxid))
    return driver


def test_a_majority_that_is_told_to_founds_after_it_has_waited_for_the_others():
    driver = founder(2, options=TOLD)
    assert driver.zab.deadline() == driver.now + OPTIONS.beat_ms
    driver.pass_time(TOLD.founding_wait_ms - 1)
    assert driver.zab.epoch == 0
    driver.pass_time(1)
    assert driver.zab.epoch == 1


def test_a_caller_at_the_end_of_the_wait_completes_the_majority():
    driver = founder(options=TOLD)
    driver.now += TOLD.founding_wait_ms
    call(driver, 2, **BLANK)
    assert driver.zab.epoch == 1


@pytest.mark.parametrize(("options", "callers"), [(OPTIONS, [2]), (TOLD, []), (TOLD, [4])])
def test_no_wait_is_enough_without_a_permit_or_without_a_majority(options, callers):
    driver = founder(*callers, options=options)
    driver.pass_time(2 * options.founding_wait_ms)
    assert driver.zab.epoch == 0 and driver.zab.role is Role.LEADING


@pytest.mark.parametrize("standing", [Standing.MEMBER, Standing.SUSPECT])
@pytest.mark.parametrize("start", [founder, restorer])
def test_a_caller_with_data_stops_a_founding(start, standing):
    driver = start(2)
    driver.zab.member.restores = b""  # as the election does when it hears that member
    call(driver, 3, standing=standing, cluster=OTHER)
    assert gave_up(driver) and "no new ensemble is founded" in driver.zab.why_looking


def test_a_member_that_resumes_its_founding_is_not_stopped_by_a_member():
    driver = founder(identity=unfinished(CLUSTER))
    call(driver, 4, epoch=0, standing=Standing.MEMBER, cluster=OTHER)
    assert driver.zab.role is Role.LEADING
    call(driver, 2, epoch=0, standing=Standing.FOUNDING)
    assert driver.save(2) == [LeaderInfo(1, CLUSTER, False)]
    assert driver.zab.record.founding, "it is a member only when the voter set is committed"


def test_a_member_without_the_backup_leads_no_restore():
    driver = founder(restores=ORIGIN)
    assert gave_up(driver) and "another server has restored data" in driver.zab.why_looking


def test_a_member_founds_nothing_with_blank_callers():
    driver = leading(options=TOLD)
    for sid in (2, 3):
        call(driver, sid, **BLANK)
    driver.pass_time(2 * TOLD.founding_wait_ms)
    assert driver.zab.epoch == 0 and driver.zab.cluster_id == CLUSTER


def test_all_voters_found_anew_if_groups_leave_no_side_a_quorum():
    """1 and 2 have recorded the first attempt, but 3 crashed before it could."""
    voters = VoterSet(Members({1: Voter(group=1), 2: Voter(group=2), 3: Voter(group=2)}))
    options = replace(OPTIONS, voters=voters)
    driver = founder(3, identity=unfinished(CLUSTER, voters), options=options)
    call(driver, 2, epoch=0, standing=Standing.FOUNDING)
    (info,) = of_kind(LeaderInfo, driver.save(3))
    assert info.founding and info.cluster_id != CLUSTER


def test_callers_of_the_leaders_own_attempt_do_not_complete_a_new_founding():
    five = VoterSet.of([1, 2, 3, 4, 5])
    driver = founder(3, identity=unfinished(CLUSTER, five), options=replace(TOLD, voters=five))
    call(driver, 2, epoch=0, standing=Standing.FOUNDING)
    driver.pass_time(2 * TOLD.founding_wait_ms)
    assert driver.zab.epoch == 0


@pytest.mark.parametrize(
    ("standing", "cluster", "stays"),
    [
        (Standing.MEMBER, OTHER, False),
        (Standing.SUSPECT, OTHER, False),
        (Standing.FOUNDING, OTHER, True),
        (Standing.SUSPECT, NO_CLUSTER, True),
    ],
)
@pytest.mark.parametrize("is_early", [False, True])
def test_a_member_of_another_ensemble_is_never_taken_in(standing, cluster, stays, is_early):
    driver = leading()
    for sid in (3, 2) if is_early else (2, 3):
        call(driver, sid, **({"standing": standing, "cluster": cluster} if sid == 3 else {}))
    assert bool(of_kind(LeaderInfo, driver.save(3))) is stays
    assert driver.closed == ([] if stays else [3])


def test_founders_serve_once_a_quorum_has_recorded_its_membership():
    driver = with_voter_set(founder(2, 3), 2)
    driver.tell(2, Joined())
    assert not driver.zab.serving, "the leader's own record is not on disk"
    driver.save()
    assert driver.zab.serving


def test_a_founder_that_has_not_joined_does_not_make_the_leader_serve():
    driver = with_voter_set(founder(2, 3), 2)
    driver.save()
    assert not driver.zab.serving and driver.zab.record.founding is False


def test_a_member_of_the_founding_that_is_not_complete_does_not_make_the_leader_serve():
    driver = leading()
    join(driver, 2, standing=Standing.FOUNDING)
    driver.save()
    assert told_up_to_date(driver.tell(2, Ack(FIRST))) and not driver.zab.serving
    driver.tell(2, Joined())
    assert driver.zab.serving


def test_a_blank_member_that_comes_after_the_founding_does_not_count():
    driver = with_voter_set(founder(2, 3), 2)
    driver.tell(2, Joined())
    driver.save()
    driver.zab.link_down(3, driver.now)
    assert not call(driver, 3, **BLANK)[0].founding
    promise(driver, 3, [])
    zxid = driver.zab.propose(EntryKind.TXN, b"x")
    driver.save()
    driver.tell(3, Ack(zxid))
    assert driver.zab.log.committed < zxid


def test_a_damaged_member_does_not_count_in_a_founding():
    driver = founder(2, 3)
    driver.save()
    driver.zab.link_down(3, driver.now)
    call(driver, 3, epoch=0, standing=Standing.SUSPECT, cluster=NO_CLUSTER)
    promise(driver, 3, [])
    assert driver.zab.log.last == 0


@pytest.mark.parametrize(
    ("cluster", "standing", "theirs", "outcome"),
    [
        (RESTORED, Standing.FOUNDING, OTHER, "taken in"),
        (RESTORED, Standing.SUSPECT, RESTORED, "dropped"),
        (RESTORED, Standing.FOUNDING, RESTORED, "yielded to"),
        (CLUSTER, Standing.FOUNDING, OTHER, "dropped"),
    ],
)
def test_only_the_epoch_of_a_late_restored_copy_is_no_promise(cluster, standing, theirs, outcome):
    driver = Driver(member(2, cluster_id=cluster), LOG)
    driver.zab.decide(1, driver.now)
    join(driver, 2, cluster=cluster)
    offered = of_kind(LeaderInfo, call(driver, 3, epoch=99, standing=standing, cluster=theirs))
    assert outcome == ("yielded to" if gave_up(driver) else "taken in" if offered else "dropped")


def seed(permit, listed=OPTIONS.voters):
    """The only voter by its log."""
    alone = VoterSet.of([1]).at(zxids.make(1, 1)).encode()
    identity = member(1, voters=alone, proposed_voters=alone)
    driver = Driver(
        identity, log_to((1, 1)), options=replace(OPTIONS, permit=permit, voters=listed)
    )
    driver.zab.decide(1, driver.now)
    driver.save()
    return driver


def test_a_seed_without_a_permit_serves_when_a_majority_of_its_files_has_joined():
    driver = seed(Permit.NONE)
    assert not driver.zab.serving
    join(driver, 2, entries=log_to((1, 1)), epoch=1)
    driver.tell(2, Ack(driver.zab.log.last))
    assert driver.zab.serving


def test_a_seed_serves_at_once_with_a_permit_or_if_its_files_name_no_other_voter():
    assert seed(Permit.TOLD).zab.serving
    assert seed(Permit.NONE, VoterSet.of([1])).zab.serving


def test_a_waiting_seed_serves_within_a_beat_when_an_operator_lets_it():
    driver = seed(Permit.NONE)
    driver.zab.permit_bootstrap(driver.now)
    driver.pass_time(OPTIONS.beat_ms)
    assert driver.zab.serving


def test_a_member_serves_with_the_voters_of_its_log_whatever_its_files_name():
    assert serving(options=replace(OPTIONS, voters=VoterSet.of([1, 5, 6]))).zab.serving


def test_an_ensemble_from_a_backup_has_its_origin():
    (offer,) = of_kind(LeaderInfo, restorer(2, 3).save(2))
    assert origin_of(offer.cluster_id) == ORIGIN


@pytest.mark.parametrize("standing", [Standing.MEMBER, Standing.SUSPECT])
def test_a_caller_with_data_does_not_complete_the_majority_of_a_restore(standing):
    driver = restorer()
    call(driver, 2, standing=standing, cluster=OTHER)
    driver.pass_time(2 * TOLD.founding_wait_ms)
    assert driver.zab.epoch == 0


def test_a_founder_is_up_to_date_even_if_the_leaders_disk_completes_the_founding():
    driver = founder(2, 3)
    driver.save()
    promise(driver, 2, [])
    driver.save()
    driver.tell(2, Ack(OPENING))
    assert not told_up_to_date(driver.tell(2, Ack(VOTERS_ENTRY)))
    assert told_up_to_date(driver.save(2))


def test_a_caller_without_the_cluster_id_has_not_joined_a_seed():
    driver = seed(Permit.NONE)
    call(driver, 2, epoch=1, standing=Standing.MEMBER, cluster=NO_CLUSTER)
    driver.pass_time(OPTIONS.beat_ms)
    assert driver.zab.role is Role.LEADING and not driver.zab.serving


def lead_again(driver):
    driver.zab.resign("a test", driver.now)
    driver.save()
    driver.pass_time(0)
    assert gave_up(driver)
    driver.zab.decide(1, driver.now)
    driver.save()
    assert driver.zab.role is Role.LEADING


def test_a_seed_needs_the_majority_of_its_files_only_once():
    driver = seed(Permit.NONE)
    join(driver, 2, entries=log_to((1, 1)), epoch=1)
    driver.tell(2, Ack(driver.zab.log.last))
    lead_again(driver)
    assert driver.zab.serving


def test_leading_among_several_voters_gives_no_permit_to_serve_as_a_seed():
    driver = serving()
    joint = driver.zab.propose_voters(VoterSet.of([1]).members)
    driver.save()
    driver.tell(2, Ack(joint))
    driver.save()
    assert driver.zab.voters.alone(1)
    lead_again(driver)
    assert not driver.zab.serving


def test_a_damaged_only_voter_neither_opens_an_epoch_nor_serves():
    alone = VoterSet.of([1])
    entries = log_with(LOG, alone)
    last = entries[-1].zxid
    driver = Driver(member(2), entries, last, suspect=True, options=replace(OPTIONS, voters=alone))
    driver.zab.member.write_identity()  # an earlier role has left a write
    driver.zab.decide(1, driver.now)
    driver.save()
    driver.pass_time(OPTIONS.beat_ms)
    assert driver.zab.log.last == last and not driver.zab.serving


def test_a_write_of_an_earlier_role_does_not_make_a_leader_offer_an_epoch():
    driver = Driver(member(2), LOG)
    driver.zab.member.write_identity()
    driver.zab.decide(1, driver.now)
    call(driver, 3, **BLANK)
    assert driver.save(3) == []
