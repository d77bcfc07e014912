"""How an ensemble is founded, once, and which members count in it.

The traces testdata/founding_*.txt show the usual cases, one by one.
"""

from itertools import pairwise

import attrs
import pytest

from tests.simulator.script import Stage
from tests.simulator.stages import begin, leader_of, play, run, settle
from zkpy.base.effects import EntryKind
from zkpy.replica.status import WAITS_FOR_DATA, status_of
from zkpy.simulator.cluster import Watcher
from zkpy.simulator.invariants import Invariants
from zkpy.simulator.world import MS, SECOND
from zkpy.wire.peer import NO_CLUSTER, Role


def blank(*boot, **setup):
    """Three servers without data, of which these start."""
    stage = Stage()
    options = " ".join(f"{key}={value}" for key, value in setup.items())
    play(stage, f"start voters=3 boot=0 {options}", *(f"boot {sid}" for sid in boot))
    return stage


def clusters(stage):
    """Ensembles that have full members."""
    return {disk.cluster_id for disk in stage.invariants.disks.values() if disk.is_full}


def zab_of(stage, sid):
    return stage.ensemble.members[sid].replica.zab


def test_three_blank_members_serve_at_once():
    stage = blank(1, 2, 3, tick_ms=2000)
    play(stage, "until serving")
    assert stage.world.now < 100 * MS
    play(stage, "until equal")
    kinds = [entry.kind for entry in zab_of(stage, 1).log.entries]
    assert kinds == [EntryKind.EPOCH, EntryKind.CONFIG]


def test_the_shell_is_told_of_new_voters_and_of_a_new_leader_and_of_nothing_else(monkeypatch):
    told, honest = {1: [], 2: [], 3: []}, Invariants.asked

    def asked(self, member, ready):
        honest(self, member, ready)
        if ready.regroups:
            told[member.sid].append((member.replica.dial, *member.replica.voter_sets))

    monkeypatch.setattr(Invariants, "asked", asked)
    stage = blank(1, 2, 3)
    play(stage, "until serving", "until equal")
    for sid, groups in told.items():
        replica = stage.ensemble.members[sid].replica
        assert groups[-1] == (replica.dial, *replica.voter_sets) and groups[-1][1].version
        assert all(before != after for before, after in pairwise(groups))
        assert replica.dial is None or (replica.dial, *groups[0][1:]) in groups


@pytest.mark.parametrize("delay_ms", [0, 1, 20, 90])
@pytest.mark.parametrize("slow", [1, 40, 400])
def test_no_client_is_served_before_full_members_are_a_quorum(delay_ms, slow):
    stage = blank(1, 2, 3, delay=delay_ms * MS)
    for member in stage.ensemble.members.values():
        member.slow_disk = slow
    assert stage.world.run_until(5 * SECOND, stop=stage.has_leader)
    assert sum(disk.is_full for disk in stage.invariants.disks.values()) >= 2
    settle(stage)
    assert len(clusters(stage)) == 1


@pytest.mark.parametrize(("boot", "autocreate"), [([1], 1), ([1, 2, 3], 0)])
def test_one_of_three_founds_no_ensemble_nor_do_all_where_it_is_forbidden(boot, autocreate):
    stage = blank(*boot, autocreate=autocreate)
    run(stage, 60 * SECOND)
    assert not stage.has_leader() and not clusters(stage)
    status = status_of(stage.ensemble.members[1].replica)
    waits = "No answer from server 2 and server 3"
    assert waits in status.why_idle if autocreate else status.why_idle == WAITS_FOR_DATA
    assert status.silent == tuple(sid for sid in (2, 3) if sid not in boot)


def test_servers_that_all_answer_are_not_said_to_be_missing():
    """As where a firewall lets only the datagrams of the election through."""
    stage = blank(1, 2, 3)
    looked = 0
    for _ in range(40):
        run(stage, MS // 4)
        for member in stage.ensemble.members.values():
            if member.replica.zab.role is Role.LOOKING:
                looked += not member.replica.zab.status(0).silent
                why = status_of(member.replica).why_idle
                assert bool(why) == bool(member.replica.zab.status(0).silent), why
    assert looked


@pytest.mark.parametrize("absent", [0, 1, 2, 3])
def test_a_founding_survives_a_power_cut_of_all_at_any_step(absent):
    """One of them may stay away when the others return."""
    for step in range(20):
        stage = blank(1, 2, 3)
        run(stage, step * MS * 7 // 20)  # it takes 7 ms
        back = [sid for sid in (1, 2, 3) if sid != absent]
        play(stage, *(f"power {sid}" for sid in (1, 2, 3)), *(f"boot {sid}" for sid in back))
        run(stage, 5 * SECOND)
        settle(stage)
        assert len(clusters(stage)) == 1


def test_a_server_with_data_grows_into_an_ensemble():
    """It is alone in its set, and two blank servers are configured as three with it."""
    stage = Stage()
    play(stage, "start voters=1 strangers=2 boot=0")
    for sid in (2, 3):
        member = stage.ensemble.members[sid]
        member.setup = attrs.evolve(member.setup, voters=(1, 2, 3), strangers=(), reconfig=True)
    play(stage, "boot 1", "until leader", "client a 1 super", "ask a create /x one")
    before = clusters(stage)
    play(stage, "boot 2", "boot 3", "until equal")
    assert leader_of(stage).sid == 1
    play(stage, "ask a reconfig +2 +3", "until serving")
    assert clusters(stage) == before
    assert zab_of(stage, 3).member.voters.voters() == [1, 2, 3]
    play(stage, "kill 1", "until leader")
    settle(stage)


def test_a_member_never_joins_an_ensemble_founded_in_its_absence():
    """The others cannot know of it. But they never take it for one of theirs, nor cut its log."""
    stage = begin("client a leader", "ask a create /x one", "run 300ms", permit=1)
    for member in stage.ensemble.members.values():
        member.watcher = Watcher()  # there are two histories from here on
    play(
        stage, "kill 1", "kill 2", "kill 3", "wipe 1", "wipe 2", "boot 1", "boot 2", "until leader"
    )
    play(stage, "boot 3")
    third = zab_of(stage, 3)
    identity, entries = third.member.identity, list(third.log.entries)
    assert len(entries) > 3 and identity.cluster_id != zab_of(stage, 1).member.identity.cluster_id
    run(stage, 30 * SECOND)
    assert not third.serving and stage.has_leader()
    assert (third.member.identity, third.log.entries) == (identity, entries)


def test_a_blank_observer_joins_late():
    stage = blank(1, 2, 3, observers=1)
    play(stage, "until leader", "client a leader", "ask a create /x one", "boot 4", "until equal")
    run(stage, 500 * MS)
    assert stage.invariants.disks[4].is_full
    settle(stage)


def test_a_member_with_half_a_copied_log_does_not_count():
    """A wiped member that crashes while it is synchronised must not count with half a log."""
    halves = 0
    for step in range(0, 36, 3):
        stage = begin("client a 3", "ask a create /x one", frame_bytes=1, inflight_bytes=1)
        play(stage, *(f"ask a set /x {number}" for number in range(20)), "kill 1", "wipe 1")
        play(stage, "boot 1", f"run {step}ms", "power 1", "boot 1")
        last, identity = zab_of(stage, 1).log.last, zab_of(stage, 1).member.identity
        if identity is not None and identity.founding:
            assert identity.cluster_id == NO_CLUSTER
            halves += 0 < last < zab_of(stage, 3).log.last
        elif identity is not None:
            assert last >= zab_of(stage, 3).log.committed
    assert halves > 5


def test_a_member_that_was_joining_never_founds_an_ensemble():
    stage = begin("client a leader", "ask a create /x one")
    play(stage, "isolate 1", "run 3s")
    zab_of(stage, 1).member.write_identity(cluster_id=NO_CLUSTER, founding=True)
    play(stage, "run 1s", "kill 1", "kill 2", "kill 3", "wipe 2", "heal", "boot 1", "boot 2")
    assert zab_of(stage, 1).member.identity.founding
    run(stage, 30 * SECOND)
    assert not stage.has_leader()


def test_a_member_with_an_old_voter_set_finds_the_leader():
    """Its set does not have the leader that it must find."""
    stage = begin(voters=3, observers=2, reconfig=1)
    play(stage, "kill 1", "client a leader super", "ask a reconfig +4 +5", "until serving")
    play(stage, "kill 2", "kill 3", "boot 2", "until leader")
    assert leader_of(stage).sid in (4, 5)
    play(stage, "boot 1", "until equal")
    settle(stage)


def seed(**future):
    """Server 1 served alone, and starts again with a zoo.cfg that names these members; the others
    are blank."""
    stage = Stage()
    play(stage, "start voters=1 strangers=2 boot=0")
    alone = attrs.evolve(stage.ensemble.members[1].setup, strangers=())
    stage.ensemble.members[1].setup = alone
    play(stage, "boot 1", "until leader", "client a 1", "ask a create /x one", "kill 1")
    for member in stage.ensemble.members.values():
        member.setup = attrs.evolve(alone, permit=int(member.sid == 1), **future)
    play(stage, "boot 1", "until leader")
    return stage


def test_a_seed_gives_votes_once_all_voters_are_there():
    stage = seed(voters=(1, 2, 3))
    before = clusters(stage)
    play(stage, "boot 2", "until equal")
    run(stage, 5 * SECOND)
    assert zab_of(stage, 1).member.voters.voters() == [1], "two voters would tolerate no failure"
    play(stage, "boot 3", "until equal")
    run(stage, SECOND)
    assert zab_of(stage, 3).member.voters.voters() == [1, 2, 3]
    assert clusters(stage) == before
    play(stage, "kill 1", "until leader")
    settle(stage)


def test_a_seed_serves_on_while_it_repairs_a_server_that_lost_its_record():
    """That server does not know its ensemble, and is no sign of another one."""
    stage = seed(voters=(1, 2, 3))
    second = stage.ensemble.members[2]
    play(stage, "boot 2", "until equal", "kill 2")
    second.fs.remove("/data/identity")
    second.slow_disk = 2000
    play(stage, "boot 2")
    assert zab_of(stage, 2).member.suspect
    for _ in range(50):
        run(stage, 100 * MS)
        assert zab_of(stage, 1).serving, zab_of(stage, 1).why_looking
    second.slow_disk = 1
    play(stage, "until equal", "boot 3", "until equal")
    settle(stage)


@pytest.mark.parametrize("observers", [(), (2,)])
def test_a_seed_without_other_voters_changes_its_members_once_at_most(observers):
    stage = seed(voters=(1,), observers=observers)
    run(stage, 5 * SECOND)
    assert zab_of(stage, 1).member.voters.everyone() == [1, *observers]
    kinds = [entry.kind for entry in zab_of(stage, 1).log.entries]
    assert kinds.count(EntryKind.CONFIG) == (3 if observers else 1)


@pytest.mark.parametrize("victim", [1, 2, 3])
def test_a_seed_grows_though_a_member_loses_power_at_any_step(victim):
    for step in range(20):
        stage = seed(voters=(1, 2, 3))
        play(stage, "boot 2", "boot 3")
        run(stage, step * 10 * MS)
        play(stage, f"power {victim}", f"boot {victim}")
        run(stage, 5 * SECOND)
        settle(stage)
        assert zab_of(stage, victim).member.voters.voters() == [1, 2, 3], step
        assert len(clusters(stage)) == 1
