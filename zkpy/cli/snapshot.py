"""`zkpy snapshot DIR|FILE`: checks a snapshot or a backup, and prints what it contains.

It writes nothing and takes no lock, so it can run beside a server.  Before the first line it checks
the whole file, by its checksums and the digest of its state.  Exit code 1: that failed.
"""

import heapq
import os
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

import click

from zkpy.base.words import counted
from zkpy.base.zxid import show as show_id
from zkpy.cli.formatting import quote_data, show_json, show_time
from zkpy.config.member_directory import find_data
from zkpy.etcd.users import ROLES, USERS
from zkpy.offline.backups.sources import Backup, read_backup
from zkpy.offline.zookeeper_files.directory import VERSION_DIR
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.consul_rules import after_prefix, stored_key
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH, SPACES
from zkpy.state.keys.row import Fields as row_fields
from zkpy.state.keys.row import key_of
from zkpy.state.keys.table import ALL
from zkpy.state.snapshot import load
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.storage.inspect import find_snapshots, open_snapshot
from zkpy.storage.snapshots import SNAPSHOT_PREFIX
from zkpy.wire.records import STAT

TOP: Final = 10
_STAT: Final = (
    *("czxid", "mzxid", "ctime", "mtime", "version", "cversion", "aversion"),
    *("ephemeral_owner", "data_length", "num_children", "pzxid"),
)
Fields = dict[str, Any]


@click.command()
@click.argument("path", metavar="DIR|FILE")
@click.option("--json", "as_json", is_flag=True, help="One JSON object per line.")
@click.option("--data", "with_data", is_flag=True, help="Show the data of znodes too.")
@click.option("--stats", is_flag=True, help="Print only counts, sizes and the largest znodes.")
@click.option("--list", "lists", is_flag=True, help="Print the contents of a backup, too.")
def snapshot(path: str, as_json: bool, with_data: bool, stats: bool, lists: bool) -> None:
    """Check a snapshot or a backup, and print what it contains.

    DIR is a data directory, whose newest snapshot is read. FILE is a snapshot, or a backup for
    `zkpy restore`. For a backup, the command prints only a summary unless an option asks for more.
    Session passwords are never shown.
    """
    if is_backup(path):
        backup = read_backup(path)
        if not (as_json or with_data or stats or lists):
            click.echo(describe_backup(path, backup))
            return
        name, state = path, backup.state
    else:
        name, state = read_state(path)
    lines = [summarise(name, state)] if stats else list_all(name, state, with_data)
    show = show_json if as_json else _show_text
    for fields in lines:
        click.echo(show(fields))


def is_backup(path: str) -> bool:
    """Whether the path is neither a data directory nor one of its snapshots."""
    if os.path.isdir(path):
        is_zookeepers = os.path.isdir(os.path.join(path, VERSION_DIR))
        return is_zookeepers and IDENTITY_NAME not in os.listdir(find_data(path))
    return os.path.exists(path) and not os.path.basename(path).startswith(SNAPSHOT_PREFIX)


def describe_backup(path: str, backup: Backup) -> str:
    state = backup.state
    etcd, consul, auth = (state.keys.get(space) for space in (ETCD, CONSUL, ETCD_AUTH))
    taken = "" if backup.taken_ms is None else f", taken at {show_time(backup.taken_ms)}"
    lines = [f"{path} is {backup.kind}{taken}. It is complete and intact."]
    if state.zxid:
        lines.append(f"  ZooKeeper: {_list(znode=state.node_count)}, at zxid {show_id(state.zxid)}")
    if ETCD in state.keys.spaces or ETCD_AUTH in state.keys.spaces:
        users, roles = _count(auth, USERS), _count(auth, ROLES)
        counts = _list(key=etcd.table.count, lease=len(etcd.leases), user=users, role=roles)
        lines.append(f"  etcd: {counts}, at revision {etcd.revision}")
    if CONSUL in state.keys.spaces:
        keys = _count(consul, stored_key(b""))
        lines.append(f"  Consul: {_list(key=keys)}, at index {consul.revision}")
    return "\n".join([*lines, *[f"Note: {note}." for note in backup.notes]])


def _list(**counts: int) -> str:
    return ", ".join(counted(count, noun, grouped=True) for noun, count in counts.items())


def _count(keys: Keyspace, prefix: bytes) -> int:
    return keys.table.number(prefix, after_prefix(prefix))


def read_state(path: str) -> tuple[str, ReplicatedState]:
    """Load and verify the newest snapshot; CorruptionError if it is damaged."""
    fs = OsFileSystem(read_only=True)
    name = find_snapshots(fs, find_data(path))[-1]
    return name, load(open_snapshot(fs, name).chunks)


def list_all(name: str, state: ReplicatedState, with_data: bool) -> Iterator[Fields]:
    yield {"image": name, **_head(state)}
    for session, held in state.sessions.items():
        yield {"session": session, "timeout": held.timeout_ms}
    for path in sorted(state.tree.nodes):
        yield describe(state, path, with_data)
    for space, keys in state.keys.spaces.items():
        for number, lease in keys.leases.items():
            yield {"space": SPACES.get(space, str(space)), "lease": number, "ttl": lease.ttl}
        for row in keys.read(b"", None, ALL):
            yield describe_key(space, row, with_data)


def describe_key(space: int, row: bytes, with_data: bool) -> Fields:
    fields = row_fields(row)
    return {
        "space": SPACES.get(space, str(space)),
        "key": key_of(row),
        "bytes": len(fields.value),
        "version": fields.version,
        "create_revision": fields.created,
        "mod_revision": fields.modified,
        "lease": fields.lease,
        **({"data": fields.value} if with_data else {}),
    }


def describe(state: ReplicatedState, path: str, with_data: bool) -> Fields:
    znode, tree = state.tree.nodes[path], state.tree
    fields = dict(zip(_STAT, STAT.unpack(zn.stat_of(znode)), strict=True))
    acl = [f"{each.scheme}:{each.id}:{each.perms}" for each in tree.acl_of(path)]
    data = {"data": zn.data_of(znode)} if with_data else {}
    return {"path": path, **fields, "owner": tree.owner_of(path), "acl": acl, **data}


def _head(state: ReplicatedState) -> Fields:
    return {
        "zxid": state.zxid,
        "digest": state.digest,
        "znodes": state.node_count,
        "sessions": len(state.sessions),
        **({"keys": state.keys.count} if state.keys.in_use else {}),
    }


# --- figures ------------------------------------------------------------------------


def summarise(name: str, state: ReplicatedState) -> Fields:
    nodes, lifetimes = state.tree.nodes, state.lifetimes
    sizes = {path: zn.data_length(znode) for path, znode in nodes.items()}
    children = {path: len(names) for path, names in state.tree.children.items()}
    bytes_below: Counter[str] = Counter()
    znodes_below: Counter[str] = Counter()
    for path, size in sizes.items():
        top = "/" + path[1:].partition("/")[0]
        bytes_below[top] += size
        znodes_below[top] += 1
    return {
        "image": name,
        **_head(state),
        "data_bytes": sum(sizes.values()),
        "ephemerals": lifetimes.ephemeral_count,
        "containers": len(lifetimes.containers),
        "ttls": len(lifetimes.ttls),
        "acls": len(state.tree.acls),
        "depth": max(path.count("/") for path in nodes if path != "/"),
        "largest": _top(sizes),
        "widest": _top(children),
        "branches_by_bytes": dict(bytes_below.most_common(TOP)),
        "branches_by_znodes": dict(znodes_below.most_common(TOP)),
    }


def _top(values: dict[str, int]) -> dict[str, int]:
    return dict(heapq.nlargest(TOP, values.items(), key=lambda item: item[1]))


# --- lines --------------------------------------------------------------------------


def _show_text(fields: Fields) -> str:
    if "largest" in fields:
        return "\n".join(_show_figures(fields))
    if "image" in fields:
        return (
            f"{fields['image']}: zxid {show_id(fields['zxid'])}, digest {fields['digest']:#x}, "
            f"{counted(fields['znodes'], 'znode')}, {counted(fields['sessions'], 'session')}"
            + (f", {counted(fields['keys'], 'key')}" if "keys" in fields else "")
        )
    if "timeout" in fields:
        return f"session {show_id(fields['session'])} {fields['timeout']} ms"
    if "space" in fields:
        return _show_key(fields)
    return _show_znode(fields)


def _show_key(fields: Fields) -> str:
    if "ttl" in fields:
        return f"{fields['space']}: lease {fields['lease']} {fields['ttl']} s"
    lease = f"  lease {fields['lease']}" if fields["lease"] else ""
    data = f"  {quote_data(fields['data'])}" if "data" in fields else ""
    return (
        f"{fields['space']}: {quote_data(fields['key'])}  {counted(fields['bytes'], 'byte')}  "
        f"version {fields['version']}  created {fields['create_revision']}  "
        f"modified {fields['mod_revision']}{lease}{data}"
    )


def _show_znode(fields: Fields) -> str:
    owner = f"  owner {show_id(fields['owner'])}" if fields["owner"] else ""
    data = f"  {quote_data(fields['data'])}" if fields.get("data") is not None else ""
    return (
        f"{quote_data(fields['path'])}  {counted(fields['data_length'], 'byte')}  "
        f"{counted(fields['num_children'], 'child', 'children')}  version {fields['version']}  "
        f"created {show_id(fields['czxid'])}  modified {show_id(fields['mzxid'])} "
        f"{show_time(fields['mtime'])}{owner}  acl {','.join(fields['acl'])}{data}"
    )


def _show_figures(fields: Fields) -> Iterator[str]:
    for key, value in fields.items():
        name = key.replace("_", " ")
        if isinstance(value, dict):
            yield f"{name}:"
            yield from (f"  {count:>12}  {quote_data(path)}" for path, count in value.items())
        else:
            yield f"{name}: {_NUMBERS.get(key, str)(value)}"


_NUMBERS: Final = {"zxid": show_id, "digest": hex}
