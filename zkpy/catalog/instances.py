"""Instances as their znodes hold them, with the tags of Consul's clients.

`zkpy.formats.instances` has the format, which Curator, Spring and `recipes.registry` use too.
Consul's tags have no field there: the metadata entry `tags` holds them, as JSON or separated by
commas.  Every other entry is shown as metadata and as a tag `key=value`, because programs such as
Traefik read their settings from tags.
"""

import json
from collections.abc import Mapping
from typing import Final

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
        return {key: value for key, value in self.metadata.items() if key != TAGS}

    @property
    def tags(self) -> list[str]:
        others = [
            f"{key}={value}"
            for key, value in self.metadata.items()
            if key != TAGS and key not in SAY_STATUS
        ]
        return list(dict.fromkeys(split_tags(self.metadata.get(TAGS, "")) + others))


def split_tags(text: str) -> list[str]:
    try:
        found = json.loads(text)
    except (ValueError, RecursionError):
        found = None
    if isinstance(found, list):
        return [str(each) for each in found]
    return [each.strip() for each in text.split(",") if each.strip()]


# --- reading


def decode(data: bytes | None, node: str) -> Instance | None:
    """The instance in a znode's data; None if they are something else.  The znode's name is the id,
    whatever the data say."""
    try:
        plain = instances.read(data)
    except ValueError:
        return None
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
    return instances.write(
        f"{{scheme}}://{host}:{{port}}",
        name=name,
        id=id,
        address=address,
        port=port,
        payload=payload,
        registrationTimeUTC=time_ms,
    )


def add_departure(data: bytes | None, czxid: int) -> bytes:
    """The data of the znode that lists the czxids of instances that left on purpose."""
    return encode_departed([*decode_departed(data), str(czxid)])
