"""`zkpy init ZOO.CFG`: lets servers create an ensemble without those that are missing.

Servers without data wait until all voters in their files are there, or for ever with
`db.autocreate=false`.  This command lets a majority of them go on.
"""

import os

import click

from zkpy import config as configs
from zkpy.base.errors import InUseError
from zkpy.cli.serve import data_dir_option, load_config
from zkpy.offline import bootstrap


@click.command(short_help="Let a new ensemble start before all its voters run.")
@click.argument("zoo_cfg", metavar="[ZOO.CFG]", required=False)
@data_dir_option
@click.option(
    "--seed",
    is_flag=True,
    help="Start a new ensemble from this server alone. It keeps its data, if it has any.",
)
def init(zoo_cfg: str | None, data_dir: str | None, seed: bool) -> None:
    """Prepare the data directory that ZOO.CFG names for a new ensemble.

    Empty servers normally wait for all voters before they create an ensemble. After this command,
    this server waits only for a majority. If it is already running and waiting, it goes on without
    a restart.
    """
    if zoo_cfg is None and data_dir is None:
        raise click.UsageError("name a zoo.cfg, or the directory with --data-dir")
    click.echo(prepare(load_config(zoo_cfg, None, data_dir, ()), seed))


def prepare(config: configs.Config, seed: bool) -> str:
    """Prepare the directory; return a message."""
    from zkpy.start.data import find_server_id, open_storage, propose_voters

    try:
        storage, recovered = open_storage(config)
    except InUseError:
        if seed:
            raise
        return bootstrap.let_go_on(config)
    try:
        server_id = find_server_id(config, recovered)
        if not seed:
            said = bootstrap.allow(config, recovered)
            storage.put_in_order()  # it keeps the directories that were made
            return said
        voters = propose_voters(bootstrap.narrow(config, server_id), server_id)
        planted = bootstrap.plant(config, recovered, voters, os.urandom(16))
        if planted.steps is not None:
            storage.execute(planted.steps)
        bootstrap.mark_seed(config)
        return f"{config.data_dir}: {planted}.\n{bootstrap.tell_next(config)}"
    finally:
        storage.close()
