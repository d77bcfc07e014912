"""Parsers for the values of zoo.cfg: text -> value, perhaps `Corrected`.

A parser raises ValueError, whose text begins with the rule (`must be ...`).
"""

import ipaddress
import re
from collections.abc import Callable
from typing import Final
from urllib.parse import urlsplit

import attrs

from zkpy.base.hosts import check_host, parse_host
from zkpy.base.membership import ClientAddress

_NUMBER: Final = re.compile(r"[+-]?(?:0[xX][0-9a-fA-F]+|[0-9]{1,18})")
INT_MAX: Final = 2**31 - 1
BACKLOG: Final = 1024


@attrs.frozen
class Corrected:
    """A value that counts as another one."""

    value: object
    how: str
    """The part of the warning that explains it."""
    text: str = ""
    """The value that counts, as one would write it; "" if it is the one that was given."""


def whole(low: int, high: int = INT_MAX, unit: str = "") -> Callable[[str], int]:
    """A whole number, also in hexadecimal as Java reads `0xfffff`."""
    bounds = f", {low} or more" if high >= INT_MAX else f" from {low} to {high}"
    wanted = f"must be a whole number{' of ' + unit if unit else ''}{bounds if low >= -1 else ''}"

    def parse(text: str) -> int:
        if not _NUMBER.fullmatch(text):
            raise ValueError(wanted)
        number = int(text, 16 if "x" in text.lower() else 10)
        if not low <= number <= high:
            raise ValueError(wanted)
        return number

    return parse


def _integer(text: str, unit: str = "") -> int:
    """A whole number of 32 bits, as Java reads it."""
    return whole(-(2**31), INT_MAX, unit)(text)


def raised(low: int, unit: str = "", scale: int = 1) -> Callable[[str], int | Corrected]:
    """A whole number.  Below `low`, it is raised to `low` with a warning."""

    def parse(text: str) -> int | Corrected:
        number = _integer(text, unit)
        if number < low:
            return Corrected(low * scale, f"is raised to {low}", str(low))
        return number * scale

    return parse


def lowered(
    low: int, high: int, unit: str, why: str = "the most that zkpy allows"
) -> Callable[[str], int | Corrected]:
    """A limit.  Above `high`, it is lowered to `high` with a warning."""

    def parse(text: str) -> int | Corrected:
        number = whole(low, 2**63, unit)(text)
        if number > high:
            return Corrected(high, f"is lowered to {high} {unit}, {why}", str(high))
        return number

    return parse


def at_least(low: int, unit: str = "") -> Callable[[str], int]:
    """A whole number.  Below `low`, it means `low`, as in ZooKeeper."""
    return lambda text: max(_integer(text, unit), low)


bound: Final = at_least(0)
"""A limit; 0 or less means no limit."""


def failover(text: str) -> int:
    """A value in seconds would cause one election after another."""
    value = _integer(text, "milliseconds")
    if value and not 100 <= value <= INT_MAX:
        raise ValueError(f"must be 0, or from 100 to {INT_MAX} milliseconds")
    return value


def backlog(text: str) -> int:
    """-1 means the default, as in ZooKeeper."""
    size = whole(-1)(text)
    return BACKLOG if size == -1 else size


def snapshot_size(text: str) -> int:
    """Kilobytes -> bytes; 0 or less means no limit, as in ZooKeeper."""
    size = whole(-(2**40), 2**40, "kilobytes")(text)
    return size * 1024 if size > 0 else 2**62


_FLAGS: Final = {"true": True, "yes": True, "false": False, "no": False}


def flag(text: str) -> bool:
    try:
        return _FLAGS[text.lower()]
    except KeyError:
        raise ValueError("must be true or false") from None


_MEANT: Final = {**_FLAGS, "on": True, "1": True, "off": False, "0": False}


def switch(
    word: str, *, off: bool = False, exact: bool = False
) -> Callable[[str], bool | Corrected]:
    """A flag that ZooKeeper compares with one word: that word switches it on (or `off`), and
    every other value does the opposite.

    Here true, false, yes and no mean what they say, unless `exact`; 1, 0, on and off are read as in
    ZooKeeper.  If that is not what the value says, or not how ZooKeeper reads it, there is a
    warning.
    """

    wanted = "yes or no" if word in ("yes", "no") else "true or false"

    def parse(text: str) -> bool | Corrected:
        low = text.lower()
        meant = _MEANT.get(low)
        if meant is None:
            raise ValueError(f"must be {wanted}")
        theirs = ((text if exact else low) == word) is not off
        if theirs is meant:
            return meant
        if low in _FLAGS and not exact:
            return Corrected(meant, f"is {_ON[meant]}: ZooKeeper takes only {word} for that")
        return Corrected(
            theirs,
            f"is {_ON[theirs]}: as in ZooKeeper, only {word} switches it {_ON[meant]}",
            _OPPOSITE[word],
        )

    return parse


_ON: Final = {True: "on", False: "off"}
_OPPOSITE: Final = {"true": "false", "false": "true", "yes": "no", "no": "yes"}
system_property: Final = switch("true")


def protection(text: str) -> bool | Corrected:
    """A property that protects something.  Neither reading of 1 is safe there: one locks clients
    out, the other lets strangers in."""
    value = system_property(text)
    if isinstance(value, Corrected) and not value.value:
        raise ValueError("must be true or false: ZooKeeper reads that as false")
    return value


def string(text: str) -> str:
    if not text:
        raise ValueError("must not be empty")
    if "\0" in text:
        raise ValueError("must not contain a null character")
    return text


_SLIPS: Final = {
    r"\s([#!;]|//)": "a comment needs a line of its own",
    "^[\"'\u2018-\u201f]|[\"'\u2018-\u201f]$": "write it without quotes",
    "^~": "~ is not replaced here: write the whole path",
    r"\$|\{\{|<.*>|%\w+%|@\w+@": "was a variable of a template not set?",
    r"^[A-Za-z]:": "this is a path of Windows",
}
"""Pattern -> what to tell people whose value has it."""


def find_slip(text: str, *, wants_url: bool = False) -> str | None:
    slips = _SLIPS if wants_url else _SLIPS | {r"^\w+:/": "write a path, not a URL"}
    return next((said for pattern, said in slips.items() if re.search(pattern, text)), None)


def unicode(text: str) -> str:
    """Text that can be encoded; only names of files may contain other bytes."""
    if any("\ud800" <= each <= "\udfff" for each in text):
        raise ValueError("must be in UTF-8")
    return string(text)


def listen_host(text: str) -> str:
    """A host on which this server listens.  A wrong name is refused here, since the look-up
    would fail without naming the line."""
    host = parse_host(text)
    return check_host(host) if host else host


def url_path(text: str) -> str:
    """The part of a URL before the names of the commands."""
    if not re.fullmatch(r"(/[A-Za-z0-9._~-]+)+/?", text):
        raise ValueError("must be a path like /commands")
    if text.rstrip("/") == "/metrics":
        raise ValueError("must be another path: /metrics has the metrics")
    return text.rstrip("/")


def words(text: str) -> tuple[str, ...] | Corrected:
    """`4lw.commands.whitelist`; srvr is always allowed, as in ZooKeeper."""
    words = [word.strip() for word in text.split(",")]
    found = tuple(dict.fromkeys([word for word in words if word] + ["srvr"]))
    strange = next((word for word in found if not re.fullmatch(r"\*|[0-9A-Za-z]{4}", word)), None)
    if strange is None:
        return found
    return Corrected(found, f"allows nothing by {strange}: write srvr,ruok, or * for all")


def names(text: str) -> tuple[str, ...]:
    return tuple(name.strip() for name in string(text).split(","))


def host_names(text: str) -> tuple[str, ...]:
    """Names without scheme or port.  `*` stands for any name, `*.example.org` for a domain."""
    found = names(text)
    try:
        for name in found:
            if name != "*":
                check_host(name.removeprefix("*."))
    except ValueError as why:
        raise ValueError(f"must list host names, such as zk.example.org,*.lan: {why}") from None
    return found


def networks(text: str) -> tuple[str, ...]:
    """Networks such as 10.0.0.0/8, or single addresses."""
    try:
        return tuple(str(ipaddress.ip_network(name)) for name in names(text))
    except ValueError as why:
        raise ValueError(f"must list networks, such as 10.0.0.0/8,fd00::/8: {why}") from None


def datacenter(text: str) -> str:
    """The name of a data centre: a label of DNS names, and so the same in any case."""
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,63}", text):
        raise ValueError("must be a name of letters, digits, - and _, such as dc1")
    return text.lower()


def datacenters(text: str) -> dict[str, tuple[ClientAddress, ...]]:
    """Names of data centres, and the HTTP ports of the members there."""
    found = {}
    try:
        for each in names(text):
            name, _, members = each.partition("=")
            places = [urlsplit(f"//{member.strip()}") for member in members.split("|")]
            found[datacenter(name)] = tuple(
                [
                    ClientAddress(check_host(place.hostname or ""), place.port or 0)
                    for place in places
                ]
            )
    except ValueError as why:
        raise ValueError(f"{_DATACENTERS}: {why}") from None
    if any(not member.port for members in found.values() for member in members):
        raise ValueError(f"{_DATACENTERS}: a port is missing")
    return found


_DATACENTERS: Final = "must name data centres and their members, such as dc2=zk1:8500|zk2:8500"


def znode(text: str) -> str:
    """The path of a znode, not the root."""
    if not re.fullmatch(r"(/(?!\.\.?(/|$))[^/\s]+)+", text) or is_system(text):
        raise ValueError("must be the path of a znode of your own, such as /services")
    return text


def is_system(path: str) -> bool:
    return re.match(r"/(zookeeper|zkpy)(/|$)", path) is not None


def purge_interval(text: str) -> bool:
    """Whether old snapshots and logs are removed at all.

    The server removes them after every new snapshot, whatever the interval."""
    if not re.fullmatch(r"[+-]?\d+(ms|s|m|h|d)?", text):
        raise ValueError("must be a whole number of hours, 0 for never")
    return int(re.sub(r"[a-z]", "", text)) > 0


_HASHES: Final = {
    **dict.fromkeys(("SHA1", "SHA-1", "SHA"), "sha1"),
    **{f"SHA-{bits}": f"sha{bits}" for bits in (224, 256, 384, 512)},
    **{f"SHA3-{bits}": f"sha3_{bits}" for bits in (224, 256, 384, 512)},
    "MD5": "md5",
}
"""Java's names, in any case -> those of `hashlib`."""


def hash_name(text: str) -> str:
    try:
        return _HASHES[text.upper()]
    except KeyError:
        raise ValueError(f"must be one of {', '.join(_HASHES)}") from None


def election(text: str) -> int:
    if text != "3":
        raise ValueError("must be 3: there is no other election algorithm")
    return 3


port: Final = whole(0, 65535)
ms: Final = whole(1, unit="milliseconds")
count: Final = whole(0)
tokens: Final = whole(1, unit="tokens")
