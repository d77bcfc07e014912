"""The parameters of a request, and those among them that all routes share."""

from functools import lru_cache
from typing import Final
from urllib.parse import unquote_plus

from zkpy.consul.durations import parse_ms
from zkpy.consul.errors import bad_request

WAIT_MS: Final = 300_000
WAIT_MAX_MS: Final = 600_000
"""How long a blocking query waits by default, and at most, as in Consul."""
PARAMETERS_MAX: Final = 200
_SAY_WHEN: Final = ("index", "hash", "wait", "stale", "consistent", "token")
"""Parameters that do not change the content of an answer."""
_ENTERPRISE: Final = {
    "ns": "namespace",
    "partition": "partition",
    "sg": "sameness group",
    "sameness-group": "sameness group",
    "segment": "network segment",
}


class Query:
    __slots__ = ("index", "is_consistent", "is_stale", "parameters", "wait_ms")

    def __init__(self, parameters: dict[str, tuple[str, ...]]) -> None:
        self.parameters = parameters
        self.index = 0
        """The index of the last answer that the client has seen; 0 if it does not want to wait."""
        self.wait_ms = WAIT_MS
        self.is_stale = "stale" in parameters
        self.is_consistent = "consistent" in parameters

    def first(self, name: str) -> str:
        values = self.parameters.get(name)
        return "" if values is None else values[0]

    def flag(self, name: str) -> bool:
        """A parameter without a value is on.  Raises Refusal."""
        if name not in self.parameters:
            return False
        value = self.first(name)
        if value in ("", "1", "t", "T", "true", "True", "TRUE"):
            return True
        if value in ("0", "f", "F", "false", "False", "FALSE"):
            return False
        raise bad_request(f"Invalid value for ?{name}")

    @property
    def is_blocking(self) -> bool:
        return bool(self.index or self.first("hash"))

    @property
    def selection(self) -> tuple[object, ...]:
        """Queries to one path with equal selections get equal answers."""
        return tuple([each for each in self.parameters.items() if each[0] not in _SAY_WHEN])


def parse_query(text: str) -> Query:
    """Parse what follows the question mark of a URL.  Raises Refusal."""
    if not text:
        return Query({})
    if text.count("&") >= PARAMETERS_MAX:
        raise bad_request(f"a request may have {PARAMETERS_MAX} parameters")
    found: dict[str, tuple[str, ...]] = {}
    for pair in filter(None, text.split("&")):
        name, _, value = pair.partition("=")
        if "%" in pair or "+" in pair:
            name, value = unquote_plus(name), unquote_plus(value)
        found[name] = (*found.get(name, ()), value)
    query = Query(found)
    if "index" in found:
        query.index = parse_whole(query.first("index"), "Invalid index")
    if "wait" in found:
        query.wait_ms = _parse_wait(query.first("wait"))
    if query.is_stale and query.is_consistent:
        raise bad_request("Cannot specify ?stale with ?consistent, conflicting semantics.")
    for name in _ENTERPRISE:
        if query.first(name) not in ("", "default", "_all"):
            raise bad_request(
                f'Invalid query parameter: "{name}": there is one {_ENTERPRISE[name]} here'
            )
    return query


def check_scope(what: str, name: str) -> None:
    """Refuse a namespace, partition or peer that a header or a body names.  Its data would mix with
    that of all others."""
    if name not in ("", "default"):
        raise bad_request(
            f"{what} is {name!r:.50}, but there are no namespaces, partitions or peers here: "
            "leave it out"
        )


def parse_whole(text: str, refusal: str) -> int:
    """A number of 64 bits; 0 for an empty text.  Raises Refusal."""
    if text and not (text.isascii() and text.isdigit() and len(text) <= 20 and int(text) < 2**64):
        raise bad_request(refusal)
    return int(text or 0)


@lru_cache(maxsize=16)
def _parse_wait(text: str) -> int:
    try:
        return min(parse_ms(text), WAIT_MAX_MS) or WAIT_MS
    except ValueError:
        raise bad_request("Invalid wait time") from None
