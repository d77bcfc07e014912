"""Who may begin an ensemble, by what the other voters in its files say."""

import pytest

from zkpy.wire.peer import NO_CLUSTER, Standing
from zkpy.zab.bootstrap import BootstrapCheck, Permit, explain_restore, find_restore
from zkpy.zab.origin import id_with
from zkpy.zab.quorum import VoterSet
from zkpy.zab.reports import Report

OURS, THEIRS = b"one ensemble....", b"another ensemble"
PATIENCE = 3000
BLANK = Report(Standing.BLANK, NO_CLUSTER, True)
JOINING = Report(Standing.BLANK, NO_CLUSTER, False, leader=1)
FOUNDING = Report(Standing.FOUNDING, THEIRS, False, leader=3)
KIN = Report(Standing.MEMBER, OURS, False, leader=1)
HOLDS = Report(Standing.MEMBER, THEIRS, True, leader=2, zxid=99, since=0)
REPAIRED = Report(Standing.SUSPECT, NO_CLUSTER, False, leader=1)
RUNS = Report(Standing.MEMBER, THEIRS, False, leader=3)


def check_for(cluster_id, permit):
    return BootstrapCheck(1, 50, cluster_id, VoterSet.of([1, 2, 3]), [2, 3], permit, PATIENCE)


@pytest.mark.parametrize("permit", list(Permit))
def test_a_blank_member_needs_the_word_of_all(permit):
    blank = check_for(NO_CLUSTER, permit)
    assert blank.may_begin({2: BLANK, 3: BLANK}, 0, 0)
    assert not blank.may_begin({2: BLANK}, 9 * PATIENCE, 0)
    said = blank.explain({2: BLANK}, 0)
    assert "No answer from server 3" in said
    assert ("go on without it" in said) == (permit == Permit.NONE)
    assert "zkpy init" not in blank.explain({}, 0), "there is no majority"


@pytest.mark.parametrize(
    ("words", "permit", "waited"),
    [
        ({2: BLANK, 3: JOINING}, Permit.NONE, 0),
        ({2: KIN, 3: KIN}, Permit.NONE, 0),
        ({2: KIN, 3: REPAIRED}, Permit.NONE, 0),
        ({2: BLANK}, Permit.NONE, PATIENCE),
        ({}, Permit.TOLD, PATIENCE),
        ({2: HOLDS, 3: BLANK}, Permit.HELD, PATIENCE),
    ],
)
def test_a_seed_begins_when_no_other_ensemble_can_run(words, permit, waited):
    seed = check_for(OURS, permit)
    assert seed.may_begin(words, waited, waited)
    assert not waited or not seed.may_begin(words, waited - 1, waited - 1)


@pytest.mark.parametrize(
    ("words", "permit", "why"),
    [
        ({}, Permit.NONE, "No answer from server 2 and server 3"),
        ({}, Permit.NONE, "--data-dir lets it go on without them"),
        ({2: HOLDS, 3: BLANK}, Permit.NONE, "server 2 and this server have data of different"),
        ({2: HOLDS, 3: BLANK}, Permit.TOLD, "server 2 and this server have data of different"),
        ({2: BLANK, 3: FOUNDING}, Permit.HELD, "server 3 runs another ensemble"),
        ({2: RUNS, 3: RUNS}, Permit.HELD, "server 2 and server 3 run another ensemble"),
    ],
)
def test_a_seed_never_begins_beside_another_ensemble(words, permit, why):
    seed = check_for(OURS, permit)
    assert not seed.may_begin(words, 9 * PATIENCE, 9 * PATIENCE)
    assert why in seed.explain(words, 9 * PATIENCE)


def restored(origin, standing=Standing.FOUNDING):
    return Report(standing, id_with(origin, b""), True)


@pytest.mark.parametrize("own", [b"", b"backup"])
def test_one_backup_is_restored_with_blank_members_and_its_own_copies(own):
    words = {2: restored(b"backup"), 3: BLANK}
    assert find_restore(own, words) == b"backup" and explain_restore(1, own, words) is None
    assert find_restore(own, {3: BLANK}) == own


@pytest.mark.parametrize(
    ("other", "why"),
    [
        (restored(b"others"), "different backups (server 1 and server 3; server 2)"),
        (restored(b"others", Standing.MEMBER), "different backups"),
        (HOLDS, "server 2 still has the data of another ensemble"),
        (restored(b"backup", Standing.MEMBER), None),
    ],
)
def test_no_backup_is_restored_beside_other_data(other, why):
    words = {2: other, 3: restored(b"backup")}
    assert find_restore(b"backup", words) == b""
    said = explain_restore(1, b"backup", words)
    assert said is None if why is None else why in said


@pytest.mark.parametrize(
    ("word", "waits"),
    [
        (Report(Standing.FOUNDING, THEIRS, True), False),
        (Report(Standing.FOUNDING, THEIRS, False, leader=1), False),
        (Report(Standing.SUSPECT, NO_CLUSTER, True, leader=1), True),
        (Report(Standing.MEMBER, THEIRS, False, leader=1), True),
    ],
)
def test_a_seed_waits_only_for_members_that_may_hold_other_data(word, waits):
    assert check_for(OURS, Permit.TOLD).may_begin({2: BLANK, 3: word}, 0, 0) != waits


@pytest.mark.parametrize(
    ("zxid", "since", "begins"), [(49, 0, True), (50, 1, False), (50, 0, True)]
)
def test_a_seed_gives_time_only_to_one_with_a_better_vote(zxid, since, begins):
    words = {2: Report(Standing.MEMBER, THEIRS, True, 2, zxid, since), 3: BLANK}
    now = PATIENCE - (zxid < 50)
    assert check_for(OURS, Permit.HELD).may_begin(words, now, now) == begins
