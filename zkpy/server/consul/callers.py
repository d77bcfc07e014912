"""A request with its client, and the machine that the client runs on.

With Consul, each machine has an agent, and programs talk to their own: ids are unique there, and an
agent lists what was registered with it.  Here, the address that a request comes from stands for the
agent.
"""

import asyncio
import socket
from collections.abc import Callable, Hashable, Iterable
from contextlib import suppress
from typing import Final

import attrs

from zkpy.base.hosts import is_address, is_loopback
from zkpy.base.web import Request
from zkpy.config import LOOPBACK
from zkpy.consul.ensemble import Servers
from zkpy.consul.query import Query
from zkpy.consul.routes import Route
from zkpy.wire.forwarding import Identities

HERE: Final = (LOOPBACK, "::1")
LOOK_UP_S: Final = 5.0
BEHIND_PROXY: Final = ("forwarded", "via", "x-forwarded-for", "x-real-ip")
"""A proxy adds one of these headers."""
_PORT: Final = 9
"""Nothing is sent there."""


@attrs.frozen
class Caller:
    """Where a request comes from."""

    host: str
    """Its address, for services that are registered without one."""
    machines: tuple[str, ...]
    """The names of its machine: what it registers belongs to the first one."""
    is_here: bool = False
    """Whether it runs on this server's machine."""
    is_direct: bool = True
    """False behind a proxy, whose address is `host`."""


class Machines:
    """Finds the names of a client's machine."""

    def __init__(self, describe: Callable[[], Servers]) -> None:
        self._describe = describe
        self._address = ""
        """This machine's address towards the other members."""
        self._looking: asyncio.Task[None] | None = None

    def look_up_own_address(self) -> None:
        self.close()
        self._looking = asyncio.create_task(self._look_up())

    async def _look_up(self) -> None:
        self._address = await find_address_towards(each.host for each in self._describe().servers)

    def close(self) -> None:
        if self._looking is not None:
            self._looking.cancel()

    def find_caller(self, request: Request) -> Caller:
        """This server's own machine has several names: its address towards the other members, that
        of this member, and the one that it had as a single server."""
        is_direct = request.headers.keys().isdisjoint(BEHIND_PROXY)
        host = request.host
        if not is_own(host):
            shown = self._describe().me.host if is_loopback(host) else host
            return Caller(shown, (host,), is_direct=is_direct)
        member = self._describe().me.host
        names = tuple(dict.fromkeys(filter(None, (self._address, member, host, *HERE))))
        return Caller(member if host in HERE or is_loopback(host) else host, names, True, is_direct)


@attrs.define
class Call:
    """A request on its way to the handler of its route."""

    request: Request
    query: Query
    route: Route
    rest: str
    """The decoded name behind the route's path."""
    identities: Identities
    _machines: Machines
    _caller: Caller | None = None

    @property
    def caller(self) -> Caller:
        if self._caller is None:
            self._caller = self._machines.find_caller(self.request)
        return self._caller

    @property
    def machines(self) -> tuple[str, ...]:
        """The names of the client's machine, if the answer to a read may depend on them."""
        is_personal = self.route.is_local or self.route.needs == "node name"
        return self.caller.machines if is_personal or "near" in self.query.parameters else ()

    @property
    def question(self) -> Hashable:
        """Reads with equal questions get equal answers."""
        return self.route, self.rest, self.query.selection, self.identities, self.machines


def is_own(address: str) -> bool:
    """Whether this machine has the address: only then does it call there from that address."""
    return address in HERE or _find_source(address) == address


def _find_source(address: str) -> str:
    """The address that this machine uses towards another one; "" without a route."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, _PORT))
        return str(probe.getsockname()[0])
    return ""


async def look_up(host: str) -> list[str]:
    """The addresses of a host, each once.  Raises OSError."""
    if is_address(host):
        return [host]
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [*dict.fromkeys(str(each[4][0]) for each in found)]


async def find_address_towards(hosts: Iterable[str]) -> str:
    """The address by which the first of these hosts knows this machine; "" if none of them is on
    another one."""
    for host in hosts:
        with suppress(OSError, TimeoutError):
            async with asyncio.timeout(LOOK_UP_S):
                addresses = await look_up(host)
            for address in addresses:
                source = _find_source(address)
                if source and not is_loopback(source) and source != address:
                    return source
    return ""
