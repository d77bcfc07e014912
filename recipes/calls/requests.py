"""An adapter for requests: URLs such as http://orders/items/7 go to an instance of the service.

    http = requests.Session()
    http.mount("http://", ServiceAdapter(calls))
    http.get("http://orders/items/7")

It takes the settings of requests' own adapter, whose connection pools it uses.
"""

import ssl
import traceback
from typing import Any, Final
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter
from requests.structures import CaseInsensitiveDict
from requests.utils import select_proxy
from urllib3.exceptions import ConnectTimeoutError, MaxRetryError, SSLError
from urllib3.util import Retry
from urllib3.util.ssl_match_hostname import CertificateError

from zkpy.recipes.calls.call import Attempt, Call
from zkpy.recipes.calls.calls import Calls
from zkpy.recipes.calls.client import Client, Fault, is_short
from zkpy.recipes.calls.hops import find_frames
from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

UNSURE = (requests.ConnectionError, requests.Timeout, requests.exceptions.ChunkedEncodingError)
REFUSED = (ssl.SSLCertVerificationError, CertificateError)

INSTANCES: Final = 50
"""How many instances and hosts keep their connections. With requests' default of 10, calls to more
instances in turn would all connect anew."""


class NoInstance(NoInstanceError, requests.ConnectionError):
    """No instance can be called."""


class NotAdmitted(NotAdmittedError, requests.ConnectionError):
    """The rules of the service do not allow this program to call it."""


class Addressed(requests.PreparedRequest):
    """A request to one instance, with the name that its certificate must have."""

    tls_name = ""


class ServiceAdapter(HTTPAdapter):
    """An adapter for a `requests.Session` that calls services by name.  `settings` are those of
    requests' `HTTPAdapter`."""

    def __init__(self, calls: Calls, **settings: Any) -> None:
        super().__init__(**{"pool_connections": INSTANCES, **settings})
        self._calls = calls

    def send(
        self,
        request: requests.PreparedRequest,
        stream: bool = False,
        timeout: Any = None,
        verify: Any = True,
        cert: Any = None,
        proxies: Any = None,
    ) -> requests.Response:
        call = start(self._calls, request)
        if call is None:
            return super().send(request, stream, timeout, verify, cert, proxies)
        while True:
            with call.next() as attempt:
                sent, limit = addressed(request, attempt), shortened(timeout, attempt)
                # Proxies are for the world outside.  After a redirect, the session has put the
                # password of the scheme's proxy into the request, even for an exempted host.
                if select_proxy(request.url or "", proxies) or (proxies or {}).get(call.scheme):
                    sent.headers.pop("Proxy-Authorization", None)
                response = super().send(sent, stream, limit, verify, cert, {})
                if attempt.ends_with(response, response.status_code, response.headers):
                    return placed(response, request, attempt)
                response.content if is_short(response.headers) else response.close()

    def build_connection_pool_key_attributes(
        self, request: requests.PreparedRequest, verify: Any, cert: Any = None
    ) -> tuple[Any, Any]:
        host, tls = super().build_connection_pool_key_attributes(request, verify, cert)
        if isinstance(request, Addressed) and host["scheme"] == "https":
            tls = {"server_hostname": request.tls_name, **tls}
        return host, tls


def start(calls: Calls, request: requests.PreparedRequest) -> Call | None:
    url = urlsplit(request.url or "")
    return calls.start(
        url.scheme,
        url.hostname or "",
        url.port,
        request.method or "GET",
        url.path,
        headers=request.headers,
        # Other bodies, of files and generators, may be used up by the first attempt.
        is_replayable=request.body is None or isinstance(request.body, (bytes, str)),
        client=CLIENT,
        request=request,
    )


def addressed(request: requests.PreparedRequest, attempt: Attempt) -> Addressed:
    """The request to the attempt's instance. Its Host header remains the service's."""
    sent = Addressed()
    vars(sent).update(vars(request.copy()))
    sent.tls_name = attempt.tls_name
    sent.url = f"{attempt.target.url}{request.path_url}"
    if "Host" not in request.headers:
        sent.headers = CaseInsensitiveDict({"Host": attempt.call.host, **request.headers})
    sent.headers.update(attempt.headers)
    return sent


def shortened(timeout: Any, attempt: Attempt) -> Any:
    """The timeout, within what is left until the deadline."""
    if attempt.timeout is None or not isinstance(timeout, int | float | tuple | None):
        return timeout
    connect, read = timeout if isinstance(timeout, tuple) else (timeout, timeout)
    return attempt.shorten(connect), attempt.shorten(read)


def placed(
    response: requests.Response, request: requests.PreparedRequest, attempt: Attempt
) -> requests.Response:
    """The response as one of the service, with its redirect as the caller has to follow it."""
    response.url, response.request = request.url or "", request
    if response.is_redirect:
        location = response.headers["Location"]
        response.headers["Location"] = attempt.target.place(location, attempt.call.host)
    return response


def judge(why: BaseException) -> Fault:
    cause = why.args[0] if why.args else None
    if isinstance(cause, MaxRetryError) and all(map(is_unsent, list_failures(cause))):
        return Fault.UNSENT
    return Fault.UNSURE if isinstance(why, UNSURE) else Fault.OWN


def list_failures(error: MaxRetryError) -> list[Exception | None]:
    """The errors of all of urllib3's tries (`max_retries`); None stands for an answer, or for an
    unknown history.  The error has only the last one, and the Retry that raised it the others."""
    *_, (raiser, _) = traceback.walk_tb(error.__traceback__)
    retry = raiser.f_locals.get("self")
    earlier = [each.error for each in retry.history] if isinstance(retry, Retry) else [None]
    return [*earlier, error.reason]


def is_unsent(why: Exception | None) -> bool:
    """Whether there was no connection, or the instance's certificate was refused."""
    if isinstance(why, SSLError):
        return any(isinstance(each, REFUSED) for each in why.args)
    return isinstance(why, ConnectTimeoutError)  # NewConnectionError is a subclass.


def is_later_hop() -> bool:
    """A session sends later hops while it follows redirects, or from a hook for authentication."""
    running = {each.f_code.co_name for each in find_frames("requests.sessions")}
    is_in_hook = any(find_frames("requests.hooks"))
    return is_in_hook or "resolve_redirects" in running or "send" not in running


CLIENT = Client(judge, NoInstance, NotAdmitted, is_later_hop=is_later_hop)


__all__ = ["NoInstance", "NotAdmitted", "ServiceAdapter"]
