"""The members of an ensemble in `zkpy shell`, and their lines as a reconfig request has them."""

from collections.abc import Iterable
from typing import Final

import attrs
import click

from zkpy.base import membership
from zkpy.base.errors import ConfigError
from zkpy.cli.formatting import quote_lines, show_stat
from zkpy.cli.shell_commands.arguments import ANY_VERSION, STAT, WATCH, command, flag
from zkpy.cli.shell_commands.context import Context

CONFIG: Final = "/zookeeper/config"
LINE: Final = "N=HOST:QUORUM:ELECTION[:ROLE];CLIENT[,...]"


@command("config")
@STAT
@WATCH
@flag("-c", "brief", "Show only the version and the connection string.")
def config(context: Context, stat: bool, watch: bool, brief: bool) -> None:
    """Show the members of the ensemble."""
    data, found = context.client.get(CONFIG, watch=context.watcher(watch))
    context.tell(connect_string(data.decode()) if brief else quote_lines(data))
    if stat:
        context.tell(show_stat(found))


def connect_string(text: str) -> str:
    """The version, and the addresses that clients connect to."""
    servers = membership.parse_configuration(text).servers.values()
    hosts = [
        str(attrs.evolve(spec.client, host=spec.client.host or spec.addresses[0].host))
        for spec in servers
        if spec.client is not None
    ]
    return f"{membership.version_in(text):x} {','.join(hosts)}"


@command("reconfig")
@click.option("-add", multiple=True, metavar=LINE, help="Servers that join.")
@click.option("-remove", multiple=True, metavar="N[,...]", help="Servers that leave.")
@click.option("-members", default="", metavar=LINE, help="All members.")
@click.option("-file", metavar="FILE", help="All members, as server.N lines.")
@click.option("-v", "from_version", metavar="HEX", help="Only if this is the current version.")
@STAT
def reconfig(
    context: Context,
    add: tuple[str, ...],
    remove: tuple[str, ...],
    members: str,
    file: str | None,
    from_version: str | None,
    stat: bool,
) -> None:
    """Change the members of the ensemble."""
    whole = read_members(file) if file else join_lines([members])
    if bool(whole) == bool(add or remove):
        raise click.UsageError("give either -members or -file, or -add and -remove")
    try:
        version = int(from_version, 16) if from_version else ANY_VERSION
    except ValueError:
        version = 1 << 63
    if not -1 <= version < 1 << 63:
        raise click.UsageError(f"-v {from_version} is not a version in hexadecimal")
    joining, leaving = join_lines(add) or None, join_ids(remove) or None
    data, found = context.client.reconfig(joining, leaving, whole or None, version)
    context.tell(f"Committed new configuration:\n{quote_lines(data)}")
    if stat:
        context.tell(show_stat(found))


def read_members(path: str) -> str:
    """The server.N lines of a file."""
    from zkpy.config.text import read_text

    try:
        lines = map(str.strip, read_text(path).split("\n"))
    except ConfigError as why:
        raise click.UsageError(str(why)) from None
    return join_lines(line for line in lines if not line.startswith("#"))


def join_lines(servers: Iterable[str]) -> str:
    """`server.N=...` lines; `N=...` is short for one."""
    return ",".join(f"server.{line}" if line[0].isdigit() else line for line in _split(servers))


def join_ids(servers: Iterable[str]) -> str:
    """The numbers of servers that leave; `server.N` is accepted too."""
    return ",".join(each.removeprefix("server.") for each in _split(servers))


def _split(texts: Iterable[str]) -> list[str]:
    return [each.strip() for text in texts for each in text.split(",") if each.strip()]
