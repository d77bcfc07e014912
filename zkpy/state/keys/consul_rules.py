"""What Consul's requests do to a keyspace: keys with flags, locks, and sessions that hold them.

A revision is an index of Consul's.  The keys of the table begin with a letter:

    k  key                  value: flags, lock index, id of the session that holds it; its own value
    s  id of a session      value: the same, with lock delay and behaviour as flags
    d  ms since 1970, key   the key cannot be locked before that time

A session is a lease, to which its entry and the keys that it holds belong.  Its end releases or
deletes them (`_Work.end_session`).  The rules are decided by the time in the transaction.
"""

import struct
from collections.abc import Callable, Sequence
from typing import Final

from zkpy.state.keys.keyspace import Keyspace, RowIndex
from zkpy.state.keys.row import MODIFIED, Fields, key_of, number_of, pack
from zkpy.state.keys.table import ALL
from zkpy.wire.consul import ConsulError, ConsulRequest, ConsulResponse, Entry, Operation, Verb

SESSIONS: Final = b"s"
_KEYS: Final = b"k"
_DELAYS: Final = b"d"
_DELAYS_END: Final = b"e"
_HEAD: Final = struct.Struct(">QQB")
_TIME: Final = struct.Struct(">Q")
FOREVER_S: Final = 9_000_000_000
COPIED_MAX: Final = 4096
"""An answer refers to a row of this size or more, and does not copy it."""
_LEASE_MAX: Final = (1 << 62) - 1


def lease_of(session: str) -> int:
    """The lease of a session."""
    return int.from_bytes(session.encode()[:36].replace(b"-", b""), "big") % _LEASE_MAX + 1


def stored_key(key: bytes) -> bytes:
    """Where a key of the API is in the table."""
    return _KEYS + key


def session_key(session: str) -> bytes:
    return SESSIONS + session.encode()


def after_prefix(prefix: bytes) -> bytes:
    """The first key behind all keys with this prefix.  There is one, because the keys of the table
    begin with a letter."""
    cut = prefix.rstrip(b"\xff")
    return cut[:-1] + bytes([cut[-1] + 1])


def watched(key: bytes, is_prefix: bool) -> tuple[bytes, bytes]:
    """The range of `KeyRequests.watch` for a key of the API, or for all that begin with it."""
    start = stored_key(key)
    return start, after_prefix(start) if is_prefix else b""


def apply(keys: Keyspace, request: ConsulRequest, time_ms: int) -> ConsulResponse:
    work = _Work(keys, time_ms)
    work.do(request.operations)
    if work.errors:
        keys.roll_back()
    keys.end()
    return work.response(keys.revision)


def end_session(keys: Keyspace, lease: int, time_ms: int) -> ConsulResponse:
    """End the session with its locks, if it is there."""
    _Work(keys, time_ms).end_session(lease)
    keys.end()
    return ConsulResponse(index=keys.revision)


def read(keys: Keyspace, request: ConsulRequest) -> ConsulResponse:
    """Answer a request without writes.

    The index of a single read is that of the last change of what it reads, for blocking queries.
    Finding that may take a look at the whole history, so several reads get the present index."""
    work, operations = _Work(keys, 0), request.operations
    work.do(operations)
    is_single = len(operations) == 1
    return work.response(_last_change(keys, operations[0]) if is_single else keys.revision)


def _release(keys: Keyspace, key: bytes, time_ms: int, delay_ms: int, deletes: bool) -> None:
    row = keys.table.get(key)
    assert row is not None
    if deletes:
        keys.delete(key)
    else:
        entry = entry_of(row)
        entry.session = ""
        _store(keys, key, entry)
    if delay_ms:
        _store(keys, _DELAYS + _TIME.pack(time_ms + delay_ms) + key, Entry())


# --- entries


def entry_of(row: bytes) -> Entry:
    fields = Fields(row)
    value = fields.value
    flags, lock_index, length = _HEAD.unpack_from(value)
    middle = _HEAD.size + length
    return Entry(
        key=key_of(row)[1:],
        value=value[middle:],
        flags=flags,
        lock_index=lock_index,
        session=value[_HEAD.size : middle].decode(),
        create_index=int(fields.created),
        modify_index=int(fields.modified),
    )


def unpacked(entry: Entry) -> Entry:
    """An entry of an answer with all of its fields.  The core leaves long rows as they are: to copy
    a thousand values may take half a second."""
    return entry_of(entry.row) if entry.row else entry


def _store(keys: Keyspace, key: bytes, entry: Entry, lease: int = 0) -> Entry:
    """Store an entry; returns it with its indexes, and without its value."""
    session = entry.session.encode()
    value = _HEAD.pack(entry.flags, entry.lock_index, len(session)) + session + entry.value
    before, revision = keys.table.get(key), keys.revision + 1
    created, version = revision, 1
    if before is not None:
        fields = Fields(before)
        if fields.value == value:
            return _without_value(entry_of(before))  # as in Consul, it keeps its index
        created, version = fields.created, fields.version + 1
    row = pack(key, created, revision, version, value, lease)
    keys.put(key, row, lease)
    return _without_value(entry_of(row))


def renumbered(row: bytes, index: int) -> bytes:
    """The row of an unlocked key after a restore, as if it had been changed at `index`.  Its lock
    index is a fencing token, so that is raised too, if the key has ever been locked."""
    fields = Fields(row)
    value = fields.value
    flags, lock_index, length = _HEAD.unpack_from(value)
    head = _HEAD.pack(flags, index if lock_index else 0, length)
    return pack(key_of(row), fields.created, index, fields.version, head + value[_HEAD.size :], 0)


def _without_value(entry: Entry) -> Entry:
    entry.value = b""
    return entry


# --- operations


class _Work:
    """A request that is being carried out.

    There is a method for each verb.  It gets the operation and the entry of its key, adds entries
    to the answer, and returns what went wrong."""

    def __init__(self, keys: Keyspace, time_ms: int) -> None:
        self.keys = keys
        self.time_ms = time_ms
        self.entries: list[Entry] = []
        self.errors: list[ConsulError] = []
        self._copies: dict[bytes, Entry] = {}

    def response(self, index: int) -> ConsulResponse:
        entries = [] if self.errors else self.entries
        return ConsulResponse(index=index, entries=entries, errors=self.errors)

    def do(self, operations: Sequence[Operation]) -> None:
        for number, op in enumerate(operations):
            if wrong := self._operate(op):
                self.errors.append(ConsulError(operation=number, what=wrong))

    def _operate(self, op: Operation) -> str:
        act = _VERBS.get(op.verb)
        if act is None:
            return f"unknown KV verb {op.verb}"
        row = self.keys.table.get(stored_key(op.key))
        return act(self, op, None if row is None else entry_of(row))

    def end_session(self, lease: int) -> None:
        """Remove the lock delays that are over, then the session's locks, then its entry."""
        if lease in self.keys.leases:
            held = self.keys.leases[lease].keys
            row = self.keys.table.get(held[-1])
            assert row is not None and held[-1].startswith(SESSIONS)
            rules = entry_of(row).flags
            for key in _past_delays(self.keys, self.time_ms):
                self.keys.delete(key)
            for key in held[:-1]:
                _release(self.keys, key, self.time_ms, rules >> 1, bool(rules & 1))
            self.keys.revoke(lease)

    def set(self, op: Operation, found: Entry | None) -> str:
        """Store a value.  The lock on the key stays as it is."""
        if found is None:
            return self._write(op, "", 0)
        return self._write(op, found.session, found.lock_index)

    def _write(self, op: Operation, session: str, lock_index: int) -> str:
        entry = Entry(value=op.value, flags=op.flags, lock_index=lock_index, session=session)
        lease = lease_of(session) if session else 0
        self.entries.append(_store(self.keys, stored_key(op.key), entry, lease))
        return ""

    def cas(self, op: Operation, found: Entry | None) -> str:
        """Index 0: only if there is no such key."""
        if op.index != (0 if found is None else found.modify_index):
            return f"failed to set key {_quote(op)}, index is stale"
        return self.set(op, found)

    def lock(self, op: Operation, found: Entry | None) -> str:
        """Lock a key, or write it again under the lock."""
        if not op.session:
            return "missing session"
        if self.keys.table.get(session_key(op.session)) is None:
            return f'invalid session "{op.session}"'
        holder = "" if found is None else found.session
        if holder and holder != op.session:
            return f"failed to lock key {_quote(op)}, lock is already held"
        if not holder and _is_delayed(self.keys, stored_key(op.key), self.time_ms):
            return f"failed to lock key {_quote(op)}, due to lock delay"
        lock_index = 0 if found is None else found.lock_index
        return self._write(op, op.session, lock_index if holder else lock_index + 1)

    def unlock(self, op: Operation, found: Entry | None) -> str:
        if not op.session:
            return "missing session"
        if found is None or not found.session or found.session != op.session:
            return (
                f"failed to unlock key {_quote(op)}, lock isn't held, or is held by another session"
            )
        return self._write(op, "", found.lock_index)

    def delete(self, op: Operation, found: Entry | None) -> str:
        self.keys.delete(stored_key(op.key))
        return ""

    def delete_cas(self, op: Operation, found: Entry | None) -> str:
        if found is not None and found.modify_index != op.index:
            return f"failed to delete key {_quote(op)}, index is stale"
        return self.delete(op, found)

    def delete_tree(self, op: Operation, found: Entry | None) -> str:
        start = stored_key(op.key)
        self.keys.delete_range(start, after_prefix(start))
        return ""

    def get(self, op: Operation, found: Entry | None) -> str:
        row = self.keys.table.get(stored_key(op.key))
        if found is None or row is None:
            return f"key {_quote(op)} doesn't exist"
        self.entries.append(found if len(row) < COPIED_MAX else Entry(row=row))
        return ""

    def get_tree(self, op: Operation, found: Entry | None) -> str:
        return self._list(stored_key(op.key))

    def _list(self, start: bytes) -> str:
        rows = self.keys.read(start, after_prefix(start), ALL)
        self.entries += [self._copy(r) if len(r) < COPIED_MAX else Entry(row=r) for r in rows]
        return ""

    def _copy(self, row: bytes) -> Entry:
        """The lists of a transaction share their entries, so that it copies no row twice."""
        entry = self._copies.get(row)
        if entry is None:
            self._copies[row] = entry = entry_of(row)
        return entry

    def check_index(self, op: Operation, found: Entry | None) -> str:
        if found is None:
            return f"failed to check index, key {_quote(op)} doesn't exist"
        if found.modify_index != op.index:
            differs = f"current modify index {found.modify_index} != {op.index}"
            return f"failed index check for key {_quote(op)}, {differs}"
        self.entries.append(_without_value(found))
        return ""

    def check_session(self, op: Operation, found: Entry | None) -> str:
        if found is None:
            return f"failed to check session, key {_quote(op)} doesn't exist"
        if found.session != op.session:
            differs = f'current session "{found.session}" != "{op.session}"'
            return f"failed session check for key {_quote(op)}, {differs}"
        self.entries.append(_without_value(found))
        return ""

    def check_not_exists(self, op: Operation, found: Entry | None) -> str:
        return "" if found is None else f"key {_quote(op)} exists"

    def create_session(self, op: Operation, found: Entry | None) -> str:
        lease = lease_of(op.session)
        if lease in self.keys.leases:
            return f"session {op.session!r} exists"
        self.keys.grant(lease, op.ttl_s or FOREVER_S)
        rules = max(op.lock_delay_ms, 0) << 1 | op.deletes
        entry = Entry(value=op.value, flags=rules)
        self.entries.append(_store(self.keys, session_key(op.session), entry, lease))
        return ""

    def destroy_session(self, op: Operation, found: Entry | None) -> str:
        """A session that is not there is no error, as in Consul."""
        if self.keys.table.get(session_key(op.session)) is not None:
            self.end_session(lease_of(op.session))
        return ""

    def get_session(self, op: Operation, found: Entry | None) -> str:
        row = self.keys.table.get(session_key(op.session))
        if row is None:
            return f"session {op.session!r} doesn't exist"
        self.entries.append(entry_of(row))
        return ""

    def list_sessions(self, op: Operation, found: Entry | None) -> str:
        return self._list(SESSIONS)


def _quote(op: Operation) -> str:
    text = op.key.decode("utf-8", "backslashreplace")
    return f'"{text}"'


_Act = Callable[[_Work, Operation, Entry | None], str]
_VERBS: Final[dict[int, _Act]] = {
    Verb.SET: _Work.set,
    Verb.CAS: _Work.cas,
    Verb.LOCK: _Work.lock,
    Verb.UNLOCK: _Work.unlock,
    Verb.DELETE: _Work.delete,
    Verb.DELETE_CAS: _Work.delete_cas,
    Verb.DELETE_TREE: _Work.delete_tree,
    Verb.GET: _Work.get,
    Verb.GET_TREE: _Work.get_tree,
    Verb.CHECK_INDEX: _Work.check_index,
    Verb.CHECK_SESSION: _Work.check_session,
    Verb.CHECK_NOT_EXISTS: _Work.check_not_exists,
    Verb.CREATE_SESSION: _Work.create_session,
    Verb.DESTROY_SESSION: _Work.destroy_session,
    Verb.GET_SESSION: _Work.get_session,
    Verb.LIST_SESSIONS: _Work.list_sessions,
}


# --- lock delays


class _Delays(RowIndex):
    """Key -> the times before which it cannot be locked: one for each session that held it."""

    def __init__(self) -> None:
        self.times: dict[bytes, dict[int, None]] = {}

    def replace(self, before: bytes | None, after: bytes | None) -> None:
        row = before if after is None else after
        if row is None or not (stored := key_of(row)).startswith(_DELAYS):
            return
        time_ms, key = _TIME.unpack_from(stored, 1)[0], stored[1 + _TIME.size :]
        if after is not None:
            self.times.setdefault(key, {})[time_ms] = None
            return
        times = self.times[key]
        del times[time_ms]
        if not times:
            del self.times[key]


def _is_delayed(keys: Keyspace, key: bytes, time_ms: int) -> bool:
    if keys.index is None:
        keys.index = _Delays()
        for row in keys.read(_DELAYS, _DELAYS_END, ALL):
            keys.index.replace(None, row)
    assert isinstance(keys.index, _Delays)
    return max(keys.index.times.get(key, ()), default=0) > time_ms


def _past_delays(keys: Keyspace, time_ms: int) -> list[bytes]:
    """The keys of the lock delays that are over."""
    rows = keys.read(_DELAYS, _DELAYS + _TIME.pack(time_ms + 1), ALL)
    return [key_of(row) for row in rows]


# --- indexes


def _last_change(keys: Keyspace, op: Operation) -> int:
    if op.verb in (Verb.GET_TREE, Verb.LIST_SESSIONS):
        start = SESSIONS if op.verb == Verb.LIST_SESSIONS else stored_key(op.key)
        return keys.last_change(start, after_prefix(start))
    key = session_key(op.session) if op.verb == Verb.GET_SESSION else stored_key(op.key)
    return look_up(keys, key, False)[0]


def look_up(keys: Keyspace, key: bytes, is_prefix: bool) -> tuple[int, list[bytes]]:
    """The index of the last change of a key of the table, or of all keys with that prefix, and
    their rows."""
    if is_prefix:
        end = after_prefix(key)
        return keys.last_change(key, end), keys.read(key, end, ALL)
    row = keys.table.get(key)
    if row is None:
        return keys.last_change(key, key + b"\0"), []
    return number_of(row, MODIFIED), [row]
