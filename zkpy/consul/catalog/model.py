"""The catalog: all instances and nodes that the znodes describe, by service, node and health.

    catalog.note(tree, path)        a znode has changed
    catalog.instances(name)         the instances of a service
    catalog.index_of(tree, name)    the index of an answer about that service
    catalog.index                   the index of any other answer

`note` updates the one instance that a znode belongs to, so an answer costs as much as it shows.
Setting an ACL causes no event, so rights are not kept here: `View` looks them up for each answer.

The index of an answer is the largest zxid of the znodes that it is made of: mzxid of instances and
records, and pzxid of their parents, which a deletion raises.  If a parent is missing, the nearest
znode above it counts, whose pzxid its deletion has raised.  So the index follows from the tree
alone: it is the same on every member and after a restart, and a change of another service leaves it
alone.  Only for a service on a node that has a check with a TTL, a member that has loaded the tree
later may have a larger index.

An answer must not have the index of a change that it does not show, or a client that waits for the
next index would never see that change.  Events reach `note` a moment after the tree has changed, so
no index exceeds `noted_zxid`.

`Orders` and `orders` are one service, as in Consul.  Each spelling has znodes of its own, and an
answer has the instances of all.  When the empty znode of a spelling goes, the index may fall: the
answer stays the same, and its next change has a larger index.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, TypeVar
from urllib.parse import unquote

import attrs

from zkpy.base.hosts import is_loopback
from zkpy.base.steps import Steps, finish
from zkpy.consul.catalog import definitions, footprint, instances
from zkpy.consul.catalog.definitions import CRITICAL, PASSING, TTL, Service
from zkpy.consul.catalog.entries import ALIVE, Entry, Health, Node, health_of, service_of, worst
from zkpy.consul.ensemble import DATACENTER
from zkpy.formats.instances import DUBBO
from zkpy.state import paths, registration_paths
from zkpy.state import znode as zn
from zkpy.state.acl import are_equal
from zkpy.state.registration_paths import RECORDS, record_path
from zkpy.state.tree import DataTree

_K = TypeVar("_K")
_V = TypeVar("_V")
_SERVICE, _CHECK = "service", "check"
_Scope = tuple[str, str]
"""What has an id, _SERVICE or _CHECK, and where the id is unique."""
_OWNERLESS: Final = ""
"""The scope of what a release without owners has stored."""
_INSTANCE_BYTES: Final = 1024


@attrs.define(eq=False)
class _Group:
    """A service in all spellings of its name."""

    spellings: dict[str, None] = attrs.field(factory=dict)
    entries: dict[str, Entry] = attrs.field(factory=dict)
    """The instances, by the path of their znodes."""
    ordered: list[Entry] | None = None
    changed: int = 1
    """The largest mzxid of its znodes and of its instances' nodes."""
    dubbos: dict[str, None] = attrs.field(factory=dict)
    """The paths of instances in Dubbo's form."""


class Catalog:
    def __init__(self, base: str, datacenter: str = DATACENTER, json_bytes: int = 2**60) -> None:
        """`json_bytes` limits the JSON that it keeps for later answers."""
        self.base = base
        self.datacenter = datacenter
        self.noted_zxid = 2**63
        """All changes up to this zxid were noted.  The source of the events keeps it current."""
        self.latest = 1
        """The largest zxid of a noted znode."""
        self.notes = 0
        """Grows with each change that is noted."""
        self.statuses = Counter[str]()
        """The number of checks in each status."""
        self.machines: dict[str, Node] = {}
        """The nodes that have a record of their own, by name."""
        self.at_node: dict[str, dict[str, Entry]] = {}
        """The instances of each node, by the path of their znodes."""
        self.failing: dict[str, Entry] = {}
        """The instances with a check of their own that does not pass."""
        self.failing_machines: dict[str, Node] = {}
        self._groups: dict[str, _Group] = {}
        """The services, by their names in lower case."""
        self._node_spellings: dict[str, dict[str, None]] = {}
        self._suffixes = Counter[str]()
        """The last labels of the names that have dots."""
        self._records: dict[str, tuple[int, Service | None]] = {}
        """The mzxid and the content of each record.  Parsing takes longer than all the rest."""
        self._noted: dict[str, Service] = {}
        """The records as `note` has last seen them."""
        self._record_of: dict[str, str] = {}
        """The path of an instance -> the path of its record."""
        self._places: dict[_Scope, dict[str, str]] = {}
        """The id of a service or check -> the path of its record."""
        self._holders: dict[tuple[str, str], dict[str, None]] = {}
        """The kind and the id of an agent's service or check -> its records on all machines."""
        self.kept_json = footprint.KeptJson(json_bytes, self._all_entries)
        self._sizes: dict[str, int] = {}
        """The memory that the catalog takes for each znode."""
        self._sum_of_sizes = 0

    @property
    def size(self) -> int:
        """An estimate of its memory, which counts as stored data."""
        size = self._sum_of_sizes + len(self._groups) * footprint.GROUP_BYTES
        return size + len(self._suffixes) * footprint.SUFFIX_BYTES

    def _all_entries(self) -> Iterator[Entry]:
        return (entry for group in self._groups.values() for entry in group.entries.values())

    # --- changes

    def load(self, tree: DataTree) -> Steps[None]:
        """Note all that there is, and what has gone without a `note`."""
        known = [*{**self._records, **self._noted, **self._sizes}]
        for name, group in self._groups.items():
            known += [*group.entries, *group.dubbos]
            known += [path for each in group.spellings or [name] for path in self._parents_of(each)]
        for path in known:
            if path not in tree.nodes:
                yield from self.note_in_steps(tree, path)
                yield
        for top in (RECORDS, self.base):
            self._advance(tree, top)
            for path in tree.walk(top):
                yield from self.note_in_steps(tree, path)
                yield

    def note(self, tree: DataTree, path: str) -> list[str]:
        """A znode at or below `base` or RECORDS was created, changed or deleted.  Returns the names
        of the services whose answers may have changed, in lower case."""
        return finish(self.note_in_steps(tree, path))

    def note_in_steps(self, tree: DataTree, path: str) -> Steps[list[str]]:
        """As `note`.  It pauses only for a node, whose change concerns all of its instances."""
        self.notes += 1
        names = yield from self._follow(tree, path)
        self._sum_of_sizes -= self._sizes.pop(path, 0)
        if path in tree.nodes:
            self._sizes[path] = size = self._measure(path)
            self._sum_of_sizes += size
        return names

    def work_of(self, tree: DataTree, path: str) -> int:
        """About how many ordinary instances take as long to note as this znode."""
        work = 1 + (len(path) + len(tree.nodes.get(path) or b"")) // _INSTANCE_BYTES
        if registration_paths.is_of_service(path) and not registration_paths.service_of(path):
            work += len(self.at_node.get(_machine_at(registration_paths.record_of(path)), ()))
        return work

    def _measure(self, path: str) -> int:
        size = footprint.PATH_BYTES + 2 * len(path)
        if path in self._noted:
            return size + footprint.size_of_record(self._noted[path])
        group = self._groups.get(path.removeprefix(self.base + "/").rpartition("/")[0].lower())
        entry = None if group is None else group.entries.get(path)
        if entry is None or entry.is_ours:
            return size
        return size + footprint.size_of_instance(entry.service)

    def _follow(self, tree: DataTree, path: str) -> Steps[list[str]]:
        zxid = self._advance(tree, path)
        if path.startswith(RECORDS + "/"):
            name = registration_paths.service_of(path)
            if registration_paths.is_of_service(path):
                record = registration_paths.record_of(path)
                if not name:
                    return (yield from self._note_machine(tree, record, zxid))
                self._note_record(tree, record)
                self._place(tree, name, self._instance_of(name, record))
        elif path.startswith(self.base + "/"):
            below = path.removeprefix(self.base + "/")
            self._spell(tree, below)
            name = below.rpartition("/")[0]
            if name:
                self._place(tree, name, path)
                self._note_form(tree, name, path)
        else:
            return []
        group = self._spell(tree, name) if name else None
        if group is not None and not path.endswith(registration_paths.records_path(name)):
            group.changed = max(group.changed, _mzxid(tree, path))
        return [name.lower()]

    def _advance(self, tree: DataTree, path: str) -> int:
        """Have `latest` include a znode's last change or its deletion, and return that zxid."""
        zxid = _mzxid(tree, path) or find_pzxid(tree, path)
        self.latest = max(self.latest, zxid, find_pzxid(tree, path))
        return zxid

    def _group(self, name: str) -> _Group:
        group = self._groups.get(name.lower())
        if group is None:
            group = self._groups[name.lower()] = _Group()
            self._suffixes.update(_suffixes_of(name))
        return group

    def _spell(self, tree: DataTree, name: str) -> _Group | None:
        """Note whether a service has znodes in this spelling, and forget a service without any."""
        if any(_holds_instances(tree, each) for each in self._parents_of(name)):
            self._group(name).spellings[name] = None
        elif (group := self._groups.get(name.lower())) is not None:
            group.spellings.pop(name, None)
            if not group.spellings and not group.entries:
                del self._groups[name.lower()]
                for suffix in _suffixes_of(name):
                    _count_down(self._suffixes, suffix)
        return self._groups.get(name.lower())

    def _parents_of(self, name: str) -> tuple[str, str]:
        """The znodes above the instances of a service, and above its records."""
        return f"{self.base}/{name}", registration_paths.records_path(name)

    def _instance_of(self, name: str, record: str) -> str:
        return registration_paths.instance_path(self.base, name, unquote(paths.name(record)))

    def _note_form(self, tree: DataTree, name: str, path: str) -> None:
        data = tree.data_of(path) if path in tree.nodes else None
        found = instances.decode(data, "") if data and DUBBO.encode() in data else None
        if found is not None and found.form == DUBBO:
            self._group(name).dubbos[path] = None
        else:
            self._group(name).dubbos.pop(path, None)

    def _note_record(self, tree: DataTree, path: str) -> None:
        before, after = self._noted.pop(path, None), self.record(tree, path)
        if after is not None:
            self._noted[path] = after
        if before is after:
            return
        if before is not None:
            self._record_of.pop(self._instance_of(before.name, path), None)
            for scope, id in _keys_of(before):
                if self._places.get(scope, {}).get(id) == path:
                    _discard(self._places, scope, id)
                _discard(self._holders, (scope[0], id), path)
        if after is not None:
            self._record_of[self._instance_of(after.name, path)] = path
            for scope, id in _keys_of(after):
                self._places.setdefault(scope, {})[id] = path
                if after.has_agent and after.name:
                    self._holders.setdefault((scope[0], id), {})[path] = None

    def _note_machine(self, tree: DataTree, path: str, zxid: int) -> Steps[list[str]]:
        """The entries of a node show its description and its checks, so they change with it."""
        self._note_record(tree, path)
        name = _machine_at(path)
        before, after = self.machines.pop(name, None), self.machine(tree, name)
        self.failing_machines.pop(name, None)
        _discard(self._node_spellings, name.lower(), name)
        if before is not None:
            self.statuses.subtract(each.status for each in before.checks if each is not ALIVE)
        if after is not None:
            self.machines[name] = after
            self._node_spellings.setdefault(name.lower(), {})[name] = None
            self.statuses.update(each.status for each in after.checks if each is not ALIVE)
            if worst(after.checks) != PASSING:
                self.failing_machines[name] = after
        if before == after:
            return []
        changed = {}
        for instance, entry in [*self.at_node.get(name, {}).items()]:
            if instance in self.at_node.get(name, ()):
                self._place(tree, entry.service.name, instance)
                group = changed[entry.service.name.lower()] = self._group(entry.service.name)
                group.changed = max(group.changed, zxid)
                self.notes += 1
            yield
        return [*changed]

    def _place(self, tree: DataTree, name: str, path: str) -> None:
        """Bring the entry of the instance at this path in line with the tree."""
        group = self._group(name)
        before = group.entries.get(path)
        after = self._read_registered(tree, path) or self._read_foreign(tree, name, path, before)
        if before == after:
            return
        group.ordered = None
        if before is not None:
            del group.entries[path]
            _discard(self.at_node, before.node.name, path)
            self.failing.pop(path, None)
            self.statuses.subtract(check.status for check in before.checks)
        if after is not None:
            group.entries[path] = self.at_node.setdefault(after.node.name, {})[path] = after
            self.statuses.update(check.status for check in after.checks)
            if worst(after.checks) != PASSING:
                self.failing[path] = after
            if after.node.record is not None:
                group.changed = max(group.changed, _last_change_of(tree, after.node))

    def _read_registered(self, tree: DataTree, instance: str) -> Entry | None:
        path = self._record_of.get(instance, "")
        service = self.record(tree, path) if path else None
        if service is None:
            return None
        entry = self._make_entry(tree, service, health_of(tree, service), path)
        machine = entry.node.record
        # A critical check hides the znode, and so may the node.  Otherwise a client of ZooKeeper's
        # protocol has deleted it, which deregisters the instance.
        is_hidden = entry.status == CRITICAL or (machine and (machine.has_agent or machine.checks))
        return entry if instance in tree.nodes or is_hidden else None

    def _read_foreign(
        self, tree: DataTree, name: str, path: str, before: Entry | None
    ) -> Entry | None:
        """The instance that a client of ZooKeeper's protocol has registered."""
        if path not in tree.nodes:
            return None
        if before is not None and before.path == path and before.modified == _mzxid(tree, path):
            return self._make_entry(tree, before.service, before.checks, path)
        found = instances.decode(tree.data_of(path), paths.name(path))
        return None if found is None else self._make_entry(tree, *service_of(name, found), path)

    def _make_entry(
        self, tree: DataTree, service: Service, checks: tuple[Health, ...], path: str
    ) -> Entry:
        znode, name = tree.nodes[path], service.node_name
        created = zn.czxid(znode)
        node = self.machines.get(name)
        if node is None:
            address = name if service.has_agent else service.address
            node = Node(name, address, self.datacenter, created, created)
        elif not _is_subject(tree, path, name):
            node = attrs.evolve(node, checks=(ALIVE,))
        return Entry(service, node, checks, created, zn.mzxid(znode), path)

    # --- records, as the tree has them now

    def record(self, tree: DataTree, path: str) -> Service | None:
        """The registration at this path."""
        zxid = _mzxid(tree, path)
        if not zxid:
            self._records.pop(path, None)
            return None
        known = self._records.get(path)
        if known is None or known[0] != zxid:
            known = self._records[path] = zxid, definitions.decode(tree.data_of(path), path)
        return known[1]

    def machine(self, tree: DataTree, name: str) -> Node | None:
        """The node with this name, if it has a record of its own."""
        path = registration_paths.machine_path(name)
        found = self.record(tree, path)
        if found is None:
            return None
        znode, checks = tree.nodes[path], health_of(tree, found)
        created, modified = zn.czxid(znode), zn.mzxid(znode)
        return Node(name, found.address, self.datacenter, created, modified, checks, found)

    def is_node_critical(self, tree: DataTree, service: Service) -> bool:
        """Whether a check of the service's node takes the service away."""
        node = self.machine(tree, service.node_name)
        if node is None or worst(node.checks) != CRITICAL:
            return False
        return _is_subject(tree, record_path(service.name, service.key), node.name)

    def find_at(self, tree: DataTree, node: str) -> list[Service]:
        """The record of a machine, and all services that it has registered or whose address it
        has."""
        scopes = [(_SERVICE, f"{where} {node}") for where in ("node", "owner", "address")]
        records = {path: None for each in scopes for path in self._places.get(each, {}).values()}
        return [found for path in records if (found := self.record(tree, path))]

    def find_service(self, tree: DataTree, machines: Sequence[str], id: str) -> Service | None:
        """The service of a machine with these names that has the id."""
        return self._find(tree, _SERVICE, machines, id)

    def find_check(self, tree: DataTree, machines: Sequence[str], id: str) -> Service | None:
        """The service or the machine's own record that has the check."""
        return self._find(tree, _CHECK, machines, id)

    def find_on_node(self, tree: DataTree, node: str, id: str, *, is_check: bool) -> Service | None:
        """Find a service or check that `catalog/register` has put on a node."""
        path = self._places.get((_CHECK if is_check else _SERVICE, f"node {node}"), {}).get(id)
        return None if path is None else self.record(tree, path)

    def _find(self, tree: DataTree, kind: str, machines: Sequence[str], id: str) -> Service | None:
        """A machine may have several addresses: it registers from one, and names another as that of
        the service.  What a release without owners has stored belongs to all machines."""
        for where in _scopes_of(machines):
            path = self._places.get((kind, where), {}).get(id)
            if path is not None:
                return self.record(tree, path)
        return None

    def find_holders(self, tree: DataTree, id: str, *, is_check: bool) -> Iterator[Service]:
        """The services of all agents that have this id, or a check with it."""
        for path in self._holders.get((_CHECK if is_check else _SERVICE, id), ()):
            if (found := self.record(tree, path)) is not None:
                yield found

    def find_unique(self, tree: DataTree, id: str, *, is_check: bool) -> Service | None:
        """The service that a client means on whichever machine it runs.

        Programs that share a central agent choose unique ids, and come from changing addresses.
        Programs with an agent each use the same id everywhere, and must not reach each other's
        service.  So an id counts as unique unless it is the default or two machines have had it."""
        holders = self.find_holders(tree, id, is_check=is_check)
        found = next(holders, None)
        if found is None or found.is_id_shared or found.id == found.name:
            return None
        return found if next(holders, None) is None else None

    def form_of(self, name: str) -> str:
        """The class of the payloads in a service: Dubbo's, if an instance has it."""
        group = self._groups.get(name.lower())
        return DUBBO if group is not None and group.dubbos else ""

    # --- answers

    @property
    def index(self) -> int:
        return min(self.latest, self.noted_zxid)

    def index_of(self, tree: DataTree, name: str) -> int:
        group = self._groups.get(name.lower())
        found = 1 if group is None else group.changed
        for spelling in (group and group.spellings) or (name,):
            for parent in self._parents_of(spelling):
                found = max(found, find_pzxid(tree, parent))
        return min(found, self.noted_zxid)

    def names(self) -> list[str]:
        """The names of all services, in lower case and in order."""
        return sorted(self._groups)

    def instances(self, name: str) -> Sequence[Entry]:
        """The instances of a service, ordered by node and id.  Later changes leave the list
        alone."""
        group = self._groups.get(name.lower())
        if group is None:
            return ()
        if group.ordered is None:
            group.ordered = sorted(group.entries.values(), key=_place_in_order)
        return group.ordered

    def spellings_of_node(self, name: str) -> Sequence[str]:
        """The names of the machines that are called so in lower case, as DNS asks for them."""
        return [*self._node_spellings.get(name, ())]

    def is_suffix(self, name: str) -> bool:
        """Whether the name of a service ends with a dot and this name."""
        return name in self._suffixes


def _machine_at(record: str) -> str:
    return unquote(paths.name(record)).removesuffix("/")


def _last_change_of(tree: DataTree, node: Node) -> int:
    """A check of the node may have expired while no events came.  That leaves no trace but the
    pzxid of the znode above all nodes."""
    if node.record is None or all(each.kind != TTL for each in node.record.checks):
        return node.modified
    return max(node.modified, find_pzxid(tree, registration_paths.records_path("")))


def _place_in_order(entry: Entry) -> tuple[str, str, str]:
    return entry.node.name, entry.service.id, entry.path


def _suffixes_of(name: str) -> list[str]:
    """No name in DNS has more than 255 characters."""
    name = name.lower()[-256:]
    return [name[at + 1 :] for at, character in enumerate(name) if character == "."]


def _count_down(counts: Counter[str], key: str) -> None:
    counts[key] -= 1
    if not counts[key]:
        del counts[key]


def _discard(groups: dict[_K, dict[str, _V]], group: _K, key: str) -> None:
    """Remove a key from a group, and the group with its last key."""
    found = groups.get(group)
    if found is not None:
        found.pop(key, None)
        if not found:
            del groups[group]


def _scopes_of(machines: Sequence[str]) -> Iterator[str]:
    """Where to look for a machine's id.  A loopback address names no machine: all have it."""
    yield from (f"owner {each}" for each in machines)
    yield from (f"address {each}" for each in machines if not is_loopback(each))
    yield _OWNERLESS


def _keys_of(service: Service) -> list[tuple[_Scope, str]]:
    """How requests may name a registration and its checks."""
    if not service.has_agent:
        wheres = [f"node {service.node}"]
    else:
        owner = f"owner {service.owner}" if service.owner else _OWNERLESS
        wheres = [owner, f"address {service.address}"]
    ids = [(_SERVICE, service.id), *((_CHECK, check.id) for check in service.checks)]
    return [((kind, where), id) for kind, id in ids for where in wheres]


def _is_subject(tree: DataTree, path: str, node: str) -> bool:
    """Whether the checks of a node count for the instance at this path.  Any client may describe a
    node, and must not take away another user's service by a critical check."""
    acl = tree.acls.get(path)
    return acl is None or are_equal(acl, tree.acls.get(registration_paths.machine_path(node)))


def _holds_instances(tree: DataTree, path: str) -> bool:
    """The znode of a service has no data, unlike that of an instance."""
    return path in tree.nodes and (path in tree.children or not tree.data_of(path))


def _mzxid(tree: DataTree, path: str) -> int:
    """0 if there is no such znode."""
    znode = tree.nodes.get(path)
    return 0 if znode is None else zn.mzxid(znode)


def find_pzxid(tree: DataTree, path: str) -> int:
    """The pzxid of a znode, or of the nearest one above it."""
    return zn.pzxid(tree.nodes.get(path) or tree.nodes[tree.nearest(path)])
