"""What znodes are used for, recognised by names and contents.

The formats are those of `recipes/`, which are kazoo's, Curator's, Dubbo's and Kafka's own; the
modules there describe them.  What fits none of them is a plain znode.
"""

import json
import re
from bisect import insort
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, Final, Protocol
from urllib.parse import unquote

import attrs

from zkpy.base.words import counted
from zkpy.console.members import BAD, CARE, WELL
from zkpy.consul.catalog.instances import decode
from zkpy.formats.configurations import HISTORY, history_name
from zkpy.formats.contenders import (
    CURATOR_LATCH,
    CURATOR_LEASE,
    FAMILIES,
    Contender,
    Role,
    in_order,
    parse,
)
from zkpy.state.paths import prefix_of

ROWS_MAX: Final = 50
PARTITIONS_MAX: Final = 500
"""Partitions whose leaders are looked up, each by a request."""
TIME_MS_MAX: Final = 8_640_000_000_000_000
"""JavaScript has no later date."""
PARSED_BYTES_MAX: Final = 192 * 1024
"""Longer JSON is not parsed.  That cannot pause, and takes up to 7 ms for so much.  A topic of
Kafka with 10,000 partitions has 150 kB."""
_SHOWN_CHARACTERS: Final = 200
_SIGNS_AT_ONCE: Final = 256
_SIGN: Final = re.compile(r'[][{},"]')
_read: Final = json.JSONDecoder().raw_decode
_MEMBER: Final = re.compile(r".+~[0-9a-f]{32}~.+")

Cell = str | dict[str, Any] | None
"""Text, {"path": a znode}, or {"at": ms of the wall clock}."""


@attrs.define
class Purpose:
    kind: str
    path: str
    says: str
    """The state in a few words."""
    level: str = WELL
    heads: tuple[str, ...] = ()
    rows: list[list[Cell]] = attrs.field(factory=list)
    more: int = 0
    """Rows that are left out."""


class Source(Protocol):
    """Reads the tree as one user.  What is gone, or hidden from that user, is empty."""

    @property
    def rest(self) -> Callable[[], Awaitable[object]]:
        """Lets the server serve its clients, if it is time to."""

    def sees(self, path: str) -> bool: ...
    def names(self, path: str) -> Iterable[str]: ...
    def count_children(self, path: str) -> int: ...
    def client_of(self, path: str) -> str: ...
    async def data_of(self, path: str) -> bytes: ...


Recogniser = Callable[[Source, str, bytes, Sequence[str]], Awaitable[Purpose | None]]


async def recognise(source: Source, path: str, data: bytes, names: Sequence[str]) -> Purpose | None:
    """The purpose of a znode with these data and children; None if it is a plain one."""
    for recogniser in _RECOGNISERS:
        found = await recogniser(source, path, data, names)
        if found is not None:
            return found
    return None


async def _first_rows(
    source: Source, found: Iterable[str | None], key: Callable[[str], Any] | None = None
) -> tuple[list[str], int]:
    """The first texts in order, and the number of all.  A znode may have very many children."""
    first: list[str] = []
    count = 0
    for text in found:
        if text is not None:
            count += 1
            insort(first, text, key=key)
            del first[ROWS_MAX:]
        await source.rest()
    return first, count


# --- locks and elections ------------------------------------------------------------------


async def find_lock(source: Source, path: str, data: bytes, names: Sequence[str]) -> Purpose | None:
    family = next((each for each in FAMILIES if any(parse(name, each) for name in names)), None)
    if family is None:
        return None
    found = in_order(each for name in names if (each := parse(name, family)))
    if family is CURATOR_LEASE:
        holders, kind, said = len(found), "Semaphore", f"{len(found)} leases held or waited for"
    else:
        # Readers hold a lock together, up to the first writer.
        readers = 0
        while readers < len(found) and found[readers].role is Role.READ:
            readers += 1
        holders = max(readers, 1)
        kind = "Election" if family is CURATOR_LATCH else "Lock or election"
        who = await _name(source, path, found[0])
        held = f"held by {who}" if holders == 1 else f"held by {holders} readers"
        said = f"{held}, {len(found) - holders} waiting"
    purpose = Purpose(kind, path, said, WELL, ("Turn", "Name", "Client", "Znode"))
    for at, each in enumerate(found[:ROWS_MAX]):
        below = prefix_of(path) + each.name
        address = source.client_of(below)
        turn = "" if kind == "Semaphore" else "holds it" if at < holders else f"{at} in line"
        purpose.rows.append([turn, await _name(source, path, each), address, {"path": below}])
    purpose.more = max(0, len(found) - ROWS_MAX)
    return purpose


async def _name(source: Source, path: str, contender: Contender) -> str:
    """What the contender calls itself."""
    said = await source.data_of(prefix_of(path) + contender.name)
    return said.decode("utf-8", "replace")[:100] or "an unnamed client"


# --- queues and members -------------------------------------------------------------------


async def _find_queue(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    below = prefix_of(path)
    if not {"entries", "taken"} <= set(names) or not source.sees(f"{below}entries"):
        return None
    count = {name: source.count_children(below + name) for name in names}
    said = f"{_count(count['entries'], 'item')}, {count['taken']:,} of them being worked on"
    if count.get("dead"):
        return Purpose("Queue", path, f"{said}; {count['dead']:,} failed too often", CARE)
    return Purpose("Queue", path, said)


async def _find_members(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    if "members" not in names:
        return None
    below = prefix_of(path) + "members"
    found = (name if _MEMBER.fullmatch(name) else None for name in source.names(below))
    first, count = await _first_rows(source, found)
    if not count:
        return None
    purpose = Purpose("Members", path, _count(count, "member"), WELL, ("Name", "Client", "Znode"))
    for name in first:
        where = f"{below}/{name}"
        purpose.rows.append([name.partition("~")[0], source.client_of(where), {"path": where}])
    purpose.more = count - len(first)
    return purpose


# --- configurations -----------------------------------------------------------------------


async def _find_configuration(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    found = await _load_configuration(source, data) if data.startswith(b'{"format":1') else {}
    revision, values = found.get("revision"), found.get("values")
    if not isinstance(revision, int) or not isinstance(values, dict):
        return None
    by = f", published by {found['by']}" if found.get("by") else ""
    note = f": {found['note']}" if found.get("note") else ""
    is_copy = path.endswith(f"/{HISTORY}/{history_name(revision)}")
    where = "in the history" if is_copy else "in force"
    purpose = Purpose("Configuration", path, f"revision {revision} is {where}{by}{note}", WELL)
    purpose.heads = ("Setting", "Value")
    for key, value in islice(values.items(), ROWS_MAX):
        await source.rest()
        purpose.rows.append([key, _brief(value)])
    at = found.get("at")
    if isinstance(at, int) and 0 <= at < TIME_MS_MAX:
        purpose.rows.insert(0, ["(published)", {"at": at}])
    purpose.more = max(0, len(values) - ROWS_MAX)
    return purpose


async def _load_configuration(source: Source, data: bytes) -> Mapping[str, Any]:
    """The same as `_load`.  What has the layout of the recipe is read one setting after the other:
    a megabyte of them takes 15 ms.  A very long value is not parsed."""
    values: dict[str, Any] = {}
    with suppress(ValueError, RecursionError):
        head, _, text = data.decode().partition(',"values":')
        at = 0
        while text.startswith(',"' if at else '{"', at):
            key, at = _read(text, at + 1)
            if not text.startswith(":", at):
                break
            start, at = at + 1, await _find_end(source, text, at + 1)
            value = text[start:at]
            values[key] = _Unparsed(value) if len(value) > PARSED_BYTES_MAX else json.loads(value)
            if at == len(text) - 2 and text.endswith("}}"):
                return {**_load(head.encode() + b"}"), "values": values}
    await source.rest()
    return _load(data)


class _Unparsed(str):
    """The JSON of a value."""


async def _find_end(source: Source, text: str, at: int) -> int:
    """Where the comma or brace is that follows the value."""
    depth = count = 0
    while found := _SIGN.search(text, at):
        if not count % _SIGNS_AT_ONCE:
            await source.rest()
        sign, count = found[0], count + 1
        if not depth and sign in ",}":
            return found.start()
        depth += (sign in "[{") - (sign in "]}")
        at = _read(text, found.start())[1] if sign == '"' else found.end()
    raise ValueError("the value has no end")


def _brief(value: object) -> str:
    text = value if isinstance(value, _Unparsed) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}…"


def _count(number: int, word: str) -> str:
    return counted(number, word, grouped=True)


def _if_short(data: bytes) -> bytes:
    return data if len(data) <= PARSED_BYTES_MAX else b""


def _load(data: bytes) -> Mapping[str, Any]:
    """The JSON object; empty if the data are something else, or too long."""
    try:
        found = json.loads(_if_short(data))
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


# --- services -----------------------------------------------------------------------------


async def _find_service(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    """Instances of Curator's x-discovery, which Spring and Dubbo use too."""
    below = prefix_of(path)
    if not names or source.count_children(below + names[0]):
        return None
    if decode(_if_short(await source.data_of(below + names[0])), names[0]) is None:
        return None
    purpose = Purpose("Service", path, "", WELL, ("Instance", "Address", "State", "Details"))
    healthy = 0
    for name in sorted(names)[:ROWS_MAX]:
        found = decode(_if_short(await source.data_of(below + name)), name)
        if found is None:
            continue
        healthy += found.is_in_service
        state = "in service" if found.is_in_service else "out of service"
        details = ", ".join(f"{key}={value}" for key, value in found.metadata.items())[:200]
        purpose.rows.append(
            [{"path": below + name}, f"{found.address}:{found.port}", state, details]
        )
    purpose.more = max(0, len(names) - ROWS_MAX)
    purpose.says = _count(len(names), "instance")
    if healthy < len(purpose.rows):
        purpose.says += f", {healthy} of {len(purpose.rows)} in service"
        purpose.level = CARE if healthy else BAD
    return purpose


async def _find_interface(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    """An interface of Dubbo: the names of its providers are URLs."""
    if "providers" not in names:
        return None
    found = map(unquote, source.names(prefix_of(path) + "providers"))
    urls, count = await _first_rows(source, (url if "://" in url else None for url in found))
    if not count:
        return None
    rows: list[list[Cell]] = [[url.partition("?")[0]] for url in urls]
    more = count - len(urls)
    return Purpose("Service", path, _count(count, "provider"), WELL, ("Provider",), rows, more)


# --- Kafka --------------------------------------------------------------------------------


async def _find_kafka(
    source: Source, path: str, data: bytes, names: Sequence[str]
) -> Purpose | None:
    """The root of a cluster: `/`, or the chroot in the brokers' `zookeeper.connect`."""
    if not {"brokers", "controller_epoch"} <= set(names):
        return None
    root = prefix_of(path)
    if not all(source.sees(root + each) for each in ("brokers/ids", "controller")):
        return None
    ids, topics = source.names(f"{root}brokers/ids"), f"{root}brokers/topics"
    brokers, count = await _first_rows(source, ids, key=lambda each: (len(each), each))
    controller = _load(await source.data_of(f"{root}controller")).get("brokerid")
    purpose = Purpose("Kafka", path, "", WELL, ("Broker", "Address", "Part"))
    for broker in brokers:
        found = _load(await source.data_of(f"{root}brokers/ids/{broker}"))
        endpoints = found.get("endpoints")
        address = ", ".join(map(str, endpoints)) if isinstance(endpoints, list) else ""
        part = "controller" if str(controller) == broker else ""
        purpose.rows.append([{"path": f"{root}brokers/ids/{broker}"}, address, part])
    purpose.more = count - len(brokers)
    looked, leaderless, lacking = await _judge_partitions(source, topics)
    said = [_count(count, "broker"), _count(source.count_children(topics), "topic")]
    said += ["no controller"] if controller is None else []
    said += [f"{leaderless} of {looked} partitions without a leader"] if leaderless else []
    said += [f"{lacking} of {looked} partitions lack a replica in sync"] if lacking else []
    purpose.says = ", ".join(said)
    purpose.level = BAD if leaderless or controller is None else CARE if lacking else WELL
    return purpose


async def _judge_partitions(source: Source, topics: str) -> tuple[int, int, int]:
    """How many partitions were looked at, have no leader, and have fewer replicas in sync than
    replicas."""
    looked = leaderless = lacking = 0
    for name in source.names(topics):
        assigned = _load(await source.data_of(f"{topics}/{name}")).get("partitions")
        for partition, replicas in assigned.items() if isinstance(assigned, dict) else ():
            if not isinstance(replicas, list) or not partition.isdecimal():
                continue
            if looked >= PARTITIONS_MAX:
                return looked, leaderless, lacking
            state = _load(await source.data_of(f"{topics}/{name}/partitions/{partition}/state"))
            in_sync = state.get("isr")
            looked += 1
            if state.get("leader", -1) == -1:
                leaderless += 1
            elif isinstance(in_sync, list) and len(in_sync) < len(replicas):
                lacking += 1
    return looked, leaderless, lacking


_RECOGNISERS: Final[tuple[Recogniser, ...]] = (
    _find_configuration,
    find_lock,
    _find_queue,
    _find_members,
    _find_kafka,
    _find_interface,
    _find_service,
)
