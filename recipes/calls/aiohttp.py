"""A middleware for aiohttp: URLs such as http://orders/items/7 go to an instance of the service.

    async with aiohttp.ClientSession(middlewares=[ServiceMiddleware(calls)]) as http:
        await http.get("http://orders/items/7")

The session's connector keeps the connections.
"""

import asyncio
import functools

import aiohttp
from yarl import URL

from zkpy.recipes.calls.call import Attempt
from zkpy.recipes.calls.calls import Calls
from zkpy.recipes.calls.client import Client, Fault, is_short
from zkpy.recipes.calls.hops import has_history
from zkpy.recipes.calls.strategy import IDEMPOTENT
from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

UNSENT = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError)
UNSURE = (aiohttp.ClientConnectionError, aiohttp.ClientPayloadError)
REPEATED = (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError)
"""aiohttp repeats a call with an idempotent method that ends with one of these, unless it could not
connect. For one attempt that is right: the server may have closed an idle connection. After several
attempts, it would double the load past the budget, and some calls must not happen twice."""


class NoInstance(NoInstanceError, aiohttp.ClientConnectionError):
    """No instance can be called."""


class NotAdmitted(NotAdmittedError, aiohttp.ClientConnectionError):
    """The rules of the service do not allow this program to call it."""


class ServiceMiddleware:
    """A middleware for `aiohttp.ClientSession` that calls services by name.  Make it the last
    one, because later middlewares see an instance's address instead of the service's name."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def __call__(
        self, request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        url = request.url
        call = self._calls.start(
            url.scheme,
            url.host or "",
            url.port,
            request.method,
            url.path,
            headers=request.headers,
            # Other bodies, of files and generators, may be used up by the first attempt.
            is_replayable=isinstance(request.body, (bytes, aiohttp.BytesPayload)),
            client=CLIENT,
            request=request,
        )
        if call is None:
            return await handler(request)
        name, proxy, proxy_headers = request.server_hostname, request.proxy, request.proxy_headers
        if proxy is not None:
            request.headers.popall("Proxy-Authorization", None)
        try:
            while True:
                with await call.next_async() as attempt:
                    address(request, attempt, url, name)
                    response = await send(request, attempt, handler)
                    if attempt.ends_with(response, response.status, response.headers):
                        return response
                    if is_short(response.headers):
                        await response.read()
                    response.close()
        except REPEATED as why:
            may_repeat = call.is_repeatable or request.method not in IDEMPOTENT
            is_first = len(call.attempts) == 1
            if (is_first and may_repeat) or isinstance(why, aiohttp.ClientConnectorError):
                raise
            raise aiohttp.ClientConnectionError(str(why)) from why
        finally:
            # Another middleware may send the request again.
            request.url, request.server_hostname = url, name
            request.proxy, request.proxy_headers = proxy, proxy_headers


def address(request: aiohttp.ClientRequest, attempt: Attempt, url: URL, name: str | None) -> None:
    """Send the request to the attempt's instance. Its Host header remains the service's."""
    request.url = URL(f"{attempt.target.url}{url.raw_path_qs}", encoded=True)
    request.server_hostname = name or attempt.tls_name
    request.proxy = None
    # The key of aiohttp's pool has these headers, which are not sent without a proxy.  Older
    # versions leave `server_hostname` out of it, and reuse a connection for another name.
    request.proxy_headers = type(request.headers)(Host=request.server_hostname)
    request.headers.update(attempt.headers)


async def send(
    request: aiohttp.ClientRequest, attempt: Attempt, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Make one attempt, in which a later middleware may send the request more than once."""
    before = request.response
    try:
        async with asyncio.timeout(attempt.timeout):
            return await handler(request)
    finally:
        attempt.is_written = request.response is not before


def judge(why: BaseException) -> Fault:
    if isinstance(why, UNSENT):
        return Fault.UNSENT
    if isinstance(why, UNSURE):
        return Fault.UNSURE
    # The time for the whole call is up.
    return Fault.LATE if isinstance(why, TimeoutError) else Fault.OWN


is_later_hop = functools.partial(has_history, "aiohttp.client", "_request")
CLIENT = Client(judge, NoInstance, NotAdmitted, is_later_hop=is_later_hop)


__all__ = ["NoInstance", "NotAdmitted", "ServiceMiddleware"]
