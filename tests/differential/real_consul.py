"""Starts Consul itself, to compare zkpy with: one server on loopback, without its update check."""

import http.client
import json
import os
import shutil
import subprocess
import time
from contextlib import contextmanager

from tests.pages import ROOT
from zkpy.testing.realserver import HOST, ZKPY, RealServer, free_ports

PACKAGE = "consul=1.7.3"
"""conda-forge's build, which has an open licence."""
START_S = 60
NEEDS = "Consul is needed: put it in PATH, name it in CONSUL, or install micromamba"


class Running:
    """A server that answers Consul's API."""

    def __init__(self, name, pid, port, dns_port):
        self.name, self.pid, self.port, self.dns_port = name, pid, port, dns_port
        self._connection = http.client.HTTPConnection(HOST, port, timeout=START_S)

    def ask(self, method, target, body=None):
        """Returns status, headers and body."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        self._connection.request(method, target, data)
        answer = self._connection.getresponse()
        return answer.status, answer.headers, answer.read()

    def wait_until_ready(self):
        until = time.monotonic() + START_S
        while True:
            try:
                if b"serfHealth" in self.ask("GET", "/v1/health/service/consul?passing")[2]:
                    return
            except OSError:
                self._connection.close()
            if time.monotonic() > until:
                raise TimeoutError(f"{self.name} does not serve")
            time.sleep(0.05)

    def close(self):
        self._connection.close()


def find_consul():
    """The path of the program, which is installed if need be; None if that is not possible."""
    found = os.environ.get("CONSUL") or shutil.which("consul")
    prefix = ROOT / ".tox/.consul"
    if found is None and not (prefix / "bin/consul").exists() and shutil.which("micromamba"):
        command = ["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", PACKAGE]
        subprocess.run(command, check=False, stdout=subprocess.DEVNULL)
    return found or shutil.which("consul", path=prefix / "bin")


@contextmanager
def running_consul(program, directory):
    names = ("http", "dns", "server", "serf_lan")
    ports = dict(zip(names, free_ports(len(names)), strict=True))
    settings = {
        "server": True,
        "bootstrap": True,
        "node_name": HOST,
        "data_dir": str(directory / "data"),
        "bind_addr": HOST,
        "client_addr": HOST,
        "ports": {**ports, "serf_wan": -1, "https": -1, "grpc": -1},
        "disable_update_check": True,
        "disable_coordinates": True,
        "log_level": "err",
        "performance": {"raft_multiplier": 1},
        "limits": {"http_max_conns_per_client": 10_000},
    }
    directory.mkdir()
    (directory / "consul.json").write_text(json.dumps(settings))
    command = [program, "agent", "-config-file", directory / "consul.json"]
    environment = {**os.environ, "CHECKPOINT_DISABLE": "1"}
    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log, env=environment) as process,
    ):
        server = Running("Consul", process.pid, ports["http"], ports["dns"])
        try:
            server.wait_until_ready()
            yield server
        finally:
            server.close()
            process.kill()


@contextmanager
def running_zkpy(directory, name="zkpy", command=ZKPY):
    port, dns_port = free_ports(2)
    directory.mkdir()
    more = f"catalogPort={port}\ncatalogDnsPort={dns_port}\n"
    with RealServer(directory, command, more=more) as real:
        server = Running(name, real.process.pid, port, dns_port)
        try:
            server.wait_until_ready()
            yield server
        finally:
            server.close()
