"""Who may send which request, while users are switched on.

Each kind of request has a row in `CHECKS`.  The rules are those of etcd 3.6.14.
"""

from collections.abc import Callable
from hashlib import blake2b
from typing import Any, Final

from zkpy.etcd.users import ROOT, Users
from zkpy.replica.keys.authorization import ANY_KEY, LeaseUse
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.refusals import Refusal
from zkpy.wire import etcd, etcd_admin
from zkpy.wire.etcd import (
    DeleteRangeRequest,
    LeaseKeepAliveRequest,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
    WatchCreateRequest,
)
from zkpy.wire.etcd_admin import AlarmAction, AlarmRequest, AuthRoleGetRequest, AuthUserGetRequest
from zkpy.wire.grpc_status import FAILED_PRECONDITION, INVALID_ARGUMENT, UNAUTHENTICATED

INVALID_CHANGE: Final = (INVALID_ARGUMENT, "etcdserver: invalid auth management")
LOGIN_REQUIRED: Final = (
    UNAUTHENTICATED,
    "zkpy: this server requires a login (enforce.auth.enabled or sessionRequireClientSASLAuth), but"
    " etcd's users are off: use gRPC with a client certificate, or switch the users on while the"
    " server runs without that setting",
)
WOULD_LOCK_OUT: Final = (
    FAILED_PRECONDITION,
    "zkpy: this server requires a login (enforce.auth.enabled or sessionRequireClientSASLAuth), so"
    " without users this client could not call it any more: remove that setting first",
)


class Caller:
    """A user who asks for something.  The methods raise Refusal."""

    __slots__ = ("_endable", "keys", "name", "users")

    def __init__(self, users: Users, keys: Keyspace, name: str) -> None:
        self.users = users
        self.keys = keys
        self.name = name
        self._endable: dict[int, None] = {}
        """Leases that have been checked: many puts of a transaction may name the same."""

    def lease_use(self) -> LeaseUse | None:
        """The leases that the checked request may end or attach keys to."""
        if not self._endable:
            return None
        if self.users.has_role(self.name, ROOT):
            return LeaseUse(ANY_KEY, list(self._endable))
        digest = blake2b(self.name.encode(), digest_size=7).digest()
        return LeaseUse(int.from_bytes(digest) + 1, list(self._endable))

    def read(self, request: RangeRequest | WatchCreateRequest) -> None:
        self.users.check_read(self.name, request.key, request.range_end)

    def put(self, request: PutRequest) -> None:
        self.users.check_write(self.name, request.key, b"")
        self.end_lease(request.lease)
        if request.prev_kv:
            self.users.check_read(self.name, request.key, b"")

    def delete(self, request: DeleteRangeRequest) -> None:
        self.users.check_write(self.name, request.key, request.range_end)
        if request.prev_kv:
            self.users.check_read(self.name, request.key, request.range_end)

    def carry_out(self, request: TxnRequest) -> None:
        """Both branches, whichever will be taken."""
        for compare in request.compare:
            self.users.check_read(self.name, compare.key, compare.range_end)
        for operation in (*request.success, *request.failure):
            if operation.request_range is not None:
                self.read(operation.request_range)
            elif operation.request_put is not None:
                self.put(operation.request_put)
            elif operation.request_delete_range is not None:
                self.delete(operation.request_delete_range)
            elif operation.request_txn is not None:
                self.carry_out(operation.request_txn)

    def end_lease(self, lease: int) -> None:
        """Or renew it, or give it one more key: who may not change all its keys must not decide on
        their end."""
        if lease and lease not in self._endable:
            self._check_lease(lease, writes=True)
            self._endable[lease] = None

    def _check_lease(self, lease: int, *, writes: bool) -> None:
        held = self.keys.leases.get(lease)
        if held is not None:
            self.users.check_keys(self.name, held.rows, writes=writes)

    def see_leases(self, part: LeaseLeasesResponse) -> None:
        """A list may be long, so each part of it is checked when it is made."""
        for each in part.leases:
            self._check_lease(each.ID, writes=False)

    def keep_lease(self, request: LeaseKeepAliveRequest | LeaseRevokeRequest) -> None:
        self.users.require_user(self.name)
        self.end_lease(request.ID)

    def see_lease(self, request: LeaseTimeToLiveRequest) -> None:
        self.users.require_user(self.name)
        if request.keys:
            self._check_lease(request.ID, writes=False)

    def take_steps(self, request: object) -> None:
        """The method reads and writes keys, and each of these requests is checked."""

    def be_known(self, request: object) -> None:
        self.users.require_user(self.name)

    def be_root(self, request: object) -> None:
        self.users.require_root(self.name)

    def delete_user(self, request: etcd_admin.AuthUserDeleteRequest) -> None:
        self._keep_root(request.name == ROOT)

    def delete_role(self, request: etcd_admin.AuthRoleDeleteRequest) -> None:
        self._keep_root(request.role == ROOT)

    def revoke_role(self, request: etcd_admin.AuthUserRevokeRoleRequest) -> None:
        self._keep_root(request.name == request.role == ROOT)

    def _keep_root(self, ends_root: bool) -> None:
        self.users.require_root(self.name)
        if ends_root:
            raise Refusal(*INVALID_CHANGE)

    def see_alarms(self, request: AlarmRequest) -> None:
        if request.action == AlarmAction.GET:
            self.be_known(request)
        else:
            self.be_root(request)

    def see_user(self, request: AuthUserGetRequest) -> None:
        if request.name != self.name:
            self.be_root(request)

    def see_role(self, request: AuthRoleGetRequest) -> None:
        if not self.users.has_role(self.name, request.role):
            self.be_root(request)


Check = Callable[[Caller, Any], None]

CHECKS: Final[dict[type, Check | None]] = {
    etcd_admin.AuthenticateRequest: None,
    etcd_admin.HealthCheckRequest: None,
    RangeRequest: Caller.read,
    WatchCreateRequest: Caller.read,
    PutRequest: Caller.put,
    DeleteRangeRequest: Caller.delete,
    TxnRequest: Caller.carry_out,
    etcd.LeaseGrantRequest: Caller.be_known,
    LeaseKeepAliveRequest: Caller.keep_lease,
    LeaseRevokeRequest: Caller.keep_lease,
    LeaseTimeToLiveRequest: Caller.see_lease,
    LeaseLeasesRequest: Caller.be_known,
    LeaseLeasesResponse: Caller.see_leases,
    etcd_admin.StatusRequest: Caller.be_known,
    etcd_admin.MemberListRequest: Caller.be_known,
    AlarmRequest: Caller.see_alarms,
    AuthUserGetRequest: Caller.see_user,
    AuthRoleGetRequest: Caller.see_role,
    etcd_admin.AuthUserDeleteRequest: Caller.delete_user,
    etcd_admin.AuthRoleDeleteRequest: Caller.delete_role,
    etcd_admin.AuthUserRevokeRoleRequest: Caller.revoke_role,
    **dict.fromkeys(
        (
            etcd_admin.LockRequest,
            etcd_admin.UnlockRequest,
            etcd_admin.CampaignRequest,
            etcd_admin.ProclaimRequest,
            etcd_admin.LeaderRequest,
            etcd_admin.ResignRequest,
        ),
        Caller.take_steps,
    ),
    **dict.fromkeys(
        (
            etcd.CompactionRequest,
            etcd_admin.MemberAddRequest,
            etcd_admin.MemberRemoveRequest,
            etcd_admin.MemberUpdateRequest,
            etcd_admin.MemberPromoteRequest,
            etcd_admin.DefragmentRequest,
            etcd_admin.HashRequest,
            etcd_admin.HashKVRequest,
            etcd_admin.SnapshotRequest,
            etcd_admin.MoveLeaderRequest,
            etcd_admin.DowngradeRequest,
            etcd_admin.AuthEnableRequest,
            etcd_admin.AuthDisableRequest,
            etcd_admin.AuthStatusRequest,
            etcd_admin.AuthUserAddRequest,
            etcd_admin.AuthUserChangePasswordRequest,
            etcd_admin.AuthUserGrantRoleRequest,
            etcd_admin.AuthUserListRequest,
            etcd_admin.AuthRoleAddRequest,
            etcd_admin.AuthRoleListRequest,
            etcd_admin.AuthRoleGrantPermissionRequest,
            etcd_admin.AuthRoleRevokePermissionRequest,
        ),
        Caller.be_root,
    ),
}
"""None: every client may send this request, and its token is not looked at."""
