"""The keys `tls.*`, which secure all ports."""

import pytest

from zkpy.base.errors import ConfigError
from zkpy.config import option_setting, parse
from zkpy.config.http import PROMETHEUS

METRICS = f"metricsProvider.className={PROMETHEUS}"
PORTS = f"clientPort=2181 etcdPort=2379 catalogPort=8500 {METRICS}"
MEMBERS = "serverId=1 server.1=a:1:2 server.2=b:1:2"
FILES = "tls.certFile=c tls.keyFile=k tls.caFile=a"


def load(*lines):
    return parse(map(option_setting, " ".join(["dataDir=/d", *lines]).split()), "zoo.cfg")


@pytest.mark.parametrize("client_auth", ["need", "none"])
def test_all_ports_take_only_tls(client_auth):
    config = load(PORTS, MEMBERS, FILES, f"tls.clientAuth={client_auth}")
    assert (config.client, config.admin.metrics, config.warnings) == (None, None, ())
    assert (config.secure.port, config.admin.secure_metrics.port) == (2181, 7000)
    assert config.etcd.tls and config.catalog.only_https and config.admin.only_https
    assert config.members_authenticate and config.members_tls.client_auth == "need"
    for tls in (config.tls, config.web_tls, config.metrics_tls):
        assert (tls.key_store.path, tls.key_store.key_path) == ("c", "k")
        assert tls.client_auth == client_auth


def test_a_server_alone_without_an_admin_server_gets_no_warning():
    assert load("clientPort=1 admin.enableServer=false", FILES).warnings == ()


def test_other_keys_win():
    config = load(PORTS, FILES, "catalogHttps=false ssl.keyStore.location=own.p12")
    assert not config.catalog.only_https
    assert (config.tls.key_store.kind, config.tls.key_store.key_path) == ("PKCS12", None)


@pytest.mark.parametrize("line", ["secureClientPort=2281", "client.portUnification=true"])
def test_a_port_that_stays_open_is_named(line):
    config = load("clientPort=2181", FILES, line)
    assert config.client.port == 2181
    assert config.warnings == ("-D: tls.certFile leaves the port 2181 open to clients without TLS",)


@pytest.mark.parametrize(
    ("lines", "port"),
    [
        ("etcdListenUrls=https://a:2379,http://a:2378,http://b:2378", 2378),
        ("etcdPort=2379 etcdTls=false", 2379),
        ("etcdPort=2379 etcdMetricsUrls=http://a:2381", 2381),
        ("catalogPort=8500 catalogHttps=false", 8500),
        ("admin.portUnification=true", 8080),
        (f"{METRICS} metricsProvider.httpPort=7000 metricsProvider.httpsPort=7001", 7000),
        (f"{METRICS} metricsProvider.httpPort=7001 metricsProvider.httpsPort=7001", 7001),
    ],
)
def test_every_other_port_that_stays_open_is_named(lines, port):
    warning = f"-D: tls.certFile leaves the port {port} open to clients without TLS"
    assert load("clientPort=2181", FILES, lines).warnings == (warning,)


@pytest.mark.parametrize("line", ["sslQuorum=false", "portUnification=true"])
def test_an_open_port_for_members_is_named(line):
    warning = "-D: tls.certFile leaves the port for other members open without TLS"
    assert warning in load("clientPort=2181", MEMBERS, FILES, line).warnings


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("tls.caFile=a", "needs tls.certFile"),
        ("tls.certFile=c", "needs tls.caFile, to verify the certificates of clients"),
        (f"tls.certFile=c tls.clientAuth=none {MEMBERS}", "of the other members"),
    ],
)
def test_a_missing_file_is_named(lines, said):
    with pytest.raises(ConfigError, match=said):
        load("clientPort=1", lines)
