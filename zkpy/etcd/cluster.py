"""Cluster and Maintenance: who serves, and how the member is.

What etcd needs for its files and quotas has nothing to do here, and succeeds at once.
"""

from functools import partial
from typing import Final
from zlib import crc32

from zkpy.etcd import alarms
from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Job, Part, Pass, Procedure, Tick
from zkpy.etcd.kv import in_parts
from zkpy.replica.keys.space_alarm import ALARMS
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import key_of
from zkpy.wire.etcd import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    ResponseHeader,
)
from zkpy.wire.etcd_admin import (
    AlarmAction,
    AlarmMember,
    AlarmRequest,
    AlarmResponse,
    AlarmType,
    DefragmentRequest,
    DefragmentResponse,
    DowngradeInfo,
    HashKVRequest,
    HashKVResponse,
    HashRequest,
    HashResponse,
    Health,
    HealthCheckRequest,
    HealthCheckResponse,
    MemberListRequest,
    MembersResponse,
    StatusRequest,
    StatusResponse,
)
from zkpy.wire.grpc_status import NOT_FOUND, UNIMPLEMENTED
from zkpy.wire.protobuf_message import Message

VERSION: Final = "3.6.0"
"""The version of etcd whose API this is.  Clients choose features by it."""
STORAGE_VERSION: Final = "3.6.0"
HASHED_KEYS: Final = 1000
"""Keys read for a hash at once."""
EMPTY_HASH: Final = crc32(b"key")
"""The hash of no keys.  Tools take 0 for a member that has not answered."""
MEMBERS: Final = (
    "zkpy: etcd's clients can change the members only of a cluster that `zkpy etcd` runs with peer "
    "URLs, or whose zoo.cfg has etcdManagesMembers=true. Change the members of other ensembles in "
    "zoo.cfg, or with `zkpy reconfig`"
)


def list_members(api: EtcdService, call: Call, request: MemberListRequest) -> Procedure:
    if request.linearizable:
        yield api.confirm(call, request)
    return MembersResponse(header=ResponseHeader(), members=api.members())


def change_members(api: EtcdService, call: Call, request: Message) -> Procedure:
    if api.change_members is None:
        raise Refusal(UNIMPLEMENTED, MEMBERS)
    yield api.confirm(call, request)
    response: Message = yield Job(
        partial(api.change_members, request, api.authorizer(call, request))
    )
    return response


def refuse_downgrade(api: EtcdService, call: Call, request: Message) -> Message:
    raise Refusal(UNIMPLEMENTED, "zkpy: install another release on one member after the other")


def alarm(api: EtcdService, call: Call, request: AlarmRequest) -> Procedure:
    if request.action == AlarmAction.GET:
        wanted = (AlarmType.NONE, AlarmType.NOSPACE)
        raised = alarms.show(api.alarms, api.status.member_id)
        return AlarmResponse(alarms=raised if request.alarm in wanted else [])
    key = ALARMS + b"%d" % request.memberID
    known = AlarmMember(memberID=request.memberID, alarm=AlarmType.NOSPACE)
    if request.action == AlarmAction.DEACTIVATE:
        gone: DeleteRangeResponse = yield api.write(call, DeleteRangeRequest(key=key), ETCD_AUTH)
        return AlarmResponse(alarms=[known] if gone.deleted else [])
    if request.alarm == AlarmType.NONE:
        return AlarmResponse()
    if request.alarm != AlarmType.NOSPACE:
        raise Refusal(UNIMPLEMENTED, "zkpy: the only alarm is NOSPACE")
    yield api.write(call, PutRequest(key=key, value=known.encode()), ETCD_AUTH)
    return AlarmResponse(alarms=[known])


def status(api: EtcdService, call: Call, request: StatusRequest) -> StatusResponse:
    now, size = api.status, api.keys.stored_bytes()
    raised = alarms.show(api.alarms, now.member_id)
    return StatusResponse(
        version=VERSION,
        dbSize=size,
        leader=now.leader,
        raftIndex=now.index,
        raftTerm=now.term,
        raftAppliedIndex=now.index,
        errors=[
            *([] if now.leader else ["etcdserver: no leader"]),
            *[f"memberID:{each.memberID} alarm:NOSPACE" for each in raised],
        ],
        dbSizeInUse=size,
        isLearner=any(each.isLearner for each in api.members() if now.member_id == each.ID),
        dbSizeQuota=max(api.keys.limits.data.bytes_max, 0),
        storageVersion=STORAGE_VERSION,
        downgradeInfo=DowngradeInfo(),
    )


def defragment(api: EtcdService, call: Call, request: DefragmentRequest) -> DefragmentResponse:
    return DefragmentResponse()


def check_health(api: EtcdService, call: Call, request: HealthCheckRequest) -> HealthCheckResponse:
    """gRPC's own health check.  The server as a whole is the only service that it knows."""
    if request.service:
        raise Refusal(NOT_FOUND, "unknown service")
    return HealthCheckResponse(status=_find_health(api))


def _find_health(api: EtcdService) -> Health:
    return Health.SERVING if api.status.leader else Health.NOT_SERVING


def watch_health(api: EtcdService, call: Call, request: HealthCheckRequest) -> Procedure:
    """Say it now, and after each change."""
    told = None
    while True:
        health = Health.SERVICE_UNKNOWN if request.service else _find_health(api)
        if health is not told:
            told = health
            call.send(HealthCheckResponse(status=health))
        yield Tick()


def hash_all(api: EtcdService, call: Call, request: HashRequest) -> Procedure:
    revision, checksum = yield from _hash(api, call, 0)
    return HashResponse(hash=checksum)


def hash_keys(api: EtcdService, call: Call, request: HashKVRequest) -> Procedure:
    revision, checksum = yield from _hash(api, call, request.revision)
    return HashKVResponse(
        hash=checksum, compact_revision=api.status.compacted, hash_revision=revision
    )


def _hash(api: EtcdService, call: Call, revision: int) -> Part:
    """The revision and a checksum of all keys then, which is the same at each member."""
    wanted = RangeRequest(
        key=b"\0", range_end=b"\0", limit=HASHED_KEYS, revision=revision, serializable=True
    )
    checksum = 0
    while True:
        part: RangeResponse = yield api.read(call, wanted)
        assert part.header is not None
        wanted.revision = wanted.revision or part.header.revision
        for rows in in_parts(part.kvs):
            for row in rows:
                checksum = crc32(row, checksum)
            yield Pass()
        if not part.more:
            return wanted.revision, checksum or EMPTY_HASH
        wanted.key = key_of(part.kvs[-1]) + b"\0"
