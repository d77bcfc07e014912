"""A real leader against scripted learners: votes that count, messages that wait for the disk,
ends."""

from dataclasses import replace

import pytest

from tests.zab.leaders import (
    FIRST,
    LAST,
    LOG,
    call,
    gave_up,
    join,
    leading,
    promise,
    serving,
    standing_of,
    told_up_to_date,
    with_followers,
    write,
)
from tests.zab.scripted import CLUSTER, OPTIONS, VOTERS, Driver, log_to, member, vote_from
from zkpy.base import zxid as zxids
from zkpy.base.effects import Append, EntryKind, WriteIdentity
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
from zkpy.zab.election import NOBODY
from zkpy.zab.leader import LEGAL
from zkpy.zab.progress import Stage
from zkpy.zab.quorum import Members, Voter, VoterSet
from zkpy.zab.stream import BYTES_PER_PASS

# --- discovery


def test_leaderinfo_waits_for_the_leaders_own_promise():
    driver = leading()
    assert driver.sent() == [] and not driver.is_writing(), "no quorum has called"
    assert call(driver, 2) == []
    assert driver.batch is not None
    assert driver.save(2) == [LeaderInfo(3, CLUSTER, False)]
    assert driver.zab.member.durable is not None and driver.zab.member.durable.accepted_epoch == 3


def test_the_epoch_is_above_every_promise():
    driver = leading()
    call(driver, 4, epoch=9)
    call(driver, 2, epoch=7)
    assert LeaderInfo(10, CLUSTER, False) in driver.save(2)


@pytest.mark.parametrize(
    ("sid", "standing", "cluster"),
    [
        (4, Standing.MEMBER, CLUSTER),
        (99, Standing.MEMBER, CLUSTER),
        (3, Standing.BLANK, bytes(16)),
        (3, Standing.SUSPECT, CLUSTER),
        (3, Standing.FOUNDING, b"half founded...."),
        (3, Standing.MEMBER, b"another ensemble"),
    ],
    ids=["observer", "stranger", "blank", "suspect", "other founding", "other ensemble"],
)
def test_observers_strangers_and_unsound_members_never_count(sid, standing, cluster):
    """A13 (ZOOKEEPER-1113, -2959): not for the epoch, not for (e,1), not for a commit."""
    driver = leading()
    call(driver, sid, standing=standing, cluster=cluster)
    driver.save()
    assert driver.zab.epoch == 0, "for the choice of an epoch"
    join(driver, 2)
    driver.save()
    assert driver.zab.log.last == FIRST
    if sid in driver.zab.member.outbox.links:
        promise(driver, sid)
        driver.tell(sid, Ack(FIRST))
    assert not driver.zab.serving
    assert driver.zab.log.committed < FIRST


@pytest.mark.parametrize("sid", [4, 99], ids=["observer", "stranger"])
def test_promises_of_those_without_a_vote_open_no_epoch(sid):
    """A13 (ZOOKEEPER-2959): a voter has called, so that there is an epoch to promise."""
    driver = leading()
    call(driver, 2)
    join(driver, sid)
    driver.save()
    assert driver.zab.log.last == LAST
    promise(driver, 2)
    assert driver.zab.log.last == FIRST


def test_a_promise_of_an_earlier_call_does_not_count():
    """A7: the promise may have gone to another candidate for the same epoch."""
    driver = leading()
    call(driver, 2)
    driver.save()
    promise(driver, 2, fresh=False)
    assert driver.zab.log.last == LAST
    join(driver, 3)
    assert driver.zab.log.last == FIRST


def test_a_promise_outlives_its_link():
    options = replace(OPTIONS, voters=VoterSet.of([1, 2, 3, 4, 5]))
    entries = log_to((1, 1), (2, 3))
    voters = options.voters.encode()
    identity = member(2, voters=voters, proposed_voters=voters)
    driver = Driver(identity, entries, options=options)
    driver.zab.decide(1, driver.now)
    call(driver, 2)
    call(driver, 3)
    driver.save()
    promise(driver, 2, entries)
    driver.zab.link_down(2, driver.now)
    promise(driver, 3, entries)
    assert driver.zab.log.last == FIRST


@pytest.mark.parametrize(
    ("standing", "resigns"), [(Standing.MEMBER, True), (Standing.SUSPECT, False)]
)
def test_a_leader_gives_way_to_a_voter_with_a_longer_log(standing, resigns):
    """This check gives A6 and A9, not the election; but only for members that count."""
    driver = leading()
    call(driver, 3, standing=standing)
    call(driver, 2)
    driver.save()
    longer = log_to((1, 4), (2, 4))
    promise(driver, 3, longer)
    assert gave_up(driver) is resigns


def test_a_leader_gives_way_to_longer_logs_until_it_is_established():
    driver = leading()
    join(driver, 2)
    driver.save()
    assert driver.zab.log.last == FIRST
    join(driver, 3, log_to((1, 4), (2, 4)))
    assert gave_up(driver)


def test_an_established_leader_cuts_longer_logs():
    """Nothing in that log was committed, since a quorum without it has established the leader."""
    driver = serving()
    call(driver, 3)
    longer = log_to((1, 4), (2, 4))
    marks = [(longer[-1].zxid, longer[-1].chain), (LOG[3].zxid, LOG[3].chain)]
    sent = driver.tell(3, AckEpoch(True, marks, longer[-1].zxid))
    assert sent[0] == Trunc(LAST, LOG[-1].chain, driver.zab.log.last)


def test_a_leader_without_a_quorum_gives_up_within_init_limit():
    driver = leading()
    driver.pass_time(OPTIONS.init_ms - 1)
    assert driver.zab.role is Role.LEADING
    driver.pass_time(1)
    assert gave_up(driver)


def test_a_leader_gives_up_when_a_follower_looks_again():
    """ZOOKEEPER-3109: it would otherwise wait for the whole initLimit."""
    driver = leading()
    driver.zab.receive_vote(3, vote_from(driver.zab, 3, round=4), driver.now)
    assert gave_up(driver)
    driver = serving()
    driver.zab.receive_vote(3, vote_from(driver.zab, 3, round=4), driver.now)
    assert driver.zab.serving, "an established leader goes on"


# --- synchronisation


def test_the_history_is_committed_with_the_epoch_and_not_before():
    driver = leading()
    join(driver, 2)
    driver.save()
    driver.tell(2, Ack(LAST))
    assert driver.zab.log.committed == LOG[3].zxid, (
        "an entry of an earlier epoch needs more than a quorum"
    )
    sent = driver.tell(2, Ack(FIRST))
    assert driver.zab.log.committed == FIRST and driver.applied[-1] == FIRST
    assert sent == [UpToDate(FIRST), Ping(0), Commit(FIRST, FIRST, 5)]


def test_the_leader_counts_itself_only_when_it_is_durable():
    driver = leading()
    join(driver, 2)
    driver.tell(2, Ack(FIRST))
    assert not driver.zab.serving
    driver.save()
    assert driver.zab.serving


def test_diff_is_one_stream_with_the_broadcast():
    """ZOOKEEPER-4394, -3023: there is no gap into which a proposal or a commit could fall."""
    driver = serving()
    zxid = driver.zab.propose(EntryKind.TXN, b"new")
    sent = join(driver, 3, LOG[:5])
    assert sent[0] == Diff(LOG[4].zxid, LOG[4].chain, zxid)
    frame = sent[1]
    assert isinstance(frame, Propose)
    assert [z for z, _, _ in frame.entries] == [LOG[5].zxid, LAST, FIRST, zxid]
    assert frame.committed == FIRST, "the leader's commit level"
    assert driver.tell(3, Ack(FIRST)) == [], "not yet at its target"
    driver.save()
    assert UpToDate(zxid) in driver.tell(3, Ack(zxid))


@pytest.mark.parametrize("standing", [Standing.SUSPECT, Standing.BLANK])
def test_members_that_do_not_count_are_synchronised_last(standing):
    """Losing schedule: A and S acked w; S is damaged; B, without w, copies its log to S, and
    then {B, S} looks like a quorum (D5)."""
    driver = leading()
    call(driver, 3, standing=standing, cluster=bytes(16))
    join(driver, 2)
    driver.save(3)
    assert driver.tell(3, AckEpoch(True, [], 0)) == [] and driver.snapshots == []
    driver.tell(2, Ack(FIRST))
    assert driver.snapshots == [3]


def test_a_joined_member_counts_from_then_on():
    driver = serving()
    join(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    proof = prove(driver, 3)
    assert told_up_to_date(acknowledged(driver, 2, proof))
    driver.zab.link_down(2, driver.now)
    zxid = driver.zab.propose(EntryKind.TXN, b"x")
    driver.save()
    driver.tell(3, Ack(zxid))
    assert driver.zab.log.committed == proof
    driver.tell(3, Joined())
    assert driver.zab.log.committed == zxid


def test_only_members_are_timed():
    driver = serving()
    for sid in (3, 1000):
        join(driver, sid)
        assert told_up_to_date(driver.tell(sid, Ack(FIRST)))
    zxid = driver.zab.propose(EntryKind.TXN, b"x")
    driver.zab.time_proposals(driver.now)
    driver.save()
    driver.now += 7
    for sid in (3, 1000):
        driver.tell(sid, Ack(zxid))
    acks = driver.zab.member.timings.acks
    assert 1000 not in acks
    assert acks[3].summary().total == 7


def prove(driver, newcomer):
    """It has all entries; then the leader proposes one, which is durable on some members."""
    before = driver.zab.log.last
    assert not told_up_to_date(driver.tell(newcomer, Ack(before)))
    proof = driver.zab.log.last
    assert proof == before + 1
    assert driver.zab.log.entries[-1].kind == EntryKind.PROOF
    driver.save()
    assert not told_up_to_date(driver.tell(newcomer, Ack(proof))), (
        "its own acknowledgement proves nothing"
    )
    assert driver.zab.log.committed == before
    return proof


def acknowledged(driver, sid, zxid):
    """The messages to 3 when this member acknowledges that entry."""
    driver.zab.receive(sid, Ack(zxid), driver.now)
    return driver.sent(3)


def test_any_later_entry_proves_that_it_still_leads_but_no_earlier_one():
    """A leader that is cut off could otherwise form a quorum with a member that was wiped."""
    driver = serving()
    under_way = driver.zab.propose(EntryKind.TXN, b"proposed before it came")
    call(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    later = driver.zab.propose(EntryKind.TXN, b"and after")
    driver.save()
    promise(driver, 3)
    driver.save()
    assert not told_up_to_date(acknowledged(driver, 3, later))
    assert not told_up_to_date(acknowledged(driver, 2, under_way))
    assert driver.zab.log.last == later, "a proof is already on its way"
    assert told_up_to_date(acknowledged(driver, 2, later))


def test_joined_before_up_to_date_ends_the_link():
    driver = serving()
    join(driver, 3, LOG[:4], standing=Standing.BLANK, cluster=bytes(16))
    driver.tell(3, Joined())
    assert driver.closed == [3]


def test_snap_sends_a_snapshot_and_all_entries_behind_it():
    driver = serving()
    zxid = driver.zab.propose(EntryKind.TXN, b"not committed")
    call(driver, 3)
    sent = driver.tell(3, AckEpoch(True, [], 0))
    assert driver.snapshots == [3]
    chain = driver.zab.log.chain_at(FIRST)
    assert chain is not None
    voters = VOTERS.at(zxids.make(1, 2)).encode()
    assert sent == [SnapBegin(FIRST, chain, zxid, voters)]
    assert driver.zab.snapshot_room(3) == OPTIONS.inflight_bytes_max
    chunk = bytes(OPTIONS.inflight_bytes_max // 8)
    for _ in range(9):
        driver.zab.snapshot_chunk(3, chunk)
    assert driver.zab.snapshot_room(3) == 0
    assert driver.sent(3) == [SnapChunk(chunk)] * 9, "no entries before the end of the snapshot"
    driver.tell(3, SnapAck(3, FIRST))
    assert driver.zab.snapshot_room(3) == 2 * len(chunk)
    driver.zab.snapshot_end(3, 99)
    end, frame = driver.sent(3)
    assert end == SnapEnd(99) and isinstance(frame, Propose)
    assert [z for z, _, _ in frame.entries] == [zxid]
    assert driver.zab.snapshot_room(3) is None


def test_a_snapshot_for_a_lost_link_is_dropped():
    driver = serving()
    call(driver, 3)
    driver.tell(3, AckEpoch(True, [], 0))
    driver.zab.link_down(3, driver.now)
    assert driver.zab.snapshot_room(3) is None


# --- broadcast


def test_one_frame_per_learner_and_pass():
    driver = serving()
    join(driver, 4)
    driver.save()
    driver.tell(4, Ack(FIRST))
    zxids_of = [driver.zab.propose(EntryKind.TXN, b"%d" % n) for n in range(20)]
    assert len(driver.sent()) == 2
    driver.save()
    sent = driver.tell(2, Ack(zxids_of[-1]))
    assert sent == [Commit(zxids_of[-1], zxids_of[-1], 5)], "the observer gets an equal frame"
    assert driver.zab.log.committed == zxids_of[-1]


def test_doubled_acks_of_one_learner_count_once():
    """ZOOKEEPER-1113, with five voters."""
    options = replace(OPTIONS, voters=VoterSet.of([1, 2, 3, 4, 5]))
    voters = options.voters.encode()
    driver = Driver(
        member(2, voters=voters, proposed_voters=voters), log_to((1, 1), (2, 1)), options=options
    )
    driver.zab.decide(1, driver.now)
    for sid in (2, 3):
        call(driver, sid)
    driver.save()
    for sid in (2, 3):
        promise(driver, sid, log_to((1, 1), (2, 1)))
    driver.save()
    driver.tell(2, Ack(FIRST), Ack(FIRST), Ack(FIRST))
    assert driver.zab.log.committed < FIRST
    driver.tell(3, Ack(FIRST))
    assert driver.zab.log.committed >= FIRST


def test_a_founder_is_a_member_once_the_voter_set_is_committed():
    """(e,1) is not enough: a member that has only that entry may found another ensemble."""
    driver = Driver(None, [])
    driver.zab.decide(1, driver.now)
    for sid in (2, 3):
        call(driver, sid, epoch=0, standing=Standing.BLANK, cluster=bytes(16))
    driver.save()
    epoch_entry, set_entry = zxids.make(1, 1), zxids.make(1, 2)
    for sid in (2, 3):
        promise(driver, sid, [])
    driver.save()
    assert driver.zab.log.last == epoch_entry
    sent = [*driver.tell(2, Ack(epoch_entry)), *driver.save()]
    assert driver.zab.log.committed == epoch_entry and driver.zab.log.last == set_entry
    assert standing_of(driver) == Standing.FOUNDING
    assert not any(isinstance(message, UpToDate) for message in sent)
    sent = [*driver.tell(2, Ack(set_entry)), *driver.save()]
    assert standing_of(driver) == Standing.MEMBER
    assert UpToDate(set_entry) in sent


@pytest.mark.parametrize("zxid", [FIRST + 1, LAST])
def test_an_ack_of_unsent_entries_or_a_lower_one_ends_the_link(zxid):
    driver = serving()
    driver.tell(2, Ack(zxid))
    assert driver.closed == [2]


def test_a_pass_sends_a_learner_its_share_and_an_ack_brings_the_next():
    driver = serving()
    write(driver, 2, data=bytes(2 * BYTES_PER_PASS))  # the link proves to be fast
    sent = [driver.zab.propose(EntryKind.TXN, bytes(BYTES_PER_PASS // 2)) for _ in range(4)]

    def proposed(messages):
        return [row[0] for each in messages if isinstance(each, Propose) for row in each.entries]

    assert proposed(driver.sent(2)) == sent[:2]
    assert proposed(driver.tell(2, Ack(sent[0]))) == sent[2:]


def test_a_slow_learner_costs_limited_memory():
    """It gets a limited amount of unacknowledged entries; after that it has to come for a SNAP."""
    options = replace(OPTIONS, window_bytes_max=20_000, inflight_bytes_max=2_000)
    driver = serving(options=options)
    join(driver, 3)
    driver.save()
    frames = 0
    for _ in range(200):
        zxid = driver.zab.propose(EntryKind.TXN, b"x" * 200)
        frames += sum(isinstance(m, Propose) for m in driver.save(3))
        driver.tell(2, Ack(zxid))
    assert 3 < frames < 12
    assert driver.zab.log.held_bytes <= 2 * 20_000 + 1_000
    assert driver.closed == [3] and driver.zab.serving
    (warning,) = driver.zab.take_warnings()
    assert warning.startswith("server 3 is too far behind")
    assert driver.zab.take_warnings() == []


def test_writes_under_way_do_not_make_a_learner_too_slow():
    """It lacks less than one window of committed entries; nearly three more are not committed."""
    options = replace(
        OPTIONS, window_bytes_max=20_000, inflight_bytes_max=2_000, frame_bytes_max=1_000
    )
    driver = serving(options=options)
    join(driver, 3)
    driver.save()
    sent = [driver.zab.propose(EntryKind.TXN, b"x" * 800) for _ in range(70)]
    driver.save()
    for zxid in sent[:15]:
        driver.tell(2, Ack(zxid))
    driver.save()
    window = driver.zab.log
    assert window.applied == sent[14] and window.held_bytes > 3 * 20_000
    assert driver.closed == []


def test_a_learner_that_is_a_little_behind_is_not_dropped_with_a_slow_one():
    """Server 2 acknowledges at once, 3 is silent, and 4 comes to lack a few committed entries."""
    options = replace(
        OPTIONS, window_bytes_max=20_000, inflight_bytes_max=2_000, frame_bytes_max=1_000
    )
    driver = serving(options=options)
    join(driver, 3)
    join(driver, 4)
    driver.save()
    sent = [driver.zab.propose(EntryKind.TXN, b"x" * 800) for _ in range(80)]
    driver.save()
    for at, zxid in enumerate(sent[:70]):
        driver.tell(2, Ack(zxid))
        if at >= 5:
            driver.tell(4, Ack(sent[at - 5]))
    assert driver.closed == [3]


@pytest.mark.parametrize("windows", [4, 15, 17])
def test_entries_written_during_a_snapshot_are_kept_for_the_learner(windows):
    """Up to a limit. Otherwise, under steady writes, the next snapshot would be as late as this
    one."""
    bytes_max = 20_000
    driver = serving(
        options=replace(
            OPTIONS, window_bytes_max=bytes_max, inflight_bytes_max=8_000, frame_bytes_max=2_000
        )
    )
    call(driver, 3)
    driver.tell(3, AckEpoch(True, [], 0))
    driver.save()
    while driver.zab.log.held_bytes < windows * bytes_max and 3 not in driver.closed:
        zxid = driver.zab.propose(EntryKind.TXN, b"x" * 200)
        driver.save()
        driver.tell(2, Ack(zxid))
        if driver.zab.log.base > FIRST:
            break
    driver.zab.snapshot_end(3, 99)
    progress = driver.zab._leading.progress[3] if driver.zab._leading else None
    assert progress is not None
    driver.save()
    while driver.closed == [] and progress.acked < driver.zab.log.last:
        driver.tell(3, Ack(progress.sent))  # it is up to date long before it has caught up
        driver.save()
    assert (driver.closed == [3]) is (windows > 16)


# --- giving up


def hang(*acking):
    """Its disk has been writing one batch for longer than syncLimit; those learners have it
    durable."""
    driver = serving(options=replace(OPTIONS, elects=True))
    join(driver, 3)
    driver.save()
    driver.tell(3, Ack(FIRST))
    driver.save()
    zxid = driver.zab.propose(EntryKind.TXN, b"not durable here")
    driver.sent()
    for sid in acking:
        driver.tell(sid, Ack(zxid))
    begun = driver.now
    while not gave_up(driver) and driver.now - begun <= OPTIONS.sync_ms + 3 * OPTIONS.beat_ms:
        driver.pass_time(OPTIONS.beat_ms)
        for ping in [m for m in driver.sent(2) if isinstance(m, Ping)]:
            driver.tell(2, ping)
    assert driver.now - begun > OPTIONS.sync_ms
    return driver


def test_a_leader_with_a_hung_disk_stays_if_no_quorum_goes_on_without_it():
    assert hang(2).zab.serving


def test_a_leader_with_a_hung_disk_gives_up_and_gets_no_votes():
    driver = hang(2, 3)
    assert gave_up(driver)
    assert driver.zab.why_looking == "this server's disk has written nothing within syncLimit"
    assert driver.is_writing()
    assert driver.zab.election.vote == NOBODY
    driver.save()
    assert driver.zab.election.vote.leader == 1, "it is a candidate again"


def test_a_busy_disk_is_not_taken_for_a_hung_one():
    driver = serving()
    for _ in range(40):
        driver.zab.propose(EntryKind.TXN, b"x")
        driver.pass_time(OPTIONS.beat_ms)
        for ping in [m for m in driver.sent(2) if isinstance(m, Ping)]:
            driver.tell(2, ping)
        driver.save()
    assert driver.zab.serving


class BatchingLeader:
    """A serving leader whose proposals wait to form batches."""

    def __init__(self):
        self.driver = serving(options=replace(OPTIONS, batch_ms=4))
        self.zab = self.driver.zab
        self.zab.ready(self.zab.log.applied, 5, self.driver.now)

    def propose(self, count):
        for _ in range(count):
            self.zab.propose(EntryKind.TXN, b"x")

    def leave(self):
        """Number of entries that one pass sends to learner 2."""
        ready = self.zab.ready(self.zab.log.applied, 5, self.driver.now)
        if ready.disk is not None:
            self.driver.batch = ready.disk
        sent = [message for sid, message in ready.peers if sid == 2]
        return sum(len(each.entries) for each in sent if isinstance(each, Propose))

    def arrive(self):
        """All entries that were sent are durable on all members."""
        number, self.driver.batch = self.driver.batch.number, None
        self.zab.saved(number, self.driver.now)
        self.zab.receive(2, Ack(self.zab.log.due), self.driver.now)

    def let_wait(self, count):
        """Propose so many entries, which wait for more, since the last batch was larger."""
        self.propose(3 * count)
        assert self.leave() == 3 * count
        self.arrive()
        self.propose(count)
        assert self.leave() == 0


def test_enough_proposals_can_be_hurried_once_the_last_batch_is_committed():
    leader = BatchingLeader()
    leader.let_wait(2)
    assert not leader.zab.hurry(3) and leader.leave() == 0
    assert leader.zab.hurry(2) and leader.leave() == 2
    leader.propose(2)
    assert not leader.zab.hurry(2) and leader.leave() == 0


def test_a_batch_waits_for_the_commit_of_the_last_one():
    leader = BatchingLeader()
    leader.propose(2)
    assert leader.leave() == 2
    leader.propose(3)
    assert leader.leave() == 0
    leader.arrive()
    leader.propose(1)
    assert leader.leave() == 4


def test_the_timer_is_due_when_a_batch_has_waited_long_enough():
    """Learners that are far away get the next batch before they have answered the last one."""
    leader = BatchingLeader()
    leader.propose(1)
    assert leader.leave() == 1
    leader.propose(2)
    assert leader.leave() == 0
    due = leader.zab.deadline()
    assert due == leader.driver.now + 4
    leader.driver.now = due - 1
    assert leader.leave() == 0
    leader.driver.pass_time(1)
    assert leader.leave() == 2


def test_a_resigning_leader_sends_waiting_entries_first():
    """Otherwise the next leaders, elected without these entries, give way to a log that has
    them."""
    leader = BatchingLeader()
    leader.let_wait(2)
    leader.zab.resign("for a test", leader.driver.now)
    assert leader.leave() == 2
    leader.driver.pass_time(0)
    assert gave_up(leader.driver)


def test_a_resigning_leader_sends_more_than_the_share_of_a_pass():
    driver = serving()
    sent = [driver.zab.propose(EntryKind.TXN, bytes(BYTES_PER_PASS // 2)) for _ in range(4)]
    driver.zab.resign("for a test", driver.now)
    frames = [each for each in driver.sent(2) if isinstance(each, Propose)]
    assert [row[0] for each in frames for row in each.entries] == sent


def test_waiting_entries_are_logged_when_a_leadership_ends():
    leader = BatchingLeader()
    leader.let_wait(2)
    leader.zab.on_digest_mismatch(leader.driver.now)
    assert gave_up(leader.driver)
    leader.driver.sent()
    batch = leader.driver.batch
    assert isinstance(batch.steps[0], Append) and len(batch.steps[0].entries) == 2


def test_the_record_of_a_voter_set_is_written_behind_its_entry():
    leader = BatchingLeader()
    leader.let_wait(2)
    leader.zab.propose_voters(Members({1: Voter(), 2: Voter()}))
    assert leader.leave() == 3
    batch = leader.driver.batch
    assert [type(step) for step in batch.steps] == [Append, WriteIdentity]


def test_a_leader_without_a_quorum_stops_serving():
    driver = serving()
    driver.pass_time(OPTIONS.sync_ms - OPTIONS.beat_ms)
    assert driver.zab.serving
    driver.pass_time(2 * OPTIONS.beat_ms)
    assert gave_up(driver)


def test_pings_keep_a_leadership_alive():
    driver = serving()
    for _ in range(40):
        driver.pass_time(OPTIONS.beat_ms)
        pings = [m for m in driver.sent(2) if isinstance(m, Ping)]
        assert len(pings) == 1, "once per half tick"
        driver.tell(2, pings[0])
    assert driver.zab.serving


def test_a_leader_yields_to_a_later_promise_only_once_in_a_while():
    """The member cannot join this epoch. The leader can begin a later one, but not all the time."""
    driver = serving()
    call(driver, 3, epoch=8)
    assert gave_up(driver)
    driver.zab.decide(1, driver.now)
    call(driver, 2, epoch=3)
    assert LeaderInfo(9, CLUSTER, False) in driver.save(2), "above what 3 had promised"
    promise(driver, 2, driver.zab.log.entries)
    driver.save()
    driver.tell(2, Ack(zxids.make(9, 1)))
    assert driver.zab.serving
    call(driver, 3, epoch=20)
    assert driver.zab.serving and driver.closed[-1] == 3
    driver.now += OPTIONS.yield_ms
    driver.zab.receive(
        2, Ping(driver.zab._leading.rounds.round if driver.zab._leading else 0, b""), 0
    )
    call(driver, 3, epoch=20)
    assert gave_up(driver)


def test_a_leadership_is_confirmed_by_a_later_round():
    """C5: the answers must be to a round that began after the question."""
    driver = serving()
    driver.pass_time(OPTIONS.beat_ms)
    (early,) = (m for m in driver.sent(2) if isinstance(m, Ping))
    token = driver.zab.confirm_leadership()
    assert driver.zab.confirm_leadership() == token, "one round for the whole pass"
    driver.zab.receive(2, early, driver.now)
    assert driver.zab.confirmed < token
    (ping,) = (m for m in driver.sent(2) if isinstance(m, Ping))
    driver.tell(2, ping)
    assert driver.zab.confirmed >= token


def test_an_answer_to_an_unknown_round_ends_the_link():
    driver = serving()
    driver.tell(2, Ping(1000, b""))
    assert driver.closed == [2]


def test_a_leader_that_stood_still_asks_its_quorum_before_it_serves():
    driver = serving()
    driver.stand_still(20 * OPTIONS.sync_ms)
    assert driver.is_paused() and driver.zab.serving, "waiting messages are read first"
    (ping,) = (m for m in driver.sent(2) if isinstance(m, Ping))
    driver.tell(2, ping)
    assert not driver.is_paused()
    driver.pass_time(OPTIONS.beat_ms)
    assert driver.zab.serving


def serving_with_failover(own_ms, learners_ms):
    driver = leading(options=replace(OPTIONS, failover_ms=own_ms))
    call(driver, 2)
    driver.save()
    driver.tell(2, Terms(learners_ms, False, False))
    promise(driver, 2)
    driver.save()
    driver.tell(2, Ack(FIRST))
    assert driver.zab.serving
    return driver


@pytest.mark.parametrize(
    ("own_ms", "learners_ms", "agreed_ms"), [(1200, 3000, 3000), (3000, 1200, 3000), (1200, 0, 0)]
)
def test_the_longest_failover_time_of_all_members_applies(own_ms, learners_ms, agreed_ms):
    assert serving_with_failover(own_ms, learners_ms).zab.failover_ms == agreed_ms


def test_a_leader_that_was_held_up_for_the_failover_time_trusts_no_old_answer():
    """Its learner may have elected another leader since it sent that answer."""
    driver = serving_with_failover(1200, 1200)
    driver.pass_time(200)
    old = [m for m in driver.sent(2) if isinstance(m, Ping)][-1]
    driver.now += 1500
    driver.tell(2, old)
    driver.zab.handle_timer(driver.now)
    assert driver.is_paused()
    driver.tell(2, *[m for m in driver.sent(2) if isinstance(m, Ping)])
    assert not driver.is_paused()


@pytest.mark.parametrize(
    ("closed_after_ms", "why"),
    [
        (0, "too few followers are connected for a quorum"),
        (OPTIONS.sync_ms * 3 // 4, "no answer from a quorum within failoverTimeout"),
        (2 * OPTIONS.sync_ms, "no answer from a quorum within syncLimit"),
    ],
)
def test_a_leader_names_what_cost_it_the_quorum(closed_after_ms, why):
    driver = serving_with_failover(OPTIONS.sync_ms // 2, OPTIONS.sync_ms // 2)
    leader = driver.zab.active
    while driver.now < 2 * OPTIONS.sync_ms:
        driver.pass_time(OPTIONS.beat_ms)
        driver.tell(2, *[m for m in driver.sent(2) if isinstance(m, Ping)])
    driver.pass_time(closed_after_ms)
    leader.link_down(2)
    driver.pass_time(OPTIONS.beat_ms)
    assert leader.failed == why


def test_a_leader_that_stood_still_too_long_resigns():
    driver = serving()
    driver.stand_still(20 * OPTIONS.sync_ms)
    driver.pass_time(OPTIONS.beat_ms)
    assert gave_up(driver)


def test_a_leader_that_gives_up_closes_all_links():
    driver = serving()
    driver.pass_time(2 * OPTIONS.sync_ms)
    driver.sent()
    assert driver.closed == [2] and driver.zab.member.outbox.links == {}


def test_learners_may_call_before_the_election_is_over():
    driver = Driver(member(2), LOG)
    assert call(driver, 2) == [] and driver.closed == []
    driver.zab.decide(1, driver.now)
    assert driver.save(2) == [LeaderInfo(3, CLUSTER, False)]
    driver = Driver(member(2), LOG)
    call(driver, 2)
    driver.zab.decide(3, driver.now)
    driver.sent()
    assert driver.closed == [2], "it is refused as soon as it calls"


def test_a_leader_with_a_wrong_digest_resigns():
    driver = serving()
    driver.zab.on_digest_mismatch(driver.now)
    assert gave_up(driver) and not driver.zab.member.may_lead


# --- voter sets


def test_a_joint_set_needs_both_quorums():
    """ZOOKEEPER-1699: the old voters alone do not decide."""
    driver = serving()
    for sid in (3, 4):
        join(driver, sid)
        driver.save()
        driver.tell(sid, Ack(FIRST))
    new = VoterSet.of([1, 4]).members
    assert not driver.zab.may_change_voters(VoterSet.of([8, 9]).members)
    assert driver.zab.may_change_voters(new)
    joint = driver.zab.propose_voters(new)
    assert not driver.zab.may_change_voters(new), "one change at a time"
    driver.save()
    driver.tell(2, Ack(joint))
    driver.tell(3, Ack(joint))
    assert driver.zab.log.committed == FIRST, "they are no quorum of the new set"
    driver.tell(4, Ack(joint))
    assert driver.zab.log.committed == joint
    final = driver.zab.log.last
    assert final == joint + 1, "the new set alone follows by itself"
    driver.save()
    driver.tell(4, Ack(final))
    assert driver.zab.log.committed == final and driver.zab.member.voters.voters() == [
        1,
        4,
    ]
    driver.save()
    assert VoterSet.decode(driver.zab.member.durable.voters).voters() == [1, 4]


def test_a_leader_that_is_voted_out_leaves():
    driver = serving()
    for sid in (3, 4):
        join(driver, sid)
        driver.save()
        driver.tell(sid, Ack(FIRST))
    joint = driver.zab.propose_voters(VoterSet.of([2, 3, 4]).members)
    driver.save()
    told = []
    for zxid in (joint, joint + 1):
        for sid in (2, 3, 4):
            told += driver.tell(sid, Ack(zxid))
    assert Commit(joint + 1, 0, 0) in [
        Commit(m.committed, 0, 0) for m in told if isinstance(m, Commit)
    ]
    assert driver.applied[-1] == joint + 1, "the change is answered before this server leaves"
    driver.pass_time(0)
    assert gave_up(driver) and driver.zab.why_looking == "no longer a voter"


def test_a_change_of_voters_may_take_the_last_zxid_of_an_epoch():
    options = replace(OPTIONS, epoch_entries_max=(FIRST & zxids.COUNTER_MAX) + 2)
    driver = serving(options=options)
    joint = driver.zab.propose_voters(VoterSet.of([1, 2]).members)
    driver.save()
    driver.tell(2, Ack(joint))
    assert driver.zab.log.last == joint + 1, "the set that follows it"
    assert not driver.zab.serving
    driver.save()
    driver.tell(2, Ack(joint + 1))
    driver.pass_time(0)
    assert gave_up(driver) and driver.zab.why_looking == "the epoch has no zxids left"


# --- order

MESSAGES = [
    FollowerInfo(2, Standing.MEMBER, CLUSTER),
    AckEpoch(True, [], 0),
    SnapAck(0, 0),
    Ack(0),
    Joined(),
    ReplicaMessage(b""),
    LeaderInfo(3, CLUSTER, False),
    Diff(0, 0, 0),
    Commit(0, 0, 0),
]


def at_stage(stage):
    driver = serving()
    driver.zab.link_up(3, driver.now)
    if stage in (None, Stage.CALLED):
        if stage:
            driver = leading()
            call(driver, 3)
        return driver
    driver.tell(3, FollowerInfo(2, Standing.MEMBER, CLUSTER))
    driver.save()
    if stage is Stage.PROMISED:
        driver = leading()
        call(driver, 2)
        call(driver, 3, standing=Standing.SUSPECT)
        driver.save()
        driver.tell(3, AckEpoch(True, [], 0))
    elif stage is Stage.SNAPSHOT:
        driver.tell(3, AckEpoch(True, [], 0))
    elif stage is Stage.STREAMING:
        promise(driver, 3)
    return driver


ILLEGAL = [
    (stage, message)
    for stage in (None, *Stage)
    for message in MESSAGES
    if (stage, type(message)) not in LEGAL
]


@pytest.mark.parametrize(("stage", "message"), ILLEGAL)
def test_a_message_out_of_order_ends_the_link(stage, message):
    driver = at_stage(stage)
    leading_now = driver.zab._leading
    progress = leading_now.progress.get(3)
    assert (progress.stage if progress else None) is stage
    driver.tell(3, message)
    assert driver.closed == [3] and 3 not in leading_now.progress


# --- guards of the commit and of the voters


def test_the_promise_of_a_member_that_does_not_count_opens_no_epoch():
    driver = leading()
    call(driver, 2)
    call(driver, 3, standing=Standing.SUSPECT)
    driver.save()
    promise(driver, 3)
    assert driver.zab.log.last == LAST


def test_the_leaders_own_promise_counts_only_when_it_is_on_disk():
    """An earlier write of the disk ends first."""
    driver = leading()
    driver.zab.member.write_identity()
    driver.sent()
    call(driver, 2)
    number, driver.batch = driver.batch.number, None
    driver.zab.saved(number, driver.now)
    assert driver.sent(2) == [] and driver.zab.active.promises == set()


def test_a_learner_with_entries_of_this_epoch_is_not_ahead():
    """It comes back before the leader is established."""
    driver = leading()
    join(driver, 2)
    driver.zab.link_down(2, driver.now)
    call(driver, 2, epoch=3)
    promise(driver, 2, driver.zab.log.entries, fresh=False)
    assert driver.zab.role is Role.LEADING


def test_a_later_promise_of_a_member_that_does_not_count_unseats_no_leader():
    driver = serving()
    call(driver, 3, epoch=9, standing=Standing.SUSPECT)
    assert driver.zab.serving and driver.closed == [3]


def test_a_learner_that_leaves_before_its_proof_is_forgotten():
    driver = serving()
    join(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    proof = prove(driver, 3)
    driver.zab.link_down(3, driver.now)
    driver.tell(2, Ack(proof))
    assert driver.zab.log.committed == proof


def test_a_full_epoch_takes_no_proof():
    driver = serving(options=replace(OPTIONS, epoch_entries_max=2))
    last = write(driver)
    join(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    driver.tell(3, Ack(last))
    assert driver.zab.log.last == last


def test_a_full_epoch_leaves_the_final_voter_set_to_the_next():
    driver = serving(options=replace(OPTIONS, epoch_entries_max=2))
    joint = driver.zab.propose_voters(VoterSet.of([1, 2]).members)
    driver.save()
    driver.tell(2, Ack(joint))
    assert driver.zab.log.last == joint


def test_a_leader_serves_only_when_it_has_applied_the_history():
    """The other disks have committed more than a window that its own lacks."""
    driver = leading(options=replace(OPTIONS, window_bytes_max=10))
    for sid in (2, 3):
        call(driver, sid)
    driver.save()
    for sid in (2, 3):
        promise(driver, sid)
    for sid in (2, 3):
        driver.tell(sid, Ack(FIRST))
    assert driver.zab.log.committed == FIRST and not driver.zab.serving
    driver.save()
    assert driver.zab.serving


def test_the_final_voter_set_waits_for_the_commit_of_the_joint_one():
    driver = serving()
    before = write(driver)
    new = VoterSet.of([1, 2]).members
    joint = driver.zab.propose_voters(new)
    driver.save()
    driver.tell(2, Ack(before))
    assert driver.zab.log.last == joint and not driver.zab.may_change_voters(new)
    driver.tell(2, Ack(joint))
    assert not driver.zab.may_change_voters(new), "the final set is not committed"
    driver.save()
    driver.tell(2, Ack(joint + 1))
    assert driver.zab.may_change_voters(new)


def test_new_voters_need_a_quorum_that_is_up_to_date_and_has_joined():
    new = VoterSet.of([1, 3]).members
    driver = serving()
    join(driver, 3)
    assert not driver.zab.may_change_voters(new)
    driver = serving()
    join(driver, 3, standing=Standing.BLANK, cluster=bytes(16))
    driver.tell(2, Ack(prove(driver, 3)))
    assert not driver.zab.may_change_voters(new)
    driver.tell(3, Joined())
    assert driver.zab.may_change_voters(new)


def voted_out(**changes):
    """The final set, without the leader, is about to be committed."""
    driver = with_followers(3, **changes)
    final = driver.zab.propose_voters(VoterSet.of([2, 3]).members) + 1
    driver.save()
    for sid in (2, 3):
        driver.tell(sid, Ack(final - 1))
    driver.save()
    driver.tell(2, Ack(final))
    return driver, final


def test_a_leader_that_is_voted_out_sends_all_that_it_has_and_changes_no_voters():
    driver, final = voted_out(options=replace(OPTIONS, batch_ms=4))
    write(driver)
    waiting = [driver.zab.propose(EntryKind.TXN, bytes(BYTES_PER_PASS)) for _ in range(3)]
    driver.zab.receive(3, Ack(final), driver.now)
    assert not driver.zab.may_change_voters(VoterSet.of([1, 2]).members)
    assert [m for m in driver.sent(2) if isinstance(m, Propose)][-1].entries[-1][0] == waiting[-1]


def test_a_leader_that_is_voted_out_stays_until_it_has_applied_the_change():
    driver, final = voted_out()
    driver.zab.receive(3, Ack(final), driver.now)
    driver.zab.ready(0, 0, driver.now)
    driver.pass_time(0)
    assert driver.zab.role is Role.LEADING
