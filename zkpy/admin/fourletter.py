"""Four-letter words: a command's answer as the text that ZooKeeper sends.

A short answer is one piece, a long one is made piece by piece while it is sent.
"""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from zkpy.admin.commands import COMMANDS
from zkpy.admin.long_answers import Hidden, in_pieces
from zkpy.admin.tables import dump_sessions, expiry_of
from zkpy.admin.view import NS_PER_MS, Answer, ConnectionView, ServerView, tables_of
from zkpy.base.zxid import show
from zkpy.wire.codes import OpCode

NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests\n"


def answer(
    word: str, view: ServerView, whitelist: Iterable[str], read_only_mode: bool
) -> Iterator[bytes]:
    """The text for `word`, in pieces."""
    return in_pieces(_render(word, view, is_allowed(word, whitelist, read_only_mode)))


def is_allowed(word: str, whitelist: Iterable[str], read_only_mode: bool) -> bool:
    """Read-only mode needs isro, with which clients look for a writable server."""
    return word in whitelist or "*" in whitelist or (word == "isro" and read_only_mode)


def _render(word: str, view: ServerView, allowed: bool) -> Iterator[str]:
    command = _COMMANDS[word]
    if not allowed:
        yield f"{word} is not executed because it is not in the whitelist.\n"
    elif command.needs_service and not view.mode:
        why = view.status.why_idle
        yield NOT_SERVING + (f"{why}\n" if why else "")
    elif word == "dump":
        yield from _show_dump(view)
    else:
        text = _TEXTS[word](command.run(view))
        yield from (text,) if isinstance(text, str) else text
        if word == "srvr" and view.earliest_point_ms:  # Some parsers allow only one colon.
            yield f"Earliest point: {view.earliest_point_ms}\n"
        if word == "srvr" and view.status.unreachable:
            yield f"Cannot reach: {view.status.unreachable}\n"


def _show_access(found: Answer) -> str:
    read_only = found["read_only"]
    return "null" if read_only is None else "ro" if read_only else "rw"


def _show_pairs(found: Answer, line: str = "{}={}\n") -> str:
    return "".join(line.format(*each) for each in found.items())


def _show_configuration(found: Answer) -> str:
    """ZooKeeper ends the members with the version of their set, in hexadecimal."""
    pairs: dict[str, Any] = dict(found)
    members = pairs.pop("membership", None)
    text = _show_pairs(pairs)
    return text if members is None else "\n".join([f"{text}membership: ", *members])


def _show_digests(found: dict[str, Any]) -> str:
    return "".join(f"{zxid:x}: {digest}\n" for zxid, digest in found["digests"])


def _show_connections(found: dict[str, Any]) -> Iterator[str]:
    yield from (f"{_show_whole(each)}\n" for each in found["connections"])
    yield "\n"


def _show_dump(view: ServerView) -> Iterator[str]:
    found: Mapping[str, Any] = dump_sessions(view)
    yield "SessionTracker dump:\n"
    yield from _show_sessions(found, view.status.sessions)
    yield f"ephemeral nodes dump:\nSessions with Ephemerals ({len(tables_of(view).owners())}):\n"
    for session, paths in found["session_id_to_ephemeral_paths"]:
        yield f"{show(session)}:\n"
        yield from _indent(paths)
    yield "Connections dump:\nConnections "
    buckets: dict[int, list[str]] = {}
    for each in found["connections"]:
        line = f"ip: /{each.address} sessionId: {show(each.session)}"
        buckets.setdefault(expiry_of(view, each), []).append(line)
        yield ""
    yield from _show_sets(dict(sorted(buckets.items())))


def _show_sessions(found: Mapping[str, Any], count: int) -> Iterator[str]:
    """By expiry where this server expires them: its local sessions, and as leader all others."""
    local = found["expiry_time_to_local_session_ids"]
    tracked = found["expiry_time_to_session_ids"]
    if local is not None:
        yield "Local Session "
        yield from _show_sets(local, show)
    if tracked is not None:
        yield "Session " if local is None else "Global Session "
        yield from _show_sets(tracked, show)
        return
    yield f"Global Sessions({count}):\n"
    for session, timeout_ms in found["session_id_to_timeout"]:
        yield f"{show(session)}\t{timeout_ms}ms\n"


def _show_sets(
    sets: Mapping[int, Collection[Any]], write: Callable[[Any], str] = str
) -> Iterator[str]:
    """The groups that expire together, the earliest first."""
    yield f"Sets ({len(sets)})/({sum(map(len, sets.values()))}):\n"
    for at, each in sets.items():
        yield f"{len(each)} expire at {_date(at)}:\n"
        yield from _indent(map(write, each))


def _indent(lines: Iterable[str]) -> Iterator[str]:
    return (f"\t{line}\n" for line in lines)


def _date(wall_ms: int) -> str:
    """As Java's Date prints itself."""
    return time.strftime("%a %b %d %H:%M:%S %Z %Y", time.localtime(wall_ms / 1000))


def _show_watches(found: dict[str, Any]) -> Iterator[str]:
    for session, paths in found["session_id_to_watched_paths"]:
        yield f"{show(session)}\n"
        yield from _indent(map(_escape, paths))
    yield "\n"


def _show_watches_by_path(found: dict[str, Any]) -> Iterator[str]:
    for row in found["path_to_session_ids"]:
        if isinstance(row, Hidden):
            yield ""
            continue
        path, sessions = row
        yield f"{_escape(path)}\n"
        yield from _indent(map(show, sessions))
    yield "\n"


def _escape(path: str) -> str:
    """Clients may watch any text; its control characters must not reach a terminal."""
    return path if path.isprintable() else path.encode("unicode_escape").decode()


def _show_watch_summary(found: Answer) -> str:
    return (
        f"{found['num_connections']} connections watching {found['num_paths']} paths\n"
        f"Total watches:{found['num_total_watches']}\n"
    )


def _show_stat(found: Answer) -> Iterator[str]:
    connections = found["connections"]
    assert isinstance(connections, Iterable)
    yield f"{_head(found)}Clients:\n"
    yield from (f"{_show_connection(each)}\n" for each in connections)
    yield f"\n{_tail(found)}"


def _show_connection(each: ConnectionView) -> str:
    return (
        f" /{each.address}[{int(each.reading)}]"
        f"(queued={each.queued},recved={each.received},sent={each.sent})"
    )


def _show_whole(each: ConnectionView) -> str:
    brief = _show_connection(each)
    if not each.session:
        return brief
    xid = f",lcxid=0x{each.last_xid:x}" if each.last_xid >= 0 else ""
    latency = each.latency
    return (
        f"{brief[:-1]},sid={show(each.session)},lop={name_operation(each.last_opcode)}"
        f",est={each.opened_ms},to={each.timeout_ms}{xid},lzxid={show(each.last_zxid)}"
        f",lresp={each.last_response_ms},llat={latency.last // NS_PER_MS}"
        f",minlat={latency.least // NS_PER_MS}"
        f",avglat={latency.total // NS_PER_MS // max(latency.count, 1)}"
        f",maxlat={latency.greatest // NS_PER_MS})"
    )


def name_operation(opcode: int) -> str:
    """ZooKeeper's short names; NA for what it does not name."""
    return _OPERATIONS.get(opcode, "NA")


def _head(found: Answer) -> str:
    version = f"Zookeeper version: {found['version']}\n"
    if found["read_only"]:
        return version + "READ-ONLY mode; serving only read-only clients\n"
    return version


def _tail(found: Answer) -> str:
    zxid = found["last_processed_zxid"]
    assert isinstance(zxid, int)
    return (
        f"Latency min/avg/max: {found['min_latency']}/{found['avg_latency']}"
        f"/{found['max_latency']}\n"
        f"Received: {found['packets_received']}\n"
        f"Sent: {found['packets_sent']}\n"
        f"Connections: {found['num_alive_client_connections']}\n"
        f"Outstanding: {found['outstanding_requests']}\n"
        f"Zxid: {zxid:#x}\n"
        f"Mode: {found['server_state']}\n"
        f"Node count: {found['node_count']}\n" + _show_proposals(found["proposal_stats"])
    )


def _show_proposals(sizes: object) -> str:
    if sizes is None:
        return ""
    assert isinstance(sizes, tuple)
    return f"Proposal sizes last/min/max: {'/'.join(map(str, sizes))}\n"


_COMMANDS: Final = {command.word: command for command in COMMANDS}
_OPERATIONS: Final[dict[int, str]] = {
    OpCode.CREATE_SESSION: "SESS",
    OpCode.CLOSE_SESSION: "CLOS",
    OpCode.PING: "PING",
    OpCode.MULTI: "MULT",
    OpCode.MULTI_READ: "MLTR",
    OpCode.CREATE: "CREA",
    OpCode.CREATE2: "CREA",
    OpCode.CREATE_TTL: "CREA",
    OpCode.CREATE_CONTAINER: "CREA",
    OpCode.DELETE: "DELE",
    OpCode.SET_DATA: "SETD",
    OpCode.RECONFIG: "RECO",
    OpCode.SET_ACL: "SETA",
    OpCode.SYNC: "SYNC",
    OpCode.CHECK: "CHEC",
    OpCode.EXISTS: "EXIS",
    OpCode.GET_DATA: "GETD",
    OpCode.SET_WATCHES: "SETW",
    OpCode.SET_WATCHES2: "STW2",
    OpCode.ADD_WATCH: "ADDW",
    OpCode.GET_ACL: "GETA",
    OpCode.GET_CHILDREN: "GETC",
    OpCode.GET_CHILDREN2: "GETC",
    OpCode.GET_ALL_CHILDREN_NUMBER: "GETACN",
    OpCode.CHECK_WATCHES: "CHKW",
    OpCode.REMOVE_WATCHES: "REMW",
    OpCode.WHO_AM_I: "HOMI",
    OpCode.GET_EPHEMERALS: "GETE",
}
_TEXTS: Final[dict[str, Callable[[Any], Iterable[str]]]] = {
    "conf": _show_configuration,
    "cons": _show_connections,
    "crst": lambda found: "Connection stats reset.\n",
    "dirs": lambda found: _show_pairs(found, "{}: {}\n"),
    "envi": lambda found: "Environment:\n" + _show_pairs(found),
    "gtmk": lambda found: str(found["tracemask"]),
    "hash": _show_digests,
    "isro": _show_access,
    "mntr": lambda found: _show_pairs(found, "zk_{}\t{}\n"),
    "ruok": lambda found: "imok",
    "srst": lambda found: "Server stats reset.\n",
    "srvr": lambda found: _head(found) + _tail(found),
    "stat": _show_stat,
    "stmk": lambda found: str(found["tracemask"]),
    "wchc": _show_watches,
    "wchp": _show_watches_by_path,
    "wchs": _show_watch_summary,
}
