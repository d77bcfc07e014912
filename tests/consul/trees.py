"""A tree whose znodes tests create, change and delete one after the other."""

from zkpy.consul.catalog.view import View
from zkpy.consul.ensemble import Server, Servers
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.tree import DataTree
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.records import ACL, OPEN_ACL, CreateRequest, DeleteRequest, SetDataRequest
from zkpy.wire.txn import CreateTxn, SetDataTxn

ME = Server("zkpy", "127.0.0.1", 2181)
ENSEMBLE = Servers("1.0", ME, (ME,), ME.address)


class Tree:
    def __init__(self):
        self.data = DataTree.founded()
        self.zxid = 100
        self.session = 7
        """The session of the next ephemeral."""
        self.changes = []
        """All changes: path, znode before, znode after."""

    def take_events(self):
        """The paths that a recursive watch has told since the last call."""
        changes, self.changes = self.changes, []
        return [
            path
            for path, before, after in changes
            if before is None or after is None or zn.mzxid(before) != zn.mzxid(after)
        ]

    def create(self, path, data=b"", owner=0, acl=OPEN_ACL, *, zxid=None):
        self.zxid += zxid is None
        for each in reversed([*paths.lineage(path)][1:]):
            if each not in self.data.nodes:
                self._create(each, b"", 0, OPEN_ACL)
        self._create(path, data, owner, acl)

    def _create(self, path, data, owner, acl):
        counter = zn.child_counter(self.data.nodes[paths.parent(path)]) + 1
        self.data.create(CreateTxn(path, data, acl, owner, counter), self.zxid, 1, self.changes)

    def set(self, path, data):
        self.zxid += 1
        version = zn.version(self.data.nodes[path]) + 1
        self.data.set_data(SetDataTxn(path, data, version), self.zxid, 1, self.changes)

    def delete(self, path):
        self.zxid += 1
        self.data.delete(path, self.zxid, self.changes)

    def carry_out(self, plan):
        """Do what the plan says; returns the session that it ran in."""
        session = plan.session
        if not session:
            self.session += 1
            session = self.session
        self.zxid += 1
        for opcode, body in plan.operations:
            match body:
                case CreateRequest():
                    is_mortal = body.flags == CreateMode.EPHEMERAL
                    acl = OPEN_ACL if body.acl == [ACL(31, "world", "anyone")] else tuple(body.acl)
                    self._create(body.path, body.data, session if is_mortal else 0, acl)
                case SetDataRequest():
                    assert zn.version(self.data.nodes[body.path]) == body.version
                    txn = SetDataTxn(body.path, body.data, body.version + 1)
                    self.data.set_data(txn, self.zxid, 1, self.changes)
                case DeleteRequest():
                    assert opcode == OpCode.DELETE
                    self.data.delete(body.path, self.zxid, self.changes)
        if not plan.timeout_ms:
            self.expire(session)
        return session

    def expire(self, session):
        self.zxid += 1
        gone = [
            path for path, node in self.data.nodes.items() if zn.ephemeral_owner(node) == session
        ]
        for path in gone:
            self.data.delete(path, self.zxid, self.changes)


def shown(tree, catalog, name, who=()):
    """The instances of a service that a client sees once the catalog has heard of all changes."""
    return view_of(tree, catalog, who).instances(name)


def view_of(tree, catalog, who=(), machines=()):
    for path in tree.take_events():
        catalog.note(tree.data, path)
    return View(catalog, tree.data, who, ENSEMBLE, machines)
