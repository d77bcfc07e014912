"""What begins and ends with a link or a role, and when a member has work for a pass."""

from dataclasses import replace

import pytest

from tests.zab import leaders
from tests.zab.learners import NEW, OLD, TARGET, following, gave_up, linked, promised, propose
from tests.zab.scripted import CLUSTER, OPTIONS, Driver, log_to, member, vote_from
from tests.zab.voters import ELECTING, Voter
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import (
    NO_VOTE,
    Ack,
    AckEpoch,
    Commit,
    Diff,
    FollowerInfo,
    LeaderInfo,
    Ping,
    ReplicaMessage,
    Role,
    Standing,
    Successor,
    Trunc,
    UpToDate,
)
from zkpy.zab.learner import MARKS_MAX

CALL = FollowerInfo(2, Standing.MEMBER, CLUSTER)


# --- learners that call before the election here is over


def called(*messages):
    driver = Driver(member(2), OLD)
    driver.zab.link_up(2, driver.now)
    driver.tell(2, *messages)
    return driver


def offers_after_its_election(driver):
    driver.zab.decide(1, driver.now)
    leaders.call(driver, 3)
    driver.save()
    return 2 in driver.zab.active.progress


def test_an_early_call_is_answered_after_the_election():
    driver = called(CALL)
    assert driver.zab.has_links and offers_after_its_election(driver)


@pytest.mark.parametrize("messages", [[Ack(0)], [CALL, CALL], [CALL, Ack(0)]])
def test_any_other_early_message_ends_the_link(messages):
    driver = called(*messages)
    assert driver.closed == [2] and not driver.zab.has_links
    assert not offers_after_its_election(driver)


def test_a_caller_that_has_hung_up_is_forgotten():
    driver = called(CALL)
    driver.zab.link_down(2, driver.now)
    driver.tell(2, CALL)
    assert not driver.zab.has_links and not offers_after_its_election(driver)


def test_a_caller_keeps_its_link_when_the_search_begins_again():
    driver = called(CALL)
    driver.zab.on_digest_mismatch(driver.now)
    driver.sent()
    assert driver.zab.counts.looked == 2 and driver.closed == []


# --- the end of a link


@pytest.mark.parametrize("end", ["link_down", "drop_link"])
def test_messages_for_a_link_that_has_ended_are_not_sent_on_the_next_one(end):
    driver = leaders.with_followers(3)
    zab = driver.zab
    driver.pass_time(OPTIONS.beat_ms)
    assert zab.send(2, b"two") and zab.send(3, b"three")
    zab.link_down(3, driver.now) if end == "link_down" else zab.drop_link(3, "a test", driver.now)
    assert not zab.send(3, b"late") and zab.learners == [2]
    driver.sent()
    assert [(to, type(each)) for to, each in driver.last.peers] == [(2, Ping), (2, ReplicaMessage)]
    assert driver.closed == ([3] if end == "drop_link" else [])


def test_the_order_to_close_a_link_that_has_ended_does_not_hit_the_next_one():
    driver = leaders.with_followers(3)
    driver.zab.drop_link(3, "a test", driver.now)
    driver.zab.link_down(3, driver.now)
    driver.zab.drop_link(3, "a test", driver.now)
    driver.sent()
    assert driver.closed == []


def test_a_learner_keeps_its_leader_when_another_link_ends():
    driver = following()
    driver.zab.link_up(3, driver.now)
    driver.zab.link_down(3, driver.now)
    driver.zab.decide(3, driver.now)
    assert driver.zab.serving and driver.zab.leader == 2


def test_what_an_old_leader_has_sent_does_not_reach_the_replica():
    driver = following()
    driver.tell(2, ReplicaMessage(b"late"), Ping(1))
    driver.zab.drop_link(2, "it cannot be decoded", driver.now)
    assert driver.zab.take_replica_messages() == driver.zab.take_pings() == []
    assert (driver.zab.leader, driver.zab.why_looking) == (None, "it cannot be decoded")


def test_a_failed_attempt_is_no_lost_leader():
    driver = promised(Driver(member(2), OLD))
    driver.zab.link_down(2, driver.now)
    assert driver.zab.lost is None


def test_no_message_of_a_replica_is_sent_before_the_synchronisation():
    assert not called(CALL).zab.send(2, b"early")
    assert not promised(Driver(member(2), OLD)).zab.send(2, b"early")
    leader = leaders.serving()
    leaders.call(leader, 3)
    leader.zab.link_up(4, leader.now)
    assert not leader.zab.send(3, b"early") and not leader.zab.send(4, b"early")
    assert leader.zab.learners == [2]


# --- a learner's checks


@pytest.mark.parametrize(("zxid", "chain"), [(OLD[2].zxid, OLD[3].chain), (OLD[3].zxid, 1)])
def test_a_diff_must_continue_the_log(zxid, chain):
    driver = promised(Driver(member(2), OLD))
    assert driver.tell(2, Diff(zxid, chain, TARGET.zxid)) == [] and gave_up(driver)


def test_a_learner_that_is_asked_to_cut_committed_entries_writes_nothing_more():
    driver = promised(Driver(member(2), OLD, OLD[3].zxid))
    driver.zab.receive(2, Trunc(OLD[1].zxid, OLD[1].chain, TARGET.zxid), driver.now)
    driver.zab.member.write_identity()
    assert driver.zab.take_batch(0, 0, driver.now) is None and gave_up(driver)


def test_a_learner_that_lacks_nothing_is_synchronised_by_the_diff_alone():
    driver = promised(Driver(member(2), NEW))
    driver.tell(2, Diff(NEW[-1].zxid, NEW[-1].chain, NEW[-1].zxid), UpToDate(0))
    assert driver.zab.serving


def test_a_learner_reports_no_sessions_before_it_is_synchronised():
    driver = promised(Driver(member(2), OLD))
    driver.zab.fill_pings_by(lambda number: Ping(number, b"sessions"))
    assert driver.tell(2, Ping(7)) == [Ping(7)]


def test_a_log_of_very_many_epochs_is_described_by_the_newest_and_by_its_floor():
    entries = log_to(*[(epoch, 1) for epoch in range(1, 2 * MARKS_MAX)])
    driver = Driver(member(2 * MARKS_MAX), entries)
    linked(driver)
    _, ack = driver.tell(2, LeaderInfo(2 * MARKS_MAX, CLUSTER, False))
    newest = [entry.zxid for entry in reversed(entries)][: MARKS_MAX - 1]
    assert [zxid for zxid, _ in ack.marks] == [*newest, 0]


def test_the_digest_of_an_entry_waits_until_that_entry_is_applied():
    driver = following()
    more = propose(NEW[5:6], committed=TARGET.zxid)
    driver.zab.receive(2, Commit(TARGET.zxid, TARGET.zxid, 5), driver.now)
    assert driver.zab.take_digest(TARGET.zxid) is None, "that entry is applied already"
    driver.zab.receive(2, more, driver.now)
    driver.zab.receive(2, Commit(NEW[5].zxid, NEW[5].zxid, 6), driver.now)
    driver.zab.ready(TARGET.zxid, 0, driver.now)
    assert driver.zab.take_digest(NEW[5].zxid) == 6


def test_a_learner_keeps_no_more_entries_in_memory_than_its_window():
    driver = following()
    driver.zab.log.bytes_max = 1
    driver.sent()
    assert driver.zab.log.entries == []


# --- a learner's timers


def test_a_leader_that_only_pings_is_left_after_init_limit():
    driver = Driver(member(2), OLD)
    linked(driver)
    for _ in range(OPTIONS.init_ms // 1000 - 1):
        driver.pass_time(1000)
        driver.tell(2, Ping(1))
    driver.pass_time(999)
    assert driver.zab.leader == 2
    driver.pass_time(1)
    assert gave_up(driver)


def test_the_wait_for_a_link_may_be_longer_than_sync_limit():
    options = replace(OPTIONS, connect_ticks=2 * OPTIONS.sync_ticks)
    driver = Driver(member(2), OLD, options=options)
    driver.zab.decide(2, driver.now)
    driver.pass_time(2 * OPTIONS.sync_ms - 1)
    driver.zab.handle_timer(driver.now)
    assert driver.zab.dial == 2


def test_a_learner_stays_for_the_whole_sync_limit():
    driver = following()
    driver.stand_still(OPTIONS.sync_ms)
    assert driver.zab.serving and not driver.is_paused()


def test_a_learner_that_stood_still_pauses_before_its_next_input_and_waits_half_a_tick():
    driver = following()
    driver.now += OPTIONS.sync_ms + 1
    driver.zab.stood_still(driver.now)
    assert driver.is_paused()
    driver.zab.handle_timer(driver.now + OPTIONS.beat_ms - 1)
    assert driver.zab.leader == 2


def test_a_learner_that_is_synchronised_ignores_a_vote_of_its_leader():
    driver = following()
    driver.zab.receive_vote(2, vote_from(driver.zab, 2, round=5), driver.now)
    assert driver.zab.serving


@pytest.mark.parametrize("failover_ms", [0, 3 * ELECTING.resend_cap_ms])
def test_only_the_successor_is_a_candidate_for_a_while(failover_ms):
    options = replace(ELECTING, failover_ms=failover_ms)
    chosen, other = (following(Voter(entries=OLD, options=options)) for _ in range(2))
    chosen.tell(2, Successor(1))
    other.tell(2, Successor(3))
    other.pass_time(max(failover_ms, ELECTING.resend_cap_ms) - 1)
    assert (chosen.vote, other.vote) == (1, NO_VOTE) and other.zab.role is Role.LOOKING
    other.pass_time(1)
    assert other.vote == 1 and other.zab.why_looking == "the leader hands over to server 3"


def test_only_a_leader_resigns_or_hands_over():
    driver = following()
    driver.zab.resign("a test", driver.now)
    assert not driver.zab.hand_over(None, "a test", driver.now) and driver.zab.serving
    assert driver.zab.confirmed == 0 and driver.zab.snapshot_room(2) is None
    elected = leaders.leading()
    assert not elected.zab.hand_over(None, "a test", elected.now)


# --- work for a pass


def with_snapshot():
    driver = leaders.serving()
    leaders.call(driver, 3)
    driver.tell(3, AckEpoch(True, [], 0))
    return driver


INPUTS = {
    "propose": lambda zab: zab.propose(EntryKind.TXN, b""),
    "confirm_leadership": lambda zab: zab.confirm_leadership(),
    "snapshot_chunk": lambda zab: zab.snapshot_chunk(3, b""),
    "snapshot_end": lambda zab: zab.snapshot_end(3, 0),
    "send": lambda zab: zab.send(2, b""),
    "resign": lambda zab: zab.resign("a test", 1000),
    "permit_bootstrap": lambda zab: zab.permit_bootstrap(1000),
    "link_up": lambda zab: zab.link_up(4, 1000),
    "snap_loaded": lambda zab: zab.snap_loaded(1000),
}


@pytest.mark.parametrize("name", INPUTS)
def test_an_input_asks_for_a_pass(name):
    """The replica leaves out `ready` while nothing has stirred."""
    zab = with_snapshot().zab
    assert not zab.has_ready
    INPUTS[name](zab)
    assert zab.has_ready


def test_a_write_can_go_to_the_disk_before_the_rest_of_its_pass():
    driver = leaders.serving()
    meaning = object()
    zxid = driver.zab.propose(EntryKind.TXN, b"", meaning)
    (append,) = driver.zab.take_batch(0, 0, driver.now).steps
    assert [(entry.zxid, entry.meaning) for entry in append.entries] == [(zxid, meaning)]


def test_a_leader_that_has_failed_serves_no_more_whatever_comes_in_the_same_pass():
    driver = leaders.serving()
    leading = driver.zab.active
    leading.fail("a test")
    leading.maybe_serve()
    assert not leading.serving


def test_only_a_leader_hurries_its_disk():
    assert not following().zab.hurry(0)


def test_the_last_zxid_of_an_epoch_ends_the_service_at_once():
    driver = leaders.serving(options=replace(OPTIONS, epoch_entries_max=2))
    driver.zab.propose(EntryKind.TXN, b"")
    assert not driver.zab.serving


def test_a_hand_over_under_way_keeps_its_successor():
    driver = leaders.with_followers(3)
    leaders.write(driver, 2)
    assert driver.zab.hand_over(3, "first", driver.now)
    driver.zab.hand_over(2, "second", driver.now)
    driver.sent()
    assert driver.zab.role is Role.LEADING, "server 3 still lacks an entry"


def test_a_voter_set_that_the_replica_proposes_is_in_force_at_once():
    driver = leaders.serving()
    zxid = driver.zab.propose(EntryKind.CONFIG, driver.zab.voters.encode())
    assert driver.zab.voters.version == zxid


def test_the_shortest_tick_does_not_make_the_timer_spin():
    driver = leaders.serving(options=replace(OPTIONS, tick_ms=1))
    driver.pass_time(2)
    assert driver.zab.serving


def test_a_leader_passes_a_learners_message_to_its_replica():
    driver = leaders.serving()
    driver.tell(2, ReplicaMessage(b"a write"))
    assert driver.zab.take_replica_messages() == [(2, b"a write")]


def test_a_leader_dials_no_member():
    assert leaders.serving().zab.dial is None


def test_a_synchronised_learner_reports_its_sessions():
    driver = following()
    driver.zab.fill_pings_by(lambda number: Ping(number, b"sessions"))
    assert driver.tell(2, Ping(7)) == [Ping(7, b"sessions")]


def test_the_late_end_of_an_earlier_link_does_not_end_a_new_attempt():
    driver = called(CALL)
    driver.zab.decide(2, driver.now)
    driver.zab.link_down(2, driver.now)
    assert driver.zab.dial == 2


def test_a_successor_is_a_candidate_although_it_has_just_resigned():
    voter = following(Voter(entries=OLD))
    voter.zab.member.suspend_candidacy(until=voter.now + OPTIONS.init_ms)
    voter.tell(2, Successor(1))
    assert voter.vote == 1
