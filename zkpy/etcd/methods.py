"""The methods of etcd's API: what each takes, which function answers it, and its path in JSON."""

from collections.abc import Callable
from typing import Any, Final

from zkpy.etcd import auth, backup, cluster, kv, leadership, leases, locks
from zkpy.etcd.api import EtcdService, Handler
from zkpy.etcd.calls import Call, Stream
from zkpy.etcd.watches import WatchStream
from zkpy.wire import etcd, etcd_admin
from zkpy.wire.protobuf_message import Message

STREAMS: Final = ("v3electionpb.Election/Observe", "etcdserverpb.Maintenance/Snapshot")
"""The methods that answer one request with many messages."""


class Method:
    """`handler` answers a call with one request; `stream` takes the requests of one with many.

    `answers_often`: there may be more than one response."""

    __slots__ = ("answers_often", "handler", "name", "path", "request", "routes", "stream")

    def __init__(
        self,
        name: str,
        request: type[Message],
        *routes: str,
        handler: Handler | None = None,
        stream: Callable[[EtcdService, Call], Stream] | None = None,
    ) -> None:
        self.name = name
        self.path = f"/{name}".encode()
        self.request = request
        self.routes = routes
        self.handler = handler
        self.stream = stream
        self.answers_often = stream is not None or name in STREAMS


def _methods(service: str, *rows: tuple[Any, ...]) -> list[Method]:
    made = []
    for name, request, handler, *routes in rows:
        where = {"stream" if isinstance(handler, type) else "handler": handler}
        made.append(Method(f"{service}/{name}", request, *routes, **where))
    return made


METHODS: Final = [
    *_methods(
        "etcdserverpb.KV",
        ("Range", etcd.RangeRequest, kv.read_range, "/kv/range"),
        ("RangeStream", etcd.RangeRequest, kv.stream_range),
        ("Put", etcd.PutRequest, kv.put, "/kv/put"),
        ("DeleteRange", etcd.DeleteRangeRequest, kv.delete_range, "/kv/deleterange"),
        ("Txn", etcd.TxnRequest, kv.txn, "/kv/txn"),
        ("Compact", etcd.CompactionRequest, kv.compact, "/kv/compaction"),
    ),
    *_methods("etcdserverpb.Watch", ("Watch", etcd.WatchRequest, WatchStream, "/watch")),
    *_methods(
        "etcdserverpb.Lease",
        ("LeaseGrant", etcd.LeaseGrantRequest, leases.grant, "/lease/grant"),
        (
            "LeaseRevoke",
            etcd.LeaseRevokeRequest,
            leases.revoke,
            "/lease/revoke",
            "/kv/lease/revoke",
        ),
        ("LeaseKeepAlive", etcd.LeaseKeepAliveRequest, leases.KeepAlive, "/lease/keepalive"),
        (
            "LeaseTimeToLive",
            etcd.LeaseTimeToLiveRequest,
            leases.time_to_live,
            "/lease/timetolive",
            "/kv/lease/timetolive",
        ),
        (
            "LeaseLeases",
            etcd.LeaseLeasesRequest,
            leases.list_leases,
            "/lease/leases",
            "/kv/lease/leases",
        ),
    ),
    *_methods(
        "etcdserverpb.Cluster",
        ("MemberAdd", etcd_admin.MemberAddRequest, cluster.change_members, "/cluster/member/add"),
        (
            "MemberRemove",
            etcd_admin.MemberRemoveRequest,
            cluster.change_members,
            "/cluster/member/remove",
        ),
        (
            "MemberUpdate",
            etcd_admin.MemberUpdateRequest,
            cluster.change_members,
            "/cluster/member/update",
        ),
        ("MemberList", etcd_admin.MemberListRequest, cluster.list_members, "/cluster/member/list"),
        (
            "MemberPromote",
            etcd_admin.MemberPromoteRequest,
            cluster.change_members,
            "/cluster/member/promote",
        ),
    ),
    *_methods(
        "etcdserverpb.Maintenance",
        ("Alarm", etcd_admin.AlarmRequest, cluster.alarm, "/maintenance/alarm"),
        ("Status", etcd_admin.StatusRequest, cluster.status, "/maintenance/status"),
        (
            "Defragment",
            etcd_admin.DefragmentRequest,
            cluster.defragment,
            "/maintenance/defragment",
        ),
        ("Hash", etcd_admin.HashRequest, cluster.hash_all, "/maintenance/hash"),
        ("HashKV", etcd_admin.HashKVRequest, cluster.hash_keys, "/maintenance/hashkv"),
        ("Snapshot", etcd_admin.SnapshotRequest, backup.save, "/maintenance/snapshot"),
        (
            "MoveLeader",
            etcd_admin.MoveLeaderRequest,
            leadership.move_leader,
            "/maintenance/transfer-leadership",
        ),
        (
            "Downgrade",
            etcd_admin.DowngradeRequest,
            cluster.refuse_downgrade,
            "/maintenance/downgrade",
        ),
    ),
    *_methods(
        "etcdserverpb.Auth",
        ("AuthEnable", etcd_admin.AuthEnableRequest, auth.enable, "/auth/enable"),
        ("AuthDisable", etcd_admin.AuthDisableRequest, auth.disable, "/auth/disable"),
        ("AuthStatus", etcd_admin.AuthStatusRequest, auth.status, "/auth/status"),
        ("Authenticate", etcd_admin.AuthenticateRequest, auth.authenticate, "/auth/authenticate"),
        ("UserAdd", etcd_admin.AuthUserAddRequest, auth.add_user, "/auth/user/add"),
        ("UserGet", etcd_admin.AuthUserGetRequest, auth.get_user, "/auth/user/get"),
        ("UserList", etcd_admin.AuthUserListRequest, auth.list_users, "/auth/user/list"),
        ("UserDelete", etcd_admin.AuthUserDeleteRequest, auth.delete_user, "/auth/user/delete"),
        (
            "UserChangePassword",
            etcd_admin.AuthUserChangePasswordRequest,
            auth.change_password,
            "/auth/user/changepw",
        ),
        ("UserGrantRole", etcd_admin.AuthUserGrantRoleRequest, auth.grant_role, "/auth/user/grant"),
        (
            "UserRevokeRole",
            etcd_admin.AuthUserRevokeRoleRequest,
            auth.revoke_role,
            "/auth/user/revoke",
        ),
        ("RoleAdd", etcd_admin.AuthRoleAddRequest, auth.add_role, "/auth/role/add"),
        ("RoleGet", etcd_admin.AuthRoleGetRequest, auth.get_role, "/auth/role/get"),
        ("RoleList", etcd_admin.AuthRoleListRequest, auth.list_roles, "/auth/role/list"),
        ("RoleDelete", etcd_admin.AuthRoleDeleteRequest, auth.delete_role, "/auth/role/delete"),
        (
            "RoleGrantPermission",
            etcd_admin.AuthRoleGrantPermissionRequest,
            auth.grant_permission,
            "/auth/role/grant",
        ),
        (
            "RoleRevokePermission",
            etcd_admin.AuthRoleRevokePermissionRequest,
            auth.revoke_permission,
            "/auth/role/revoke",
        ),
    ),
    *_methods(
        "grpc.health.v1.Health",
        ("Check", etcd_admin.HealthCheckRequest, cluster.check_health),
        ("Watch", etcd_admin.HealthCheckRequest, cluster.watch_health),
    ),
    *_methods(
        "v3lockpb.Lock",
        ("Lock", etcd_admin.LockRequest, locks.lock, "/lock/lock"),
        ("Unlock", etcd_admin.UnlockRequest, locks.unlock, "/lock/unlock"),
    ),
    *_methods(
        "v3electionpb.Election",
        ("Campaign", etcd_admin.CampaignRequest, locks.campaign, "/election/campaign"),
        ("Proclaim", etcd_admin.ProclaimRequest, locks.proclaim, "/election/proclaim"),
        ("Leader", etcd_admin.LeaderRequest, locks.leader, "/election/leader"),
        ("Observe", etcd_admin.LeaderRequest, locks.observe, "/election/observe"),
        ("Resign", etcd_admin.ResignRequest, locks.resign, "/election/resign"),
    ),
]

BY_PATH: Final = {method.path: method for method in METHODS}
BY_ROUTE: Final = {route: method for method in METHODS for route in method.routes}
"""Behind `/v3`, and the prefixes of older releases."""
