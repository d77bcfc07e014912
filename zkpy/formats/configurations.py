"""The znodes of a published configuration.

    PATH                         the document in force; empty until the first publish
    PATH/history/<revision>      the same bytes, once more, for each of the last revisions
    PATH/subscribers/<32 hex>    ephemeral: the report of a subscriber that has a name

Documents and reports are JSON in UTF-8:

    {"format":1,"revision":7,"id":"<32 hex>","at":1700000000000,"by":"ops","note":"","values":{...}}
    {"format":1,"name":"web-1","revision":6,"seen":7,"problem":"rate: not an int"}

A rollback also has `"restores":<revision>` before its values.  The values of a text file are
`{"zkpy:text":"..."}`.

One document holds all values of a configuration, in one znode, so no reader can see half of a
publish. Several znodes with a manifest would do the same, but need more reads per subscriber, and
old values would have to be kept as long as a client may read an old manifest. The price of one
document is the limit on its size.

The revision is the znode's version with this document. So the server counts the revisions, and a
znode that another program wrote is noticed. A restore repeats revisions and versions, so only the
whole document, with its id, tells whether a subscriber has seen it before.
"""

import json
import re
from typing import Any, Final, Literal

import attrs

FORMAT: Final = 1
HISTORY: Final = "history"
SUBSCRIBERS: Final = "subscribers"
TEXT_KEY: Final = "zkpy:text"
NO_PROBLEM: Final = b'"problem":""'
"""Only a report without a problem has these bytes, because JSON escapes the quotes in a text."""
MAX_BYTES: Final = 500_000
"""The largest size of a document. A publish carries the document twice, in one request of less than
1 MiB (a server's default for jute.maxbuffer)."""
KEEP: Final = 20
PURGED_AT_ONCE: Final = 100
"""The most znodes of history that one publish deletes."""


@attrs.frozen
class Header:
    """What a publish says beside its values."""

    revision: int
    """The first revision is 1."""
    id: str
    """The id of this publish, which finds it again if its answer was lost."""
    at: int
    """The time of the publish in milliseconds, by the publisher's clock."""
    by: str
    note: str


@attrs.frozen
class Document(Header):
    """The contents of one publish, with its values in their plain form."""

    restores: int = attrs.field(default=0, kw_only=True, eq=False)
    """The revision that a rollback has published again, or 0."""
    values: dict[str, Any]


@attrs.frozen
class Report:
    """What a subscriber with a name says about itself."""

    name: str
    revision: int
    """The revision that the subscriber uses, or 0 if it has none."""
    seen: int
    """The last revision that the subscriber has found in force."""
    problem: str
    """Why the subscriber has refused the revision `seen`.  It is empty if there was no refusal."""

    def state(self, revision: int) -> Literal["behind", "refused", "current"]:
        """Return what the subscriber has done with `revision`, or with a later one."""
        if self.seen < revision:
            return "behind"
        if self.problem and not revision <= self.revision < self.seen:
            return "refused"
        return "current"


def encode(record: Document | Report) -> bytes:
    """Raises ValueError."""
    plain = {"format": FORMAT, **attrs.asdict(record, recurse=False)}
    if plain.get("restores") == 0:
        del plain["restores"]
    return json.dumps(plain, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def decode(data: bytes) -> Document:
    """Raises ValueError."""
    plain = parse(data)
    header = _read_fields(plain, Header)
    if not isinstance(plain.get("values"), dict):
        raise ValueError("not a configuration: values are no mapping")
    return Document(**header, restores=_read_restores(plain), values=plain["values"])


def _read_restores(plain: dict[str, Any]) -> int:
    restores = plain.get("restores")
    if type(restores) is int:
        return restores
    # Up to 0.4.0, only the default note marks a rollback.
    noted = re.fullmatch(r"rollback to (\d{1,10})", plain["note"])
    return int(noted[1]) if noted else 0


def decode_header(data: bytes) -> Header:
    """Read a publisher's document up to its values, which may be long.  Raises ValueError."""
    return Header(**_read_fields(parse(data.partition(b',"values":')[0] + b"}"), Header))


def decode_report(data: bytes) -> Report | None:
    """Return None if the data are something else."""
    try:
        return Report(**_read_fields(parse(data), Report))
    except ValueError:
        return None


def _read_fields(plain: Any, kind: type[Header | Report]) -> dict[str, Any]:
    if not isinstance(plain, dict) or plain.get("format") != FORMAT:
        raise ValueError(
            f"not written by a ConfigPublisher, in format {FORMAT}: to follow the JSON of another"
            " tool, subscribe with plain=True"
        )
    for field in attrs.fields(kind):
        if type(plain.get(field.name)) is not field.type:
            raise ValueError(f"not a configuration: {field.name} is missing or has the wrong type")
    return {name: plain[name] for name in attrs.fields_dict(kind)}


def parse(data: bytes) -> Any:
    """Read JSON.  Raises ValueError."""
    try:
        return json.loads(data, parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as why:
        raise ValueError(f"not JSON: {why}") from why


def _refuse_constant(name: str) -> float:
    raise ValueError(f"{name} is not JSON")


def is_document(plain: dict[str, Any]) -> bool:
    """Whether a JSON object is a whole document, and not only its values."""
    return {*plain, "restores"} == {"format", *attrs.fields_dict(Document)}


def text_of(values: dict[str, Any]) -> str | None:
    """Return the text, if a text file was published."""
    text = values.get(TEXT_KEY)
    if len(values) == 1 and isinstance(text, str):
        return text
    return None


# --- revisions -------------------------------------------------------------------------------


def history_name(revision: int) -> str:
    return f"{revision:010d}"


def revision_of(name: str) -> int | None:
    """None if this is not the name of a znode of history."""
    return int(name) if len(name) == 10 and name.isascii() and name.isdigit() else None


def kept_revisions(names: list[str]) -> list[int]:
    return sorted(revision for revision in map(revision_of, names) if revision is not None)


def guess_keep(revisions: list[int]) -> int:
    """Return `keep` for a tool.  It must not shorten the history of programs that keep more."""
    return max(KEEP, len(revisions))


def names_to_purge(names: list[str], revision: int, keep: int) -> list[str]:
    """The names to delete so that `keep` remain with this revision: the oldest first, and any that
    is in the way of this revision's name."""
    old = [kept for kept in kept_revisions(names) if kept <= revision - keep]
    stray = [kept for kept in kept_revisions(names) if kept >= revision]
    return [history_name(purged) for purged in stray + old][:PURGED_AT_ONCE]
