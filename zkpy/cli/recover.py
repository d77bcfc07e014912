"""`zkpy recover`: lets one member continue alone when a majority is lost for good."""

import os
import sys
import time
from typing import Final

import click

from zkpy.cli.serve import data_dir_option, load_config

REFUSED: Final = 1
LOSS: Final = """\
The data of the other members is given up: acknowledged writes that are not in this directory are
lost. Of all members that are left, choose the one with the greatest last zxid.
A member of the old ensemble that comes back with its data does not join."""
DONE: Final = "Done: this server is the only voter of a new ensemble."


@click.command(short_help="Let one member continue alone, without a majority.")
@click.argument("zoo_cfg", metavar="[ZOO.CFG]", required=False)
@data_dir_option
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Recover, and lose the writes that this member lacks. "
    "Without this flag, the command changes nothing.",
)
def recover(zoo_cfg: str | None, data_dir: str | None, accept_loss: bool) -> None:
    """Let one member continue alone when the majority is lost for good.

    This also rebuilds the file `identity` if it is missing or damaged while the log is whole, and
    cuts off a damaged end of the log. Stop the server first.
    """
    from zkpy.offline.bootstrap import tell_next
    from zkpy.offline.recover import Data
    from zkpy.offline.recover import recover as make_sole_voter
    from zkpy.offline.spoiled_log import cut_spoiled_end
    from zkpy.start.spoiled_end import SpoiledEnd

    def confirm_cut(end: SpoiledEnd) -> bool:
        click.echo(f"{end}\n")
        return accept_loss

    def confirm(data: Data) -> bool:
        click.echo(f"{data}\n")
        if not data.is_alone:
            click.echo(f"{LOSS}\n")
        return accept_loss

    config = load_config(zoo_cfg, None, data_dir, ())
    changed = cut_spoiled_end(config, confirm_cut) and make_sole_voter(
        config, os.urandom(16), int(time.time() * 1000), confirm
    )
    if not changed:
        click.echo("Nothing was changed; re-run with --accept-loss to proceed.")
        sys.exit(REFUSED)
    click.echo(f"{DONE}\n{tell_next(config)}")
