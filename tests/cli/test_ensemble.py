"""`zkpy ensemble`: the files that it writes, and a run of it in a process of its own."""

import itertools
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient

from tests import os_messages
from tests.server.processes import LIMIT_S
from zkpy import config as configs
from zkpy.cli.ensemble import describe, find_refusal, hosts_of, plan_servers, write_files
from zkpy.cli.main import zkpy
from zkpy.config import ClientAddress
from zkpy.config.given import SASL_PROVIDER
from zkpy.config.http import PROMETHEUS
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.testing.realserver import free_ports


def test_each_server_has_its_own_file(tmp_path):
    servers = plan_servers(tmp_path, 3, 1, 2181)
    for server in servers:
        write_files(server, servers)
    found = [configs.load(str(server.config)) for server in servers]
    assert [each.server_id for each in found] == [1, 2, 3, 4]
    assert [each.observer for each in found] == [False, False, False, True]
    assert found[2].client == ClientAddress("127.0.0.1", 2183)
    assert [warning for each in found for warning in each.warnings] == []
    ports = {(server.quorum_port, server.election_port) for server in servers}
    assert len(ports) == 4
    assert len({each.data_dir for each in found}) == 4
    assert hosts_of(servers[:2]) == "127.0.0.1:2181,127.0.0.1:2182"


def test_options_reach_each_server_with_ports_of_its_own(tmp_path):
    options = "etcdPort=2379", "catalogPort=8500", "consulDnsPort=0", "tickTime=500"
    more = f"metricsProvider.className={PROMETHEUS}", "consulTokenFile=/a\\b"
    servers = plan_servers(tmp_path, 3, 0, 2181, [*map(configs.option_setting, options + more)])
    for server in servers:
        write_files(server, servers)
    found = [configs.load(str(server.config)) for server in servers]
    assert [each.etcd.address.port for each in found] == [2379, 2380, 2381]
    assert [each.catalog.address.port for each in found] == [8500, 8501, 8502]
    assert len({each.catalog.dns.port for each in found}) == 3
    assert found[2].admin.metrics == ClientAddress("127.0.0.1", 7002)
    assert (found[2].limits.tick_ms, found[2].catalog.token_file) == (500, "/a\\b")
    assert found[2].warnings == ()
    assert (
        "\netcdPort:           127.0.0.1:2379,127.0.0.1:2380,127.0.0.1:2381"
        "\nconsulPort:         127.0.0.1:8500,127.0.0.1:8501,127.0.0.1:8502\n"
    ) in describe(servers, [1, 2, 3])


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("admin.serverAddress=::1", "process 7  http://[::1]:9000/\n"),
        ("admin.serverAddress=0.0.0.0", "process 7  http://127.0.0.1:9000/\n"),
        ("admin.enableServer=false", "process 7\n"),
        ("admin.enableConsole=false", "process 7\n"),
        ("catalogPort=8500 catalogAddress=127.0.0.2", " 127.0.0.2:8500\n"),
    ],
)
def test_it_prints_the_addresses_that_the_options_leave_open(tmp_path, options, said):
    settings = [*map(configs.option_setting, ["admin.serverPort=9000", *options.split()])]
    servers = plan_servers(tmp_path, 1, 0, 2181, settings)
    write_files(servers[0], servers)
    assert said in describe(servers, [7])


@pytest.mark.parametrize(
    ("option", "said"),
    [
        ("etcdPort=2183", "need the ports 2183 to 2185, and --port needs 2183 too"),
        ("etcdPort=65535", "the highest port is 65535"),
        ("etcdPort=many", "-D: etcdPort must be"),
        ("dataDir=/data", "does not take this key: use --dir"),
        ("server.4=zk4:1:2", "use --size and --observers"),
        ("tls.certFile=/a.pem", "needs client ports without TLS"),
    ],
)
def test_options_that_the_servers_cannot_share_are_refused(tmp_path, option, said):
    refused = CliRunner().invoke(zkpy, ["ensemble", "-D", option, "--dir", str(tmp_path)])
    assert refused.exit_code == 1 and said in refused.output
    assert list(tmp_path.iterdir()) == []


def test_admin_ports_differ_from_all_others(tmp_path):
    servers = plan_servers(tmp_path, 3, 1, 8080)
    ports = [each.admin_port for each in servers]
    assert len(set(ports)) == 4
    others = [(each.client_port, each.quorum_port, each.election_port) for each in servers]
    assert set(ports).isdisjoint(itertools.chain(*others))


@pytest.mark.parametrize("size", ["2", "5"])
def test_another_number_of_voters_is_refused(tmp_path, size):
    """The voters are part of the data: a server added in zoo.cfg would get no vote."""
    servers = plan_servers(tmp_path, 3, 1, 2181)
    for server in servers:
        write_files(server, servers)
    (tmp_path / "server-1" / "data" / IDENTITY_NAME).write_bytes(b"")
    before = {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    assert find_refusal(plan_servers(tmp_path, 3, 2, 2181)) is None
    refused = CliRunner().invoke(zkpy, ["ensemble", "--size", size, "--dir", str(tmp_path)])
    assert refused.exit_code == 1
    assert f"zkpy: {tmp_path} has the data of an ensemble with 3 voters" in refused.output
    assert "use --size 3 to continue it" in refused.output
    assert before == {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}


def test_missing_sasl_users_do_not_make_a_zoo_cfg_invalid(tmp_path):
    """Otherwise the file would be rewritten, with another number of voters."""
    servers = plan_servers(tmp_path, 3, 0, 2181)
    write_files(servers[0], servers)
    (tmp_path / "server-1" / "data" / IDENTITY_NAME).write_bytes(b"")
    with servers[0].config.open("a") as file:
        file.write(
            f"authProvider.1={SASL_PROVIDER}\nsessionRequireClientSASLAuth=true\n"
            f"java.security.auth.login.config={tmp_path}/nothing\n"
        )
    refusal = find_refusal(plan_servers(tmp_path, 5, 0, 2181))
    assert refusal is not None and "an ensemble with 3 voters" in refusal


PROGRAM = """
import sys
from zkpy import config
from zkpy.cli.main import run
config.ADMIN_PORT = int(sys.argv[1])
run(["ensemble", *sys.argv[2:]])
"""


def run(directory, ports, *more):
    """Of `ports`, the admin servers have the last ones.  Servers of other tests use 8080."""
    client, admin = ports[0], ports[len(ports) // 2]
    command = [sys.executable, "-c", PROGRAM, str(admin), "--port", str(client), *more]
    return subprocess.Popen(
        [*command, "--dir", str(directory)],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        bufsize=1,
    )


@pytest.mark.ensemble
def test_ensemble_runs_until_it_is_interrupted(tmp_path):
    """With a voter and an observer; the next run continues with their data."""
    ports = free_ports(4)
    port = ports[0]
    for again in (False, True):
        child = run(tmp_path / "here", ports, "--size", "1", "--observers", "1")
        assert child.stdout is not None
        with child.stdout as output:
            seen = []
            for line in output:
                seen.append(line)
                if line == "Ctrl-C stops all.\n":
                    break
            text = "".join(seen)
            client = KazooClient(f"127.0.0.1:{port + 1}", timeout=10)
            client.start(LIMIT_S)
            if again:
                assert client.get("/a")[0] == b"v", text
            else:
                client.create("/a", b"v")
            client.stop()
            client.close()
            child.send_signal(signal.SIGINT)
            text += output.read()
        assert child.wait(LIMIT_S) == 0
        assert re.search(rf"server 2  127.0.0.1:{port + 1}  process \d+  http.*\(observer\)", text)
        assert " INFO " not in text.partition("Ctrl-C")[0]
        assert f"KazooClient('127.0.0.1:{port},127.0.0.1:{port + 1}')" in text
        assert text.count("ended with code 0") == 2


def test_a_taken_port_is_found_before_any_server_starts(tmp_path):
    ports = free_ports(4)
    with socket.create_server(("127.0.0.1", ports[1])):
        child = run(tmp_path, ports, "--size", "1", "--observers", "1")
        said = child.communicate(timeout=LIMIT_S)[0]
    assert child.returncode == 1
    assert said == f"zkpy: port {ports[1]}: {os_messages.EADDRINUSE}: choose others with --port\n"
    assert list(tmp_path.iterdir()) == []


def test_a_server_that_cannot_start_ends_the_ensemble_with_its_reason(tmp_path):
    """The voter starts, and would wait for ever."""
    (tmp_path / "server-2/data/version-2").mkdir(parents=True)
    child = run(tmp_path, free_ports(4), "--size", "1", "--observers", "1")
    last = child.communicate(timeout=LIMIT_S)[0].splitlines()[-1]
    assert child.returncode == 1
    why = f"{tmp_path}/server-2/data holds the data of Apache ZooKeeper"
    assert last.startswith(f"zkpy: server 2 did not start: {why}")


def test_ensemble_ends_when_no_server_is_left(tmp_path):
    child = run(tmp_path, free_ports(2), "--size", "1")
    assert child.stdout is not None
    with child.stdout as output:
        assert any(line.startswith("Ctrl-C") for line in output)
        (server,) = Path(f"/proc/{child.pid}/task/{child.pid}/children").read_text().split()
        os.kill(int(server), signal.SIGKILL)
        *_, ended, last = output
    assert ended == "1 | ended with code -9\n"
    assert last == "zkpy: no server is left\n"
    assert child.wait(LIMIT_S) == 1
