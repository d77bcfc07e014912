"""The table of commands: one row for each, with a function that returns its answer as a mapping.

A row knows nothing of how its answer is sent: `fourletter` makes text of it.
The names are those of ZooKeeper's AdminServer, the words its four-letter words.

zkpy has no trace log: gtmk and stmk answer ZooKeeper's default mask, which monitors expect, and
stmk changes nothing.
"""

import getpass
import os
import socket
import sys
from collections.abc import Callable
from typing import Final

import attrs

from zkpy.admin.figures import monitor, traffic
from zkpy.admin.members import (
    describe_leader,
    describe_zab,
    list_observers,
    member_lines,
    view_voters,
)
from zkpy.admin.tables import (
    dump_sessions,
    list_digests,
    list_watches,
    list_watches_by_path,
    summarise_watches,
)
from zkpy.admin.view import Answer, ServerView, version_text
from zkpy.config.properties import PREFIX

TRACE_MASK: Final = 306
_UNKNOWN: Final = "<NA>"
"""As ZooKeeper writes it."""


@attrs.define(frozen=True)
class Command:
    name: str
    word: str
    """The short name: a four-letter word, except in `WITHOUT_WORD`."""
    run: Callable[[ServerView], Answer]
    needs_service: bool = True
    """Refused with one line while the server does not serve clients."""
    changes: bool = False
    """Whether it changes something."""


def are_you_ok(view: ServerView) -> Answer:
    return {}


def is_read_only(view: ServerView) -> Answer:
    return {"read_only": view.mode == "read-only" if view.mode else None}


def describe_environment(view: ServerView) -> Answer:
    uname = os.uname()
    return {
        "zookeeper.version": version_text(),
        "host.name": socket.gethostname(),
        # Monitors look for these keys; there is no Java to describe.
        "java.version": _UNKNOWN,
        "java.vendor": _UNKNOWN,
        "java.home": _UNKNOWN,
        "python.version": sys.version.partition(" ")[0],
        "python.implementation": sys.implementation.name,
        "python.home": sys.prefix,
        "os.name": uname.sysname,
        "os.arch": uname.machine,
        "os.version": uname.release,
        "user.name": find_user(),
        "user.home": os.path.expanduser("~"),
        "user.dir": os.getcwd(),
        "os.memory.free": _show_memory("SC_AVPHYS_PAGES"),
        "os.memory.max": _show_memory("SC_PHYS_PAGES"),
        "os.memory.total": _show_memory("SC_PHYS_PAGES"),
    }


def _show_memory(name: str) -> str:
    """Memory of the machine: zkpy has no heap of a fixed size, which ZooKeeper describes here."""
    if name not in os.sysconf_names:
        return _UNKNOWN
    return f"{os.sysconf(name) * os.sysconf('SC_PAGE_SIZE') >> 20}MB"


def find_user() -> str:
    """The user that this process runs as."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container's user need not have a name
        return _UNKNOWN


def describe_server(view: ServerView) -> Answer:
    return {
        "version": version_text(),
        "read_only": view.mode == "read-only",
        **traffic(view),
        "num_alive_client_connections": view.status.connections,
        "outstanding_requests": view.status.outstanding,
        "last_processed_zxid": view.status.zxid,
        "server_state": view.mode,
        "node_count": view.status.znodes,
        "proposal_stats": view.status.proposal_sizes if view.mode == "leader" else None,
    }


def describe_clients(view: ServerView) -> Answer:
    return {**describe_server(view), "connections": view.connections()}


def list_connections(view: ServerView) -> Answer:
    return {"connections": view.connections()}


def describe_configuration(view: ServerView) -> Answer:
    config, limits = view.config, view.config.limits
    data_bytes, log_bytes = view.directory_sizes()
    return {
        "clientPort": view.client_port,
        "secureClientPort": -1 if view.secure_port is None else view.secure_port,
        "dataDir": config.data_dir,
        "dataDirSize": data_bytes,
        "dataLogDir": config.log_dir,
        "dataLogSize": log_bytes,
        "tickTime": limits.tick_ms,
        "maxClientCnxns": limits.connections_per_address_max,
        "minSessionTimeout": limits.session_timeout_min_ms,
        "maxSessionTimeout": limits.session_timeout_max_ms,
        "clientPortListenBacklog": config.listen_backlog,
        "serverId": shown_id(view),
        **_membership(view),
    }


def shown_id(view: ServerView) -> int:
    """0 for a server that has no number of its own, as in ZooKeeper."""
    return view.status.server_id if view.config.server_id is not None else 0


def _membership(view: ServerView) -> Answer:
    config, own = view.config, view.config.own
    if view.status.standalone or own is None:
        return {}
    return {
        "initLimit": config.limits.init_ticks,
        "syncLimit": config.limits.sync_ticks,
        "electionAlg": 3,
        "electionPort": "|".join(str(each.election_port) for each in own.addresses),
        "quorumPort": "|".join(str(each.quorum_port) for each in own.addresses),
        "peerType": int(not view.status.votes),
        "membership": member_lines(view),
    }


def measure_directories(view: ServerView) -> Answer:
    data_bytes, log_bytes = view.directory_sizes()
    return {"datadir_size": data_bytes, "logdir_size": log_bytes}


def show_initial_configuration(view: ServerView) -> Answer:
    """The settings of the file, without comments and secrets."""
    pairs = _shown_properties(view).items()
    return {"initial_configuration": "".join(f"{key}={value}\n" for key, value in pairs)}


def list_properties(view: ServerView) -> Answer:
    return {f"{PREFIX}{key}": each for key, each in sorted(_shown_properties(view).items())}


def _shown_properties(view: ServerView) -> dict[str, str]:
    return {line.key: line.shown for line in view.config.given.lines.values()}


def describe_last_snapshot(view: ServerView) -> Answer:
    zxid, written_s = view.last_snapshot()
    return {"zxid": f"{zxid & 0xFFFFFFFFFFFFFFFF:x}", "timestamp": written_s}


def reset_stats(view: ServerView) -> Answer:
    view.reset_stats()
    return {}


def reset_connections(view: ServerView) -> Answer:
    view.reset_connections()
    return {}


def trace_mask(view: ServerView) -> Answer:
    return {"tracemask": TRACE_MASK}


COMMANDS: Final = (
    Command("configuration", "conf", describe_configuration),
    Command("connections", "cons", list_connections),
    Command("connection_stat_reset", "crst", reset_connections, changes=True),
    Command("dirs", "dirs", measure_directories),
    Command("dump", "dump", dump_sessions),
    Command("environment", "envi", describe_environment, needs_service=False),
    Command("get_trace_mask", "gtmk", trace_mask, needs_service=False),
    Command("hash", "hash", list_digests),
    Command("is_read_only", "isro", is_read_only, needs_service=False),
    Command("monitor", "mntr", monitor),
    Command("ruok", "ruok", are_you_ok, needs_service=False),
    Command("stat_reset", "srst", reset_stats, changes=True),
    Command("server_stats", "srvr", describe_server),
    Command("stats", "stat", describe_clients),
    Command("set_trace_mask", "stmk", trace_mask, needs_service=False),
    Command("watches", "wchc", list_watches),
    Command("watches_by_path", "wchp", list_watches_by_path),
    Command("watch_summary", "wchs", summarise_watches),
)
WITHOUT_WORD: Final = (
    Command("initial_configuration", "icfg", show_initial_configuration),
    Command("last_snapshot", "lsnp", describe_last_snapshot),
    Command("leader", "lead", describe_leader),
    Command("observers", "obsr", list_observers),
    Command("system_properties", "sysp", list_properties, needs_service=False),
    Command("voting_view", "", view_voters),
    Command("zabstate", "", describe_zab, needs_service=False),
)
"""Commands that ZooKeeper, too, has over HTTP alone."""
