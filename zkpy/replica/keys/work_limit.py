"""Refuses requests on keys that would keep a member busy for too long.

A request is carried out whole, and meanwhile the member answers neither clients nor other members.
If that took seconds, the leader would lose its role.  So the member that takes a request estimates
its work from the keys as they are, and refuses it above `maxRequestWork`.  Nothing is checked when
an entry is applied: every member has to apply it alike, also from the log of an earlier release.

The unit of work is one key that a range returns.  Other work counts as a multiple of that, and some
of it counts more in plain Python.  `tests/bench/steps.py --largest` shows whether the weights fit.

The same walk finds the size of a transaction's answer, which may have all data many times over.
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from zkpy.base.compiled import COMPILED
from zkpy.state.keys import consul_rules
from zkpy.state.keys.etcd_rules import end_of, first_key_needed, is_sorted, rows_needed
from zkpy.state.keys.history import size_of
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import SHARED_ROW_BYTES, key_length, key_of
from zkpy.state.keys.table import ALL, BLOCK
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd import (
    CompareTarget,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortTarget,
    TxnRequest,
)
from zkpy.wire.grpc_status import RESOURCE_EXHAUSTED

LISTED: Final = 1
EXAMINED: Final = 2 if COMPILED else 6
"""The work for a key that is compared, or listed without its value."""
SORTED: Final = 8
"""The work for a key that is sorted or filtered."""
DELETED: Final = 4
CONSUL_LISTED: Final = 10 if COMPILED else 20
RELEASED: Final = 80 if COMPILED else 160
"""The work for a lock that the end of a Consul session releases."""
OPERATION: Final = 100
"""The work for an operation or a compare of a transaction, which is decoded, checked and
answered."""
BYTES_A_UNIT: Final = 128
"""The number of bytes of keys and values that count as one more unit."""
ENCODED: Final = 4
"""Bytes count this many times in the answer to a transaction or a delete, which is copied several
times when it is encoded."""
FEW_OPERATIONS: Final = 16
"""The size of a single value matters only beyond this many operations."""
ROW_BYTES: Final = 100
"""The memory of a row in the answer to a transaction, besides its own bytes."""
LONG_KEY_BYTES: Final = 1024
"""The bytes of a key count from this length on, where it is copied without its value."""
_NO_KEYS: Final = Keyspace()


def check_work(request: object, keys: Keyspace, limit: int) -> int:
    """Raise a Refusal if the request is more work than `limit`, or if it adds a key to a lease
    whose end would then be.  Returns the bytes that are copied for its answer."""
    if type(request) is PutRequest:
        if request.lease:
            _check_lease_size(keys, request.lease, request.key, limit // DELETED)
        return 0
    if type(request) is RangeRequest and not request.range_end:
        return 0
    estimate = _Estimate(keys, limit)
    if type(request) is TxnRequest:
        estimate.add_txn(request)
    elif type(request) is RangeRequest:
        estimate.add_range(request)
    elif type(request) is DeleteRangeRequest:
        estimate.add_delete(request)
    elif type(request) is ConsulRequest:
        for operation in request.operations:
            estimate.add_consul(operation, is_alone=len(request.operations) == 1)
    return estimate.answer_bytes


def check_length(request: object, limit: int) -> None:
    """Raise a Refusal if a transaction is too much work even without any keys.  This comes before
    the rights of its operations are checked, which would take a second for the longest ones."""
    if type(request) is TxnRequest:
        _Estimate(_NO_KEYS, limit).add_txn(request)


def check_lease_keys(blocks: Sequence[list[bytes]], limit: int) -> None:
    """Raise a Refusal if the keys in these rows of a lease are too long for one answer."""
    if sum([_work_of_long_keys(rows) for rows in blocks]) > limit:
        raise Refusal(
            RESOURCE_EXHAUSTED,
            "zkpy: the keys of this lease are too long for one answer: ask without them, or raise "
            f"maxRequestWork, which is {limit}",
        )


def _work_of_long_keys(rows: list[bytes]) -> int:
    lengths = [key_length(row) for row in rows if len(row) > LONG_KEY_BYTES]
    return ENCODED * sum([length for length in lengths if length > LONG_KEY_BYTES]) // BYTES_A_UNIT


def _check_lease_size(keys: Keyspace, lease: int, key: bytes, keys_max: int) -> None:
    """The end of a lease cannot be refused, so the number of its keys is limited."""
    stored_lease = keys.leases.get(lease)
    if stored_lease is None:
        return
    if stored_lease.rows.count >= keys_max and stored_lease.rows.get(key) is None:
        raise Refusal(
            RESOURCE_EXHAUSTED,
            f"zkpy: a lease or session can hold {keys_max:,} keys: use several, or raise "
            "maxRequestWork",
        )


def _copies_of_old_rows(request: PutRequest | DeleteRangeRequest) -> int:
    """The bytes of the rows that a write replaces count this many times."""
    if request.prev_kv:
        return ENCODED
    return 1


class _Estimate:
    """Adds up the work of one request, and raises a Refusal as soon as it exceeds the limit."""

    def __init__(self, keys: Keyspace, limit: int) -> None:
        self._keys = keys
        self._limit = limit
        self._work = 0
        self.answer_bytes = 0
        self._operations = 0
        self._put_keys: list[bytes] = []
        """The keys that the request has put so far, in order.  A later range may contain them."""
        self._put_sizes: list[int] = []
        """The size of the put for each key in `_put_keys`."""

    def _add(self, work: int) -> None:
        self._work += work
        if self._work > self._limit:
            raise Refusal(
                RESOURCE_EXHAUSTED,
                "zkpy: the request goes through too many keys at once: use smaller ranges, or "
                f"raise maxRequestWork, which is {self._limit}. A limit helps only a read that "
                "has no filter and is sorted by key",
            )

    def _add_rows(
        self, start: bytes, end: bytes | None, weight: int, copies: int, rows_max: int = ALL
    ) -> None:
        """Add `weight` for each of the first rows of a range, and `copies` times their bytes."""
        table = self._keys.table
        count = table.number(start, end)
        put_sizes = self._sizes_put(start, end)
        self._add(count // BLOCK + (min(count, rows_max) + len(put_sizes)) * weight)
        if copies:
            size = sum(map(len, table.between(start, end, rows_max))) + sum(put_sizes)
            self._add(copies * size // BYTES_A_UNIT)

    def _add_answer(
        self, start: bytes, end: bytes | None, rows_max: int, *, keys_only: bool, limit: int = 0
    ) -> None:
        """Call it after `_add_rows`, which refuses a range that would take too long here.  A sorted
        range reads `rows_max` rows, and returns any `limit` of them."""
        rows = self._keys.table.between(start, end, rows_max)
        if keys_only:
            sizes = list(map(len, map(key_of, rows)))
        else:
            sizes = list(map(len, rows))
        sizes += self._sizes_put(start, end)
        size = sum(sizes) + ROW_BYTES * len(sizes)
        if 0 < limit < len(sizes):
            size = min(size, limit * (max(sizes) + ROW_BYTES))
        self.answer_bytes += size

    def _add_old_answer(self, request: RangeRequest, first: int) -> None:
        """Add the old rows of a range, which the history has from the position `first` on."""
        start = request.key
        end = end_of(request.key, request.range_end)
        sizes: dict[bytes, int] = {}
        for change in self._keys.history[first:]:
            if start <= change.key and (end is None or change.key < end):
                sizes.setdefault(change.key, size_of(change))
        self.answer_bytes += sum(sizes.values())

    def _add_answer_of(self, key: bytes) -> None:
        put_sizes = self._sizes_put(key, key + b"\0")
        self.answer_bytes += max([len(self._keys.table.get(key) or b""), *put_sizes])

    def _sizes_put(self, start: bytes, end: bytes | None) -> list[int]:
        """The bytes of each put that the request has made into a range so far."""
        low = bisect_left(self._put_keys, start)
        if end is None:
            return self._put_sizes[low:]
        high = bisect_left(self._put_keys, end)
        return self._put_sizes[low:high]

    def _is_cheap(self, range_end: bytes) -> bool:
        """Whether an operation is on a single key, as in most requests, and needs no estimate."""
        return not range_end and self._operations <= FEW_OPERATIONS

    def add_range(self, request: RangeRequest) -> None:
        keys = self._keys
        if request.revision > 0:
            first = keys.since(request.revision + 1)
            self._add(EXAMINED * (len(keys.history) - first))
            if self._operations:
                self._add_old_answer(request, first)
        if self._is_cheap(request.range_end):
            self._add_answer_of(request.key)
            return
        rows_max = rows_needed(request)
        if is_sorted(request):
            weight = SORTED
        elif request.keys_only:
            weight = EXAMINED
        else:
            weight = LISTED
        start = first_key_needed(keys, request)
        end = end_of(request.key, request.range_end)
        self._add(keys.table.number(request.key, start) // BLOCK)  # These keys are only counted.
        is_alone = not self._operations
        copies_keys = request.keys_only or (is_sorted(request) and not request.sort_target)
        if request.sort_target == SortTarget.VALUE:
            if is_alone:
                copies = 1
            else:
                copies = ENCODED
            self._add_rows(start, end, weight, copies, rows_max)
        elif request.keys_only:
            self._add_rows(start, end, weight, copies=0, rows_max=rows_max)
        elif is_alone:
            self._add_rows(start, end, weight, copies=0, rows_max=rows_max)
            if 0 < request.limit < rows_max:
                returned = request.limit
            else:
                returned = rows_max
            rows = keys.table.between(start, end, returned)
            self._add(sum([min(len(row), SHARED_ROW_BYTES) for row in rows]) // BYTES_A_UNIT)
        else:
            self._add_rows(start, end, weight, ENCODED, rows_max)
        if copies_keys:
            self._add(_work_of_long_keys(keys.table.between(start, end, rows_max)))
        if not is_alone:
            self._add_answer(start, end, rows_max, keys_only=request.keys_only, limit=request.limit)

    def add_delete(self, request: DeleteRangeRequest) -> None:
        end = end_of(request.key, request.range_end)
        if not self._is_cheap(request.range_end):
            self._add_rows(request.key, end, DELETED, _copies_of_old_rows(request))
        if request.prev_kv:
            self._add_answer(request.key, end, ALL, keys_only=False)

    def add_txn(self, request: TxnRequest) -> None:
        """Both branches count, because the compares are decided only when it is applied."""
        self._add(OPERATION * len(request.compare))
        for compare in request.compare:
            if compare.range_end:
                end = end_of(compare.key, compare.range_end)
                if compare.target == CompareTarget.VALUE:
                    copies = 1
                else:
                    copies = 0
                self._add_rows(compare.key, end, EXAMINED, copies)
        self._add_branch(request.success)
        self._add_branch(request.failure)

    def _add_branch(self, operations: Sequence[RequestOp]) -> None:
        self._operations += len(operations)
        self._add(OPERATION * len(operations))
        for operation in operations:
            if (put := operation.request_put) is not None:
                self._add_put(put)
            elif (read := operation.request_range) is not None:
                self.add_range(read)
            elif (delete := operation.request_delete_range) is not None:
                self.add_delete(delete)
            elif (inner := operation.request_txn) is not None:
                self.add_txn(inner)

    def _add_put(self, request: PutRequest) -> None:
        if request.prev_kv:
            self._add_answer_of(request.key)
        self._record_put(request.key, request.value)
        if request.lease:
            _check_lease_size(self._keys, request.lease, request.key, self._limit // DELETED)
        if not self._is_cheap(b""):
            before = self._keys.table.get(request.key) or b""
            self._add(_copies_of_old_rows(request) * len(before) // BYTES_A_UNIT)

    def _record_put(self, key: bytes, value: bytes) -> None:
        place = bisect_left(self._put_keys, key)
        self._put_keys.insert(place, key)
        self._put_sizes.insert(place, len(key) + len(value))

    def add_consul(self, operation: Operation, *, is_alone: bool) -> None:
        verb = operation.verb
        if operation.value and not is_alone:
            self._record_put(consul_rules.stored_key(operation.key), operation.value)
        if verb in (Verb.GET_TREE, Verb.DELETE_TREE):
            start, end = consul_rules.watched(operation.key, is_prefix=True)
            if verb == Verb.GET_TREE:
                # The port writes the values in steps.
                self._add_rows(start, end, CONSUL_LISTED, copies=0)
                self._add_answer(start, end, ALL, keys_only=False)
            else:
                self._add_rows(start, end, DELETED, copies=1)
        elif verb == Verb.GET:
            self._add_answer_of(consul_rules.stored_key(operation.key))
        elif verb == Verb.LOCK:
            lease = consul_rules.lease_of(operation.session)
            key = consul_rules.stored_key(operation.key)
            _check_lease_size(self._keys, lease, key, self._limit // RELEASED)
        elif verb == Verb.LIST_SESSIONS:
            self._add(CONSUL_LISTED * len(self._keys.leases))
        elif verb == Verb.DESTROY_SESSION and not is_alone:  # one session can always be ended
            stored_lease = self._keys.leases.get(consul_rules.lease_of(operation.session))
            if stored_lease is not None:
                self._add(RELEASED * stored_lease.rows.count)
