"""A member without data ignores servers with another `--initial-cluster-token`."""

from dataclasses import replace

import pytest

from tests.zab.scripted import NO_CLUSTER, OPTIONS, Driver, log_to, member, vote_from
from zkpy.wire.peer import NO_TOKEN, Role, Standing

OURS, THEIRS = 7, 8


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
    assert driver.zab.dial is None and "server 2 has" in driver.zab.election.other_tokens
    assert driver.zab.member.may_found, "the remains of an old cluster do not stop a new one"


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
