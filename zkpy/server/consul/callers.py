"""The client of a request, and the machine that it runs on.

With Consul, each machine has an agent, and programs talk to their own: ids are unique there, and an
agent lists what was registered with it.  Here, the address that a request comes from stands for the
agent.
"""

import asyncio
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import attrs

from zkpy.base.hosts import is_address, is_loopback
from zkpy.config import LOOPBACK
from zkpy.wire.forwarding import Identities

HERE: Final = (LOOPBACK, "::1")
LOOK_UP_S: Final = 5.0
_PORT: Final = 9
"""Nothing is sent there."""


@attrs.frozen
class Caller:
    identities: Identities
    host: str
    """Its address, for services that are registered without one."""
    machines: tuple[str, ...]
    """The names of its machine: what it registers belongs to the first one."""
    is_here: bool = False
    """Whether it runs on this server's machine."""
    is_direct: bool = True
    """False behind a proxy, whose address is `host`."""

    @property
    def has_user(self) -> bool:
        return any(scheme == "digest" for scheme, _ in self.identities)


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
