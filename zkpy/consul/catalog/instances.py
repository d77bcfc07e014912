"""Instances as their znodes hold them, with the tags of Consul's clients.

`zkpy.formats.instances` has the format, which Curator, Spring and `recipes.registry` use too.
Consul's tags have no field there: the metadata entry `tags` holds them, as JSON or separated by
commas.  Every other entry is shown as metadata and as a tag `key=value`, because programs such as
Traefik read their settings from tags.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from zkpy.formats import instances
from zkpy.formats.departures import decode_departed, encode_departed
from zkpy.formats.instances import CLASS, DISABLED, DUBBO, ENABLED, SPRING, STATUS, metadata_of

TAGS: Final = "tags"
SAY_STATUS: Final = (STATUS, ENABLED, DISABLED, "returns")
"""Metadata that say whether the instance is in service."""


@attrs.frozen
class Instance:
    """One instance, as its znode describes it."""

    id: str
    address: str
    port: int
    metadata: Mapping[str, str]
    is_in_service: bool
    form: str
    """The Java class of its payload, "" if it has none."""

    @property
    def meta(self) -> dict[str, str]:
        meta = dict(self.metadata)
        meta.pop(TAGS, None)
        return meta

    @property
    def tags(self) -> list[str]:
        others = (
            f"{key}={value}"
            for key, value in self.metadata.items()
            if key != TAGS and key not in SAY_STATUS
        )
        own = split_tags(self.metadata[TAGS]) if TAGS in self.metadata else ()
        return [*dict.fromkeys([*own, *others])]


def split_tags(text: str) -> Iterator[str]:
    try:
        found = json.loads(text)
    except (ValueError, RecursionError):
        found = None
    if isinstance(found, list):
        return map(str, found)
    return filter(None, map(str.strip, text.split(",")))


# --- reading


def decode(data: bytes | None, node: str) -> Instance | None:
    """The instance in a znode's data; None if they are something else.  The znode's name is the id,
    whatever the data say."""
    try:
        return _instance_of(instances.read(data), node)
    except (ValueError, RecursionError):
        return None


def _instance_of(plain: dict[str, Any], node: str) -> Instance:
    metadata = metadata_of(plain["payload"])
    port = plain["sslPort"] if plain["port"] is None else plain["port"]
    form = plain["payload"].get(CLASS) if isinstance(plain["payload"], dict) else None
    return Instance(
        node,
        plain["address"] or "",
        port or 0,
        metadata,
        plain["enabled"] and instances.is_in_service(metadata),
        form if isinstance(form, str) else "",
    )


# --- writing


def encode(
    name: str,
    id: str,
    address: str,
    port: int,
    metadata: Mapping[str, str],
    tags: list[str],
    form: str,
    time_ms: int,
) -> bytes:
    """The data of an instance's znode.  `form` is the class of the other instances' payloads: Java
    readers accept one class in a service, and all but Dubbo accept none."""
    if tags:
        metadata = {**metadata, TAGS: json.dumps(tags, ensure_ascii=False)}
    wanted = form if form == DUBBO else SPRING if metadata else None
    payload = wanted and {CLASS: wanted, "id": id, "name": name, "metadata": dict(metadata)}
    # Readers put the address in as it is.
    host = "[{address}]" if ":" in address else "{address}"
    plain = instances.plain_of(
        f"{{scheme}}://{host}:{{port}}",
        name=name,
        id=id,
        address=address,
        port=port,
        payload=payload,
        registrationTimeUTC=time_ms,
    )
    return json.dumps(plain, ensure_ascii=False, separators=(",", ":")).encode()


def add_departure(data: bytes | None, czxid: int) -> bytes:
    """The data of the znode that lists the czxids of instances that left on purpose."""
    return encode_departed([*decode_departed(data), str(czxid)])
