"""`zkpy load FILE [PATH]`: creates the znodes of a dump in a running ensemble."""

import io
import sys
import tempfile
from pathlib import PurePosixPath
from typing import Any, Final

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
from zkpy.cli.subtrees.plan import Plan, Shortfall, list_paths

STILL_DIFFERS: Final = 3


@click.command()
@click.argument("file", type=click.File("rb"))
@click.argument("path", type=ZnodePath(), required=False)
@click.option("--overwrite", is_flag=True, help="Replace the data and ACLs of znodes that differ.")
@click.option("--keep-existing", is_flag=True, help="Leave znodes that differ, and name them.")
@click.option("--dry-run", is_flag=True, help="List what would change, and write nothing.")
@click.option(
    "--skip-numbers",
    type=Whole(0),
    default=200_000,
    show_default=True,
    help="Skip at most N sequence numbers, so that sequential znodes continue where they were. "
    "Each number costs a create and a delete. With 0, the numbers may go back.",
)
@click.option(
    "--skip-versions",
    type=Whole(0),
    default=1_000_000,
    show_default=True,
    help="Skip at most N versions, so that versions continue where they were. Each version costs "
    "an empty write. With 0, the versions may go back.",
)
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Let versions and sequence numbers go back if they exceed these limits, or if an existing "
    "ACL forbids raising them.",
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
    skip_versions: int,
    accept_loss: bool,
    max_buffer: int,
    timeout: float,
    connection: Connection,
) -> None:
    """Create the znodes of a dump in a running ensemble.

    FILE comes from `zkpy dump`; - is standard input. The subtree goes to PATH, or to the place
    where it was. The command checks the whole file first, and by default writes nothing if an
    existing znode differs from it, or if a version or a sequence number would go back. It deletes
    no znode. After an interruption, run it again.

    The exit code is 3 if the load has ended, but some znodes still differ from the file.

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
            numbers = plan.skip_numbers(skip_numbers)
            versions = plan.skip_versions(skip_versions, client, max_buffer)
            is_over_limit = (numbers.steps and skip_numbers) or (versions.steps and skip_versions)
            _report_loss(numbers, "sequence number", "--skip-numbers")
            _report_loss(versions, "version", "--skip-versions")
            if is_over_limit and not accept_loss:
                raise ConfigError(
                    "nothing was written, because programs such as Kafka, ClickHouse and queues "
                    "lose data when their numbers go back. Raise the limit, or add --accept-loss "
                    "if no program depends on the numbers of these znodes"
                )
            is_authenticated = bool(connection.identities or connection.tls.certificate)
            plan.check_writes(client, max_buffer, is_authenticated=is_authenticated)
            _check_raises(client, plan, accept_loss=accept_loss)
            if not dry_run:
                _write(client, plan, max_buffer)
    _report(plan, dry_run=dry_run)
    _fail_if_different(plan)


def _report_loss(shortfall: Shortfall, noun: str, option: str) -> None:
    for step in shortfall.steps:
        click.echo(f"The {noun} of {step.path} is beyond the limit.", err=True)
    if shortfall.steps:
        needed = f"{option} {shortfall.needed_limit}"
        click.echo(f"A load with {needed}, which takes longer, restores every {noun}.", err=True)


def _check_raises(client: Client, plan: Plan, *, accept_loss: bool) -> None:
    forbidden = plan.drop_forbidden_raises(client)
    for path in forbidden:
        click.echo(f"The ACL of {path} forbids raising its version or sequence number.", err=True)
    if forbidden and not accept_loss:
        raise ConfigError(
            "nothing was written. Name an identity that may write, create and delete there with "
            "--auth, or add --accept-loss if no program depends on the numbers of these znodes"
        )


def _write(client: Client, plan: Plan, request_bytes: int) -> None:
    first = [(step.path, step.first_acl) for step in plan.steps if step.sets_acl]
    unfinished = [step for step in plan.steps if step.is_unfinished or step.needs_interim_acl]
    try:
        _create_ancestors(client, plan.steps[0].path)
        pipeline.set_acls(client, first)
        pipeline.write(client, plan.operations(client, request_bytes))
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


def _fail_if_different(plan: Plan) -> None:
    kept = [step for step in plan.steps if step.why_kept]
    for step in kept:
        click.echo(f"{step.path} {step.why_kept}.", err=True)
    if kept:
        click.echo(
            f"The file still differs from {counted(len(kept), 'znode', grouped=True)}. A running "
            "program may have begun an epoch or a counter again from nothing. To replace other "
            "data and ACLs, stop the programs that write here, and load with --overwrite.",
            err=True,
        )
        sys.exit(STILL_DIFFERS)
