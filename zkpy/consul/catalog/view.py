"""The part of the catalog that one client may see, with the members of the ensemble in it."""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Final

import attrs

from zkpy.consul.catalog.definitions import Service
from zkpy.consul.catalog.entries import Entry, Node
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.ensemble import Servers
from zkpy.state import registration_paths
from zkpy.state.acl import Identity, allowed
from zkpy.state.tree import DataTree
from zkpy.wire.codes import Perm

SERVERS: Final = "consul"
"""The service under which Consul lists its own servers."""
_READ: Final = int(Perm.READ)


@attrs.define
class View:
    catalog: Catalog
    tree: DataTree
    identities: tuple[Identity, ...]
    ensemble: Servers
    machines: tuple[str, ...] = ()
    """The names of the client's machine, if the answer depends on it."""

    def may_read(self, path: str) -> bool:
        """Whether the client could list the znode and read it."""
        if not path:
            return True
        if path not in self.tree.nodes:  # a deleted znode has no ACL any more
            return False
        acls = self.tree.acls
        own, above = acls.get(path), acls.get(path.rpartition("/")[0])
        return (own is None or allowed(own, _READ, self.identities)) and (
            above is None or allowed(above, _READ, self.identities)
        )

    def instances(self, name: str) -> list[Entry]:
        found = [each for each in self.catalog.instances(name) if self.may_read(each.path)]
        return [*self.servers(), *found] if name.lower() == SERVERS else found

    def services(self) -> Iterator[list[Entry]]:
        """The instances of one service after the other."""
        names = dict.fromkeys([*self.catalog.names(), SERVERS])  # a set would lose their order
        return map(self.instances, sorted(names))

    def servers(self) -> Sequence[Entry]:
        return _entries_of(self.ensemble)

    def at_node(self, name: str) -> list[Entry]:
        """The instances of a node, ordered by id."""
        known = self.catalog.at_node.get(name, {}).values()
        found = [each for each in known if self.may_read(each.path)]
        found += [each for each in self.servers() if each.node.name == name]
        return sorted(found, key=lambda each: (each.service.id, each.path))

    def node(self, name: str) -> Node | None:
        """A node exists while it has a record or an instance, and the client's own always does."""
        machine = self.catalog.machines.get(name)
        if machine is not None and self.may_read(registration_paths.machine_path(name)):
            return machine
        for entry in (*self.servers(), *self.catalog.at_node.get(name, {}).values()):
            if entry.node.name == name and self.may_read(entry.path):
                return entry.node
        is_own = name in self.machines[:1]
        return Node(name, name, self.ensemble.datacenter, 1, 1) if is_own else None

    def node_names(self) -> list[str]:
        """The names of all nodes in order, also of those that `node` does not show."""
        servers = (each.name for each in self.ensemble.servers)
        return sorted({*self.catalog.machines, *self.catalog.at_node, *servers})

    def registered(self) -> list[Entry]:
        """The instances that the client's machine has registered, which its agent would list."""
        found = (entry for name in self.machines for entry in self.at_node(name))
        return [each for each in found if each.is_ours and each.service.is_on(self.machines)]


@lru_cache(maxsize=4)
def _entries_of(ensemble: Servers) -> Sequence[Entry]:
    return [
        Entry(
            Service(SERVERS, SERVERS, each.host, each.port),
            Node(each.name, each.host, ensemble.datacenter, 1, 1),
            (),
            1,
            1,
        )
        for each in ensemble.servers
    ]
