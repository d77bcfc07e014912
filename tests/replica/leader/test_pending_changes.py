"""The overlay of prepared changes: what it shows, undoes and forgets."""

from dataclasses import astuple, fields, replace

import pytest

from tests.replica import lone_leader as ask
from tests.replica.lone_leader import ANN, BOB, JANE, Preparing
from zkpy.replica.leader.pending_changes import NodeView, PendingChanges
from zkpy.state import lifetimes
from zkpy.state.quota import QuotaTable
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm
from zkpy.wire.records import ACL, OPEN_ACL

NEW = NodeView(0, 0, 0, 0, 3, 0, OPEN_ACL)


@pytest.fixture
def pending():
    return PendingChanges(DataTree.founded(), QuotaTable())


def change(pending, zxid, **views):
    """Prepare one transaction that leaves these views at /<name>."""
    for name, view in views.items():
        pending.put(f"/{name}", view)
    pending.seal(zxid)


def apply(pending, zxid, *names):
    """Apply the transaction that changed these."""
    pending.applied(zxid, [(f"/{name}", None, b"") for name in names])


def seen(pending, path):
    view = pending.view(path)
    assert view is not None, path
    return view


def test_view_of_the_tree_has_all_facts():
    leader = Preparing()
    acl = ask.acl_for(Perm.ALL)
    leader.run(ask.create("/a", data=b"four", acl=acl))
    for step in (ask.create("/a/x"), ask.create("/a/y"), ask.delete("/a/x")):
        leader.run(step, identities=JANE)
    leader.run(ask.set_data("/a", data=b"seven77"), identities=JANE)
    leader.run(ask.set_acl("/a", acl), identities=JANE)
    leader.run(ask.set_acl("/a", acl), identities=JANE)
    view = seen(leader.pending, "/a")
    assert [getattr(view, each.name) for each in fields(view)] == [1, 2, 2, 1, 7, 0, tuple(acl)]


@pytest.mark.parametrize(
    ("request_", "owner"),
    [
        (ask.create("/a", data=None), 0),
        (ask.ephemeral("/a"), ANN),
        (ask.container("/a"), lifetimes.CONTAINER_OWNER),
        (ask.create_ttl("/a", 5), lifetimes.owner_of_ttl(5)),
    ],
)
def test_view_has_the_real_owner_before_and_after_apply(request_, owner):
    """The Stat shows 0 for containers, but the checks for children need the real owner."""
    leader = Preparing()
    leader.propose(request_)
    before = seen(leader.pending, "/a")
    leader.apply_all()
    after = seen(leader.pending, "/a")
    assert before is not after
    assert astuple(before) == astuple(after)
    assert after.owner == owner


def test_missing_znode_has_no_view(pending):
    assert pending.view("/a") is None


def test_newest_change_is_seen(pending):
    change(pending, 1, a=NEW)
    assert pending.view("/a") is NEW
    change(pending, 2, a=None)
    assert pending.view("/a") is None
    newer = replace(NEW, version=4)
    change(pending, 3, a=newer)
    assert pending.view("/a") is newer


def test_removal_hides_what_the_tree_still_has(pending):
    change(pending, 1, zookeeper=None)
    assert pending.view("/zookeeper") is None
    apply(pending, 1, "zookeeper")
    assert pending.view("/zookeeper") is not None, "from the tree again"


def test_change_is_forgotten_when_the_last_one_is_applied(pending):
    change(pending, 1, a=NEW, b=NEW)
    change(pending, 2, a=replace(NEW, version=1))
    assert len(pending._latest) == 2
    apply(pending, 1, "a", "b")
    assert (len(pending._latest), seen(pending, "/a").version, pending.view("/b")) == (1, 1, None)
    apply(pending, 2, "a")
    assert (len(pending._latest), pending.view("/a")) == (0, None)


def test_what_was_applied_before_this_leadership_began_is_not_pending(pending):
    """The history's last entries are applied while new ones are prepared already."""
    change(pending, 7, a=NEW)
    apply(pending, 5, "a", "b")
    assert pending.view("/a") is NEW


def test_path_changed_several_times_by_one_transaction_is_forgotten(pending):
    pending.put("/a", NEW)
    pending.put("/a", None)
    pending.put("/a", NEW)
    pending.seal(1)
    apply(pending, 1, "a", "a", "a")
    assert (len(pending._latest), pending.view("/a")) == (0, None)


def test_undo_restores_what_was_seen_before(pending):
    change(pending, 1, a=NEW, b=None)
    for path in ("/a", "/b", "/c", "/a"):
        pending.put(path, replace(NEW, version=9))
    pending.put("/a", None)
    pending.put("/zookeeper", None)
    pending.undo()
    assert [pending.view(path) for path in ("/a", "/b", "/c")] == [NEW, None, None]
    assert pending.view("/zookeeper") is not None
    change(pending, 2, c=NEW)
    apply(pending, 1, "a", "b")
    assert [pending.view(path) for path in ("/a", "/c")] == [None, NEW]


def test_undo_reaches_back_to_the_last_seal_only(pending):
    change(pending, 1, a=NEW)
    pending.undo()
    assert pending.view("/a") == NEW


def test_owned_by_knows_pending_ephemerals(pending):
    anns, bobs = (replace(NEW, owner=session) for session in (ANN, BOB))
    change(pending, 1, a=anns, b=anns, c=bobs, d=NEW)
    change(pending, 2, b=None)
    assert pending.owned_by(ANN) == ["/a"]
    assert pending.owned_by(BOB) == ["/c"]


def test_undo_restores_the_index_of_owners(pending):
    anns = replace(NEW, owner=ANN)
    change(pending, 1, a=anns)
    pending.put("/a", None)
    pending.put("/b", anns)
    pending.undo()
    assert pending.owned_by(ANN) == ["/a"]
    apply(pending, 1, "a")
    assert pending._owned == {}


def test_acl_of_the_tree_is_shared_where_it_is_open():
    """`is OPEN_ACL` skips the ACL check."""
    leader = Preparing()
    leader.run(ask.create("/a", acl=[ACL(31, "world", "anyone")]))
    assert seen(leader.pending, "/a").acl is OPEN_ACL


def test_growth_is_the_same_however_often_it_is_asked_for():
    """A multi asks before each operation, and the answer before it is gone on with."""
    leader = Preparing()
    for name in ("/a", "/a/old", "/b"):
        leader.run(ask.create(name, data=b"12"))
    for root in ("/a", "/b"):
        leader.run(ask.create(f"/zookeeper/quota{root}"))
        leader.run(ask.create(f"/zookeeper/quota{root}/zookeeper_limits"))
    steps = (
        ("a/new", NEW),
        ("a/old", None),
        ("a/new", None),
        ("b", NEW),
        ("a/old", NEW),
        ("ab", NEW),
    )
    growths = []
    for name, view in steps:
        leader.pending.put(f"/{name}", view)
        growths.append([leader.pending.growth(root) for root in ("/a", "/b", "/")])
    assert [each[0] for each in growths] == [(1, 3), (0, 1), (-1, -2), (-1, -2), (0, 1), (0, 1)]
    leader.pending.seal(1 << 40)
    assert [leader.pending.growth(root) for root in ("/a", "/b", "/")] == growths[-1]
