"""Auth: the methods that manage users and roles, and exchange a password for a token.

Each change is a transaction on the keys of `zkpy.etcd.users`.  It compares the revisions of what
was read, and starts over if something has changed meanwhile.
"""

import base64
import secrets
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any, Final

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Job, Part, Procedure
from zkpy.etcd.permissions import INVALID_CHANGE, WOULD_LOCK_OUT
from zkpy.etcd.users import (
    BCRYPT,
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
    is_password_of,
)
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import LEASE_EXISTS, NO_SPACE, Refusal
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
from zkpy.wire.grpc_status import FAILED_PRECONDITION, INVALID_ARGUMENT

NO_ROOT: Final = (FAILED_PRECONDITION, "etcdserver: root user does not exist")
NO_ROOT_ROLE: Final = (FAILED_PRECONDITION, "etcdserver: root user does not have root role")
USER_EXISTS: Final = (FAILED_PRECONDITION, "etcdserver: user name already exists")
ROLE_EMPTY: Final = (INVALID_ARGUMENT, "etcdserver: role name is empty")
ROLE_EXISTS: Final = (FAILED_PRECONDITION, "etcdserver: role name already exists")
ROLE_NOT_FOUND: Final = (FAILED_PRECONDITION, "etcdserver: role name not found")
NOT_GRANTED: Final = (FAILED_PRECONDITION, "etcdserver: role is not granted to the user")
PERMISSION_NOT_GIVEN: Final = (INVALID_ARGUMENT, "etcdserver: permission not given")
PERMISSION_NOT_GRANTED: Final = (
    FAILED_PRECONDITION,
    "etcdserver: permission is not granted to the role",
)
NOT_ENABLED: Final = (FAILED_PRECONDITION, "etcdserver: authentication is not enabled")
FAILED: Final = (
    INVALID_ARGUMENT,
    "etcdserver: authentication failed, invalid user ID or password",
)
NO_BCRYPT: Final = (
    INVALID_ARGUMENT,
    "zkpy: hashedPassword must be a bcrypt hash with a cost of at most 16, in base64",
)
BORN_BITS: Final = 48
SALT_BYTES: Final = 16
BRANCH_MAX: Final = 100
"""Users that one transaction changes."""


# --- keys


def _user_key(name: str) -> bytes:
    return USERS + name.encode()


def _role_key(name: str) -> bytes:
    return ROLES + name.encode()


def _read(api: EtcdService, call: Call, key: bytes) -> Part:
    """The value and its revision; (None, 0) without the key."""
    found = yield api.read(call, RangeRequest(key=key), ETCD_AUTH)
    if not found.kvs:
        return None, 0
    fields = Fields(found.kvs[0])
    return fields.value, fields.modified


def _list(
    api: EtcdService, call: Call, prefix: bytes, wanted: Callable[[bytes], bool] = bool
) -> Part:
    """Name -> row, for the wanted rows below a prefix."""
    end = prefix[:-1] + bytes([prefix[-1] + 1])
    found = yield api.read(call, RangeRequest(key=prefix, range_end=end), ETCD_AUTH)
    return {key_of(row)[len(prefix) :].decode(): row for row in found.kvs if wanted(row)}


def _put(key: bytes, value: bytes) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, value=value))


def _delete(key: bytes) -> RequestOp:
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key))


def _unchanged(key: bytes, revision: int) -> Compare:
    return Compare(target=CompareTarget.MOD, key=key, mod_revision=revision)


def _change(
    api: EtcdService, call: Call, compares: list[Compare], operations: list[RequestOp]
) -> Part:
    """Whether it was carried out; not if something has changed."""
    answer = yield api.write(call, TxnRequest(compare=compares, success=operations), ETCD_AUTH)
    return answer.succeeded


# --- the switch


def enable(api: EtcdService, call: Call, request: AuthEnableRequest) -> Procedure:
    while True:
        root, revision = yield from _read(api, call, _user_key(ROOT))
        if root is None:
            raise Refusal(*NO_ROOT)
        if ROOT not in StoredUser.decode(root).roles:
            raise Refusal(*NO_ROOT_ROLE)
        if api.users.enabled:
            return HeaderResponse()
        changes = [_put(ENABLED, b"1"), _put(SECRET, secrets.token_bytes(32))]
        if (yield from _change(api, call, [_unchanged(_user_key(ROOT), revision)], changes)):
            return HeaderResponse()


def disable(api: EtcdService, call: Call, request: AuthDisableRequest) -> Procedure:
    if api.requires_login and not call.subject:
        raise Refusal(*WOULD_LOCK_OUT)
    yield from _change(api, call, [], [_put(ENABLED, b"0"), _put(SECRET, b"")])
    return HeaderResponse()


def status(api: EtcdService, call: Call, request: AuthStatusRequest) -> Procedure:
    yield api.confirm(call, request)
    return AuthStatusResponse(
        enabled=api.users.enabled, authRevision=api.keys.status(ETCD_AUTH).revision
    )


def authenticate(api: EtcdService, call: Call, request: AuthenticateRequest) -> Procedure:
    found, _ = yield from _read(api, call, _user_key(request.name))
    if not api.users.enabled:
        raise Refusal(*NOT_ENABLED)
    if not request.name:
        raise Refusal(*USER_EMPTY)
    user = StoredUser.decode(found or b"")
    if not (yield Job(partial(is_password_of, user, request.password))):
        raise Refusal(*FAILED)
    issue = partial(api.tokens.issue, request.name, user.born)
    token = issue(has_lease=True)
    try:
        yield api.write(call, api.tokens.lease_for(token), ETCD_AUTH)
    except Refusal as refusal:
        if refusal.args == NO_SPACE:  # reading must remain possible
            token = issue(has_lease=False)
        elif refusal.args != LEASE_EXISTS:  # two logins in one millisecond share their token
            raise
    return AuthenticateResponse(token=token)


# --- users


def add_user(api: EtcdService, call: Call, request: AuthUserAddRequest) -> Procedure:
    if not request.name:
        raise Refusal(*USER_EMPTY)
    # No token of an earlier user of that name is good.
    user = StoredUser(born=secrets.randbits(BORN_BITS))
    if request.options is None or not request.options.no_password:
        yield from _set_password(user, request.password, request.hashedPassword)
    key = _user_key(request.name)
    if not (yield from _change(api, call, [_unchanged(key, 0)], [_put(key, user.encode())])):
        raise Refusal(*USER_EXISTS)
    return HeaderResponse()


def _set_password(user: StoredUser, password: str, hashed: str) -> Part:
    """`hashed` counts only without a `password`."""
    if hashed and not password:
        user.salt, user.password = b"", _decode_hash(hashed)
        return
    user.salt = secrets.token_bytes(SALT_BYTES)
    user.password = yield Job(partial(hash_password, password, user.salt))


def _decode_hash(hashed: str) -> bytes:
    try:
        decoded = base64.b64decode(hashed, validate=True)
    except ValueError:
        raise Refusal(*NO_BCRYPT) from None
    if not BCRYPT.fullmatch(decoded):
        raise Refusal(*NO_BCRYPT)
    return decoded


def change_password(
    api: EtcdService, call: Call, request: AuthUserChangePasswordRequest
) -> Procedure:
    """As in etcd, no password is right after a change to the empty one, and a user with
    `no_password` gets none."""
    while True:
        user, revision = yield from _find_user(api, call, request.name)
        if not request.password and not request.hashedPassword:
            user.salt = secrets.token_bytes(SALT_BYTES) if user.password else user.salt
            user.password = b""
        elif user.password or user.salt:
            yield from _set_password(user, request.password, request.hashedPassword)
        user.born += 1
        if (yield from _store_user(api, call, request.name, user, revision)):
            return HeaderResponse()


def _find_user(api: EtcdService, call: Call, name: str) -> Part:
    found, revision = yield from _read(api, call, _user_key(name))
    if found is None:
        raise Refusal(*USER_NOT_FOUND)
    return StoredUser.decode(found), revision


def _store_user(api: EtcdService, call: Call, name: str, user: StoredUser, revision: int) -> Part:
    key = _user_key(name)
    return (yield from _change(api, call, [_unchanged(key, revision)], [_put(key, user.encode())]))


def delete_user(api: EtcdService, call: Call, request: AuthUserDeleteRequest) -> Procedure:
    yield from _find_user(api, call, request.name)
    yield from _change(api, call, [], [_delete(_user_key(request.name))])
    return HeaderResponse()


def get_user(api: EtcdService, call: Call, request: AuthUserGetRequest) -> Procedure:
    user, _ = yield from _find_user(api, call, request.name)
    return AuthUserGetResponse(roles=user.roles)


def list_users(api: EtcdService, call: Call, request: AuthUserListRequest) -> Procedure:
    return AuthUserListResponse(users=list((yield from _list(api, call, USERS))))


def grant_role(api: EtcdService, call: Call, request: AuthUserGrantRoleRequest) -> Procedure:
    while True:
        user, revision = yield from _find_user(api, call, request.user)
        if (
            request.role != ROOT
            and (yield from _read(api, call, _role_key(request.role)))[0] is None
        ):
            raise Refusal(*ROLE_NOT_FOUND)
        if request.role in user.roles:
            return HeaderResponse()
        user.roles = sorted([*user.roles, request.role])
        if (yield from _store_user(api, call, request.user, user, revision)):
            return HeaderResponse()


def revoke_role(api: EtcdService, call: Call, request: AuthUserRevokeRoleRequest) -> Procedure:
    while True:
        user, revision = yield from _find_user(api, call, request.name)
        if request.role not in user.roles:
            raise Refusal(*NOT_GRANTED)
        user.roles = [each for each in user.roles if each != request.role]
        if (yield from _store_user(api, call, request.name, user, revision)):
            return HeaderResponse()


# --- roles


def add_role(api: EtcdService, call: Call, request: AuthRoleAddRequest) -> Procedure:
    if not request.name:
        raise Refusal(*ROLE_EMPTY)
    key = _role_key(request.name)
    if not (yield from _change(api, call, [_unchanged(key, 0)], [_put(key, b"")])):
        raise Refusal(*ROLE_EXISTS)
    return HeaderResponse()


def _find_role(api: EtcdService, call: Call, name: str) -> Part:
    found, revision = yield from _read(api, call, _role_key(name))
    if found is None:
        raise Refusal(*ROLE_NOT_FOUND)
    return StoredRole.decode(found), revision


def get_role(api: EtcdService, call: Call, request: AuthRoleGetRequest) -> Procedure:
    role, _ = yield from _find_role(api, call, request.role)
    everything = Permission(permType=PermissionType.READWRITE, range_end=b"\0")
    return AuthRoleGetResponse(perm=[everything] if request.role == ROOT else role.permissions)


def list_roles(api: EtcdService, call: Call, request: AuthRoleListRequest) -> Procedure:
    return AuthRoleListResponse(roles=list((yield from _list(api, call, ROLES))))


def delete_role(api: EtcdService, call: Call, request: AuthRoleDeleteRequest) -> Procedure:
    """First from its users, so that a new role of that name grants them nothing."""
    yield from _find_role(api, call, request.role)
    while True:
        compares: list[Compare] = []
        changes: list[RequestOp] = []
        holders = yield from _list(api, call, USERS, partial(_has_role, request.role))
        for name, row in islice(holders.items(), BRANCH_MAX):
            user = StoredUser.decode(value_of(row))
            user.roles = [each for each in user.roles if each != request.role]
            compares.append(_unchanged(_user_key(name), Fields(row).modified))
            changes.append(_put(_user_key(name), user.encode()))
        is_last = len(changes) < BRANCH_MAX
        if is_last:
            changes.append(_delete(_role_key(request.role)))
        if (yield from _change(api, call, compares, changes)) and is_last:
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
    return _change_permissions(api, call, request.name, wanted.key, wanted.range_end, [wanted])


def revoke_permission(
    api: EtcdService, call: Call, request: AuthRoleRevokePermissionRequest
) -> Procedure:
    return _change_permissions(api, call, request.role, request.key, request.range_end, [])


def _change_permissions(
    api: EtcdService, call: Call, name: str, key: bytes, range_end: bytes, given: list[Permission]
) -> Procedure:
    """Replace what the role has for this range."""
    while True:
        role, revision = yield from _find_role(api, call, name)
        others = [
            each for each in role.permissions if (each.key, each.range_end) != (key, range_end)
        ]
        if not given and len(others) == len(role.permissions):
            raise Refusal(*PERMISSION_NOT_GRANTED)
        role.permissions = sorted([*others, *given], key=_key_of_permission)
        stored = _put(_role_key(name), role.encode())
        if (yield from _change(api, call, [_unchanged(_role_key(name), revision)], [stored])):
            return HeaderResponse()


def _key_of_permission(permission: Any) -> bytes:
    return bytes(permission.key)
