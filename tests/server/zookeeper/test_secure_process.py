"""TLS with a real server and kazoo: identities, ACLs, and settings that end the start."""

import asyncio
import re
import socket
import subprocess
import sys
from collections.abc import Callable

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import (
    AuthFailedError,
    InvalidACLError,
    NoAuthError,
    SessionClosedRequireSaslError,
)
from kazoo.security import CREATOR_ALL_ACL, make_acl

from tests import os_messages
from tests.server.authority import Authority, lines_of
from tests.server.test_process import LIMIT_S, start
from tests.server.zookeeper.test_sasl import jaas
from zkpy.recipes.aio import AsyncClient
from zkpy.recipes.locks import Lock
from zkpy.testing.realserver import free_ports

pytestmark = [
    pytest.mark.served,
    # kazoo drops a TLS socket whose connection takes too long.
    pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning"),
]

__all__ = ["jaas", "start"]  # fixtures

Serve = Callable[..., "Secure"]
Connect = Callable[..., KazooClient]


@pytest.fixture(name="authority", scope="module")
def make_authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


class Secure:
    """A process with a port for TLS, and optionally a plain one."""

    def __init__(self, process, port):
        self.process = process
        self.port = port

    @property
    def plain(self):
        return self.process.hosts

    def ask(self, word, context):
        with (
            socket.create_connection(("127.0.0.1", self.port), LIMIT_S) as below,
            context.wrap_socket(below) as opened,
        ):
            opened.sendall(word)
            return b"".join(iter(lambda: opened.recv(65536), b"")).decode()


@pytest.fixture
def serve(start, authority, tmp_path):
    def run(*lines, plain=True):
        (port,) = free_ports(1)
        given = [*lines_of(authority, authority.issue("CN=server")), *lines]
        return Secure(start_with(start, tmp_path, port, *given, plain=plain), port)

    return run


def start_with(start, directory, port, *lines, plain=True):
    path = directory / "zoo.cfg"
    fixed = [
        "tickTime=2000",
        f"dataDir={directory / 'data'}",
        "4lw.commands.whitelist=*",
        f"secureClientPort={port}",
        "secureClientPortAddress=127.0.0.1",
        *(["clientPort=0", "clientPortAddress=127.0.0.1"] if plain else []),
    ]
    path.write_text("\n".join([*fixed, *lines]) + "\n")
    return start("serve", str(path))


@pytest.fixture
def connect(authority):
    clients = []

    def run(server, issued=None):
        assert server.process.hosts
        given = {"certfile": str(issued.save("client"))} if issued is not None else {}
        client = KazooClient(
            f"127.0.0.1:{server.port}",
            timeout=LIMIT_S,
            use_ssl=True,
            ca=str(authority.path),
            keyfile=given.get("certfile"),
            **given,
        )
        clients.append(client)
        client.start(LIMIT_S)
        return client

    yield run
    for client in clients:
        client.stop()
        client.close()


async def test_tasks_use_tls_sasl_and_a_chroot(serve, jaas, authority):
    def make(password):
        sasl = {"mechanism": "DIGEST-MD5", "username": "bob", "password": password}
        options = {"use_ssl": True, "ca": str(authority.path), "default_acl": CREATOR_ALL_ACL}
        return AsyncClient(
            KazooClient(f"127.0.0.1:{server.port}/shop", sasl_options=sasl, **options)
        )

    server = serve("ssl.clientAuth=none", jaas)
    assert server.process.hosts
    with pytest.raises(AuthFailedError):
        await make("wrong").start(LIMIT_S)
    async with make("open-sesame") as zk, Lock(zk.client, "/locks/a", cleanup=True) as guard:
        assert await guard.create_async("/motto", b"hello") == "/motto"
        # Many answers share one record of TLS.
        found = await asyncio.gather(*(zk.get("/motto") for _ in range(500)))
        assert {data for data, _ in found} == {b"hello"}
        assert zk.client.get_acls("/locks/a")[0][0].id.id == "bob"


def test_x509_acls_match_the_certificates_subject(serve, connect, authority):
    server = serve()
    ann = connect(server, authority.issue("CN=ann,O=Example"))
    assert ann.create("/own", b"1", acl=CREATOR_ALL_ACL) == "/own"
    acl, _ = ann.get_acls("/own")
    assert [(each.id.scheme, each.id.id) for each in acl] == [("x509", "CN=ann,O=Example")]
    bob = connect(server, authority.issue("CN=bob"))
    with pytest.raises(NoAuthError):
        bob.get("/own")
    ann.set_acls("/own", [make_acl("x509", "CN=bob", read=True), *acl])
    assert bob.get("/own")[0] == b"1"
    with pytest.raises(NoAuthError):
        bob.set("/own", b"2")
    with pytest.raises(InvalidACLError):
        ann.create("/odd", acl=[make_acl("x509", "no name", read=True)])
    plain = KazooClient(server.plain)
    plain.start(LIMIT_S)
    with pytest.raises(NoAuthError):
        plain.get("/own")
    plain.stop()
    plain.close()


def test_the_commands_connect_over_tls(start, authority, tmp_path):
    (port,) = free_ports(1)
    server = authority.issue("CN=server", hosts=("127.0.0.1",))
    start_with(start, tmp_path, port, *lines_of(authority, server), plain=False)
    ca, cert = f"--ca={authority.path}", f"--cert={authority.issue('CN=ann').save('ann')}"

    def run(host, *words):
        command = [sys.executable, "-m", "zkpy", "shell", "-s", f"{host}:{port}", *words, "whoami"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    assert "x509: CN=ann" in run("127.0.0.1", ca, cert)
    assert "Hostname mismatch" in run("localhost", ca, cert, "--timeout=0.3")
    assert "does not agree on TLS" in run("127.0.0.1", ca, "--timeout=0.3")
    assert "expect TLS (--ca, --cert)" in run("127.0.0.1", "--timeout=0.3")


def test_a_certificate_can_make_a_superuser(serve, connect, authority):
    server = serve("X509AuthenticationProvider.superUser=CN=root,O=Example")
    ann = connect(server, authority.issue("CN=ann"))
    ann.create("/own", b"1", acl=CREATOR_ALL_ACL)
    root = connect(server, authority.issue("CN=root,O=Example"))
    assert root.get("/own")[0] == b"1"
    root.set_acls("/own", [make_acl("auth", "", all=True)])
    assert [each.id.id for each in root.get_acls("/own")[0]] == ["CN=root,O=Example"]


def test_client_certificates_can_be_required(serve, connect, authority):
    server = serve("enforce.auth.enabled=true", "enforce.auth.schemes=x509")
    connect(server, authority.issue("CN=ann")).create("/a")
    plain = KazooClient(server.plain)
    plain.start(LIMIT_S)
    with pytest.raises(SessionClosedRequireSaslError):
        plain.get("/a")
    plain.stop()
    plain.close()


def test_readers_take_clients_with_and_without_tls_from_one_port(serve, connect, authority):
    """The main process counts connections, and a reader makes the handshake."""
    server = serve(
        "readers=2", "client.portUnification=true", "maxClientCnxns=3", "ssl.clientAuth=want"
    )
    ann = connect(server, authority.issue("CN=ann"))
    ann.create("/own", b"1", acl=CREATOR_ALL_ACL)
    assert ann.get_acls("/own")[0][0].id.id == "CN=ann"
    host, _, port = server.plain.rpartition(":")
    context = authority.client(authority.issue("CN=bob"))
    with (
        socket.create_connection((host, int(port)), LIMIT_S) as plain,
        socket.create_connection((host, int(port)), LIMIT_S) as below,
        context.wrap_socket(below) as sealed,
        socket.create_connection((host, int(port)), LIMIT_S) as fourth,
    ):
        assert fourth.recv(1) == b""
        for opened in (plain, sealed):
            opened.sendall(b"ruok")
            assert opened.recv(4) == b"imok"
    server.process.find("(maxClientCnxns is 3)")


def test_a_server_can_have_the_tls_port_only(serve, connect, authority):
    server = serve(plain=False)
    issued = authority.issue("CN=ann")
    connect(server, issued).create("/a")
    assert "use_ssl=True" in server.process.text
    context = authority.client(issued)
    assert server.ask(b"ruok", context) == "imok"
    conf = server.ask(b"conf", context)
    assert f"secureClientPort={server.port}\n" in conf and "clientPort=-1\n" in conf
    assert len(re.findall(r"^ /127.0.0.1:", server.ask(b"cons", context), re.MULTILINE)) == 2
    mntr = dict(line.split("\t") for line in server.ask(b"mntr", context).splitlines())
    assert mntr["zk_num_alive_connections"] == "2"
    assert mntr["zk_unsuccessful_handshake"] == mntr["zk_tls_handshake_exceeded"] == "0"
    assert server.process.end() == 0


def test_both_ports_serve_one_tree(serve, connect, authority):
    server = serve()
    assert f"with TLS on port {server.port}" in (server.plain and server.process.text)
    connect(server, authority.issue()).create("/a", b"1")
    plain = KazooClient(server.plain)
    plain.start(LIMIT_S)
    assert plain.get("/a")[0] == b"1"
    assert f"secureClientPort={server.port}\n" in plain.command(b"conf")
    plain.stop()
    plain.close()


PASSWORD = "open-sesame-5"
WORDS = (b"conf", b"envi", b"mntr", b"cons", b"dump", b"stat")


@pytest.mark.parametrize("fails", [False, True])
def test_passwords_are_not_logged(start, connect, authority, tmp_path, fails):
    """Neither log lines, nor four-letter words, nor errors at the start show a password."""
    issued = authority.issue("CN=server")
    (tmp_path / "key.pem").write_bytes(issued.pem("another" if fails else PASSWORD))
    (port,) = free_ports(1)
    process = start_with(
        start,
        tmp_path,
        port,
        f"ssl.keyStore.location={tmp_path}/key.pem",
        f"ssl.keyStore.password={PASSWORD}",
        f"ssl.trustStore.location={authority.path}",
        f"ssl.trustStore.password={PASSWORD}",
    )
    if fails:
        assert process.until_ended() == 1
        assert "ssl.keyStore.password" in process.text
    else:
        server = Secure(process, port)
        connect(server, issued)
        context = authority.client(issued)
        told = [server.ask(word, context) for word in WORDS]
        assert all(told) and PASSWORD not in "".join(told)
        process.end()
    assert PASSWORD not in process.text
    assert PASSWORD not in repr(read_config(tmp_path))


def read_config(directory):
    from zkpy import config

    return config.load(str(directory / "zoo.cfg"))


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ([], "zoo.cfg:4: secureClientPort={port}: needs ssl.keyStore.location"),
        (
            ["ssl.keyStore.location=/none.pem"],
            "zoo.cfg:4: secureClientPort={port}: needs ssl.trust",
        ),
        (
            ["ssl.keyStore.location=/none.pem", "ssl.clientAuth=none"],
            "zoo.cfg:8: ssl.keyStore.location=/none.pem: "
            f"cannot read /none.pem: {os_messages.ENOENT}",
        ),
        (
            ["ssl.keyStore.location=/none.kdb"],
            "zoo.cfg:8: ssl.keyStore.location=/none.kdb: set ssl.keyStore.type, or name",
        ),
        (["ssl.keyStore.type=BCFKS"], "zoo.cfg:8: ssl.keyStore.type must be JKS, PEM or"),
        (["ssl.ocsp=true"], "zoo.cfg:8: ssl.ocsp must be false"),
        (["ssl.protocol=TLSv1.1"], "zoo.cfg:8: ssl.protocol must be TLSv1.2, TLSv1.3"),
    ],
)
def test_wrong_tls_settings_end_the_start_before_data_is_touched(start, tmp_path, lines, said):
    (port,) = free_ports(1)
    process = start_with(start, tmp_path, port, *lines)
    assert process.until_ended() == 1
    (line,) = process.text.splitlines()
    assert said.format(port=port) in line.replace(f"{tmp_path}/", "")
    assert not (tmp_path / "data").exists()


def test_a_server_without_tls_does_not_import_it():
    """It would take megabytes."""
    look = (
        "import sys, zkpy.server.app;"
        "print('zkpy.server.certificates.contexts' in sys.modules, 'cryptography' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", look], capture_output=True, text=True, check=True)
    assert done.stdout == "False False\n"
