"""Transactions: changes of the replicated state, as packed bytes.

`encode(header, txn)` and `decode(bytes)`.  The leader encodes a transaction once; every server
logs, sends and applies these bytes.  They are packed by hand because CBOR would take several times
as long for each write.  Big-endian throughout:

    transaction = int64 session, int32 cxid, int64 origin, uint64 incarnation,
                  int64 number, int64 time_ms, body
    body        = uint8 kind, the kind's numbers, the kind's bytes

    kind              numbers (int32, q: int64)                          bytes
    1 create          path, data, entries, q owner, parent_cversion      path, data, entries
    2 delete          path                                               path
    3 set data        path, data, version                                path, data
    4 set acl         path, entries, aversion                            path, entries
    5 check           path, version                                      path
    6 create session  password, timeout_ms                               password
    7 close session
    8 error           code
    9 multi           count                                              count x (int32 size, body)
    10 keys           uint8 space, uint8 rules, uint8 operation, request request

`path`, `data`, `password` and `request` among the numbers are byte counts, `entries` the number of
entries in the access list: int32 perms and two byte counts each, then scheme and id.  -1
stands for no data, and for the access list that nearly all znodes have, OPEN_ACL.

A kind is never renumbered and a field never moves, since logs outlive releases.  See "Versions" in
`wire.peer` before you add a kind.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from struct import Struct
from typing import Final, TypeAlias

from librt.strings import (
    BytesWriter,
    read_i32_be,
    read_i64_be,
    read_u64_be,
    write_i32_be,
    write_i64_be,
    write_u64_be,
)
from mypy_extensions import mypyc_attr

from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.records import ACL, OPEN_ACL

LEADER: Final = -1
"""The origin of the leader's own writes, which no client waits for."""
NO_NUMBER: Final = 0
"""The number of a request that no client waits for."""


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(init=False, slots=True)
class TxnHeader:
    """Origin and time of a request. (origin, incarnation, number) names the waiting request.

    `origin` is the server that received it from its client, or LEADER. `incarnation`
    (0 to 2^64 - 1) tells one start of that server from the next. `number` counts the requests that
    it forwarded: 0 for none, negative if only that server knows the session (a local session).
    `time_ms` is the leader's wall clock, ms since 1970.
    """

    session: int
    cxid: int
    origin: int
    incarnation: int
    number: int
    time_ms: int

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(
        self, session: int, cxid: int, origin: int, incarnation: int, number: int, time_ms: int
    ) -> None:
        self.session = session
        self.cxid = cxid
        self.origin = origin
        self.incarnation = incarnation
        self.number = number
        self.time_ms = time_ms


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(init=False, slots=True)
class CreateTxn:
    """`owner` is an ephemeralOwner. `parent_cversion` is the parent's internal cversion after this
    create; it counts creates only."""

    path: str
    data: bytes | None
    acl: tuple[ACL, ...]
    owner: int
    parent_cversion: int

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(
        self, path: str, data: bytes | None, acl: tuple[ACL, ...], owner: int, parent_cversion: int
    ) -> None:
        self.path = path
        self.data = data
        self.acl = acl
        self.owner = owner
        self.parent_cversion = parent_cversion


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(init=False, slots=True)
class DeleteTxn:
    path: str

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, path: str) -> None:
        self.path = path


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(init=False, slots=True)
class SetDataTxn:
    """`version` is the new one."""

    path: str
    data: bytes | None
    version: int

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, path: str, data: bytes | None, version: int) -> None:
        self.path = path
        self.data = data
        self.version = version


@dataclass(slots=True)
class SetACLTxn:
    """`aversion` is the new one."""

    path: str
    acl: tuple[ACL, ...]
    aversion: int


@dataclass(slots=True)
class CheckTxn:
    """`version` is the one that was compared; there is nothing to apply."""

    path: str
    version: int


@dataclass(init=False, slots=True)
class CreateSessionTxn:
    timeout_ms: int
    password: bytes = field(repr=False)

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, timeout_ms: int, password: bytes) -> None:
        self.timeout_ms = timeout_ms
        self.password = password


@dataclass(slots=True)
class CloseSessionTxn:
    """Closes the header's session; the tree at that zxid says which ephemerals go with it."""


@dataclass(init=False, slots=True)
class ErrorTxn:
    """A refusal. It goes through the quorum, too, so that no deposed leader can answer."""

    code: int

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, code: int) -> None:
        self.code = code


@dataclass(slots=True)
class MultiTxn:
    """All of them under one zxid; or ErrorTxn for each, if one of them was refused."""

    txns: "tuple[Txn, ...]"


@dataclass(init=False, slots=True)
class KeysTxn:
    """A request to a keyspace, which is decided when it is applied: see `zkpy.state.keys`.

    `rules` is the version of the rules that decide."""

    space: int
    rules: int
    operation: int
    request: bytes

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, space: int, rules: int, operation: int, request: bytes) -> None:
        self.space = space
        self.rules = rules
        self.operation = operation
        self.request = request

    def encode(self) -> bytes:
        return _KEYS_HEAD.pack(self.space, self.rules, self.operation, len(self.request)) + (
            self.request
        )

    @classmethod
    def decode(cls, data: bytes, pos: int, end: int) -> "tuple[KeysTxn, int]":
        """The request that fills `data[pos:end]`, and where it ends."""
        start = pos + _KEYS_HEAD.size
        if start > end:
            raise ValueError(f"a request to a keyspace of {end - pos} bytes")
        space, rules, operation, size = _KEYS_HEAD.unpack_from(data, pos)
        _expect_end(_end_of(start, size, end), end)
        return KeysTxn(space, rules, operation, data[start:end]), end


Txn: TypeAlias = (
    CreateTxn
    | DeleteTxn
    | SetDataTxn
    | SetACLTxn
    | CheckTxn
    | CreateSessionTxn
    | CloseSessionTxn
    | ErrorTxn
    | MultiTxn
    | KeysTxn
)

KEYS_RULES: Final = 1
"""The version of the rules in `zkpy.state.keys`.  Raise it when a request is to have another
effect, and keep the effect that it had in transactions with a lower one."""

_KEYS_HEAD: Final = Struct(">BBBi")
_HEADER_BYTES: Final = 44


def encode(header: TxnHeader, txn: Txn) -> bytes:
    """The transaction's bytes; ValueError for a number that does not fit its field."""
    out = BytesWriter()
    write_i64_be(out, header.session)
    write_i32_be(out, header.cxid)
    write_i64_be(out, header.origin)
    write_u64_be(out, header.incarnation)
    write_i64_be(out, header.number)
    write_i64_be(out, header.time_ms)
    _encode_body(out, txn)
    return out.getvalue()


def decode(data: bytes) -> tuple[TxnHeader, Txn]:
    """Header and record; RemoteProtocolError for bytes that `encode` cannot have made."""
    try:
        return _decode_header(data), _decode_body(data, _HEADER_BYTES, len(data), _DECODERS)
    except _MALFORMED as error:
        raise RemoteProtocolError(_explain(data, error)) from None


def _decode_header(data: bytes) -> TxnHeader:
    return TxnHeader(
        read_i64_be(data, 0),
        read_i32_be(data, 8),
        read_i64_be(data, 12),
        read_u64_be(data, 20),
        read_i64_be(data, 28),
        read_i64_be(data, 36),
    )


def _explain(data: bytes, error: Exception) -> str:
    if len(data) > _HEADER_BYTES and data[_HEADER_BYTES] > _KEYS:
        kind = data[_HEADER_BYTES]
        return f"transaction of kind {kind}, which a later release of zkpy writes: update this one"
    if data[_HEADER_BYTES : _HEADER_BYTES + 1] == bytes([_KEYS]) and isinstance(error, KeyError):
        return "a write to keys by rules that a later release of zkpy has: update this one"
    return f"malformed transaction: {error!r}"


_MALFORMED: Final = (IndexError, KeyError, ValueError)
"""ValueError: wrong counts, or text that is not UTF-8."""

_CREATE: Final = 1
_DELETE: Final = 2
_SET_DATA: Final = 3
_SET_ACL: Final = 4
_CHECK: Final = 5
_CREATE_SESSION: Final = 6
_CLOSE_SESSION: Final = 7
_ERROR: Final = 8
_MULTI: Final = 9
_KEYS: Final = 10
_NONE: Final = -1


# --- records to bytes


def _encode_body(out: BytesWriter, t: Txn) -> None:
    """Compiled code would call a table's encoders through Python, for 0.4 % of a write's time."""
    if type(t) is SetDataTxn:
        _encode_set_data(out, t)
    elif type(t) is CreateTxn:
        _encode_create(out, t)
    elif type(t) is DeleteTxn:
        _encode_delete(out, t)
    elif type(t) is KeysTxn:
        out.append(_KEYS)
        out.write(t.encode())
    elif type(t) is SetACLTxn:
        _encode_set_acl(out, t)
    elif type(t) is CheckTxn:
        _encode_check(out, t)
    elif type(t) is MultiTxn:
        _encode_multi(out, t)
    elif type(t) is CreateSessionTxn:
        _encode_create_session(out, t)
    elif type(t) is ErrorTxn:
        out.append(_ERROR)
        write_i32_be(out, t.code)
    else:
        assert type(t) is CloseSessionTxn, t
        out.append(_CLOSE_SESSION)


def _encode_create(out: BytesWriter, t: CreateTxn) -> None:
    path, data = t.path.encode(), t.data
    out.append(_CREATE)
    write_i32_be(out, len(path))
    write_i32_be(out, _NONE if data is None else len(data))
    write_i32_be(out, _count_acl(t.acl))
    write_i64_be(out, t.owner)
    write_i32_be(out, t.parent_cversion)
    out.write(path)
    if data is not None:
        out.write(data)
    _encode_acl(out, t.acl)


def _encode_delete(out: BytesWriter, t: DeleteTxn) -> None:
    path = t.path.encode()
    out.append(_DELETE)
    write_i32_be(out, len(path))
    out.write(path)


def _encode_set_data(out: BytesWriter, t: SetDataTxn) -> None:
    path, data = t.path.encode(), t.data
    out.append(_SET_DATA)
    write_i32_be(out, len(path))
    write_i32_be(out, _NONE if data is None else len(data))
    write_i32_be(out, t.version)
    out.write(path)
    if data is not None:
        out.write(data)


def _encode_set_acl(out: BytesWriter, t: SetACLTxn) -> None:
    path = t.path.encode()
    out.append(_SET_ACL)
    write_i32_be(out, len(path))
    write_i32_be(out, _count_acl(t.acl))
    write_i32_be(out, t.aversion)
    out.write(path)
    _encode_acl(out, t.acl)


def _encode_check(out: BytesWriter, t: CheckTxn) -> None:
    path = t.path.encode()
    out.append(_CHECK)
    write_i32_be(out, len(path))
    write_i32_be(out, t.version)
    out.write(path)


def _encode_create_session(out: BytesWriter, t: CreateSessionTxn) -> None:
    out.append(_CREATE_SESSION)
    write_i32_be(out, len(t.password))
    write_i32_be(out, t.timeout_ms)
    out.write(t.password)


def _encode_multi(out: BytesWriter, t: MultiTxn) -> None:
    out.append(_MULTI)
    write_i32_be(out, len(t.txns))
    for txn in t.txns:
        part = BytesWriter()
        _encode_body(part, txn)
        write_i32_be(out, len(part))
        out.write(part.getvalue())


def _count_acl(acl: tuple[ACL, ...]) -> int:
    return _NONE if acl is OPEN_ACL or acl == OPEN_ACL else len(acl)


def _encode_acl(out: BytesWriter, acl: tuple[ACL, ...]) -> None:
    if acl is OPEN_ACL or acl == OPEN_ACL:
        return
    for entry in acl:
        scheme, name = entry.scheme.encode(), entry.id.encode()
        write_i32_be(out, entry.perms)
        write_i32_be(out, len(scheme))
        write_i32_be(out, len(name))
        out.write(scheme)
        out.write(name)


# --- bytes to records; each has to fill `data[pos:end]` to the last byte


_Decoder: TypeAlias = Callable[[bytes, int, int], "Txn"]


def _decode_body(data: bytes, pos: int, end: int, decoders: dict[int, _Decoder]) -> Txn:
    if data[pos] == _SET_DATA:  # a call by the table goes through Python
        return _decode_set_data(data, pos + 1, end)
    return decoders[data[pos]](data, pos + 1, end)


def _end_of(pos: int, size: int, end: int) -> int:
    """Where a field of `size` bytes ends; ValueError if that cannot be."""
    if size < 0 or pos + size > end:
        raise ValueError(f"a length of {size} with {end - pos} bytes left")
    return pos + size


def _expect_end(pos: int, end: int) -> None:
    if pos != end:
        raise ValueError(f"it ends at byte {pos} of {end}")


def _decode_path(data: bytes, pos: int, size: int, end: int) -> str:
    """A path that fills the remaining bytes."""
    _expect_end(_end_of(pos, size, end), end)
    return data[pos:end].decode()


def _decode_create(data: bytes, pos: int, end: int) -> CreateTxn:
    path_size, data_size = read_i32_be(data, pos), read_i32_be(data, pos + 4)
    entries, owner = read_i32_be(data, pos + 8), read_i64_be(data, pos + 12)
    cversion = read_i32_be(data, pos + 20)
    pos += 24
    middle = _end_of(pos, path_size, end)
    stop = middle if data_size == _NONE else _end_of(middle, data_size, end)
    return CreateTxn(
        data[pos:middle].decode(),
        None if data_size == _NONE else data[middle:stop],
        _decode_acl(data, stop, entries, end),
        owner,
        cversion,
    )


def _decode_delete(data: bytes, pos: int, end: int) -> DeleteTxn:
    return DeleteTxn(_decode_path(data, pos + 4, read_i32_be(data, pos), end))


def _decode_set_data(data: bytes, pos: int, end: int) -> SetDataTxn:
    path_size, data_size = read_i32_be(data, pos), read_i32_be(data, pos + 4)
    version = read_i32_be(data, pos + 8)
    pos += 12
    middle = _end_of(pos, path_size, end)
    if data_size == _NONE:
        _expect_end(middle, end)
        return SetDataTxn(data[pos:middle].decode(), None, version)
    _expect_end(middle + data_size, end)
    return SetDataTxn(data[pos:middle].decode(), data[middle:end], version)


def _decode_set_acl(data: bytes, pos: int, end: int) -> SetACLTxn:
    path_size, entries = read_i32_be(data, pos), read_i32_be(data, pos + 4)
    aversion = read_i32_be(data, pos + 8)
    pos += 12
    middle = _end_of(pos, path_size, end)
    acl = _decode_acl(data, middle, entries, end)
    return SetACLTxn(data[pos:middle].decode(), acl, aversion)


def _decode_check(data: bytes, pos: int, end: int) -> CheckTxn:
    size, version = read_i32_be(data, pos), read_i32_be(data, pos + 4)
    return CheckTxn(_decode_path(data, pos + 8, size, end), version)


def _decode_create_session(data: bytes, pos: int, end: int) -> CreateSessionTxn:
    size, timeout_ms = read_i32_be(data, pos), read_i32_be(data, pos + 4)
    pos += 8
    _expect_end(_end_of(pos, size, end), end)
    return CreateSessionTxn(timeout_ms, data[pos:end])


def _decode_close_session(data: bytes, pos: int, end: int) -> CloseSessionTxn:
    _expect_end(pos, end)
    return CloseSessionTxn()


def _decode_error(data: bytes, pos: int, end: int) -> ErrorTxn:
    code = read_i32_be(data, pos)
    _expect_end(pos + 4, end)
    return ErrorTxn(code)


def _decode_multi(data: bytes, pos: int, end: int) -> MultiTxn:
    txns: list[Txn] = []
    count: int = read_i32_be(data, pos)
    pos += 4
    while pos < end:
        size = read_i32_be(data, pos)
        pos += 4
        stop = _end_of(pos, size, end)
        txns.append(_decode_body(data, pos, stop, _PART_DECODERS))
        pos = stop
    if count != len(txns):
        raise ValueError(f"{len(txns)} operations instead of {count}")
    return MultiTxn(tuple(txns))


def _decode_keys(data: bytes, pos: int, end: int) -> KeysTxn:
    txn = KeysTxn.decode(data, pos, end)[0]
    if txn.rules > KEYS_RULES:
        raise KeyError(txn.rules)
    return txn


def _decode_acl(data: bytes, pos: int, entries: int, end: int) -> tuple[ACL, ...]:
    """An access list that fills the remaining bytes."""
    acl = []
    for _ in range(entries):  # a wrong count fails at the first entry
        perms, scheme_size = read_i32_be(data, pos), read_i32_be(data, pos + 4)
        name_size = read_i32_be(data, pos + 8)
        pos += 12
        middle = _end_of(pos, scheme_size, end)
        stop = _end_of(middle, name_size, end)
        acl.append(ACL(perms, data[pos:middle].decode(), data[middle:stop].decode()))
        pos = stop
    _expect_end(pos, end)
    if entries < _NONE:
        raise ValueError(f"an access list of {entries} entries")
    return OPEN_ACL if entries == _NONE else tuple(acl)


_PART_DECODERS: Final[dict[int, _Decoder]] = {
    _CREATE: _decode_create,
    _DELETE: _decode_delete,
    _CHECK: _decode_check,
    _ERROR: _decode_error,
}
"""Operations that a multi may hold, beside setData.  No multi is in a multi, so depth needs no
limit."""

_DECODERS: Final[dict[int, _Decoder]] = {
    **_PART_DECODERS,
    _SET_ACL: _decode_set_acl,
    _CREATE_SESSION: _decode_create_session,
    _CLOSE_SESSION: _decode_close_session,
    _MULTI: _decode_multi,
    _KEYS: _decode_keys,
}
