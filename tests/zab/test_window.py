"""The window against a plain list, and its cursors one by one."""

import random

import pytest

from zkpy.base import zxid as zxids
from zkpy.base.effects import CHAIN_START, Entry, chain_next
from zkpy.zab.window import DROPPED_AT_ONCE, ENTRY_OVERHEAD_BYTES, Window


def log_of(shape, tag=b""):
    """Entries of the given (epoch, how many), chained."""
    entries, chain = [], CHAIN_START
    for epoch, count in shape:
        for counter in range(1, count + 1):
            zxid, data = zxids.make(epoch, counter), b"%d.%d" % (epoch, counter) + tag
            chain = chain_next(chain, zxid, 0, data)
            entries.append(Entry(zxid, 0, data, chain))
    return entries


SHAPES = [[], [(1, 1)], [(1, 5)], [(1, 3), (2, 1), (5, 4)], [(2, 1), (3, 1), (4, 1)]]


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("dropped", [0, 1, 2, 4])
def test_the_window_finds_entries_like_a_plain_list(shape, dropped):
    whole = log_of(shape)
    base = whole[:dropped][-1] if whole[:dropped] else Entry(0, 0, b"", CHAIN_START)
    held = whole[dropped:]
    window = Window(base.zxid, base.chain, held, 0)
    known = {entry.zxid: entry.chain for entry in [base, *held]}
    for epoch in range(7):
        for counter in range(8):
            zxid = zxids.make(epoch, counter)
            below = [entry.zxid for entry in held if entry.zxid <= zxid]
            assert window.position(zxid) == len(below)
            assert window.chain_at(zxid) == known.get(zxid)
            assert window.last_before(zxid) == (below[-1] if below else base.zxid)
            assert window.after(zxid, 1 << 30) == held[len(below) :]
    assert (window.last, window.chain) == ((held or [base])[-1].zxid, (held or [base])[-1].chain)


def test_a_recovered_window_has_the_right_cursors():
    entries = log_of([(1, 5)])
    window = Window(0, CHAIN_START, entries, entries[2].zxid)
    assert (window.applied, window.committed, window.saved) == (0, entries[2].zxid, entries[4].zxid)
    assert window.take_committed() == entries[:3]
    assert window.take_committed() == []
    assert not window.has_unflushed
    beyond = Window(0, CHAIN_START, entries, zxids.make(9, 9))
    assert beyond.committed == entries[4].zxid


def test_a_disk_that_is_far_behind_holds_up_what_is_applied():
    window = Window(bytes_max=3 * ENTRY_OVERHEAD_BYTES)
    window.append(zxids.first_of(1), 2, b"")
    sizes = [window.size]
    for _ in range(4):
        window.append_next(0, b"")
        sizes.append(window.size)
    window.committed = window.last
    assert window.take_committed() == [], "five entries are more than the disk may owe"
    window.record_saved(zxids.make(1, 1), sizes[0])
    assert [entry.zxid & 0xFF for entry in window.take_committed()] == [1]
    window.trim(window.last)
    window.record_saved(zxids.make(1, 2), sizes[1])
    assert [entry.zxid & 0xFF for entry in window.take_committed()] == [2, 3, 4, 5]


def test_a_long_window_is_trimmed_in_steps():
    entries = log_of([(1, 2 * DROPPED_AT_ONCE + 1)])
    window = Window(entries=entries, committed=entries[-1].zxid, bytes_max=0)
    window.take_committed()
    left = []
    while window.entries:
        window.trim(window.last)
        left.append(len(window.entries))
    assert left == [DROPPED_AT_ONCE + 1, 1, 0]


def test_an_appended_window_equals_a_recovered_one():
    entries = log_of([(1, 3), (4, 2)])
    window = Window()
    for entry in entries:
        window.append(entry.zxid, entry.kind, entry.data)
    assert window.entries == entries
    assert window.take_unflushed() == entries and window.take_unflushed() == []


def test_proposals_are_not_sent_before_they_are_due():
    window = Window(0, CHAIN_START, log_of([(1, 2)]))
    first, second = window.append_next(0, b"a"), window.append_next(0, b"b")
    assert (window.due, window.last, window.gathered) == (zxids.make(1, 2), second, 2)
    assert not window.has_unflushed
    assert window.take_unflushed() == [] and window.after(0, 1 << 30) == window.entries[:2]
    window.release()
    third = window.append_next(0, b"c")
    assert (window.due, window.gathered) == (second, 1)
    assert [entry.zxid for entry in window.take_unflushed()] == [first, second]
    assert [entry.zxid for entry in window.after(first, 1 << 30)] == [second]
    window.append(zxids.first_of(2), 2, b"")
    assert [entry.zxid for entry in window.take_unflushed()] == [third, zxids.first_of(2)]


@pytest.mark.parametrize("zxid", [0, zxids.make(1, 3), zxids.make(1, 5), zxids.make(2, 2)])
def test_only_the_next_zxid_can_follow(zxid):
    window = Window(0, CHAIN_START, log_of([(1, 3)]))
    with pytest.raises(AssertionError):
        window.append(zxid, 0, b"")


def test_an_epoch_has_a_last_zxid():
    window = Window(zxids.make(1, zxids.COUNTER_MAX - 1), 7)
    assert window.append_next(0, b"") == zxids.make(1, zxids.COUNTER_MAX)
    with pytest.raises(AssertionError, match="full"):
        window.append_next(0, b"")
    window.append(zxids.first_of(2), 2, b"")


def test_a_truncated_window_continues_at_the_cut():
    entries = log_of([(1, 3), (2, 2), (3, 1)])
    for keep in range(len(entries) + 1):
        window = Window(0, CHAIN_START, entries)
        window.append(zxids.first_of(7), 2, b"unsaved")
        zxid = entries[keep - 1].zxid if keep else 0
        window.truncate(zxid)
        assert window.entries == entries[:keep] and window.last == window.saved == zxid
        assert window.take_unflushed() == []
        window.append(zxids.first_of(8), 2, b"other")
        assert [entry.zxid for entry in window.take_unflushed()] == [zxids.first_of(8)]
        assert window.held_bytes == sum(
            len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in window.entries
        )


def test_a_window_is_never_cut_below_its_commit():
    entries = log_of([(1, 3)])
    window = Window(0, CHAIN_START, entries, entries[1].zxid)
    with pytest.raises(AssertionError):
        window.truncate(entries[0].zxid)
    with pytest.raises(AssertionError):
        window.truncate(zxids.make(1, 9))


@pytest.mark.parametrize("number", range(20))
def test_trimming_keeps_entries_that_are_still_needed(seed, number):
    rng = random.Random(f"{seed} {number}")
    window = Window(bytes_max=rng.choice([1000, 4000]))
    everything = []
    epoch = 0
    for _ in range(200):
        if epoch == 0 or rng.random() < 0.05:
            epoch += 1
            window.append(zxids.first_of(epoch), 2, b"")
        else:
            window.append_next(0, rng.randbytes(rng.randrange(50)))
        if rng.random() < 0.5:
            window.release()
        everything.append(window.entries[-1])
        if rng.random() < 0.3:
            window.saved = window.due
        if rng.random() < 0.3:
            window.committed = rng.choice([e.zxid for e in everything if e.zxid >= window.applied])
            window.take_committed()
        window.take_unflushed()
        floor = rng.choice(everything).zxid
        before = window.base
        window.trim(floor)
        assert window.base == before or window.base <= min(floor, window.applied, window.saved)
        held = [entry for entry in everything if entry.zxid > window.base]
        assert window.entries == held
        assert window.held_bytes == sum(len(e.data) + ENTRY_OVERHEAD_BYTES for e in held)
        assert all(window.chain_at(entry.zxid) == entry.chain for entry in held)
        assert window.after(floor, 1 << 30) == [e for e in held if floor < e.zxid <= window.due]
    assert window.base > 0, "nothing was ever trimmed"


def test_one_frame_holds_a_limited_number_of_entries():
    entries = log_of([(1, 9)])
    window = Window(0, CHAIN_START, entries)
    assert window.after(0, 1) == entries[:1]
    assert window.after(entries[2].zxid, 2 * ENTRY_OVERHEAD_BYTES) == entries[3:5]
    assert window.after(window.last, 1 << 30) == []


def test_marks_are_the_last_entries_of_each_epoch():
    entries = log_of([(1, 3), (2, 1), (5, 2)])
    window = Window(0, CHAIN_START, entries)
    by_zxid = {entry.zxid: entry.chain for entry in entries} | {0: CHAIN_START}

    def marks(*places):
        zxids_of = [zxids.make(*place) for place in places]
        return [(zxid, by_zxid[zxid]) for zxid in zxids_of]

    assert window.ends_of_epochs(0) == marks((5, 2), (2, 1), (1, 3), (0, 0))
    assert window.ends_of_epochs(zxids.make(1, 2)) == marks((5, 2), (2, 1), (1, 3), (1, 2))
    assert window.ends_of_epochs(zxids.make(2, 1)) == marks((5, 2), (2, 1))
    assert window.ends_of_epochs(window.last) == marks((5, 2))
    assert Window().ends_of_epochs(0) == [(0, CHAIN_START)]


def test_a_snapshot_is_committed_whatever_the_log_says():
    assert Window(zxids.make(1, 5), 7, committed=zxids.make(1, 2)).committed == zxids.make(1, 5)


def test_proposals_directly_behind_a_snapshot_are_found():
    window = Window(zxids.make(1, 5), 7)
    first, _ = window.append_next(0, b"a"), window.append_next(0, b"b")
    assert window.position(first) == 1 and window.chain_at(first) == window.entries[0].chain


def test_committed_entries_are_taken_in_portions():
    entries = log_of([(1, 5)])
    window = Window(0, CHAIN_START, entries, entries[-1].zxid)
    portions = [window.take_committed(2) for _ in range(4)]
    assert portions == [entries[:2], entries[2:4], entries[4:], []]


def test_a_trimmed_window_writes_only_what_is_due():
    entries = log_of([(1, 4)])
    window = Window(0, CHAIN_START, entries, entries[-1].zxid, bytes_max=0)
    window.take_committed()
    window.trim(window.last)
    due = window.append_next(0, b"")
    window.release()
    window.append_next(0, b"")
    assert [entry.zxid for entry in window.take_unflushed()] == [due]


def test_a_late_report_of_the_disk_takes_nothing_back():
    entries = log_of([(1, 3)])
    window = Window(0, CHAIN_START, entries, entries[-1].zxid, bytes_max=0)
    window.record_saved(entries[0].zxid, 0)
    window.record_saved(window.last, 0)
    assert window.saved == window.ready == window.last


def test_a_disk_that_is_far_behind_neither_takes_back_nor_adds_to_what_is_committed():
    entries = log_of([(1, 4)])
    window = Window(0, CHAIN_START, entries[:2], entries[0].zxid, bytes_max=ENTRY_OVERHEAD_BYTES)
    window.append_next(0, b"too large")
    assert window.ready == entries[0].zxid
    window.applied = window.committed = window.last
    assert window.ready == window.last


def test_a_cut_forgets_the_epochs_behind_it_and_keeps_unwritten_entries_before_it():
    entries = log_of([(1, 3), (2, 2), (3, 1)])
    window = Window(0, CHAIN_START, entries[:2])
    for entry in entries[2:]:
        window.append(entry.zxid, entry.kind, entry.data)
    window.truncate(entries[3].zxid)
    assert window.saved == entries[1].zxid and window.take_unflushed() == entries[2:4]
    window.append_next(0, b"")
    window.append(zxids.first_of(4), 2, b"")
    ends = [zxid for zxid, _ in window.ends_of_epochs(0)]
    assert ends == [zxids.first_of(4), entries[4].zxid, entries[2].zxid, 0]
    assert window.position(entries[4].zxid) == 5


def test_trimming_begins_above_the_limit_and_frees_a_quarter():
    window = Window(bytes_max=8 * ENTRY_OVERHEAD_BYTES)
    held = []
    for epoch in range(1, 10):
        window.append(zxids.first_of(epoch), 2, b"")
        window.saved = window.committed = window.applied = window.last
        assert window.has_room(1) == (epoch <= 8)
        window.trim(window.last)
        held.append(len(window.entries))
    assert held[-2:] == [8, 6]
    assert len(window._firsts) == 6, "the index of the epochs does not grow without end"


def test_entries_that_are_not_applied_take_no_room():
    window = Window(bytes_max=ENTRY_OVERHEAD_BYTES)
    for epoch in range(1, 4):
        window.append(zxids.first_of(epoch), 2, b"")
    window.applied = zxids.first_of(1)
    assert window.has_room(1)
    window.applied = zxids.first_of(2)
    assert not window.has_room(1)


def test_a_frame_ends_when_it_is_exactly_full():
    window = Window()
    for epoch in range(1, 4):
        window.append(zxids.first_of(epoch), 2, b"")
    assert len(window.after(0, 2 * ENTRY_OVERHEAD_BYTES)) == 2
