"""A member without data joins no server with another `--initial-cluster-token`."""

from dataclasses import replace

import pytest

from tests.zab.scripted import OPTIONS, Driver, log_to, member, vote_from
from tests.zab.voters import ELECTING, OTHER, Voter, record_of
from zkpy.wire.peer import NO_CLUSTER, NO_TOKEN, NO_VOTE, Role, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.origin import id_with

OURS, THEIRS = 7, 8
RESTORED = id_with(b"backup", b"")


def hear_leader(own, token, identity=None):
    options = replace(OPTIONS, elects=True, token=own)
    driver = Driver(identity, log_to((1, 2)) if identity else [], options=options)
    for sid, role in (2, Role.FOLLOWING), (3, Role.LEADING):
        vote = vote_from(driver.zab, sid, role=role, leader=3, epoch=1, token=token)
        driver.zab.receive_vote(sid, vote, driver.now)
    return driver


@pytest.mark.parametrize(("own", "token"), [(OURS, OURS), (OURS, NO_TOKEN), (NO_TOKEN, THEIRS)])
def test_a_blank_member_joins_a_cluster_with_its_token_or_with_none(own, token):
    assert hear_leader(own, token).zab.dial == 3


def test_a_blank_member_stays_out_of_a_cluster_with_another_token():
    driver = hear_leader(OURS, THEIRS)
    driver.sent()
    assert "server 3 has another --initial-cluster-token" in driver.last.alarm
    driver.pass_time(5000)
    assert driver.zab.dial is None and "server 2 has" in driver.zab.status(driver.now).why_waiting


@pytest.mark.parametrize(
    ("standing", "cluster_id", "has_own_token", "leader"),
    [
        (Standing.MEMBER, OTHER, False, None),
        (Standing.SUSPECT, NO_CLUSTER, False, None),
        (Standing.FOUNDING, RESTORED, False, None),
        (Standing.FOUNDING, RESTORED, True, None),
        (Standing.MEMBER, OTHER, True, 3),
        (Standing.MEMBER, RESTORED, True, 3),
        (Standing.BLANK, NO_CLUSTER, False, 3),
    ],
)
def test_only_a_token_of_its_own_lets_a_member_found_beside_data(
    standing, cluster_id, has_own_token, leader
):
    options = replace(ELECTING, token=OURS, has_own_token=has_own_token, permit=Permit.TOLD)
    driver = Driver(None, [], options=options)
    blank = {
        "standing": Standing.BLANK,
        "cluster_id": NO_CLUSTER,
        "has_permit": True,
        "token": OURS,
    }
    other = {"standing": standing, "cluster_id": cluster_id, "token": THEIRS}
    for sequence in range(1, 50):
        for sid, fields in (3, blank), (2, other):
            vote = vote_from(driver.zab, sid, leader=sid, sequence=sequence, **fields)
            driver.zab.receive_vote(sid, vote, driver.now)
        driver.pass_time(options.founding_wait_ms // 30)
        if driver.zab.dial is not None:
            break
    assert driver.zab.dial == leader
    assert driver.zab.election.vote.leader == (leader or NO_VOTE)


def test_the_token_does_not_part_the_members_of_one_cluster():
    assert hear_leader(OURS, THEIRS, member(1)).zab.dial == 3


@pytest.mark.parametrize(("token", "leader"), [(OURS, 3), (THEIRS, None)])
def test_blank_members_found_a_cluster_only_with_one_token(token, leader):
    driver = Driver(None, [], options=replace(OPTIONS, elects=True, token=OURS))
    blank = {"standing": Standing.BLANK, "cluster_id": NO_CLUSTER, "leader": 3, "token": token}
    for sid in 2, 3:
        driver.zab.receive_vote(sid, vote_from(driver.zab, sid, **blank), driver.now)
    driver.sent()
    assert driver.zab.dial == leader
    assert {vote.token for _, vote in driver.votes} == {OURS}


def test_another_token_is_reported_once_and_only_of_listed_servers():
    driver = hear_leader(OURS, THEIRS)
    driver.sent()
    for sid in (3, 9):
        vote = vote_from(driver.zab, sid, sequence=2, token=THEIRS)
        driver.zab.receive_vote(sid, vote, driver.now)
    driver.sent()
    assert driver.last.alarm is None


def test_the_report_of_another_token_ends_with_the_right_token_or_with_a_leader():
    driver = hear_leader(OURS, THEIRS)
    vote = vote_from(driver.zab, 3, role=Role.LEADING, epoch=1, token=OURS)
    driver.zab.receive_vote(3, vote, driver.now)
    why = driver.zab.status(driver.now).why_waiting
    assert "server 2 has another" in why and "server 3" not in why
    driver.pass_time(OPTIONS.resend_ms)
    assert driver.zab.dial == 3 and driver.zab.status(driver.now).why_waiting is None


@pytest.mark.parametrize(
    "changes", [{"identity": record_of(OTHER)}, {"identity": None, "suspect": True}]
)
def test_a_member_that_knows_no_complete_cluster_as_its_own_heeds_the_token(changes):
    voter = Voter(entries=[], options=replace(ELECTING, token=OURS), **changes)
    voter.hear_of_leader(token=THEIRS)
    assert voter.zab.dial is None
