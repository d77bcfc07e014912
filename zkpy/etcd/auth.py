"""Auth: the methods that manage users and roles, and exchange a password for a token.

Each change is a transaction on the keys of `zkpy.etcd.users`.  It compares the revisions of what
was read, and starts over if something has changed meanwhile.
"""

import secrets
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any, Final

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Job, Part, Procedure
from zkpy.etcd.users import (
    ENABLED,
    ROLES,
    ROOT,
    SECRET,
    USER_EMPTY,
    USER_NOT_FOUND,
    USERS,
    StoredRole,
    StoredUser,
    hash_password,
)
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import Fields, key_of, value_of
from zkpy.wire.etcd import (
    Compare,
    CompareTarget,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.etcd_admin import (
    AuthDisableRequest,
    AuthEnableRequest,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGetRequest,
    AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleListRequest,
    AuthRoleListResponse,
    AuthRoleRevokePermissionRequest,
    AuthStatusRequest,
    AuthStatusResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGetResponse,
    AuthUserGrantRoleRequest,
    AuthUserListRequest,
    AuthUserListResponse,
    AuthUserRevokeRoleRequest,
    HeaderResponse,
    Permission,
    PermissionType,
)

_INVALID_ARGUMENT: Final = 3
_FAILED_PRECONDITION: Final = 9
NO_ROOT: Final = (_FAILED_PRECONDITION, "etcdserver: root user does not exist")
NO_ROOT_ROLE: Final = (_FAILED_PRECONDITION, "etcdserver: root user does not have root role")
USER_EXISTS: Final = (_FAILED_PRECONDITION, "etcdserver: user name already exists")
ROLE_EMPTY: Final = (_INVALID_ARGUMENT, "etcdserver: role name is empty")
ROLE_EXISTS: Final = (_FAILED_PRECONDITION, "etcdserver: role name already exists")
ROLE_NOT_FOUND: Final = (_FAILED_PRECONDITION, "etcdserver: role name not found")
NOT_GRANTED: Final = (_FAILED_PRECONDITION, "etcdserver: role is not granted to the user")
PERMISSION_NOT_GIVEN: Final = (_INVALID_ARGUMENT, "etcdserver: permission not given")
PERMISSION_NOT_GRANTED: Final = (
    _FAILED_PRECONDITION,
    "etcdserver: permission is not granted to the role",
)
NOT_ENABLED: Final = (_FAILED_PRECONDITION, "etcdserver: authentication is not enabled")
FAILED: Final = (
    _INVALID_ARGUMENT,
    "etcdserver: authentication failed, invalid user ID or password",
)
INVALID_CHANGE: Final = (_INVALID_ARGUMENT, "etcdserver: invalid auth management")
BORN_BITS: Final = 48
BRANCH_MAX: Final = 100
"""Users that one transaction changes."""


# --- keys


def _user_key(name: str) -> bytes:
    return USERS + name.encode()


def _role_key(name: str) -> bytes:
    return ROLES + name.encode()


def _read(api: EtcdService, key: bytes) -> Part:
    """The value and its revision; (None, 0) without the key."""
    found = yield api.read(RangeRequest(key=key), ETCD_AUTH)
    if not found.kvs:
        return None, 0
    fields = Fields(found.kvs[0])
    return fields.value, fields.modified


def _list(api: EtcdService, prefix: bytes, wanted: Callable[[bytes], bool] = bool) -> Part:
    """Name -> row, for the wanted rows below a prefix."""
    end = prefix[:-1] + bytes([prefix[-1] + 1])
    found = yield api.read(RangeRequest(key=prefix, range_end=end), ETCD_AUTH)
    return {key_of(row)[len(prefix) :].decode(): row for row in found.kvs if wanted(row)}


def _put(key: bytes, value: bytes) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, value=value))


def _delete(key: bytes) -> RequestOp:
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key))


def _unchanged(key: bytes, revision: int) -> Compare:
    return Compare(target=CompareTarget.MOD, key=key, mod_revision=revision)


def _change(api: EtcdService, compares: list[Compare], operations: list[RequestOp]) -> Part:
    """Whether it was carried out; not if something has changed."""
    answer = yield api.write(TxnRequest(compare=compares, success=operations), ETCD_AUTH)
    return answer.succeeded


# --- the switch


def enable(api: EtcdService, call: Call, request: AuthEnableRequest) -> Procedure:
    while True:
        root, revision = yield from _read(api, _user_key(ROOT))
        if root is None:
            raise Refusal(*NO_ROOT)
        if ROOT not in StoredUser.decode(root).roles:
            raise Refusal(*NO_ROOT_ROLE)
        if api.users.enabled:
            return HeaderResponse()
        changes = [_put(ENABLED, b"1"), _put(SECRET, secrets.token_bytes(32))]
        if (yield from _change(api, [_unchanged(_user_key(ROOT), revision)], changes)):
            return HeaderResponse()


def disable(api: EtcdService, call: Call, request: AuthDisableRequest) -> Procedure:
    yield from _change(api, [], [_put(ENABLED, b"0"), _put(SECRET, b"")])
    return HeaderResponse()


def status(api: EtcdService, call: Call, request: AuthStatusRequest) -> AuthStatusResponse:
    return AuthStatusResponse(
        enabled=api.users.enabled, authRevision=api.keys.status(ETCD_AUTH).revision
    )


def authenticate(api: EtcdService, call: Call, request: AuthenticateRequest) -> Procedure:
    if not api.users.enabled:
        raise Refusal(*NOT_ENABLED)
    if not request.name:
        raise Refusal(*USER_EMPTY)
    return _authenticate(api, request)


def _authenticate(api: EtcdService, request: AuthenticateRequest) -> Procedure:
    found, _ = yield from _read(api, _user_key(request.name))
    user = StoredUser.decode(found or b"")
    # Without such a user it takes as long, so that names cannot be guessed.
    hashed = yield Job(partial(hash_password, request.password, user.salt))
    if not user.password or not secrets.compare_digest(hashed, user.password):
        raise Refusal(*FAILED)
    return AuthenticateResponse(token=api.users.issue_token(request.name, user))


# --- users


def add_user(api: EtcdService, call: Call, request: AuthUserAddRequest) -> Procedure:
    if not request.name:
        raise Refusal(*USER_EMPTY)
    # No token of an earlier user of that name is good.
    user = StoredUser(born=secrets.randbits(BORN_BITS))
    if request.options is None or not request.options.no_password:
        yield from _set_password(user, request.password)
    key = _user_key(request.name)
    if not (yield from _change(api, [_unchanged(key, 0)], [_put(key, user.encode())])):
        raise Refusal(*USER_EXISTS)
    return HeaderResponse()


def _set_password(user: StoredUser, password: str) -> Part:
    user.salt = secrets.token_bytes(16)
    user.password = yield Job(partial(hash_password, password, user.salt))


def change_password(
    api: EtcdService, call: Call, request: AuthUserChangePasswordRequest
) -> Procedure:
    while True:
        user, revision = yield from _find_user(api, request.name)
        yield from _set_password(user, request.password)
        user.born += 1
        if (yield from _store_user(api, request.name, user, revision)):
            return HeaderResponse()


def _find_user(api: EtcdService, name: str) -> Part:
    found, revision = yield from _read(api, _user_key(name))
    if found is None:
        raise Refusal(*USER_NOT_FOUND)
    return StoredUser.decode(found), revision


def _store_user(api: EtcdService, name: str, user: StoredUser, revision: int) -> Part:
    key = _user_key(name)
    return (yield from _change(api, [_unchanged(key, revision)], [_put(key, user.encode())]))


def delete_user(api: EtcdService, call: Call, request: AuthUserDeleteRequest) -> Procedure:
    if api.users.enabled and request.name == ROOT:
        raise Refusal(*INVALID_CHANGE)
    yield from _find_user(api, request.name)
    yield from _change(api, [], [_delete(_user_key(request.name))])
    return HeaderResponse()


def get_user(api: EtcdService, call: Call, request: AuthUserGetRequest) -> Procedure:
    user, _ = yield from _find_user(api, request.name)
    return AuthUserGetResponse(roles=user.roles)


def list_users(api: EtcdService, call: Call, request: AuthUserListRequest) -> Procedure:
    return AuthUserListResponse(users=list((yield from _list(api, USERS))))


def grant_role(api: EtcdService, call: Call, request: AuthUserGrantRoleRequest) -> Procedure:
    while True:
        user, revision = yield from _find_user(api, request.user)
        if request.role != ROOT and (yield from _read(api, _role_key(request.role)))[0] is None:
            raise Refusal(*ROLE_NOT_FOUND)
        if request.role in user.roles:
            return HeaderResponse()
        user.roles = sorted([*user.roles, request.role])
        if (yield from _store_user(api, request.user, user, revision)):
            return HeaderResponse()


def revoke_role(api: EtcdService, call: Call, request: AuthUserRevokeRoleRequest) -> Procedure:
    if api.users.enabled and request.name == request.role == ROOT:
        raise Refusal(*INVALID_CHANGE)
    while True:
        user, revision = yield from _find_user(api, request.name)
        if request.role not in user.roles:
            raise Refusal(*NOT_GRANTED)
        user.roles = [each for each in user.roles if each != request.role]
        if (yield from _store_user(api, request.name, user, revision)):
            return HeaderResponse()


# --- roles


def add_role(api: EtcdService, call: Call, request: AuthRoleAddRequest) -> Procedure:
    if not request.name:
        raise Refusal(*ROLE_EMPTY)
    key = _role_key(request.name)
    if not (yield from _change(api, [_unchanged(key, 0)], [_put(key, b"")])):
        raise Refusal(*ROLE_EXISTS)
    return HeaderResponse()


def _find_role(api: EtcdService, name: str) -> Part:
    found, revision = yield from _read(api, _role_key(name))
    if found is None:
        raise Refusal(*ROLE_NOT_FOUND)
    return StoredRole.decode(found), revision


def get_role(api: EtcdService, call: Call, request: AuthRoleGetRequest) -> Procedure:
    role, _ = yield from _find_role(api, request.role)
    everything = Permission(permType=PermissionType.READWRITE, range_end=b"\0")
    return AuthRoleGetResponse(perm=[everything] if request.role == ROOT else role.permissions)


def list_roles(api: EtcdService, call: Call, request: AuthRoleListRequest) -> Procedure:
    return AuthRoleListResponse(roles=list((yield from _list(api, ROLES))))


def delete_role(api: EtcdService, call: Call, request: AuthRoleDeleteRequest) -> Procedure:
    """First from its users, so that a new role of that name grants them nothing."""
    if api.users.enabled and request.role == ROOT:
        raise Refusal(*INVALID_CHANGE)
    yield from _find_role(api, request.role)
    while True:
        compares: list[Compare] = []
        changes: list[RequestOp] = []
        holders = yield from _list(api, USERS, partial(_has_role, request.role))
        for name, row in islice(holders.items(), BRANCH_MAX):
            user = StoredUser.decode(value_of(row))
            user.roles = [each for each in user.roles if each != request.role]
            compares.append(_unchanged(_user_key(name), Fields(row).modified))
            changes.append(_put(_user_key(name), user.encode()))
        is_last = len(changes) < BRANCH_MAX
        if is_last:
            changes.append(_delete(_role_key(request.role)))
        if (yield from _change(api, compares, changes)) and is_last:
            return HeaderResponse()


def _has_role(role: str, row: bytes) -> bool:
    return role in StoredUser.decode(value_of(row)).roles


def grant_permission(
    api: EtcdService, call: Call, request: AuthRoleGrantPermissionRequest
) -> Procedure:
    wanted = request.perm
    if wanted is None:
        raise Refusal(*PERMISSION_NOT_GIVEN)
    if not wanted.key or (wanted.range_end not in (b"", b"\0") and wanted.key >= wanted.range_end):
        raise Refusal(*INVALID_CHANGE)
    return _change_permissions(api, request.name, wanted.key, wanted.range_end, [wanted])


def revoke_permission(
    api: EtcdService, call: Call, request: AuthRoleRevokePermissionRequest
) -> Procedure:
    return _change_permissions(api, request.role, request.key, request.range_end, [])


def _change_permissions(
    api: EtcdService, name: str, key: bytes, range_end: bytes, given: list[Permission]
) -> Procedure:
    """Replace what the role has for this range."""
    while True:
        role, revision = yield from _find_role(api, name)
        others = [
            each for each in role.permissions if (each.key, each.range_end) != (key, range_end)
        ]
        if not given and len(others) == len(role.permissions):
            raise Refusal(*PERMISSION_NOT_GRANTED)
        role.permissions = sorted([*others, *given], key=_key_of_permission)
        stored = _put(_role_key(name), role.encode())
        if (yield from _change(api, [_unchanged(_role_key(name), revision)], [stored])):
            return HeaderResponse()


def _key_of_permission(permission: Any) -> bytes:
    return bytes(permission.key)
