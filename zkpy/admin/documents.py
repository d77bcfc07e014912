"""The answers of commands as JSON, under the keys that ZooKeeper's AdminServer gives them.

In: a `ServerView`.  Out: the document in pieces of bytes.  Long tables (watches, ephemerals,
connections) are read and encoded while the pieces are asked for, so that a server with a
million watches serves its clients in between.

Where the answers differ from ZooKeeper's, besides what docs/reference/administration.md says:

    configuration          data_dir without version-2; the backlog in force, not -1
    dump                   times in ms of the wall clock, not since boot
    environment            python.* beside java.*, which is <NA>
    hash                   digest_version 0: the digest is zkpy's own
    initial_configuration  the settings of file and command line, without comments
    last_snapshot          before the first snapshot: the zxid ffffffffffffffff and the time -1
    observers              only the number (sid) of each observer
    system_properties      the same as initial_configuration, with `zookeeper.` in front
    server_stats, stats    without auth_failed_count, non_mtls... and provider_null
    voting_view, zabstate  addresses as configured, not resolved; no reachable... addresses
    zabstate               without a quorum: the actual state, such as election
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Any, Final

import attrs

from zkpy.admin.commands import (
    COMMANDS,
    WITHOUT_WORD,
    Command,
    describe_server,
    measure_directories,
    shown_id,
)
from zkpy.admin.fourletter import name_operation
from zkpy.admin.long_answers import PIECE_CHARACTERS, TEXT_CHARACTERS, Hidden, in_pieces
from zkpy.admin.tables import Rows as Pairs
from zkpy.admin.tables import dump_sessions, list_watches, list_watches_by_path
from zkpy.admin.view import NS_PER_MS, Answer, ConnectionView, ServerView, tables_of

NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests"
MORE_NAMES: Final = {"config": "configuration", "env": "environment"}
"""Further names that ZooKeeper has for a command."""
NEED_SERVICE: Final = ("ruok", "is_read_only")
"""As four-letter words these are answered while the server does not serve; over HTTP they are
not, as in ZooKeeper."""

BY_NAME: Final[dict[str, Command]] = {
    name: command
    for command in (*COMMANDS, *WITHOUT_WORD)
    if command.name != "set_trace_mask"  # there is none, see `web.UNBUILT`
    for name in (command.name, command.word)
    if name
} | {name: c for name, full in MORE_NAMES.items() for c in COMMANDS if c.name == full}


@attrs.define(frozen=True)
class Rows:
    """The members of an object, all of them arrays, made as they are asked for."""

    pairs: Pairs


@attrs.define(frozen=True)
class Items:
    """The elements of an array, made as they are asked for.  None stands for one that is left out:
    that takes work, too."""

    values: Iterator[object]


def needs_service(command: Command) -> bool:
    return command.needs_service or command.name in NEED_SERVICE


def document_of(command: Command, view: ServerView) -> dict[str, object]:
    """Runs the command.  `command` and `error` are the last members, as in ZooKeeper."""
    shape = _SHAPES.get(command.name)
    found = shape(view) if shape is not None else command.run(view)
    error = found.get("error")
    rest = {key: value for key, value in found.items() if key != "error"}
    return {**rest, "command": command.name, "error": error}


def refusal(name: str, why: str) -> dict[str, object]:
    return {"command": name, "error": why}


# --- the same things under other names -------------------------------------------------


def _configuration(view: ServerView) -> Answer:
    config, limits = view.config, view.config.limits
    return {
        "client_port": view.client_port,
        "data_dir": config.data_dir,
        "data_log_dir": config.log_dir,
        "tick_time": limits.tick_ms,
        "max_client_cnxns": limits.connections_per_address_max,
        "min_session_timeout": limits.session_timeout_min_ms,
        "max_session_timeout": limits.session_timeout_max_ms,
        "server_id": shown_id(view),
        "client_port_listen_backlog": config.listen_backlog,
    }


def _both_kinds(view: ServerView, show: Callable[[ConnectionView], Answer]) -> Answer:
    plain = (None if each.secure else show(each) for each in view.connections())
    secure = (show(each) if each.secure else None for each in view.connections())
    return {"connections": Items(plain), "secure_connections": Items(secure)}


def _connection(each: ConnectionView) -> Answer:
    brief = _brief_connection(each)
    if not each.session:
        return brief
    latency = each.latency
    return {
        **brief,
        "session_id": each.session,
        "last_operation": name_operation(each.last_opcode),
        "established": each.opened_ms,
        "session_timeout": each.timeout_ms,
        "last_cxid": each.last_xid,
        "last_zxid": each.last_zxid,
        "last_response_time": each.last_response_ms,
        "last_latency": latency.last // NS_PER_MS,
        "min_latency": latency.least // NS_PER_MS,
        "avg_latency": latency.total // NS_PER_MS // max(latency.count, 1),
        "max_latency": latency.greatest // NS_PER_MS,
    }


def _brief_connection(each: ConnectionView) -> dict[str, object]:
    return {
        "remote_socket_address": each.address,
        "interest_ops": int(each.reading),
        "outstanding_requests": each.queued,
        "packets_received": each.received,
        "packets_sent": each.sent,
    }


def _server(view: ServerView) -> Answer:
    found = dict(describe_server(view))
    dirs, sizes = measure_directories(view), view.status.sizes
    responses = _buffer_sizes(sizes.last, sizes.least, sizes.greatest)
    proposals: Any = found.pop("proposal_stats")
    node_count, version = found.pop("node_count"), found.pop("version")
    read_only = found.pop("read_only")
    figures = {
        **found,
        "fsync_threshold_exceed_count": view.metrics.slow_syncs,
        "client_response_stats": responses,
        "data_dir_size": dirs["datadir_size"],
        "log_dir_size": dirs["logdir_size"],
        "uptime": view.uptime_ms,
    }
    return {
        "version": version,
        "read_only": read_only,
        "server_stats": figures,
        "client_response": responses,
        **({} if proposals is None else {"proposal_stats": _buffer_sizes(*proposals)}),
        "node_count": node_count,
    }


def _buffer_sizes(last: int, least: int, greatest: int) -> Answer:
    return {"last_buffer_size": last, "min_buffer_size": least, "max_buffer_size": greatest}


def _clients(view: ServerView) -> Answer:
    return {**_server(view), **_both_kinds(view, _brief_connection)}


# --- what may be long ------------------------------------------------------------------


def _dump(view: ServerView) -> Answer:
    """Only the leader knows when a session expires."""
    found: Mapping[str, Any] = dump_sessions(view)
    expiries = found["expiry_time_to_session_ids"] or {}
    return {
        "expiry_time_to_session_ids": Rows(iter(expiries.items())),
        "session_id_to_ephemeral_paths": Rows(found["session_id_to_ephemeral_paths"]),
    }


def _digests(view: ServerView) -> Answer:
    """The digests are zkpy's own, and so match no version of ZooKeeper's."""
    digests = tables_of(view).digests()
    rows = ({"zxid": zxid, "digest_version": 0, "digest": digest} for zxid, digest in digests)
    return {"digests": Items(rows)}


def _rows(run: Callable[[ServerView], Answer]) -> Callable[[ServerView], Answer]:
    """The same command, its one value an object in pieces."""

    def shape(view: ServerView) -> Answer:
        found: Mapping[str, Any] = run(view)
        return {key: Rows(pairs) for key, pairs in found.items()}

    return shape


_SHAPES: Final[dict[str, Callable[[ServerView], Answer]]] = {
    "configuration": _configuration,
    "connections": lambda view: _both_kinds(view, _connection),
    "dump": _dump,
    "hash": _digests,
    "server_stats": _server,
    "stats": _clients,
    "watches": _rows(list_watches),
    "watches_by_path": _rows(list_watches_by_path),
}
"""Commands whose four-letter form has other names, or other parts."""


# --- bytes -----------------------------------------------------------------------------


def encode(document: Mapping[str, object]) -> Iterator[bytes]:
    """In pieces, laid out as ZooKeeper's: a member on each line, a space before the colon.  Some
    are empty: a part of the work is done, and there is nothing to show yet."""
    separator = "{\n"
    for key, value in document.items():
        head = f"{separator}  {json.dumps(key)} : "
        separator = ",\n"
        if isinstance(value, Rows):
            yield from in_pieces(chain([head, "{"], _show_rows(value.pairs), [" }"]))
        elif isinstance(value, Items):
            yield from in_pieces(chain([head, "["], _show_items(value.values), [" ]"]))
        else:
            yield (head + _show(value)).encode()
    yield b"\n}"


def _show_items(values: Iterable[object]) -> Iterator[str]:
    separator = " "
    for value in values:
        if value is None:
            yield ""
        else:
            yield separator + _show(value)
            separator = ",\n    "


def _show_rows(pairs: Pairs) -> Iterator[str | Hidden]:
    separator = " "
    for row in pairs:
        if isinstance(row, Hidden):
            yield row
            continue
        yield f"{separator}{json.dumps(str(row[0]))} : "
        yield from _show_list(row[1])
        separator = ",\n    "


def _show_list(values: Iterable[Any]) -> Iterator[str | Hidden]:
    """One session may have a million watches, or watches on paths of a megabyte."""
    separator, size = "[", 0
    some: list[Any] = []
    for value in values:
        if isinstance(value, Hidden):
            yield value
            continue
        some.append(value)
        size += max(len(value), TEXT_CHARACTERS) if isinstance(value, str) else TEXT_CHARACTERS
        if size >= PIECE_CHARACTERS:
            yield separator + _show(some)[1:-1]
            separator, size, some = ", ", 0, []
    yield separator + _show(some)[1:] if some or separator == "[" else "]"


def _show(value: object) -> str:
    """On one line: the encoder that makes several is not the one in C."""
    return json.dumps(value, separators=(", ", " : "))
