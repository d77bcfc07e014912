"""Published configurations: their history and subscribers, and edits that become revisions.

`zkpy.formats.configurations` has the znodes.  The console knows no schema, so only subscribers can
tell whether the values fit.
"""

import uuid
from itertools import islice
from typing import Any, Final

import attrs

from zkpy.base.errors import ZkError
from zkpy.base.words import counted
from zkpy.console.members import BAD, CARE
from zkpy.console.tree import AT_ONCE, SHOWN_BYTES, Reader, Refused, refusal_of
from zkpy.console.znode_purposes import ROWS_MAX, TIME_MS_MAX, Purpose
from zkpy.formats import configurations as formats
from zkpy.formats.configurations import HISTORY, SUBSCRIBERS, Document, history_name
from zkpy.state.paths import prefix_of
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    CreateRequest,
    DeleteRequest,
    ErrorResponse,
    ExistsRequest,
    SetDataRequest,
)

_STATES: Final = ("refused", "behind", "current")
"""The order in which the page lists subscribers."""


@attrs.frozen
class Edit:
    """What the page and the server say about a new revision, beside its values."""

    version: int
    """The version of the znode that the page has read."""
    at: int
    by: str
    note: str
    restores: int = 0


def _copy_path(path: str, revision: int) -> str:
    return f"{prefix_of(path)}{HISTORY}/{history_name(revision)}"


def _copy_names(reader: Reader, path: str) -> list[str]:
    return list(islice(reader.names(prefix_of(path) + HISTORY), AT_ONCE))


async def _read_header(reader: Reader, path: str) -> formats.Header | None:
    try:
        return formats.decode_header((await reader.data_of(path))[:SHOWN_BYTES])
    except ValueError:
        return None


async def is_configuration(reader: Reader, path: str) -> bool:
    """The history tells, too, because another tool may have overwritten the znode itself."""
    if prefix_of(path) + HISTORY not in reader.tables.tree.nodes:
        return False
    if await _read_header(reader, path):
        return True
    revisions = formats.kept_revisions(_copy_names(reader, path))
    return bool(revisions and await _read_header(reader, _copy_path(path, revisions[-1])))


async def warn_of_refusals(reader: Reader, path: str, use: Purpose | None) -> Purpose | None:
    """Return a znode's entry in the list of uses, with a warning if subscribers refuse it."""
    if not await is_configuration(reader, path):
        return use
    try:
        found = await reader.client.request(OpCode.EXISTS, ExistsRequest(path, False))
    except ZkError as why:
        if why.code not in (ErrorCode.NO_NODE, ErrorCode.NO_AUTH):
            raise
        return None
    version = found.stat.version
    folder = prefix_of(path) + SUBSCRIBERS
    subscribers = await _list_subscribers(reader, folder, version, only_problems=True)
    is_overwritten = await _is_overwritten(reader, path, version)
    return _add_warning(use, path, subscribers, is_overwritten=is_overwritten)


async def _is_overwritten(reader: Reader, path: str, version: int) -> bool:
    header = await _read_header(reader, path)
    return header is None or header.revision < version


def _add_warning(
    use: Purpose | None, path: str, subscribers: list[dict[str, Any]], *, is_overwritten: bool
) -> Purpose | None:
    if is_overwritten:
        says = "Subscribers refuse this znode, which another tool has written. Edit or roll back."
        return Purpose("Configuration", path, says, BAD)
    refusals = [row["state"] for row in subscribers].count("refused")
    if use is None or not refusals:
        return use
    says = f"{use.says}; refused by {counted(refusals, 'subscriber')}"
    return attrs.evolve(use, says=says, level=CARE)


async def add_details(reader: Reader, node: dict[str, Any]) -> None:
    """Add the history and the subscribers to what `Reader.read` has returned."""
    path, version = node["path"], node["stat"]["version"]
    is_overwritten = await _is_overwritten(reader, path, version)
    folder = prefix_of(path) + SUBSCRIBERS
    subscribers = await _list_subscribers(reader, folder, version)
    states = [row["state"] for row in subscribers]
    use = Purpose(**node["use"]) if node["use"] else None
    if use := _add_warning(use, path, subscribers, is_overwritten=is_overwritten):
        node["use"] = attrs.asdict(use)
    node["configuration"] = {
        "is_overwritten": is_overwritten,
        "history": await _list_history(reader, path),
        "folder": folder,
        "subscribers": subscribers[:ROWS_MAX],
        "counts": {state: states.count(state) for state in _STATES},
    }


def list_reports(reader: Reader, path: str) -> tuple[str, list[str]]:
    """Return the folder of a configuration's reports, and the first reports in it."""
    folder = prefix_of(path) + SUBSCRIBERS
    return folder, [f"{folder}/{name}" for name in islice(reader.names(folder), ROWS_MAX)]


async def _list_history(reader: Reader, path: str) -> list[dict[str, Any]]:
    rows = []
    admitted = _readers_of(reader, path)
    is_protected = ("world", "anyone") not in admitted
    for revision in reversed(formats.kept_revisions(_copy_names(reader, path))[-ROWS_MAX:]):
        copy = _copy_path(path, revision)
        if header := await _read_header(reader, copy):
            row = attrs.asdict(header) | {"revision": revision, "path": copy}
            row["at"] = min(max(header.at, 0), TIME_MS_MAX)
            row["is_more_open"] = is_protected and not _readers_of(reader, copy) <= admitted
            rows.append(row)
        await reader.rest()
    return rows


def _readers_of(reader: Reader, path: str) -> set[tuple[str, str]]:
    """A digest of `x` matches no login.  A publisher writes it if it cannot see the real one."""
    entries = [entry for entry in reader.tables.tree.acl_of(path) if entry.perms & Perm.READ]
    return {(entry.scheme, entry.id) for entry in entries if not entry.id.endswith(":x")}


async def _list_subscribers(
    reader: Reader, folder: str, revision: int, *, only_problems: bool = False
) -> list[dict[str, Any]]:
    rows = []
    for name in list(islice(reader.names(folder), AT_ONCE)):
        path = f"{folder}/{name}"
        await reader.rest()
        # A request for each report of each configuration would delay the list of uses by seconds.
        if only_problems and formats.NO_PROBLEM in (reader.tables.tree.nodes.get(path) or b""):
            continue
        if report := formats.decode_report((await reader.data_of(path))[:SHOWN_BYTES]):
            rows.append(attrs.asdict(report) | {"state": report.state(revision), "path": path})
    return sorted(rows, key=lambda row: (_STATES.index(row["state"]), row["name"]))


async def edit(reader: Reader, path: str, data: bytes, how: Edit) -> dict[str, Any]:
    """Publish `data`, which are the values, or a whole document with them."""
    try:
        values = formats.parse(data)
    except ValueError as why:
        raise Refused(400, f"Nothing was published, because the text is {why}.") from None
    if isinstance(values, dict) and formats.is_document(values):
        values = values["values"]
    if not isinstance(values, dict):
        raise Refused(400, 'The values of a configuration are a JSON object, such as {"rate": 5}.')
    return await _publish(reader, path, values, how)


async def roll_back(reader: Reader, path: str, revision: object, how: Edit) -> dict[str, Any]:
    await reader.check_read(path)
    if type(revision) is not int:
        raise Refused(400, "A rollback names a revision.")
    try:
        values = formats.decode(await reader.data_of(_copy_path(path, revision))).values
    except ValueError:
        raise Refused(404, f"The history has no revision {revision} that you may read.") from None
    how = attrs.evolve(how, note=how.note or f"rollback to {revision}", restores=revision)
    return await _publish(reader, path, values, how)


async def _publish(reader: Reader, path: str, values: dict[str, Any], how: Edit) -> dict[str, Any]:
    revision = how.version + 1
    await reader.rest()
    try:
        data = formats.encode(
            Document(
                revision, uuid.uuid4().hex, how.at, how.by, how.note, values, restores=how.restores
            )
        )
    except (ValueError, RecursionError):
        raise Refused(400, "A value cannot be written as JSON in UTF-8.") from None
    if len(data) > formats.MAX_BYTES:
        raise Refused(413, f"A revision has at most {formats.MAX_BYTES:,} bytes.")
    await reader.catch_up()
    await reader.check_read(path)
    names = _copy_names(reader, path)
    keep = formats.guess_keep(formats.kept_revisions(names))
    writes: list[tuple[int, Record]] = [
        (int(OpCode.SET_DATA), SetDataRequest(path, data, how.version))
    ]
    for name in formats.names_to_purge(names, revision, keep):
        writes.append((int(OpCode.DELETE), DeleteRequest(f"{prefix_of(path)}{HISTORY}/{name}", -1)))
    # The tables have the whole ACL, whereas getACL would hide its digests from most users.
    acl = list(reader.tables.tree.acl_of(path))
    copy = CreateRequest(_copy_path(path, revision), data, acl, int(CreateMode.PERSISTENT))
    writes.append((int(OpCode.CREATE), copy))
    for result in (await reader.client.request(OpCode.MULTI, MultiRequest(writes))).results:
        if isinstance(result.body, ErrorResponse) and result.body.error:
            refused = refusal_of(ZkError(ErrorCode(result.body.error)))
            if result.body.error == ErrorCode.BAD_VERSION:
                refused.document["node"] = await reader.read(path)
            raise refused
    return {"version": revision}
