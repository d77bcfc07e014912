"""Follows "Three machines" of the page on ensembles.  Each machine is an address on loopback."""

import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests import debian
from tests.pages import example
from tests.server.processes import ZKPY, Process, serves
from tests.waiting import LIMIT_S, PATIENT_ETCDCTL
from zkpy.testing.realserver import free_ports

SETTINGS = example("docs/guides/operations/ensemble.md", "etcdAddress")
STATUS = example("docs/guides/operations/ensemble.md", "zkpy status")
WRITES = example("docs/guides/operations/ensemble.md", "etcdctl")
READS = """
zkpy shell -s zk3.example.org:2181 sync /
zkpy shell -s zk3.example.org:2181 get /colour
etcdctl --endpoints=zk3.example.org:2379 get colour --print-value-only
curl -s zk3.example.org:8500/v1/kv/colour?raw
"""


@pytest.mark.ensemble
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has 127.0.0.2 by default")
def test_three_machines_serve_all_protocols(tmp_path):
    if not debian.install("etcd-client", lambda: shutil.which("etcdctl")):
        pytest.skip("etcdctl is missing: apt-get install etcd-client")
    ports = dict(zip(("2181", "2379", "2888", "3888", "8500"), free_ports(5), strict=True))
    path = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"

    def move(text):
        text = re.sub(r"zk(\d)\.example\.org", r"127.0.0.\1", text)
        return re.sub("|".join(ports), lambda port: str(ports[port[0]]), text)

    def run(commands):
        variables = (
            os.environ | PATIENT_ETCDCTL | {"PATH": path, "ETCDCTL_API": "3", "no_proxy": "*"}
        )
        command = ["bash", "-ec", move(commands)]
        return subprocess.check_output(command, env=variables, text=True, timeout=2 * LIMIT_S)

    servers = []
    with ExitStack() as stack:
        for number in (1, 2, 3):
            data, host = tmp_path / str(number), f"127.0.0.{number}"
            data.mkdir()
            (data / "myid").write_text(f"{number}\n")
            settings = move(SETTINGS).replace("0.0.0.0", host).replace("/var/lib/zkpy", str(data))
            file = tmp_path / f"zoo-{number}.cfg"
            file.write_text(f"{settings}clientPortAddress={host}\nadmin.enableServer=false\n")
            servers.append(Process(tmp_path / f"log-{number}"))
            servers[-1].spawn([*ZKPY, file])
            stack.callback(servers[-1].end)
        for server in servers:
            server.until(serves)
        assert "leader" in run(STATUS)
        run(WRITES)
        assert run(READS).split()[-3:] == ["blue"] * 3
