"""When sessions expire, and which server has them."""

from hypothesis import given, settings
from hypothesis import strategies as st

from zkpy.replica.sessions.expiry_queue import (
    DUE_AT_ONCE,
    INHERITED_AT_ONCE,
    SEEN_AT_ONCE,
    ExpiryQueue,
)

TICK = 1000
ANN, BOB = 1, 2


def heard_nothing(session):
    return 0


def due(expiry, now):
    return expiry.take_due(now, heard_nothing)


def count_tracked(expiry):
    return len(expiry._tracked)


def test_live_sessions_do_not_use_up_the_share_of_those_that_expire():
    """A busy leader has few passes in a second, and thousands of sessions in a tick."""
    expiry, last = ExpiryQueue(TICK), 10 * DUE_AT_ONCE
    for session in range(1, last + 1):
        expiry.track(session, TICK, 1, 0)
    assert expiry.take_due(2 * TICK, lambda session: 0 if session == last else 2 * TICK) == [last]


def test_one_call_looks_at_a_limited_number_of_live_sessions():
    expiry = tracking_many()
    assert expiry.take_due(5000, lambda session: 5000) == []
    assert len(expiry.by_deadline()[10_000]) == SEEN_AT_ONCE
    assert expiry.deadline() == 5000


def test_deadline_is_that_of_the_earliest_session():
    expiry = ExpiryQueue(TICK)
    for session, timeout_ms in enumerate([5500, 1500, 9500]):
        expiry.track(session, timeout_ms, 1, 0)
    assert expiry.deadline() == 2000


def test_a_short_session_expires_in_time_after_many_others_have_closed():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 60_000, 1, 0)
    expiry.track(BOB, 500, 1, 0)
    for session in range(100, 110):
        expiry.track(session, session * TICK, 1, 0)
        expiry.forget(session)
    assert due(expiry, 1000) == [BOB]


def test_deadline_is_rounded_up_to_the_next_tick():
    expiry = ExpiryQueue(TICK)
    assert expiry.deadline() is None
    expiry.track(ANN, 2500, 1, 100)
    assert expiry.deadline() == 3000
    assert due(expiry, 2999) == []
    assert due(expiry, 3000) == [ANN]
    assert expiry.deadline() is None


def test_deadline_on_a_tick_is_the_next_one():
    """(t / tick + 1) * tick, as ZooKeeper's ExpiryQueue rounds."""
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 2000, 1, 0)
    assert expiry.deadline() == 3000


def test_session_expires_once_and_is_not_tracked_then():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 500, 1, 0)
    expiry.track(BOB, 5000, 2, 0)
    assert due(expiry, 1000) == [ANN]
    assert ANN not in expiry and BOB in expiry and count_tracked(expiry) == 1
    assert expiry.owner_of(ANN) is None
    assert due(expiry, 5999) == []
    assert due(expiry, 99999) == [BOB]


def test_touch_moves_the_deadline_forward_only():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 1500, 1, 0)
    expiry.touch(ANN, 900)
    expiry.touch(ANN, 300)  # a late report of a learner
    assert due(expiry, 2000) == []
    assert expiry.deadline() == 3000
    assert due(expiry, 3000) == [ANN]


def test_touch_of_an_unknown_session_does_nothing():
    expiry = ExpiryQueue(TICK)
    expiry.touch(ANN, 5)
    assert (ANN in expiry, expiry.deadline()) == (False, None)


def test_a_session_heard_by_its_own_connection_does_not_expire():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 1500, 1, 0)
    assert expiry.take_due(2000, lambda session: 1900) == []
    assert expiry.deadline() == 4000
    assert expiry.take_due(4000, lambda session: 1900) == [ANN]


def test_connection_is_asked_only_when_a_bucket_is_due():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 1500, 1, 0)
    asked = []
    for now in (0, 1000, 1999):
        expiry.take_due(now, lambda session: asked.append(session) or 0)
    assert asked == []


def test_a_pause_of_the_server_expires_no_session():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 1500, 1, 0)
    expiry.extend(60_000, heard_nothing)
    assert due(expiry, 61_000) == []
    assert due(expiry, 62_000) == [ANN]


def test_a_pause_extends_the_time_heard_by_connections():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 4000, 1, 0)
    expiry.extend(2000, lambda session: 3000)
    assert expiry.take_due(8000, lambda session: 3000) == []
    assert expiry.deadline() == 10_000
    assert expiry.take_due(10_000, lambda session: 3000) == [ANN]


MANY = range(1, 2000)


def tracking_many():
    expiry = ExpiryQueue(TICK)
    for session in MANY:
        expiry.track(session, 4000, 1, 0)
    return expiry


def expire(expiry, now, heard=heard_nothing):
    expired = []
    while (deadline := expiry.deadline()) is not None and deadline <= now:
        expired += expiry.take_due(now, heard)
    return expired


def test_many_sessions_are_extended_by_the_whole_pause():
    expiry = tracking_many()

    def heard(session):
        return 3000

    expiry.extend(60_000, heard)
    assert expire(expiry, 63_500, heard) == []
    assert {expiry.time_left(session, 63_500) for session in MANY} == {3500}
    assert sorted(expire(expiry, 68_000, heard)) == list(MANY)


def test_a_second_pause_adds_to_the_first():
    expiry = tracking_many()
    for pause_ms in (60_000, 10_000):
        expiry.extend(pause_ms, heard_nothing)
    assert expire(expiry, 71_000) == []
    assert {expiry.time_left(session, 71_000) for session in MANY} == {3000}


def test_forgotten_session_never_expires():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 500, 1, 0)
    expiry.forget(ANN)
    expiry.forget(BOB)
    assert due(expiry, 9000) == []


def test_closed_sessions_leave_no_memory():
    """They leave at once, because a timeout may last days."""
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 86_400_000, 1, 0)
    for session in range(10, 1010):
        expiry.track(session, 86_400_000, 1, session)
        expiry.track(session, 86_400_000 + session * TICK, 2, session)
        expiry.forget(session)
    assert expiry.by_deadline() == {86_401_000: [ANN]}
    assert expiry._buckets == {86_401_000: {ANN: None}} and len(expiry._times) <= 2


def test_a_session_tracked_again_has_its_full_timeout():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 500, 1, 0)
    expiry.track(ANN, 4500, 2, 900)
    assert due(expiry, 1000) == []
    assert expiry.owner_of(ANN) == 2
    assert due(expiry, 6000) == [ANN]
    assert due(expiry, 9000) == []


def test_session_can_move_to_another_owner():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 500, 1, 0)
    assert expiry.owner_of(ANN) == 1
    expiry.track(ANN, 500, 3, 0)
    assert expiry.owner_of(ANN) == 3
    assert due(expiry, 1000) == [ANN]


def test_listing_by_deadline_omits_closed_sessions():
    expiry = ExpiryQueue(TICK)
    expiry.track(ANN, 4500, 1, 0)
    expiry.track(BOB, 500, 1, 0)
    expiry.track(3, 4600, 1, 0)
    expiry.forget(3)
    assert list(expiry.by_deadline().items()) == [(1000, [BOB]), (5000, [ANN])]


def inheriting(count):
    timeouts = dict.fromkeys(range(1, count + 1), 1500)
    expiry = ExpiryQueue(TICK)
    expiry.inherit(list(timeouts), timeouts.get, 0)
    return expiry, timeouts


def test_few_sessions_are_inherited_without_a_further_pass():
    expiry, _ = inheriting(2)
    assert expiry.deadline() == 2000


def test_postponing_shortens_no_timeout():
    expiry, _ = inheriting(1)
    expiry.postpone(500)
    assert expiry.time_left(ANN, 0) == 1500


def test_many_sessions_are_inherited_in_parts_and_each_has_its_full_timeout():
    last = 3 * INHERITED_AT_ONCE
    expiry, _ = inheriting(last)
    assert expiry.by_deadline() == {2000: list(range(1, INHERITED_AT_ONCE + 1))}
    assert last in expiry
    for now, tracked in ((1000, 2 * INHERITED_AT_ONCE), (9000, last)):
        assert expiry.deadline() < now
        assert due(expiry, now) == []
        assert count_tracked(expiry) == tracked
    assert expiry.time_left(last, 9000) == 1500
    assert due(expiry, 9000)[0] == 1 and 1 not in expiry


def test_a_session_that_is_resumed_or_closed_before_its_part_stays_so():
    resumed, closed = INHERITED_AT_ONCE + 1, INHERITED_AT_ONCE + 2
    expiry, timeouts = inheriting(closed)
    expiry.track(resumed, 1500, 3, 0)
    del timeouts[closed]
    expiry.forget(closed)
    due(expiry, 0)
    assert expiry.owner_of(resumed) == 3 and closed not in expiry


def test_sessions_of_later_parts_are_postponed_too():
    last = INHERITED_AT_ONCE + 1
    expiry, _ = inheriting(last)
    expiry.postpone(60_000)
    due(expiry, 0)
    assert expiry.time_left(1, 0) == expiry.time_left(last, 0) == 60_000


ACTIONS = st.one_of(
    st.tuples(st.just("track"), st.integers(1, 4), st.integers(1, 6000)),
    st.tuples(st.just("touch"), st.integers(1, 4), st.integers(0, 1500)),
    st.tuples(st.just("forget"), st.integers(1, 4), st.just(0)),
    st.tuples(st.just("pause"), st.just(0), st.integers(1, 5000)),
    st.tuples(st.just("wait"), st.just(0), st.integers(0, 3000)),
    st.tuples(st.just("wait"), st.just(0), st.integers(0, 3000)),
)


@settings(max_examples=100)
@given(st.lists(ACTIONS, min_size=10, max_size=60))
def test_sessions_expire_within_one_tick_of_their_deadline(actions):
    """Compared with a plain table: session -> (last heard from, timeout)."""
    expiry = ExpiryQueue(TICK)
    table = {}
    now = 10_000
    for action, session, value in actions:
        if action == "track":
            expiry.track(session, value, 1, now)
            table[session] = (now, value)
        elif action == "touch":
            expiry.touch(session, now - value)
            if session in table:
                heard, timeout = table[session]
                table[session] = (max(heard, now - value), timeout)
        elif action == "forget":
            expiry.forget(session)
            table.pop(session, None)
        elif action == "pause":
            expiry.extend(value, heard_nothing)
            table = {each: (heard + value, out) for each, (heard, out) in table.items()}
            now += value
        else:
            now += value
            for gone in due(expiry, now):
                assert sum(table.pop(gone)) <= now, "early"
            for heard, timeout in table.values():
                at = ((heard + timeout) // TICK + 1) * TICK
                asked_again = expiry.deadline()
                assert at > now, "late"
                assert asked_again is not None and now < asked_again <= at
        assert count_tracked(expiry) == len(table)
        assert all(each in expiry for each in table)
