"""`zkpy log DIR|FILE`: prints a log, entry by entry.

It writes nothing and takes no lock, so it can run beside a server.  Exit code 0: the log is intact;
1: it cannot be read, or has damage that a crash cannot cause.
"""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

import click

from zkpy.base.effects import Entry, EntryKind
from zkpy.base.log_point import Point
from zkpy.base.words import counted
from zkpy.base.zxid import show as show_id
from zkpy.cli.formatting import quote_data, show_json, show_time
from zkpy.cli.log_selection import Selection
from zkpy.cli.parameters import LogPoint, ZnodePath
from zkpy.config.member_directory import find_data
from zkpy.state.keys.keyspaces import SPACES, request_of
from zkpy.storage import OsFileSystem
from zkpy.storage.fs import parent
from zkpy.storage.inspect import Segment, find_segments, open_segment
from zkpy.storage.reach import find_first_write, list_starts
from zkpy.wire import request_numbers
from zkpy.wire import txn as txns
from zkpy.wire.consul import Verb
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.protobuf_message import Message
from zkpy.wire.records import ACL
from zkpy.wire.txn import (
    CheckTxn,
    CloseSessionTxn,
    CreateSessionTxn,
    CreateTxn,
    DeleteTxn,
    ErrorTxn,
    KeysTxn,
    MultiTxn,
    SetACLTxn,
    SetDataTxn,
    Txn,
)

Fields = dict[str, Any]


@click.command()
@click.argument("path", metavar="DIR|FILE")
@click.option("--json", "as_json", is_flag=True, help="One JSON object per line.")
@click.option(
    "--data", "with_data", is_flag=True, help="Show the data of znodes instead of its size."
)
@click.option("--batches", is_flag=True, help="Print a line for each batch before its entries.")
@click.option(
    "--path",
    "znodes",
    type=ZnodePath(),
    multiple=True,
    help="Select the writes to this znode and below it. Repeatable.",
)
@click.option(
    "--key",
    "keys",
    metavar="PREFIX",
    multiple=True,
    help="Select the writes to the keys of etcd and Consul that begin like this, with the "
    "deletes of ranges and prefixes that cover such keys. Repeatable.",
)
@click.option("--since", type=LogPoint(), help="Begin at this zxid or time.")
@click.option("--before", "--until", type=LogPoint(), help="End just before this zxid or time.")
def log(
    path: str,
    as_json: bool,
    with_data: bool,
    batches: bool,
    znodes: tuple[str, ...],
    keys: tuple[str, ...],
    since: Point | None,
    before: Point | None,
) -> None:
    """Print the transactions in a log.

    DIR is a data directory (or dataLogDir, if that is set), FILE is one log file.
    Session passwords are never shown. A note at the end names the earliest point of an undo.

    Each line begins with a zxid and a time in UTC, which `zkpy restore --before` takes. Write a
    TIME as 2026-03-14T09:30:00Z or 2026-03-14T10:30+01:00.
    """
    show = show_json if as_json else _show_text
    selection = Selection(znodes, tuple(map(os.fsencode, keys)), since, before)
    is_damaged = False
    has_printed = False
    try:
        for fields in read_fields(path, with_data, batches, selection):
            click.echo(show(fields))
            has_printed = True
    except Damaged:
        is_damaged = True
    if not as_json:
        _note_earliest_point(find_data(path))
    if is_damaged:
        sys.exit(1)
    if not has_printed and not selection.is_everything:
        _note("no entry of this log matches")


def _note_earliest_point(path: str) -> None:
    fs = OsFileSystem(read_only=True)
    if not fs.is_dir(path):
        return
    logs = parent(find_segments(fs, path)[0])
    starts = list_starts(fs, logs, logs)
    if not starts:
        _note("the snapshots are not here, so ask `zkpy status` for the earliest point of an undo")
        return
    with suppress(FileNotFoundError, RemoteProtocolError):  # A purge, or damage that is reported.
        if entry := find_first_write(fs, logs, starts[0]):
            time = show_time(txns.decode(entry.data)[0].time_ms)
            _note(f"the earliest point of an undo is {show_id(entry.zxid)} ({time})")


class Damaged(Exception):
    """A part of the log is damaged; a message has said where."""


def read_fields(
    path: str, with_data: bool, batches: bool, selection: Selection | None = None
) -> Iterator[Fields]:
    fs = OsFileSystem(read_only=True)
    damaged = False
    for name in find_segments(fs, find_data(path)):
        try:
            segment = open_segment(fs, name)
        except FileNotFoundError:
            _note(f"{name}: the server has removed this file in the meantime")
            continue
        yield from _read_segment(segment, with_data, batches, selection or Selection())
        damaged |= _report(segment)
    if damaged:
        raise Damaged


def _read_segment(
    segment: Segment, with_data: bool, batches: bool, selection: Selection
) -> Iterator[Fields]:
    for batch in segment.batches():
        header = batch.header
        entries = list(filter(selection.includes, batch.entries))
        if batches and entries:
            yield {
                "batch": header.first,
                "last": header.last,
                "offset": batch.offset,
                "bytes": header.total_bytes,
                "committed": header.committed,
                "digest_zxid": header.digest_zxid,
                "digest": header.digest,
                "chain": header.chain_after,
            }
        for entry in entries:
            yield describe(entry, with_data)


def _report(segment: Segment) -> bool:
    """Print the problem of a segment, if any; return whether it is damage."""
    if segment.problem is not None:
        _note(f"{segment.path}: {segment.problem}")
    elif segment.torn:
        _note(f"{segment.path}: incomplete batch at byte {segment.end}; a server may be writing it")
    return segment.problem is not None


def _note(text: str) -> None:
    click.echo(f"zkpy: {text}", err=True)


# --- entries ------------------------------------------------------------------------


def describe(entry: Entry, with_data: bool) -> Fields:
    if entry.kind != EntryKind.TXN:
        kind = EntryKind(entry.kind).name.lower()
        return {"zxid": entry.zxid, "type": kind, "bytes": len(entry.data)}
    try:
        header, txn = txns.decode(entry.data)
    except RemoteProtocolError as why:
        return {"zxid": entry.zxid, "type": "unreadable", "why": str(why)}
    return {
        "zxid": entry.zxid,
        "time": header.time_ms,
        "session": header.session,
        "cxid": header.cxid,
        **({"local": True} if request_numbers.is_of_local_session(header.number) else {}),
        **describe_txn(txn, with_data),
    }


def describe_txn(txn: Txn, with_data: bool) -> Fields:
    name, fields = _TXNS[type(txn)]
    return {"type": name, **fields(txn, with_data)}


def _create(txn: CreateTxn, with_data: bool) -> Fields:
    owner = {"owner": txn.owner} if txn.owner else {}
    return {"path": txn.path, **_data(txn.data, with_data), **owner, "acl": _acl(txn.acl)}


def _data(data: bytes | None, with_data: bool) -> Fields:
    if data is None:
        return {"bytes": None}
    return {"bytes": len(data)} | ({"data": data} if with_data else {})


def _acl(acl: tuple[ACL, ...]) -> list[str]:
    return [f"{each.scheme}:{each.id}:{each.perms}" for each in acl]


def _multi(txn: MultiTxn, with_data: bool) -> Fields:
    return {"txns": [describe_txn(each, with_data) for each in txn.txns]}


def _keys(txn: KeysTxn, with_data: bool) -> Fields:
    space = SPACES.get(txn.space, str(txn.space))
    try:
        return {"space": space, **_request(request_of(txn), with_data)}
    except RemoteProtocolError as why:
        return {"space": space, "request": str(why)}


def _request(request: Message, with_data: bool) -> Fields:
    """A request of etcd's, with the fields that are set, by their names there."""
    fields: Fields = {"request": type(request).__name__.removesuffix("Request")}
    for name, value in vars(request).items():
        if name == "value" and not with_data:
            fields["bytes"] = len(value)
        else:
            fields[name] = _plain(value, with_data)
    return fields


def _plain(value: Any, with_data: bool) -> Any:
    if isinstance(value, Message):
        return _request(value, with_data)
    if isinstance(value, list):
        return [_plain(each, with_data) for each in value]
    return value


_TXNS: Final[dict[type, tuple[str, Callable[[Any, bool], Fields]]]] = {
    CreateTxn: ("create", _create),
    DeleteTxn: ("delete", lambda txn, _: {"path": txn.path}),
    SetDataTxn: (
        "setData",
        lambda txn, data: {"path": txn.path, **_data(txn.data, data), "version": txn.version},
    ),
    SetACLTxn: (
        "setACL",
        lambda txn, _: {"path": txn.path, "acl": _acl(txn.acl), "version": txn.aversion},
    ),
    CheckTxn: ("check", lambda txn, _: {"path": txn.path, "version": txn.version}),
    CreateSessionTxn: ("createSession", lambda txn, _: {"timeout": txn.timeout_ms}),
    CloseSessionTxn: ("closeSession", lambda txn, _: {}),
    ErrorTxn: ("error", lambda txn, _: {"code": txn.code}),
    MultiTxn: ("multi", _multi),
    KeysTxn: ("keys", _keys),
}


# --- lines --------------------------------------------------------------------------


def _show_text(fields: Fields) -> str:
    if "batch" in fields:
        return (
            f"--- batch {show_id(fields['batch'])} to {show_id(fields['last'])} at "
            f"{fields['offset']}: {fields['bytes']} bytes, committed "
            f"{show_id(fields['committed'])}, digest {fields['digest']:#x} at "
            f"{show_id(fields['digest_zxid'])}"
        )
    parts = [show_id(fields.pop("zxid"))]
    if "time" in fields:
        parts += [show_time(fields.pop("time")), show_id(fields.pop("session"))]
        parts.append(f"cxid {fields.pop('cxid')}")
    if "local" in fields:
        parts.append("local session")
    return "  ".join([*parts, _show_txn(fields)])


def _show_txn(fields: Fields) -> str:
    if "request" in fields:
        return " ".join(_show_field(name, value) for name, value in fields.items())
    shown = [str(fields["type"])]
    shown += [f(fields[key]) for key, f in _PARTS.items() if key in fields]
    return " ".join(shown)


def _show_field(name: str, value: Any) -> str:
    """A field of a request to a keyspace, whose names are too many for `_PARTS`."""
    if name in ("type", "space", "request"):
        return str(value)
    if name == "verb" and value in list(Verb):
        return f"verb {value} ({Verb(value).name.lower()})"
    if name == "bytes":
        return _show_bytes(value)
    if isinstance(value, dict):
        return f"{name} ({' '.join(_show_field(*each) for each in value.items())})"
    if isinstance(value, list):
        return " ".join(_show_field(name, each) for each in value)
    return f"{name} {quote_data(value) if isinstance(value, bytes) else value}"


def _show_bytes(size: int | None) -> str:
    return "no data" if size is None else counted(size, "byte")


def _show_multi(items: list[Fields]) -> str:
    return "[" + "; ".join(map(_show_txn, items)) + "]"


_PARTS: Final[dict[str, Callable[[Any], str]]] = {
    "path": quote_data,
    "bytes": _show_bytes,
    "data": quote_data,
    "version": lambda version: f"version {version}",
    "owner": lambda owner: f"owner {show_id(owner)}",
    "acl": lambda acl: "acl " + ",".join(acl),
    "timeout": lambda ms: f"{ms} ms",
    "code": str,
    "why": str,
    "txns": _show_multi,
}
