"""Options that several commands share, and their variables: the server, the login and TLS."""

import functools
import re
import ssl
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import click
from click.core import ParameterSource

from zkpy.cli.client.link import check_server
from zkpy.cli.client.security import Tls
from zkpy.cli.numbers import Number

SERVER: Final = "127.0.0.1:2181"
Option = Callable[[Callable[..., Any]], Callable[..., Any]]


def server_option(help: str, *names: str, metavar: str = "HOST:PORT[,...][/CHROOT]") -> Option:
    """`names` are further ones."""
    return click.option(
        "-s",
        "--server",
        *names,
        envvar="ZKPY_SERVER",
        show_envvar=True,
        default=SERVER,
        show_default=True,
        callback=parse_server,
        metavar=metavar,
        help=help,
    )


def is_on_command_line(name: str) -> bool:
    return click.get_current_context().get_parameter_source(name) is ParameterSource.COMMANDLINE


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


class OnePerLine(click.types.StringParamType):
    """click would split a variable at spaces, which a password may contain."""

    def split_envvar_value(self, rv: str) -> list[str]:
        return re.findall(r"[^\r\n]+", rv)


def auth_option(help: str) -> Option:
    return click.option(
        "--auth",
        "identities",
        envvar="ZKPY_AUTH",
        show_envvar=True,
        type=OnePerLine(),
        multiple=True,
        callback=parse_identities,
        metavar="SCHEME:AUTH",
        help=f"{help} Repeatable.",
    )


def tls_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add --ca, --cert and --key to a command, which gets them as `tls`."""
    file = click.Path(exists=True, dir_okay=False)
    option = functools.partial(click.option, type=file, metavar="FILE", show_envvar=True)

    @option("--ca", envvar="ZKPY_CA", help="Use TLS, and trust this authority (PEM).")
    @option("--cert", envvar="ZKPY_CERT", help="Use TLS, with this certificate (PEM).")
    @option("--key", envvar="ZKPY_KEY", help="The certificate's key, if it has its own file.")
    @functools.wraps(command)
    def with_tls(ca: str | None, cert: str | None, key: str | None, **others: Any) -> None:
        brings_key = is_on_command_line("cert") and b"PRIVATE KEY" in _read_regular_file(cert)
        if brings_key and not is_on_command_line("key"):
            key = None  # ZKPY_KEY belongs to another certificate.
        _check_tls_files(ca, cert, key)
        command(tls=Tls(ca, cert, key), **others)

    return with_tls


def _check_tls_files(ca: str | None, cert: str | None, key: str | None) -> None:
    """kazoo takes a wrong file for a failed connection, and tries again."""
    if ca and Path(ca).is_file() and b"CERTIFICATE" not in _read_regular_file(ca):
        raise click.UsageError(f"--ca (ZKPY_CA): {ca} has no certificate in PEM")
    if key and not cert:
        raise click.UsageError("--key (ZKPY_KEY) needs --cert (ZKPY_CERT)")
    key_text = _read_regular_file(key or cert)
    if cert and Path(cert).is_file() and key_text and b"ENCRYPTED" not in key_text:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(cert, key)
        except ssl.SSLError:
            raise click.UsageError(
                f"--cert (ZKPY_CERT): {cert} is no certificate in PEM, or {key or cert} does not "
                "have its key. Name the key's file with --key (ZKPY_KEY)"
            ) from None


def _read_regular_file(path: str | None) -> bytes:
    """A pipe counts as empty, because it can be read only once."""
    if path and Path(path).is_file():
        return Path(path).read_bytes()
    return b""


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
