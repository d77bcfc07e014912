"""Transports for httpx: URLs such as http://orders/items/7 go to an instance of the service.

    http = httpx.Client(transport=ServiceTransport(calls))
    http.get("http://orders/items/7")

The inner transport, httpx's own by default, keeps the connections, and has TLS and HTTP/2.
"""

import functools

import anyio
import httpx

from zkpy.recipes.calls.call import Attempt, Call
from zkpy.recipes.calls.calls import Calls
from zkpy.recipes.calls.client import Client, Fault, is_short
from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

UNSENT = (httpx.ConnectError, httpx.ConnectTimeout)
UNSURE = (httpx.TimeoutException, httpx.NetworkError, httpx.RemoteProtocolError)


class NoInstance(NoInstanceError, httpx.ConnectError):
    """No instance can be called."""


class NotAdmitted(NotAdmittedError, httpx.ConnectError):
    """The rules of the service do not allow this program to call it."""


class ServiceTransport(httpx.BaseTransport):
    """A transport for `httpx.Client` that calls services by name.  `inner` makes the
    connections."""

    def __init__(self, calls: Calls, inner: httpx.BaseTransport | None = None) -> None:
        self._calls = calls
        self._inner = httpx.HTTPTransport() if inner is None else inner

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        call = start(self._calls, request)
        if call is None:
            return self._inner.handle_request(request)
        while True:
            with call.next() as attempt:
                response = self._inner.handle_request(addressed(request, attempt))
                if attempt.ends_with(response, response.status_code, response.headers):
                    return placed(response, attempt)
                response.read() if is_short(response.headers) else response.close()

    def close(self) -> None:
        self._inner.close()


class AsyncServiceTransport(httpx.AsyncBaseTransport):
    """A transport for `httpx.AsyncClient` that calls services by name.  `inner` makes the
    connections."""

    def __init__(self, calls: Calls, inner: httpx.AsyncBaseTransport | None = None) -> None:
        self._calls = calls
        self._inner = httpx.AsyncHTTPTransport() if inner is None else inner

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        call = start(self._calls, request)
        if call is None:
            return await self._inner.handle_async_request(request)
        while True:
            with await call.next_async() as attempt:
                response = await self._inner.handle_async_request(addressed(request, attempt))
                if attempt.ends_with(response, response.status_code, response.headers):
                    return placed(response, attempt)
                await (response.aread() if is_short(response.headers) else response.aclose())

    async def aclose(self) -> None:
        await self._inner.aclose()


def start(calls: Calls, request: httpx.Request) -> Call | None:
    url = request.url
    return calls.start(
        url.scheme,
        url.host,
        url.port,
        request.method,
        url.path,
        headers=request.headers,
        # Other streams, of files and generators, are used up by the first attempt.
        is_replayable=isinstance(request.stream, httpx.ByteStream),
        client=CLIENT,
    )


def addressed(request: httpx.Request, attempt: Attempt) -> httpx.Request:
    """The request to the attempt's instance. Its Host header remains the service's."""
    target, extensions = attempt.target, request.extensions
    url = parsed(f"{target.url}{request.url.raw_path.decode()}")
    if target.scheme == "https":
        extensions = {"sni_hostname": attempt.tls_name, **extensions}
    if attempt.timeout is not None:
        given = extensions.get("timeout", {})
        limits = {each: attempt.shorten(given.get(each)) for each in TIMEOUTS}
        extensions = {**extensions, "timeout": limits}
    sent = httpx.Request(
        request.method, url, headers=request.headers, stream=request.stream, extensions=extensions
    )
    if attempt.headers:
        sent.headers.update(attempt.headers)
    return sent


def placed(response: httpx.Response, attempt: Attempt) -> httpx.Response:
    """The response with its redirect as the caller has to follow it."""
    if response.has_redirect_location and attempt.target.base:
        response.headers["Location"] = attempt.target.place(response.headers["Location"])
    return response


def judge(why: BaseException) -> Fault:
    if isinstance(why, UNSENT):
        return Fault.UNSENT
    is_own = isinstance(why, httpx.PoolTimeout) or not isinstance(why, UNSURE)
    return Fault.OWN if is_own else Fault.UNSURE


# httpx takes longer to parse a URL than a call to choose an instance.
parsed = functools.lru_cache(maxsize=1024)(httpx.URL)
TIMEOUTS = ("connect", "read", "write", "pool")
CLIENT = Client(judge, NoInstance, NotAdmitted, anyio.sleep)
