"""The lines of the audit log for the calls of etcd's clients.

A line names the method, and the keys, leases, users and roles of the request.  It never has a value
or a password.  A transaction has a line for each put and delete.
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import zip_longest
from typing import Any, Final

from zkpy.base.audit_lines import FAILURE, SUCCESS, UNKNOWN, Pair, audit_line, key_text
from zkpy.etcd.calls import Call
from zkpy.wire.etcd import RequestOp, TxnRequest, TxnResponse
from zkpy.wire.etcd_admin import AlarmAction, AlarmRequest, AlarmType, PermissionType
from zkpy.wire.grpc_status import CANCELED, DEADLINE_EXCEEDED, INTERNAL, OK, UNAVAILABLE

CHANGES: Final[dict[str, tuple[str, ...]]] = {
    "Put": ("key", "lease"),
    "DeleteRange": ("key", "range_end"),
    "Txn": (),
    "Compact": ("revision",),
    "LeaseGrant": ("ID", "TTL"),
    "LeaseRevoke": ("ID",),
    "Alarm": ("action", "alarm", "memberID"),
    "AuthEnable": (),
    "AuthDisable": (),
    "UserAdd": ("name",),
    "UserDelete": ("name",),
    "UserChangePassword": ("name",),
    "UserGrantRole": ("user", "role"),
    "UserRevokeRole": ("name", "role"),
    "RoleAdd": ("name",),
    "RoleDelete": ("role",),
    "RoleGrantPermission": ("name", "perm"),
    "RoleRevokePermission": ("role", "key", "range_end"),
    "Lock": ("name", "lease"),
    "Unlock": ("key",),
    "Campaign": ("name", "lease"),
    "Proclaim": ("leader",),
    "Resign": ("leader",),
    "MemberAdd": ("peerURLs", "isLearner"),
    "MemberRemove": ("ID",),
    "MemberUpdate": ("ID", "peerURLs"),
    "MemberPromote": ("ID",),
    "MoveLeader": (),
}
"""Each method that may change something -> the fields of its request that the line has."""
_LABELS: Final = {"ID": "lease", "TTL": "ttl", "user": "name", "memberID": "member"}
"""Field -> its name in the line, where `user` is the caller."""
_CHOICES: Final[dict[str, type[IntEnum]]] = {"action": AlarmAction, "alarm": AlarmType}
_UNDECIDED: Final = (CANCELED, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE)
"""With these statuses, a write may be carried out all the same."""


def describe_call(call: Call) -> list[str]:
    """The lines for a call that has ended; none if it could not change anything."""
    name, request = call.name.rpartition("/")[2], call.asked
    if name not in CHANGES or request is None:
        return []
    if isinstance(request, AlarmRequest) and request.action == AlarmAction.GET:
        return []
    result = SUCCESS if call.code == OK else UNKNOWN if call.code in _UNDECIDED else FAILURE
    who = (("protocol", "etcd"), ("user", call.user or call.subject), ("ip", call.address))
    if isinstance(request, TxnRequest):
        assert isinstance(call.response, TxnResponse | None)
        changes = _describe_txn(request, call.response, result)
    else:
        changes = iter([_describe(name, request, call.response, result)])
    return [audit_line([*who, *each]) for each in changes]


def _describe_txn(
    request: TxnRequest, response: TxnResponse | None, result: str
) -> Iterator[list[Pair]]:
    """If the comparison has failed, the writes that depended on it count as failed.  Without a
    response, the writes of both branches are named."""
    if response is None:
        yield from _describe_branch((*request.success, *request.failure), (), result)
    elif response.succeeded:
        yield from _describe_branch(request.success, response.responses, result)
    else:
        yield from _describe_branch(request.success, (), FAILURE)
        yield from _describe_branch(request.failure, response.responses, result)


def _describe_branch(
    operations: Sequence[RequestOp], responses: Sequence[Any], result: str
) -> Iterator[list[Pair]]:
    for each, done in zip_longest(operations, responses):
        if each.request_put is not None:
            yield _describe("Put", each.request_put, None, result)
        elif each.request_delete_range is not None:
            response = done and done.response_delete_range
            yield _describe("DeleteRange", each.request_delete_range, response, result)
        elif each.request_txn is not None:
            yield from _describe_txn(each.request_txn, done and done.response_txn, result)


def _describe(name: str, request: object, response: Any, result: str) -> list[Pair]:
    """The server chooses the id of a new lease, so the response has the right one."""
    source = response if name == "LeaseGrant" and response is not None else request
    pairs = [("operation", name)]
    for field in CHANGES[name]:
        if value := getattr(source, field):
            is_member = field == "ID" and name.startswith("Member")
            pairs += _show("member" if is_member else _LABELS.get(field, field), value)
    if name == "DeleteRange" and response is not None:
        pairs.append(("deleted", str(response.deleted)))
    return [*pairs, ("result", result)]


def _show(label: str, value: Any) -> list[Pair]:
    if label == "leader":
        return _show("key", value.key)
    if label == "perm":
        return [
            ("permission", _name_of(PermissionType, value.permType)),
            *_show("key", value.key),
            *_show("range_end", value.range_end),
        ]
    if label == "peerURLs":
        return [(label, ",".join(value))]
    if label in _CHOICES:
        return [(label, _name_of(_CHOICES[label], value))]
    if label in ("lease", "member"):
        return [(label, f"{value:x}")]
    return [(label, key_text(value) if isinstance(value, bytes) else str(value))]


def _name_of(choices: type[IntEnum], number: int) -> str:
    return next((each.name for each in choices if each == number), "unknown")
