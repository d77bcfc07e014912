"""Plans the writes that bring the tree in line with a registration.

In: the tree, a service as it was and as it is to be.  Out: a `Plan`, which is one multi, and the
session in which it has to run.

A check with a TTL has a session whose timeout is the TTL.  No connection keeps that session; each
heartbeat resumes it for a moment, at any member.  The leader counts its time as for every session,
so a new leader gives it the full timeout again.  The session owns the check's lease.  It also owns
the instance's znode, which so disappears for ZooKeeper's clients as soon as the check expires, even
if no member has time to act.

A service with several such checks has one session for each.  The instance's znode belongs to one of
them; if another one expires first, the keeper (`zkpy.server.consul.check_runner`) removes the
znode.
"""

from collections.abc import Sequence
from typing import Final, TypeAlias

import attrs

from zkpy.consul.catalog import definitions, instances
from zkpy.consul.catalog.definitions import CRITICAL, TTL, Check, Service
from zkpy.consul.catalog.model import Catalog
from zkpy.state import paths, registration_paths
from zkpy.state import znode as zn
from zkpy.state.acl import Identity, allowed
from zkpy.state.tree import DataTree
from zkpy.wire.codes import CreateMode, OpCode, Perm
from zkpy.wire.records import ACL, CreateRequest, DeleteRequest, SetDataRequest

Operation: TypeAlias = CreateRequest | DeleteRequest | SetDataRequest
OPEN: Final = [ACL(31, "world", "anyone")]
OWN: Final = [ACL(31, "auth", ""), ACL(1, "world", "anyone")]
"""What a user registers, the others can read."""


@attrs.frozen
class Plan:
    operations: tuple[tuple[OpCode, Operation], ...] = ()
    session: int = 0
    """Run the operations in this session; 0: in a new one."""
    timeout_ms: int = 0
    """The timeout of a new session that goes on afterwards; 0: the session ends with the multi."""
    closes: tuple[int, ...] = ()
    """Further sessions to close afterwards: they own nothing then, and a TTL may be weeks."""


def may_change(tree: DataTree, service: Service, who: Sequence[Identity]) -> bool:
    """Whether a client may change a registration: it needs the right to write its znode."""
    acl = tree.acls.get(registration_paths.record_path(service.name, service.key))
    return acl is None or allowed(acl, Perm.WRITE, who)


class Planner:
    """Plans one change of one service."""

    def __init__(
        self, tree: DataTree, catalog: Catalog, service: Service, *, has_user: bool
    ) -> None:
        """`has_user`: the client acts as a digest user, which the new znodes belong to."""
        self._tree = tree
        self._catalog = catalog
        self._name, self._id = service.name, service.key
        self._record = registration_paths.record_path(self._name, self._id)
        self._instance = registration_paths.instance_path(catalog.base, self._name, self._id)
        if self._record in tree.nodes:  # the keeper may create its znodes again
            self._acl = list(tree.acl_of(self._record))
        else:
            self._acl = OWN if has_user else OPEN
        self._operations: list[tuple[OpCode, Operation]] = []
        self._ended: list[int] = []
        """Sessions of the leases that are deleted."""

    def remove(self, service: Service) -> Plan:
        """Deregister the service, and close the sessions of its checks."""
        for check in service.checks:
            self._end(check)
        self._delete(self._record)
        self._hide()
        return self._plan()

    def change(self, before: Service | None, after: Service, heard: str = "") -> Plan:
        """Store `after`.  `heard` is the id of a check with a TTL that was heard from just now."""
        is_same = after is before
        if not is_same:
            self._store(definitions.encode(after))
        ended = []
        """Checks whose session does not fit any more."""
        checks = {check.id: check for check in reversed(after.checks)}
        for check in before.checks if before is not None else ():
            now = checks.get(check.id)
            if now is None or now.status == CRITICAL or now.ttl_ms != check.ttl_ms:
                self._end(check)
                ended.append(check.id)
        if not heard:  # a client that changes a TTL is alive
            heard = next((id for id in ended if self._is_expiring(after.check(id))), "")
        owners = {
            check.id: owner
            for check in after.checks
            if check.kind == TTL
            and check.id not in ended
            and (owner := self._owner(self._lease(check)))
        }
        beating = after.check(heard)
        if beating is not None and beating.status == CRITICAL:
            beating = None
        begins = beating is not None and beating.id not in owners
        if beating is not None and begins:
            self._create(self._lease(beating), b"", CreateMode.EPHEMERAL)
        alive = [check for check in after.checks if self._is_well(check, owners, heard)]
        is_wanted = len(alive) == len(after.checks) and after.maintenance is None
        if is_wanted and self._catalog.is_node_critical(self._tree, after):
            is_wanted = False
        needs_session = self._show(after, owners, is_wanted=is_wanted, is_same=is_same)
        if beating is not None and begins:
            return self._plan(0, beating.ttl_ms)
        if beating is not None:
            return self._plan(owners[heard], beating.ttl_ms)
        if needs_session:
            kept = min((each for each in after.checks if each.id in owners), key=lambda c: c.ttl_ms)
            return self._plan(owners[kept.id], kept.ttl_ms)
        return self._plan()

    def _plan(self, session: int = 0, timeout_ms: int = 0) -> Plan:
        return Plan(tuple(self._operations), session, timeout_ms, tuple(self._ended))

    def _is_expiring(self, check: Check | None) -> bool:
        """Whether the check has a TTL, and was heard from within the one before."""
        if check is None or check.kind != TTL or check.status == CRITICAL:
            return False
        return self._lease(check) in self._tree.nodes

    def _is_well(self, check: Check, owners: dict[str, int], heard: str) -> bool:
        is_heard = check.kind != TTL or check.id in owners or check.id == heard
        return check.status != CRITICAL and is_heard

    # --- znodes

    def _store(self, data: bytes) -> None:
        znode = self._tree.nodes.get(self._record)
        if znode is None:
            self._make_parents(self._record)
            self._create(self._record, data, CreateMode.PERSISTENT)
        elif zn.data_of(znode) != data:
            self._set(self._record, data, znode)

    def _show(
        self, service: Service, owners: dict[str, int], *, is_wanted: bool, is_same: bool
    ) -> bool:
        """Create, change or delete the instance's znode; returns whether that needs the session of
        one of the checks.  `is_same` says that the record has not changed, as after most
        heartbeats."""
        if not service.name:  # a machine
            return False
        znode = self._tree.nodes.get(self._instance)
        is_mortal = any(check.kind == TTL for check in service.checks)
        if not is_wanted:
            self._hide()
            return False
        if znode is not None:
            owner = zn.ephemeral_owner(znode)
            if owner in owners.values() if is_mortal else not owner:
                is_current = is_same and not self._catalog.form_of(self._name)
                if not is_current and (data := self._encode(service)) != zn.data_of(znode):
                    self._set(self._instance, data, znode)
                return False
            self._delete(self._instance)
        else:
            self._make_parents(self._instance)
        mode = CreateMode.EPHEMERAL if is_mortal else CreateMode.PERSISTENT
        self._create(self._instance, self._encode(service), mode)
        return is_mortal

    def _encode(self, service: Service) -> bytes:
        """The data of the instance's znode."""
        return instances.encode(
            service.name,
            registration_paths.node_of(service.key),
            service.address,
            service.port,
            service.meta,
            service.tags,
            self._catalog.form_of(service.name),
            service.registered_ms,
        )

    def _hide(self) -> None:
        """Delete the instance's znode, and note that this is on purpose.

        Without the note, clients of `recipes.registry` take it for a failure if most instances of a
        service go within a few seconds, and go on to call them."""
        znode = self._tree.nodes.get(self._instance)
        if znode is None:
            return
        self._delete(self._instance)
        path = registration_paths.departures_path(self._catalog.base, self._name)
        above = next(each for each in paths.lineage(path) if each in self._tree.nodes)
        if above in self._tree.acls:  # it is not worth a refusal
            return
        known = self._tree.nodes.get(path)
        before = None if known is None else zn.data_of(known)
        data = instances.add_departure(before, zn.czxid(znode))
        if known is None:
            self._make_parents(path, is_lasting=True)
            request = CreateRequest(path, data, OPEN, CreateMode.PERSISTENT)
            self._operations.append((OpCode.CREATE, request))
        else:
            # Of two notes at once, one may be lost: better than to try again and again.
            self._operations.append((OpCode.SET_DATA, SetDataRequest(path, data, -1)))

    def _lease(self, check: Check) -> str:
        return registration_paths.lease_path(self._name, self._id, check.id)

    def _end(self, check: Check) -> None:
        """Delete the check's lease, if there is one."""
        owner = self._owner(self._lease(check))
        if owner:
            self._ended.append(owner)
            self._delete(self._lease(check))

    def _owner(self, path: str) -> int:
        """The session that owns an ephemeral; 0 if it is not there."""
        znode = self._tree.nodes.get(path)
        return 0 if znode is None else zn.ephemeral_owner(znode)

    def _make_parents(self, path: str, *, is_lasting: bool = False) -> None:
        """Create missing parents.  The last one goes with its last child, as Curator's does.

        They have the ACL of the znode above them: if that keeps others from registering services,
        so do these."""
        missing = [each for each in paths.lineage(path) if each not in self._tree.nodes][1:]
        above = next(each for each in paths.lineage(path) if each in self._tree.nodes)
        acl = list(self._tree.acl_of(above))
        planned = [body.path for _, body in self._operations if isinstance(body, CreateRequest)]
        for each in reversed(missing):
            if each not in planned:
                is_last = each == paths.parent(path) and not is_lasting
                mode = CreateMode.CONTAINER if is_last else CreateMode.PERSISTENT
                opcode = OpCode.CREATE_CONTAINER if is_last else OpCode.CREATE
                self._operations.append((opcode, CreateRequest(each, b"", acl, mode)))

    def _create(self, path: str, data: bytes, mode: CreateMode) -> None:
        self._operations.append((OpCode.CREATE, CreateRequest(path, data, self._acl, mode)))

    def _set(self, path: str, data: bytes, znode: bytes) -> None:
        request = SetDataRequest(path, data, zn.version(znode))
        self._operations.append((OpCode.SET_DATA, request))

    def _delete(self, path: str) -> None:
        if path in self._tree.nodes:
            self._operations.append((OpCode.DELETE, DeleteRequest(path, -1)))
