"""Refuses requests that are malformed whatever the keyspace holds."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import zip_longest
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


def _check_txn(request: TxnRequest, operations_max: int) -> None:
    longest = max(len(request.compare), len(request.success), len(request.failure))
    if longest > operations_max:
        raise Refusal(*TOO_MANY_OPERATIONS)
    for compare in request.compare:
        _check_key(compare)
    for operation in [*request.success, *request.failure]:
        read = operation.request_range
        put = operation.request_put
        delete = operation.request_delete_range
        inner = operation.request_txn
        request_count = 0
        for part in (read, put, delete, inner):
            if part is not None:
                request_count += 1
        if request_count > 1:
            raise Refusal(*MALFORMED)  # A write could pass as a read.
        if inner is not None:
            _check_txn(inner, operations_max - longest)
        elif put is not None:
            _check_put(put)
        elif read is not None:
            _check_range(read)
        elif delete is not None:
            _check_key(delete)
        else:
            raise Refusal(*KEY_NOT_FOUND)


class _Writes:
    """The keys that a branch may put, and the ranges that it may delete."""

    def __init__(self) -> None:
        self.keys: dict[bytes, None] = {}
        self.bounds: list[bytes] = []
        """The starts and ends of disjoint ranges, in order.  The last range may have no end.  A key
        whose position in this list is odd lies inside a range."""

    def put(self, key: bytes) -> None:
        if key in self.keys or bisect_right(self.bounds, key) % 2:
            raise Refusal(*DUPLICATE_KEY)
        self.keys[key] = None

    def delete(self, start: bytes, end: bytes | None) -> None:
        if end is not None and end <= start:
            return
        low = bisect_left(self.bounds, start)
        high = len(self.bounds)
        new_bounds: list[bytes] = []
        if low % 2 == 0:
            new_bounds.append(start)
        if end is not None:
            high = bisect_right(self.bounds, end)
            if high % 2 == 0:
                new_bounds.append(end)
        self.bounds[low:high] = new_bounds


def _writes_of(operations: Sequence[RequestOp]) -> _Writes:
    """Return the possible writes of a branch.  Raises a Refusal if it may write a key twice.

    The rules are etcd's.  The writes of inner transactions come first, in order, and a later one
    may delete what an earlier one puts.  The two branches of an inner transaction exclude each
    other, so both may put the same key."""
    writes = _Writes()
    for operation in operations:
        if (delete := operation.request_delete_range) is not None:
            writes.delete(delete.key, end_of(delete.key, delete.range_end))
    for operation in operations:
        if (inner := operation.request_txn) is not None:
            success = _writes_of(inner.success)
            failure = _writes_of(inner.failure)
            for key in success.keys | failure.keys:
                writes.put(key)
            for bounds in (success.bounds, failure.bounds):
                for start, end in zip_longest(bounds[::2], bounds[1::2]):
                    writes.delete(start, end)
    for operation in operations:
        if operation.request_put is not None:
            writes.put(operation.request_put.key)
    return writes
