"""The bytes in flight fill a link, and keep its queue short."""

from collections import deque

import pytest

from zkpy.base.flow import QUEUE_MS, START_BYTES, Flow

BYTES_MAX = 8 << 20
SIZE = 100_000


@pytest.mark.parametrize("round_trip_ms", [1, 80, 300])
@pytest.mark.parametrize("mbit", [5, 100])
def test_a_link_is_filled_and_no_message_waits_long(round_trip_ms, mbit):
    flow, acks = Flow(BYTES_MAX), deque()
    now = free_at = 0
    while now < 20_000:
        while flow.admits(SIZE):
            assert now <= free_at or now < 10 * round_trip_ms, "the link has been idle"
            free_at = max(free_at, now) + SIZE * 8 // (mbit * 1000)
            acks.append(free_at + round_trip_ms)
            flow.add(acks[-1], SIZE, now)
        assert acks[-1] - now < 1250
        now = acks.popleft()
        flow.acknowledge(now, now)


def test_only_small_messages_follow_one_that_fills_the_link():
    flow = Flow(BYTES_MAX)
    flow.add(1, 1_000_000, now=0)
    assert flow.admits(100) and not flow.admits(START_BYTES)
    flow.add(2, START_BYTES - 1, now=0)
    assert not flow.admits(100)


def test_after_a_pause_a_link_has_to_prove_its_speed_again():
    flow = Flow(BYTES_MAX)
    flow.add(1, 2 * BYTES_MAX, now=0)
    flow.acknowledge(1, now=1)
    assert flow.limit == BYTES_MAX
    flow.add(2, 100, now=2 * QUEUE_MS)
    assert flow.limit == START_BYTES


def test_delivered_messages_free_the_link_but_not_the_receivers_memory():
    flow = Flow(3_000_000)
    for position in (1, 2, 3):
        assert flow.admits(1_000_000)
        flow.add(position, 1_000_000, now=0)
        flow.record_delivery(position, now=0)
    assert not flow.admits(1)
    flow.acknowledge(1, now=0)
    assert flow.receiver_room == 1_000_000 and flow.admits(1_000_000)


def test_later_messages_stay_in_flight_and_count_once():
    flow = Flow(1000)
    flow.add(1, 100, now=0)
    flow.add(2, 200, now=0)
    flow.record_delivery(1, now=0)
    assert (flow.inflight_bytes, flow.receiver_room) == (200, 700)


def test_a_very_fast_link_is_forgotten_as_quickly_as_any_other():
    flow = Flow(BYTES_MAX)
    flow.add(1, 100 * BYTES_MAX, now=0)
    flow.acknowledge(1, now=0)
    flow.add(2, 100, now=QUEUE_MS // 2)
    assert flow.limit == START_BYTES + BYTES_MAX // 2
