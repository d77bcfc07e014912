"""Follows the page on a secured ensemble.  Each machine is an address on loopback."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.differential.real_consul import NEEDS, find_consul
from tests.pages import example, examples
from tests.programs.processes import PATH, find
from tests.programs.prometheus import prometheus
from tests.server.processes import ZKPY, Process, serves
from tests.waiting import LIMIT_S, PATIENT_ETCDCTL, until
from zkpy.testing.realserver import free_ports

PASSWORDS, SETTINGS, STATUS, *CLIENTS, SCRAPE = examples(
    "docs/guides/operations/secured-ensemble.md"
)
HOSTS = [f"127.0.0.{number}" for number in (1, 2, 3)]
CERTIFICATES = example(
    "docs/guides/operations/tls.md",
    "openssl req",
    {"DNS:$name": ",".join(f"IP:{host}" for host in HOSTS)},
)
READS = """
zkpy shell -s $ZK $TLS --auth "digest:shop:$(cat shop.password)" get /shop/colour
etcdctl --user "shop:$(cat shop.password)" get /shop/colour --print-value-only
consul kv get shop/colour
CONSUL_HTTP_TOKEN= consul catalog services
zkpy snapshot zkpy.backup
"""
CHECKED = """
echo '{"service": {"name": "web", "check": {"tcp": "127.0.0.1:2181", "interval": "1s"}}}' > web.json
consul services register web.json
"""
PASSING = """
curl -sf --cacert authority.pem --cert ann.pem "$CONSUL_HTTP_ADDR/v1/health/service/web?passing"
"""
REFUSED = {
    # A command with ann's certificate but no password, or with no certificate -> its error.
    "zkpy shell -s $ZK $TLS get /shop/colour": "does not permit",
    "zkpy shell -s $ZK $TLS get /zkpy/calls/key": "does not permit",
    "etcdctl get /shop/colour": "permission denied",
    "CONSUL_HTTP_TOKEN= consul kv get shop/colour": "403",
    "CONSUL_HTTP_TOKEN= consul services register -name=other": "403",
    "zkpy backup other.backup -s zk1.example.com:8080 $TLS": "superuser",
    "zkpy status $ZK --ca authority.pem": "not serving",
    "CONSUL_CLIENT_CERT= CONSUL_CLIENT_KEY= consul catalog services": "Error",
}


def as_commands(block):
    if block.language == "python":
        return f"{shlex.join([sys.executable, '-c', block.text])}\n"
    assert block.language == "sh"
    return block.text


@pytest.mark.slow
@pytest.mark.ensemble
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has 127.0.0.2 by default")
def test_the_clients_of_the_page_get_in_and_others_do_not(tmp_path):
    find("etcdctl", "etcd-client")
    consul = find_consul() or pytest.skip(NEEDS)
    named = ("2181", "2379", "2888", "3888", "8080", "8500")
    ports = dict(zip(named, free_ports(len(named)), strict=True))
    variables = os.environ | PATIENT_ETCDCTL | {"no_proxy": "*"}
    variables["PATH"] = os.pathsep.join([PATH, os.path.dirname(consul)])

    def move(text):
        text = re.sub(r"zk(\d)\.example\.com", r"127.0.0.\1", text)
        return re.sub(rf"\b({'|'.join(ports)})\b", lambda port: str(ports[port[0]]), text)

    def run(script):
        command = ["bash", "-ec", move(script)]
        done = subprocess.run(
            command, cwd=tmp_path, env=variables, capture_output=True, timeout=4 * LIMIT_S
        )
        return done.returncode, (done.stdout + done.stderr).decode()

    def follow(script):
        """Run it, and keep its variables as one shell would."""
        status, output = run(f"set -a\n{script}env -0 > variables")
        assert status == 0, f"{script}\n{output}"
        kept = (tmp_path / "variables").read_text().split("\0")[:-1]
        variables.update(each.split("=", 1) for each in kept)
        return output

    follow(CERTIFICATES)
    settings = move(SETTINGS.text).replace("DIGEST", follow(PASSWORDS.text).strip())
    with ExitStack() as stack:
        servers = []
        for number, host in enumerate(HOSTS, start=1):
            data, file = tmp_path / str(number), tmp_path / f"zoo-{number}.cfg"
            data.mkdir()
            (data / "myid").write_text(f"{number}\n")
            text = settings.replace("0.0.0.0", host).replace("server.pem", f"{host}.pem")
            text = text.replace("/var/lib/zkpy", str(data)).replace("/etc/zkpy", str(tmp_path))
            own = f"clientPortAddress={host}\netcdAddress={host}\nadmin.serverPort=8080\n"
            file.write_text(text + move(own))
            servers.append(Process(tmp_path / f"log-{number}"))
            servers[-1].spawn([*ZKPY, file])
            stack.callback(servers[-1].end)
        for server in servers:
            server.until(serves)
        assert "leader" in follow(STATUS.text)
        until(lambda: run("zkpy shell -s $ZK $TLS stat /zkpy/catalog")[0] == 0)
        for block in CLIENTS:
            follow(as_commands(block))
        read = follow(READS)
        assert read.split()[:3] == ["blue"] * 3
        assert "\nshop\n" in read and "complete and intact" in read
        follow(CHECKED)
        until(lambda: '"web"' in follow(PASSING))  # The ACLs do not keep the members out.
        for command, error in REFUSED.items():
            status, output = run(command)
            assert status != 0 and error in output, f"{command}\n{output}"
        scraper = stack.enter_context(prometheus(tmp_path, move(SCRAPE.text)))
        until(lambda: len(scraper.ask("zkpy_serving == 1")) == len(HOSTS))
