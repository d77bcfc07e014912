"""The audit log: which client asked for which change, and the result (`audit.enable`).

The lines follow from the writes of this server's clients, and from the applied transactions.  They
have ZooKeeper's form, in which tabs separate pairs `key=value`:

    session user ip operation znode znode_type acl result

A write is logged by the server that its client is connected to, when its outcome is known, even if
the client has left by then.  The result is `unknown` if this server stops or changes its role
first: the write may have been applied.  Every server logs the deletes that no client asked for:
ephemerals of ended sessions, containers and TTL znodes.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from zkpy.base.audit_lines import FAILURE, SUCCESS, UNKNOWN, audit_line
from zkpy.base.zxid import show
from zkpy.replica.keys.authorization import STAMP
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.replica.zookeeper.outstanding import Outstanding
from zkpy.state import znode as zn
from zkpy.state.apply import Applied
from zkpy.state.digest import Change
from zkpy.wire import request_numbers
from zkpy.wire.client import Request
from zkpy.wire.codes import CreateMode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import ACL
from zkpy.wire.txn import LEADER, TxnHeader

USER_REPEATED_MAX: Final = 512
"""Only the first line of a multi has more characters of `user`.  Otherwise the lines of one request
could take most of a gigabyte."""
_MULTI: Final = "multiOperation"
_SESSION_END: Final = "ephemeralZNodeDeletionOnSessionCloseOrExpire"
_OPERATIONS: Final[dict[int, str]] = {
    OpCode.CREATE: "create",
    OpCode.CREATE2: "create",
    OpCode.CREATE_CONTAINER: "create",
    OpCode.CREATE_TTL: "create",
    OpCode.DELETE: "delete",
    OpCode.DELETE_CONTAINER: "delete",
    OpCode.SET_DATA: "setData",
    OpCode.SET_ACL: "setAcl",
    OpCode.MULTI: _MULTI,
    OpCode.RECONFIG: "reconfig",
}
"""Opcode -> ZooKeeper's name of the audited operation."""
_PERMS: Final = {
    Perm.CREATE: "c",
    Perm.DELETE: "d",
    Perm.READ: "r",
    Perm.WRITE: "w",
    Perm.ADMIN: "a",
}


@dataclass(frozen=True, slots=True)
class _Write:
    """A write whose outcome is not known yet."""

    client: tuple[tuple[str, str], ...]
    """The pairs for the session, the user and the IP address."""
    request: Request


class Audit:
    """Remembers each outstanding write, and makes its line when the outcome is known."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self._under_way: dict[int, _Write] = {}
        """By forward number, which is negated on the way of a local session's write."""

    def begin(self, number: int, link: ClientLink, request: Request) -> None:
        if request.opcode in _OPERATIONS:
            self._under_way[number] = _Write(_describe_client(link), request)

    def applied(self, outstanding: Outstanding, header: TxnHeader, applied: Applied) -> None:
        if header.origin == LEADER and not header.session:
            self._log_deleted(applied.changes)
        elif header.origin == outstanding.server and header.incarnation == outstanding.incarnation:
            self._log_outcome(header.number, applied)

    def _log_deleted(self, changes: Sequence[Change]) -> None:
        """Log what the leader deleted: empty containers and expired TTL znodes."""
        for path, before, after in changes:
            if before is not None and after is None:
                self._add_line((("operation", "delete"), ("znode", path), ("result", SUCCESS)))

    def _log_outcome(self, number: int, applied: Applied) -> None:
        write = self._under_way.pop(request_numbers.original(number), None)
        if write is None:
            return
        if applied.results is not None:
            self._log_multi(write, applied.results)
        else:
            request = write.request
            if applied.error:
                result = FAILURE
            else:
                result = SUCCESS
            self._log_operation(write, request.opcode, request.body, result, applied.path)

    def refused(self, number: int) -> None:
        """Log a write that was refused without a log entry."""
        write = self._under_way.pop(request_numbers.original(number), None)
        if write is not None:
            self._log_operation(write, write.request.opcode, write.request.body, FAILURE, None)

    def log_all_as_unknown(self) -> None:
        """Log all outstanding writes as `unknown`, because the role or the server ends."""
        for write in self._under_way.values():
            self._log_operation(write, write.request.opcode, write.request.body, UNKNOWN, None)
        self._under_way.clear()

    def log_orphans_as_unknown(self, outstanding: Outstanding) -> None:
        """Log the writes of closed connections as `unknown`, because they are not sent again."""
        orphans = [number for number in self._under_way if number not in outstanding]
        for number in orphans:
            write = self._under_way.pop(number)
            self._log_operation(write, write.request.opcode, write.request.body, UNKNOWN, None)

    def session_closed(self, session: int, changes: Sequence[Change]) -> None:
        for path, before, after in changes:
            if before is not None and after is None and zn.ephemeral_owner(before) == session:
                named = (("session", show(session)), ("operation", _SESSION_END))
                self._add_line((*named, ("znode", path), ("result", SUCCESS)))

    def _log_multi(self, write: _Write, results: Sequence[Applied]) -> None:
        """Log one line for each operation of a multi, or one line for a failed multi."""
        body = write.request.body
        assert isinstance(body, MultiRequest)
        if any(result.error for result in results):
            self._log_operation(write, OpCode.MULTI, body, FAILURE, None)
            return
        brief = _Write(tuple(map(_cut_user, write.client)), write.request)
        for (opcode, record), result in zip(body.ops, results, strict=True):
            if opcode in _OPERATIONS:
                self._log_operation(write, opcode, record, SUCCESS, result.path)
                write = brief

    def _log_operation(
        self, write: _Write, opcode: int, body: object, result: str, created_path: str | None
    ) -> None:
        """`created_path` is the path that a create has made, with its sequence number."""
        what = (("operation", _OPERATIONS[opcode]), *_describe(opcode, body, created_path))
        self._add_line((*write.client, *what, ("result", result)))

    def _add_line(self, pairs: Sequence[tuple[str, str]]) -> None:
        self.lines.append(audit_line(pairs))


def _describe_client(link: ClientLink) -> tuple[tuple[str, str], ...]:
    users = show_users(link.identities)
    return (("session", show(link.session)), ("user", users), ("ip", link.host))


def _cut_user(pair: tuple[str, str]) -> tuple[str, str]:
    key, value = pair
    if len(value) > USER_REPEATED_MAX:
        return (key, f"{value[:USER_REPEATED_MAX]}...")
    return pair


def show_users(identities: Identities) -> str:
    return ",".join(dict.fromkeys(_users(identities)))


def _users(identities: Identities) -> Iterator[str]:
    """The identities as text: an address alone, all others with their scheme, because a client can
    choose any name for `digest`.  The hash of a digest is left out."""
    for scheme, name in identities:
        if scheme == "digest":
            name = name.partition(":")[0]
        shown = name.replace("\\", "\\\\").replace(",", "\\,")
        if scheme == "ip":
            yield shown
        elif scheme != STAMP:
            yield f"{scheme}:{shown}"


def _describe(opcode: int, body: object, created_path: str | None) -> Iterator[tuple[str, str]]:
    path = created_path or getattr(body, "path", None)
    if path is not None:
        yield "znode", str(path)
    flags = getattr(body, "flags", None)
    if flags is not None:
        yield "znode_type", _show_mode(opcode, flags)
    if opcode == OpCode.SET_ACL:
        yield "acl", _show_acl(getattr(body, "acl", ()))


def _show_mode(opcode: int, flags: int) -> str:
    if opcode == OpCode.CREATE_CONTAINER:
        return CreateMode.CONTAINER.name.lower()
    try:
        return CreateMode(flags).name.lower()
    except ValueError:  # The request was refused because of these flags.
        return str(flags)


def _show_acl(acl: Sequence[ACL]) -> str:
    return ",".join(
        [f"{entry.scheme}:{_show_id(entry)}:{_show_perms(entry.perms)}" for entry in acl]
    )


def _show_id(entry: ACL) -> str:
    if entry.scheme == "digest":
        return entry.id.partition(":")[0]
    return entry.id


def _show_perms(perms: int) -> str:
    return "".join([letter for bit, letter in _PERMS.items() if perms & bit])
