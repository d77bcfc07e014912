"""How the commands of `zkpy shell` are declared, and the arguments that several of them take.

What older versions of zkCli.sh took as a last word is taken too (`set PATH DATA VERSION`, `get PATH
watch`), and not shown in the help.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

import click

QUOTA: Final = "/zookeeper/quota"
ANY_VERSION: Final = -1
_NEGATIVE: Final = re.compile(r"-\d*\.?\d+")
_OLD: Final = "old_"


class Verb(click.Command):
    """A command.  Options may come in any place before `--`, and -5 is a value."""

    aliases: tuple[str, ...] = ()

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            # Refuses unknown options, so that those left to ignore are negative numbers.
            self.make_parser(ctx).parse_args(
                ["0" if _NEGATIVE.fullmatch(word) else word for word in args]
            )
            ctx.ignore_unknown_options = True
            rest = super().parse_args(ctx, args.copy())
        except (click.NoSuchOption, click.MissingParameter) as why:
            dashed = any(word.startswith("-") for word in args)
            hint = " (put -- before a value that begins with -)" if dashed else ""
            ctx.fail(f"{why.format_message()}{hint}")
        if rest:
            ctx.fail(f"unexpected: {' '.join(rest)} (put quotes around a value with spaces)")
        for name in [name for name in ctx.params if name.startswith(_OLD)]:
            if (value := ctx.params.pop(name)) is not None:
                ctx.params[name.removeprefix(_OLD)] = value
        return rest


BY_NAME: Final[dict[str, Verb]] = {}
"""In lower case, since zkCli.sh itself changed the case of some names."""


Run = TypeVar("Run", bound=Callable[..., None])


def command(name: str, *aliases: str, options: Iterable[click.Option] = ()) -> Callable[[Run], Run]:
    """Make a command of the shell of a function, which takes a Context and the arguments.  Its
    docstring is the help."""
    settings = {"help_option_names": ["-h", "--help"], "allow_extra_args": True}

    def add(function: Run) -> Run:
        make = click.command(name, cls=Verb, context_settings=settings, params=[*options])
        verb = make(click.pass_obj(function))
        verb.aliases = aliases
        BY_NAME.update({each.lower(): verb for each in (name, *aliases)})
        return function

    return add


# --- values -----------------------------------------------------------------------------


def parse_quota_path(text: str) -> str:
    """zkCli.sh refuses these paths too: they would be in the way of other quotas."""
    path = parse_path(text)
    if path == "/" or f"{path}/".startswith(f"{QUOTA}/"):
        raise click.BadParameter(f"{path} cannot have a quota")
    return path


def parse_path(text: str) -> str:
    return parse_new_path(text).rstrip("/") or "/"


def parse_new_path(text: str) -> str:
    """A / at the end has a meaning: a sequential znode whose name is its number alone."""
    if not text.startswith("/"):
        raise click.BadParameter(f"{text}: a path must begin with /")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise click.BadParameter(f"{ascii(text)}: a path must be UTF-8") from None
    return text


def parse_version(text: str) -> int:
    number = parse_int(text)
    if not -(1 << 31) <= number < 1 << 31:
        raise click.BadParameter(f"{text} does not fit into 32 bits")
    return number


def parse_positive(text: str) -> int:
    number = parse_int(text)
    if not 0 < number < 1 << 63:
        raise click.BadParameter(f"{text} is not greater than zero")
    return number


def parse_ttl(text: str) -> int:
    from zkpy.state.lifetimes import TTL_MS_MAX

    number = parse_int(text)
    if not 0 < number <= TTL_MS_MAX:
        raise click.BadParameter(f"{text} is not a time to live from 1 to {TTL_MS_MAX} ms")
    return number


def parse_int(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise click.BadParameter(f"{text} is not a whole number") from None


def _parse_old_version(text: str) -> int:
    try:
        return parse_version(text)
    except click.BadParameter:
        raise click.UsageError(
            f"{text} is not a version (put quotes around data with spaces)"
        ) from None


def _parse_old_watch(text: str) -> bool:
    if text.lower() in ("watch", "true", "1", "yes", "on"):
        return True
    raise click.UsageError(f"{text} is unexpected here (-w sets a watch)")


# --- arguments that several commands take -------------------------------------------------

Decorator = Callable[[Any], Any]


def flag(option: str, name: str, about: str) -> Decorator:
    return click.option(option, name, is_flag=True, help=about)


PATH: Final = click.argument("path", type=parse_path)
PATH_OR_ROOT: Final = click.argument("path", type=parse_path, default="/")
STAT: Final = flag("-s", "stat", "Show the Stat, too.")
WATCH: Final = flag("-w", "watch", "Report the next change.")
OLD_WATCH: Final = click.argument(f"{_OLD}watch", type=_parse_old_watch, required=False, metavar="")
"""zkCli.sh 3.4 had the values of these two options behind all other arguments."""
VERSION: Final = click.option(
    "-v",
    "version",
    type=parse_version,
    default=ANY_VERSION,
    metavar="VERSION",
    help="Only if this is the version.",
)
OLD_VERSION: Final = click.argument(
    f"{_OLD}version", type=_parse_old_version, required=False, metavar=""
)
