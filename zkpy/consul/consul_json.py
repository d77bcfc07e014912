"""Consul's JSON: how its answers show an instance, a check and a node.

Clients in Go decode into fixed types, so a field that has no meaning here is there, with the value
that Consul gives it where the feature is not used.
"""

from typing import Any, Final

from zkpy.consul.catalog.definitions import HTTP, TCP, TTL
from zkpy.consul.catalog.model import Entry, Health
from zkpy.consul.durations import show_ms

PROXY: Final[dict[str, Any]] = {"Mode": "", "MeshGateway": {}, "Expose": {}}
SERVICE_FIELDS: Final = (
    *("ID", "Tags", "Address", "TaggedAddresses", "Meta", "Port", "Weights", "EnableTagOverride"),
)
"""What all answers say of a service, some with other names."""


def show_node(entry: Entry) -> dict[str, Any]:
    machine = entry.machine or entry.service
    address = machine.address
    return {
        "ID": "",
        "Node": entry.node,
        "Address": address,
        "Datacenter": entry.datacenter,
        "TaggedAddresses": {
            "lan": address,
            "wan": address,
            **(machine.tagged_addresses if entry.machine is not None else {}),
        },
        "Meta": machine.meta if entry.machine is not None else {},
        "CreateIndex": entry.created,
        "ModifyIndex": entry.created,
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
        "Node": show_node(entry),
        "Service": show_service(entry),
        "Checks": [show_check(entry, check) for check in entry.checks],
    }


def show_instance(entry: Entry) -> dict[str, Any]:
    """In catalog/service."""
    node, service = show_node(entry), show_service(entry)
    return {
        "ID": "",
        "Node": entry.node,
        "Address": node["Address"],
        "Datacenter": entry.datacenter,
        "TaggedAddresses": node["TaggedAddresses"],
        "NodeMeta": node["Meta"],
        "ServiceKind": "",
        "ServiceName": service["Service"],
        "ServiceSocketPath": "",
        "ServiceLocality": None,
        **{f"Service{name}": service[name] for name in (*SERVICE_FIELDS, "Proxy", "Connect")},
        "CreateIndex": entry.created,
        "ModifyIndex": entry.modified,
    }


def show_check(entry: Entry, check: Health) -> dict[str, Any]:
    service = entry.service
    own = check.definition
    return {
        "Node": entry.node,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status,
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": "" if check.is_nodes else service.id,
        "ServiceName": "" if check.is_nodes else service.name,
        "ServiceTags": [] if check.is_nodes else service.tags,
        "Type": check.kind,
        "Interval": show_ms(own.interval_ms) if own is not None and own.interval_ms else "",
        "Timeout": show_ms(own.timeout_ms) if own is not None and own.kind != TTL else "",
        "ExposedPort": 0,
        "Definition": _show_definition(check),
        "CreateIndex": entry.created,
        "ModifyIndex": entry.modified,
    }


def _show_definition(check: Health) -> dict[str, Any]:
    """Without header and body, which may hold secrets."""
    own = check.definition
    if own is None or own.kind == TTL:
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
        else {TCP.upper(): own.target}
    )


def show_agents_service(entry: Entry) -> dict[str, Any]:
    """In agent/services."""
    service = show_service(entry)
    shown = {name: service[name] for name in ("Service", *SERVICE_FIELDS)}
    return {**shown, "Datacenter": entry.datacenter}
