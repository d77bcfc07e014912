"""`zkpy shell`: read and change znodes on any server that speaks ZooKeeper's protocol.

With a command it runs that command and exits: exit code 0, 1 if the server refused it, 2 if
the command was wrong.  Without one it reads commands until `quit` or Ctrl-D, with completion
of commands and paths and a history, where the system has readline.
"""

import logging
import os
import sys
from collections.abc import Callable, Iterator

import attrs
import click
from kazoo.exceptions import KazooException

from zkpy.base.errors import ConfigError
from zkpy.cli.client.link import DEFAULT_TIMEOUT_S, Link
from zkpy.cli.client.security import Tls
from zkpy.cli.formatting import escape_controls, quote_data, suggest
from zkpy.cli.numbers import Whole
from zkpy.cli.options import (
    auth_option,
    server_option,
    timeout_option,
    tls_options,
)
from zkpy.cli.refusals import explain
from zkpy.cli.shell_commands import acls, members, quotas, watching, znodes  # noqa: F401 - declare the commands
from zkpy.cli.shell_commands.arguments import BY_NAME, Verb
from zkpy.cli.shell_commands.context import Context, Leave, Redo
from zkpy.cli.shell_commands.lines import split_line

DONE, REFUSED, WRONG = 0, 1, 2


def _refuse_tls(_: click.Context, __: click.Parameter, file: str | None) -> None:
    if file is not None:
        raise click.BadParameter(
            "zkpy shell does not read this file: use --ca and --cert with PEM files, and --auth "
            "SCHEME:AUTH"
        )


@click.command(
    context_settings={"allow_interspersed_args": False},
    short_help="Run the commands of zkCli.sh on a server.",
)
@server_option(
    "Servers to connect to. One of them is used. Paths are relative to CHROOT.", "-server"
)
@timeout_option(DEFAULT_TIMEOUT_S)
@click.option("-timeout", "session_ms", type=Whole(100), hidden=True, help="As in zkCli.sh, in ms.")
@click.option("-r", "--read-only", is_flag=True, help="Accept a server that has no quorum.")
@auth_option("Authenticate as addauth does, for example digest:user:password.")
@tls_options
@click.option(
    "-waitforconnection",
    is_flag=True,
    hidden=True,
    expose_value=False,
    help="The shell always waits for a connection.",
)
@click.option(
    "-client-configuration",
    hidden=True,
    expose_value=False,
    callback=_refuse_tls,
    help="Explains what to use in place of this file.",
)
@click.argument("words", metavar="[COMMAND [ARGUMENT]...]", nargs=-1, type=click.UNPROCESSED)
def shell(
    server: str,
    timeout: float,
    session_ms: int | None,
    read_only: bool,
    identities: list[tuple[str, str]],
    tls: Tls,
    words: tuple[str, ...],
) -> None:
    """Run one command on a server, or read commands from a prompt.

    The commands are those of zkCli.sh: ls, get, set, create, delete, stat, getAcl, ...;
    `zkpy shell help` lists them all. The options of zkCli.sh work too.
    """
    asked = read_words(list(map(_repair, words))) if words else None
    if isinstance(asked, int):
        sys.exit(asked)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # the shell reports what matters
    link = Link(server, timeout, read_only, identities, tls)
    if session_ms is not None:  # zkCli.sh has one timeout, in ms, for the session and the wait
        link.session_timeout_s = link.timeout_s = session_ms / 1000
    try:
        link.client  # noqa: B018 - connects, so that a missing server is reported first
    except KazooException as why:
        sys.exit(_complain(f"zkpy: {explain(why)}", REFUSED))
    try:
        prompt = Prompt(Context(link, tell))
        code = prompt.loop() if asked is None else prompt.run_one(asked)
    finally:
        link.close()
    sys.exit(code)


def tell(said: str | bytes) -> None:
    if isinstance(said, bytes):
        click.echo(said, nl=False)
    else:
        click.echo(escape_controls(said))


def _repair(word: str) -> str:
    """An argument as UTF-8, whatever the locale: without one, Python leaves its bytes as lone
    surrogates."""
    try:
        word.encode()
    except UnicodeEncodeError:
        return os.fsencode(word).decode("utf-8", "surrogateescape")
    return word


def read_words(words: list[str]) -> click.Context | int:
    """The command with its arguments; an exit code if there is nothing to run, because it was wrong
    or asked for help."""
    name, *arguments = words
    if name == "help":
        if not arguments:
            click.echo(_help())
            return DONE
        name, arguments = arguments[0], ["-h"]
    verb = BY_NAME.get(name.lower())
    if verb is None:
        meant = suggest(name, map(str.lower, BY_NAME))
        return _complain(f"{name}: no such command; help lists all commands.{meant}", WRONG)
    try:
        return verb.make_context(verb.name, arguments)
    except click.exceptions.Exit:
        return DONE
    except click.UsageError as why:
        usage = verb.get_usage(click.Context(verb, info_name=verb.name))
        return _complain(f"{verb.name}: {why.format_message()}\n{usage}", WRONG)


def verbs_in_order() -> list[Verb]:
    return sorted(set(BY_NAME.values()), key=lambda verb: str(verb.name).lower())


def _help() -> str:
    lines = [f"{verb.name:21} {verb.help}{_also(verb.aliases)}" for verb in verbs_in_order()]
    return "\n".join([*lines, "COMMAND -h shows its arguments."])


def _also(aliases: tuple[str, ...]) -> str:
    return f" Also: {', '.join(aliases)}." if aliases else ""


@attrs.define
class Prompt:
    """Runs commands, one after the other."""

    context: Context

    def loop(self) -> int:
        """Run the lines of the terminal, or of a script on standard input."""
        code = DONE
        try:
            for line in self._lines():
                code = self.run_line(line)
        except Leave:
            pass
        except ConfigError as why:
            return _complain(f"zkpy: {why}", WRONG)
        return code

    def _lines(self) -> Iterator[str]:
        if not sys.stdin.isatty():
            from zkpy.config.text import read_lines

            yield from read_lines(sys.stdin.buffer, "standard input")
            return
        sys.stdin.reconfigure(errors="surrogateescape")  # type: ignore[union-attr]
        prepare_readline(self.complete)
        while True:
            try:
                yield _repair(input(self._prompt()))
            except EOFError:
                click.echo()  # what follows begins on a line of its own
                return
            except KeyboardInterrupt:
                click.echo()

    def run_one(self, asked: click.Context) -> int:
        try:
            return self._run(asked)
        except Leave:
            return DONE

    def _prompt(self) -> str:
        link = self.context.link
        return f"[{link.server}{' (closed)' if link.closed else ''}] "

    def run_line(self, line: str) -> int:
        """Run one line.  One that begins with # is a comment; elsewhere # is data."""
        if line.lstrip().startswith("#"):
            return DONE
        try:
            words = split_line(line)
        except ValueError as why:
            return _complain(str(why), WRONG)
        if not words:
            return DONE
        self.context.history.append(line.strip())
        asked = read_words(words)
        try:
            return asked if isinstance(asked, int) else self._run(asked)
        except Redo as again:
            return self.run_line(again.line)

    def _run(self, asked: click.Context) -> int:
        asked.obj = self.context
        name = asked.command.name
        try:
            asked.command.invoke(asked)
        except KeyboardInterrupt:
            # Close a connection that still waits for an answer: the next command must not get it.
            if not self.context.link.give_up_if_busy():
                return _complain("interrupted", REFUSED)
            return _complain("interrupted; the server may still carry out the command", REFUSED)
        except KazooException as why:
            return _complain(explain(why, asked.params.get("path")), REFUSED)
        except click.UsageError as why:
            return _complain(f"{name}: {why.format_message()}", WRONG)
        except ValueError as why:  # kazoo checks paths
            return _complain(f"{name}: {why}", WRONG)
        return DONE

    # --- completion -----------------------------------------------------------------

    def complete(self, line: str, word: str) -> list[str]:
        """The completions of `word`, the last of `line`."""
        if line.lstrip() == word:
            names = [*(str(verb.name) for verb in verbs_in_order()), "help"]
            return [f"{name} " for name in names if name.lower().startswith(word.lower())]
        return self._complete_path(word) if word.startswith("/") else []

    def _complete_path(self, word: str) -> list[str]:
        if not self.context.link.connected:
            return []  # the Tab key must not wait for a connection
        parent, _, begun = word.rpartition("/")
        try:
            names = self.context.client.get_children(parent or "/")
        except KazooException:
            return []
        paths = [f"{parent}/{name}" for name in sorted(names) if name.startswith(begun)]
        # The others have spaces or other characters that need quotes.
        return [path for path in paths if split_line(path) == [path] == [quote_data(path)]]


def _complain(text: str, code: int) -> int:
    click.echo(escape_controls(text), err=True)
    return code


def prepare_readline(complete: Callable[[str, str], list[str]]) -> None:
    """Complete with Tab, where the system has readline."""
    try:
        import readline
    except ImportError:
        return
    found: list[str] = []

    def next_match(word: str, state: int) -> str | None:
        if not state:
            found[:] = complete(readline.get_line_buffer()[: readline.get_endidx()], word)
        return found[state] if state < len(found) else None

    readline.set_completer(next_match)
    readline.set_completer_delims(" \t")
    libedit = "libedit" in (readline.__doc__ or "")
    readline.parse_and_bind("bind ^I rl_complete" if libedit else "tab: complete")
