"""Transports for httpx: URLs such as http://orders/items/7 go to an instance of the service.

    http = httpx.Client(transport=ServiceTransport(calls))
    http.get("http://orders/items/7")

The inner transport, httpx's own by default, keeps the connections, and has TLS and HTTP/2.
"""

import functools
from typing import Any

import anyio
import httpx

from zkpy.recipes.calls.call import Attempt, Call
from zkpy.recipes.calls.calls import Calls
from zkpy.recipes.calls.client import Client, Fault, is_short
from zkpy.recipes.calls.hops import has_history
from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

UNSENT = (httpx.ConnectError, httpx.ConnectTimeout)
UNSURE = (httpx.TimeoutException, httpx.NetworkError, httpx.RemoteProtocolError)


class NoInstance(NoInstanceError, httpx.ConnectError):
    """No instance can be called."""


class NotAdmitted(NotAdmittedError, httpx.ConnectError):
    """The rules of the service do not allow this program to call it."""


class _CheckedHost(bytes):
    """An instance's address, with the name that its certificate must have.

    httpcore reuses a connection if scheme, host and port are equal, whatever name it has checked.
    So this host equals no host with another name, and none without a name."""

    name: str

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _CheckedHost) and self.name == other.name and super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = bytes.__hash__


class _CheckedURL(httpx.URL):
    """A URL that gives httpcore a _CheckedHost."""

    name: str

    @property
    def raw_host(self) -> bytes:
        host = _CheckedHost(super().raw_host)
        host.name = self.name
        return host


class _Trace:
    """Follows the steps of httpcore in one attempt, and passes them on to the caller's `trace`."""

    def __init__(self, attempt: Attempt, request: httpx.Request) -> None:
        self._attempt, self._outer = attempt, request.extensions.get("trace")
        self.tls_name: str = request.extensions.get("sni_hostname") or attempt.tls_name
        self._proxy: str | None = None

    def follow(self, step: str, facts: dict[str, Any]) -> Any:
        if step.endswith(".send_request_headers.started"):
            self._attempt.is_written |= facts["request"].method != b"CONNECT"
        elif step == "connection.connect_tcp.started":
            url = parsed(self._attempt.target.url)
            is_direct = (facts["host"].encode(), facts["port"]) == (
                url.raw_host,
                self._attempt.target.port,
            )
            self._proxy = None if is_direct else facts["host"]
        # httpcore checks a proxy against `sni_hostname`, and the end of its tunnel against the
        # address.  It starts TLS with the arguments that it shows here.
        elif step == "connection.start_tls.started" and self._proxy is not None:
            facts["server_hostname"] = self._proxy
        elif step == "proxy.start_tls.started":
            facts["server_hostname"] = self.tls_name
        return None if self._outer is None else self._outer(step, facts)

    async def follow_async(self, step: str, facts: dict[str, Any]) -> None:
        if (outer := self.follow(step, facts)) is not None:
            await outer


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
                response = self._inner.handle_request(addressed(request, attempt, is_async=False))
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
                sent = addressed(request, attempt, is_async=True)
                response = await self._inner.handle_async_request(sent)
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
        request=request,
    )


def addressed(request: httpx.Request, attempt: Attempt, *, is_async: bool = False) -> httpx.Request:
    """The request to the attempt's instance. Its Host header remains the service's."""
    target, trace = attempt.target, _Trace(attempt, request)
    url = parsed(f"{target.url}{request.url.raw_path.decode()}")
    extensions = {**request.extensions, "trace": trace.follow_async if is_async else trace.follow}
    if attempt.timeout is not None:
        given = extensions.get("timeout", {})
        extensions["timeout"] = {each: attempt.shorten(given.get(each)) for each in TIMEOUTS}
    sent = httpx.Request(
        request.method, url, headers=request.headers, stream=request.stream, extensions=extensions
    )
    if target.scheme == "https":
        sent.url = checked = _CheckedURL(url)
        checked.name = sent.extensions["sni_hostname"] = trace.tls_name
    if attempt.headers:
        sent.headers.update(attempt.headers)
    return sent


def placed(response: httpx.Response, attempt: Attempt) -> httpx.Response:
    """The response with its redirect as the caller has to follow it."""
    if response.has_redirect_location and attempt.target.base:
        location = response.headers["Location"]
        response.headers["Location"] = attempt.target.place(location, attempt.call.host)
    return response


def judge(why: BaseException) -> Fault:
    if isinstance(why, UNSENT):
        return Fault.UNSENT
    is_own = isinstance(why, httpx.PoolTimeout) or not isinstance(why, UNSURE)
    return Fault.OWN if is_own else Fault.UNSURE


# httpx takes longer to parse a URL than a call to choose an instance.
parsed = functools.lru_cache(maxsize=1024)(httpx.URL)
TIMEOUTS = ("connect", "read", "write", "pool")
is_later_hop = functools.partial(has_history, "httpx._client", "_send_handling_redirects")
CLIENT = Client(judge, NoInstance, NotAdmitted, anyio.sleep, is_later_hop)


__all__ = ["AsyncServiceTransport", "NoInstance", "NotAdmitted", "ServiceTransport"]
