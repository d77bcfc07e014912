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
from zkpy.base.errors import ConfigError, StorageError
from zkpy.base.words import describe_error
from zkpy.cli.child import end_by_sigint
from zkpy.cli.formatting import escape_unprintable, suggest

GROUPS: Final = {
    "Run servers": ("serve", "ensemble", "etcd", "check"),
    "Use servers": ("shell", "status", "register", "lock", "config"),
    "Manage an ensemble": ("init", "reconfig", "recover"),
    "Back up and inspect data": ("backup", "restore", "snapshot", "log", "dump", "load"),
    "Move from or to Apache ZooKeeper": ("migrate", "import", "export"),
    "Test": ("run", "simulate"),
}
"""Heading in the help -> its commands."""
COMMANDS: Final = {
    name: f"zkpy.cli.{'transfer' if name in ('import', 'export') else name}"
    for names in GROUPS.values()
    for name in names
}
"""Name -> module with a click command of that name; a keyword of Python has `_` behind it."""
SHORT_HELP: Final = 66
"""The characters that are left for a command's line in a terminal of 80."""


class LazyGroup(click.Group):
    """Imports a command when it is called, so that each one starts quickly."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command:
        module = COMMANDS.get(cmd_name)
        if module is None:
            what = "file" if "/" in cmd_name else "command"
            ctx.fail(f"No such {what} {cmd_name!r}.{suggest(cmd_name, COMMANDS)}")
        name = cmd_name + "_" * iskeyword(cmd_name)
        command = getattr(importlib.import_module(module), name)
        assert isinstance(command, click.Command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))
        for heading, names in GROUPS.items():
            texts = [self.get_command(ctx, name).get_short_help_str(SHORT_HELP) for name in names]
            with formatter.section(heading):
                formatter.write_dl(list(zip([n.ljust(width) for n in names], texts, strict=True)))

    def invoke(self, ctx: click.Context) -> object:
        """What only the operator can cure is told in one line."""
        try:
            return super().invoke(ctx)
        except BrokenPipeError:
            raise  # `| head` has read enough; click ends in silence
        except (ConfigError, StorageError, OSError) as why:
            click.echo(f"zkpy: {describe_error(why)}", err=True)
            ctx.exit(1)
        except click.NoSuchOption as why:
            raise suggest_key(why) from None
        except KeyboardInterrupt:
            # click exits with 1, after which a script goes on as if its program had run.
            is_importing = ctx.invoked_subcommand is None
            if is_importing or ctx.invoked_subcommand in ("lock", "register", "run"):
                end_by_sigint()
            raise


def suggest_key(why: click.NoSuchOption) -> click.UsageError:
    """`--etcd-port` means `-D etcdPort`, if the command takes keys of zoo.cfg."""
    if why.ctx is None or not any("-D" in each.opts for each in why.ctx.command.params):
        return why
    from zkpy.config.images import find_key

    key = find_key(why.option_name)
    if key is None:
        return why
    return click.UsageError(f"No such option {why.option_name!r}. Write -D {key}=VALUE.", why.ctx)


def print_version(ctx: click.Context, _: click.Parameter, is_asked: bool) -> None:
    if is_asked and not ctx.resilient_parsing:
        from zkpy.base.compiled import BUILD  # loads the compiled core

        click.echo(f"zkpy {__version__} ({BUILD})")
        ctx.exit()


@click.command(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_version,
    help="Show the version and exit.",
)
def zkpy() -> None:
    """A coordination server for the clients of ZooKeeper, etcd and Consul.

    `zkpy COMMAND --help` describes a command. `zkpy ZOO.CFG` is short for `zkpy serve ZOO.CFG`.
    """


def run(arguments: list[str]) -> None:
    if arguments[:1] == ["help"]:
        arguments = [*arguments[1:2], "--help"]
    elif is_short_form(arguments):
        arguments = ["serve", *arguments]
    escape_unprintable()
    zkpy(args=arguments, prog_name="zkpy")


def is_short_form(arguments: list[str]) -> bool:
    """Whether the arguments start a server without the word `serve`."""
    if not arguments or arguments[0] in COMMANDS:
        return False
    first = arguments[0]
    return first.startswith(("-D", "-X")) or first.endswith(".cfg") or os.path.isfile(first)
