"""`ServiceInstance`: one process that offers a service.

    BASE/<name>/<id>   ephemeral; in the format of Curator's x-discovery (`zkpy.formats.instances`)

Metadata have no field of their own there: they are in the payload (`payload.py`).
"""

import enum
import os
import uuid
from collections.abc import Mapping
from typing import Any, Final

import attrs

from zkpy.formats.instances import (
    VARIABLE,
    is_in_service,
    is_name,
    metadata_of,
    pattern_of,
    read,
    write,
)
from zkpy.recipes.registry.payload import protocol_of, put_in_service, weight_of, with_metadata

MOST_BYTES: Final = 1_000_000
DEPARTED: Final = "/zkpy/departed"
URI: Final = "{scheme}://{address}:{port}"
SSL_URI: Final = "{scheme}://{address}:{ssl-port}"
"""The default if an instance has only that port: Curator leaves out a missing port."""
IN_BRACKETS: Final = "[{address}]"
"""Within the pattern of an instance with an IPv6 address."""


class FormatError(ValueError):
    """The znode's data does not describe an instance."""


class ServiceType(enum.Enum):
    """How long a registration lives. This recipe writes DYNAMIC ones."""

    DYNAMIC = "DYNAMIC"
    DYNAMIC_SEQUENTIAL = "DYNAMIC_SEQUENTIAL"
    STATIC = "STATIC"
    PERMANENT = "PERMANENT"


def check_name(name: str) -> str:
    """Check the name of a service, which may have slashes, as in `shop/orders`. Raises
    ValueError."""
    if not is_name(name):
        raise ValueError(f"{name!r} cannot be the name of a znode")
    return name


def _is_name(instance: object, field: "attrs.Attribute[str]", value: str) -> None:
    check_name(value)


def _is_id(instance: object, field: "attrs.Attribute[str]", value: str) -> None:
    if "/" in check_name(value):
        raise ValueError(f"{value!r} cannot be the name of a znode: it has a slash")


def departures_of(path: str) -> str:
    """The path where instances of that service record their departure. It is not below BASE, since
    Curator takes every znode there for a service or an instance."""
    return f"{DEPARTED}{path}"


_ENDINGS: Final[dict[int, str]] = {}
"""By process id: how the ids end that this process has made, or one from which it was forked."""


def new_id() -> str:
    """A random UUID, whose last part stands for this process."""
    made, _, ending = str(uuid.uuid4()).rpartition("-")
    return f"{made}-{_ENDINGS.setdefault(os.getpid(), ending)}"


def is_inherited(id: str) -> bool:
    """Whether `new_id` made it before a fork, so that other processes have it too."""
    ending = id.rpartition("-")[2]
    return ending != _ENDINGS.get(os.getpid()) and ending in list(_ENDINGS.values())


def with_id(instance: "ServiceInstance", id: str) -> "ServiceInstance":
    """The instance with another id, also in its payload."""
    payload = instance.payload
    if isinstance(payload, dict) and payload.get("id") == instance.id:
        payload = {**payload, "id": id}
    return attrs.evolve(instance, id=id, payload=payload)


def _choose_uri(instance: "ServiceInstance") -> str:
    return SSL_URI if instance.port is None and instance.ssl_port is not None else URI


USUAL_URI: Final = attrs.Factory(_choose_uri, takes_self=True)


@attrs.frozen
class ServiceInstance:
    """One process that offers a service."""

    name: str = attrs.field(validator=_is_name)
    """The service's name."""
    address: str | None = None
    port: int | None = None
    id: str = attrs.field(factory=new_id, validator=_is_id)
    """The instance's id, unique in its service.  The default is random.  If several forked
    processes register the instance, each does so with an id of its own."""
    ssl_port: int | None = None
    payload: Any = None
    """Any value that JSON can hold."""
    registered_at: int = 0
    """The time of the registration in milliseconds, by the registering program's clock.  If it is
    0, the registration fills it in."""
    kind: ServiceType = ServiceType.DYNAMIC
    uri: str | None = USUAL_URI
    """The pattern of the instance's URI.  By default it has the scheme, the address and the
    port."""
    enabled: bool = True
    parameters: Mapping[str, str] = attrs.field(factory=dict, hash=False, kw_only=True)
    """The parameters of the instance's services in Dubbo.  They are stored in another znode, so
    `encode` leaves them out."""

    _metadata: Mapping[str, str] = attrs.field(init=False, eq=False, repr=False)
    """Kept, since balancers and rules read them at each call."""

    def __attrs_post_init__(self) -> None:
        known = {**metadata_of(self.payload), **self.parameters}
        object.__setattr__(self, "_metadata", known)

    @property
    def metadata(self) -> Mapping[str, str]:
        """The instance's own metadata, together with the parameters of its services.  As in Dubbo,
        the parameters take precedence."""
        return {**self._metadata}

    def with_metadata(self, **values: str | float | None) -> "ServiceInstance":
        """Return a copy of the instance with these metadata added.  The value None removes an
        entry."""
        known = {**metadata_of(self.payload), **values}
        metadata = {key: str(value) for key, value in known.items() if value is not None}
        payload = with_metadata(self.payload, self.id, self.name, metadata)
        others = {key: value for key, value in self.parameters.items() if key not in values}
        return attrs.evolve(self, payload=payload, parameters=others)

    @property
    def is_in_service(self) -> bool:
        return self.enabled and is_in_service(self.metadata)

    def put_in_service(self, flag: bool) -> "ServiceInstance":
        """Return a copy of the instance that is in or out of service.  Consumers do not call one
        that is out of service."""
        changed = attrs.evolve(self, enabled=flag)
        if self.payload is None and flag:
            return changed
        if self.payload is not None and not isinstance(self.payload, dict):
            return changed
        metadata = put_in_service(metadata_of(self.payload), flag)
        payload = with_metadata(self.payload, self.id, self.name, metadata)
        return attrs.evolve(changed, payload=payload)

    @property
    def endpoint(self) -> str:
        """The address and the port, as `HOST:PORT`."""
        port = self.ssl_port if self.port is None else self.port
        host = _in_brackets(self.address or "")
        return f"{host}:{port}" if port is not None else self.address or ""

    @property
    def weight(self) -> int:
        """The weight from the metadata.  The default is 100, or 1 if Spring registered the
        instance."""
        return weight_of(self.metadata, self.payload, self.id)

    @property
    def url(self) -> str:
        """The instance's URI, with https if it has an SSL port.  Variables that Curator does not
        know stay as they are.  An instance of Dubbo has no pattern, and its protocol serves as the
        scheme."""
        protocol = protocol_of(self.metadata) if self.uri is None else None
        known = {
            "scheme": "http" if self.ssl_port is None else "https",
            "name": self.name,
            "id": self.id,
            "address": _in_brackets(self.address or ""),
            "port": self.port if self.port is not None else self.ssl_port,
            "ssl-port": self.ssl_port,
            "registration-time-utc": self.registered_at,
            "service-type": self.kind.value.lower(),
            "[": "{",
            "]": "}",
        }
        shown = {name: "" if value is None else str(value) for name, value in known.items()}
        pattern = f"{protocol}://{{address}}:{{port}}" if protocol else self.uri or ""
        pattern = pattern.replace(IN_BRACKETS, "{address}")
        return VARIABLE.sub(lambda found: shown.get(found[1], found[0]), pattern)


# --- bytes ------------------------------------------------------------------------------------


def encode(instance: ServiceInstance) -> bytes:
    """The instance as bytes.

    Raises ValueError and TypeError for values that JSON or a znode cannot hold."""
    instance = attrs.evolve(instance, uri=_pattern_for(instance), parameters={})
    data = write(
        instance.uri,
        instance.enabled,
        name=instance.name,
        id=instance.id,
        address=instance.address,
        port=instance.port,
        sslPort=instance.ssl_port,
        payload=instance.payload,
        registrationTimeUTC=instance.registered_at,
        serviceType=instance.kind.value,
    )
    if len(data) > MOST_BYTES:
        raise ValueError(f"{len(data)} bytes of JSON: the limit is {MOST_BYTES}")
    if decode(data, instance.id) != instance:
        raise ValueError(f"{instance!r:.200} has a value that cannot be stored")
    return data


def decode(data: bytes | None, node: str) -> ServiceInstance:
    """The instance in a znode's data. `node` is the znode's name, which is the id even if the data
    have another: a DYNAMIC_SEQUENTIAL one has a number at its end. Raises FormatError."""
    try:
        found = read(data)
        return ServiceInstance(
            found["name"],
            found["address"],
            found["port"],
            node,
            found["sslPort"],
            found["payload"],
            found["registrationTimeUTC"],
            ServiceType(found["serviceType"]),
            None if found["uriSpec"] is None else pattern_of(found["uriSpec"]),
            found["enabled"],
        )
    except ValueError as why:
        raise FormatError(f"{node}: not an instance: {why}") from why


def _pattern_for(instance: ServiceInstance) -> str | None:
    """The pattern of the URI.  Curator's readers put the address in as it is."""
    pattern, address = instance.uri, instance.address or ""
    if pattern is None or _in_brackets(address) == address or IN_BRACKETS in pattern:
        return pattern
    return pattern.replace("{address}", IN_BRACKETS)


def _in_brackets(address: str) -> str:
    """The address as it stands before a port: IPv6 has colons of its own."""
    return f"[{address}]" if ":" in address and not address.startswith("[") else address
