"""Calls after an idle time.  A sync goes to the leader, and holds up the reads behind it."""

import contextlib

import pytest

from tests.recipes.simulated.network import T
from zkpy.recipes.counter import Counter
from zkpy.recipes.election import Election
from zkpy.recipes.locks import HoldState
from zkpy.recipes.queue import Queue, TimeUp
from zkpy.wire.codes import OpCode

CALLS = {
    "value": lambda client: Counter(client, "/sum").value(),
    "add": lambda client: Counter(client, "/sum").add(1),
    "leader": lambda client: Election(client, "/election").leader(),
    "put": lambda client: Queue(client, "/queue").put(b""),
    "empty take": lambda client: Queue(client, "/queue").take(timeout=0),
}


@pytest.mark.parametrize("name", CALLS)
def test_call_that_will_hold_nothing_sends_no_sync(name, client, clock, net):
    clock.sleep(2 * T + 1)
    net.seen.clear()
    with contextlib.suppress(TimeUp):
        CALLS[name](client)
    clock.sleep()
    assert net.seen and not net.times_of(OpCode.SYNC)


@pytest.mark.parametrize("idle", [0, 3.5, 5.5, 5.7, 5.9, 10.7, 10.9, 11.1, 11.3, 25])
def test_item_takes_three_round_trips_and_is_never_suspended(idle, client, other, clock, net):
    Queue(other, "/queue").put(b"")
    clock.sleep(idle)
    net.is_silent, told = True, []
    clock.spawn(lambda: Queue(client, "/queue").take(on_change=told.append))
    for trip in range(1, 7):
        clock.sleep(0.2)
        for _ in range(len(net.held)):
            net.pass_one()
        clock.sleep()
        assert told == ([HoldState.HELD] if trip >= 3 else [])
