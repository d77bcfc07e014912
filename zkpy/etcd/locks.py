"""Lock and Election: locks and elections that the server waits for, for clients that only call.

As etcd's clients do it themselves: each candidate has a key under a prefix, named after its lease.
The oldest key owns the lock.  A waiting candidate watches the key before its own alone, so that the
end of one owner wakes one other.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, News, Part, Procedure, Step
from zkpy.etcd.leases import new_id
from zkpy.state.keys.history import Change
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import Fields, key_of
from zkpy.wire.etcd import (
    Compare,
    CompareTarget,
    DeleteRangeRequest,
    LeaseGrantRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    ResponseHeader,
    SortOrder,
    SortTarget,
    TxnRequest,
    TxnResponse,
)
from zkpy.wire.etcd_admin import (
    CampaignRequest,
    CampaignResponse,
    HeaderResponse,
    LeaderKey,
    LeaderRequest,
    LeaderResponse,
    LockRequest,
    LockResponse,
    ProclaimRequest,
    ResignRequest,
    UnlockRequest,
)
from zkpy.wire.grpc_status import UNAVAILABLE, UNKNOWN

TTL_S: Final = 60
"""The lifetime of the lease that a client gets if it brings none.  No client renews it."""
EXPIRED: Final = "mutex: session is expired"
NO_LEADER: Final = "election: no leader"
NOT_LEADER: Final = "election: not leader"
NO_LEADER_KEY: Final = '"leader" field must be provided'


def as_a_client(
    handler: Callable[[EtcdService, Call, Any], Procedure],
) -> Callable[[EtcdService, Call, Any], Procedure]:
    """Refuse with etcd's code: its server is its own client here, and passes on no others.  But
    clients repeat what was unavailable."""

    def steps(api: EtcdService, call: Call, request: Any) -> Procedure:
        try:
            return (yield from handler(api, call, request))
        except Refusal as refusal:
            if refusal.code == UNAVAILABLE:
                raise
            raise Refusal(UNKNOWN, refusal.message) from None

    return steps


@as_a_client
def lock(api: EtcdService, call: Call, request: LockRequest) -> Procedure:
    key, created, header, before = yield from _enter(api, call, request.name, request.lease, b"")
    if before is None:
        return LockResponse(header=header, key=key)
    is_owner = False
    try:
        yield from _wait_for_turn(api, call, request.name, created)
        found = yield api.read(call, RangeRequest(key=key))
        is_owner = bool(found.kvs)
    finally:
        if not is_owner:
            api.keys.write(_only(key), api.now)  # the server tidies up, whatever the rights are now
    if not is_owner:
        raise Refusal(UNKNOWN, EXPIRED)
    return LockResponse(header=found.header, key=key)


@as_a_client
def unlock(api: EtcdService, call: Call, request: UnlockRequest) -> Procedure:
    delete = DeleteRangeRequest(key=request.key)
    answer = yield api.write(call, delete)
    return HeaderResponse(header=answer.header)


@as_a_client
def campaign(api: EtcdService, call: Call, request: CampaignRequest) -> Procedure:
    key, created, header, before = yield from _enter(
        api, call, request.name, request.lease, request.value
    )
    lease = int(key.rpartition(b"/")[2], 16)
    leader = LeaderKey(name=request.name, key=key, rev=created, lease=lease)
    is_elected = False
    try:
        if before is not None:
            yield from _wait_for_turn(api, call, request.name, created)
        is_elected = True
    finally:
        if not is_elected:
            api.keys.write(_if_leading(leader, RequestOp(request_delete_range=_only(key))), api.now)
    return CampaignResponse(header=header, leader=leader)


@as_a_client
def proclaim(api: EtcdService, call: Call, request: ProclaimRequest) -> Procedure:
    leader = request.leader
    if leader is None:
        raise Refusal(UNKNOWN, NO_LEADER_KEY)
    put = PutRequest(key=leader.key, value=request.value, lease=leader.lease)
    change = _if_leading(leader, RequestOp(request_put=put))
    answer = yield api.write(call, change)
    if not answer.succeeded:
        raise Refusal(UNKNOWN, NOT_LEADER)
    return HeaderResponse(header=answer.header)


@as_a_client
def resign(api: EtcdService, call: Call, request: ResignRequest) -> Procedure:
    leader = request.leader
    if leader is None:
        raise Refusal(UNKNOWN, NO_LEADER_KEY)
    delete = _if_leading(leader, RequestOp(request_delete_range=_only(leader.key)))
    answer = yield api.write(call, delete)
    return HeaderResponse(header=answer.header)


@as_a_client
def leader(api: EtcdService, call: Call, request: LeaderRequest) -> Procedure:
    found = yield api.read(call, _oldest(request.name))
    if not found.kvs:
        raise Refusal(UNKNOWN, NO_LEADER)
    return LeaderResponse(header=found.header, kv=found.kvs[0])


@as_a_client
def observe(api: EtcdService, call: Call, request: LeaderRequest) -> Procedure:
    """Each leader, and each value that it proclaims."""
    while True:
        found = yield api.read(call, _oldest(request.name))
        revision = found.header.revision
        if found.kvs:
            yield from _say(api, call, found.kvs[0], revision)
            yield from _follow(api, call, key_of(found.kvs[0]), revision + 1)
        else:
            prefix = request.name + b"/"
            yield from _wait_for(api, prefix, end_of_prefix(prefix), revision + 1, deleted=False)


def _follow(api: EtcdService, call: Call, key: bytes, revision: int) -> Part:
    """Until the key is gone."""
    watch = api.watch(key, b"", revision)
    try:
        while True:
            news = yield from _read(api, watch)
            for change in news:
                if change.after is None:
                    return
                yield from _say(api, call, change.after, change.revision)
    finally:
        api.unwatch(watch)


def _say(api: EtcdService, call: Call, kv: bytes, revision: int) -> Part:
    api.permit(call, RangeRequest(key=key_of(kv)))
    response = LeaderResponse(header=ResponseHeader(revision=revision), kv=kv)
    api.sign(response)
    call.send(response)
    while not call.has_room:
        yield None


def _enter(api: EtcdService, call: Call, name: bytes, lease: int, value: bytes) -> Part:
    """Add the candidate's key, or find the one that it has.

    Returns the key, its first revision, the header, and the key before it, or None."""
    needs_lease = not lease
    lease = lease or new_id(api.rng)
    key = name + b"/%x" % lease
    get = RequestOp(request_range=RangeRequest(key=key))
    oldest = RequestOp(request_range=_oldest(name))
    put = RequestOp(request_put=PutRequest(key=key, value=value, lease=lease))
    enter = TxnRequest(
        compare=[Compare(target=CompareTarget.CREATE, key=key)],
        success=[put, oldest],
        failure=[get, oldest],
    )
    if needs_lease:
        yield api.confirm(call, enter)  # a refused candidate must leave no lease behind
        yield api.write(call, LeaseGrantRequest(TTL=TTL_S, ID=lease))
    answer: TxnResponse = yield api.write(call, enter)
    header, (own, first) = answer.header, answer.responses
    assert header is not None and first.response_range is not None
    created = header.revision
    if own.response_range is not None:
        row = own.response_range.kvs[0]
        created = Fields(row).created
        if value and Fields(row).value != value:
            yield api.write(call, TxnRequest(compare=[_is_from(key, created)], success=[put]))
    owner = first.response_range.kvs[0]
    return key, created, header, None if key_of(owner) == key else key_of(owner)


def _wait_for_turn(api: EtcdService, call: Call, name: bytes, created: int) -> Part:
    """Wait until no earlier candidate is left."""
    while True:
        found = yield api.read(call, _last_before(name, created))
        if not found.kvs:
            return
        key, revision = key_of(found.kvs[0]), found.header.revision
        yield from _wait_for(api, key, b"", revision + 1, deleted=True)


def _wait_for(api: EtcdService, key: bytes, end: bytes, revision: int, deleted: bool) -> Part:
    """Wait until a key of the range is deleted, or put."""
    watch = api.watch(key, end, revision)
    try:
        while not any((each.after is None) == deleted for each in (yield from _read(api, watch))):
            pass
    finally:
        api.unwatch(watch)


def _read(api: EtcdService, watch: int) -> Generator[Step, Any, list[Change]]:
    """The next changes of a watch."""
    while True:
        news = api.read_watch(watch)
        if news.compacted:
            raise Refusal(UNKNOWN, "etcdserver: mvcc: required revision has been compacted")
        if news.changes:
            return news.changes
        if not news.more:
            yield News(watch)


def _oldest(name: bytes) -> RangeRequest:
    prefix = name + b"/"
    return RangeRequest(
        key=prefix,
        range_end=end_of_prefix(prefix),
        limit=1,
        sort_order=SortOrder.ASCEND,
        sort_target=SortTarget.CREATE,
    )


def _last_before(name: bytes, created: int) -> RangeRequest:
    prefix = name + b"/"
    return RangeRequest(
        key=prefix,
        range_end=end_of_prefix(prefix),
        limit=1,
        sort_order=SortOrder.DESCEND,
        sort_target=SortTarget.CREATE,
        max_create_revision=created - 1,
    )


def end_of_prefix(prefix: bytes) -> bytes:
    """The first key behind all that begin so."""
    rest = prefix.rstrip(b"\xff")
    return rest[:-1] + bytes([rest[-1] + 1]) if rest else b"\0"


def _only(key: bytes) -> DeleteRangeRequest:
    return DeleteRangeRequest(key=key)


def _is_from(key: bytes, revision: int) -> Compare:
    return Compare(target=CompareTarget.CREATE, key=key, create_revision=revision)


def _if_leading(leader: LeaderKey, operation: RequestOp) -> TxnRequest:
    return TxnRequest(compare=[_is_from(leader.key, leader.rev)], success=[operation])
