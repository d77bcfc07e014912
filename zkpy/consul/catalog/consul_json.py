"""Consul's JSON: how its answers show an instance, a check and a node.

Clients in Go decode into fixed types, so a field that has no meaning here is there, with the value
that Consul gives it where the feature is not used.
"""

from typing import Any, Final

from zkpy.consul.catalog.definitions import CALLED, HTTP, Check
from zkpy.consul.catalog.entries import Entry, Health, Node
from zkpy.consul.durations import show_ms

PROXY: Final[dict[str, Any]] = {"Mode": "", "MeshGateway": {}, "Expose": {}}
SERVICE_FIELDS: Final = (
    *("ID", "Tags", "Address", "TaggedAddresses", "Meta", "Port", "Weights", "EnableTagOverride"),
)
"""What all answers say of a service, some with other names."""


def show_node(node: Node) -> dict[str, Any]:
    record = node.record
    return {
        "ID": "" if record is None else record.node_id,
        "Node": node.name,
        "Address": node.address,
        "Datacenter": node.datacenter,
        "TaggedAddresses": {
            "lan": node.address,
            "wan": node.address,
            **({} if record is None else record.tagged_addresses),
        },
        "Meta": node.meta,
        "CreateIndex": node.created,
        "ModifyIndex": node.modified,
    }


def show_service(entry: Entry) -> dict[str, Any]:
    """In health/service and catalog/node."""
    service = entry.service
    return {
        "ID": service.id,
        "Service": service.name,
        "Tags": service.tags,
        "Address": service.address,
        "TaggedAddresses": service.tagged_addresses,
        "Meta": service.meta,
        "Port": service.port,
        "Weights": service.weights,
        "EnableTagOverride": service.enable_tag_override,
        "Proxy": PROXY,
        "Connect": {},
        "PeerName": "",
        "CreateIndex": entry.created,
        "ModifyIndex": entry.modified,
    }


def show_health(entry: Entry) -> dict[str, Any]:
    return {
        "Node": show_node(entry.node),
        "Service": show_service(entry),
        "Checks": [
            *(show_check(entry.node, None, check) for check in entry.node.checks),
            *(show_check(entry.node, entry, check) for check in entry.checks),
        ],
    }


def show_instance(entry: Entry) -> dict[str, Any]:
    """In catalog/service."""
    node, service = show_node(entry.node), show_service(entry)
    return {
        **{name: node[name] for name in ("ID", "Node", "Address", "Datacenter", "TaggedAddresses")},
        "NodeMeta": node["Meta"],
        "ServiceKind": "",
        "ServiceName": service["Service"],
        "ServiceSocketPath": "",
        "ServiceLocality": None,
        **{f"Service{name}": service[name] for name in (*SERVICE_FIELDS, "Proxy", "Connect")},
        "CreateIndex": entry.created,
        "ModifyIndex": entry.modified,
    }


def show_check(node: Node, entry: Entry | None, check: Health) -> dict[str, Any]:
    """`entry` is None for a check of the node itself."""
    called = check.definition if check.kind in CALLED else None
    return {
        "Node": node.name,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status,
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": "" if entry is None else entry.service.id,
        "ServiceName": "" if entry is None else entry.service.name,
        "ServiceTags": [] if entry is None else entry.service.tags,
        "Type": check.kind,
        "Interval": "" if called is None else show_ms(called.interval_ms),
        "Timeout": "" if called is None else show_ms(called.timeout_ms),
        "ExposedPort": 0,
        "Definition": _show_definition(check.definition),
        "CreateIndex": (entry or node).created,
        "ModifyIndex": (entry or node).modified,
    }


def _show_definition(own: Check | None) -> dict[str, Any]:
    """The header and the body of a call are left out, because they may hold secrets."""
    if own is not None and own.described:
        return own.described
    if own is None or own.kind not in CALLED:
        return {}
    shown: dict[str, Any] = {
        "Interval": show_ms(own.interval_ms),
        "Timeout": show_ms(own.timeout_ms),
    }
    if own.deregister_ms:
        shown["DeregisterCriticalServiceAfter"] = show_ms(own.deregister_ms)
    return shown | (
        {"HTTP": own.target, "Method": own.method}
        if own.kind == HTTP
        else {own.kind.upper(): own.target}
    )


def show_agents_service(entry: Entry) -> dict[str, Any]:
    """In agent/services."""
    service = show_service(entry)
    shown = {name: service[name] for name in ("Service", *SERVICE_FIELDS)}
    return {**shown, "Datacenter": entry.node.datacenter}
