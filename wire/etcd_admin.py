"""The messages of etcd's v3 API that no key needs: Cluster, Maintenance, Auth, Lock and Election.

`wire.etcd` has the others, and says how key-value pairs are held.
"""

from collections.abc import Sequence
from enum import IntEnum

from zkpy.wire.etcd import KeyValue, ResponseHeader
from zkpy.wire.protobuf_message import Field, Message, uint32, uint64


class HeaderResponse(Message):
    """The response of all methods that have nothing to say."""

    header: Field[ResponseHeader | None, 1] = None


# --- Cluster


class Member(Message):
    ID: Field[int, 1, uint64] = 0
    name: Field[str, 2] = ""
    peerURLs: Field[Sequence[str], 3] = ()
    clientURLs: Field[Sequence[str], 4] = ()
    isLearner: Field[bool, 5] = False


class MemberAddRequest(Message):
    peerURLs: Field[Sequence[str], 1] = ()
    isLearner: Field[bool, 2] = False


class MemberAddResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    member: Field[Member | None, 2] = None
    members: Field[Sequence[Member], 3] = ()


class MemberRemoveRequest(Message):
    ID: Field[int, 1, uint64] = 0


class MemberUpdateRequest(Message):
    ID: Field[int, 1, uint64] = 0
    peerURLs: Field[Sequence[str], 2] = ()


class MemberPromoteRequest(Message):
    ID: Field[int, 1, uint64] = 0


class MemberListRequest(Message):
    linearizable: Field[bool, 1] = False


class MembersResponse(Message):
    """Of MemberList, MemberRemove, MemberUpdate and MemberPromote."""

    header: Field[ResponseHeader | None, 1] = None
    members: Field[Sequence[Member], 2] = ()


# --- Maintenance


class AlarmAction(IntEnum):
    GET = 0
    ACTIVATE = 1
    DEACTIVATE = 2


class AlarmType(IntEnum):
    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class AlarmRequest(Message):
    action: Field[int, 1, AlarmAction] = 0
    memberID: Field[int, 2, uint64] = 0
    alarm: Field[int, 3, AlarmType] = 0


class AlarmMember(Message):
    memberID: Field[int, 1, uint64] = 0
    alarm: Field[int, 2, AlarmType] = 0


class AlarmResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    alarms: Field[Sequence[AlarmMember], 2] = ()


class StatusRequest(Message):
    pass


class DowngradeInfo(Message):
    enabled: Field[bool, 1] = False
    targetVersion: Field[str, 2] = ""


class StatusResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    version: Field[str, 2] = ""
    dbSize: Field[int, 3] = 0
    leader: Field[int, 4, uint64] = 0
    raftIndex: Field[int, 5, uint64] = 0
    raftTerm: Field[int, 6, uint64] = 0
    raftAppliedIndex: Field[int, 7, uint64] = 0
    errors: Field[Sequence[str], 8] = ()
    dbSizeInUse: Field[int, 9] = 0
    isLearner: Field[bool, 10] = False
    storageVersion: Field[str, 11] = ""
    dbSizeQuota: Field[int, 12] = 0
    downgradeInfo: Field[DowngradeInfo | None, 13] = None


class DefragmentRequest(Message):
    pass


class DefragmentResponse(Message):
    """It has no header."""


class HashRequest(Message):
    pass


class HashResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    hash: Field[int, 2, uint32] = 0


class HashKVRequest(Message):
    revision: Field[int, 1] = 0


class HashKVResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    hash: Field[int, 2, uint32] = 0
    compact_revision: Field[int, 3] = 0
    hash_revision: Field[int, 4] = 0


class SnapshotRequest(Message):
    pass


class SnapshotResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    remaining_bytes: Field[int, 2, uint64] = 0
    blob: Field[bytes, 3] = b""
    version: Field[str, 4] = ""


class MoveLeaderRequest(Message):
    targetID: Field[int, 1, uint64] = 0


class MoveLeaderResponse(Message):
    """It has no fields."""


class DowngradeAction(IntEnum):
    VALIDATE = 0
    ENABLE = 1
    CANCEL = 2


class DowngradeRequest(Message):
    action: Field[int, 1, DowngradeAction] = 0
    version: Field[str, 2] = ""


# --- Auth


class PermissionType(IntEnum):
    READ = 0
    WRITE = 1
    READWRITE = 2


class Permission(Message):
    """`range_end` as in `RangeRequest`."""

    permType: Field[int, 1, PermissionType] = 0
    key: Field[bytes, 2] = b""
    range_end: Field[bytes, 3] = b""


class UserAddOptions(Message):
    no_password: Field[bool, 1] = False


class AuthEnableRequest(Message):
    pass


class AuthDisableRequest(Message):
    pass


class AuthStatusRequest(Message):
    pass


class AuthStatusResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    enabled: Field[bool, 2] = False
    authRevision: Field[int, 3, uint64] = 0


class AuthenticateRequest(Message):
    name: Field[str, 1] = ""
    password: Field[str, 2] = ""


class AuthenticateResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    token: Field[str, 2] = ""


class AuthUserAddRequest(Message):
    """`hashedPassword` is a bcrypt hash in base64, and used if `password` is empty."""

    name: Field[str, 1] = ""
    password: Field[str, 2] = ""
    options: Field[UserAddOptions | None, 3] = None
    hashedPassword: Field[str, 4] = ""


class AuthUserGetRequest(Message):
    name: Field[str, 1] = ""


class AuthUserGetResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    roles: Field[Sequence[str], 2] = ()


class AuthUserListRequest(Message):
    pass


class AuthUserListResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    users: Field[Sequence[str], 2] = ()


class AuthUserDeleteRequest(Message):
    name: Field[str, 1] = ""


class AuthUserChangePasswordRequest(Message):
    name: Field[str, 1] = ""
    password: Field[str, 2] = ""
    hashedPassword: Field[str, 3] = ""


class AuthUserGrantRoleRequest(Message):
    user: Field[str, 1] = ""
    role: Field[str, 2] = ""


class AuthUserRevokeRoleRequest(Message):
    name: Field[str, 1] = ""
    role: Field[str, 2] = ""


class AuthRoleAddRequest(Message):
    name: Field[str, 1] = ""


class AuthRoleGetRequest(Message):
    role: Field[str, 1] = ""


class AuthRoleGetResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    perm: Field[Sequence[Permission], 2] = ()


class AuthRoleListRequest(Message):
    pass


class AuthRoleListResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    roles: Field[Sequence[str], 2] = ()


class AuthRoleDeleteRequest(Message):
    role: Field[str, 1] = ""


class AuthRoleGrantPermissionRequest(Message):
    name: Field[str, 1] = ""
    perm: Field[Permission | None, 2] = None


class AuthRoleRevokePermissionRequest(Message):
    role: Field[str, 1] = ""
    key: Field[bytes, 2] = b""
    range_end: Field[bytes, 3] = b""


# --- Lock and Election


class LockRequest(Message):
    name: Field[bytes, 1] = b""
    lease: Field[int, 2] = 0


class LockResponse(Message):
    """`key` exists as long as the caller has the lock."""

    header: Field[ResponseHeader | None, 1] = None
    key: Field[bytes, 2] = b""


class UnlockRequest(Message):
    key: Field[bytes, 1] = b""


class LeaderKey(Message):
    """Proves that its owner leads: `key` exists, and was created at revision `rev`."""

    name: Field[bytes, 1] = b""
    key: Field[bytes, 2] = b""
    rev: Field[int, 3] = 0
    lease: Field[int, 4] = 0


class CampaignRequest(Message):
    name: Field[bytes, 1] = b""
    lease: Field[int, 2] = 0
    value: Field[bytes, 3] = b""


class CampaignResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    leader: Field[LeaderKey | None, 2] = None


class ProclaimRequest(Message):
    leader: Field[LeaderKey | None, 1] = None
    value: Field[bytes, 2] = b""


class LeaderRequest(Message):
    name: Field[bytes, 1] = b""


class LeaderResponse(Message):
    header: Field[ResponseHeader | None, 1] = None
    kv: Field[bytes, 2, KeyValue] = b""


class ResignRequest(Message):
    leader: Field[LeaderKey | None, 1] = None


# --- grpc.health.v1


class Health(IntEnum):
    UNKNOWN = 0
    SERVING = 1
    NOT_SERVING = 2
    SERVICE_UNKNOWN = 3


class HealthCheckRequest(Message):
    service: Field[str, 1] = ""


class HealthCheckResponse(Message):
    status: Field[int, 1, Health] = 0
