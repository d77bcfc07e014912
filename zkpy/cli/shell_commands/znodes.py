"""The commands of `zkpy shell` that read and write znodes, or concern its connection.

Names and options are those of ZooKeeper's zkCli.sh, where it has the command; its older names are
aliases.  The output is for people: one name per line, and times as text.
"""

import base64
import contextlib
from collections.abc import Iterator
from typing import Final

import click
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import OPEN_ACL_UNSAFE

from zkpy.cli.formatting import can_print, dump_hex, quote_data, show_stat
from zkpy.cli.refusals import NoParentError, UnreadableError
from zkpy.cli.shell_commands.acls import parse_acl
from zkpy.cli.shell_commands.arguments import (
    OLD_VERSION,
    OLD_WATCH,
    PATH,
    PATH_OR_ROOT,
    QUOTA,
    STAT,
    VERSION,
    WATCH,
    command,
    flag,
    parse_int,
    parse_new_path,
    parse_positive,
    parse_ttl,
)
from zkpy.cli.shell_commands.context import Context, Leave, Redo, join, walk

INDELIBLE: Final = frozenset({"/", "/zookeeper", "/zookeeper/config", QUOTA})
BATCH: Final = 1000
"""Deletes that deleteall sends at a time."""
HISTORY_SHOWN: Final = 11


# --- reading ------------------------------------------------------------------------


@command("ls")
@PATH_OR_ROOT
@STAT
@WATCH
@flag("-R", "subtree", "List the whole subtree, not only the children.")
@OLD_WATCH
def ls(context: Context, path: str, stat: bool, watch: bool, subtree: bool) -> None:
    """List the children of a znode."""
    if subtree and stat:
        raise click.UsageError("-s cannot be used with -R")
    if subtree:
        unreadable: list[str] = []
        for each in walk(context.client, path, context.watcher(watch), unreadable):
            context.tell(quote_data(each))
        if unreadable:
            raise UnreadableError(unreadable)
        return
    names, found = context.client.get_children(
        path, watch=context.watcher(watch), include_data=True
    )
    for name in sorted(names):
        context.tell(quote_data(name))
    if stat:
        context.tell(show_stat(found))


@command("ls2")
@PATH_OR_ROOT
@WATCH
@OLD_WATCH
def ls2(context: Context, path: str, watch: bool) -> None:
    """List the children of a znode, and show its Stat."""
    ls(context, path, True, watch, False)


@command("tree")
@PATH_OR_ROOT
@click.option("-d", "--depth", type=int, default=-1, help="How many levels to show.")
def tree(context: Context, path: str, depth: int) -> None:
    """Draw the subtree of a znode."""
    if context.client.exists(path) is None:
        raise NoNodeError
    context.tell(quote_data(path))
    marks = _MARKS if can_print("".join(_MARKS)) else _ASCII_MARKS
    unreadable: list[str] = []
    for line in _branches(context.client, path, "", depth, marks, unreadable):
        context.tell(line)
    if unreadable:
        raise UnreadableError(unreadable)


_MARKS: Final = ("├── ", "└── ", "│   ")
_ASCII_MARKS: Final = ("|-- ", "`-- ", "|   ")


def _branches(
    client: KazooClient,
    path: str,
    indent: str,
    depth: int,
    marks: tuple[str, str, str],
    unreadable: list[str],
) -> Iterator[str]:
    if not depth:
        return
    try:
        names = sorted(client.get_children(path))
    except NoNodeError:
        return
    except NoAuthError:
        unreadable.append(path)
        return
    for number, name in enumerate(names, 1):
        last = number == len(names)
        yield f"{indent}{marks[last]}{quote_data(name)}"
        below = indent + ("    " if last else marks[2])
        yield from _branches(client, join(path, name), below, depth - 1, marks, unreadable)


@command("get")
@PATH
@STAT
@WATCH
@flag("-b", "in_base64", "Show the data in base64.")
@flag("-x", "dump", "Show a hex dump.")
@flag("--raw", "raw", "Write the bytes as they are, without a newline.")
@OLD_WATCH
def get(
    context: Context, path: str, stat: bool, watch: bool, in_base64: bool, dump: bool, raw: bool
) -> None:
    """Show the data of a znode."""
    data, found = context.client.get(path, watch=context.watcher(watch))
    if raw:
        context.tell(data)
    elif dump:  # as in zkCli.sh, it goes before -b
        context.tell(dump_hex(data))
    else:
        context.tell(base64.b64encode(data).decode() if in_base64 else quote_data(data))
    if stat:
        context.tell(show_stat(found))


@command("stat", "exists")
@PATH
@WATCH
@OLD_WATCH
def stat(context: Context, path: str, watch: bool) -> None:
    """Show the Stat of a znode."""
    found = context.client.exists(path, watch=context.watcher(watch))
    if found is None:
        raise NoNodeError
    context.tell(show_stat(found))


@command("getAllChildrenNumber", "count")
@PATH_OR_ROOT
def count(context: Context, path: str) -> None:
    """Count the znodes below a znode."""
    from zkpy.cli.client.requests import count_descendants

    context.tell(str(count_descendants(context.client, path)))


@command("getEphemerals")
@PATH_OR_ROOT
def get_ephemerals(context: Context, path: str) -> None:
    """List the ephemeral znodes of this session."""
    from zkpy.cli.client.requests import find_ephemerals

    for each in find_ephemerals(context.client, path):
        context.tell(each)


@command("version")
def version(context: Context) -> None:
    """Show the server's version, if it answers the four-letter word envi."""
    context.tell(".".join(map(str, context.client.server_version())))


@command("sync")
@PATH_OR_ROOT
def sync(context: Context, path: str) -> None:
    """Wait until this server has seen all writes."""
    context.client.sync(path)


# --- writing ------------------------------------------------------------------------


@command("set")
@PATH
@click.argument("data")
@STAT
@flag("-b", "in_base64", "The data is in base64.")
@VERSION
@OLD_VERSION
def set_data(
    context: Context, path: str, data: str, stat: bool, in_base64: bool, version: int
) -> None:
    """Replace the data of a znode."""
    new = _decode_base64(data) if in_base64 else _encode(data)
    found = context.client.set(path, new, version=version)
    if stat:
        context.tell(show_stat(found))


def _encode(text: str) -> bytes:
    """The bytes that were typed, also where they are not UTF-8."""
    return text.encode("utf-8", "surrogateescape")


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError as why:
        raise click.UsageError(f"-b: {text} is not base64 ({why})") from None


@command("create")
@click.argument("path", type=parse_new_path)
@click.argument("data", default="")
@click.argument("acl", required=False)
@flag("-s", "sequential", "Append a number to the name.")
@flag("-e", "ephemeral", "The znode ends with the session.")
@flag("-c", "container", "The server deletes it after its last child was deleted.")
@click.option(
    "-t",
    "ttl_ms",
    type=parse_ttl,
    metavar="MS",
    help="The server deletes it after so long without a change or children.",
)
def create(
    context: Context,
    path: str,
    data: str,
    acl: str | None,
    sequential: bool,
    ephemeral: bool,
    container: bool,
    ttl_ms: int | None,
) -> None:
    """Create a znode. ACL is scheme:id:perms,..."""
    client, new = context.client, _encode(data)
    rights = parse_acl(acl) if acl else OPEN_ACL_UNSAFE
    if container and (ephemeral or sequential or ttl_ms is not None):
        raise click.UsageError("-c cannot be used with -e, -s or -t")
    if ephemeral and ttl_ms is not None:
        raise click.UsageError(
            "-t cannot be used with -e: an ephemeral znode ends with its session"
        )
    try:
        if container:
            from zkpy.cli.client.requests import create_container

            made = create_container(client, path, new, rights)
        elif ttl_ms is not None:
            from zkpy.cli.client.requests import create_ttl

            made = create_ttl(client, path, new, rights, ttl_ms, sequential)
        else:
            made = client.create(path, new, acl=rights, ephemeral=ephemeral, sequence=sequential)
    except NoNodeError as why:
        raise NoParentError from why
    context.tell(f"Created {made}")


@command("delete", "rm")
@PATH
@VERSION
@OLD_VERSION
def delete(context: Context, path: str, version: int) -> None:
    """Delete a znode that has no children."""
    context.client.delete(path, version=version)


@command("deleteall", "rmr")
@PATH
@click.option(
    "-b",
    "batch",
    type=parse_positive,
    default=BATCH,
    show_default=True,
    metavar="SIZE",
    help="How many deletes to send at a time.",
)
def delete_all(context: Context, path: str, batch: int) -> None:
    """Delete a znode and its subtree."""
    # The server would refuse these paths last, when all below them is gone.
    full = f"{context.client.chroot}{path}".rstrip("/") or "/"
    if full in INDELIBLE:
        raise click.UsageError(
            f"{full} cannot be deleted, so nothing was; name the znodes below it"
        )
    paths = list(walk(context.client, path))[::-1]  # children before parents
    for at in range(0, len(paths), batch):
        for result in [context.client.delete_async(each) for each in paths[at : at + batch]]:
            with contextlib.suppress(NoNodeError):  # another client has deleted it
                result.get()


# --- the connection and the prompt --------------------------------------------------


@command("connect")
@click.argument("server", metavar="[HOST:PORT[,...][/CHROOT]]", required=False)
def connect(context: Context, server: str | None) -> None:
    """Connect to another server, or to the same one again."""
    context.link.connect(server or context.link.server)


@command("close")
def close(context: Context) -> None:
    """Close the connection, and stay in the shell."""
    context.link.close()


@command("quit", "exit")
def leave(context: Context) -> None:
    """Leave the shell."""
    raise Leave


@command("history")
def history(context: Context) -> None:
    """Show the last commands, with the numbers that redo takes."""
    for number, line in list(enumerate(context.history))[-HISTORY_SHOWN:]:
        context.tell(f"{number} - {line}")


@command("redo")
@click.argument("number", type=parse_int)
def redo(context: Context, number: int) -> None:
    """Run a command of the history again."""
    if not 0 <= number < len(context.history):
        raise click.UsageError(f"the history has no command {number}")
    line = context.history[number]
    if line.split()[0].lower() == "redo":  # it might repeat itself for ever
        raise click.UsageError(f"{line} is a redo itself; name the command that it repeated")
    raise Redo(line)
