"""A request for each method and route of all ports, and who may have it carried out.

Each request is aimed at something that only root may read or change.
"""

from enum import Enum

from zkpy.wire import etcd, records
from zkpy.wire import etcd_admin as admin
from zkpy.wire.codes import OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import OPEN_ACL

KEY, PATH, LEASE = b"secret/7", "/secret", 7
SERVICE, CHECK, NODE = "vault", "service:vault", "far"


class May(Enum):
    ANYONE = "every client gets an answer, which must not show a secret"
    USER = "every user gets an answer, but a stranger does not"
    ROOT = "only root gets an answer"
    ROOT_HERE = "only root gets an answer, by the rights that this member knows"


READ, PUT = etcd.RangeRequest(key=KEY), etcd.PutRequest(key=KEY, value=b"planted")
LEADER = admin.LeaderKey(name=b"secret", key=KEY, rev=2, lease=LEASE)
EVERYTHING = admin.Permission(permType=2, key=b"\0", range_end=b"\0")

ETCD = {
    "KV/Range": (May.ROOT, READ),
    "KV/RangeStream": (May.ROOT, READ),
    "KV/Put": (May.ROOT, PUT),
    "KV/DeleteRange": (May.ROOT, etcd.DeleteRangeRequest(key=KEY)),
    "KV/Txn": (May.ROOT, etcd.TxnRequest(success=[etcd.RequestOp(request_put=PUT)])),
    "KV/Compact": (May.ROOT, etcd.CompactionRequest(revision=2)),
    "Watch/Watch": (May.ROOT, etcd.WatchRequest(create_request=etcd.WatchCreateRequest(key=KEY))),
    "Lease/LeaseGrant": (May.USER, etcd.LeaseGrantRequest(ID=LEASE, TTL=60)),
    "Lease/LeaseRevoke": (May.ROOT, etcd.LeaseRevokeRequest(ID=LEASE)),
    "Lease/LeaseKeepAlive": (May.ROOT, etcd.LeaseKeepAliveRequest(ID=LEASE)),
    "Lease/LeaseTimeToLive": (May.ROOT, etcd.LeaseTimeToLiveRequest(ID=LEASE, keys=True)),
    "Lease/LeaseLeases": (May.ROOT, None),
    "Cluster/MemberAdd": (May.ROOT_HERE, None),
    "Cluster/MemberRemove": (May.ROOT_HERE, None),
    "Cluster/MemberUpdate": (May.ROOT_HERE, None),
    "Cluster/MemberList": (May.USER, None),
    "Cluster/MemberPromote": (May.ROOT_HERE, None),
    "Maintenance/Alarm": (May.ROOT, admin.AlarmRequest(action=1, memberID=1, alarm=1)),
    "Maintenance/Status": (May.USER, None),
    "Maintenance/Defragment": (May.ROOT_HERE, None),
    "Maintenance/Hash": (May.ROOT_HERE, None),
    "Maintenance/HashKV": (May.ROOT_HERE, None),
    "Maintenance/Snapshot": (May.ROOT, None),
    "Maintenance/MoveLeader": (May.ROOT_HERE, admin.MoveLeaderRequest(targetID=2)),
    "Maintenance/Downgrade": (May.ROOT_HERE, None),
    "Auth/AuthEnable": (May.ROOT, None),
    "Auth/AuthDisable": (May.ROOT, None),
    "Auth/AuthStatus": (May.ROOT, None),
    "Auth/Authenticate": (May.ANYONE, admin.AuthenticateRequest(password="wrong")),
    "Auth/UserAdd": (
        May.ROOT,
        admin.AuthUserAddRequest(name="new", options=admin.UserAddOptions(no_password=True)),
    ),
    "Auth/UserGet": (May.ROOT, admin.AuthUserGetRequest(name="root")),
    "Auth/UserList": (May.ROOT, None),
    "Auth/UserDelete": (May.ROOT, admin.AuthUserDeleteRequest(name="limited")),
    "Auth/UserChangePassword": (May.ROOT, admin.AuthUserChangePasswordRequest(name="root")),
    "Auth/UserGrantRole": (May.ROOT, admin.AuthUserGrantRoleRequest(user="limited", role="root")),
    "Auth/UserRevokeRole": (May.ROOT, admin.AuthUserRevokeRoleRequest(name="limited", role="own")),
    "Auth/RoleAdd": (May.ROOT, admin.AuthRoleAddRequest(name="new")),
    "Auth/RoleGet": (May.ROOT, admin.AuthRoleGetRequest(role="root")),
    "Auth/RoleList": (May.ROOT, None),
    "Auth/RoleDelete": (May.ROOT, admin.AuthRoleDeleteRequest(role="own")),
    "Auth/RoleGrantPermission": (
        May.ROOT,
        admin.AuthRoleGrantPermissionRequest(name="own", perm=EVERYTHING),
    ),
    "Auth/RoleRevokePermission": (
        May.ROOT,
        admin.AuthRoleRevokePermissionRequest(role="own", key=b"own"),
    ),
    "Health/Check": (May.ANYONE, None),
    "Health/Watch": (May.ANYONE, None),
    "Lock/Lock": (May.ROOT, admin.LockRequest(name=b"secret")),
    "Lock/Unlock": (May.ROOT, admin.UnlockRequest(key=KEY)),
    "Election/Campaign": (May.ROOT, admin.CampaignRequest(name=b"secret")),
    "Election/Proclaim": (May.ROOT, admin.ProclaimRequest(leader=LEADER, value=b"planted")),
    "Election/Leader": (May.ROOT, admin.LeaderRequest(name=b"secret")),
    "Election/Observe": (May.ROOT, admin.LeaderRequest(name=b"secret")),
    "Election/Resign": (May.ROOT, admin.ResignRequest(leader=LEADER)),
}
"""None is the request without fields."""

_KV = {"Verb": "set", "Key": "secret", "Value": "eA=="}
_TTL = {"TTL": "1h"}
CONSUL = {
    "keys.read": (May.ROOT, "secret", None),
    "keys.write": (May.ROOT, "secret", "planted"),
    "keys.delete": (May.ROOT, "secret", None),
    "keys.transact": (May.ROOT, "", [{"KV": _KV}]),
    "sessions.create": (May.ROOT, "", {}),
    "sessions.destroy": (May.ROOT, "{session}", None),
    "sessions.renew": (May.ROOT, "{session}", None),
    "sessions.info": (May.ANYONE, "{session}", None),
    "sessions.list_all": (May.ANYONE, "", None),
    "sessions.list_of_node": (May.ANYONE, NODE, None),
    **{
        f"catalog.{name}": (May.ANYONE, rest, None)
        for rest, names in {
            "": "services nodes summaries agents_services agents_checks targets",
            SERVICE: "instances mesh_instances health checks_of_service agents_service "
            "agents_health_by_id agents_health_by_name",
            NODE: "node node_services checks_of_node",
            "any": "checks_in_state",
        }.items()
        for name in names.split()
    },
    "registrations.register_entity": (
        May.ROOT,
        "",
        {"Node": NODE, "Address": "127.0.0.1", "Service": {"Service": SERVICE, "Port": 2}},
    ),
    "registrations.deregister_entity": (May.ROOT, "", {"Node": NODE, "ServiceID": SERVICE}),
    "registrations.register": (May.ROOT, "", {"Name": SERVICE, "Port": 2}),
    "registrations.deregister": (May.ROOT, SERVICE, None),
    "registrations.maintain": (May.ROOT, f"{SERVICE}?enable=true", None),
    "registrations.maintain_node": (May.ROOT, "?enable=true", None),
    "registrations.register_check": (May.ROOT, "", {"Name": "x", "ServiceID": SERVICE, **_TTL}),
    "registrations.deregister_check": (May.ROOT, CHECK, None),
    "registrations.succeed": (May.ROOT, CHECK, None),
    "registrations.warn": (May.ROOT, CHECK, None),
    "registrations.fail": (May.ROOT, f"{CHECK}?note=planted", None),
    "registrations.update": (May.ROOT, CHECK, {"Status": "warning"}),
    **{
        f"ensemble.{name}": (May.ANYONE, "", None)
        for name in ("agent", "members", "datacenters", "leader", "peers")
    },
    "port.resolve": (
        May.ANYONE,
        "",
        b"\0\1\1\0\0\1\0\0\0\0\0\0\5vault\7service\6consul\0\0\x10\0\1",
    ),
    "port.send_backup": (May.ROOT, "", None),
    "port.refuse_restore": (May.ANYONE, "", b""),
    "port.greet": (May.ANYONE, "", None),
}
"""The name of a route -> its rule, the rest of the path, and the body."""

_CHILD = f"{PATH}/child"
_CREATE = records.CreateRequest(f"{PATH}/new", b"", list(OPEN_ACL), 0)
_GET, _SET = records.GetDataRequest(PATH, True), records.SetDataRequest(PATH, b"planted", -1)
ZOOKEEPER = {
    OpCode.GET_DATA: (May.ROOT_HERE, _GET),
    OpCode.EXISTS: (May.ROOT_HERE, records.ExistsRequest(PATH, True)),
    OpCode.GET_CHILDREN: (May.ROOT_HERE, records.GetChildrenRequest(PATH, True)),
    OpCode.GET_CHILDREN2: (May.ROOT_HERE, records.GetChildren2Request(PATH, True)),
    OpCode.GET_ACL: (May.ROOT_HERE, records.GetACLRequest(PATH)),
    OpCode.GET_ALL_CHILDREN_NUMBER: (May.ROOT_HERE, records.GetAllChildrenNumberRequest(PATH)),
    OpCode.GET_EPHEMERALS: (May.ANYONE, records.GetEphemeralsRequest("/")),
    OpCode.MULTI_READ: (May.ANYONE, MultiRequest([(OpCode.GET_DATA, _GET)])),
    OpCode.WHO_AM_I: (May.ANYONE, None),
    OpCode.ADD_WATCH: (May.ANYONE, records.AddWatchRequest(PATH, 1)),
    OpCode.CHECK_WATCHES: (May.ANYONE, records.CheckWatchesRequest(PATH, 3)),
    OpCode.REMOVE_WATCHES: (May.ANYONE, records.RemoveWatchesRequest("/other", 3)),
    OpCode.SET_WATCHES: (May.ANYONE, records.SetWatches(0, [PATH], [], [PATH])),
    OpCode.SET_WATCHES2: (May.ANYONE, records.SetWatches2(0, [], [], [], [PATH], [PATH])),
    OpCode.PING: (May.ANYONE, None),
    OpCode.AUTH: (May.ANYONE, records.AuthPacket(0, "digest", b"root:wrong")),
    OpCode.CREATE: (May.ROOT, _CREATE),
    OpCode.CREATE2: (May.ROOT, _CREATE),
    OpCode.CREATE_CONTAINER: (May.ROOT, records.CreateRequest(_CREATE.path, b"", [*OPEN_ACL], 4)),
    OpCode.CREATE_TTL: (May.ROOT, records.CreateTTLRequest(_CREATE.path, b"", [*OPEN_ACL], 5, 900)),
    OpCode.DELETE: (May.ROOT, records.DeleteRequest(_CHILD, -1)),
    OpCode.SET_DATA: (May.ROOT, _SET),
    OpCode.SET_ACL: (May.ROOT, records.SetACLRequest(PATH, list(OPEN_ACL), -1)),
    OpCode.MULTI: (May.ANYONE, MultiRequest([(OpCode.SET_DATA, _SET)])),
    OpCode.RECONFIG: (May.ROOT, records.ReconfigRequest("", "3", "", -1)),
    OpCode.SYNC: (May.ANYONE, records.SyncRequest(PATH)),
    OpCode.CLOSE_SESSION: (May.ANYONE, None),
}
"""In the order of sending.  A multi has the refusals of its operations in its body."""
ENDS_THE_CONNECTION = {OpCode.SASL}
"""A login that this server does not offer."""

_ON_KEYS = dict.fromkeys(
    ("node", "set", "create", "delete", "count", "delete-all", "end"), May.ROOT
)
_LISTS = dict.fromkeys(("children", "search", "locks"), May.ANYONE)
CONSOLE = {
    **_ON_KEYS,
    **_LISTS,
    **dict.fromkeys(("uses", "sessions", "login"), May.ANYONE),
    "node": May.ROOT_HERE,
    **{f"{store}/{name}": may for store in ("etcd", "consul") for name, may in _ON_KEYS.items()},
    **{f"{store}/{name}": may for store in ("etcd", "consul") for name, may in _LISTS.items()},
    **dict.fromkeys(("set-acl", "rollback", "etcd/history", "consul/deregister"), May.ROOT),
    **dict.fromkeys(("etcd/login", "etcd/leases"), May.ANYONE),
    **dict.fromkeys(("consul/sessions", "consul/services", "consul/service"), May.ANYONE),
}
"""A list leaves out what its user may not read."""

ADMIN = """
    configuration connections connection_stat_reset dirs dump environment get_trace_mask hash
    is_read_only monitor ruok stat_reset server_stats stats set_trace_mask watches watches_by_path
    watch_summary initial_configuration last_snapshot leader observers system_properties
    voting_view zabstate
""".split()
"""The admin port's commands need no user, so none of them may show a secret."""
