"""`zkpy load FILE [PATH]`: creates the znodes of a dump in a running ensemble."""

import io
import tempfile
from pathlib import PurePosixPath
from typing import Any

import click
from kazoo.exceptions import KazooException

from zkpy.base.errors import ConfigError
from zkpy.base.words import counted
from zkpy.cli.client import pipeline
from zkpy.cli.client.link import DEFAULT_TIMEOUT_S, Client
from zkpy.cli.numbers import Whole
from zkpy.cli.options import timeout_option
from zkpy.cli.parameters import ZnodePath
from zkpy.cli.recipe_client import Connection, connection_options
from zkpy.cli.subtrees import dump_file
from zkpy.cli.subtrees.plan import Plan, list_paths


@click.command()
@click.argument("file", type=click.File("rb"))
@click.argument("path", type=ZnodePath(), required=False)
@click.option("--overwrite", is_flag=True, help="Replace the data and ACLs of znodes that differ.")
@click.option("--keep-existing", is_flag=True, help="Leave znodes that differ as they are.")
@click.option("--dry-run", is_flag=True, help="List what would change, and write nothing.")
@click.option(
    "--skip-numbers",
    type=Whole(0),
    default=200_000,
    show_default=True,
    help="Skip at most N sequence numbers, so that sequential znodes continue where they were. "
    "Each number costs a create and a delete.",
)
@click.option(
    "--max-buffer",
    type=Whole(2 * pipeline.BATCH_BYTES),
    default=0xFFFFF,
    show_default=True,
    metavar="BYTES",
    help="The servers' jute.maxbuffer. A file with a larger znode is refused.",
)
@timeout_option(DEFAULT_TIMEOUT_S)
@connection_options
def load(
    file: Any,
    path: str | None,
    overwrite: bool,
    keep_existing: bool,
    dry_run: bool,
    skip_numbers: int,
    max_buffer: int,
    timeout: float,
    connection: Connection,
) -> None:
    """Create the znodes of a dump in a running ensemble.

    FILE comes from `zkpy dump`; - is standard input. The subtree goes to PATH, or to the place
    where it was. The command checks the whole file first, and by default writes nothing if an
    existing znode differs from it. It deletes no znode. After an interruption, run it again.

    The server may be Apache ZooKeeper 3.6 or later.
    """
    if overwrite and keep_existing:
        raise click.UsageError("--overwrite contradicts --keep-existing")
    with tempfile.TemporaryFile() as spool:
        znodes = dump_file.read(io.BufferedReader(file), getattr(file, "name", "<stdin>"))
        plan = Plan(pipeline.with_progress(znodes, "znodes checked"), path, spool)
        with pipeline.connected(connection, timeout) as client:
            differing = plan.compare(client)
            if differing and keep_existing:
                plan.keep_existing(differing)
            elif differing and not overwrite:
                listed = list_paths([step.path for step in differing], "existing znode")
                raise ConfigError(
                    f"the file differs from {listed}, so nothing was written. Add --keep-existing "
                    "or --overwrite, or name another PATH. --overwrite --dry-run lists all changes"
                )
            plan.keep_later_configurations()
            plan.skip_numbers(skip_numbers)
            is_authenticated = bool(connection.identities or connection.tls.certificate)
            plan.check_writes(client, max_buffer, is_authenticated=is_authenticated)
            if not dry_run:
                _write(client, plan)
    _report(plan, dry_run=dry_run)


def _write(client: Client, plan: Plan) -> None:
    first = [(step.path, step.first_acl) for step in plan.steps if step.sets_acl]
    unfinished = [step for step in plan.steps if step.is_unfinished or step.needs_interim_acl]
    try:
        _create_ancestors(client, plan.steps[0].path)
        pipeline.set_acls(client, first)
        pipeline.write(client, plan.operations(client))
        pipeline.set_acls(client, [(step.path, step.acl) for step in unfinished])
    except (ConfigError, KazooException, KeyboardInterrupt):
        click.echo("The load is incomplete. Run it again to continue.", err=True)
        raise


def _create_ancestors(client: Client, path: str) -> None:
    ancestors = sorted(map(str, PurePosixPath(path).parents))
    hidden: list[str] = []
    found = [znode.path for znode, _ in pipeline.read(client, ancestors, hidden)]
    for ancestor in ancestors:
        if ancestor not in found and ancestor not in hidden:
            pipeline.check(ancestor, pipeline.outcome(client.create_async(ancestor)))
            click.echo(f"Created the parent {ancestor}, with an open ACL.", err=True)


def _report(plan: Plan, *, dry_run: bool) -> None:
    created = [step.path for step in plan.steps if step.is_missing]
    overwritten = [step.path for step in plan.steps if step.sets_data or step.sets_acl]
    kept = len(plan.steps) - len(created) - len(overwritten)
    count = f"{counted(len(created), 'znode', grouped=True)} at {plan.steps[0].path}"
    if dry_run:
        for path in created:
            click.echo(f"create {path}")
        for path in overwritten:
            click.echo(f"overwrite {path}")
        click.echo(
            f"A load would create {count}, overwrite {len(overwritten):,} and keep {kept:,}."
        )
    else:
        click.echo(f"Created {count}, overwrote {len(overwritten):,} and kept {kept:,}.")
    for note in plan.notes:
        click.echo(note, err=True)
