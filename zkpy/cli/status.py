"""`zkpy status`: whether servers serve, for people and for scripts.

It asks each server by the four-letter word `srvr`, which every server answers, Apache ZooKeeper
included.  Exit code 0 if all of them serve clients, 1 if one does not, 2 if the call was wrong.
"""

import os
import re
import ssl
import sys
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

import attrs
import click
from kazoo.hosts import collect_hosts

from zkpy.base.errors import ConfigError
from zkpy.base.hosts import join_address
from zkpy.base.words import counted, read_version, show_time
from zkpy.cli.client.link import check_server
from zkpy.cli.client.security import Tls
from zkpy.cli.formatting import show_json
from zkpy.cli.numbers import Number
from zkpy.cli.options import is_on_command_line, server_option, tls_options
from zkpy.cli.srvr import SilentError, ask_srvr

ALL_SERVE, SOME_DO_NOT = 0, 1
RETRY_S: Final = 0.5
SERVING: Final = ("leader", "follower", "observer", "standalone")
_FIELD: Final = re.compile(r"([\w ]+): (.*)")

Place = tuple[str, int]


@attrs.define(frozen=True)
class Found:
    """What one server said."""

    address: str
    mode: str = ""
    """Empty if it serves no client."""
    zxid: str = ""
    clients: int = 0
    why: str = ""
    """Why it serves no client, or not fully."""
    version: str = ""
    """Such as "zkpy 0.2.0".  A server that serves no client does not tell it."""
    earliest_point: str = ""
    """The time to which an undo can go back."""

    @property
    def serves(self) -> bool:
        return self.mode in SERVING

    def __str__(self) -> str:
        if not self.mode:
            return f"not serving  {self.why}"
        clients = counted(self.clients, "client")
        facts = ", ".join(filter(None, (f"zxid {self.zxid}", clients, self.version)))
        if self.earliest_point:
            facts += f", undo back to {self.earliest_point}"
        return f"{self.mode:11}  {facts}{self.why and f'; {self.why}'}"


@click.command(short_help="Tell whether one server, or a whole ensemble, serves.")
@click.argument("where", metavar="[HOST:PORT[,...]|ZOO.CFG]", required=False)
@click.option(
    "--wait",
    "patience_s",
    type=Number(0),
    default=0,
    metavar="SECONDS",
    help="Wait up to this time for all servers to serve; default 0.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object for each server.")
@server_option("The servers, if no argument names them.", metavar="HOST:PORT[,...]")
@click.option(
    "--auth", expose_value=False, metavar="SCHEME:AUTH", help="Not sent: a status needs no login."
)
@tls_options
def status(where: str | None, patience_s: float, as_json: bool, server: str, tls: Tls) -> None:
    """Tell whether one server, several servers, or all servers in a zoo.cfg serve clients.

    It prints each server's role and version, and how far back an undo can go. The exit code is 0 if
    all servers serve, and 1 if one does not. If the zoo.cfg has only a port with TLS, the command
    uses the server's own certificates, unless you name others.
    """
    if is_on_command_line("auth"):
        click.echo("zkpy: --auth is not checked, because a status needs no login", err=True)
    if where is None:
        where = server
    elif is_on_command_line("server"):
        raise click.UsageError("name the servers either with --server or as the argument")
    try:
        places, tls = find_places(where, tls)
    except (ConfigError, ValueError) as why:
        raise click.UsageError(str(why)) from None
    ends = time.monotonic() + patience_s
    while True:
        found = ask_all(places, tls)
        if all(each.serves for each in found) or time.monotonic() >= ends:
            break
        time.sleep(RETRY_S)
    (show_as_json if as_json else show)(found)
    sys.exit(ALL_SERVE if all(each.serves for each in found) else SOME_DO_NOT)


def show(found: Sequence[Found]) -> None:
    width = max(len(each.address) for each in found)
    for each in found:
        click.echo(f"{each.address:{width}}  {each}")


def show_as_json(found: Sequence[Found]) -> None:
    for each in found:
        click.echo(show_json({**attrs.asdict(each), "serves": each.serves}))


# --- which servers ----------------------------------------------------------------------


def find_places(where: str, tls: Tls) -> tuple[list[Place], Tls]:
    """Host and client port of each server, and how to connect.  ConfigError or ValueError if they
    are not told."""
    if not where.endswith(".cfg") and not os.path.isfile(where):
        check_server(where)
        return [(host, port) for host, port in collect_hosts(where)[0]], tls
    from zkpy.cli.configured_servers import read_places

    return read_places(where, tls)


# --- how they are -----------------------------------------------------------------------


def ask_all(places: Iterable[Place], tls: Tls) -> list[Found]:
    """Ask them at the same time: a host that is down takes seconds."""
    wanted = list(places)
    with ThreadPoolExecutor(len(wanted)) as pool:
        return list(pool.map(partial(ask, tls), wanted))


def ask(tls: Tls, place: Place) -> Found:
    shown = join_address(*place)
    try:
        return read(shown, ask_srvr(*place, tls))
    except ssl.SSLError as why:
        return Found(shown, why=f"no agreement on TLS: {why.reason or why}")
    except SilentError as why:
        return Found(shown, why=f"no answer: {why}")
    except TimeoutError:
        return Found(shown, why="no answer")
    except OSError as why:
        return Found(shown, why=f"{why.strerror or why}")


def read(place: str, lines: Sequence[str]) -> Found:
    found = filter(None, map(_FIELD.fullmatch, lines))
    fields = {match[1]: match[2] for match in found}
    if "Mode" in fields:
        mode = fields["Mode"]
        clients = int(fields.get("Connections", "1")) - 1  # without this question's
        reasons = [] if mode in SERVING else ["there is no quorum, so nothing can be written"]
        if "Cannot reach" in fields:
            reasons.append(f"it cannot reach {fields['Cannot reach']}")
        version = read_version(fields.get("Zookeeper version", ""))
        earliest = ""
        if "Earliest point" in fields:
            earliest = show_time(int(fields["Earliest point"]))
        zxid = fields.get("Zxid", "?")
        return Found(place, mode, zxid, clients, "; ".join(reasons), version, earliest)
    said = " ".join(filter(None, lines))
    return Found(place, why=said or "it closes new connections; does the port expect TLS (--ca)?")
