"""`zkpy restore`: fills an empty data directory with a backup."""

import gc
import os
import time
from collections.abc import Callable
from functools import wraps
from typing import TYPE_CHECKING, Any, Final

import click

from zkpy.base.errors import ConfigError
from zkpy.base.log_point import Point
from zkpy.cli.numbers import Whole
from zkpy.cli.parameters import LogPoint
from zkpy.cli.serve import data_dir_option, load_config
from zkpy.cli.snapshot import describe_backup
from zkpy.config import Config, read_properties
from zkpy.config.etcd_flags import Flag
from zkpy.config.etcd_members import take_initial_cluster
from zkpy.config.text import read_text

if TYPE_CHECKING:
    from zkpy.offline.restore import RestoreOptions

Command = Callable[..., None]

ZOO_CFG_BYTES_MAX: Final = 1 << 20
NEXT: Final = (
    "Start this server. If it has other members, restore the same backup there, or start them with "
    "EMPTY data directories after this one. The ensemble serves once a majority of its voters "
    "runs."
)
NEXT_IN_AN_UNDO: Final = (
    "To bring a subtree back, serve this directory alone on a spare port, and copy the subtree "
    "with `zkpy dump` and `zkpy load`. Leave the members and their data as they are, because this "
    "directory lacks all later writes. docs/guides/operations/undo.md has the steps, also those "
    "that take the whole ensemble back."
)
LARGE_INDEXES: Final = (
    "The indexes of services now exceed 2^53. If clients in JavaScript or Lua watch services, "
    "do not serve this data to them: restore into a new directory with --bump-epoch 1000."
)


def without_collector(command: Command) -> Command:
    """Run a command without garbage collection, which would only slow it down."""

    @wraps(command)
    def run(*arguments: Any, **named: Any) -> None:
        was_on = gc.isenabled()
        gc.disable()
        try:
            command(*arguments, **named)
        finally:
            if was_on:
                gc.enable()

    return run


def note_map(_: click.Context, __: click.Parameter, given: int | None) -> None:
    if given is not None:
        click.echo("zkpy: --initial-memory-map-size has no effect: zkpy has no bbolt", err=True)


@click.command()
@click.argument("paths", metavar="[ZOO.CFG] FILE", nargs=-1, required=True)
@data_dir_option
@click.option(
    "--before",
    type=LogPoint(),
    help="Rebuild the data as it was just before this zxid, or this time, such as "
    "2026-03-14T09:30:00Z. FILE must be a copy of a data directory. `zkpy log` finds the point.",
)
@click.option(
    "--keep-revision",
    is_flag=True,
    help="Keep etcd's revision, history and locks, so that watches go on where they were. Use it "
    "only if nothing was written after the backup.",
)
@click.option(
    "--bump-epoch",
    type=Whole(1, 1_000_000),
    metavar="N",
    help="Keep zxids and indexes small enough for clients in JavaScript and Lua. N, such as 1000, "
    "must exceed the number of epochs since the backup, those of other restores included.",
)
@click.option(
    "--skip-hash-check",
    is_flag=True,
    help="Accept a database of etcd without a checksum, such as member/snap/db of a stopped etcd.",
)
@click.option(
    "--logs-from", metavar="DIR", help="The copy of dataLogDir, if FILE is a copy of a dataDir."
)
@click.option("--name", metavar="NAME", help="This member's name in --initial-cluster.")
@click.option(
    "--initial-cluster",
    metavar="NAME=URL,...",
    help="The members of the new cluster, for `zkpy etcd`. Default: those of its first start.",
)
@click.option("--initial-advertise-peer-urls", metavar="URLS", help="This member's peer URLs.")
@click.option(
    "--initial-cluster-token",
    metavar="TOKEN",
    default="",
    help="Members that were restored with different tokens do not join each other.",
)
@click.option("--wal-dir", metavar="DIR", help="The directory for the log: dataLogDir.")
@click.option(
    "--bump-revision",
    type=Whole(0, 1 << 52),
    metavar="N",
    help="Raise etcd's revision by at least N. It continues above all earlier ones in any case.",
)
@click.option(
    "--mark-compacted", is_flag=True, help="End etcd's history. This is the default anyway."
)
@click.option(
    "--initial-memory-map-size",
    type=int,
    hidden=True,
    expose_value=False,
    callback=note_map,
    help="Has no effect.",
)
def restore(
    paths: tuple[str, ...],
    data_dir: str | None,
    before: Point | None,
    keep_revision: bool,
    bump_epoch: int | None,
    skip_hash_check: bool,
    logs_from: str | None,
    name: str | None,
    initial_cluster: str | None,
    initial_advertise_peer_urls: str | None,
    initial_cluster_token: str,
    wal_dir: str | None,
    bump_revision: int | None,
    mark_compacted: bool,
) -> None:
    """Restore a backup into an empty data directory.

    FILE comes from `zkpy backup`, `consul snapshot save` or /commands/snapshot of zkpy, or from
    `etcdctl snapshot save` of zkpy or of etcd 3.4 to 3.6. It may also be the directory of
    `zkpy export`, or a copy of a data directory.

    Restore the same backup on every member, or on one and start the others empty. Sessions and
    locks end. The command takes the flags of `etcdutl snapshot restore`.
    """
    from zkpy.offline.restore import RestoreOptions

    if len(paths) > 2:
        raise click.UsageError("name one backup, and at most one zoo.cfg before it")
    if keep_revision and (bump_revision or mark_compacted):
        raise click.UsageError("--keep-revision contradicts --bump-revision and --mark-compacted")
    if keep_revision and before is not None:
        raise click.UsageError("--keep-revision contradicts --before: revisions would repeat")
    zoo_cfg = paths[0] if len(paths) == 2 else None
    settings: tuple[str, ...] = () if wal_dir is None else (f"dataLogDir={wal_dir}",)
    urls = {
        "initial-cluster": initial_cluster,
        "initial-advertise-peer-urls": initial_advertise_peer_urls,
    }
    flags = {key: Flag(value, f"--{key}") for key, value in urls.items() if value}
    members = None
    if flags or name:
        if zoo_cfg is not None:
            raise click.UsageError(f"{zoo_cfg} names the members: leave out --name and --initial-*")
        if initial_advertise_peer_urls and not initial_cluster:
            # Each member would be restored as a cluster of its own.
            raise click.UsageError(
                "--initial-advertise-peer-urls needs --initial-cluster: name all members there, "
                "or leave both flags out"
            )
        initial = take_initial_cluster(flags, Flag(name or "default", "--name"))
        proposed = initial.propose_members()
        members = proposed if initial.own else None
        settings += (f"serverId={proposed.server_id}",)
        data_dir = data_dir or f"{initial.name}.etcd"
    token = initial_cluster_token
    is_for_etcd = zoo_cfg is None and bool(flags or name or token)
    options = RestoreOptions(
        keep_revision, bump_epoch or 0, bump_revision or 0, members, token, is_for_etcd
    )
    try:
        config = load_config(zoo_cfg, None, data_dir, settings)
    except ConfigError:
        if zoo_cfg is not None and is_zoo_cfg(paths[-1]):
            raise click.UsageError(f"name the zoo.cfg first: {paths[-1]} {zoo_cfg}") from None
        raise
    if is_zoo_cfg(paths[-1]):
        raise click.UsageError(f"{paths[-1]} is a zoo.cfg: name the backup after it")
    restore_backup(config, paths[-1], options, skip_hash_check, logs_from, before=before)


def is_zoo_cfg(path: str) -> bool:
    """Whether the file is text that sets dataDir.  A pipe is not read."""
    if not os.path.isfile(path) or os.path.getsize(path) > ZOO_CFG_BYTES_MAX:
        return False
    try:
        return any(each.key == "dataDir" for each in read_properties(read_text(path), path))
    except ConfigError:
        return False


@without_collector
def restore_backup(
    config: Config,
    path: str,
    options: "RestoreOptions | None" = None,
    skip_hash_check: bool = False,
    logs_from: str | None = None,
    dry_run: bool = False,
    before: Point | None = None,
) -> None:
    from zkpy.base.zxid import show
    from zkpy.offline.backups.earlier import read_before
    from zkpy.offline.backups.sources import read_backup
    from zkpy.offline.bootstrap import KEEP_OLD_DATA
    from zkpy.offline.restore import RestoreOptions, restore
    from zkpy.state.keys.keyspaces import ETCD
    from zkpy.state.registration_paths import RECORDS

    options = options or RestoreOptions()
    if before is None:
        backup = read_backup(path, options.keep_revision, skip_hash_check, logs_from)
    else:
        backup = read_before(path, logs_from, before)
    click.echo(describe_backup(path, backup))
    if dry_run:
        return
    restore(config, backup, time.time_ns() // 1_000_000, options)
    state = backup.state
    if not options.bump_epoch and state.tree.children_of(RECORDS):
        click.echo(LARGE_INDEXES)
    click.echo(
        f"Restored into {config.data_dir}. Zxids continue from {show(state.zxid)}, and etcd's "
        f"revisions from {state.keys.get(ETCD).revision}."
    )
    if before is None:
        click.echo(f"{NEXT}\n{KEEP_OLD_DATA}")
    else:
        click.echo(NEXT_IN_AN_UNDO)
