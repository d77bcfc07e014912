"""`zkpy import` and `zkpy export`: move data from ZooKeeper to zkpy, and back."""

import os
import time
from typing import Final

import click

from zkpy import config as configs
from zkpy.cli.options import source_options
from zkpy.cli.restore import restore_backup, without_collector
from zkpy.cli.serve import data_dir_option, load_config

NEXT_THERE: Final = """\
Copy this directory into the empty dataDir of each ZooKeeper server, or restore it to zkpy by
`zkpy restore`."""


@click.command("import")
@click.argument("zoo_cfg", metavar="ZOO.CFG")
@source_options
@click.option(
    "--end-sessions",
    is_flag=True,
    help="End all sessions and delete their ephemeral znodes. By default, clients can resume them.",
)
@click.option(
    "--without-logs",
    is_flag=True,
    help="Import the snapshot alone, for example one made by `zkpy export`. Zxids and revisions "
    "continue above all that clients have seen, as after `zkpy restore`.",
)
@click.option("--dry-run", is_flag=True, help="Only read DIR and print what it contains.")
@without_collector
def import_(
    zoo_cfg: str,
    source: str,
    logs_from: str | None,
    end_sessions: bool,
    without_logs: bool,
    dry_run: bool,
) -> None:
    """Import the data of an Apache ZooKeeper (3.4 to 3.9).

    Stop all ZooKeeper servers first. The data goes into the data directory that ZOO.CFG names,
    which must be empty. DIR is only read. Import from the server with the greatest epoch, or, if
    several have that epoch, from the one with the greatest last zxid.

    If --from names a file, it is restored as by `zkpy restore`.
    """
    if os.path.isfile(source):
        restore_backup(configs.load(zoo_cfg), source, logs_from=logs_from, dry_run=dry_run)
        return
    from zkpy.offline.bootstrap import tell_next
    from zkpy.offline.transfer import take_over
    from zkpy.offline.zookeeper_files.directory import load

    config = configs.load(zoo_cfg)
    begun_ms = time.time_ns() // 1_000_000
    loaded = load(source, logs_from, without_logs)
    for note in loaded.notes:
        click.echo(f"zkpy: {note}", err=True)
    click.echo(str(loaded))
    if dry_run:
        return
    moved = take_over(config, loaded, not end_sessions, os.urandom(16), begun_ms, without_logs)
    click.echo(f"{moved}.\n{tell_next(config)}")


@click.command()
@click.argument("zoo_cfg", metavar="[ZOO.CFG]", required=False)
@data_dir_option
@click.option(
    "--to",
    "target",
    required=True,
    metavar="DIR",
    help="The directory in which to create version-2.",
)
@click.option(
    "--keep-sessions",
    is_flag=True,
    help="Let clients resume the sessions that began in ZooKeeper, or in zkpy with "
    "zookeeperPasswords=true. This waits until the server has stopped.",
)
@without_collector
def export(zoo_cfg: str | None, data_dir: str | None, target: str, keep_sessions: bool) -> None:
    """Write the data as a snapshot of Apache ZooKeeper.

    ZooKeeper 3.5 to 3.9 can start from the snapshot, but cannot serve the keys of etcd's and
    Consul's clients. Without --keep-sessions, all sessions end, and their ephemeral znodes with
    them.

    An export from a running server also serves as a backup, which `zkpy restore` reads.
    """
    from zkpy.offline.transfer import hand_over

    config = load_config(zoo_cfg, None, data_dir, ())
    moved = hand_over(config, target, keep_sessions, click.echo)
    click.echo(f"{moved}.\n{NEXT_THERE}")
