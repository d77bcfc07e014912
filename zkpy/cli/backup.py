"""`zkpy backup`: fetches a backup from the admin server of a running member."""

import http.client
import mmap
import os
import ssl
import sys
import tempfile
import time
from contextlib import closing
from typing import IO, Final
from urllib.parse import SplitResult, urlsplit

import click

from zkpy.base.errors import StorageError
from zkpy.base.words import describe_error
from zkpy.base.zxid import show
from zkpy.cli.client.security import Tls
from zkpy.cli.numbers import Number
from zkpy.cli.options import is_on_command_line, tls_options
from zkpy.offline.backups import archive
from zkpy.storage import OsFileSystem

SERVER: Final = "127.0.0.1:8080"
ADMIN_PORT: Final = 8080
PIECE_BYTES: Final = 1 << 20
REFUSAL_BYTES_MAX: Final = 500
PROGRESS_S: Final = 5.0
"""The time between two lines of progress in a log.  A terminal shows each megabyte."""
WRONG_PORT: Final = ". Is this the port of the admin server?"


class Failure(Exception):
    """One member gave no backup.  The next one may."""


def parse_servers(_: click.Context, __: click.Parameter, text: str) -> list[SplitResult]:
    urls = []
    for each in map(str.strip, text.split(",")):
        try:
            url = urlsplit(each if "://" in each else f"//{each}")
            if not url.hostname or url.port == 0 or url.scheme not in ("", "http", "https"):
                raise ValueError("HOST:PORT or a URL of the admin server is expected")
            if url.username is not None or url.query:
                raise ValueError("a user belongs into --auth, and a query is not allowed")
        except ValueError as why:
            raise click.BadParameter(str(why)) from None
        urls.append(url)
    return urls


def parse_auth(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    if text is None:
        return None
    scheme, _colon, credential = text.strip("\r\n").partition(":")
    if scheme != "digest" or ":" not in credential or not credential.isprintable():
        raise click.BadParameter("digest:USER:PASSWORD is expected, such as digest:super:secret")
    return credential


@click.command()
@click.argument("path", metavar="FILE")
@click.option(
    "-s",
    "--server",
    "servers",
    envvar="ZKPY_ADMIN_SERVER",
    show_envvar=True,
    default=SERVER,
    show_default=True,
    callback=parse_servers,
    metavar="HOST:PORT[,...]",
    help="The admin servers of the members, as addresses or URLs. They are tried in this order.",
)
@click.option(
    "--auth",
    "credential",
    envvar="ZKPY_AUTH",
    show_envvar=True,
    callback=parse_auth,
    metavar="digest:super:PASSWORD",
    help="The superuser. It is needed if any data is protected.",
)
@click.option(
    "--stale", is_flag=True, help="Accept a member without a quorum, which may lack recent writes."
)
@click.option(
    "--timeout",
    type=Number(0.1),
    default=30,
    show_default=True,
    metavar="SECONDS",
    help="How long a member may be silent.",
)
@tls_options
def backup(
    path: str,
    servers: list[SplitResult],
    credential: str | None,
    stale: bool,
    timeout: float,
    tls: Tls,
) -> None:
    """Save all data of a running ensemble in one file.

    The file has the data of ZooKeeper's, etcd's and Consul's clients, with ACLs and users. Only its
    owner can read it. An existing FILE is replaced only when the new backup is complete and its
    checksum is right. `zkpy snapshot FILE` describes it, and `zkpy restore` restores it.
    """
    is_named = is_on_command_line("servers") or os.environ.get("ZKPY_ADMIN_SERVER")
    if os.environ.get("ZKPY_SERVER") and not is_named:  # The default may be another ensemble.
        raise click.UsageError(
            "ZKPY_SERVER names ports for clients, but a backup comes from an admin server: name "
            "it with --server or in ZKPY_ADMIN_SERVER"
        )
    directory = os.path.dirname(os.path.abspath(path))
    if path == "-" or (os.path.exists(path) and not os.path.isfile(path)):
        raise click.BadParameter(f"{path} is not the name of a regular file", param_hint="FILE")
    if not os.path.isdir(directory):
        raise click.BadParameter(f"there is no directory {directory}", param_hint="FILE")
    for url in servers:
        connect_s = timeout
        if url is not servers[-1]:
            connect_s /= len(servers)  # A machine without power must not take the whole time.
        descriptor, partial = tempfile.mkstemp(".part", f"{os.path.basename(path)}.", directory)
        try:
            with open(descriptor, "w+b") as file:
                with closing(_make_link(url, tls, connect_s)) as link:
                    _connect(link, timeout)
                    zxid = _fetch(link, url, credential, stale, file)
                size = _verify(file)
            os.replace(partial, path)
        except Failure as why:
            click.echo(f"zkpy: {url.netloc}: {why}", err=True)
            continue
        finally:
            if os.path.exists(partial):
                os.unlink(partial)
        OsFileSystem().sync_dir(directory)
        click.echo(f"Saved {path}: {size:,} bytes from {url.netloc}, at zxid {show(zxid)}.")
        return
    raise StorageError("no member gave a backup, so nothing was saved")


def _make_link(url: SplitResult, tls: Tls, timeout_s: float) -> http.client.HTTPConnection:
    host, port = url.hostname or "", url.port or ADMIN_PORT
    if url.scheme == "http" and (is_on_command_line("ca") or is_on_command_line("cert")):
        raise click.UsageError(f"--ca and --cert need https, but {url.geturl()} is plain HTTP")
    if url.scheme == "http" or not (url.scheme or tls.is_on):
        return http.client.HTTPConnection(host, port, timeout_s)
    return http.client.HTTPSConnection(host, port, timeout=timeout_s, context=tls.context())


def _connect(link: http.client.HTTPConnection, silence_s: float) -> None:
    """Connect within the link's own timeout.  The member may then be silent for `silence_s`."""
    try:
        link.connect()
    except OSError as why:
        raise _no_answer(why) from why
    link.sock.settimeout(silence_s)


def _no_answer(why: OSError | http.client.HTTPException) -> Failure:
    hint = "" if isinstance(why, ssl.SSLError) else WRONG_PORT
    return Failure(f"no answer: {describe_error(why)}{hint}")


def _fetch(
    link: http.client.HTTPConnection,
    url: SplitResult,
    credential: str | None,
    stale: bool,
    file: IO[bytes],
) -> int:
    """Write the backup into the file, and return its zxid."""
    commands = url.path.rstrip("/").removesuffix("/snapshot") or "/commands"
    headers = {} if credential is None else {"Authorization": f"digest {credential}".encode()}
    try:
        link.request("GET", f"{commands}/snapshot{'?stale' if stale else ''}", headers=headers)
        answer = link.getresponse()
        if answer.status != http.HTTPStatus.OK:
            text = answer.read(REFUSAL_BYTES_MAX).decode(errors="replace")
            said = f"{answer.status} {answer.reason}: {' '.join(text.split())}"
            raise Failure(f"{said}{_advise(answer.status, said, credential)}")
    except (OSError, http.client.HTTPException) as why:
        raise _no_answer(why) from why
    _copy(answer, file)
    zxid = answer.headers.get("last_zxid", "")
    return int(zxid) if zxid.isdigit() else 0


def _advise(status: int, said: str, credential: str | None) -> str:
    """What to add to a refusal.  The server treats a wrong password like none."""
    if status == http.HTTPStatus.NOT_FOUND:
        return WRONG_PORT
    if "only the superuser" not in said:
        return ""
    if credential is None:
        return ". Pass the password with --auth digest:super:PASSWORD, or in ZKPY_AUTH"
    return ". The server did not accept the user and password of --auth (or ZKPY_AUTH)"


def _copy(answer: http.client.HTTPResponse, file: IO[bytes]) -> None:
    """An error of the disk is no Failure: another member would not help."""
    on_terminal, told = sys.stderr.isatty(), time.monotonic()
    try:
        while piece := _read(answer):
            file.write(piece)
            progress = f"received {file.tell() / 1e6:,.1f} MB"
            if on_terminal:
                click.echo(f"\r{progress}", nl=False, err=True)
            elif time.monotonic() >= told + PROGRESS_S:
                told = time.monotonic()
                click.echo(progress, err=True)
    finally:
        if on_terminal:
            click.echo(err=True)


def _read(answer: http.client.HTTPResponse) -> bytes:
    try:
        return answer.read(PIECE_BYTES)
    except (OSError, http.client.HTTPException) as why:
        raise Failure(f"the transfer broke off: {describe_error(why)}") from why


def _verify(file: IO[bytes]) -> int:
    """Make the file durable, check it, and return its size."""
    file.flush()
    os.fsync(file.fileno())
    file.seek(0)
    if file.read(len(archive.FAMILY)) != archive.FAMILY:
        raise Failure("its answer is no backup of zkpy")
    with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        try:
            archive.verify(data)
        except StorageError as why:
            raise Failure(str(why)) from why
        return len(data)
