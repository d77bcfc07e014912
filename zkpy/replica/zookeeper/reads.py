"""Replies to reads, and the watches that reads set.

Each handler takes the caller (a connection) and the request's record, and returns the body of the
reply.  Znodes are stored as such bodies, so most replies are slices of one.  READ is checked
against the znode's present ACL.

Reads that may be long are generators, which pause when they have used up `Reads.budget`.  The tree
must be the same when they continue, which `LongReads.read_more` ensures.
"""

from struct import Struct
from typing import Final, Protocol

from zkpy.base.errors import ZkError
from zkpy.base.steps import Steps
from zkpy.replica.zookeeper.links import Body, body_of, size_of
from zkpy.replica.zookeeper.watches import ALL, Firing, Kind, WatchTable
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.acl import allowed, pack_visible
from zkpy.state.apply import ReplicatedState
from zkpy.state.listing import Listing, blocks_of, select, vector_of
from zkpy.wire import operations, records
from zkpy.wire.codes import ErrorCode, EventType, OpCode, Perm, WatcherType, WatchMode
from zkpy.wire.forwarding import Identities
from zkpy.wire.hot_records import ReadRequest
from zkpy.wire.jute import Record

_LENGTH: Final = Struct(">i")
_NO_BODY: Final = b""
MULTI_READ_BYTES_MAX: Final = 4 * 1024 * 1024
"""The longest reply to multiRead.  A request of one megabyte could ask for tens of gigabytes."""
LISTS_BYTES_MAX: Final = 32 * 1024 * 1024
"""Total bytes of the long replies to getChildren that are kept for other clients."""
_BYTES_OF_ITEM: Final = 256
"""The number of bytes of names that take about as long as one item of a multiRead."""


class Caller(Protocol):
    """The part of a connection that reads use."""

    id: int
    session: int
    identities: Identities


class Reads:
    """Reads on the committed tree of this server."""

    def __init__(self, state: ReplicatedState, watches: WatchTable) -> None:
        self._state = state
        self._tree = state.tree
        self._nodes = state.tree.nodes
        self._acls = state.tree.acls
        self._watches = watches
        self._children_cache: dict[tuple[str, bool], tuple[bytes, Body]] = {}
        """(path, with its Stat) -> the znode and the reply.  A create or delete below a znode
        replaces it, so the reply is valid as long as the znode is the same object."""
        self._children_cache_bytes = 0
        self.budget = ALL
        """The work that long reads may still do before they pause, in items of a multiRead."""

    def get_data(self, caller: Caller, body: records.GetDataRequest) -> bytes:
        path = body.path
        znode = self._nodes.get(path)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        if path in self._acls:
            self._check_read_acl(path, caller)
        if body.watch:
            self._watches.add(Kind.DATA, path, caller.id)
        return znode

    def exists(self, caller: Caller, body: records.ExistsRequest) -> bytes:
        """Return the Stat.  A watch is set on a missing znode too, and fires when it is created."""
        path = body.path
        znode = self._nodes.get(path)
        if znode is None and "\0" in path:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        if znode is not None and path in self._acls:
            self._check_read_acl(path, caller)
        if body.watch:
            self._watches.add(Kind.DATA, path, caller.id)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        return zn.stat_of(znode)

    def get_children(self, caller: Caller, body: records.GetChildrenRequest) -> Body:
        znode = self._readable(body.path, caller)
        if body.watch:
            self._watches.add(Kind.CHILD, body.path, caller.id)
        return self._children_reply(body.path, znode, with_stat=False)

    def get_children2(self, caller: Caller, body: records.GetChildren2Request) -> Body:
        znode = self._readable(body.path, caller)
        if body.watch:
            self._watches.add(Kind.CHILD, body.path, caller.id)
        return self._children_reply(body.path, znode, with_stat=True)

    def get_acl(self, caller: Caller, body: records.GetACLRequest) -> Body:
        """The ACL, for clients with READ or ADMIN; without ADMIN the hashes of digest ids are
        masked."""
        path = body.path
        znode = self._existing(path)
        acl = self._tree.acl_of(path)
        if not allowed(acl, Perm.READ | Perm.ADMIN, caller.identities):
            raise ZkError(ErrorCode.NO_AUTH)
        entries = pack_visible(acl, caller.identities)
        return body_of([_LENGTH.pack(len(acl)), entries, zn.stat_of(znode)])

    def who_am_i(self, caller: Caller, body: None) -> bytes:
        """The identities of the connection, without secrets."""
        entries: list[records.ClientInfo] = []
        for scheme, name in caller.identities:
            if scheme == "digest":
                name = name.partition(":")[0]
            entries.append(records.ClientInfo(scheme, name))
        return _LENGTH.pack(len(entries)) + b"".join(entry.encode() for entry in entries)

    # --- reads that may be long ---

    def _spend_budget(self, work: int) -> bool:
        """Count the work of a read; returns whether it has to pause."""
        self.budget -= work
        return self.budget <= 0

    def get_all_children_number(
        self, caller: Caller, body: records.GetAllChildrenNumberRequest
    ) -> Steps[Body]:
        self._readable(body.path, caller)
        count = 0
        for work, so_far in self._tree.count_in_parts(body.path):
            count = so_far
            if self._spend_budget(work):
                yield
        return _LENGTH.pack(count)

    def get_ephemerals(self, caller: Caller, body: records.GetEphemeralsRequest) -> Steps[Body]:
        """The session's ephemerals whose path starts with the given text, as in ZooKeeper.

        A prefix of blanks alone selects all; otherwise blanks count.
        """
        owned = self._state.lifetimes.ephemerals.get(caller.session) or {}
        prefix = body.prefix_path
        if prefix.strip(_BLANKS) in ("", paths.ROOT):
            start = b""
        else:
            start = prefix.encode()
        count = 0
        blocks: list[bytes] = []
        for block in blocks_of(owned):
            match_count, matches = select(block, start)
            count += match_count
            blocks.append(b"".join(matches))
            if self._spend_budget(len(block) // _BYTES_OF_ITEM):
                yield
        return body_of([_LENGTH.pack(count), *blocks])

    def multi_read(self, caller: Caller, body: operations.MultiRequest) -> Steps[Body]:
        """Return a result or an error for each item.  Watch flags are ignored."""
        blocks: list[bytes] = []
        items: list[tuple[int, int, bytes]] = []
        size = 0
        for opcode, operation in body.ops:
            item = self._read_item(caller, opcode, operation)
            items.append(item)
            size += len(item[2])
            if size > MULTI_READ_BYTES_MAX:
                raise ZkError(ErrorCode.MARSHALLING_ERROR)
            if self._spend_budget(1 + len(item[2]) // _BYTES_OF_ITEM):
                blocks.append(operations.encode_multi(items, b""))
                items = []
                yield
        return body_of([*blocks, operations.encode_multi(items)])

    def _read_item(self, caller: Caller, opcode: int, operation: Record) -> tuple[int, int, bytes]:
        if opcode != _GET_DATA and opcode != _GET_CHILDREN:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        assert isinstance(operation, ReadRequest)
        path = operation.path
        znode = self._nodes.get(path)
        if znode is None:
            return _NO_NODE
        acl = self._acls.get(path)
        if acl is not None and not allowed(acl, Perm.READ, caller.identities):
            return _NO_AUTH
        if opcode == _GET_DATA:
            return opcode, 0, znode
        reply = self._children_reply(path, znode, with_stat=False)
        if isinstance(reply, bytes):
            return opcode, 0, reply
        if reply.size > MULTI_READ_BYTES_MAX:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        return opcode, 0, b"".join([reply.join(index) for index in range(len(reply.pieces))])

    # --- watches as requests ---

    def add_watch(self, caller: Caller, body: records.AddWatchRequest) -> bytes:
        if body.mode == WatchMode.PERSISTENT:
            self._watches.add_persistent(body.path, caller.id)
        elif body.mode == WatchMode.PERSISTENT_RECURSIVE:
            self._watches.add(Kind.RECURSIVE, body.path, caller.id)
        else:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        return records.ErrorResponse(0).encode()

    def remove_watches(self, caller: Caller, body: records.RemoveWatchesRequest) -> bytes:
        if body.type not in _WATCHER_TYPES:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        if not self._watches.remove(body.type, body.path, caller.id):
            raise ZkError(ErrorCode.NO_WATCHER)
        return _NO_BODY

    def check_watches(self, caller: Caller, body: records.CheckWatchesRequest) -> bytes:
        if body.type not in _WATCHER_TYPES:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        if not self._watches.contains(body.type, body.path, caller.id):
            raise ZkError(ErrorCode.NO_WATCHER)
        return _NO_BODY

    def set_watches(
        self, caller: Caller, body: records.SetWatches | records.SetWatches2
    ) -> list[Firing]:
        """Set the watches of a reconnected client again; returns those that fire at once, because
        the client missed the change.

        The caller checks READ for these as for any event.  ZooKeeper does not, and so tells every
        client which znodes exist and when they changed.
        """
        relative_zxid = body.relative_zxid
        missed: list[Firing] = []
        for path in body.data_watches:
            self._restore_watch(
                caller, missed, Kind.DATA, path, self._data_event(path, relative_zxid)
            )
        for path in body.exist_watches:
            self._restore_watch(caller, missed, Kind.DATA, path, self._exists_event(path))
        for path in body.child_watches:
            self._restore_watch(
                caller, missed, Kind.CHILD, path, self._child_event(path, relative_zxid)
            )
        if isinstance(body, records.SetWatches2):
            self._set_persistent(caller, body)
        return missed

    def _set_persistent(self, caller: Caller, body: records.SetWatches2) -> None:
        for path in body.persistent_watches:
            self._watches.add_persistent(path, caller.id)
        for path in body.persistent_recursive_watches:
            self._watches.add(Kind.RECURSIVE, path, caller.id)

    def _restore_watch(
        self, caller: Caller, missed: list[Firing], kind: Kind, path: str, event: EventType | None
    ) -> None:
        if event is None:
            self._watches.add(kind, path, caller.id)
        else:
            missed.append(([caller.id], event, path))

    def _data_event(self, path: str, relative_zxid: int) -> EventType | None:
        znode = self._nodes.get(path)
        if znode is None:
            return EventType.NODE_DELETED
        if zn.mzxid(znode) > relative_zxid:
            return EventType.NODE_DATA_CHANGED
        return None

    def _exists_event(self, path: str) -> EventType | None:
        if path in self._nodes:
            return EventType.NODE_CREATED
        return None

    def _child_event(self, path: str, relative_zxid: int) -> EventType | None:
        znode = self._nodes.get(path)
        if znode is None:
            return EventType.NODE_DELETED
        if zn.pzxid(znode) > relative_zxid:
            return EventType.NODE_CHILDREN_CHANGED
        return None

    # --- lists of children ---

    def _children_reply(self, path: str, znode: bytes, *, with_stat: bool) -> Body:
        """The body of a reply.  Clients that ask for the same long list share one."""
        if with_stat:
            stat = zn.stat_of(znode)
        else:
            stat = b""
        names = self._tree.children_of(path)
        if not isinstance(names, Listing):
            return b"".join(vector_of(names, stat))
        cached = self._children_cache.get((path, with_stat))
        if cached is not None and cached[0] is znode:
            return cached[1]
        if cached is not None:
            self._children_cache_bytes -= size_of(cached[1])
        encoded = body_of(vector_of(names, stat))
        if self._children_cache_bytes + size_of(encoded) > LISTS_BYTES_MAX:
            self.forget_lists()
        self._children_cache[path, with_stat] = znode, encoded
        self._children_cache_bytes += size_of(encoded)
        return encoded

    def forget_lists(self) -> None:
        """Free the memory of the long replies."""
        self._children_cache.clear()
        self._children_cache_bytes = 0

    # --- parts ---

    def _existing(self, path: str) -> bytes:
        znode = self._nodes.get(path)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        return znode

    def _readable(self, path: str, caller: Caller) -> bytes:
        znode = self._existing(path)
        if path in self._acls:
            self._check_read_acl(path, caller)
        return znode

    def _check_read_acl(self, path: str, caller: Caller) -> None:
        if not allowed(self._acls[path], Perm.READ, caller.identities):
            raise ZkError(ErrorCode.NO_AUTH)


def take_watches(
    body: records.SetWatches | records.SetWatches2, count: int
) -> tuple[records.SetWatches | records.SetWatches2, bool]:
    """Move the first `count` paths to another setWatches; returns it, and whether any are left."""
    lists = [body.data_watches, body.exist_watches, body.child_watches]
    if isinstance(body, records.SetWatches2):
        lists += [body.persistent_watches, body.persistent_recursive_watches]
    first: list[list[str]] = []
    for paths_of_kind in lists:
        first.append(paths_of_kind[:count])
        del paths_of_kind[:count]
        count -= len(first[-1])
    return type(body)(body.relative_zxid, *first), any(lists)


_BLANKS: Final = "".join(map(chr, range(0x21)))
"""The characters that Java's `String.trim` removes."""
_WATCHER_TYPES: Final = frozenset(int(watcher_type) for watcher_type in WatcherType)
# A multiRead may have 50,000 items.  An enum's member or an exception would double their time.
_GET_DATA: Final = int(OpCode.GET_DATA)
_GET_CHILDREN: Final = int(OpCode.GET_CHILDREN)
_NO_NODE: Final = operations.encode_multi_error(ErrorCode.NO_NODE)
_NO_AUTH: Final = operations.encode_multi_error(ErrorCode.NO_AUTH)
