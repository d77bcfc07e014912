"""The commands of docs/guides/operations/tls.md make certificates that strict clients accept."""

import socket
import ssl
import subprocess
import threading

import pytest

from tests.pages import example


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """What the page's first block of commands leaves."""
    directory = tmp_path_factory.mktemp("tls")
    block = example("docs/guides/operations/tls.md", "openssl req")
    subprocess.run(["sh", "-e"], input=block, text=True, cwd=directory, check=True, timeout=60)
    return directory


def test_each_server_and_client_gets_a_certificate(made):
    names = {path.name for path in made.iterdir()}
    servers = {f"zk{number}.example.com.pem" for number in (1, 2, 3)}
    assert names >= {"authority.pem", "authority.key", "ann.pem", *servers}
    private = [path for path in made.iterdir() if b"PRIVATE KEY" in path.read_bytes()]
    assert [path.name for path in private if path.stat().st_mode & 0o077] == []


def test_strict_clients_accept_them(made):
    """Since Python 3.13, clients check certificates strictly by default."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(made / "zk1.example.com.pem")
    server.load_verify_locations(made / "authority.pem")
    server.verify_mode = ssl.CERT_REQUIRED
    client = ssl.create_default_context(cafile=made / "authority.pem")
    client.load_cert_chain(made / "ann.pem")
    for context in (server, client):
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    ours, theirs = socket.socketpair()

    def answer():
        with server.wrap_socket(theirs, server_side=True) as link:
            link.sendall(link.recv(10))

    thread = threading.Thread(target=answer)
    thread.start()
    with client.wrap_socket(ours, server_hostname="zk1.example.com") as link:
        link.sendall(b"ruok")
        assert link.recv(10) == b"ruok"
    thread.join()
