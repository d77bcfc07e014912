"""An instance of a service, in the format of Curator's x-discovery, which Spring and Dubbo use too.

    {"name":"orders","id":"a","address":"10.0.0.5","port":8080,"sslPort":null,"payload":null,
     "registrationTimeUTC":1700000000000,"serviceType":"DYNAMIC","uriSpec":{"parts":[...]}}

Unknown fields are ignored.  Missing fields get Curator's defaults.  Metadata are in the payload:

    null                                                                  Curator, of any class
    {"@class": SPRING, "id": ..., "name": ..., "metadata": {...}}         Spring Cloud Zookeeper
    {"@class": DUBBO, "id": ..., "name": ..., "metadata": {...}}          Dubbo 3
"""

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

SPRING: Final = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
DUBBO: Final = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance"
CLASS: Final = "@class"
STATUS: Final = "instance_status"
"""Spring: an instance gets calls if this is missing, blank or UP."""
UP: Final = "UP"
DISABLED, ENABLED = "disabled", "enabled"
"""Dubbo: an instance gets no calls with disabled=true or enabled=false."""
MOST_PORT: Final = 65_535
TYPES: Final = ("DYNAMIC", "DYNAMIC_SEQUENTIAL", "STATIC", "PERMANENT")
VARIABLE: Final = re.compile(r"\{([^{}]+)\}")


def read(data: bytes | None) -> dict[str, Any]:
    """All fields.  Raises ValueError, which names a wrong one."""
    try:
        return check(json.loads(data or b""))
    except RecursionError as why:
        raise ValueError("too deep") from why


def check(plain: object) -> dict[str, Any]:
    """The same for JSON that has been parsed."""
    if not isinstance(plain, dict):
        raise ValueError("not a JSON object")
    found = {name: plain.get(name, default) for name, (_, default) in _FIELDS.items()}
    for name, value in found.items():
        if not _FIELDS[name][0](value):
            raise ValueError(f"{name} cannot be {value!r:.100}")
    return found


def write(uri: str | None, enabled: bool = True, **fields: Any) -> bytes:
    """Raises TypeError and ValueError for values that JSON cannot hold."""
    plain = plain_of(uri, enabled, **fields)
    return json.dumps(plain, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def plain_of(uri: str | None, enabled: bool = True, **fields: Any) -> dict[str, Any]:
    """`uri` is a pattern, such as `{scheme}://{address}:{port}`.  `enabled` is written only if it
    is false: readers from before CURATOR-275 refuse it."""
    plain = {name: fields.get(name, default) for name, (_, default) in _FIELDS.items()}
    plain["uriSpec"] = None if uri is None else {"parts": parts_of(uri)}
    del plain["enabled"]
    return plain if enabled else plain | {"enabled": False}


def parts_of(pattern: str) -> list[dict[str, Any]]:
    """The variables in braces, and the texts between them."""
    texts = VARIABLE.split(pattern)
    found = [{"value": text, "variable": bool(at % 2)} for at, text in enumerate(texts)]
    return [each for each in found if each["value"]]


def pattern_of(spec: Mapping[str, Any]) -> str:
    parts = spec.get("parts", ())
    return "".join(f"{{{e['value']}}}" if e.get("variable") else e["value"] for e in parts)


def metadata_of(payload: Any) -> dict[str, str]:
    found = payload.get("metadata") if isinstance(payload, dict) else None
    if not isinstance(found, dict):
        return {}
    if {*map(type, found.values())} <= {str}:  # five times as fast
        return found.copy()
    return {key: value for key, value in found.items() if isinstance(value, str)}


def is_in_service(metadata: Mapping[str, str]) -> bool:
    status = metadata.get(STATUS, "").strip() or UP
    is_enabled = metadata.get(ENABLED, "true").lower() != "false"
    return status.upper() == UP and is_enabled and metadata.get(DISABLED, "").lower() != "true"


def is_name(name: object) -> bool:
    """Whether it can name a service, which may have slashes, as in `shop/orders`."""
    if not isinstance(name, str):
        return False
    return all(part not in ("", ".", "..") and part.isprintable() for part in name.split("/"))


# --- the fields --------------------------------------------------------------------------------


def _is_port(port: object) -> bool:
    return port is None or (type(port) is int and 0 <= port <= MOST_PORT)


def _is_uri(spec: object) -> bool:
    if spec is None:
        return True
    parts = spec.get("parts", []) if isinstance(spec, dict) else None
    return isinstance(parts, list) and all(map(_is_part, parts))


def _is_part(part: object) -> bool:
    if not isinstance(part, dict):
        return False
    return isinstance(part.get("value"), str) and type(part.get("variable", False)) is bool


_FIELDS: Final[dict[str, tuple[Callable[[Any], bool], Any]]] = {
    "name": (is_name, None),
    "id": (lambda value: isinstance(value, str), None),
    "address": (lambda value: isinstance(value, str | None), None),
    "port": (_is_port, None),
    "sslPort": (_is_port, None),
    "payload": (lambda value: True, None),
    "registrationTimeUTC": (lambda value: type(value) is int, 0),
    "serviceType": (lambda value: value in TYPES, "DYNAMIC"),
    "uriSpec": (_is_uri, None),
    "enabled": (lambda value: type(value) is bool, True),
}
"""Each with its check and its default, in the order in which Curator writes them."""
