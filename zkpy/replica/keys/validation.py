"""Refuses requests that are malformed whatever the keyspace holds."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

from zkpy.state.keys.etcd_rules import end_of
from zkpy.state.keys.refusals import (
    DUPLICATE_KEY,
    INVALID_SORT,
    KEY_NOT_FOUND,
    LEASE_PROVIDED,
    MALFORMED,
    NO_KEY,
    TOO_MANY_OPERATIONS,
    VALUE_PROVIDED,
    Refusal,
)
from zkpy.wire.consul import ConsulRequest
from zkpy.wire.etcd import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortOrder,
    SortTarget,
    TxnRequest,
)

OPERATIONS_MAX: Final = 128
"""The default limit on operations, or compares, of a transaction, including nested ones."""
CONSUL_OPERATIONS_MAX: Final = 128
"""As in Consul."""
_SORT_ORDERS: Final = frozenset(map(int, SortOrder))
_SORT_TARGETS: Final = frozenset(map(int, SortTarget))


def check(request: object, operations_max: int = OPERATIONS_MAX) -> None:
    """Raise the Refusal that etcd would give before it looks at any key."""
    if type(request) is RangeRequest:
        _check_range(request)
    elif type(request) is PutRequest:
        _check_put(request)
    elif type(request) is TxnRequest:
        _check_txn(request, operations_max)
        for branch in (request.success, request.failure):
            if len(branch) > 1 or (branch and branch[0].request_txn is not None):
                _writes_of(branch)
    elif type(request) is DeleteRangeRequest:
        _check_key(request)
    elif type(request) is ConsulRequest and len(request.operations) > CONSUL_OPERATIONS_MAX:
        raise Refusal(*TOO_MANY_OPERATIONS)


def _check_key(request: DeleteRangeRequest | Compare) -> None:
    if not request.key:
        raise Refusal(*NO_KEY)


def _check_range(request: RangeRequest) -> None:
    if not request.key:
        raise Refusal(*NO_KEY)
    if request.sort_order not in _SORT_ORDERS or request.sort_target not in _SORT_TARGETS:
        raise Refusal(*INVALID_SORT)


def _check_put(request: PutRequest) -> None:
    if not request.key:
        raise Refusal(*NO_KEY)
    if request.ignore_value and request.value:
        raise Refusal(*VALUE_PROVIDED)
    if request.ignore_lease and request.lease:
        raise Refusal(*LEASE_PROVIDED)


def _check_txn(request: TxnRequest, room: int) -> None:
    most = max(len(request.compare), len(request.success), len(request.failure))
    if most > room:
        raise Refusal(*TOO_MANY_OPERATIONS)
    for compare in request.compare:
        _check_key(compare)
    for operation in [*request.success, *request.failure]:
        read, put = operation.request_range, operation.request_put
        gone, inner = operation.request_delete_range, operation.request_txn
        if (read is None) + (put is None) + (gone is None) + (inner is None) < 3:
            raise Refusal(*MALFORMED)  # a write could pass as a read
        if inner is not None:
            _check_txn(inner, room - most)
        elif put is not None:
            _check_put(put)
        elif read is not None:
            _check_range(read)
        elif gone is not None:
            _check_key(gone)
        else:
            raise Refusal(*KEY_NOT_FOUND)


class _Writes:
    """The keys that a branch may put, and the ranges that it may delete."""

    def __init__(self) -> None:
        self.keys: dict[bytes, None] = {}
        self.bounds: list[bytes] = []
        """Start and end of each range, in order and apart.  The last one may have no end."""

    def put(self, key: bytes) -> None:
        if key in self.keys or bisect_right(self.bounds, key) % 2:
            raise Refusal(*DUPLICATE_KEY)
        self.keys[key] = None

    def delete(self, start: bytes, end: bytes | None) -> None:
        bounds = self.bounds
        if end is None or start < end:
            low = bisect_left(bounds, start)
            high = len(bounds) if end is None else bisect_right(bounds, end)
            new = [] if low % 2 else [start]
            bounds[low:high] = new if end is None or high % 2 else [*new, end]


def _writes_of(operations: Sequence[RequestOp]) -> _Writes:
    """What a branch may write; raises a Refusal if it may write a key twice.

    The rules are etcd's.  The writes of inner transactions come first, in order, and a later one
    may delete what an earlier one puts.  The two branches of an inner transaction exclude each
    other, so both may put the same key."""
    writes = _Writes()
    for operation in operations:
        if (gone := operation.request_delete_range) is not None:
            writes.delete(gone.key, end_of(gone.key, gone.range_end))
    for operation in operations:
        if (inner := operation.request_txn) is not None:
            then, other = _writes_of(inner.success), _writes_of(inner.failure)
            for key in then.keys | other.keys:
                writes.put(key)
            for bounds in (then.bounds, other.bounds):
                for at in range(0, len(bounds), 2):
                    writes.delete(bounds[at], bounds[at + 1] if at + 1 < len(bounds) else None)
    for operation in operations:
        if operation.request_put is not None:
            writes.put(operation.request_put.key)
    return writes
