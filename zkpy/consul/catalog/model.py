"""The catalog: services as the znodes describe them at this moment.

    catalog.read(tree, name, who)      the instances of a service that a client may see, and the
                                       index of that answer
    catalog.latest                     the index of an answer about all services
    catalog.note(tree, path)           a znode has changed

The index of an answer is the largest zxid of the znodes that it is made of: mzxid of instances and
records, and pzxid of their parents, which a deletion raises.  If a parent is missing, the nearest
znode above it counts, whose pzxid its deletion has raised.  So the index follows from the tree
alone: it is the same on every member and after a restart, it never goes back, and a change of
another service leaves it alone.

`Orders` and `orders` are one service, as in Consul.  Each spelling has znodes of its own, and an
answer has the instances of all.  When the empty znode of a spelling goes, the index may fall: the
answer stays the same, and its next change has a larger one.

There may be thousands of instances, so they are read in steps (`zkpy.consul.steps`), and the tree
may change in between.  An answer must not have the index of a change that it does not show: a
client that waits for the next index would never see that change.  So the index is found first.
"""

from bisect import insort
from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final
from urllib.parse import unquote

import attrs

from zkpy.base.hosts import is_loopback
from zkpy.consul.catalog import definitions, instances, registration_paths
from zkpy.consul.catalog.definitions import CRITICAL, PASSING, TTL, Check, Service
from zkpy.consul.catalog.instances import Instance
from zkpy.consul.steps import Steps, collect, finish, sort
from zkpy.formats.instances import DUBBO
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.acl import Identity, allowed
from zkpy.state.listing import Listing
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm

MAINTENANCE: Final = "_service_maintenance:"
MAINTENANCE_NAME: Final = "Service Maintenance Mode"
NO_REASON: Final = "Maintenance mode is enabled for this service, but no reason was provided."
EXPIRED: Final = "TTL expired"
SESSION: Final = "serfHealth"
"""Consul's check of a node by gossip; here: the session that registered the instance is alive."""
DATACENTER: Final = "dc1"
"""The name of a data centre that has none."""
_SERVICE, _CHECK = "service", "check"
_Scope = tuple[str, str]
"""What has an id, _SERVICE or _CHECK, and where the id is unique."""


@attrs.frozen
class Health:
    """A check as a client sees it."""

    id: str
    name: str
    status: str
    output: str = ""
    notes: str = ""
    kind: str = ""
    definition: Check | None = None
    is_nodes: bool = False
    """It belongs to the node, not to the service."""


@attrs.frozen
class Entry:
    """An instance as a client sees it."""

    service: Service
    checks: tuple[Health, ...]
    is_ours: bool
    """Registered over HTTP, and not by a client of ZooKeeper's protocol."""
    created: int
    modified: int
    server: str = ""
    """The name of the node, if the instance is a server of this ensemble."""
    machine: Service | None = None
    """The node, if `catalog/register` has described it."""
    datacenter: str = DATACENTER

    @property
    def node(self) -> str:
        """The name of its node.  Without agents, a machine's address is its name."""
        named = "" if self.service.has_agent else self.service.node
        return self.server or named or self.service.address

    @property
    def status(self) -> str:
        found = {check.status for check in self.checks}
        return next((each for each in (CRITICAL, "warning") if each in found), PASSING)

    @property
    def shown_status(self) -> str:
        """The status as Consul sums it up: maintenance is one of its own there."""
        is_maintained = any(check.id.startswith(MAINTENANCE) for check in self.checks)
        return "maintenance" if is_maintained else self.status


class Catalog:
    """Reads services from the tree."""

    def __init__(self, base: str, datacenter: str = DATACENTER) -> None:
        self.base = base
        self.datacenter = datacenter
        self.latest = 1
        """The largest index so far, from `note` and `load`.  It may be a little behind the tree."""
        self._read: dict[str, tuple[int, Any]] = {}
        """Path -> mzxid, and what the data say: parsing takes longer than all the rest."""
        self._shown: dict[str, tuple[object, list[tuple[str, str, Entry]]]] = {}
        """Service -> its entries, and what they were made from."""
        self._entries: dict[str, Entry] = {}
        """Path -> the last entry that was made from it.  While that is right, it is used again: to
        free all entries of a service at each change takes long."""
        self._forms: dict[str, str] = {}
        """Service -> what `form_of` has found: each heartbeat asks for it."""
        self._machines_at = 0
        """Grows with each change of a machine, whose description is a part of entries."""
        self._places: dict[_Scope, dict[str, tuple[str, str]]] = {}
        """Id of a service or check that was registered over HTTP -> the service's name and key."""
        self._spellings: dict[str, dict[str, None]] = {}
        """Name of a service in lower case -> the names that its znodes have."""

    # --- changes

    def note(self, tree: DataTree, path: str) -> str:
        """A znode below `base` or RECORDS was created, changed or deleted.  Returns the service
        whose answers that may change."""
        known = self._read.pop(path, None)
        self._entries.pop(path, None)
        self._advance(tree, path)
        self._spell(tree, path)
        if not path.startswith(registration_paths.RECORDS + "/"):
            name = path.removeprefix(self.base + "/").rpartition("/")[0]
            self._shown.pop(name, None)
            if self._forms.get(name) or _names_dubbo(tree, path):
                self._forms.pop(name, None)
            return name
        name = registration_paths.service_of(path)
        self._shown.pop(name, None)
        self._machines_at += not name
        if not registration_paths.is_record(path):
            return name
        if known is not None and known[1] is not None:
            self._forget(known[1])
        service = self.record(tree, path)
        if service is not None:
            for scope, id in _keys_of(service):
                self._places.setdefault(scope, {})[id] = service.name, service.key
        return name

    def _advance(self, tree: DataTree, path: str) -> None:
        """Have `latest` include a znode's last change, or its deletion."""
        znode = tree.nodes.get(path)
        changed = 0 if znode is None else zn.mzxid(znode)
        self.latest = max(self.latest, changed, find_pzxid(tree, path))

    def _spell(self, tree: DataTree, path: str) -> None:
        """Note the name of a service whose znode has appeared, or is gone.  It has no data, unlike
        those of instances."""
        is_record = path.startswith(registration_paths.RECORDS + "/")
        if is_record and path.count("/") != registration_paths.RECORDS.count("/") + 1:
            return
        name = (
            registration_paths.service_of(path) if is_record else path.removeprefix(self.base + "/")
        )
        known = self._spellings.get(name.lower(), {})
        if any(self._holds_instances(tree, each) for each in self._parents_of(name)):
            self._spellings[name.lower()] = known | {name: None}
        elif name in known:
            del known[name]
            if not known:
                del self._spellings[name.lower()]

    def _parents_of(self, name: str) -> tuple[str, str]:
        """The znodes above the instances of a service, and above its registrations."""
        return f"{self.base}/{name}", registration_paths.records_path(name)

    def _holds_instances(self, tree: DataTree, path: str) -> bool:
        return path in tree.nodes and (path in tree.children or not tree.data_of(path))

    def load(self, tree: DataTree) -> Steps[None]:
        """Note all that there is, and what has gone without a `note`."""
        for path in [*self._read]:
            if path not in tree.nodes:
                self.note(tree, path)
            yield
        for top in (self.base, registration_paths.RECORDS):
            self._advance(tree, top)
        for path in tree.walk(self.base):
            self._advance(tree, path)
            self._spell(tree, path)
            yield
        for path in tree.walk(registration_paths.RECORDS):
            self.note(tree, path)
            yield

    def _forget(self, service: Service) -> None:
        place = service.name, service.key
        for scope, id in _keys_of(service):
            places = self._places.get(scope, {})
            if places.get(id) == place:
                del places[id]
                if not places:
                    del self._places[scope]

    # --- registrations over HTTP

    def find_at(self, tree: DataTree, node: str) -> list[Service]:
        """A machine that `catalog/register` has described, and all services there."""
        places_there = {
            place: None
            for where in (f"node {node}", f"address {node}")
            for place in self._places.get((_SERVICE, where), {}).values()
        }
        found = [self.record(tree, registration_paths.record_path(*each)) for each in places_there]
        return [each for each in found if each is not None]

    def find_service(self, tree: DataTree, machines: Sequence[str], id: str) -> Service | None:
        """The service that a program means by the id; `machines` are the names of its machine."""
        return self._find(tree, _SERVICE, machines, id)

    def find_check(self, tree: DataTree, machines: Sequence[str], id: str) -> Service | None:
        """The service that has the check which a program means."""
        return self._find(tree, _CHECK, machines, id)

    def _find(self, tree: DataTree, kind: str, machines: Sequence[str], id: str) -> Service | None:
        """A machine may have several addresses: it registers from one, and names another as that of
        the service.  What a release without owners has stored belongs to all."""
        owners = [f"owner {each}" for each in machines]
        addresses = [f"address {each}" for each in machines if not is_loopback(each)]  # all have it
        for where in (*owners, *addresses, _ANYWHERE):
            place = self._places.get((kind, where), {}).get(id)
            if place is not None:
                return self.record(tree, registration_paths.record_path(*place))
        return None

    def record(self, tree: DataTree, path: str) -> Service | None:
        """The registration at this path."""
        found: Service | None = self._parse(
            tree, path, lambda data, _: definitions.decode(data, path)
        )
        return found

    def _parse(self, tree: DataTree, path: str, parse: Callable[[bytes | None, str], Any]) -> Any:
        znode = tree.nodes.get(path)
        if znode is None:
            return None
        known = self._read.get(path)
        if known is None or known[0] != zn.mzxid(znode):
            parsed = parse(tree.data_of(path), paths.name(path))
            known = self._read[path] = zn.mzxid(znode), parsed
        return known[1]

    # --- answers

    def names(self, tree: DataTree) -> Steps[list[str]]:
        """All znodes that may be services, each in one spelling.  A service may lie below another
        one: `shop/orders`."""
        found: dict[str, None] = {}
        for each in [*tree.children_of(registration_paths.RECORDS)]:
            if (
                f"{registration_paths.RECORDS}/{each}" in tree.children
                and each != registration_paths.NODES
            ):
                found[unquote(each)] = None
            yield
        prefix = self.base + "/"
        below = tree.children_of(self.base)  # a Listing may change during an iteration
        top = below if isinstance(below, Listing) else [*below]
        pending = yield from collect(prefix + each for each in top)
        while pending:
            path = pending.pop()
            if path in tree.children:
                found[path.removeprefix(prefix)] = None
                pending += yield from collect(f"{path}/{each}" for each in [*tree.children[path]])
            yield
        spellings = {}
        for each in (yield from sort([*found])):
            spellings[each.lower()] = each
            yield
        found.clear()  # to free all of it at the end takes long
        yield
        names = [*spellings.values()]
        yield
        spellings.clear()
        return (yield from sort(names))

    def is_suffix(self, name: str) -> bool:
        """Whether the name of a service ends with a dot and this."""
        return any(each.endswith(f".{name}") for each in self._spellings)

    def read(
        self, tree: DataTree, name: str, who: tuple[Identity, ...] = ()
    ) -> Steps[tuple[int, list[Entry]]]:
        """The index of an answer about a service, and the instances that a client with these
        identities may read, ordered by id."""
        names = [*self._spellings.get(name.lower(), ())] or [name]
        if len(names) == 1:
            return (yield from self._read_one(tree, names[0], who))
        index, found = 0, []
        for each in sorted(names):
            latest, entries = yield from self._read_one(tree, each, who)
            index = max(index, latest)
            found += entries
        return index, found

    def _read_one(
        self, tree: DataTree, name: str, who: tuple[Identity, ...]
    ) -> Steps[tuple[int, list[Entry]]]:
        """The same for one spelling of the name."""
        index = yield from self._find_index(tree, name)
        state = index, self._machines_at
        known = self._shown.get(name)
        if known is None or known[0] != state:
            found: list[tuple[str, str, Entry]] = []
            for each in self._find_entries(tree, name):
                if each is not None:
                    insort(found, each, key=itemgetter(0))
                yield
            known = state, found
            if found:
                self._shown[name] = known
        shown = {}
        for node, path, entry in known[1]:
            if path in tree.nodes and may_read(tree, path, who):  # a deleted znode has no ACL
                shown[node] = entry
            yield
        return index, [*shown.values()]

    def _reuse(self, path: str, entry: Entry) -> Entry:
        """Equal machines may have their metadata in another order."""
        last = self._entries.get(path)
        if last is None or last != entry or last.machine is not entry.machine:
            self._entries[path] = last = entry
        return last

    def entries(self, tree: DataTree, name: str, who: tuple[Identity, ...] = ()) -> list[Entry]:
        """The instances alone, at once."""
        return finish(self.read(tree, name, who))[1]

    def _find_entries(self, tree: DataTree, name: str) -> Iterator[tuple[str, str, Entry] | None]:
        """The name of each instance's znode, where it is described, and the instance; None only
        ends a step.  What was registered over HTTP comes last, and counts."""
        for node in [*tree.children_of(f"{self.base}/{name}")]:
            path = f"{self.base}/{name}/{node}"
            entry = yield from self._read_instance(tree, name, path)
            yield None if entry is None else (node, path, entry)
        above = registration_paths.records_path(name)
        for each in [*tree.children_of(above)]:
            path = f"{above}/{each}"
            service = self.record(tree, path) if registration_paths.is_record(path) else None
            if service is None:
                continue
            node = registration_paths.node_of(service.key)
            entry = self._entry(tree, service, path)
            # A client of ZooKeeper's protocol may have deleted the instance: it is deregistered.
            if f"{self.base}/{name}/{node}" in tree.nodes or entry.status == CRITICAL:
                yield node, path, self._reuse(path, entry)

    def _read_instance(self, tree: DataTree, name: str, path: str) -> Steps[Entry | None]:
        """The instance in a znode below `base`.  It is read once after each change."""
        znode = tree.nodes.get(path)
        if znode is None:
            return None
        zxid, last = zn.mzxid(znode), self._entries.get(path)
        if last is not None and last.modified == zxid:
            return last
        read_at, found = self._read.get(path, (None, None))
        if read_at != zxid:
            found = yield from instances.decode_in_steps(tree.data_of(path), paths.name(path))
        entry = None
        if found is not None:
            entry = yield from _of_zookeeper(name, found, znode, self.datacenter)
        if path in tree.nodes:  # otherwise no `note` would remove them
            self._read[path] = zxid, found
            if entry is not None:
                self._entries[path] = entry
        return entry

    def machines(self, tree: DataTree, who: tuple[Identity, ...] = ()) -> Steps[list[Entry]]:
        """The machines that `catalog/register` has described."""
        above = registration_paths.records_path("")
        found = []
        for path in [f"{above}/{each}" for each in tree.children_of(above)]:
            service = self.record(tree, path)
            if service is not None and may_read(tree, path, who):
                found.append(self._entry(tree, service, path))
            yield
        return found

    def _entry(self, tree: DataTree, service: Service, path: str) -> Entry:
        znode = tree.nodes[path]
        machine = None
        if not service.has_agent:
            machine = self.record(tree, registration_paths.record_path("", f"{service.node}/"))
        return Entry(
            service,
            health_of(tree, service),
            True,
            zn.czxid(znode),
            zn.mzxid(znode),
            machine=machine,
            datacenter=self.datacenter,
        )

    def form_of(self, tree: DataTree, name: str) -> str:
        """The class of the payloads in a service: Dubbo's, if an instance has it."""
        if name not in self._forms:
            above = f"{self.base}/{name}"
            nodes = tree.children_of(above)
            is_dubbos = any(self._is_dubbos(tree, f"{above}/{node}") for node in nodes)
            self._forms[name] = DUBBO if is_dubbos else ""
        return self._forms[name]

    def _is_dubbos(self, tree: DataTree, path: str) -> bool:
        """Others are not parsed before a client asks for them, which is answered in steps."""
        found = self._parse(tree, path, instances.decode) if _names_dubbo(tree, path) else None
        return found is not None and found.form == DUBBO

    def _find_index(self, tree: DataTree, name: str) -> Steps[int]:
        """The index of an answer about one service.

        Parents come last.  If a child is deleted before its turn, its parent says so: else the
        index could go back."""
        found = 1
        for above in self._parents_of(name):
            for each in [*tree.children_of(above)]:
                znode = tree.nodes.get(f"{above}/{each}")
                found = found if znode is None else max(found, zn.mzxid(znode))
                yield
            found = max(found, find_pzxid(tree, above))
        return found


_ANYWHERE: Final = ""


def _keys_of(service: Service) -> list[tuple[_Scope, str]]:
    """How requests may name a registration and its checks."""
    if not service.has_agent:
        wheres = [f"node {service.node}"]
    else:
        owner = f"owner {service.owner}" if service.owner else _ANYWHERE
        wheres = [owner, f"address {service.address}"]
    ids = [(_SERVICE, service.id), *((_CHECK, check.id) for check in service.checks)]
    return [((kind, where), id) for kind, id in ids for where in wheres]


def _names_dubbo(tree: DataTree, path: str) -> bool:
    """Whether a znode may be an instance of Dubbo's; much quicker than to parse it."""
    return path in tree.nodes and DUBBO.encode() in (tree.data_of(path) or b"")


def find_pzxid(tree: DataTree, path: str) -> int:
    """The pzxid of a znode, or of the nearest one above it."""
    while (znode := tree.nodes.get(path)) is None:
        path = paths.parent(path)
    return zn.pzxid(znode)


def may_read(tree: DataTree, path: str, identities: tuple[Identity, ...]) -> bool:
    """Whether a client could list the znode and read it."""
    acls = tree.acls.get(paths.parent(path)), tree.acls.get(path)
    return all(acl is None or allowed(acl, Perm.READ, identities) for acl in acls)


# --- health


def health_of(tree: DataTree, service: Service) -> tuple[Health, ...]:
    """The checks of a service that was registered over HTTP."""
    shown = [_session_check("it was registered over HTTP: its own checks tell more")]
    for check in service.checks:
        status, output = check.status, check.output
        if is_expired(tree, service, check):
            before = f" (last output before timeout follows): {output}" if output else ""
            status, output = CRITICAL, EXPIRED + before
        shown.append(Health(check.id, check.name, status, output, check.notes, check.kind, check))
    if service.maintenance is not None:
        shown.append(_maintenance(service.id, service.maintenance or NO_REASON))
    return tuple(shown)


def is_expired(tree: DataTree, service: Service, check: Check) -> bool:
    """Whether a check was not heard from in time since it last was not critical."""
    if check.kind != TTL or check.status == CRITICAL:
        return False
    return registration_paths.lease_path(service.name, service.key, check.id) not in tree.nodes


def _session_check(output: str) -> Health:
    return Health(SESSION, "Serf Health Status", PASSING, output, is_nodes=True)


def _maintenance(id: str, reason: str) -> Health:
    return Health(MAINTENANCE + id, MAINTENANCE_NAME, CRITICAL, "", reason, "maintenance")


def _of_zookeeper(name: str, found: Instance, znode: bytes, datacenter: str) -> Steps[Entry]:
    """An instance that a client of ZooKeeper's protocol registered."""
    weight = found.metadata.get("weight", "")
    passing = int(weight) if weight.isascii() and weight.isdigit() and len(weight) < 10 else 1
    service = Service(
        name,
        found.id,
        found.address,
        found.port,
        (yield from found.find_tags()),
        found.meta,
        weights={"Passing": passing, "Warning": 1},
    )
    checks = [_session_check("the session that registered it is alive")]
    if not found.is_in_service:
        checks.append(_maintenance(found.id, "its znode says that it is out of service"))
    return Entry(
        service, tuple(checks), False, zn.czxid(znode), zn.mzxid(znode), datacenter=datacenter
    )
