"""`zkpy status`: which servers it asks, what it says of them, and its exit code."""

import json
import re
import socket
import subprocess
import sys
import threading
import time

import pytest
from click.testing import CliRunner

from tests import os_messages
from tests.server.authority import Authority
from tests.server.etcd.members import issue
from tests.server.processes import Members
from zkpy import __version__
from zkpy.base.errors import ConfigError
from zkpy.cli import srvr, status
from zkpy.cli.client.security import PLAIN, Tls
from zkpy.cli.main import zkpy
from zkpy.cli.status import read
from zkpy.embedded.process import end, spawn
from zkpy.testing.realserver import free_ports

THREE = "server.1=zk1:2888:3888\nserver.2=zk2:2888:3888\nserver.3=zk3:2888:3888;2183\n"


@pytest.fixture
def zoo(tmp_path):
    def write(text):
        path = tmp_path / "zoo.cfg"
        path.write_text(f"dataDir={tmp_path}/data\nclientPort=2181\n{text}")
        return str(path)

    return write


def find_places(where, *, secure):
    return status.find_places(where, Tls("authority.pem") if secure else PLAIN)[0]


def test_a_zoo_cfg_names_all_members(zoo):
    """Also on a machine that is none of them, and so has no myid."""
    assert find_places(zoo(THREE), secure=False) == [("zk1", 2181), ("zk2", 2181), ("zk3", 2183)]
    tls = "secureClientPort=2281\nssl.keyStore.location=/k.pem\nssl.clientAuth=none\n"
    secure = find_places(zoo(tls + THREE), secure=True)
    assert secure == [("zk1", 2281), ("zk2", 2281), ("zk3", 2281)]


def test_with_one_certificate_the_ports_in_the_lines_take_tls(zoo):
    text = zoo(f"tls.certFile=/k.pem\ntls.caFile=/a.pem\n{THREE}")
    assert find_places(text, secure=True) == [("zk1", 2181), ("zk2", 2181), ("zk3", 2183)]
    with pytest.raises(ConfigError, match="only TLS.*name yours with --ca and --cert"):
        find_places(text, secure=False)


@pytest.mark.served
def test_a_server_with_only_tls_is_asked_with_its_own_certificate(tmp_path):
    authority = Authority(tmp_path)
    certificate, key = issue(authority, "own", "zk1", hosts=("zk1.example.com", "127.0.0.1"))
    more = f"tls.certFile={certificate}\ntls.keyFile={key}\ntls.caFile={authority.path}\n"
    (port,) = free_ports(1)
    path = tmp_path / "zoo.cfg"
    path.write_text(
        f"dataDir={tmp_path}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
        f"admin.enableServer=false\n{more}"
    )
    server = spawn([sys.executable, "-m", "zkpy", "serve", path], subprocess.DEVNULL)
    try:
        code, said = ask("--wait", "60", str(path))
    finally:
        end(server)
    assert code == 0 and "standalone" in said


def test_a_server_alone_is_asked_on_its_own_address(zoo):
    assert find_places(zoo(""), secure=False) == [("127.0.0.1", 2181)]
    assert find_places(zoo("clientPortAddress=10.0.0.1"), secure=False) == [("10.0.0.1", 2181)]
    with pytest.raises(ConfigError, match="no secureClientPort"):
        find_places(zoo(""), secure=True)


def test_members_on_one_host_need_ports_in_their_lines(zoo):
    with pytest.raises(ConfigError, match="do not tell each member's client port"):
        find_places(zoo("server.1=zk:1:2\nserver.2=zk:3:4"), secure=False)


def test_what_a_server_says():
    lines = [
        "Zookeeper version: 3.9.5-1a2b, built on",
        "Connections: 3",
        "Zxid: 0x10",
        "Mode: follower",
    ]
    assert str(read("zk1:2181", lines)) == "follower     zxid 0x10, 2 clients, ZooKeeper 3.9.5"
    lost = "server 3 at zk3:2888 (connection refused)"
    found = read("zk1:2181", [*lines, f"Cannot reach: {lost}"])
    assert found.serves and str(found).endswith(f"3.9.5; it cannot reach {lost}")
    assert not read("zk1:2181", ["Mode: read-only"]).serves
    said = read("zk1:2181", ["This ZooKeeper instance is not currently serving requests", "why"])
    assert not said.serves and said.why.endswith("serving requests why")


def test_a_member_of_the_last_release_tells_its_version():
    first = "Zookeeper version: 3.9.5-zkpy-0.1.0, built on 2026-11-24 00:00 UTC"
    assert read("zk1:2181", [first, "Mode: leader"]).version == "zkpy 0.1.0"


def ask(*arguments):
    done = CliRunner().invoke(zkpy, ["status", *arguments])
    return done.exit_code, done.output


def test_a_server_that_does_not_run_is_exit_code_1():
    (port,) = free_ports(1)
    code, said = ask(f"127.0.0.1:{port}")
    assert code == 1
    assert said == f"127.0.0.1:{port}  not serving  {os_messages.ECONNREFUSED}\n"


def test_a_port_that_waits_for_more_may_be_of_another_protocol(monkeypatch):
    monkeypatch.setattr(srvr, "TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        for said in (ask(address)[1], srvr.why_no_session(address)):
            assert "or this is no port for ZooKeeper's clients" in said


def test_a_wrong_call_is_exit_code_2(tmp_path):
    assert ask("a b")[0] == 2
    code, said = ask(str(tmp_path / "nothing.cfg"))
    assert code == 2 and os_messages.ENOENT in said


@pytest.mark.served
def test_scripts_wait_until_an_ensemble_serves(tmp_path):
    members = Members(tmp_path, 3)
    hosts = ",".join(f"127.0.0.1:{each.client_port}" for each in members.all)
    starting = threading.Thread(target=lambda: [each.start() for each in members.all])
    try:
        starting.start()
        began = time.monotonic()
        code, said = ask("--wait", "60", hosts)
        assert code == 0 and time.monotonic() - began < 60, said
        assert sorted(re.findall(r"  (\w+) +zxid 0x", said)) == ["follower", "follower", "leader"]
        assert said.count(f", zkpy {__version__}") == 3
        rows = [json.loads(line) for line in ask("--json", hosts)[1].splitlines()]
        assert [(row["address"], row["version"], row["serves"]) for row in rows] == [
            (each, f"zkpy {__version__}", True) for each in hosts.split(",")
        ]
        members.all[0].end()
        assert ask(hosts)[0] == 1
    finally:
        starting.join()
        members.end()
