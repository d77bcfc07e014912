"""`zkpy migrate`: take over from a running ZooKeeper, and serve."""

import gc
import logging

import click

from zkpy.cli.check import describe, try_files
from zkpy.cli.options import source_options
from zkpy.cli.serve import build_config, run_and_leave

log = logging.getLogger("zkpy.migrate")


@click.command(short_help="Take over from a running ZooKeeper, and serve.")
@click.argument("zoo_cfg", metavar="ZOO.CFG")
@source_options
@click.option("--dry-run", is_flag=True, help="Read and check everything, and change nothing.")
@click.option(
    "--stopped", is_flag=True, help="ZooKeeper has stopped already, and DIR has its last writes."
)
def migrate(zoo_cfg: str, source: str, logs_from: str | None, dry_run: bool, stopped: bool) -> None:
    """Take over the data and the sessions of a running Apache ZooKeeper (3.4 to 3.9), and serve.

    The command copies the data while ZooKeeper runs, and follows its log. Stop ZooKeeper when the
    command prints `ready`. zkpy then serves at once, and clients keep their sessions, locks and
    ephemeral znodes.

    ZOO.CFG is zkpy's file: a copy of ZooKeeper's that names a new, empty dataDir. DIR is only read.
    """
    if dry_run:
        rehearse_switch(zoo_cfg, source, logs_from)
    else:
        run_and_leave(lambda: take_over(zoo_cfg, source, logs_from, stopped))


def take_over(zoo_cfg: str, source: str, logs_from: str | None, stopped: bool) -> int:
    """Take over, and serve; return the exit code."""
    from zkpy.offline.migrate import Source, has_data, switch
    from zkpy.server.app import run  # now: clients wait later
    from zkpy.server.resources import rehearse
    from zkpy.server.startup_retry import retry_start

    config = build_config(zoo_cfg, None, None, ())
    if has_data(config):  # a service manager starts this command again
        log.info("%s has data already: serving that, without a look at %s", config.data_dir, source)
        return run(config)
    try_files(config)
    if stopped:  # otherwise ZooKeeper still has the ports
        retry_start(lambda: rehearse(config))
    gc.disable()  # it would only slow this down
    return run(config, switch(config, Source(source, logs_from), stopped))


def rehearse_switch(zoo_cfg: str, source: str, logs_from: str | None) -> None:
    from zkpy.offline.migrate import Source, rehearse

    logging.basicConfig(format="warning: %(message)s")
    gc.disable()
    config = build_config(zoo_cfg, None, None, ())
    try_files(config)
    for warning in config.warnings:
        click.echo(f"warning: {warning}", err=True)
    click.echo(f"zkpy will be {describe(config)}")
    for line in rehearse(config, Source(source, logs_from)):
        click.echo(line)
    click.echo("ok: nothing was changed")
