"""Clients authenticate by Kerberos, as in secured Hadoop, HBase and Kafka clusters."""

import json
import re
import subprocess
import sys
import time

import pytest

from tests.differential import servers
from tests.kerberos.kdc import LIMIT_S, REALM
from tests.pages import example
from zkpy.testing.realserver import RealServer

pytestmark = pytest.mark.served
SERVER = f"zookeeper/localhost@{REALM}"
ANN = f"ann@{REALM}"
BOB = f"bob/host@{REALM}"
PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"


@pytest.fixture(scope="module", autouse=True)
def make_keys(kdc):
    kdc.make_keys(SERVER, "server.keytab")
    for user in (ANN, BOB):
        kdc.make_keys(user, f"{user[:3]}.keytab")


@pytest.fixture
def serve(kdc, tmp_path):
    """Starts servers that ask for Kerberos."""
    started = []

    def start(more=""):
        jaas = tmp_path / "jaas.conf"
        changes = {
            "/etc/zkpy/zookeeper.keytab": f"{kdc.directory}/server.keytab",
            "zookeeper/zk1.example.org@EXAMPLE.ORG": SERVER,
        }
        jaas.write_text(example("docs/guides/operations/authentication.md", "Krb5Login", changes))
        lines = (
            f"{PROVIDER}java.security.auth.login.config={jaas}\n"
            f"java.security.krb5.conf={kdc.directory}/krb5.conf\n{more}"
        )
        server = RealServer(tmp_path, more=lines)
        started.append(server)
        server.start()
        return server

    yield start
    for server in started:
        server.stop()


def run(kdc, server, user, *command):
    """What a client says that has a ticket of this user."""
    kdc.get_ticket(user, kdc.directory / f"{user[:3]}.keytab")
    return json.loads(kdc.run(sys.executable, "-m", "tests.kerberos.client", at(server), *command))


def at(server):
    return f"localhost:{server.port}"


@pytest.mark.parametrize(
    ("more", "name"),
    [
        ("", ANN),
        ("kerberos.removeRealmFromPrincipal=true", "ann"),
        ("security.auth_to_local=RULE:[1:$1]s/ann/anna/ DEFAULT\n", f"anna@{REALM}"),
    ],
    ids=["whole", "without realm", "by a rule"],
)
def test_acls_name_users_by_their_principals(kdc, serve, more, name):
    server = serve(more)
    assert run(kdc, server, ANN, "own", name) == "read"
    assert run(kdc, server, BOB, "look") == "refused"


def test_a_superuser_may_do_everything(kdc, serve):
    server = serve(
        "superUser=bob\nkerberos.removeRealmFromPrincipal=true\n"
        "kerberos.removeHostFromPrincipal=true\n"
    )
    assert run(kdc, server, ANN, "own", "ann") == "read"
    assert run(kdc, server, BOB, "look") == "read"


def test_a_client_goes_on_with_a_renewed_ticket_and_renewed_keys(kdc, serve):
    """The ticket expires while the client runs; the server gets new keys while it runs."""
    server = serve()
    run(kdc, server, ANN, "own", ANN)
    keys = kdc.directory / "ann.keytab"
    kdc.get_ticket(ANN, keys, "-l", "2s")
    command = [sys.executable, "-m", "tests.kerberos.client", at(server), "wait"]
    client = subprocess.Popen(
        command, env=kdc.environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    try:
        assert client.stdout.readline() == '"ready"\n'
        ends = time.monotonic() + LIMIT_S
        while subprocess.run(["klist", "-s"], env=kdc.environment, check=False).returncode == 0:
            assert time.monotonic() < ends
            time.sleep(0.2)
        kdc.make_keys(SERVER, "server.keytab")
        kdc.get_ticket(ANN, keys)
        client.stdin.write("again\n")
        client.stdin.flush()
        assert client.stdout.readline() == '"read"\n'
    finally:
        client.kill()
        client.communicate()


def test_a_clock_that_is_off_is_named_in_the_log(kdc, serve):
    server = serve()
    run(kdc, server, ANN, "own", ANN)
    client = [sys.executable, "-m", "tests.kerberos.client", at(server), "look"]
    assert json.loads(kdc.run("faketime", "+10 minutes", *client)) == "AuthFailedError"
    assert "the clocks of client and server are more than five minutes" in server.log.read_text()


def test_zookeepers_client_for_java(kdc, serve, tmp_path):
    classes = servers.classpath(None)
    if classes is None:
        pytest.skip("Apache ZooKeeper is missing: apt-get install maven")
    server = serve()
    assert run(kdc, server, ANN, "own", ANN) == "read"
    jaas = tmp_path / "client.conf"
    jaas.write_text(
        "Client { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true\n"
        f'keyTab="{kdc.directory}/ann.keytab" principal="{ANN}"; }};'
    )
    options = [
        f"-Djava.security.auth.login.config={jaas}",
        f"-Djava.security.krb5.conf={kdc.directory}/krb5.conf",
        "-Dzookeeper.sasl.client.canonicalize.hostname=false",
    ]
    shell = ["org.apache.zookeeper.ZooKeeperMain", "-server", at(server), "getAcl", "/anns"]
    said = kdc.run("java", *options, "-cp", classes, *shell)
    assert f"'sasl,'{ANN}" in said


def test_a_server_with_a_wrong_key_table_does_not_start(kdc, serve, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(
        "Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true "
        f'keyTab="{kdc.directory}/ann.keytab" principal="{SERVER}"; }};'
    )
    said = subprocess.run(
        [sys.executable, "-m", "zkpy", "serve", f"--data-dir={tmp_path}/data", "--port=0",
         f"-Djava.security.auth.login.config={jaas}"],
        capture_output=True, text=True, env=kdc.environment, timeout=LIMIT_S, check=False,
    )  # fmt: skip
    assert said.returncode == 1
    last = said.stderr.splitlines()[-1]
    assert re.search(f"ann.keytab: no key for {SERVER}: No key table entry found", last), last
