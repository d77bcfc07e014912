"""Generates the reference of the commands from what their `--help` prints."""

import re

import click

from tests.reference.markdown import begin_page, fence, join_blocks
from zkpy.cli.main import zkpy
from zkpy.cli.recipe_client import connection_options

PAGE = "docs/reference/commands.md"
HELP_OPTION = re.compile(r"\n  (-h, )?--help +Show this message and exit\.")
WIDTH = 88


def format_connection_options():
    command = click.command(add_help_option=False)(connection_options(lambda: None))
    text = command.get_help(click.Context(command, terminal_width=WIDTH))
    return text.partition("Options:\n")[2]


def describe(command, context):
    text = HELP_OPTION.sub("", command.get_help(context))
    own_text = text.removesuffix(format_connection_options())
    yield f"## {context.command_path}"
    yield fence(own_text.rstrip().removesuffix("\n\nOptions:"))
    if own_text != text:
        yield "The [connection options](#connection-options) apply."
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        below = command.get_command(context, name)
        yield from describe(below, click.Context(below, context, name, **below.context_settings))


def write_commands():
    context = click.Context(zkpy, info_name="zkpy", terminal_width=WIDTH, **zkpy.context_settings)
    return join_blocks(
        [
            *begin_page("Commands", "`--help`"),
            "This page shows what `zkpy COMMAND --help` prints for each command.",
            *describe(zkpy, context),
            "## Connection options",
            "An option wins over its variable, and an empty variable counts as unset. Prefer "
            "`ZKPY_AUTH`, with one identity on each line, because the list of processes shows "
            "`--auth`. `zkpy backup` takes one identity, and needs an admin server in "
            "`ZKPY_ADMIN_SERVER`.",
            fence(format_connection_options()),
        ]
    )
