"""Options that several commands share: the server to connect to, and the identities there."""

from collections.abc import Callable
from importlib.util import find_spec
from typing import Any, Final

import click

from zkpy.cli.client.link import check_server
from zkpy.cli.numbers import Number

SERVER: Final = "127.0.0.1:2181"
Option = Callable[[Callable[..., Any]], Callable[..., Any]]


def server_option(help: str, *names: str, metavar: str = "HOST:PORT[,...][/CHROOT]") -> Option:
    """`names` are further ones."""
    return click.option(
        "-s",
        "--server",
        *names,
        default=SERVER,
        show_default=True,
        callback=parse_server,
        metavar=metavar,
        help=help,
    )


def source_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The directories of an Apache ZooKeeper, from which data are taken over."""
    logs = click.option("--logs-from", metavar="DIR", help="ZooKeeper's dataLogDir, if it has one.")
    text = "ZooKeeper's dataDir, which contains version-2."
    return click.option("--from", "source", required=True, metavar="DIR", help=text)(logs(command))


def timeout_option(default: float) -> Option:
    return click.option(
        "--timeout",
        type=Number(0.1),
        default=f"{default:g}",
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for a connection.",
    )


def auth_option(help: str) -> Option:
    return click.option(
        "--auth",
        "identities",
        multiple=True,
        callback=parse_identities,
        metavar="SCHEME:AUTH",
        help=f"{help} Repeatable.",
    )


def parse_server(_: click.Context, __: click.Parameter, text: str) -> str:
    """Check the option and return it as it is."""
    try:
        check_server(text)
    except ValueError as why:
        raise click.BadParameter(str(why)) from None
    return text


def parse_identities(
    _: click.Context, __: click.Parameter, texts: tuple[str, ...]
) -> list[tuple[str, str]]:
    """(scheme, auth) of each SCHEME:AUTH."""
    parts = [text.partition(":") for text in texts]
    if not all(scheme and colon for scheme, colon, _ in parts):
        raise click.BadParameter("SCHEME:AUTH is expected, for example digest:user:password")
    # Without the package kazoo shows a traceback and goes on waiting for a connection.
    if "sasl" in [scheme for scheme, _, _ in parts] and find_spec("puresasl") is None:
        raise click.BadParameter("sasl needs the package pure-sasl: pip install pure-sasl")
    return [(scheme, auth) for scheme, _, auth in parts]
