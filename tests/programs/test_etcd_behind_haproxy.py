"""gRPC, JSON and probes work behind HAProxy, whatever protocols it offers to the server."""

import grpc
import pytest

from tests.etcd.client import calls_of
from tests.pages import example
from tests.programs.processes import find, running
from tests.server.etcd.members import HOST, Cluster, ask
from tests.waiting import until
from zkpy.testing.realserver import free_ports
from zkpy.wire.etcd import RangeRequest

pytestmark = [pytest.mark.slow, pytest.mark.served]
DEFAULTS = "defaults\n  timeout connect 30s\n  timeout client 30s\n  timeout server 30s\n"


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    find("haproxy", "haproxy")
    with Cluster(tmp_path_factory.mktemp("etcd"), 1) as cluster:
        cluster.start()
        yield cluster.members[0]


@pytest.mark.parametrize("offered", ["h2,http/1.1", "h2"])
def test_all_kinds_of_requests_pass(tmp_path, member, offered):
    authority, (port,) = member.cluster.authority, free_ports(1)
    changes = {
        ":12379": f"{HOST}:{port}",
        "zk1.example.com:2379": f"{HOST}:{member.port}",
        "/etc/haproxy/proxy.pem": str(authority.issue(hosts=[HOST]).save("proxy")),
        "/etc/haproxy/authority.pem": str(authority.path),
    }
    lines = example("docs/guides/operations/proxies.md", "frontend etcd", changes)
    (tmp_path / "cfg").write_text(f"{DEFAULTS}{lines.rpartition('alpn')[0]}alpn {offered}\n")
    tls, trusted = authority.client(), grpc.ssl_channel_credentials(authority.path.read_bytes())
    with running(tmp_path, find("haproxy"), "-db", "-f", "cfg"):
        until(lambda: ask(port, "/health", tls=tls)[0] == 200)
        put = {"key": "YQ==", "value": "Yg=="}
        assert ask(port, "/v3/kv/put", put, tls, Host="etcd.example.org")[0] == 200
        with grpc.secure_channel(f"{HOST}:{port}", trusted) as channel:
            assert calls_of(channel)[RangeRequest](RangeRequest(key=b"a"), timeout=30).count == 1
