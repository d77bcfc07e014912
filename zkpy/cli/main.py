"""The group of commands, and the short form that starts a server.

`zkpy zoo.cfg` and `zkpy -Dkey=value zoo.cfg` mean `zkpy serve ...`: scripts call ZooKeeper's
main class like this, and zkpy can take its place.
"""

import importlib
import os
from keyword import iskeyword
from typing import Final

import click

from zkpy import __version__
from zkpy.base.compiled import BUILD
from zkpy.base.errors import ConfigError, StorageError
from zkpy.cli.formatting import escape_unprintable, suggest

COMMANDS: Final = {
    "backup": "zkpy.cli.backup",
    "check": "zkpy.cli.check",
    "ensemble": "zkpy.cli.ensemble",
    "etcd": "zkpy.cli.etcd",
    "export": "zkpy.cli.transfer",
    "import": "zkpy.cli.transfer",
    "init": "zkpy.cli.init",
    "log": "zkpy.cli.log",
    "migrate": "zkpy.cli.migrate",
    "reconfig": "zkpy.cli.reconfig",
    "recover": "zkpy.cli.recover",
    "register": "zkpy.cli.register",
    "restore": "zkpy.cli.restore",
    "run": "zkpy.cli.run",
    "serve": "zkpy.cli.serve",
    "shell": "zkpy.cli.shell",
    "simulate": "zkpy.cli.simulate",
    "snapshot": "zkpy.cli.snapshot",
    "status": "zkpy.cli.status",
}
"""Name -> module with a click command of that name; a keyword of Python has `_` behind it.
`simulate` is a tool of maintainers, and `zkpy --help` leaves it out."""


class LazyGroup(click.Group):
    """Imports a command when it is called, so that each one starts quickly."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        module = COMMANDS.get(cmd_name)
        if module is None:
            what = "file" if "/" in cmd_name else "command"
            ctx.fail(f"No such {what} {cmd_name!r}.{suggest(cmd_name, COMMANDS)}")
        name = cmd_name + "_" * iskeyword(cmd_name)
        command = getattr(importlib.import_module(module), name)
        assert isinstance(command, click.Command)
        return command

    def invoke(self, ctx: click.Context) -> object:
        """What only the operator can cure is told in one line."""
        try:
            return super().invoke(ctx)
        except BrokenPipeError:
            raise  # `| head` has read enough; click ends in silence
        except (ConfigError, StorageError, OSError) as why:
            click.echo(f"zkpy: {why}", err=True)
            ctx.exit(1)


@click.command(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(__version__, message=f"zkpy %(version)s ({BUILD})")
def zkpy() -> None:
    """A coordination server for the clients of ZooKeeper, etcd and Consul.

    `zkpy COMMAND --help` describes a command. `zkpy ZOO.CFG` is short for `zkpy serve ZOO.CFG`.
    """


def run(arguments: list[str]) -> None:
    if is_short_form(arguments):
        arguments = ["serve", *arguments]
    escape_unprintable()
    zkpy(args=arguments, prog_name="zkpy")


def is_short_form(arguments: list[str]) -> bool:
    """Whether the arguments start a server without the word `serve`."""
    if not arguments or arguments[0] in COMMANDS:
        return False
    first = arguments[0]
    return first.startswith(("-D", "-X")) or first.endswith(".cfg") or os.path.isfile(first)
