"""HTTPS on the port of the admin server and the console."""

import asyncio
import socket
import ssl
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest

from tests.admin.test_admin import make_view
from tests.server.authority import Authority, lines_of
from zkpy.base.errors import ConfigError
from zkpy.config import option_setting, standalone
from zkpy.server.boot import read_certificates
from zkpy.server.listeners import bind_http
from zkpy.server.sites import HttpServer
from zkpy.testing.realserver import free_ports

ASKED = b"GET /commands/ruok HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


def configure(authority, *more):
    issued = authority.issue(hosts=("localhost",))
    lines = [
        "admin.serverPort=0",
        *lines_of(authority, issued),
        *more,
    ]
    return standalone(str(authority.directory / "data"), 0, map(option_setting, lines))


@asynccontextmanager
async def serving(config):
    """Yields the port."""
    with ExitStack() as stack:
        ports = bind_http(config, stack)
        certificates, for_metrics = map(read_certificates, (config.web_tls, config.metrics_tls))
        server = HttpServer(
            ports,
            config,
            make_view,
            certificates=certificates,
            metrics_certificates=for_metrics,
        )
        await server.listen()
        try:
            yield ports[0].sockets[0].getsockname()[1], certificates
        finally:
            server.stop()


async def ask(port, context=None, sent=ASKED):
    host = {"server_hostname": "localhost"} if context else {}
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, **host)
    writer.write(sent)
    said = await reader.read()
    writer.close()
    return said


async def is_refused(port, context):
    try:
        return not await ask(port, context)
    except (ssl.SSLError, ConnectionError):
        return True


async def test_the_port_may_take_https_alone(authority):
    async with serving(configure(authority, "admin.forceHttps=true")) as (port, _):
        assert (await ask(port, authority.client())).startswith(b"HTTP/1.1 200")
        assert b"the address begins with https://" in await ask(port)


async def test_a_client_may_close_its_half_after_asking(authority):
    def ask_and_end(port):
        plain = socket.create_connection(("127.0.0.1", port))
        with authority.client().wrap_socket(plain) as opened:
            opened.sendall(ASKED)
            socket.socket.shutdown(opened, socket.SHUT_WR)  # its own method would end TLS
            return opened.recv(1024)

    async with serving(configure(authority, "admin.forceHttps=true")) as (port, _):
        assert (await asyncio.to_thread(ask_and_end, port)).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("rest", [0, 100_000])
async def test_a_refused_request_gets_one_answer_and_logs_no_error(authority, caplog, rest):
    async with serving(configure(authority, "admin.forceHttps=true")) as (port, _):
        said = await ask(port, authority.client(), b"no request\r\n\r\n" + bytes(rest))
    assert said.startswith(b"HTTP/1.1 400") and said.count(b"HTTP/1.1") == 1
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_the_port_may_take_both(authority):
    async with serving(configure(authority, "admin.portUnification=true")) as (port, _):
        assert (await ask(port, authority.client())).startswith(b"HTTP/1.1 200")
        assert (await ask(port)).startswith(b"HTTP/1.1 200")


async def test_a_certificate_can_be_required(authority, caplog):
    more = ("admin.forceHttps=true", "admin.needClientAuth=true")
    own = authority.issue("CN=ann")
    async with serving(configure(authority, *more)) as (port, _):
        assert (await ask(port, authority.client(own))).startswith(b"HTTP/1.1 200")
        assert await is_refused(port, authority.client())
    assert "peer did not return a certificate" in caplog.text


async def test_a_long_answer_and_a_long_request_pass(authority):
    async with serving(configure(authority, "admin.forceHttps=true")) as (port, _):
        context = authority.client()
        page = await ask(port, context, ASKED.replace(b"/commands/ruok", b"/commands/monitor"))
        head, _, body = page.partition(b"\r\n\r\n")
        assert f"content-length: {len(body)}".encode() in head.lower()
        long = ASKED.replace(b"\r\n\r\n", b"\r\nX: " + b"y" * 20_000 + b"\r\n\r\n")
        assert (await ask(port, context, long)).startswith(b"HTTP/1.1 431")


def renew(authority, path):
    Path(path).write_bytes(authority.issue(hosts=("localhost",)).pem())


async def test_renewed_certificates_are_used(authority):
    config = configure(authority, "admin.forceHttps=true", "client.certReload=true")
    async with serving(config) as (port, certificates):
        await ask(port, authority.client())
        before = certificates.context
        renew(authority, config.web_tls.key_store.path)
        certificates.look()
        assert certificates.context is not before
        assert (await ask(port, authority.client())).startswith(b"HTTP/1.1 200")


# --- metrics ---------------------------------------------------------------------------------

PROMETHEUS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
METRICS = ASKED.replace(b"/commands/ruok", b"/metrics")


def configure_metrics(authority, *more, port="httpsPort=0"):
    issued = authority.issue(hosts=("localhost",))
    lines = [
        "admin.enableServer=false",
        f"metricsProvider.className={PROMETHEUS}",
        "metricsProvider.httpHost=127.0.0.1",
        f"metricsProvider.{port}",
        *lines_of(authority, issued, "metricsProvider.ssl"),
        *more,
    ]
    return standalone(str(authority.directory / "data"), 0, map(option_setting, lines))


async def test_metrics_have_https_and_ask_for_a_certificate(authority):
    config = configure_metrics(authority)
    assert config.warnings == ()
    async with serving(config) as (port, _):
        known = authority.client(authority.issue("CN=prometheus"))
        assert b"znode_count" in await ask(port, known, METRICS)
        assert await is_refused(port, authority.client())
        assert b"the address begins with https://" in await ask(port, None, METRICS)


async def test_metrics_have_http_and_https_on_one_port(authority):
    free = free_ports(1)[0]
    more = ("metricsProvider.ssl.need.client.auth=false", f"metricsProvider.httpPort={free}")
    config = configure_metrics(authority, *more, port=f"httpsPort={free}")
    async with serving(config) as (port, _):
        assert port == free
        assert b"znode_count" in await ask(port, authority.client(), METRICS)
        assert b"znode_count" in await ask(port, None, METRICS)


def test_the_log_has_the_safe_address_of_metrics(authority):
    with ExitStack() as stack:
        (port,) = bind_http(configure_metrics(authority, "metricsProvider.httpPort=0"), stack)
        assert port.endpoint.takes_http and port.url.startswith("https://")


def test_metrics_over_https_need_stores(tmp_path):
    lines = [f"metricsProvider.className={PROMETHEUS}", "metricsProvider.httpsPort=4443"]
    for store in ("keyStore", "trustStore"):
        with pytest.raises(ConfigError, match=f"needs metricsProvider.ssl.{store}.location"):
            standalone(str(tmp_path), 0, map(option_setting, lines))
        lines.append(f"metricsProvider.ssl.{store}.location=/x.pem")


def test_https_needs_a_certificate(tmp_path):
    lines = ["catalogPort=8500", "catalogHttps=true"]
    with pytest.raises(ConfigError, match=r"needs ssl.keyStore.location, for its certificate"):
        standalone(str(tmp_path), 0, map(option_setting, lines))


def test_the_members_stores_come_first_as_in_zookeeper(authority):
    other = authority.issue(hosts=("localhost",)).save("other")
    config = configure(authority, "admin.forceHttps=true", f"ssl.quorum.keyStore.location={other}")
    assert config.web_tls.key_store.path == str(other)
