"""Generates the reference of the commands from what their `--help` prints."""

import re

import click

from tests.reference.markdown import begin_page, fence, join_blocks
from zkpy.cli.main import zkpy

PAGE = "docs/reference/commands.md"
HELP_OPTION = re.compile(r"\n  (-h, )?--help +Show this message and exit\.")


def describe(command, context):
    text = HELP_OPTION.sub("", command.get_help(context))
    yield from (f"## {context.command_path}", fence(text))
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        below = command.get_command(context, name)
        yield from describe(below, click.Context(below, context, name, **below.context_settings))


def write_commands():
    context = click.Context(zkpy, info_name="zkpy", terminal_width=88, **zkpy.context_settings)
    return join_blocks(
        [
            *begin_page("Commands", "`--help`"),
            "This page shows what `zkpy COMMAND --help` prints for each command.",
            *describe(zkpy, context),
        ]
    )
