"""A call by name sends what the plain client sends to a host of that name, in all its hops."""

import asyncio
import contextlib
import copy
import os
import pickle
import re
import socket
import ssl
from unittest import mock
from urllib.parse import parse_qs, quote, urlsplit

import aiohttp
import anyio
import attrs
import httpx
import pytest
import requests
from urllib3.util import Retry

from tests.recipes.calls.clients import context_of
from tests.recipes.calls.sites import Site, consumer_of
from tests.server.authority import Authority
from zkpy.recipes.calls import CallFailedError, Calls, FailBack, options
from zkpy.recipes.calls.aiohttp import ServiceMiddleware
from zkpy.recipes.calls.httpx import AsyncServiceTransport, ServiceTransport
from zkpy.recipes.calls.requests import ServiceAdapter

SERVICES = "orders", "stock"
TOKEN = {"Authorization": "Bearer secret", "X-Key": "secret"}
CHALLENGE = {"WWW-Authenticate": 'Digest realm="r", nonce="n", qop="auth", algorithm=MD5'}


# --- servers ------------------------------------------------------------------------------------


class Network:
    """Hosts with HTTP and HTTPS, the only names that resolve, and the requests that they got."""

    def __init__(self, stack, directory):
        self._stack, self.authority = stack, Authority(directory)
        self.seen, self.sites, self.ports = [], {}, {}

    def site(self, host, scheme):
        """The site, which starts with the first use."""
        if (host, scheme) not in self.sites:
            tls = None
            if scheme == "https":
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                tls.load_cert_chain(self.authority.issue(hosts=(host,)).save(host))
                tls.sni_callback = lambda link, name, _: setattr(link, "asked_for", name)
            site = self.sites[host, scheme] = Site(host, tls)
            self._stack.callback(site.close)
            # aiohttp's DigestAuthMiddleware never closes the answer with the challenge.  If a body
            # arrives after the headers, the garbage collector warns of it in a later test.
            site.body = b""
            site.on_request = lambda request: self._answer(site, host, request)
        return self.sites[host, scheme]

    def port(self, host, scheme):
        instance = self.site(host, scheme).instance
        return instance.port or instance.ssl_port

    def _answer(self, site, host, request):
        # A digest has a random part.
        headers = [
            (name, re.sub(r'(cnonce|response)="\w+"', "", value))
            for name, value in request.headers.items()
        ]
        name = getattr(request.connection, "asked_for", None)
        self.seen.append((host, name, request.method, request.path, headers, request.content))
        url = urlsplit(request.path)
        query = {key: values[0] for key, values in parse_qs(url.query).items()}
        site.status, site.headers = int(query.get("status", 200)), {}
        if "to" in query:
            site.headers["Location"] = query["to"]
        if "cookie" in query:
            site.headers["Set-Cookie"] = query["cookie"]
        if url.path == "/digest" and "Authorization" not in request.headers:
            site.status, site.headers = 401, CHALLENGE
        if "last" in query:
            site.refuse()

    def name(self, *hosts):
        """Let these names resolve, and no others."""
        usual = {"http": 80, "https": 443}
        self.ports = {(host, usual[s]): self.port(host, s) for host in hosts for s in usual}

    def find_port(self, host, port):
        if host == "127.0.0.1":
            return port
        if (host, port) not in self.ports:
            raise socket.gaierror(socket.EAI_NONAME, f"the test has no host {host}:{port}")
        return self.ports[host, port]

    def calls(self, **hosts):
        """Calls to the services.  `hosts` gives a service the address of another host."""
        consumers = []
        for name in SERVICES:
            host = hosts.get(name, name)
            found = self.site(host, "http").instance
            ssl_port = self.port(host, "https")
            consumers.append(consumer_of(attrs.evolve(found, name=name, ssl_port=ssl_port)))
        return Calls(*consumers)


@pytest.fixture
def network(tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith(("_proxy", "_ca_bundle")):
            monkeypatch.delenv(name)
    (tmp_path / "netrc").touch()
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    look_up, connect = socket.getaddrinfo, anyio.connect_tcp

    def look_up_here(host, port, *others, **named):
        return look_up("127.0.0.1", made.find_port(host, port), *others, **named)

    def connect_here(remote_host, remote_port, **named):
        """anyio ignores the port in the answer of getaddrinfo."""
        return connect("127.0.0.1", made.find_port(remote_host, remote_port), **named)

    with contextlib.ExitStack() as stack:
        made = Network(stack, tmp_path)
        monkeypatch.setenv("SSL_CERT_FILE", str(made.authority.path))
        monkeypatch.setattr(socket, "getaddrinfo", look_up_here)
        monkeypatch.setattr(anyio, "connect_tcp", connect_here)
        made.name("outside")
        yield made


# --- clients ------------------------------------------------------------------------------------


@attrs.frozen
class Ask:
    url: str
    method: str = "GET"
    headers: dict = attrs.field(factory=dict)
    body: bytes | None = None
    digest: bool = False


def settings_of_httpx(ask):
    auth = httpx.DigestAuth("ann", "secret") if ask.digest else httpx.USE_CLIENT_DEFAULT
    return {"headers": ask.headers, "content": ask.body, "auth": auth, "follow_redirects": True}


def mounts_of(calls, transport):
    """With mounts, httpx keeps the environment's proxies, and calls other hosts by itself."""
    return {f"all://{each}": transport for each in SERVICES if calls}


def by_httpx(calls, ca, asks, **inner):
    transport = ServiceTransport(calls, httpx.HTTPTransport(verify=context_of(ca), **inner))
    with httpx.Client(verify=context_of(ca), mounts=mounts_of(calls, transport)) as http:
        found = [http.request(each.method, each.url, **settings_of_httpx(each)) for each in asks]
    return [(each.status_code, str(each.url), len(each.history)) for each in found]


def by_async_httpx(calls, ca, asks, **inner):
    async def run():
        pool = httpx.AsyncHTTPTransport(verify=context_of(ca), **inner)
        mounts = mounts_of(calls, AsyncServiceTransport(calls, pool))
        async with httpx.AsyncClient(verify=context_of(ca), mounts=mounts) as http:
            return [await http.request(e.method, e.url, **settings_of_httpx(e)) for e in asks]

    return [(each.status_code, str(each.url), len(each.history)) for each in asyncio.run(run())]


def by_requests(calls, ca, asks, **inner):
    with requests.Session() as http:
        adapter = ServiceAdapter(calls, **inner)
        for name in SERVICES if calls else ():
            for prefix in "http://", "https://", "https://ann:secret@":
                http.mount(f"{prefix}{name}", adapter)
        found = [
            http.request(
                each.method,
                each.url,
                headers=each.headers,
                data=each.body,
                auth=requests.auth.HTTPDigestAuth("ann", "secret") if each.digest else None,
                verify=str(ca),
            )
            for each in asks
        ]
    return [(each.status_code, each.url, len(each.history)) for each in found]


def by_aiohttp(calls, ca, asks, later=()):
    async def send(http, ask):
        first = [aiohttp.DigestAuthMiddleware("ann", "secret")] if ask.digest else []
        middlewares = [*first, *([ServiceMiddleware(calls)] if calls else []), *later]
        async with http.request(
            ask.method, ask.url, headers=ask.headers, data=ask.body, middlewares=middlewares
        ) as found:
            await found.read()
            return found.status, str(found.url), len(found.history)

    async def run():
        connector = aiohttp.TCPConnector(ssl=context_of(ca), resolver=aiohttp.ThreadedResolver())
        async with aiohttp.ClientSession(connector=connector, trust_env=True) as http:
            return [await send(http, each) for each in asks]

    return asyncio.run(run())


each_client = pytest.mark.parametrize("by", [by_httpx, by_async_httpx, by_requests, by_aiohttp])
REFUSALS = httpx.ConnectError, requests.exceptions.SSLError, aiohttp.ClientSSLError


def redirect(origin, to, status=302):
    return f"{origin}/?status={status}&to={quote(to, safe='')}"


# --- the same requests --------------------------------------------------------------------------

ORIGINS = [f"{scheme}://{host}" for host in (*SERVICES, "outside") for scheme in ("http", "https")]
ASKS = [
    Ask("http://orders:80/a%2Fb//c?d=%26#e"),
    Ask(redirect("https://ann:secret@orders", "https://stock/")),
    Ask("https://ORDERS:443/", headers={"Host": "virtual"}),
    Ask("http://orders/", headers={"Proxy-Authorization": "for a sidecar"}),
    Ask("https://orders/digest", "POST", body=b"new", digest=True),
    Ask(redirect("http://stock", "/digest"), digest=True),
    *(Ask(f"{each}/?cookie=from%3D{n}") for n, each in enumerate(ORIGINS)),
    Ask("https://orders/?cookie=safe%3D1%3B%20Secure"),
    *(
        Ask(redirect(origin, f"{to}/next", status), "POST", TOKEN, b"new")
        for origin in ("http://orders", "https://orders", "http://outside")
        for to, status in [*((each, 307) for each in ORIGINS), ("", 303), ("//stock", 302)]
    ),
]


def compare(network, by, asks):
    """The requests that the hosts get, which must be the same with and without the registry."""
    by_name = by(network.calls(), network.authority.path, asks)
    seen, network.seen = network.seen, []
    network.name(*SERVICES, "outside")
    with mock.patch.dict(os.environ, no_proxy=",".join(SERVICES)):
        assert by_name == by(None, network.authority.path, asks)
    assert seen == network.seen
    return seen


@each_client
def test_redirects_tokens_and_cookies_go_where_the_plain_client_sends_them(network, by):
    seen = compare(network, by, ASKS)
    assert len(seen) > len(ASKS)
    assert all(text in str(seen) for text in ("Digest ", "Bearer secret", "safe=1"))


@each_client
def test_passwords_of_netrc_and_of_a_proxy_go_where_they_belong(network, by, tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("machine stock login ann password secret\n")
    monkeypatch.setenv("http_proxy", f"http://bob:secret@127.0.0.1:{network.port('gate', 'http')}")
    hosts = *SERVICES, "outside"
    asks = [
        Ask(redirect(f"http://{one}", f"http://{other}/")) for one in SERVICES for other in hosts
    ]
    seen = compare(network, by, asks)
    assert {each[0] for each in seen if "Proxy-Authorization" in dict(each[4])} == {"gate"}


@each_client
def test_password_of_a_proxy_reaches_no_instance(network, by, monkeypatch):
    monkeypatch.setenv("http_proxy", f"http://bob:secret@127.0.0.1:{network.port('gate', 'http')}")
    asks = [Ask(redirect(f"http://{each}", "http://orders/")) for each in ("outside", "stock")]
    by(network.calls(), network.authority.path, asks)
    found = [(each[0], "Proxy-Authorization" in dict(each[4])) for each in network.seen]
    assert found == [("gate", True), ("orders", False), ("stock", False), ("orders", False)]


def test_password_of_a_proxy_reaches_no_instance_that_is_exempt_from_it(network):
    gate = f"http://bob:secret@127.0.0.1:{network.port('gate', 'http')}"
    with requests.Session() as http:
        http.mount("http://", ServiceAdapter(network.calls()))
        http.get(redirect("http://orders", "/"), proxies={"http": gate, "http://orders": ""})
    assert ["Proxy-Authorization" in dict(each[4]) for each in network.seen] == [False, False]


# --- certificates -------------------------------------------------------------------------------


@each_client
@pytest.mark.parametrize("other", ["https://stock/", "https://127.0.0.1:{port}/"])
def test_connection_serves_only_the_name_that_was_checked(network, by, other):
    other = other.format(port=network.port("orders", "https"))
    asks = [Ask("https://orders/"), Ask("https://orders/"), Ask(other, headers=TOKEN)]
    with pytest.raises(REFUSALS):
        by(network.calls(stock="orders"), network.authority.path, asks)
    first, second = network.site("orders", "https").requests
    assert first.connection is second.connection


def test_transport_of_httpx_keeps_an_address_apart_from_a_name(network):
    inner = httpx.HTTPTransport(verify=context_of(network.authority.path))
    with httpx.Client(transport=ServiceTransport(network.calls(), inner)) as http:
        steps = []
        http.get("https://orders/", extensions={"trace": lambda step, _: steps.append(step)})
        assert "connection.start_tls.complete" in steps
        with pytest.raises(httpx.ConnectError):
            http.get(f"https://127.0.0.1:{network.port('orders', 'https')}/")


@pytest.mark.parametrize("by", [by_httpx, by_async_httpx])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_name_is_checked_in_the_tunnel_of_a_proxy(network, by, scheme):
    network.name("gate")
    ca = network.authority.path
    proxy = httpx.Proxy(
        f"{scheme}://gate", ssl_context=context_of(ca) if scheme == "https" else None
    )
    asks = [Ask("https://orders/"), Ask("https://stock/", headers=TOKEN)]
    with pytest.raises(httpx.ConnectError, match="stock"):
        by(network.calls(stock="orders"), ca, asks, proxy=proxy)
    assert [each[:2] for each in network.seen] == [("orders", "orders")]


# --- was_sent -----------------------------------------------------------------------------------


def fail(network, by, *asks, calls=None, **settings):
    with options(FailBack()), pytest.raises(CallFailedError) as found:
        by(calls or network.calls(), network.authority.path, asks, **settings)
    return found.value


@each_client
@pytest.mark.parametrize(
    ("url", "was_sent"),
    [
        ("http://stock/", False),
        (redirect("http://orders", "/items/8", 303) + "&last=1", True),
        (redirect("http://orders", "http://stock/", 303), True),
        (redirect("http://outside", "http://stock/", 307), True),
        ("http://orders/digest?last=1", True),
    ],
)
def test_was_sent_covers_all_hops_of_one_call(network, by, url, was_sent):
    calls = network.calls()
    network.site("stock", "http").close()
    earlier = Ask(redirect("https://orders", "/"))
    ask = Ask(url, "POST", body=b"new", digest="digest" in url)
    error = fail(network, by, earlier, ask, calls=calls)
    for each in error, copy.copy(error), copy.deepcopy(error), pickle.loads(pickle.dumps(error)):
        assert (each.was_sent, str(each)) == (was_sent, str(error))
        assert each.call.attempts[0].instance == error.call.attempts[0].instance
    assert CallFailedError(*error.args).was_sent


@each_client
def test_request_is_not_sent_if_the_certificate_is_refused(network, by):
    ask = Ask("https://stock/", "POST")
    assert not fail(network, by, ask, calls=network.calls(stock="orders")).was_sent


def test_was_sent_covers_the_retries_of_urllib3(network):
    retry = Retry(2, status_forcelist=[500], allowed_methods=None)
    ask = Ask("http://orders/?status=500&last=1", "POST")
    assert fail(network, by_requests, ask, max_retries=retry).was_sent
    assert not fail(network, by_requests, ask, max_retries=retry).was_sent


def test_was_sent_covers_the_retries_of_a_later_middleware(network):
    later = [aiohttp.DigestAuthMiddleware("ann", "secret")]
    assert fail(network, by_aiohttp, Ask("http://orders/digest?last=1"), later=later).was_sent


@pytest.mark.parametrize("is_inner", [False, True])
def test_was_sent_covers_the_retries_of_another_transport(network, is_inner):
    class Twice(httpx.BaseTransport):
        def __init__(self, inner):
            self.inner = inner

        def handle_request(self, request):
            self.inner.handle_request(request).read()
            return self.inner.handle_request(request)

    calls, pool = network.calls(), httpx.HTTPTransport()
    both = (
        ServiceTransport(calls, Twice(pool)) if is_inner else Twice(ServiceTransport(calls, pool))
    )
    with pool, options(FailBack()), pytest.raises(CallFailedError) as found:
        httpx.Client(transport=both).post("http://orders/?last=1")
    assert found.value.was_sent
