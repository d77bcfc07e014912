"""Three settings secure every port of a real server."""

import socket
import sys

import pytest

from tests.programs.processes import running
from tests.server.authority import Authority
from tests.server.etcd.members import HOST, ask, issue
from tests.waiting import until
from zkpy.config.http import PROMETHEUS
from zkpy.testing.realserver import free_ports


@pytest.mark.served
def test_every_port_demands_a_certificate(tmp_path):
    authority = Authority(tmp_path)
    certificate, key = issue(authority, "server", "zk1")
    client, admin, etcd, consul, metrics = free_ports(5)
    (tmp_path / "zoo.cfg").write_text(
        f"dataDir={tmp_path}/data\nclientPort={client}\nadmin.serverPort={admin}\n"
        f"etcdPort={etcd}\ncatalogPort={consul}\nmetricsProvider.httpPort={metrics}\n"
        f"metricsProvider.className={PROMETHEUS}\nmetricsProvider.httpHost={HOST}\n"
        f"clientPortAddress={HOST}\netcdAddress={HOST}\n"
        f"tls.certFile={certificate}\ntls.keyFile={key}\ntls.caFile={authority.path}\n"
    )
    known, stranger = authority.client(authority.issue("CN=ann")), authority.client()
    paths = {
        admin: "/commands/ruok",
        etcd: "/health",
        consul: "/v1/catalog/services",
        metrics: "/metrics",
    }

    def ask_word(tls):
        try:
            plain = socket.create_connection((HOST, client), 30)
            with plain if tls is None else tls.wrap_socket(plain) as link:
                link.sendall(b"srvr")
                return link.recv(4096)
        except OSError:
            return b""

    with running(tmp_path, sys.executable, "-m", "zkpy", "serve", "zoo.cfg"):
        until(lambda: b"Mode" in ask_word(known))
        assert b"Mode" not in ask_word(stranger) + ask_word(None)
        for port, path in paths.items():
            until(lambda port=port, path=path: ask(port, path, tls=known)[0] == 200)
            assert ask(port, path, tls=stranger)[0] == 0
            assert ask(port, path)[0] in (0, 400)
