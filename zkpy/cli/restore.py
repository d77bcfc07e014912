"""`zkpy restore`: fills an empty data directory with a backup."""

import gc
import time
from collections.abc import Callable
from functools import wraps
from typing import Any, Final

import click

from zkpy.cli.serve import data_dir_option, load_config
from zkpy.cli.snapshot import describe_backup
from zkpy.config import Config

Command = Callable[..., None]

LARGE_INDEXES: Final = (
    "The indexes of services now exceed 2^53. If clients in JavaScript or Lua watch services, "
    "empty the data directory before you start the server, and restore with --bump-epoch 1000."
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


@click.command()
@click.argument("paths", metavar="[ZOO.CFG] FILE", nargs=-1, required=True)
@data_dir_option
@click.option(
    "--keep-revision",
    is_flag=True,
    help="Keep etcd's revision, history and locks, so that watches go on where they were. Use it "
    "only if nothing was written after the backup.",
)
@click.option(
    "--bump-epoch",
    type=click.IntRange(1, 1_000_000),
    metavar="N",
    help="Raise the epoch by N instead of taking it from the clock. Zxids and the indexes of "
    "services then stay small enough for clients in JavaScript and Lua. N must exceed the number "
    "of epochs since the backup, those of earlier restores included.",
)
@click.option(
    "--skip-hash-check",
    is_flag=True,
    help="Accept a database of etcd without a checksum, such as member/snap/db of a stopped etcd.",
)
@click.option(
    "--logs-from", metavar="DIR", help="The copy of dataLogDir, if FILE is a copy of a dataDir."
)
def restore(
    paths: tuple[str, ...],
    data_dir: str | None,
    keep_revision: bool,
    bump_epoch: int | None,
    skip_hash_check: bool,
    logs_from: str | None,
) -> None:
    """Restore a backup into an empty data directory.

    FILE comes from `zkpy backup`, `consul snapshot save` or /commands/snapshot of zkpy, or from
    `etcdctl snapshot save` of zkpy or of etcd 3.4 to 3.6. It may also be the directory of
    `zkpy export`, or a copy of a data directory.

    Restore on one server only: the other members start empty and copy its data. Zxids, revisions
    and indexes continue above all that clients have seen. Sessions and locks end.
    """
    if len(paths) > 2:
        raise click.UsageError("name one backup, and at most one zoo.cfg before it")
    config = load_config(paths[0] if len(paths) == 2 else None, None, data_dir, ())
    restore_backup(
        config, paths[-1], keep_revision, skip_hash_check, logs_from, bump_epoch=bump_epoch or 0
    )


@without_collector
def restore_backup(
    config: Config,
    path: str,
    keep_revision: bool = False,
    skip_hash_check: bool = False,
    logs_from: str | None = None,
    dry_run: bool = False,
    bump_epoch: int = 0,
) -> None:
    from zkpy.base.zxid import show
    from zkpy.offline.backups.sources import read_backup
    from zkpy.offline.bootstrap import tell_next
    from zkpy.offline.restore import restore
    from zkpy.state.keys.keyspaces import ETCD
    from zkpy.state.registration_paths import RECORDS

    backup = read_backup(path, keep_revision, skip_hash_check, logs_from)
    click.echo(describe_backup(path, backup))
    if dry_run:
        return
    restore(config, backup, time.time_ns() // 1_000_000, keep_revision, bump_epoch)
    state = backup.state
    if not bump_epoch and state.tree.children_of(RECORDS):
        click.echo(LARGE_INDEXES)
    click.echo(
        f"Restored into {config.data_dir}. Zxids continue from {show(state.zxid)}, and etcd's "
        f"revisions from {state.keys.get(ETCD).revision}.\n{tell_next(config)}"
    )
