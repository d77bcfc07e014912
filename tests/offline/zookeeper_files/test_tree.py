"""Replaying a log on a fuzzy snapshot gives the tree that the server had."""

import random
import struct
from pathlib import Path

import pytest

from tests.offline.zookeeper_files.histories import History, fuzzy_snapshot, replay
from zkpy.base.errors import CorruptionError
from zkpy.offline.zookeeper_files.directory import load
from zkpy.offline.zookeeper_files.records import (
    OPEN_ENTRIES,
    CloseSession,
    Create,
    CreateSession,
    CreateTtl,
    Error,
    LogHeader,
    Multi,
    OldCreate,
    Part,
    SetAcl,
    StoredEntry,
    StoredStat,
    acl_of,
)
from zkpy.offline.zookeeper_files.tree import Node, Tree, digest_of
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL

TESTDATA = Path(__file__).parent / "testdata"


@pytest.mark.parametrize("seed", range(60))
def test_a_fuzzy_snapshot_and_the_log_after_it_give_the_tree(seed):
    history = History(seed)
    history.grow(150)
    rng = random.Random(seed)
    begun = rng.randrange(150)
    tree = fuzzy_snapshot(history.logged, begun, rng)
    replay(tree, history.logged[begun:])
    assert tree.sessions == history.tree.sessions
    assert shown(tree) == shown(history.tree)
    tree.check()


def shown(tree):
    return {path: (node.data, node.acl, node.stat) for path, node in sorted(tree.nodes.items())}


def header(kind, zxid=1, session=7):
    return LogHeader(session, 1, zxid, 1_000, kind)


def test_an_old_create_increments_the_parents_counter():
    tree = Tree.founded()
    tree.nodes["/"].stat.counter = 4
    tree.replay(header(OpCode.CREATE), OldCreate("/a", b"x", OPEN_ENTRIES, False).encode())
    assert tree.nodes["/a"].data == b"x"
    assert tree.nodes["/"].stat.counter == 5


def test_an_old_close_session_deletes_all_its_ephemerals():
    tree = Tree.founded()
    tree.replay(header(OpCode.CREATE_SESSION), CreateSession(4_000).encode())
    tree.replay(header(OpCode.CREATE, 2), Create("/e", b"", OPEN_ENTRIES, True, 1).encode())
    assert tree.sessions == {7: 4_000}
    digest = struct.pack(">iq", 2, 12345)  # newer releases write it after a record
    tree.replay(header(OpCode.CLOSE_SESSION, 3), digest)
    assert "/e" not in tree.nodes
    assert not tree.sessions
    assert tree.nodes["/"].stat.pzxid == 3


def test_a_close_session_deletes_the_listed_ephemerals():
    tree = Tree.founded()
    tree.replay(header(OpCode.CREATE, 2), Create("/e", b"", OPEN_ENTRIES, True, 1).encode())
    tree.replay(header(OpCode.CLOSE_SESSION, 3), CloseSession(["/e", "/gone"]).encode())
    assert "/e" not in tree.nodes


def test_ephemerals_of_unknown_sessions_are_deleted():
    tree = Tree.founded()
    tree.replay(header(OpCode.CREATE_SESSION, session=7), CreateSession(4_000).encode())
    for zxid, session in ((2, 7), (3, 8)):
        create = Create(f"/e{session}", b"", OPEN_ENTRIES, True, zxid)
        tree.replay(header(OpCode.CREATE, zxid, session), create.encode())
    assert tree.end_sessions(keep=True) == 1
    assert "/e7" in tree.nodes and "/e8" not in tree.nodes
    assert tree.end_sessions(keep=False) == 1
    assert not tree.sessions


def test_a_multi_is_applied_completely_or_not_at_all():
    tree = Tree.founded()
    create = Part(OpCode.CREATE, Create("/a", b"", OPEN_ENTRIES, False, 1).encode())
    failed = Multi([create, Part(OpCode.ERROR, Error(-101).encode())])
    tree.replay(header(OpCode.MULTI), failed.encode())
    assert "/a" not in tree.nodes
    assert (tree.nodes["/"].stat.counter, tree.zxid) == (0, 1)
    below = Part(OpCode.CREATE, Create("/a/b", b"", OPEN_ENTRIES, False, 1).encode())
    tree.replay(header(OpCode.MULTI, 2), Multi([create, below]).encode())
    assert "/a/b" in tree.nodes


@pytest.mark.parametrize(
    ("kind", "body", "complaint"),
    [
        (99, b"", "unknown transaction type 99"),
        (OpCode.SET_DATA, b"\0\0", "cannot decode"),
        (OpCode.MULTI, Multi([Part(98, b"")]).encode(), "the unknown type 98"),
        (OpCode.MULTI, Multi([Part(OpCode.MULTI, b"")]).encode(), "the unknown type 14"),
        (OpCode.MULTI, Multi([Part(OpCode.CLOSE_SESSION, b"")]).encode(), "the unknown type -11"),
        (OpCode.CREATE_TTL, CreateTtl("/t", b"", [], 1, 0).encode(), "invalid TTL 0 ms"),
        (
            OpCode.CREATE_TTL,
            CreateTtl("/t", b"", [], 1, 1 << 40).encode(),
            "invalid TTL 1099511627776",
        ),
        (OpCode.MULTI, Multi([Part(OpCode.DELETE, None)]).encode(), "cannot decode"),
    ],
)
def test_an_unreadable_transaction_is_an_error(kind, body, complaint):
    with pytest.raises(CorruptionError, match=complaint):
        Tree.founded().replay(header(kind), body)


def test_a_znode_without_a_parent_is_an_error():
    tree = Tree.founded()
    tree.add("/a/b", Node(b"", OPEN_ACL, StoredStat(1, 1, 1, 1, 0, 0, 0, 0, 1)))
    with pytest.raises(CorruptionError, match="/a/b has no parent"):
        tree.check()
    with pytest.raises(CorruptionError, match="root znode is missing"):
        Tree().check()


def test_an_acl_missing_in_the_snapshot_comes_from_the_log():
    tree, acl = Tree.founded(), [StoredEntry(1, "digest", b"ann:x")]
    for path, record in (
        ("/a", Create("/a", b"", acl, False, 1)),
        ("/b", SetAcl("/b", acl, 1)),
    ):
        tree.add(path, Node(b"", None, StoredStat(1, 1, 1, 1, 0, 0, 0, 0, 1)))
        with pytest.raises(CorruptionError, match=f"the ACL of {path} is missing"):
            tree.check()
        kind = OpCode.CREATE if path == "/a" else OpCode.SET_ACL
        tree.replay(header(kind), record.encode())
        tree.check()
        assert tree.nodes[path].acl == acl_of(acl)


def test_ids_written_as_surrogates_by_java_are_decoded():
    """Java writes each surrogate of a pair as three bytes, which is not UTF-8."""
    (entry,) = acl_of([StoredEntry(31, "digest", b"\xed\xa0\xbd\xed\xb8\x80:abc")])
    assert entry.id == "\U0001f600:abc"
    (half,) = acl_of([StoredEntry(31, "digest", b"\xed\xa0\xbd:abc")])
    assert half.id == "\ufffd:abc"


def test_the_digest_equals_the_one_of_zookeeper():
    """It includes /zookeeper, but not the znodes below it."""
    tree = load(str(TESTDATA)).tree
    assert tree.logged_digest is not None
    assert digest_of(tree) == tree.logged_digest
    tree.nodes["/zookeeper/quota"].stat.version += 1
    assert digest_of(tree) == tree.logged_digest
    tree.nodes["/zookeeper"].stat.version += 1
    assert digest_of(tree) != tree.logged_digest
