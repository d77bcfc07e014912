"""The messages of etcd's v3 API that store, read and watch keys: KV, Watch and Lease.

`wire.etcd_admin` has those that manage an ensemble and its users.  `wire.protobuf_message` says how
a message is declared.

A `KeyValue` that a response holds stays as its bytes, the form in which it is stored: `kvs`,
`prev_kv`, `kv`.  So a read copies bytes, and looks at no field.  `KeyValue.decode` reads them.
"""

from collections.abc import Sequence
from enum import IntEnum

from zkpy.wire.protobuf_message import Field, Message, uint64


class ResponseHeader(Message):
    """The revision is that of the request: a write's own, a read's latest."""

    cluster_id: Field[int, 1, uint64] = 0
    member_id: Field[int, 2, uint64] = 0
    revision: Field[int, 3] = 0
    raft_term: Field[int, 4, uint64] = 0


class KeyValue(Message):
    key: Field[bytes, 1] = b""
    create_revision: Field[int, 2] = 0
    mod_revision: Field[int, 3] = 0
    version: Field[int, 4] = 0
    value: Field[bytes, 5] = b""
    lease: Field[int, 6] = 0


class EventType(IntEnum):
    PUT = 0
    DELETE = 1


class Event(Message):
    """A delete event's `kv` has only the key and `mod_revision`."""

    type: Field[int, 1, EventType] = 0
    kv: Field[bytes, 2, KeyValue] = b""
    prev_kv: Field[bytes, 3, KeyValue] = b""


# --- KV


class SortOrder(IntEnum):
    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class RangeRequest(Message):
    """`range_end` is the first key behind the range: b"" for one key, b"\\0" for no end."""

    key: Field[bytes, 1] = b""
    range_end: Field[bytes, 2] = b""
    limit: Field[int, 3] = 0
    revision: Field[int, 4] = 0
    sort_order: Field[int, 5, SortOrder] = 0
    sort_target: Field[int, 6, SortTarget] = 0
    serializable: Field[bool, 7] = False
    keys_only: Field[bool, 8] = False
    count_only: Field[bool, 9] = False
    min_mod_revision: Field[int, 10] = 0
    max_mod_revision: Field[int, 11] = 0
    min_create_revision: Field[int, 12] = 0
    max_create_revision: Field[int, 13] = 0


class RangeResponse(Message):
    """`count` counts the whole range, whatever the limit and the filters."""

    header: Field[ResponseHeader | None, 1] = None
    kvs: Field[Sequence[bytes], 2, KeyValue] = ()
    more: Field[bool, 3] = False
    count: Field[int, 4] = 0


class RangeStreamResponse(Message):
    """A part of the response; the last one has the header, `more` and `count`."""

    range_response: Field[RangeResponse | None, 1] = None


class PutRequest(Message):
    key: Field[bytes, 1] = b""
    value: Field[bytes, 2] = b""
    lease: Field[int, 3] = 0
    prev_kv: Field[bool, 4] = False
    ignore_value: Field[bool, 5] = False
    ignore_lease: Field[bool, 6] = False


class PutResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    prev_kv: Field[bytes, 2, KeyValue] = b""


class DeleteRangeRequest(Message):
    key: Field[bytes, 1] = b""
    range_end: Field[bytes, 2] = b""
    prev_kv: Field[bool, 3] = False


class DeleteRangeResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    deleted: Field[int, 2] = 0
    prev_kvs: Field[Sequence[bytes], 3, KeyValue] = ()


class CompareResult(IntEnum):
    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class CompareTarget(IntEnum):
    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


class Compare(Message):
    """`target` says which of the fields from `version` to `lease` is compared."""

    result: Field[int, 1, CompareResult] = 0
    target: Field[int, 2, CompareTarget] = 0
    key: Field[bytes, 3] = b""
    version: Field[int, 4] = 0
    create_revision: Field[int, 5] = 0
    mod_revision: Field[int, 6] = 0
    value: Field[bytes, 7] = b""
    lease: Field[int, 8] = 0
    range_end: Field[bytes, 64] = b""


class RequestOp(Message):
    """One of the four is set."""

    request_range: Field[RangeRequest | None, 1] = None
    request_put: Field[PutRequest | None, 2] = None
    request_delete_range: Field[DeleteRangeRequest | None, 3] = None
    request_txn: Field["TxnRequest | None", 4] = None


class ResponseOp(Message):
    """One of the four is set, that of the request."""

    response_range: Field[RangeResponse | None, 1] = None
    response_put: Field[PutResponse | None, 2] = None
    response_delete_range: Field[DeleteRangeResponse | None, 3] = None
    response_txn: Field["TxnResponse | None", 4] = None


class TxnRequest(Message):
    compare: Field[Sequence[Compare], 1] = ()
    success: Field[Sequence[RequestOp], 2] = ()
    failure: Field[Sequence[RequestOp], 3] = ()


class TxnResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    succeeded: Field[bool, 2] = False
    responses: Field[Sequence[ResponseOp], 3] = ()


class CompactionRequest(Message):
    revision: Field[int, 1] = 0
    physical: Field[bool, 2] = False


class CompactionResponse(Message):
    header: Field[ResponseHeader | None, 1] = None


# --- Watch


class FilterType(IntEnum):
    NOPUT = 0
    NODELETE = 1


class WatchCreateRequest(Message):
    key: Field[bytes, 1] = b""
    range_end: Field[bytes, 2] = b""
    start_revision: Field[int, 3] = 0
    progress_notify: Field[bool, 4] = False
    filters: Field[Sequence[int], 5, FilterType] = ()
    prev_kv: Field[bool, 6] = False
    watch_id: Field[int, 7] = 0
    fragment: Field[bool, 8] = False


class WatchCancelRequest(Message):
    watch_id: Field[int, 1] = 0


class WatchProgressRequest(Message):
    pass


class WatchRequest(Message):
    """One of the three is set."""

    create_request: Field[WatchCreateRequest | None, 1] = None
    cancel_request: Field[WatchCancelRequest | None, 2] = None
    progress_request: Field[WatchProgressRequest | None, 3] = None


class WatchResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    watch_id: Field[int, 2] = 0
    created: Field[bool, 3] = False
    canceled: Field[bool, 4] = False
    compact_revision: Field[int, 5] = 0
    cancel_reason: Field[str, 6] = ""
    fragment: Field[bool, 7] = False
    events: Field[Sequence[bytes], 11, Event] = ()


# --- Lease


class LeaseGrantRequest(Message):
    TTL: Field[int, 1] = 0
    ID: Field[int, 2] = 0


class LeaseGrantResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    ID: Field[int, 2] = 0
    TTL: Field[int, 3] = 0
    error: Field[str, 4] = ""


class LeaseRevokeRequest(Message):
    ID: Field[int, 1] = 0


class LeaseRevokeResponse(Message):
    header: Field[ResponseHeader | None, 1] = None


class LeaseKeepAliveRequest(Message):
    ID: Field[int, 1] = 0


class LeaseKeepAliveResponse(Message):
    """A TTL of 0 says that there is no such lease."""

    header: Field[ResponseHeader | None, 1] = None
    ID: Field[int, 2] = 0
    TTL: Field[int, 3] = 0


class LeaseTimeToLiveRequest(Message):
    ID: Field[int, 1] = 0
    keys: Field[bool, 2] = False


class LeaseTimeToLiveResponse(Message):
    """A TTL of -1 says that there is no such lease."""

    header: Field[ResponseHeader | None, 1] = None
    ID: Field[int, 2] = 0
    TTL: Field[int, 3] = 0
    grantedTTL: Field[int, 4] = 0
    keys: Field[Sequence[bytes], 5] = ()


class LeaseLeasesRequest(Message):
    pass


class LeaseStatus(Message):
    ID: Field[int, 1] = 0


class LeaseLeasesResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    leases: Field[Sequence[LeaseStatus], 2] = ()


def needs_room(request: object) -> bool:
    """Whether etcd refuses this request while it has no space."""
    if isinstance(request, TxnRequest):
        return any(
            operation.request_put is not None or needs_room(operation.request_txn)
            for operation in (*request.success, *request.failure)
        )
    return isinstance(request, PutRequest | LeaseGrantRequest)
