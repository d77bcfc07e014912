"""What etcd's requests do to a keyspace.

A write is decided here, when it is applied, on every member alike: the log has the request as it
came.  So these rules outlive releases.  A transaction names the version of the rules that it was
written under (`zkpy.wire.txn.KEYS_RULES`).

`apply` carries out a write, `read` a read.  Both return the response, or raise a `Refusal` before
anything has changed.
"""

import operator
from collections.abc import Callable
from typing import Any, Final, TypeAlias

from mypy_extensions import i64

from zkpy.state.keys.history import read_at
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.refusals import (
    COMPACTED,
    FUTURE_REVISION,
    KEY_NOT_FOUND,
    LEASE_EXISTS,
    LEASE_NOT_FOUND,
    LEASE_TOO_LONG,
    NO_KEY,
    Refusal,
)
from zkpy.state.keys.row import (
    CREATED,
    LEASE,
    MODIFIED,
    VERSION,
    Fields,
    key_of,
    number_of,
    pack,
    start_of_value,
    value_of,
    without_value,
)
from zkpy.state.keys.table import ALL
from zkpy.wire.etcd import (
    CompactionRequest,
    CompactionResponse,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    DeleteRangeResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseHeader,
    ResponseOp,
    SortOrder,
    SortTarget,
    TxnRequest,
    TxnResponse,
)

Write: TypeAlias = (
    PutRequest
    | DeleteRangeRequest
    | TxnRequest
    | CompactionRequest
    | LeaseGrantRequest
    | LeaseRevokeRequest
)
Response: TypeAlias = (
    RangeResponse
    | PutResponse
    | DeleteRangeResponse
    | TxnResponse
    | CompactionResponse
    | LeaseGrantResponse
    | LeaseRevokeResponse
)

LEASE_TTL_MIN: Final = 2
LEASE_TTL_MAX: Final = 9_000_000_000
"""Seconds; both as in etcd."""
_NO_END: Final = b"\0"
_EMPTY: Final = pack(b"", 0, 0, 0, b"", 0)
"""What a missing key is compared as."""


def apply(keys: Keyspace, request: Write) -> Response:
    response = _WRITES[type(request)](keys, request)
    keys.end()
    return response


def read(keys: Keyspace, request: RangeRequest | TxnRequest) -> Response:
    """Answer a range, or a transaction without writes."""
    return _range(keys, request) if isinstance(request, RangeRequest) else _txn(keys, request)


def end_of(key: bytes, range_end: bytes) -> bytes | None:
    """The first key behind a request's range; None for no end."""
    if range_end == _NO_END:
        return None
    return range_end or key + b"\0"


def _header(keys: Keyspace) -> ResponseHeader:
    return ResponseHeader(revision=keys.present)


# --- range


def _range(
    keys: Keyspace, request: RangeRequest, copies: dict[bytes, bytes] | None = None
) -> RangeResponse:
    """The ranges of a transaction share `copies`, so that its answer holds each key only once."""
    _check_revision(keys, request)
    key, revision = request.key, request.revision
    end = end_of(key, request.range_end)
    limit = request.limit if request.limit > 0 else ALL
    start, most = first_key_needed(keys, request), rows_needed(request)
    if 0 < revision < keys.present:
        count, rows = read_at(keys.table, keys.history, start, end, most, revision)
        if start != key:
            count, _ = read_at(keys.table, keys.history, key, end, 0, revision)
    elif request.range_end:
        count = keys.table.number(key, end)
        rows = keys.read(start, end, min(most, count))
    else:
        row = keys.table.get(key)
        rows = [] if row is None else [row]
        count = len(rows)
    if request.count_only:
        return RangeResponse(header=_header(keys), count=count)
    more = count > limit
    if is_sorted(request):
        rows = _pick(rows, request)
        more = len(rows) > limit
        rows = rows[:limit]
    if request.keys_only:
        rows = [without_value(row) for row in rows]
        if copies is not None:
            rows = [copies.setdefault(row, row) for row in rows]
    return RangeResponse(header=_header(keys), kvs=rows, more=more, count=count)


def is_sorted(request: RangeRequest) -> bool:
    """Whether the rows of a range are filtered, or sorted otherwise than they are stored."""
    is_as_stored = not request.sort_target and request.sort_order <= SortOrder.ASCEND
    return _has_filter(request) or not is_as_stored


def first_key_needed(keys: Keyspace, request: RangeRequest) -> bytes:
    """The key at which a request begins to read.  A page of descending keys needs only the last
    rows of its range, and one more row to tell whether another page follows."""
    descends = request.sort_order == SortOrder.DESCEND and not request.sort_target
    if not descends or request.limit <= 0 or _has_filter(request):
        return request.key
    count = request.limit + 1
    if request.revision > 0:  # Each later change may have added one of the last rows.
        count += len(keys.history) - keys.since(request.revision + 1)
    return keys.table.start_of_last(request.key, end_of(request.key, request.range_end), count)


def rows_needed(request: RangeRequest) -> int:
    """How many rows from `first_key_needed` on a request needs for its answer."""
    if request.count_only:
        return 0
    if request.limit <= 0:
        return ALL
    if not is_sorted(request):
        return request.limit
    # With a target but without an order, etcd sorts only the first rows.
    return ALL if request.sort_order or _has_filter(request) else request.limit + 1


def _check_revision(keys: Keyspace, request: RangeRequest) -> None:
    if request.revision > keys.present:
        raise Refusal(*FUTURE_REVISION)
    if 0 < request.revision < keys.compacted:
        raise Refusal(*COMPACTED)


def _has_filter(request: RangeRequest) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _pick(rows: list[bytes], request: RangeRequest) -> list[bytes]:
    """The rows that pass the filters, in the order that the request asks for."""
    if _has_filter(request):
        newest = request.max_mod_revision or ALL, request.max_create_revision or ALL
        oldest = request.min_mod_revision, request.min_create_revision
        rows = [row for row in rows if _is_between(row, oldest, newest)]
    # Equal rows stay in the order of their keys, whichever way the others go.
    descends = request.sort_order == SortOrder.DESCEND
    return sorted(rows, key=_SORT_KEYS.get(request.sort_target, key_of), reverse=descends)


def _is_between(row: bytes, oldest: tuple[i64, i64], newest: tuple[i64, i64]) -> bool:
    """Whether the revisions of a row's last change and of its creation are within the bounds."""
    return (
        oldest[0] <= number_of(row, MODIFIED) <= newest[0]
        and oldest[1] <= number_of(row, CREATED) <= newest[1]
    )


def _version_of(row: bytes) -> i64:
    return number_of(row, VERSION)


def _created_of(row: bytes) -> i64:
    return number_of(row, CREATED)


def _modified_of(row: bytes) -> i64:
    return number_of(row, MODIFIED)


def _lease_of(row: bytes) -> i64:
    return number_of(row, LEASE)


_SORT_KEYS: Final[dict[int, Callable[[bytes], Any]]] = {
    SortTarget.VERSION: _version_of,
    SortTarget.CREATE: _created_of,
    SortTarget.MOD: _modified_of,
    SortTarget.VALUE: value_of,
}


# --- put and delete


def _put(keys: Keyspace, request: PutRequest) -> PutResponse:
    if not request.key:
        raise Refusal(*NO_KEY)
    _check_lease(keys, request)
    _check_ignored(keys, request)
    return _put_unchecked(keys, request)


def _check_lease(keys: Keyspace, request: PutRequest) -> None:
    if request.lease and request.lease not in keys.leases:
        raise Refusal(*LEASE_NOT_FOUND)


def _check_ignored(keys: Keyspace, request: PutRequest) -> None:
    if (request.ignore_value or request.ignore_lease) and keys.table.get(request.key) is None:
        raise Refusal(*KEY_NOT_FOUND)


def _put_unchecked(keys: Keyspace, request: PutRequest) -> PutResponse:
    key, value, lease = request.key, request.value, request.lease
    revision = keys.revision + 1
    created, version = revision, 1
    before = keys.table.get(key)
    if before is not None:
        fields = Fields(before)
        created, version = fields.created, fields.version + 1
        if request.ignore_value:
            value = fields.value
        if request.ignore_lease:
            lease = fields.lease
    keys.put(key, pack(key, created, revision, version, value, lease), lease)
    return PutResponse(header=_header(keys), prev_kv=(before or b"") if request.prev_kv else b"")


def _delete_range(keys: Keyspace, request: DeleteRangeRequest) -> DeleteRangeResponse:
    rows = keys.delete_range(request.key, end_of(request.key, request.range_end))
    return DeleteRangeResponse(
        header=_header(keys), deleted=len(rows), prev_kvs=rows if request.prev_kv else []
    )


# --- transactions


def _txn(keys: Keyspace, request: TxnRequest) -> TxnResponse:
    """Carry out a transaction.  All compares, nested ones too, and all checks come before the first
    change, so a refused transaction has changed nothing."""
    operations: list[tuple[RequestOp, ResponseOp]] = []
    response = _choose(keys, request, operations)
    copies: dict[bytes, bytes] = {}
    for operation, answer in operations:
        _carry_out(keys, operation, answer, copies)
    response.header = _header(keys)
    return response


def _choose(
    keys: Keyspace, request: TxnRequest, operations: list[tuple[RequestOp, ResponseOp]]
) -> TxnResponse:
    """Check the operations of the branch that the compares choose, and add them to `operations`,
    each with its place in the response."""
    succeeded = all(_holds(keys, compare) for compare in request.compare)
    answers: list[ResponseOp] = []
    for operation in request.success if succeeded else request.failure:
        answers.append(answer := ResponseOp())
        if operation.request_txn is not None:
            answer.response_txn = _choose(keys, operation.request_txn, operations)
        else:
            _check(keys, operation)
            operations.append((operation, answer))
    return TxnResponse(header=ResponseHeader(), succeeded=succeeded, responses=answers)


def _check(keys: Keyspace, operation: RequestOp) -> None:
    """Check an operation.  etcd does that in another order than for a single put or range."""
    if operation.request_range is not None:
        _check_revision(keys, operation.request_range)
    elif operation.request_put is not None:
        if not operation.request_put.key:
            raise Refusal(*NO_KEY)
        _check_ignored(keys, operation.request_put)
        _check_lease(keys, operation.request_put)


def _carry_out(
    keys: Keyspace, operation: RequestOp, answer: ResponseOp, copies: dict[bytes, bytes]
) -> None:
    if operation.request_range is not None:
        answer.response_range = _range(keys, operation.request_range, copies)
    elif operation.request_put is not None:
        answer.response_put = _put_unchecked(keys, operation.request_put)
    elif operation.request_delete_range is not None:
        answer.response_delete_range = _delete_range(keys, operation.request_delete_range)


def _holds(keys: Keyspace, compare: Compare) -> bool:
    """Whether a compare holds for each key of its range.  A missing key has no value, and its
    numbers are 0."""
    if compare.range_end:
        rows = keys.read(compare.key, end_of(compare.key, compare.range_end), ALL)
    else:
        row = keys.table.get(compare.key)
        rows = [] if row is None else [row]
    if not rows:
        return compare.target != CompareTarget.VALUE and _hold([_EMPTY], compare)
    return _hold(rows, compare)


def _hold(rows: list[bytes], compare: Compare) -> bool:
    """Whether the compare holds for all rows."""
    holds: Callable[[Any, Any], bool] = _RESULTS.get(compare.result, operator.ne)
    if compare.target == CompareTarget.VALUE:  # one more byte decides as the whole value would
        value = compare.value
        return all(holds(start_of_value(row, len(value) + 1), value) for row in rows)
    read, name = _TARGETS.get(compare.target, _TARGETS[CompareTarget.LEASE])
    given = getattr(compare, name)
    return all(holds(read(row), given) for row in rows)


_TARGETS: Final[dict[int, tuple[Callable[[bytes], Any], str]]] = {
    CompareTarget.VERSION: (_version_of, "version"),
    CompareTarget.CREATE: (_created_of, "create_revision"),
    CompareTarget.MOD: (_modified_of, "mod_revision"),
    CompareTarget.LEASE: (_lease_of, "lease"),
}
"""What a compare reads, and its field with the value to compare that with."""
_RESULTS: Final[dict[int, Callable[[Any, Any], bool]]] = {
    CompareResult.EQUAL: operator.eq,
    CompareResult.GREATER: operator.gt,
    CompareResult.LESS: operator.lt,
}
"""`NOT_EQUAL` is the rest."""


# --- compaction and leases


def _compact(keys: Keyspace, request: CompactionRequest) -> CompactionResponse:
    if request.revision <= keys.compacted:
        raise Refusal(*COMPACTED)
    if request.revision > keys.revision:
        raise Refusal(*FUTURE_REVISION)
    keys.compact(request.revision)
    return CompactionResponse(header=_header(keys))


def _grant(keys: Keyspace, request: LeaseGrantRequest) -> LeaseGrantResponse:
    lease, ttl = request.ID, max(request.TTL, LEASE_TTL_MIN)
    if ttl > LEASE_TTL_MAX:
        raise Refusal(*LEASE_TOO_LONG)
    if lease in keys.leases:
        raise Refusal(*LEASE_EXISTS)
    keys.grant(lease, ttl)
    return LeaseGrantResponse(header=_header(keys), ID=lease, TTL=ttl)


def _revoke(keys: Keyspace, request: LeaseRevokeRequest) -> LeaseRevokeResponse:
    if request.ID not in keys.leases:
        raise Refusal(*LEASE_NOT_FOUND)
    keys.revoke(request.ID)
    return LeaseRevokeResponse(header=_header(keys))


_WRITES: Final[dict[type, Callable[[Keyspace, Any], Response]]] = {
    PutRequest: _put,
    DeleteRangeRequest: _delete_range,
    TxnRequest: _txn,
    CompactionRequest: _compact,
    LeaseGrantRequest: _grant,
    LeaseRevokeRequest: _revoke,
}
