"""The entries of a queue: always in the right order, and listed only where that is cheaper."""

from functools import partial

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError

from zkpy.recipes.shared.backlog import Backlog, free_entries
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Change
from zkpy.wire.codes import OpCode

COUNT, CREDIT = 12, 4
"""The entries at the start, and the requests that cost as much as their listing."""


def name(number, priority=100):
    return f"entry-{priority:03d}-{number:010d}"


class Scene:
    def __init__(self, net, other):
        self.net, self.other = net, other
        self.backlog = Backlog(net.client, "/entries", "/taken")

    def fill(self, count=COUNT):
        self.other.create("/entries")
        for _ in range(count):
            self.put()

    def put(self, priority=100):
        return self.other.create(f"/entries/entry-{priority:03d}-", sequence=True)

    def delete(self, *numbers):
        for each in numbers:
            self.other.delete(f"/entries/{name(each)}")

    def free(self):
        with Wait(self.net.client) as wait:
            return list(self.backlog.free(wait))

    def truth(self):
        return free_entries(*map(self.other.get_children, ("/entries", "/taken")))

    @property
    def listings(self):
        return len(self.net.times_of(OpCode.GET_CHILDREN2))

    def needs_listing(self):
        before = self.listings
        assert self.free() == self.truth()
        return self.listings > before


@pytest.fixture
def scene(client, net, other, monkeypatch):
    """The backlog has listed the entries."""
    monkeypatch.setattr("zkpy.recipes.shared.backlog.NAMES_PER_REQUEST", COUNT // CREDIT)
    scene = Scene(net, other)
    other.create("/taken")
    scene.fill()
    assert scene.needs_listing()
    return scene


@pytest.mark.parametrize(
    ("deleted", "added", "needs_listing"),
    [
        (0, 0, False),
        (CREDIT, 0, False),
        (0, CREDIT, False),
        (CREDIT - 1, 1, False),
        (CREDIT + 1, 0, True),
        (0, CREDIT + 1, True),
        (CREDIT, 1, True),
    ],
)
def test_few_changes_need_no_listing(deleted, added, needs_listing, scene):
    scene.delete(*range(deleted))
    for _ in range(added):
        scene.put()
    assert scene.needs_listing() is needs_listing
    assert not scene.needs_listing()


def test_urgent_entry_is_never_passed_over(scene):
    scene.put(priority=5)
    assert scene.needs_listing()
    scene.put(priority=5)
    assert not scene.needs_listing()


def test_taken_and_skipped_entries_are_left_out(scene, other):
    other.create(f"/taken/{name(0)}")
    scene.backlog.skipped.add(name(1))
    scene.delete(2)
    assert scene.free() == scene.truth()[1:] and scene.listings == 1


def test_listing_forgets_skipped_entries_that_have_gone(scene):
    scene.backlog.skipped.add(name(0))
    scene.delete(*range(COUNT))
    assert scene.free() == [] and scene.backlog.skipped.names() == set()


def test_children_that_are_no_entries_cost_one_listing(scene, other):
    other.create("/entries/stranger")
    assert scene.needs_listing()
    scene.delete(0)
    assert not scene.needs_listing()


def test_deletion_far_from_the_front_is_found_when_a_listing_has_become_cheaper(scene):
    scene.delete(COUNT - 1)
    for _ in range(CREDIT):
        assert name(COUNT - 1) in scene.free()
    assert scene.needs_listing()


def test_entry_that_took_the_name_of_a_guess_later_is_not_counted(scene, net, other):
    """The urgent entry has that number."""
    scene.put(priority=5)
    net.before(OpCode.EXISTS, partial(other.create, f"/entries/{name(COUNT)}"), skip=1)
    assert scene.needs_listing()


def test_entry_that_had_the_name_of_a_guess_before_is_not_counted(scene, other):
    other.create(f"/entries/{name(COUNT + 1)}")
    assert scene.needs_listing()
    scene.put(priority=5)
    assert scene.needs_listing()


def test_entries_that_may_not_be_looked_at_are_listed(scene, net):
    scene.put()
    net.before(OpCode.EXISTS, partial(net.errors.update, {OpCode.EXISTS: NoAuthError}), skip=1)
    assert scene.needs_listing()


def test_directory_may_be_deleted_and_made_again(scene, other):
    other.delete("/entries", recursive=True)
    with pytest.raises(NoNodeError):
        scene.free()
    scene.fill(COUNT - 1)
    scene.put(priority=5)
    assert scene.needs_listing()


@pytest.mark.parametrize(("cversion", "deleted"), [(-COUNT - 2, [0]), (COUNT + 2, [])])
def test_numbers_that_overflow_or_do_not_add_up_cause_a_listing(cversion, deleted, scene):
    scene.backlog._parent = scene.backlog._parent._replace(cversion=cversion)
    scene.delete(*deleted)
    scene.put(priority=5)
    assert scene.needs_listing()


def test_new_session_lists_again(scene, clock, net):
    """The servers may have been restored from a backup."""
    net.expire()
    clock.sleep_until(5)
    assert scene.needs_listing()


@pytest.mark.parametrize("path", ["/entries/new", "/taken/new"])
def test_watch_is_set_only_after_all_free_entries_were_tried(path, scene, client, clock, other):
    with Wait(client) as wait:
        change = Change(wait)
        free = scene.backlog.free(wait, change)
        assert next(free) == name(0) and scene.listings == 1
        list(free)
        assert scene.listings == 2 and not change.has_come()
        other.create(path)
        clock.sleep()
        assert change.has_come()


def test_short_queue_is_listed_once_for_each_look(scene, client, net):
    scene.delete(*range(1, COUNT))
    assert scene.needs_listing()
    del net.seen[:]
    with Wait(client) as wait:
        assert list(scene.backlog.free(wait, Change(wait))) == [name(0)]
    assert [each.type for each in net.seen] == [OpCode.GET_CHILDREN2, OpCode.GET_CHILDREN]


def test_threads_that_look_at_once_share_one_update(scene, clock):
    scene.put()
    for each in [clock.spawn(scene.free) for _ in range(2)]:
        each.join()
    assert scene.free() == scene.truth() and scene.listings == 1


def test_takers_of_one_object_choose_different_entries(scene, client):
    scene.delete(*range(2, COUNT))
    with Wait(client) as first, Wait(client) as second, Wait(client) as third:
        chosen = [scene.backlog.choose(wait) for wait in (first, second, third)]
    assert chosen == [[name(0)], [name(1)], []]
