"""An adapter for requests: URLs such as http://orders/items/7 go to an instance of the service.

    http = requests.Session()
    http.mount("http://", ServiceAdapter(calls))
    http.get("http://orders/items/7")

It takes the settings of requests' own adapter, whose connection pools it uses.
"""

from typing import Any, Final
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter
from urllib3.exceptions import MaxRetryError, NewConnectionError

from zkpy.recipes.calls.call import Attempt, Call
from zkpy.recipes.calls.calls import Calls
from zkpy.recipes.calls.client import Client, Fault, is_short
from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

UNSURE = (requests.ConnectionError, requests.Timeout, requests.exceptions.ChunkedEncodingError)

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
                # The environment's proxies are for the world outside, not for instances.
                response = super().send(sent, stream, limit, verify, cert, {})
                if attempt.ends_with(response, response.status_code, response.headers):
                    return placed(response, request, attempt)
                response.content if is_short(response.headers) else response.close()

    def build_connection_pool_key_attributes(
        self, request: requests.PreparedRequest, verify: Any, cert: Any = None
    ) -> tuple[Any, Any]:
        host, tls = super().build_connection_pool_key_attributes(request, verify, cert)
        if isinstance(request, Addressed) and host["scheme"] == "https":
            tls = {"server_hostname": request.tls_name, "assert_hostname": request.tls_name, **tls}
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
    )


def addressed(request: requests.PreparedRequest, attempt: Attempt) -> Addressed:
    """The request to the attempt's instance. Its Host header remains the service's."""
    sent, url = Addressed(), urlsplit(request.url or "")
    vars(sent).update(vars(request.copy()))
    sent.tls_name = attempt.tls_name
    sent.url = f"{attempt.target.url}{request.path_url}"
    sent.headers.update(attempt.headers)
    sent.headers.setdefault("Host", url.netloc.rpartition("@")[2])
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
        response.headers["Location"] = attempt.target.place(response.headers["Location"])
    return response


def judge(why: BaseException) -> Fault:
    cause = why.args[0] if why.args else None
    reason = cause.reason if isinstance(cause, MaxRetryError) else None
    if isinstance(why, requests.ConnectTimeout) or isinstance(reason, NewConnectionError):
        return Fault.UNSENT
    return Fault.UNSURE if isinstance(why, UNSURE) else Fault.OWN


CLIENT = Client(judge, NoInstance, NotAdmitted)
