"""The tests that py-consul, Consul's client for Python, brings for what zkpy has."""

import subprocess
import sys
from importlib.metadata import version
from itertools import chain

import pytest

from zkpy.testing.realserver import HOST, RealServer, free_ports

pytestmark = [pytest.mark.slow, pytest.mark.served]
FILES = ("agent", "catalog", "health", "kv", "session", "txn")
NOT_THERE = {
    "agents of machines": (
        "test_agent_leave",
        "test_agent_metrics",
        "test_agent_monitor_rejects_invalid_loglevel",
        "test_agent_reload",
    ),
    "the service mesh": (
        "test_agent_service_connect",
        "test_agent_service_register_kind_proxy_locality",
        "test_catalog_gateway_services",
    ),
    "Consul's ACLs": ("test_agent_token_permission_denied", "test_agent_token_set"),
    "port 8500 of this machine, where another program may be": (
        "test_agent_checks",
        "test_service_multi_check",
    ),
}
# py-consul's own conftest.py starts Consul in a container for each test.
CONFTEST = """\
import consul
import pytest

def pytest_collection_modifyitems(items):
    items[:] = [each for each in items if each.name not in {without}]

@pytest.fixture
def consul_port():
    with consul.Consul({host!r}, {port}) as client:
        yield {port}, client.agent.self()["Config"]["Version"]
        for name in client.agent.services():
            client.agent.service.deregister(name)
        for node in client.catalog.nodes()[1]:
            client.catalog.deregister(node["Node"])
        client.kv.delete("", recurse=True)
        for session in client.session.list()[1]:
            client.session.destroy(session["ID"])
"""


def test_py_consul_passes_its_own_tests(tmp_path):
    pytest.importorskip("consul", reason="py-consul is missing: scripts/test -e programs")
    sources = f"py-consul=={version('py-consul')}"
    # Without isolation pip needs no environment of its own to look at the sources.
    options = ["-q", "--no-deps", "--no-build-isolation", "--no-binary", "py-consul"]
    command = [sys.executable, "-m", "pip", "download", *options, "-d", tmp_path, sources]
    subprocess.run(command, check=True)
    (archive,) = tmp_path.glob("*.tar.gz")
    subprocess.run(["tar", "-xzf", archive, "-C", tmp_path], check=True)
    home = tmp_path / archive.name.removesuffix(".tar.gz")
    (port,) = free_ports(1)
    without = {*chain(*NOT_THERE.values())}
    (home / "conftest.py").write_text(CONFTEST.format(host=HOST, port=port, without=without))
    command = [sys.executable, "-m", "pytest", "-q", "-c", "/dev/null", "--rootdir", home]
    command += [f"tests/api/test_{name}.py" for name in FILES]
    with RealServer(tmp_path, tick_ms=100, more=f"catalogPort={port}\n"):
        subprocess.run(command, cwd=home, check=True)
