"""The window and the trust together, on a simulated link that carries one message at a time."""

import collections
import itertools
import math

import pytest

from zkpy.recipes.shared.trust import State, Trust
from zkpy.recipes.shared.window import (
    BYTES_PER_S,
    FIRST_READS,
    MOST_IN_FLIGHT,
    NEAR_READS,
    ROUND_TRIPS,
    Window,
)

TIMEOUT_S, SMALL = 10, 100
MBIT = 125_000


def reads(count, size):
    return [(SMALL, size, True)] * count


def writes(count, size):
    return [(size, SMALL, False)] * count


def play(requests, bytes_per_s, round_trip=0.0002):
    """Returns whether the session was confirmed throughout, and the time of the last answer."""
    window, trust, xids = Window(), Trust(TIMEOUT_S), itertools.count()
    queue, flying = collections.deque(requests), collections.deque()
    now = free = 0.0
    trust.dial(now)
    trust.beat(now)
    trust.answer(now, confirms=True)

    def send(size, answer, is_read, is_heartbeat=False):
        nonlocal free
        free, xid = max(free, now) + (size + answer) / bytes_per_s, next(xids)
        window.send(now, xid, size, is_read=is_read)
        flying.append((free + round_trip, xid, answer, is_heartbeat))

    while queue or flying:
        if trust.is_due(now):
            trust.beat(now)
            send(SMALL, SMALL, False, is_heartbeat=True)
        while queue and window.has_room(TIMEOUT_S, is_read=queue[0][2]):
            send(*queue.popleft())
        now = min(flying[0][0], trust._due if trust._sent is None else math.inf)
        if trust.state(now) is not State.CONFIRMED or trust.is_silent(now):
            return False, now
        if now == flying[0][0]:
            _, xid, answer, is_heartbeat = flying.popleft()
            window.answer(now, xid, answer, is_full=bool(queue))
            if is_heartbeat:
                trust.answer(now, confirms=True)
            trust.read(now)
    return True, now


@pytest.mark.parametrize("mbit", [1, 8, 16])
@pytest.mark.parametrize("part", [1, 0.3, 0.02])
@pytest.mark.parametrize("kinds", [[reads], [writes], [reads, writes]], ids=["r", "w", "rw"])
def test_a_load_within_the_guides_limits_costs_no_trust(mbit, part, kinds):
    size = int(part * mbit * MBIT * TIMEOUT_S / 20)
    load = [each for kind in kinds for each in kind(1, size)] * int(100 / part)
    is_confirmed, took = play(load, mbit * MBIT)
    assert is_confirmed and took > 4 * TIMEOUT_S


@pytest.mark.parametrize("before", range(0, 20_000, 1500))
def test_large_reads_may_follow_small_ones_at_any_moment(before):
    size = int(0.3 * TIMEOUT_S * 8 * MBIT / (NEAR_READS + 4))
    assert play(reads(before, SMALL) + reads(100, size), 8 * MBIT)[0]


def test_answers_that_keep_coming_confirm_nothing():
    assert not play(reads(10, int(8 * MBIT * TIMEOUT_S * 0.3)), 8 * MBIT)[0]


@pytest.mark.parametrize("kind", [reads, writes])
def test_small_requests_fill_a_long_link(kind):
    _, took = play(kind(20 * MOST_IN_FLIGHT, SMALL), 1000 * MBIT, round_trip=0.05)
    assert took < (20 + 7) * 0.05


@pytest.mark.parametrize("kind", [reads, writes])
@pytest.mark.parametrize(("size", "count"), [(100_000, 1000), (1_000_000, 100)])
def test_large_requests_fill_a_fast_link(kind, size, count):
    is_confirmed, took = play(kind(count, size), 1000 * MBIT, round_trip=0.02)
    assert is_confirmed and count * size / took > 0.8 * 1000 * MBIT


@pytest.mark.parametrize("mbit", [1, 2, 16])
@pytest.mark.parametrize("round_trip", [0.02, 0.2])
@pytest.mark.parametrize("part", [1, 0.1])
@pytest.mark.parametrize("kind", [reads, writes])
def test_window_does_not_outgrow_a_link_that_is_long_and_slow(kind, part, round_trip, mbit):
    size = int(part * mbit * MBIT * TIMEOUT_S / 20)
    assert play(kind(int(100 / part), size), mbit * MBIT, round_trip)[0]


def test_fast_answers_say_nothing_about_the_way_to_the_server():
    window = after([(0.02, 1_000_000, True)])
    window.send(51, 2, BYTES_PER_S * TIMEOUT_S, is_read=False)
    assert not window.has_room(TIMEOUT_S, is_read=False)


def test_measured_rate_lasts_until_the_next_answer():
    fast, heartbeat = (0.02, 1_000_000, True), (0.02, SMALL, False)
    assert room_for_reads(after([fast])) == ROUND_TRIPS
    assert room_for_reads(after([fast, heartbeat])) == 1


def test_number_of_small_requests_follows_the_last_round_trip():
    window, counts = Window(), []
    for trip in range(3):
        count = 0
        while window.has_room(TIMEOUT_S, is_read=False):
            window.send(trip / 16, count, 1, is_read=False)
            count += 1
        for xid in range(count):
            window.answer((trip + 1) / 16, xid, 1, is_full=True)
        counts.append(count)
    assert counts == [MOST_IN_FLIGHT * ROUND_TRIPS**trip for trip in range(3)]


def test_a_later_burst_begins_small_again():
    window = Window()
    for xid in range(50):
        window.send(0, xid, SMALL, is_read=True)
        window.answer(1, xid, SMALL, is_full=xid < 49)
    for xid in range(FIRST_READS):
        assert window.has_room(TIMEOUT_S, is_read=True)
        window.send(2, xid, SMALL, is_read=True)
    assert not window.has_room(TIMEOUT_S, is_read=True)
    assert window.has_room(TIMEOUT_S, is_read=False)


def room_for_reads(window):
    count = 0
    while window.has_room(TIMEOUT_S, is_read=True):
        count += 1
        window.send(0, -count, SMALL, is_read=True)
    return count


def after(answers):
    """A window that was full all the time.  Each answer has a round trip, a size and a kind."""
    window = Window()
    for round_trip, size, is_read in answers:
        window.send(50, 1, SMALL, is_read=is_read)
        window.answer(50 + round_trip, 1, size, is_full=True)
    return window


def test_each_answer_to_a_read_admits_one_more():
    assert room_for_reads(after([(0, SMALL, True)] * 3 + [(0, SMALL, False)])) == FIRST_READS + 3


def test_slow_answers_do_not_make_a_near_server_seem_far():
    assert room_for_reads(after([(0, SMALL, True)] + [(1, SMALL, True)] * 50)) == NEAR_READS


def test_large_answer_still_counts_after_a_small_one():
    large = BYTES_PER_S * TIMEOUT_S // 2
    assert room_for_reads(after([(0, SMALL, True)] * 9 + [(0, large, True), (0, SMALL, True)])) == 3


def test_write_that_fills_the_window_exactly_leaves_no_room():
    window = Window()
    window.send(0, 1, BYTES_PER_S * TIMEOUT_S, is_read=False)
    assert not window.has_room(TIMEOUT_S, is_read=False)
