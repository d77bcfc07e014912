"""Time since transactions: it passes evenly, whatever the wall clocks do."""

import pytest

from zkpy.replica.ttl_clock import JUMP_MS, NOTES_MAX, TtlClock

WALL = 1_800_000_000_000
HOUR = 3_600_000


@pytest.mark.parametrize("jump", [-5 * HOUR, HOUR])
def test_a_jump_of_the_clock_changes_no_age(jump):
    elapsed = TtlClock(b"", WALL, 1000)
    elapsed.on_txn(7, WALL, 1000)
    assert elapsed.take_changes() is None, "all clocks agree"
    elapsed.check_wall_clock(WALL + jump + 500, 1500)
    assert elapsed.since(7, WALL, 2000) == 1000
    elapsed.on_txn(9, WALL + jump + 2000, 3000)
    assert (elapsed.since(7, WALL, 4000), elapsed.since(9, WALL + jump + 2000, 4000)) == (
        3000,
        1000,
    )
    # The machine starts again, so its monotonic clock does; two seconds later the server serves.
    saved = elapsed.take_changes()
    assert saved is not None
    again = TtlClock(saved, WALL + jump + 5000, 100)
    assert (again.since(7, WALL, 100), again.since(9, WALL + jump + 2000, 100)) == (5000, 3000)


def test_another_leader_may_have_another_clock():
    elapsed = TtlClock(b"", WALL, 0)
    elapsed.on_txn(5, WALL, 0)
    elapsed.on_txn(1 << 32, WALL - HOUR, 0)
    assert (elapsed.since(5, WALL, 10), elapsed.since(1 << 32, WALL - HOUR, 10)) == (10, 10)


def test_a_clock_that_was_set_back_while_the_server_was_down_prolongs_no_life():
    elapsed = TtlClock(b"", WALL - HOUR, 0)
    assert elapsed.since(5, WALL, 0) == 0
    assert elapsed.since(5, WALL, 400) == 400


def test_a_damaged_record_leaves_the_wall_clock():
    for saved in (b"x", b"1 2 3\n4", b"5\n\xff"):
        assert TtlClock(saved, WALL, 0).since(5, WALL - 300, 0) == 300


def test_the_record_stays_short():
    elapsed = TtlClock(b"", WALL, 0)
    for number in range(1, 2 * NOTES_MAX):
        elapsed.on_txn(number, WALL + 2 * JUMP_MS * number, 0)
    saved = elapsed.take_changes()
    assert saved is not None and len(saved.splitlines()) == NOTES_MAX + 1
    last = 2 * NOTES_MAX - 1
    assert TtlClock(saved, WALL, 0).since(last, WALL + 2 * JUMP_MS * last, 0) == 0
