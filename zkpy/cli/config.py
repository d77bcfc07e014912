"""`zkpy config`: published configurations from the shell, as thin commands on the recipe."""

import contextlib
import logging
import os
import pkgutil
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final, NoReturn

import click
from kazoo.exceptions import KazooException, NoAuthError

from zkpy.cli.child import ENDING, check_command, refuse, tell
from zkpy.cli.client.link import NotConnected
from zkpy.cli.config_compare import are_same, list_changes, why_no_rollback
from zkpy.cli.config_watch import COMMAND_TIMEOUT_S, Watcher, check_suffix, format_values
from zkpy.cli.formatting import append_to_files, escape_controls, quote_data, show_time
from zkpy.cli.numbers import Number, Whole
from zkpy.cli.recipe_client import Connection, connection_options, end_session, parse_path
from zkpy.cli.refusals import explain
from zkpy.cli.values_file import FILE_BYTES_MAX, FORMATS, read_values
from zkpy.formats.configurations import HISTORY, SUBSCRIBERS, guess_keep, history_name, text_of
from zkpy.recipes.config import (
    ConfigError,
    ConfigPublisher,
    ConflictError,
    FormatError,
    InvalidConfigError,
    NotPublishedError,
    Report,
    Schema,
    TimeUp,
)
from zkpy.recipes.config.document import decode
from zkpy.recipes.config.reports import read_reports
from zkpy.recipes.config.unknown_keys import find_unknown_keys
from zkpy.recipes.shared.wait import Wait

Publisher = ConfigPublisher[dict[str, Any]]

EXIT_FAILED: Final = 1
EXIT_NOT_ARRIVED: Final = 3
ANSWER_S: Final = 30.0
"""How long a command waits for a server that has stopped answering."""
POLL_S: Final = 0.1
FIRST_REPORTS_S: Final = 2.0
"""The least that --wait waits if there was no report before the publish.  Subscribers cannot report
before their configuration exists."""

path_argument = click.argument("path", callback=parse_path)
note_option = click.option("--note", default="", help="A remark for the history.")
wait_option = click.option(
    "--wait",
    "wait_s",
    type=Number(0.1),
    metavar="SECONDS",
    help="Wait until all named subscribers use the revision. The exit code is 3 if one refuses it "
    "or stays behind, or if all of them stop; the revision then stays in force.",
)


@click.group(short_help="Publish, inspect and follow a configuration.")
def config() -> None:
    """Publish, inspect and follow the configuration at the znode PATH.

    These commands work together with ConfigPublisher and ConfigSubscriber of the recipes.
    """


@config.command(short_help="Publish the values of a file as a new revision.")
@path_argument
@click.argument("file", type=click.File("rb"))
@click.option(
    "--format",
    type=click.Choice(["json", "toml", "yaml", "text"]),
    help="The format of FILE, if its name does not tell. With text, any file in UTF-8 is "
    "published as it is.",
)
@click.option(
    "--expected",
    type=Whole(0),
    help="Publish only if this revision is in force; 0 means that there is none.",
)
@note_option
@click.option("--schema", metavar="MODULE:CLASS", help="Check the values with this class first.")
@click.option(
    "--dry-run",
    is_flag=True,
    help="Check the values and print the difference, but publish nothing.",
)
@wait_option
@connection_options
def publish(
    path: str,
    file: BinaryIO,
    format: str | None,
    expected: int | None,
    note: str,
    schema: str | None,
    dry_run: bool,
    wait_s: float | None,
    connection: Connection,
) -> None:
    """Publish the values in FILE, and print the number of the new revision.

    FILE is JSON, TOML, YAML or text, and replaces all values. The name - means standard input.
    """
    if dry_run and wait_s:
        raise click.UsageError("--dry-run publishes nothing, so leave --wait out.")
    if schema and format == "text":
        raise click.UsageError("A schema cannot check text, so leave --schema out.")
    values = _read_file(file, format, schema)
    with _connect(connection, path) as publisher:
        if expected is None:
            _refuse_foreign_znode(publisher)
        if dry_run:
            _preview(publisher, values, expected)
            return
        write = partial(_for_writing(publisher).publish, values, expected=expected, note=note)
        _publish_and_wait(publisher, write, wait_s)


@config.command(short_help="Publish the values of an earlier revision again.")
@path_argument
@click.argument("revision", type=Whole(1), required=False)
@note_option
@wait_option
@connection_options
def rollback(
    path: str, revision: int | None, note: str, wait_s: float | None, connection: Connection
) -> None:
    """Publish the values of REVISION again, and print the number of the new revision.

    The default is the revision before the one in force. If its values were rolled back, or may have
    been, the command publishes nothing and asks for REVISION.
    """
    with _connect(connection, path) as publisher:
        expected = None
        if revision is None:
            expected = _require_revision(publisher)
            revision = _choose_rollback(publisher, expected)
        write = partial(_for_writing(publisher).rollback, revision, expected=expected, note=note)
        _publish_and_wait(publisher, write, wait_s)


@config.command(short_help="Print the values as JSON, or the text.")
@path_argument
@click.argument("revision", type=Whole(1), required=False)
@connection_options
def get(path: str, revision: int | None, connection: Connection) -> None:
    """Print the values in force, or the values of REVISION, as JSON. Text is printed as it is."""
    with _connect(connection, path) as publisher:
        data = format_values(_read_revision(publisher, revision))
    if sys.stdout.isatty():
        click.echo(escape_controls(data.decode().expandtabs()), nl=False)
    else:
        click.echo(data, nl=False)


@config.command(short_help="List the last revisions.")
@path_argument
@connection_options
def history(path: str, connection: Connection) -> None:
    """List the revisions in the history, the oldest first."""
    with _connect(connection, path) as publisher:
        _require_revision(publisher)
        rows = [["REVISION", "TIME", "BY", "NOTE"]]
        for revision in publisher.history():
            try:
                found = publisher.at(revision)
            except (ConfigError, NoAuthError) as why:
                tell(f"revision {revision} cannot be read: {why!r}")
            else:
                rows.append([str(revision), show_time(found.at), found.by, found.note])
        _print_table(rows)


@config.command(short_help="Print the difference between two revisions.")
@path_argument
@click.argument("old", type=Whole(1), required=False)
@click.argument("new", type=Whole(1), required=False)
@connection_options
def diff(path: str, old: int | None, new: int | None, connection: Connection) -> None:
    """Print the values or lines that differ between the revisions OLD and NEW.

    By default, NEW is the revision in force, and OLD is the revision before it.
    """
    with _connect(connection, path) as publisher:
        old = old or _previous(publisher, _require_revision(publisher))
        before, after = _read_revision(publisher, old), _read_revision(publisher, new)
        _print_difference(before, after, f"revision {old}", f"revision {new or 'in force'}")


@config.command(short_help="List the named subscribers and their revisions.")
@path_argument
@connection_options
def status(path: str, connection: Connection) -> None:
    """List the subscribers that have a name, with their revisions and refusals."""
    with _connect(connection, path) as publisher:
        revision = _require_revision(publisher)
        click.echo(f"Revision {revision} is in force.")
        rows = [["SUBSCRIBER", "REVISION", "STATE", "REASON"]]
        for report in publisher.subscribers():
            in_use = str(report.revision or "none")
            rows.append([report.name, in_use, report.state(revision), report.problem])
        if len(rows) == 1:
            click.echo("No subscriber with a name is running.")
        else:
            _print_table(rows)


@config.command(short_help="Keep a file up to date, and run a command at each change.")
@path_argument
@click.option(
    "--file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The file for the values as JSON, or for the text. An existing file keeps its "
    "permissions; a new one can be read only by its owner.",
)
@click.option("--name", help="Report to `status` and `publish --wait` under this name.")
@click.option(
    "--command-timeout",
    "timeout_s",
    type=Number(0.1, 86400),
    metavar="SECONDS",
    help=f"End COMMAND after this time, as a failure. The default is {COMMAND_TIMEOUT_S}.",
)
@connection_options
@click.argument("command", metavar="[-- COMMAND]", nargs=-1, type=click.UNPROCESSED)
def watch(
    path: str,
    file: Path | None,
    name: str | None,
    timeout_s: float | None,
    connection: Connection,
    command: tuple[str, ...],
) -> None:
    """Keep the revision in force in a file, and run COMMAND whenever the file's bytes change.

    COMMAND checks or reloads the file, and ends. If it fails, the file is put back, COMMAND runs
    again, and the revision is tried again later. Without --file, each revision is printed as a line
    of JSON. If no server answers, this command waits for one.
    """
    if timeout_s and not command:
        raise click.UsageError("--command-timeout needs a COMMAND.")
    if command and file is None:
        raise click.UsageError("COMMAND needs --file, from which it can read the values.")
    if command:
        check_command(command[0])
    if file is not None:
        _check_target(file)
    append_to_files()
    timeout_s = timeout_s or COMMAND_TIMEOUT_S
    for number in ENDING:
        signal.signal(number, lambda *_: sys.exit(0))
    with _connect(connection, path, logging.INFO, waits_for_server=True) as publisher:
        try:
            watcher = Watcher(publisher.client, publisher.path, name, file, command, timeout_s)
        except ValueError as why:
            raise click.BadParameter(str(why), param_hint="--name") from None
        with contextlib.suppress(FormatError, InvalidConfigError):  # The watcher reports these.
            found = publisher.current()
            if found is None:
                tell(f"waiting for the first revision of {path}")
            elif file is not None:
                check_suffix(file, found.value)
        watcher.run()


# --- files -----------------------------------------------------------------------------------


def _read_file(file: BinaryIO, format: str | None, schema_name: str | None) -> dict[str, Any]:
    format = format or FORMATS.get(Path(file.name).suffix.lower())
    if format is None:
        raise click.UsageError(
            f"The name {file.name} does not tell the format: add --format text, json, toml or yaml."
        )
    try:
        values = Schema(dict).read(read_values(file.read(FILE_BYTES_MAX + 1), format))
        if schema_name is not None:
            schema = _import_schema(schema_name)
            for key in find_unknown_keys(schema, values, schema.read(values)):
                tell(f"{schema_name} does not know the key {key!r}, and will ignore it")
    except (ValueError, InvalidConfigError) as why:
        refuse(escape_controls(f"{file.name}: {why}"), EXIT_FAILED)
    return values


def _import_schema(name: str) -> Schema[Any]:
    sys.path.insert(0, os.getcwd())
    try:
        return Schema(pkgutil.resolve_name(name))
    except Exception as why:  # The import runs the user's code.
        raise click.BadParameter(f"cannot use {name}: {why}", param_hint="--schema") from None


def _check_target(file: Path) -> None:
    folder = file.resolve().parent
    if file.exists() and not file.is_file():
        raise click.BadParameter(f"{file} is not a regular file", param_hint="--file")
    if not (folder.is_dir() and os.access(folder, os.W_OK)):
        raise click.BadParameter(f"{folder} is not a writable directory", param_hint="--file")


# --- the server ------------------------------------------------------------------------------


@contextlib.contextmanager
def _connect(
    connection: Connection,
    path: str,
    log_level: int = logging.WARNING,
    *,
    waits_for_server: bool = False,
) -> Iterator[Publisher]:
    """Connect for the length of the block, and turn its errors into messages."""
    logging.basicConfig(level=log_level, format="zkpy: %(message)s")
    client = connection.make_client()
    try:
        try:
            connection.start(client)
        except NotConnected as why:
            if not waits_for_server:
                raise
            tell(f"{why}; waiting for a server")
        yield ConfigPublisher(client, path, dict, timeout=None if waits_for_server else ANSWER_S)
    except NoAuthError as why:
        reason = str(why) or f"{path}: the ACL does not permit this"
        refuse(f"{reason}; use --auth", EXIT_FAILED)
    except KazooException as why:
        refuse(explain(why, path), EXIT_FAILED)
    except FormatError:
        refuse(f"{path} was written by another tool: publish or roll back", EXIT_FAILED)
    except ConfigError as why:
        refuse(escape_controls(str(why)), EXIT_FAILED)
    except TimeUp:
        refuse("the server has stopped answering; a publish may have happened", EXIT_FAILED)
    finally:
        end_session(client)


def _for_writing(publisher: Publisher) -> Publisher:
    user = os.environ.get("USER") or os.environ.get("LOGNAME") or "zkpy"
    by, keep = f"{user}@{socket.gethostname()}", guess_keep(publisher.history())
    return ConfigPublisher(
        publisher.client, publisher.path, dict, keep=keep, by=by, timeout=ANSWER_S
    )


def _in_force(publisher: Publisher) -> int:
    """Return the revision in force, even if another tool has written the znode."""
    with Wait(publisher.client, ANSWER_S) as wait:
        wait.persist(lambda: wait.sync(publisher.path))
        found = wait.persist(lambda: wait.read(publisher.path))
    return 0 if found is None else int(found[1].version)


def _require_revision(publisher: Publisher) -> int:
    revision = _in_force(publisher)
    if not revision:
        raise NotPublishedError(f"nothing is published at {publisher.path}")
    return revision


def _previous(publisher: Publisher, in_force: int) -> int:
    earlier = [revision for revision in publisher.history() if revision < in_force]
    if not earlier:
        raise NotPublishedError(f"{publisher.path} has no revision before {in_force}")
    return earlier[-1]


def _choose_rollback(publisher: Publisher, in_force: int) -> int:
    """Return the revision before the one in force, or exit if it may have been rolled back."""
    previous = _previous(publisher, in_force)
    copies = {}
    for revision in publisher.history():
        path = f"{publisher.path}/{HISTORY}/{history_name(revision)}"
        try:
            with Wait(publisher.client, ANSWER_S) as wait:
                found = wait.persist(partial(wait.read, path))
            copies[revision] = decode(found[0] if found else b"")
        except (FormatError, NoAuthError):
            _ask_for_number(f"revision {revision} cannot be read")
    if previous not in copies:
        _ask_for_number(f"revision {previous} has left the history")
    if reason := why_no_rollback(list(copies.values()), copies[previous]):
        _ask_for_number(reason)
    return previous


def _ask_for_number(reason: str) -> NoReturn:
    advice = "add the number of the revision that you want, from `zkpy config history`"
    refuse(f"nothing was published, because {reason}: {advice}", EXIT_FAILED)


def _read_revision(publisher: Publisher, revision: int | None) -> dict[str, Any]:
    if revision is not None:
        return publisher.at(revision).value
    in_force, found = _require_revision(publisher), publisher.current()
    if found is None:
        raise FormatError
    if found.revision < in_force:
        tell(f"another tool has edited {publisher.path}, so subscribers refuse these values")
    return found.value


def _refuse_foreign_znode(publisher: Publisher) -> None:
    """A slip in the path must not replace data of which there is no history."""
    try:
        publisher.current()
    except FormatError:
        if not publisher.history():
            advice = f"to replace them, add --expected {_in_force(publisher)}"
            refuse(f"{publisher.path} holds the data of another tool: {advice}", EXIT_FAILED)


def _preview(publisher: Publisher, values: dict[str, Any], expected: int | None) -> None:
    in_force, before = _in_force(publisher), {}
    if expected is not None and expected != in_force:
        raise ConflictError(expected, in_force)
    try:
        before = _read_revision(publisher, None)
    except (FormatError, NotPublishedError):
        tell(f"{publisher.path} has no published values to compare with")
    _print_difference(before, values, "revision in force", "file")


def _publish_and_wait(publisher: Publisher, write: Callable[[], int], wait_s: float | None) -> None:
    """`write` publishes a revision, and returns its number."""
    if wait_s is None:
        click.echo(write())
        return
    with Wait(publisher.client, ANSWER_S) as wait:
        nodes = wait.persist(lambda: wait.children(f"{publisher.path}/{SUBSCRIBERS}"))
    revision = write()
    click.echo(revision)
    _await_arrival(publisher, revision, wait_s, reports_before=len(nodes or []))


def _await_arrival(
    publisher: Publisher, revision: int, wait_s: float, *, reports_before: int
) -> None:
    """Exit with an error unless all named subscribers use the revision in time."""
    deadline = time.monotonic() + wait_s
    if not reports_before:
        time.sleep(min(wait_s, FIRST_REPORTS_S))
    arrived: dict[str, Report] = {}
    while True:
        time.sleep(POLL_S)
        with Wait(publisher.client, ANSWER_S) as wait:
            reports = wait.persist(lambda: read_reports(wait, publisher.path, arrived))
        states = {node: report.state(revision) for node, report in reports.items()}
        arrived.update({node: reports[node] for node in reports if states[node] == "current"})
        missing = [reports[node] for node in reports if states[node] != "current"]
        if not reports and not reports_before:
            tell("no subscriber with a name is running, so none has checked the revision")
            return
        # Without any report, the revision may have crashed all subscribers.
        has_arrived = bool(reports) and not missing
        if has_arrived or "refused" in states.values() or time.monotonic() >= deadline:
            break
    if len(reports) < reports_before:
        tell(f"{reports_before - len(reports)} of {reports_before} named subscribers have stopped")
    for report in sorted(missing, key=lambda report: report.name):
        if report.state(revision) == "refused":
            tell(quote_data(f"{report.name} has refused revision {report.seen}: {report.problem}"))
        else:
            tell(quote_data(f"{report.name} is still at revision {report.revision}"))
    tell(
        f"{len(reports) - len(missing)} of {len(reports)} named subscribers use revision {revision}"
    )
    if not has_arrived:
        sys.exit(EXIT_NOT_ARRIVED)


# --- output ----------------------------------------------------------------------------------


def _print_table(rows: Iterable[list[str]]) -> None:
    quoted = [list(map(quote_data, row)) for row in rows]
    widths = [max(map(len, column)) for column in zip(*quoted, strict=True)]
    for row in quoted:
        click.echo("  ".join(map(str.ljust, row, widths)).rstrip())


def _print_difference(
    old: dict[str, Any], new: dict[str, Any], old_name: str, new_name: str
) -> None:
    if are_same(old, new):
        tell("the values are the same")
        return
    if old and (text_of(old) is None) != (text_of(new) is None):
        lines = ["One is a text file, and the other has keys with values."]
    else:
        lines = list(list_changes(old, new)) or [
            "Only white space or the nesting of lists differs."
        ]
    click.echo(escape_controls("\n".join([f"--- {old_name}", f"+++ {new_name}", *lines])))
