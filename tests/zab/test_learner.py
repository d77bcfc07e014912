"""A real learner against a scripted leader: entries are durable before they are acknowledged, and
every message out of order ends the link."""

import attrs
import pytest

from tests.zab.learners import (
    NEW,
    OLD,
    SNAP,
    SNAPSHOT,
    TARGET,
    following,
    gave_up,
    linked,
    promised,
    propose,
    snap_wanted,
)
from tests.zab.scripted import CLUSTER, OPTIONS, Driver, log_to, member, vote_from
from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    BeginGeneration,
    EndGeneration,
    Entry,
    EntryKind,
    GenerationChunk,
    SnapEvent,
    SnapStep,
    Truncate,
    WriteIdentity,
    chain_next,
)
from zkpy.wire.peer import (
    Ack,
    AckEpoch,
    Commit,
    Diff,
    FollowerInfo,
    Joined,
    LeaderInfo,
    Ping,
    Propose,
    ReplicaMessage,
    Role,
    SnapAck,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Standing,
    Terms,
    Trunc,
    UpToDate,
)
from zkpy.zab.learner import LEGAL, Phase
from zkpy.zab.quorum import VoterSet

# --- discovery


def test_a_learner_reports_its_last_promise():
    driver = Driver(member(2), OLD)
    assert linked(driver) == [FollowerInfo(2, Standing.MEMBER, CLUSTER)]


def test_a_promise_is_durable_before_it_is_sent():
    driver = Driver(member(2), OLD, OLD[2].zxid)
    linked(driver)
    assert driver.tell(2, LeaderInfo(3, CLUSTER, False)) == []
    (step,) = driver.batch.steps
    assert isinstance(step, WriteIdentity) and step.identity.accepted_epoch == 3
    marks = [(OLD[3].zxid, OLD[3].chain), (OLD[2].zxid, OLD[2].chain)]
    assert driver.save(2) == [Terms(0, False, False), AckEpoch(True, marks, OLD[3].zxid)]


def test_the_same_promise_again_does_not_count():
    driver = Driver(member(3), OLD)
    linked(driver)
    _, ack = driver.tell(2, LeaderInfo(3, CLUSTER, False))
    assert isinstance(ack, AckEpoch) and not ack.fresh and driver.batch is None


@pytest.mark.parametrize(
    "info", [LeaderInfo(2, CLUSTER, False), LeaderInfo(9, b"another ensemble", False)]
)
def test_a_learner_refuses_old_epochs_and_other_ensembles(info):
    driver = Driver(member(3), OLD)
    linked(driver)
    assert driver.tell(2, info) == [] and gave_up(driver)


def test_a_learner_gives_up_without_a_link():
    driver = Driver(member(2), OLD)
    driver.zab.decide(2, driver.now)
    driver.pass_time(OPTIONS.tick_ms * OPTIONS.connect_ticks - 1)
    assert driver.zab.dial == 2
    driver.pass_time(1)
    assert driver.zab.dial is None


# --- DIFF and TRUNC


def test_diff_is_acknowledged_when_durable():
    """ZOOKEEPER-3911, -4643, -4646: ACK-NEWLEADER is the ACK of (e,1), behind everything else."""
    driver = promised(Driver(member(2), OLD, OLD[3].zxid))
    answers = driver.tell(2, Diff(OLD[3].zxid, OLD[3].chain, TARGET.zxid))
    assert answers == [Ack(OLD[3].zxid)], "all of its entries are durable"
    assert driver.tell(2, propose(NEW[4:])) == []
    assert driver.written() == [NEW[4].zxid, NEW[5].zxid]
    assert driver.save(2) == [Ack(NEW[5].zxid)]
    assert not driver.zab.serving
    driver.tell(2, UpToDate(NEW[4].zxid))
    assert driver.zab.serving


def test_trunc_cuts_before_anything_is_appended():
    mine = log_to((1, 4), (2, 3))
    driver = promised(Driver(member(2), mine, OLD[1].zxid))
    driver.tell(2, Trunc(OLD[3].zxid, OLD[3].chain, TARGET.zxid), propose(NEW[4:5]))
    assert driver.batch.steps[0] == Truncate(OLD[3].zxid)
    assert driver.written() == [TARGET.zxid]
    assert driver.save(2) == [Ack(TARGET.zxid)]
    assert driver.zab.log.entries == NEW[:5]


def test_a_write_under_way_does_not_save_what_was_cut():
    """The batch still has the old (2,4); when it is written, only the entries that were kept
    count."""
    driver = following(Driver(member(2), OLD, OLD[3].zxid))
    driver.tell(2, propose(NEW[5:6]))
    assert driver.written() == [NEW[5].zxid]
    driver.zab.link_down(2, driver.now)
    linked(driver)
    driver.tell(2, LeaderInfo(4, CLUSTER, False))
    driver.save()
    theirs = log_to((1, 4), (3, 1), (4, 1))
    driver.tell(2, Trunc(theirs[4].zxid, theirs[4].chain, theirs[5].zxid), propose(theirs[5:]))
    assert driver.zab.log.saved == theirs[4].zxid
    assert driver.save(2)[-1] == Ack(theirs[5].zxid)
    assert driver.zab.log.entries == theirs


def test_a_learner_never_cuts_committed_entries():
    driver = promised(Driver(member(2), OLD, OLD[3].zxid))
    driver.tell(2, Trunc(OLD[1].zxid, OLD[1].chain, TARGET.zxid))
    assert driver.last is not None and "committed" in (driver.last.halt or "")


def test_a_cut_where_logs_differ_leads_to_a_snap():
    driver = promised(Driver(member(2), OLD))
    driver.tell(2, Trunc(OLD[1].zxid, OLD[1].chain ^ 1, TARGET.zxid))
    assert gave_up(driver) and driver.zab.log.last == OLD[3].zxid
    linked(driver)
    _, ack = driver.tell(2, LeaderInfo(3, CLUSTER, False))
    assert isinstance(ack, AckEpoch) and ack.marks == []


# --- broadcast


def test_a_learner_applies_what_a_quorum_has_and_acknowledges_what_its_own_disk_has():
    driver = following()
    more = log_to((1, 4), (3, 4))
    assert driver.tell(2, propose(more[5:7])) == []
    assert driver.tell(2, propose(more[7:8], committed=more[6].zxid)) == []
    assert driver.applied[-1] == more[6].zxid
    assert driver.save(2) == [Ack(more[6].zxid), Ack(more[7].zxid)]
    assert driver.applied[-1] == more[6].zxid, "not committed"


@pytest.mark.parametrize(
    "entries",
    [
        log_to((1, 4), (3, 4))[6:7],
        log_to((1, 4), (3, 4))[4:5],
        log_to((1, 4), (2, 1))[4:5],
        log_to((1, 4), (3, 1), (4, 2))[6:7],
    ],
    ids=["hole", "again", "backwards", "inside another epoch"],
)
def test_only_the_next_entry_may_come(entries):
    driver = following()
    assert driver.tell(2, propose(entries)) == [] and gave_up(driver)
    assert driver.zab.log.last == TARGET.zxid


def test_another_chain_leads_to_a_snap():
    driver = following()
    frame = propose(NEW[5:6])
    frame.chain ^= 1
    driver.tell(2, frame)
    assert gave_up(driver) and driver.zab.member.wants_snapshot


def test_a_commit_of_an_unsent_entry_ends_the_link():
    driver = following()
    driver.tell(2, Commit(TARGET.zxid + 1, 0, 0))
    assert gave_up(driver)


def test_digests_are_kept_until_they_are_reached():
    driver = following()
    zab = driver.zab
    driver.tell(2, propose(NEW[5:6]))
    zab.receive(2, Commit(NEW[5].zxid, NEW[5].zxid, 0xABC), driver.now)
    assert zab.member.digests == {NEW[5].zxid: 0xABC}
    driver.save()
    assert zab.member.digests == {}, "a digest of an old zxid is of no use"
    zab.on_digest_mismatch(driver.now)
    assert gave_up(driver)
    linked(driver)
    _, ack = driver.tell(2, LeaderInfo(3, CLUSTER, False))
    assert isinstance(ack, AckEpoch) and ack.marks == []


def test_a_learner_answers_pings_with_its_touched_sessions():
    driver = following()
    driver.zab.member.make_ping = lambda number: Ping(number, b"sessions", 900)
    asked = Ping(7, wants_lines=True)
    assert driver.tell(2, asked) == [Ping(7, b"sessions", 900)]
    assert driver.zab.take_pings() == [(2, asked)] and driver.zab.take_pings() == []


def test_messages_of_replicas_use_the_same_link():
    driver = following()
    assert driver.zab.send(2, b"forward") and not driver.zab.send(3, b"nobody")
    driver.zab.receive(2, ReplicaMessage(b"answer"), driver.now)
    assert driver.sent(2) == [ReplicaMessage(b"forward")]
    assert driver.zab.take_replica_messages() == [(2, b"answer")]


def test_a_learner_leaves_a_silent_leader():
    driver = following()
    driver.pass_time(OPTIONS.sync_ms - 10)
    driver.tell(2, Ping(1, b""))
    driver.pass_time(OPTIONS.sync_ms)
    assert driver.zab.serving
    driver.pass_time(2)
    assert gave_up(driver) and not driver.zab.serving


def test_a_learner_that_stood_still_does_not_blame_the_leader():
    driver = following()
    driver.stand_still(10 * OPTIONS.sync_ms)
    assert driver.is_paused() and driver.zab.leader == 2
    driver.tell(2, Ping(1, b""))
    driver.pass_time(OPTIONS.beat_ms)
    assert not driver.is_paused() and driver.zab.serving


def test_a_learner_leaves_a_leader_that_is_silent_after_a_pause():
    driver = following()
    driver.stand_still(10 * OPTIONS.sync_ms)
    driver.pass_time(OPTIONS.beat_ms)
    assert gave_up(driver)


# --- SNAP


def test_snap_is_adopted_whole():
    driver = snap_wanted()
    zab = driver.zab
    answers = driver.tell(2, *SNAP)
    assert answers == []
    assert zab.take_snap() == [
        SnapEvent(SnapStep.BEGIN, SNAPSHOT[6].zxid),
        SnapEvent(SnapStep.DATA, 0, b"first"),
        SnapEvent(SnapStep.DATA, 0, b"second"),
        SnapEvent(SnapStep.END, 99),
    ]
    assert zab.log.last == zxids.make(1, 2), "the old log is in force"
    assert driver.save(2) == [SnapAck(2, SNAPSHOT[9].zxid)], "flow control only, no ACK"
    zab.snap_loaded(driver.now)
    assert driver.sent(2) == [] and zab.take_snap() == []
    number, driver.batch = driver.batch.number if driver.batch else 0, None
    zab.saved(number, driver.now)
    with pytest.raises(AssertionError, match="take_snap"):
        zab.take_committed()
    assert zab.take_snap() == [SnapEvent(SnapStep.ADOPT, SNAPSHOT[6].zxid)]
    assert driver.sent(2) == [Ack(SNAPSHOT[9].zxid)]
    assert zab.log.entries == SNAPSHOT[7:]
    assert driver.applied[-1] == SNAPSHOT[7].zxid
    assert zab.member.durable is not None and zab.member.durable.generation == 2
    driver.tell(2, UpToDate(SNAPSHOT[7].zxid))
    assert zab.serving


def test_snap_steps_are_in_order():
    driver = snap_wanted()
    driver.tell(2, *SNAP)
    driver.zab.snap_loaded(driver.now)
    driver.save()
    driver = snap_wanted()
    for message in SNAP:
        driver.zab.receive(2, message, driver.now)
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    kinds = [type(step).__name__ for step in driver.batch.steps]
    assert kinds == [
        BeginGeneration.__name__,
        *[GenerationChunk.__name__] * 2,
        EndGeneration.__name__,
        "Append",
        "WriteIdentity",
    ]


def test_no_adoption_before_the_tail_is_complete():
    """Losing schedule: {L, B, C} acknowledged w; B adopts the snapshot without the tail, and C
    dies."""
    driver = snap_wanted()
    driver.tell(2, *SNAP[:4])
    driver.zab.snap_loaded(driver.now)
    driver.save()
    assert driver.zab.member.durable is not None and driver.zab.member.durable.generation == 1
    driver.tell(2, SNAP[4])
    driver.save()
    assert driver.zab.member.durable.generation == 1
    driver.tell(2, SNAP[5])
    assert driver.save(2)[-1] == Ack(SNAPSHOT[9].zxid)
    assert driver.zab.member.durable.generation == 2


@pytest.mark.parametrize("cut", range(len(SNAP)))
@pytest.mark.parametrize("saved", [False, True])
def test_an_interrupted_snap_changes_nothing(cut, saved):
    """ZOOKEEPER-3642, -2872, -5094: the link is cut after every message."""
    driver = snap_wanted()
    before = list(driver.zab.log.entries)
    driver.tell(2, *SNAP[: cut + 1])
    if saved:
        driver.save()
    driver.zab.link_down(2, driver.now)
    assert driver.zab.take_snap()[-1].step is SnapStep.ABORT
    driver.save()
    assert driver.zab.log.entries == before
    assert driver.zab.member.durable is not None and driver.zab.member.durable.generation == 1
    driver = promised(driver)
    driver.tell(2, *SNAP)
    driver.zab.snap_loaded(driver.now)
    assert driver.save(2)[-1] == Ack(SNAPSHOT[9].zxid)


def test_an_adoption_under_way_is_awaited():
    """The link ends while the record that adopts the SNAP is being written: the new log is in
    force."""
    driver = snap_wanted()
    driver.tell(2, *SNAP)
    driver.save()
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    driver.zab.link_down(2, driver.now)
    driver.zab.take_snap()
    driver.zab.decide(2, driver.now)
    assert driver.zab.dial is None, "no new leader until it is known which log is in force"
    driver.save()
    assert driver.events[-1] == SnapEvent(SnapStep.ADOPT, SNAPSHOT[6].zxid)
    assert driver.zab.log.last == SNAPSHOT[9].zxid
    assert driver.zab.log.saved == SNAPSHOT[9].zxid


def test_a_damaged_member_counts_once_it_is_synchronised():
    driver = Driver(member(2), [], suspect=True)
    assert linked(driver) == [FollowerInfo(2, Standing.SUSPECT, CLUSTER)]
    driver.tell(2, LeaderInfo(3, CLUSTER, False))
    _, ack = driver.save(2)
    assert isinstance(ack, AckEpoch) and ack.marks == []
    driver.tell(2, *SNAP)
    driver.zab.snap_loaded(driver.now)
    driver.save()
    assert not driver.zab.member.suspect
    assert Joined() in driver.tell(2, UpToDate(SNAPSHOT[7].zxid)) + driver.save(2)


def test_a_blank_member_joins_without_counting():
    driver = Driver(None, [])
    assert linked(driver) == [FollowerInfo(0, Standing.BLANK, bytes(16))]
    _, ack = driver.tell(2, LeaderInfo(3, CLUSTER, False))
    assert isinstance(ack, AckEpoch) and not driver.is_writing(), "its promise does not count"
    driver.tell(2, Diff(0, 0, TARGET.zxid), propose(NEW[:5]))
    assert isinstance(driver.batch.steps[0], WriteIdentity)
    assert driver.batch.steps[0].identity.cluster_id == bytes(16), "it still counts as blank"
    driver.save()
    assert driver.tell(2, UpToDate(TARGET.zxid)) == [], "its record comes first"
    assert driver.save(2) == [Joined()]
    identity = driver.zab.member.durable
    assert (identity.cluster_id, identity.founding, identity.accepted_epoch) == (CLUSTER, False, 3)


# --- order

MESSAGES = {
    LeaderInfo: LeaderInfo(3, CLUSTER, False),
    Diff: Diff(0, 0, 0),
    Trunc: Trunc(0, 0, 0),
    SnapBegin: SNAP[0],
    SnapChunk: SnapChunk(b""),
    SnapEnd: SnapEnd(0),
    Propose: propose(NEW[5:6]),
    Commit: Commit(0, 0, 0),
    UpToDate: UpToDate(0),
    ReplicaMessage: ReplicaMessage(b""),
    FollowerInfo: FollowerInfo(0, 0, CLUSTER),
    AckEpoch: AckEpoch(True, [], 0),
    Ack: Ack(0),
    SnapAck: SnapAck(0, 0),
    Joined: Joined(),
}


def at_phase(phase):
    driver = Driver(member(2), log_to((1, 2)))
    steps = [LeaderInfo(3, CLUSTER, False)]
    linked(driver)
    if phase in (Phase.LINKING, Phase.GREETING):
        return driver
    driver.tell(2, *steps)
    if phase is Phase.PROMISING:
        return driver
    driver.save()
    if phase is Phase.SYNCING:
        driver.tell(2, Diff(zxids.make(1, 2), log_to((1, 2))[1].chain, TARGET.zxid))
    elif phase is Phase.SNAPSHOT:
        driver.tell(2, SNAP[0])
    elif phase is Phase.TAIL:
        driver.tell(2, *SNAP[:4])
    elif phase is Phase.BROADCAST:
        return following()
    return driver


ILLEGAL = [
    (phase, cls)
    for phase in Phase
    for cls in MESSAGES
    if (phase, cls) not in LEGAL and phase is not Phase.LINKING
]


@pytest.mark.parametrize(("phase", "cls"), ILLEGAL)
def test_a_message_out_of_order_ends_the_link(phase, cls):
    driver = at_phase(phase)
    assert driver.zab.active.phase is phase
    driver.tell(2, MESSAGES[cls])
    assert gave_up(driver) and not driver.zab.serving
    assert cls.__name__ in driver.zab.why_looking


def test_messages_of_an_old_link_are_ignored():
    driver = following()
    driver.zab.link_down(2, driver.now)
    assert driver.tell(2, UpToDate(0)) == []
    assert driver.zab.role is Role.LOOKING


def test_a_follower_refuses_learners():
    driver = following()
    driver.zab.link_up(3, driver.now)
    driver.tell(3, FollowerInfo(2, Standing.MEMBER, CLUSTER))
    assert driver.closed == [3] and driver.zab.leader == 2


def test_an_observer_learns_like_a_follower():
    driver = Driver(member(2), OLD, OLD[3].zxid, me=4)
    promised(driver)
    assert driver.zab.role is Role.OBSERVING
    driver.tell(2, Diff(OLD[3].zxid, OLD[3].chain, TARGET.zxid), propose(NEW[4:5]))
    assert driver.save(2) == [Ack(TARGET.zxid)]
    driver.tell(2, UpToDate(TARGET.zxid))
    assert driver.zab.serving


def test_a_member_outside_the_configuration_serves_as_an_observer():
    """One that is about to join, or was removed."""
    driver = following(Driver(member(2), OLD, OLD[3].zxid))
    for voters, role in (([2, 3], Role.OBSERVING), ([1, 2, 3], Role.FOLLOWING)):
        last = driver.zab.log.last
        data = VoterSet.of(voters).encode()
        chain = chain_next(driver.zab.log.chain, last + 1, int(EntryKind.CONFIG), data)
        driver.tell(2, Propose(last, 0, 0, chain, [(last + 1, int(EntryKind.CONFIG), data)]))
        driver.save()
        driver.tell(2, Commit(last + 1, 0, 0))
        driver.tell(2, Ping(1, b""))
        assert driver.zab.serving and driver.zab.role is role
        assert (driver.zab.me in driver.zab.configured.everyone()) is (role is Role.FOLLOWING)
        assert driver.zab.log.applied == last + 1


def test_a_leader_that_looks_again_is_left_at_once():
    """ZOOKEEPER-3109: a follower would otherwise wait for the whole initLimit."""
    driver = Driver(member(2), OLD)
    linked(driver)
    vote = vote_from(driver.zab, 2, round=5)
    driver.zab.receive_vote(2, attrs.evolve(vote, echo=0), driver.now)
    assert driver.zab.leader == 2, "a datagram without the echo does not count"
    driver.zab.receive_vote(2, vote, driver.now)
    assert gave_up(driver)


def test_a_leader_that_votes_for_another_member_is_left():
    """The leader voted for itself when it was elected here, and changed its mind in the same round.
    Losing schedule: a reconfiguration is not committed; a voter that does not know of it counts two
    votes where three are needed, and follows; so no server leads for many initLimits."""
    driver = Driver(member(2), OLD)
    linked(driver)
    own_round = driver.zab.election.round
    vote = vote_from(driver.zab, 2, round=own_round)
    driver.zab.receive_vote(2, vote, driver.now)
    assert driver.zab.leader == 2, "it still voted for itself"
    driver.zab.receive_vote(2, attrs.evolve(vote, sequence=2, leader=3), driver.now)
    assert gave_up(driver)


def test_an_entry_of_an_unknown_kind_is_not_logged():
    """A later release wrote it.  Logged, it would be applied as if it meant nothing."""
    driver = following()
    last = driver.zab.log.last
    unknown = Entry(TARGET.zxid + 1, 99, b"", chain_next(TARGET.chain, TARGET.zxid + 1, 99, b""))
    driver.tell(2, propose([unknown]))
    assert gave_up(driver) and driver.zab.log.last == last
    assert "of kind 99, which a later release of zkpy writes" in driver.zab.why_looking
