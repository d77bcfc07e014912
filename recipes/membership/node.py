"""The znodes of members as bytes (pure).

    PATH/members/<name>~<32 hex>~<number>   one per session of a member, ephemeral
    PATH/departed                           the last incarnations that left on purpose

    {"format":1,"name":"db-1","incarnation":"<32 hex>","metadata":{...}}

The hex digits before the number are different for each znode. So a new znode never meets that of an
old session, and a create whose answer was lost can be found.

A program that restarts may find the znode of its last incarnation, whose session has not expired
yet. It overwrites that znode with `REPLACED`, so that no observer falls back on it later. If the
old program is alive after all, it writes its data again, and counts once the new one has gone.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from zkpy.formats.contenders import NUMBER, distance
from zkpy.recipes.membership.view import Member

MEMBERS: Final = "members"
DEPARTED: Final = "departed"
FORMAT: Final = 1
REPLACED: Final = b'{"format":1,"replaced":true}'
MOST_BYTES: Final = 1_000_000
"""The limit of a member's znode. A server closes the connection on a larger request. The client
would take that for a lost answer, and send the request again for ever."""


def check_name(name: str) -> str:
    """Raises ValueError."""
    if not name or "/" in name or "~" in name:
        raise ValueError(f"{name!r} cannot name a member: it must not be empty or contain / or ~")
    return name


def encode_member(name: str, incarnation: str, metadata: Mapping[str, Any]) -> bytes:
    """Raises ValueError, TypeError for what JSON cannot hold, or a node cannot."""
    plain = {"format": FORMAT, "name": name, "incarnation": incarnation, "metadata": dict(metadata)}
    data = json.dumps(plain, allow_nan=False, separators=(",", ":")).encode()
    if len(data) > MOST_BYTES:
        raise ValueError(f"{len(data)} bytes of JSON: the limit is {MOST_BYTES}")
    return data


def decode_member(data: bytes | None, joined: int) -> Member | None:
    """None if the data are not a member's."""
    plain = _mapping(data)
    name, incarnation = plain.get("name"), plain.get("incarnation")
    metadata = plain.get("metadata")
    if not (isinstance(name, str) and isinstance(incarnation, str) and isinstance(metadata, dict)):
        return None
    return Member(name, incarnation, joined, metadata)


def _mapping(data: bytes | None) -> dict[str, Any]:
    try:
        # kazoo returns None for a znode without data.
        plain = json.loads(data or b"")
    except (ValueError, RecursionError):
        return {}
    return plain if isinstance(plain, dict) and plain.get("format") == FORMAT else {}


def replaced_by(own: str, nodes: Iterable[str]) -> list[str]:
    """The znodes with the member's name of the znode `own` that are older than it."""
    name, _, number = own.split("~")
    same = (each for each in nodes if each.startswith(f"{name}~"))
    found = ((each, NUMBER.search(each)) for each in same)
    return [each for each, its in found if its and distance(int(number), int(its[0])) < 0]


def newest_by_name(members: Iterable[Member]) -> dict[str, Member]:
    """The members by name. A member that returns before its old session expires has two znodes, and
    the newer one counts."""
    return {each.name: each for each in sorted(members, key=lambda member: member.joined)}
