"""Random transactions as in ZooKeeper's log, and fuzzy snapshots of the changing tree."""

import copy
import random

from zkpy.offline.zookeeper_files.records import (
    OPEN_ENTRIES,
    PARTS,
    Check,
    CloseSession,
    Create,
    CreateContainer,
    CreateSession,
    CreateTtl,
    Delete,
    Error,
    LogHeader,
    Multi,
    Part,
    SetAcl,
    SetData,
    StoredEntry,
)
from zkpy.offline.zookeeper_files.tree import Tree
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL

Logged = tuple[LogHeader, bytes]
ACLS = (
    OPEN_ENTRIES,
    [StoredEntry(31, "digest", b"ann:x")],
    [StoredEntry(1, "world", b"anyone")],
    [StoredEntry(31, "digest", b"bob:x")],
    [StoredEntry(31, "ip", b"10.0.0.0/8")],
)
NAMES = "abcd"


class History:
    """Draws transactions that fit the present tree, and applies them."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.tree = Tree.founded()
        self.logged = []
        self.next_session = 1

    def grow(self, count):
        for _ in range(count):
            kind, record, session = self._draw()
            self.log(kind, record, session)

    def log(self, kind, record, session):
        zxid = self.tree.zxid + 1
        header = LogHeader(session, zxid, zxid, 1_000 + zxid, kind)
        self.logged.append((header, record.encode()))
        self.tree.replay(*self.logged[-1])

    def _draw(self):
        if not self.tree.sessions or self.rng.random() < 0.05:
            self.next_session += 1
            return OpCode.CREATE_SESSION, CreateSession(4_000), self.next_session
        session = self.rng.choice(list(self.tree.sessions))
        if self.rng.random() < 0.06:
            return OpCode.CLOSE_SESSION, self._closing(session), session
        if self.rng.random() < 0.15:
            return OpCode.MULTI, self._multi(session), session
        kind, record = self._operation(self.tree)
        return kind, record, session

    def _closing(self, session):
        return CloseSession(
            [p for p, node in self.tree.nodes.items() if node.stat.owner == session]
        )

    def _multi(self, session):
        """Draw a multi; each part fits the tree after the ones before it.  One in three fails."""
        scratch, parts = copy.deepcopy(self.tree), []
        for _ in range(self.rng.randrange(1, 4)):
            kind, record = self._operation(scratch)
            if kind not in PARTS:
                continue
            header = LogHeader(session, 0, scratch.zxid + 1, 0, kind)
            scratch.replay(header, record.encode())
            parts.append(Part(kind, record.encode()))
        if not self.rng.randrange(3):
            parts.append(Part(OpCode.ERROR, Error(-101).encode()))
        return Multi(parts)

    def _operation(self, tree):
        rng = self.rng
        path = rng.choice(list(tree.nodes))
        below = f"{path.rstrip('/')}/{rng.choice(NAMES)}"
        draw = rng.random()
        if draw < 0.5 and below not in tree.nodes and not tree.nodes[path].stat.owner > 0:
            return self._create(tree, path, below)
        leaf = path.count("/") > 1 and not any(each.startswith(path + "/") for each in tree.nodes)
        if draw < 0.75 and leaf and not path.startswith("/zookeeper"):
            return OpCode.DELETE, Delete(path)
        node = tree.nodes[path]
        if draw < 0.9:
            return OpCode.SET_DATA, SetData(path, rng.randbytes(3), node.stat.version + 1)
        if draw < 0.95:
            return OpCode.SET_ACL, SetAcl(path, rng.choice(ACLS), node.stat.aversion + 1)
        return OpCode.CHECK, Check(path, node.stat.version)

    def _create(self, tree, parent, path):
        rng, counter = self.rng, tree.nodes[parent].stat.counter + 1
        data, acl = rng.choice((None, b"", rng.randbytes(4))), rng.choice(ACLS)
        draw = rng.random()
        if draw < 0.1:
            return OpCode.CREATE_CONTAINER, CreateContainer(path, data, acl, counter)
        if draw < 0.2:
            return OpCode.CREATE_TTL, CreateTtl(path, data, acl, counter, 5_000)
        kind = rng.choice((OpCode.CREATE, OpCode.CREATE2))
        return kind, Create(path, data, acl, rng.random() < 0.3, counter)


def fuzzy_snapshot(logged, begun, rng):
    """The content of a snapshot that begins after `begun` transactions, while the others happen.

    As ZooKeeper writes it: the sessions first, and the access lists that are in use; then each
    znode with the names below it, parents first.  A name whose znode is gone by then is passed
    over, and a list that came into use meanwhile is missing.
    """
    live = Tree.founded()
    replay(live, logged[:begun])
    snapshot = Tree(sessions=dict(live.sessions), zxid=live.zxid)
    known = {OPEN_ACL, *(node.acl for node in live.nodes.values())}
    rest = list(logged[begun:])

    def pass_time():
        count = rng.choice((0, 0, 0, 1, 2, 5))
        replay(live, rest[:count])
        del rest[:count]

    def serialise(path):
        node = live.nodes.get(path)
        if node is None:
            return
        written = copy.deepcopy(node)
        written.acl = node.acl if node.acl in known else None
        snapshot.add(path, written)
        names = [p for p in live.nodes if p != "/" and (p.rpartition("/")[0] or "/") == path]
        for name in names:
            pass_time()
            serialise(name)

    pass_time()
    serialise("/")
    return snapshot


def replay(tree, logged):
    for header, body in logged:
        tree.replay(header, body)
