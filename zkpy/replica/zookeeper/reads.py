"""Replies to reads, and the watches that reads set.

Each handler takes the reader (a connection) and the request's record, and returns the body of the
reply.  Znodes are stored as such bodies, so most replies are slices of one.  READ is checked
against the znode's present ACL.

Reads that may be long are generators, which pause when they have used up `Reads.room`.  The tree
must be the same when they go on: `LongReads.read_more` sees to that.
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


class Reader(Protocol):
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
        self._lists: dict[tuple[str, bool], tuple[bytes, Body]] = {}
        """(path, with its Stat) -> the znode and the reply.  A create or delete below a znode
        replaces it, so the reply is valid as long as the znode is the same object."""
        self._lists_bytes = 0
        self.room = ALL
        """The work that long reads may still do before they pause, in items of a multiRead."""

    def get_data(self, reader: Reader, body: records.GetDataRequest) -> bytes:
        path = body.path
        znode = self._nodes.get(path)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        if path in self._acls:
            self._check(path, reader)
        if body.watch:
            self._watches.add(Kind.DATA, path, reader.id)
        return znode

    def exists(self, reader: Reader, body: records.ExistsRequest) -> bytes:
        """The Stat.  A watch is set on a missing znode too, and fires when it is created."""
        path = body.path
        znode = self._nodes.get(path)
        if znode is None and "\0" in path:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        if znode is not None and path in self._acls:
            self._check(path, reader)
        if body.watch:
            self._watches.add(Kind.DATA, path, reader.id)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        return zn.stat_of(znode)

    def get_children(self, reader: Reader, body: records.GetChildrenRequest) -> Body:
        znode = self._readable(body.path, reader)
        if body.watch:
            self._watches.add(Kind.CHILD, body.path, reader.id)
        return self._list(body.path, znode, False)

    def get_children2(self, reader: Reader, body: records.GetChildren2Request) -> Body:
        znode = self._readable(body.path, reader)
        if body.watch:
            self._watches.add(Kind.CHILD, body.path, reader.id)
        return self._list(body.path, znode, True)

    def get_acl(self, reader: Reader, body: records.GetACLRequest) -> Body:
        """The ACL, for clients with READ or ADMIN; without ADMIN the hashes of digest ids are
        masked."""
        path = body.path
        znode = self._existing(path)
        acl = self._tree.acl_of(path)
        if not allowed(acl, Perm.READ | Perm.ADMIN, reader.identities):
            raise ZkError(ErrorCode.NO_AUTH)
        entries = pack_visible(acl, reader.identities)
        return body_of([_LENGTH.pack(len(acl)), entries, zn.stat_of(znode)])

    def who_am_i(self, reader: Reader, body: None) -> bytes:
        """The identities of the connection, without secrets."""
        entries = [
            records.ClientInfo(scheme, name.partition(":")[0] if scheme == "digest" else name)
            for scheme, name in reader.identities
        ]
        return _LENGTH.pack(len(entries)) + b"".join(entry.encode() for entry in entries)

    # --- reads that may be long ---

    def _pauses(self, work: int) -> bool:
        """Count the work of a read; returns whether it has to pause."""
        self.room -= work
        return self.room <= 0

    def get_all_children_number(
        self, reader: Reader, body: records.GetAllChildrenNumberRequest
    ) -> Steps[Body]:
        self._readable(body.path, reader)
        count = 0
        for work, so_far in self._tree.count_in_parts(body.path):
            count = so_far
            if self._pauses(work):
                yield
        return _LENGTH.pack(count)

    def get_ephemerals(self, reader: Reader, body: records.GetEphemeralsRequest) -> Steps[Body]:
        """The session's ephemerals whose path starts with the given text, as in ZooKeeper.

        A prefix of blanks alone selects all; otherwise blanks count.
        """
        owned = self._state.lifetimes.ephemerals.get(reader.session) or {}
        prefix = body.prefix_path
        start = b"" if prefix.strip(_BLANKS) in ("", paths.ROOT) else prefix.encode()
        count = 0
        blocks: list[bytes] = []
        for block in blocks_of(owned):
            more, kept = select(block, start)
            count += more
            blocks.append(b"".join(kept))
            if self._pauses(len(block) // _BYTES_OF_ITEM):
                yield
        return body_of([_LENGTH.pack(count), *blocks])

    def multi_read(self, reader: Reader, body: operations.MultiRequest) -> Steps[Body]:
        """A result or an error for each item; watch flags are ignored."""
        blocks: list[bytes] = []
        items: list[tuple[int, int, bytes]] = []
        size = 0
        for opcode, operation in body.ops:
            item = self._read_item(reader, opcode, operation)
            items.append(item)
            size += len(item[2])
            if size > MULTI_READ_BYTES_MAX:
                raise ZkError(ErrorCode.MARSHALLING_ERROR)
            if self._pauses(1 + len(item[2]) // _BYTES_OF_ITEM):
                blocks.append(operations.encode_multi(items, b""))
                items = []
                yield
        return body_of([*blocks, operations.encode_multi(items)])

    def _read_item(self, reader: Reader, opcode: int, operation: Record) -> tuple[int, int, bytes]:
        if opcode != _GET_DATA and opcode != _GET_CHILDREN:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        assert isinstance(operation, ReadRequest)
        path = operation.path
        znode = self._nodes.get(path)
        if znode is None:
            return _NO_NODE
        acl = self._acls.get(path)
        if acl is not None and not allowed(acl, Perm.READ, reader.identities):
            return _NO_AUTH
        found = znode if opcode == _GET_DATA else self._list(path, znode, False)
        if isinstance(found, bytes):
            return opcode, 0, found
        if found.size > MULTI_READ_BYTES_MAX:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        return opcode, 0, b"".join([found.join(each) for each in range(len(found.pieces))])

    # --- watches as requests ---

    def add_watch(self, reader: Reader, body: records.AddWatchRequest) -> bytes:
        if body.mode == WatchMode.PERSISTENT:
            self._watches.add_persistent(body.path, reader.id)
        elif body.mode == WatchMode.PERSISTENT_RECURSIVE:
            self._watches.add(Kind.RECURSIVE, body.path, reader.id)
        else:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        return records.ErrorResponse(0).encode()

    def remove_watches(self, reader: Reader, body: records.RemoveWatchesRequest) -> bytes:
        if body.type not in _WATCHER_TYPES:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        if not self._watches.remove(body.type, body.path, reader.id):
            raise ZkError(ErrorCode.NO_WATCHER)
        return _NO_BODY

    def check_watches(self, reader: Reader, body: records.CheckWatchesRequest) -> bytes:
        if body.type not in _WATCHER_TYPES:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)
        if not self._watches.contains(body.type, body.path, reader.id):
            raise ZkError(ErrorCode.NO_WATCHER)
        return _NO_BODY

    def set_watches(
        self, reader: Reader, body: records.SetWatches | records.SetWatches2
    ) -> list[Firing]:
        """Set the watches of a reconnected client again; returns those that fire at once, because
        the client missed the change.

        The caller checks READ for these as for any event.  ZooKeeper does not, and so tells every
        client which znodes exist and when they changed.
        """
        since = body.relative_zxid
        missed: list[Firing] = []
        for path in body.data_watches:
            self._again(reader, missed, Kind.DATA, path, self._data_event(path, since))
        for path in body.exist_watches:
            found = EventType.NODE_CREATED if path in self._nodes else None
            self._again(reader, missed, Kind.DATA, path, found)
        for path in body.child_watches:
            self._again(reader, missed, Kind.CHILD, path, self._child_event(path, since))
        if isinstance(body, records.SetWatches2):
            self._set_persistent(reader, body)
        return missed

    def _set_persistent(self, reader: Reader, body: records.SetWatches2) -> None:
        for path in body.persistent_watches:
            self._watches.add_persistent(path, reader.id)
        for path in body.persistent_recursive_watches:
            self._watches.add(Kind.RECURSIVE, path, reader.id)

    def _again(
        self, reader: Reader, missed: list[Firing], kind: Kind, path: str, event: EventType | None
    ) -> None:
        if event is None:
            self._watches.add(kind, path, reader.id)
        else:
            missed.append(([reader.id], event, path))

    def _data_event(self, path: str, since: int) -> EventType | None:
        znode = self._nodes.get(path)
        if znode is None:
            return EventType.NODE_DELETED
        return EventType.NODE_DATA_CHANGED if zn.mzxid(znode) > since else None

    def _child_event(self, path: str, since: int) -> EventType | None:
        znode = self._nodes.get(path)
        if znode is None:
            return EventType.NODE_DELETED
        return EventType.NODE_CHILDREN_CHANGED if zn.pzxid(znode) > since else None

    # --- lists of children ---

    def _list(self, path: str, znode: bytes, with_stat: bool) -> Body:
        """The body of a reply.  Clients that ask for the same long list share one."""
        stat = zn.stat_of(znode) if with_stat else b""
        names = self._tree.children_of(path)
        if not isinstance(names, Listing):
            return b"".join(vector_of(names, stat))
        kept = self._lists.get((path, with_stat))
        if kept is not None and kept[0] is znode:
            return kept[1]
        if kept is not None:
            self._lists_bytes -= size_of(kept[1])
        encoded = body_of(vector_of(names, stat))
        if self._lists_bytes + size_of(encoded) > LISTS_BYTES_MAX:
            self.forget_lists()
        self._lists[path, with_stat] = znode, encoded
        self._lists_bytes += size_of(encoded)
        return encoded

    def forget_lists(self) -> None:
        """Free the memory of the long replies."""
        self._lists.clear()
        self._lists_bytes = 0

    # --- parts ---

    def _existing(self, path: str) -> bytes:
        znode = self._nodes.get(path)
        if znode is None:
            raise ZkError(ErrorCode.NO_NODE)
        return znode

    def _readable(self, path: str, reader: Reader) -> bytes:
        znode = self._existing(path)
        if path in self._acls:
            self._check(path, reader)
        return znode

    def _check(self, path: str, reader: Reader) -> None:
        if not allowed(self._acls[path], Perm.READ, reader.identities):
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
_WATCHER_TYPES: Final = frozenset(int(each) for each in WatcherType)
# A multiRead may have 50,000 items.  An enum's member or an exception would double their time.
_GET_DATA: Final = int(OpCode.GET_DATA)
_GET_CHILDREN: Final = int(OpCode.GET_CHILDREN)
_NO_NODE: Final = operations.encode_multi_error(ErrorCode.NO_NODE)
_NO_AUTH: Final = operations.encode_multi_error(ErrorCode.NO_AUTH)
