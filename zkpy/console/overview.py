"""The first screen: is it well, and if not, what is to be done?

In: a `ServerView`, and what other members said.  Out: a document for the page.
"""

import socket
from collections.abc import Mapping, Sequence
from typing import Any

import attrs

import zkpy
from zkpy.admin.figures import count_descriptors, limit_descriptors, measure_memory
from zkpy.admin.view import NS_PER_MS, ServerView, tables_of
from zkpy.config.reach import (
    CONSUL,
    ETCD,
    ZOOKEEPER,
    admin_entrance,
    entrances_of,
    why_out_of_reach,
)
from zkpy.console.attention import Facts, Notice, find_notices
from zkpy.console.members import BAD, CARE, NOTE, WELL, Answer, Member, list_members
from zkpy.state.keys import keyspaces
from zkpy.state.keys.consul_rules import after_prefix, stored_key


def describe(
    view: ServerView, answers: Mapping[int, Answer], settled: int, sample: list[float] | None
) -> dict[str, Any]:
    members = list_members(view, answers, settled)
    free, total = view.volume()
    quotas = tables_of(view).reached_quotas() if _may_name_paths(view) else []
    facts = Facts(view, members, count_descriptors(), limit_descriptors(), free, total, quotas)
    notices = find_notices(facts)
    return {
        "at": view.wall_ms,
        "server": _server(view),
        "verdict": judge(view, members, notices),
        "attention": [attrs.asdict(each) for each in notices],
        "members": [attrs.asdict(each) for each in members],
        "leadership": None if view.status.standalone else _leadership(view),
        "figures": _figures(facts),
        "ports": _ports(view),
        "checks": view.count_checks(),
        "sample": sample,
    }


def _may_name_paths(view: ServerView) -> bool:
    """All pages share the overview, so it names a znode only if all their users could read it."""
    config, admin = view.config, admin_entrance(view.config)
    is_local = admin is None or admin.is_local
    is_closed = why_out_of_reach(config, ZOOKEEPER, on_loopback=is_local)
    return not (is_closed or config.access.required_schemes)


def _ports(view: ServerView) -> list[dict[str, Any]]:
    """The ports of each protocol that has any, and how much it has stored."""
    tables, status, first = tables_of(view), view.status, stored_key(b"")
    etcd, consul = tables.keyspace(keyspaces.ETCD), tables.keyspace(keyspaces.CONSUL)
    stored = {
        ZOOKEEPER: (status.znodes, status.sessions + status.local_sessions),
        ETCD: (etcd.table.count, len(etcd.leases)),
        CONSUL: (consul.table.number(first, after_prefix(first)), len(consul.leases)),
    }
    return [
        {
            "protocol": protocol,
            "keys": keys,
            "sessions": sessions,
            "entrances": [
                {"address": str(each.address), "needs": each.needs} for each in entrances
            ],
        }
        for protocol, (keys, sessions) in stored.items()
        if (entrances := entrances_of(view.config, protocol))
    ]


def judge(view: ServerView, members: Sequence[Member], notices: Sequence[Notice]) -> dict[str, str]:
    """The one sentence that is read first."""
    levels = {each.level for each in notices}
    if not view.mode:
        return {"level": BAD, "text": "Clients are not served here."}
    if view.mode == "read-only":
        return {"level": BAD, "text": "Clients can read here, but not write."}
    if BAD in levels:
        return {"level": BAD, "text": "Clients are served, but act now."}
    if CARE in levels:
        return {"level": CARE, "text": "Clients are served. Something needs attention."}
    if critical := view.count_checks().get("critical"):
        checks = "1 health check is" if critical == 1 else f"{critical:,} health checks are"
        return {"level": CARE, "text": f"The server is well, but {checks} critical."}
    voters = [each for each in members if each.votes]
    if not voters or any(each.level == NOTE for each in voters):
        return {"level": WELL, "text": "All is well."}
    return {"level": WELL, "text": f"All is well: {len(voters)} of {len(voters)} voters serve."}


def _server(view: ServerView) -> dict[str, Any]:
    return {
        "id": view.status.server_id,
        "alone": view.status.standalone,
        "mode": view.mode,
        "version": zkpy.__version__,
        "host": socket.gethostname(),
        "uptime_ms": view.uptime_ms,
    }


def _leadership(view: ServerView) -> dict[str, Any]:
    status, to_wall = view.status, view.wall_ms - view.now_ms
    since, lost = status.leading_since_ms, status.lost
    return {
        "leader": status.leader,
        "epoch": status.epoch,
        "since": None if since is None else since + to_wall,
        "before": None
        if lost is None
        else {"leader": lost.leader, "at": lost.at_ms + to_wall, "why": lost.why},
    }


def _figures(facts: Facts) -> dict[str, Any]:
    view, status = facts.view, facts.view.status
    data_bytes, log_bytes = view.directory_sizes()
    shared = view.config.data_dir == view.config.log_dir
    syncs = view.metrics.sync
    count = syncs.summary().count
    median, slow = syncs.percentiles((500, 990))
    return {
        "stored_bytes": status.stored_bytes,
        "stored_bytes_max": status.stored_bytes_max,
        "ephemerals": status.ephemerals,
        "watches": status.watches,
        "outstanding": status.outstanding,
        "disk_free": facts.disk_free,
        "disk_total": facts.disk_total,
        "data_dir_bytes": data_bytes if shared else data_bytes + log_bytes,
        "snapshot_at": view.last_snapshot()[1] * 1000,
        "sync_ms": median / NS_PER_MS if count else None,
        "sync_slow_ms": slow / NS_PER_MS if count else None,
        "memory_bytes": measure_memory()[1],
        "files": facts.files,
        "files_max": facts.files_max,
    }
