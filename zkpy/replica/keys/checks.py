"""What is wrong with a write whatever the keyspace holds."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from zkpy.state.keys.etcd_rules import end_of
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.refusals import (
    DUPLICATE_KEY,
    INVALID_SORT,
    KEY_NOT_FOUND,
    LEASE_PROVIDED,
    MALFORMED,
    NO_KEY,
    TOO_MANY_COMPARED,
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

COMPARED_MAX: Final = 200_000
"""Keys that the compares of a transaction look at.  With more, each member would do nothing else
for a tenth of a second."""
CONSUL_OPERATIONS_MAX: Final = 128
"""As in Consul."""
_SORT_ORDERS: Final = frozenset(map(int, SortOrder))
_SORT_TARGETS: Final = frozenset(map(int, SortTarget))
BOUNDS_A_ROW: Final = 1000
"""To move so many items of a list takes as long as to look at a row."""
BOUNDS_FREED: Final = 1000


def check(
    request: object, keys: Keyspace | None = None, operations_max: int = OPERATIONS_MAX
) -> None:
    """Raise the Refusal that etcd would give before it looks at any key; with `keys`, also if
    compares look at too many of them.  Each request comes here, and this is not compiled."""
    if type(request) is RangeRequest:
        _check_range(request)
    elif type(request) is PutRequest:
        _check_put(request)
    elif type(request) is TxnRequest:
        for _ in check_in_parts(request, operations_max):
            continue
        if keys is not None and count_compared(keys, request) > COMPARED_MAX:
            raise Refusal(*TOO_MANY_COMPARED)
    elif type(request) is DeleteRangeRequest:
        _check_key(request)
    elif type(request) is ConsulRequest and len(request.operations) > CONSUL_OPERATIONS_MAX:
        raise Refusal(*TOO_MANY_OPERATIONS)


def check_in_parts(request: TxnRequest, operations_max: int) -> Iterator[int]:
    """`check`; yields for how many rows each piece of the work counts."""
    yield from _check_txn(request, operations_max)
    for branch in (request.success, request.failure):
        if len(branch) > 1 or (branch and branch[0].request_txn is not None):
            writes = _Writes()
            yield from _check_writes(branch, writes)
            while len(writes.bounds) > BOUNDS_FREED:  # 300,000 take 5 ms to free
                del writes.bounds[-BOUNDS_FREED:]
                yield BOUNDS_FREED // 20


def count_compared(keys: Keyspace, request: TxnRequest) -> int:
    """Beyond `COMPARED_MAX`, not all keys are counted."""
    count = 0
    for compare in request.compare:
        if compare.range_end and count <= COMPARED_MAX:
            count += keys.table.number(compare.key, end_of(compare.key, compare.range_end))
    for operation in [*request.success, *request.failure]:
        if operation.request_txn is not None and count <= COMPARED_MAX:
            count += count_compared(keys, operation.request_txn)
    return count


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


def _check_txn(request: TxnRequest, room: int) -> Iterator[int]:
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
            yield from _check_txn(inner, room - most)
        elif put is not None:
            _check_put(put)
        elif read is not None:
            _check_range(read)
        elif gone is not None:
            _check_key(gone)
        else:
            raise Refusal(*KEY_NOT_FOUND)
    yield 2 + 3 * most


class _Writes:
    """The keys that a branch may put, and the ranges that it may delete."""

    def __init__(self) -> None:
        self.keys: dict[bytes, None] = {}
        self.bounds: list[bytes] = []
        """Start and end of each range, in order and apart.  The last one may have no end."""

    def put(self, key: bytes) -> int:
        if key in self.keys or bisect_right(self.bounds, key) % 2:
            raise Refusal(*DUPLICATE_KEY)
        self.keys[key] = None
        return 2

    def delete(self, start: bytes, end: bytes | None) -> int:
        bounds = self.bounds
        if end is None or start < end:
            low = bisect_left(bounds, start)
            high = len(bounds) if end is None else bisect_right(bounds, end)
            new = [] if low % 2 else [start]
            bounds[low:high] = new if end is None or high % 2 else [*new, end]
        return 3 + len(bounds) // BOUNDS_A_ROW


def _check_writes(operations: Sequence[RequestOp], writes: _Writes) -> Iterator[int]:
    """Add what a branch may write.

    Refused if it may write a key twice, by etcd's rules: those of transactions within it come
    first, in order, and a later one may delete what an earlier one puts.  Their branches exclude
    each other, so both may put the same key."""
    for operation in operations:
        if (gone := operation.request_delete_range) is not None:
            yield writes.delete(gone.key, end_of(gone.key, gone.range_end))
    for operation in operations:
        if (inner := operation.request_txn) is not None:
            then, other = _Writes(), _Writes()
            yield from _check_writes(inner.success, then)
            yield from _check_writes(inner.failure, other)
            for key in then.keys:
                yield writes.put(key)
            for key in other.keys:
                yield 1 if key in then.keys else writes.put(key)
            for bounds in (then.bounds, other.bounds):
                for at in range(0, len(bounds), 2):
                    yield writes.delete(
                        bounds[at], bounds[at + 1] if at + 1 < len(bounds) else None
                    )
    for operation in operations:
        if operation.request_put is not None:
            yield writes.put(operation.request_put.key)
    yield 3
