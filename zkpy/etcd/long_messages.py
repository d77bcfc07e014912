"""Transactions with thousands of operations, and long answers: a part in each pass.

Transactions within transactions let a request have 200,000 operations.  Here such a request meets
what `Api.start`, `kv.txn` and the core do with a short one at once.

Generators of numbers do the work.  Each number says for how many rows the last piece counts, and
`_paced` lets others go on when these are enough for a pass.
"""

from collections.abc import Iterator
from typing import Final

from zkpy.etcd import alarms
from zkpy.etcd.api import Api
from zkpy.etcd.calls import Call, Part, Pass, Steps
from zkpy.etcd.kv import OPERATION_BYTES, PART_BYTES, answer_in, in_parts, size_of, writes
from zkpy.replica.keys.checks import COMPARED_MAX, OPERATIONS_MAX, check_in_parts, count_compared
from zkpy.state.keys.keyspaces import ETCD, write_encoded
from zkpy.state.keys.refusals import NO_LEADER, NO_SPACE, TOO_MANY_COMPARED, Refusal
from zkpy.state.keys.work import FEW, ROWS_A_PASS
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd import LeaseLeasesResponse, RequestOp, TxnRequest, TxnResponse
from zkpy.wire.protobuf import MESSAGE, encode_varint
from zkpy.wire.protobuf_message import Message, layout_of
from zkpy.wire.protobuf_parts import decode_into

INTERNAL: Final = 13
OPERATION_WEIGHT: Final = 4
PERMIT_WEIGHT: Final = 20
"""Rows that it counts for to look at an operation, and to see whether a user may ask for it."""
JOINED_BYTES: Final = 16 * 1024
"""Shorter parts are joined: each takes a microsecond to send."""


def _paced(work: Iterator[int]) -> Part:
    done = 0
    for rows in work:
        done += rows
        if done >= ROWS_A_PASS:
            done = 0
            yield Pass()


# --- transactions


def take_txn(api: Api, call: Call, given: bytes | TxnRequest) -> Steps:
    """Answer a transaction.  Only one at a time is prepared: its objects take 50 times its size."""
    api.long_txns[call] = None
    request = TxnRequest() if isinstance(given, bytes) else given
    numbers: list[int] = []
    try:
        while next(iter(api.long_txns)) is not call:
            yield None
        if isinstance(given, bytes):
            yield from _paced(decode_into(request, given))
        yield from _paced(_pass_on(api, call, request, numbers))
    except RemoteProtocolError as error:
        raise Refusal(INTERNAL, f"grpc: error unmarshalling request: {error}") from None
    finally:
        api.keys.discard(request)
        del request, given
        _end_turn(api, call)
    response: TxnResponse = yield numbers[0]
    return response


def _end_turn(api: Api, call: Call) -> None:
    del api.long_txns[call]
    following = next(iter(api.long_txns), None)
    if following is not None and following in api.stalled:
        api.passing[following] = api.stalled.pop(following)


def _pass_on(api: Api, call: Call, request: TxnRequest, numbers: list[int]) -> Iterator[int]:
    """Check the request and give it to the core; adds its number."""
    if call.needs_leader and not api.status.leader:
        raise Refusal(*NO_LEADER)
    if is_checked := api.users.enabled:  # the order of the refusals is that for short transactions
        yield from check_in_parts(request)
    is_write = needs_room = False
    compared = 0
    for flat in _flattened(request):
        api.permit(call, flat)
        is_write = is_write or writes(flat)
        needs_room = needs_room or alarms.needs_room(flat)
        if compared <= COMPARED_MAX:
            compared += count_compared(api.keys.keyspace(ETCD), flat)
        count = 1 + len(flat.compare) + len(flat.success) + len(flat.failure)
        yield count * (PERMIT_WEIGHT if api.users.enabled else OPERATION_WEIGHT)
    if api.alarms and needs_room:
        raise Refusal(*NO_SPACE)
    if not is_checked:
        yield from check_in_parts(request)
    if compared > COMPARED_MAX:
        raise Refusal(*TOO_MANY_COMPARED)
    if not is_write:
        numbers.append(api.keys.read(request, api.now, is_checked=True))
        return
    parts: list[bytes] = []
    yield from _encode(request, parts)
    numbers.append(api.keys.write(write_encoded(ETCD, TxnRequest, b"".join(parts)), api.now))


def _flattened(request: TxnRequest) -> Iterator[TxnRequest]:
    """Short transactions without others within them, which have all compares and operations."""
    left = [request]
    while left:
        txn = left.pop()
        most = max(len(txn.compare), len(txn.success), len(txn.failure), 1)
        for at in range(0, most, OPERATIONS_MAX):
            part = slice(at, at + OPERATIONS_MAX)
            success, failure = txn.success[part], txn.failure[part]
            left += [op.request_txn for op in (*success, *failure) if op.request_txn]
            yield TxnRequest(
                compare=txn.compare[part],
                success=[op for op in success if op.request_txn is None],
                failure=[op for op in failure if op.request_txn is None],
            )


# --- encoding


def count_in_parts(response: Message) -> Part:
    """Returns what the rows of all answers in it count for."""
    size = done = 0
    left: list[object] = [response]
    while left:
        if done >= ROWS_A_PASS:
            done = 0
            yield Pass()
        if isinstance(answer := left.pop(), TxnResponse):
            left += map(answer_in, answer.responses)
            done += 1 + len(answer.responses)
        else:
            size += (more := size_of(answer))
            done += 1 + min(more, PART_BYTES) // OPERATION_BYTES
    return size


def encode_in_parts(message: Message, parts: list[bytes]) -> Part:
    """Add its bytes to `parts`."""
    return _paced(_encode(message, parts))


def _encode(message: Message, parts: list[bytes]) -> Iterator[int]:
    """Add the bytes of messages with one field each, or some of its rows."""
    kind = type(message)
    for field in layout_of(kind).fields:
        value = getattr(message, field.name)
        if kind is LeaseLeasesResponse and field.is_repeated:
            for at in range(0, len(value), FEW):
                _add(parts, LeaseLeasesResponse(leases=value[at : at + FEW]).encode())
                yield ROWS_A_PASS
        elif field.kind == MESSAGE and value is not None:
            for item in value if field.is_repeated else [value]:
                yield from _encode_field(field.tag, item, parts)
        elif field.is_repeated:
            for rows in in_parts(value):
                _add(parts, kind(**{field.name: rows}).encode())
                yield ROWS_A_PASS
        else:
            _add(parts, data := kind(**{field.name: value}).encode())
            yield len(data) * ROWS_A_PASS // PART_BYTES


def _encode_field(tag: bytes, message: Message, parts: list[bytes]) -> Iterator[int]:
    size = (
        _size_of_request(message)
        if isinstance(message, RequestOp | TxnRequest)
        else size_of(message)
    )
    if size <= PART_BYTES:
        data = message.encode()
        _add(parts, tag + encode_varint(len(data)) + data)
        yield OPERATION_WEIGHT + size * ROWS_A_PASS // PART_BYTES
        return
    inner: list[bytes] = []
    yield ROWS_A_PASS // 8  # for `size_of`
    yield from _encode(message, inner)
    _add(parts, tag + encode_varint(sum(map(len, inner))))
    parts += inner


def _size_of_request(message: RequestOp | TxnRequest) -> int:
    """Like `size_of`.  Keys and values are too few bytes to count."""
    size, left = (
        OPERATION_BYTES,
        [message if isinstance(message, TxnRequest) else message.request_txn],
    )
    while left and size <= PART_BYTES:
        if (txn := left.pop()) is not None:
            operations = [*txn.success, *txn.failure]
            size += OPERATION_BYTES * (len(txn.compare) + len(operations))
            left += [each.request_txn for each in operations if each.request_txn]
    return size


def _add(parts: list[bytes], data: bytes) -> None:
    if parts and len(parts[-1]) + len(data) < JOINED_BYTES:
        parts[-1] += data
    else:
        parts.append(data)
