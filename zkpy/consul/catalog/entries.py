"""Instances, nodes and checks as clients see them."""

from typing import Final

import attrs

from zkpy.consul.catalog.definitions import CRITICAL, PASSING, TTL, WARNING, Check, Service
from zkpy.consul.catalog.instances import Instance
from zkpy.state import registration_paths
from zkpy.state.tree import DataTree

MAINTENANCE: Final = "maintenance"
"""The kind of the critical check that stands for maintenance mode."""
EXPIRED: Final = "TTL expired"
SERF_HEALTH: Final = "serfHealth"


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


ALIVE: Final = Health(SERF_HEALTH, "Serf Health Status", PASSING, "Agent alive and reachable")
"""Consul's check of an agent by gossip.  There is no gossip here, so the check always passes."""


@attrs.frozen
class Node:
    """A machine.  Unless `catalog/register` has named it, its address is its name."""

    name: str
    address: str
    datacenter: str
    created: int
    modified: int
    checks: tuple[Health, ...] = (ALIVE,)
    record: Service | None = None
    """What is stored about the machine itself, if anything is."""

    @property
    def meta(self) -> dict[str, str]:
        return {} if self.record is None else self.record.meta


@attrs.define
class Entry:
    """An instance.  A change makes a new entry, so what is derived from one stays right."""

    service: Service
    node: Node
    checks: tuple[Health, ...]
    """The checks of the instance itself."""
    created: int
    modified: int
    path: str = ""
    """The znode whose ACL says who may see the instance; "" for a member of the ensemble."""
    status: str = attrs.field(init=False)
    """The worst status of its checks and those of its node."""
    encoded: dict[object, bytes] = attrs.field(factory=dict, init=False, eq=False)
    """Its JSON, by the function that has shown it."""

    def __attrs_post_init__(self) -> None:
        self.status = worst((*self.node.checks, *self.checks))

    @property
    def is_ours(self) -> bool:
        """Whether it was registered over HTTP, and not by a client of ZooKeeper's protocol."""
        return self.path.startswith(registration_paths.RECORDS + "/")

    @property
    def shown_status(self) -> str:
        """The status as Consul sums it up, where maintenance is a status of its own."""
        is_maintained = any(each.kind == MAINTENANCE for each in (*self.node.checks, *self.checks))
        return MAINTENANCE if is_maintained else self.status


def worst(checks: tuple[Health, ...]) -> str:
    found = {check.status for check in checks}
    return CRITICAL if CRITICAL in found else WARNING if WARNING in found else PASSING


def health_of(tree: DataTree, service: Service) -> tuple[Health, ...]:
    """The checks of a registered service or machine, ordered by id."""
    shown = []
    for check in service.checks:
        status, output = check.status, check.output
        if is_expired(tree, service, check):
            before = f" (last output before timeout follows): {output}" if output else ""
            status, output = CRITICAL, EXPIRED + before
        shown.append(Health(check.id, check.name, status, output, check.notes, check.kind, check))
    if service.maintenance is not None:
        shown.append(maintenance_of(service, service.maintenance))
    if not service.name and service.has_agent and service.check(SERF_HEALTH) is None:
        shown.append(ALIVE)
    return tuple(sorted(shown, key=lambda each: each.id))


def is_expired(tree: DataTree, service: Service, check: Check) -> bool:
    """Whether a check with a TTL has missed its heartbeat."""
    if check.kind != TTL or check.status == CRITICAL:
        return False
    return registration_paths.lease_path(service.name, service.key, check.id) not in tree.nodes


def maintenance_of(service: Service, reason: str) -> Health:
    what, id = "node", "_node_maintenance"
    if service.name:
        what, id = "service", f"_service_maintenance:{service.id}"
    notes = reason or (
        f"Maintenance mode is enabled for this {what}, but no reason was provided. "
        "This is a default message."
    )
    return Health(id, f"{what.title()} Maintenance Mode", CRITICAL, "", notes, MAINTENANCE)


def service_of(name: str, found: Instance) -> tuple[Service, tuple[Health, ...]]:
    """An instance that a client of ZooKeeper's protocol has registered, and its checks."""
    weight = found.metadata.get("weight", "")
    passing = int(weight) if weight.isascii() and weight.isdigit() and len(weight) < 10 else 1
    weights = {"Passing": passing, "Warning": 1}
    service = Service(
        name, found.id, found.address, found.port, found.tags, found.meta, weights=weights
    )
    if found.is_in_service:
        return service, ()
    return service, (maintenance_of(service, "its znode says that it is out of service"),)
