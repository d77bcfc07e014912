"""Owners of znodes, and znodes that the server removes by itself."""

import pytest

from zkpy.state import znode as zn
from zkpy.state.lifetimes import (
    CONTAINER_OWNER,
    TTL_MS_MAX,
    Lifetimes,
    is_container,
    is_due,
    is_session,
    is_ttl,
    owner_of_ttl,
)
from zkpy.state.listing import WIDE
from zkpy.state.table import ShardedDict, ZnodeTable


def signed(value):
    return int.from_bytes(value.to_bytes(8, "big"), "big", signed=True)


def test_encodings_are_zookeepers():
    assert signed(0x8000000000000000) == CONTAINER_OWNER
    assert owner_of_ttl(1) == signed(0xFF00000000000001)
    assert owner_of_ttl(TTL_MS_MAX) == signed(0xFF0000FFFFFFFFFF)


@pytest.mark.parametrize(
    ("owner", "kind"),
    [
        (0, None),
        (CONTAINER_OWNER, is_container),
        (owner_of_ttl(1), is_ttl),
        (owner_of_ttl(TTL_MS_MAX), is_ttl),
        (1, is_session),
        (1 << 56, is_session),
        (signed(0xFE00000000000001), is_session),
        (signed(0x8000000000000001), is_session),
    ],
)
def test_each_owner_is_of_one_kind(owner, kind):
    assert [k for k in (is_container, is_ttl, is_session) if k(owner)] == ([kind] if kind else [])


@pytest.mark.parametrize("ttl_ms", [0, -1, TTL_MS_MAX + 1])
def test_a_ttl_out_of_range_fails_an_assertion(ttl_ms):
    with pytest.raises(AssertionError):
        owner_of_ttl(ttl_ms)


def test_ephemerals_are_kept_by_session_oldest_first():
    lives = Lifetimes()
    for path, session in [("/b", 1), ("/a", 1), ("/c", 2)]:
        lives.add(path, session)
    assert lives.ephemerals_of(1) == ["/b", "/a"]
    assert lives.ephemeral_count == 3
    lives.remove("/b", 1)
    lives.remove("/c", 2)
    assert lives.ephemerals == {1: {"/a": None}}
    assert lives.ephemerals_of(2) == []
    assert lives.ephemeral_count == 1


def node(creates=0, children=0, mtime=0):
    znode = zn.new(b"", 0, 1, mtime)
    for counter in range(1, creates + 1):
        znode = zn.with_child_created(znode, counter, 2)
    for _ in range(creates - children):
        znode = zn.with_child_deleted(znode, 3)
    return znode


def due(lives, nodes, owner, wall_ms, never_used_ms=0):
    def age_of(znode):
        return wall_ms - zn.mtime(znode)

    owners = ShardedDict((path, owner) for path in nodes)
    return [path for path in lives.mortal() if is_due(path, nodes, owners, age_of, never_used_ms)]


def test_containers_are_due_when_emptied_or_too_old():
    lives = Lifetimes()
    nodes = ZnodeTable({"/unused": node(), "/spent": node(2), "/busy": node(2, 1)}.items())
    for path in nodes:
        lives.add(path, CONTAINER_OWNER)
    assert due(lives, nodes, CONTAINER_OWNER, wall_ms=10**9) == ["/spent"]
    assert due(lives, nodes, CONTAINER_OWNER, wall_ms=1000, never_used_ms=1000) == ["/spent"]
    assert due(lives, nodes, CONTAINER_OWNER, wall_ms=1001, never_used_ms=1000) == [
        "/unused",
        "/spent",
    ]
    lives.remove("/spent", CONTAINER_OWNER)
    assert due(lives, nodes, CONTAINER_OWNER, wall_ms=10**9) == []


def test_ttl_counts_from_the_last_set_data_and_spares_parents():
    lives = Lifetimes()
    young, old, parent = node(mtime=500), node(mtime=499), node(1, 1)
    nodes = ZnodeTable({"/young": young, "/old": old, "/parent": parent}.items())
    for path in nodes:
        lives.add(path, owner_of_ttl(100))
    assert due(lives, nodes, owner_of_ttl(100), wall_ms=600) == ["/old"]
    lives.remove("/old", owner_of_ttl(100))
    assert due(lives, nodes, owner_of_ttl(100), wall_ms=600) == []


@pytest.mark.parametrize("count", [3, 2 * WIDE])
def test_containers_may_change_while_they_are_visited(count):
    lives, paths = Lifetimes(), [f"/{number}" for number in range(count)]
    for path in paths:
        lives.add(path, CONTAINER_OWNER)
    lives.add("/ttl", owner_of_ttl(1))
    visited = []
    for path in lives.mortal():
        visited.append(path)
        lives.remove(path, owner_of_ttl(1) if path == "/ttl" else CONTAINER_OWNER)
    assert visited == [*paths, "/ttl"] and not lives.mortal_count
