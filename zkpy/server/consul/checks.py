"""Health checks that call a service: HTTP, TCP and gRPC.

Clients choose what to call, and this server may reach machines that those clients cannot.  So it
calls two kinds of addresses alone:

- the one that the client has registered the check from, which
  `zkpy.consul.catalog.check_signatures` proves.  A check may call it `localhost`, as with an agent
  on the client's machine;
- those in the networks that `consulCheckNetworks` lists.

The connection goes to the address that was checked, whatever the name means a moment later.
For the same reason, a redirect is followed only if it stays on the host.
"""

import asyncio
import ipaddress
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import cache
from http import HTTPStatus
from http.client import responses
from typing import Final
from urllib.parse import urljoin, urlsplit

import attrs
import h11

from zkpy.base.hosts import check_host, is_loopback, join_address
from zkpy.consul.catalog import check_signatures
from zkpy.consul.catalog.definitions import (
    CRITICAL,
    GRPC,
    HTTP,
    OUTPUT_MAX,
    PASSING,
    WARNING,
    Check,
)
from zkpy.consul.errors import bad_request
from zkpy.server.consul.callers import Caller, is_own, look_up
from zkpy.server.consul.grpc_health import ask_health
from zkpy.server.http.client import NoAnswerError, Reply, send

AT_ONCE: Final = 64
"""Calls under way; others wait for their turn."""
REDIRECTS_MAX: Final = 10
READ_BYTES: Final = 4096
"""The part of an answer that is read, and kept as output."""
CONNECT_S: Final = 1.0
"""The least time for one of several addresses."""
_REDIRECTS: Final = (301, 302, 303, 307, 308)
Verdict = tuple[str, str]
"""Status and output of a check."""


class CannotCallError(Exception):
    """The check cannot be carried out; the text says why."""


UNSIGNED: Final = ", and the check's signature is not valid: register the service again"


@attrs.frozen
class _Target:
    host: str
    port: int
    path: str = ""
    is_secure: bool = False


class Calls:
    def __init__(self, networks: Sequence[str], find_key: Callable[[], Awaitable[bytes]]) -> None:
        """`find_key` returns the key for signatures; b"" if calls need a network in the list."""
        self._networks = [ipaddress.ip_network(each) for each in networks]
        self._find_key = find_key
        self._turns = asyncio.Semaphore(AT_ONCE)

    # --- registrations

    async def admit(self, check: Check, caller: Caller) -> Check:
        """The check as it is to be stored.  Raises Refusal if this server will never make it."""
        try:
            target = parse_target(check)
        except CannotCallError:
            return check  # it is critical, and its output says why
        found: list[str] = []
        with suppress(OSError):  # many machines have a name that only they know
            found = await look_up(target.host)
        if any(map(self._allows, found)):
            return check
        own = [each for each in found if _is_callers(each, caller)]
        key = await self._find_key()
        if key and caller.is_direct and (own or not found):
            elsewhere = [each for each in own if caller.is_here and not is_loopback(each)]
            return check_signatures.sign(check, [*elsewhere, caller.machines[0]][0], key)
        if self._networks:
            return check
        raise bad_request(
            f"this server calls only the address that registers a check, "
            f"{caller.host}, and not through a proxy: use a check with a TTL, or list the networks "
            f"that the server may call in consulCheckNetworks"
        )

    # --- calls

    async def run(self, check: Check) -> Verdict:
        """Carry out a check once."""
        async with self._turns:
            try:
                async with asyncio.timeout(check.timeout_ms / 1000):
                    return await self._run(check)
            except TimeoutError:
                return CRITICAL, f"no answer within {check.timeout_ms} ms"
            except (CannotCallError, NoAnswerError, OSError, ValueError, h11.ProtocolError) as why:
                return CRITICAL, f"{check.target}: {why}"[:OUTPUT_MAX]

    async def _run(self, check: Check) -> Verdict:
        target = parse_target(check)
        addresses = await self._find_addresses(check, target)
        if check.kind == HTTP:
            return await _follow(check, target, addresses)
        reader, writer = await _connect(addresses, target, check)
        try:
            if check.kind != GRPC:
                return PASSING, f"TCP connect {check.target}: Success"
            authority = join_address(target.host, target.port)
            status = await ask_health(
                reader, writer, authority, target.path, is_secure=target.is_secure
            )
        finally:
            writer.close()
        if status == "SERVING":
            return PASSING, f"gRPC check {check.target}: success"
        return CRITICAL, f"gRPC {check.target} serving status: {status}"

    async def _find_addresses(self, check: Check, target: _Target) -> list[str]:
        is_signed = bool(check.seal) and check_signatures.is_signed(check, await self._find_key())
        if self._networks or not is_signed:
            try:
                found = await look_up(target.host)
            except OSError:
                if not is_signed:
                    raise
                found = []
            allowed = [each for each in found if self._allows(each)]
            if allowed:
                return allowed
            if not is_signed:
                raise CannotCallError(
                    f"consulCheckNetworks does not list {found[0]}{UNSIGNED if check.seal else ''}"
                )
        return await look_up(check.caller)

    def _allows(self, text: str) -> bool:
        address: ipaddress.IPv4Address | ipaddress.IPv6Address = ipaddress.ip_address(
            text.partition("%")[0]
        )
        if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        return any(address in network for network in self._networks)


def _is_callers(address: str, caller: Caller) -> bool:
    """Whether the caller's machine has the address, or means itself by it."""
    return address == caller.host or is_loopback(address) or (caller.is_here and is_own(address))


async def _connect(
    addresses: Sequence[str], target: _Target, check: Check
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first address that answers.  Raises OSError."""
    name = check.server_name or target.host
    context = _context(check.skip_verify, check.kind == GRPC) if target.is_secure else None
    share_s = max(check.timeout_ms / 1000 / len(addresses), CONNECT_S)
    for address in addresses:
        try:
            async with asyncio.timeout(share_s):
                return await asyncio.open_connection(
                    address, target.port, ssl=context, server_hostname=name if context else None
                )
        except (OSError, TimeoutError):
            if address == addresses[-1]:
                raise
    raise CannotCallError(f"{target.host} has no address")


def parse_target(check: Check) -> _Target:
    """Raises CannotCallError."""
    try:
        url = urlsplit(check.target if check.kind == HTTP else f"//{check.target}")
        port = url.port
        host = check_host(url.hostname or "")
    except ValueError as why:
        raise CannotCallError(str(why)) from None
    if check.kind != HTTP:
        if port is None:
            raise CannotCallError("write host:port")
        return _Target(host, port, url.path[1:], check.uses_tls)
    if url.scheme not in ("http", "https"):
        raise CannotCallError("the URL must begin with http:// or https://")
    is_secure = url.scheme == "https"
    path = (url.path or "/") + (f"?{url.query}" if url.query else "")
    return _Target(host, port or (443 if is_secure else 80), path, is_secure)


@cache
def _context(skip_verify: bool, is_grpc: bool) -> ssl.SSLContext:
    """Reading the machine's certificates takes some 10 ms."""
    context = ssl.create_default_context()
    if is_grpc:
        context.set_alpn_protocols(["h2"])
    if skip_verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


async def _follow(check: Check, target: _Target, addresses: Sequence[str]) -> Verdict:
    """Send the request, also to where the host redirects it."""
    asked = check
    for _ in range(REDIRECTS_MAX + 1):
        reader, writer = await _connect(addresses, target, asked)
        try:
            reply = await _ask(asked, target, reader, writer)
            location = reply.headers.get("location", "")
            if reply.status not in _REDIRECTS or not location or not check.follows_redirects:
                return await _read_verdict(check, reply)
        finally:
            writer.close()
        asked = attrs.evolve(asked, target=urljoin(asked.target, location))
        if reply.status < HTTPStatus.TEMPORARY_REDIRECT and asked.method != "HEAD":
            asked = attrs.evolve(asked, method="GET", body="")
        host, target = target.host, parse_target(asked)
        if target.host != host:
            raise CannotCallError(
                f"{reply.status} redirects to another host, {target.host}, which is not called"
            )
    raise CannotCallError(f"stopped after {REDIRECTS_MAX} redirects")


async def _ask(
    check: Check, target: _Target, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> Reply:
    headers = {
        "host": join_address(target.host, target.port),
        "user-agent": "zkpy health check",
        "accept": "text/plain, text/*, */*",
        **{name.lower(): ", ".join(values) for name, values in check.header.items()},
    }
    return await send(reader, writer, check.method, target.path, headers, check.body.encode())


async def _read_verdict(check: Check, reply: Reply) -> Verdict:
    """The status of the answer decides, as in Consul."""
    text = b""
    async for piece in reply.body:
        text += piece
        if len(text) >= READ_BYTES:
            break
    shown = text[:READ_BYTES].decode(errors="replace")
    told = f"HTTP {check.method} {check.target}: {reply.status} {responses.get(reply.status, '')}"
    return judge(reply.status), f"{told} Output: {shown}"[:OUTPUT_MAX]


def judge(code: int) -> str:
    if 200 <= code < 300:
        return PASSING
    return WARNING if code == HTTPStatus.TOO_MANY_REQUESTS else CRITICAL
