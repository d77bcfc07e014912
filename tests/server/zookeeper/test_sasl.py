"""SASL with real servers and kazoo: users of a JAAS file, on one server and on each of three."""

import threading
from contextlib import contextmanager

import pytest
from click.testing import CliRunner
from kazoo.client import KazooClient, KazooState, KeeperState
from kazoo.exceptions import (
    InvalidACLError,
    NoAuthError,
    SessionClosedRequireSaslError,
)
from kazoo.security import make_acl

from tests.server.processes import Members
from zkpy.cli.main import zkpy
from zkpy.testing.realserver import ZKPY, RealServer

pytestmark = pytest.mark.served

PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
BOBS = [make_acl("sasl", "bob", all=True)]


@pytest.fixture
def jaas(tmp_path):
    """The zoo.cfg lines for SASL."""
    path = tmp_path / "jaas.conf"
    path.write_text(f'Server {{ {MODULE} required user_bob="open-sesame" user_root="hush"; }};')
    path.chmod(0o600)
    return f"{PROVIDER}java.security.auth.login.config={path}\nsuperUser=root\n"


def make_client(hosts, user, password):
    sasl = {"mechanism": "DIGEST-MD5", "username": user, "password": password}
    return KazooClient(hosts, timeout=10, sasl_options=sasl if user else None)


@contextmanager
def session(hosts, user="", password=""):
    client = make_client(hosts, user, password)
    try:
        client.start(30)
        yield client
    finally:
        client.stop()
        client.close()


def check_refused(hosts, user, password):
    """kazoo reports a connection when it has a session, and authenticates afterwards."""
    client, lost = make_client(hosts, user, password), threading.Event()
    states = []

    def listen(state):
        if state == KazooState.LOST:
            states.append(client.client_state)
            lost.set()

    client.add_listener(listen)
    client.start_async()
    try:
        assert lost.wait(30)
    finally:
        client.stop()
        client.close()
    assert states[0] == KeeperState.AUTH_FAILED


def test_a_user_authenticates_by_password(tmp_path, jaas):
    with RealServer(tmp_path, more=jaas) as server:
        with session(server.hosts, "bob", "open-sesame") as bob:
            bob.create("/a", b"for bob", acl=BOBS)
            bob.create("/b", acl=[make_acl("auth", "", all=True)])
            assert [(acl.id.scheme, acl.id.id) for acl in bob.get_acls("/b")[0]] == [
                ("sasl", "bob")
            ]
            with session(server.hosts) as nobody, pytest.raises(NoAuthError):
                nobody.get("/a")
            with session(server.hosts, "root", "hush") as root:
                assert root.get("/a")[0] == b"for bob"
            server.restart()
            # The session moves to a new connection, on which kazoo authenticates again.
            assert bob.retry(bob.get, "/a")[0] == b"for bob"
        for user, password in (("bob", "open"), ("ann", "open-sesame")):
            check_refused(server.hosts, user, password)
        assert "zk_auth_failed_count\t2\n" in server.ask("mntr")
        assert server.ask("srst") and "zk_auth_failed_count\t0\n" in server.ask("mntr")
        words = "".join(map(server.ask, ("conf", "cons", "dump", "envi", "mntr", "stat")))
        for shown in (server.log.read_text(), words):
            assert "open-sesame" not in shown and "hush" not in shown
        assert "WARNING" in next(
            line for line in server.log.read_text().splitlines() if "SASL" in line
        )


@pytest.mark.parametrize("is_slow", [False, True])
def test_the_commands_authenticate_by_sasl(tmp_path, jaas, monkeypatch, is_slow):
    """The password has a colon, and the server refuses all others, also before a slow command looks
    for its answer."""
    start = KazooClient.start_async

    def start_slowly(client):
        live = start(client)
        if client._connection.sasl_options["password"] == "open":
            client._connection._connection_routine.join(30)
        return live

    if is_slow:
        monkeypatch.setattr(KazooClient, "start_async", start_slowly)
    users = tmp_path / "jaas.conf"
    users.write_text(users.read_text().replace("open-sesame", "open:sesame"))
    with RealServer(tmp_path, more=jaas + "sessionRequireClientSASLAuth=true\n") as server:

        def run(command, password, *words):
            auth = ("--auth", f"sasl:bob:{password}")
            return CliRunner().invoke(zkpy, [command, "-s", server.hosts, *auth, *words]).output

        assert "sasl: bob" in run("shell", "open:sesame", "whoami")
        assert run("shell", "open", "whoami").startswith("authentication failed")
        assert "reconfigEnabled=true" in run("reconfig", "open:sesame", "--remove", "2")
        assert "authentication failed" in run("reconfig", "open", "--remove", "2")


def test_without_the_sasl_provider_acls_name_no_users(tmp_path, jaas):
    with (
        RealServer(tmp_path, more=jaas.replace(PROVIDER, "")) as server,
        session(server.hosts, "bob", "open-sesame") as bob,
        pytest.raises(InvalidACLError),
    ):
        bob.create("/a", acl=BOBS)


def test_every_member_authenticates_users(tmp_path, jaas):
    """The leader also accepts the writes that followers and observers forward for them."""
    with Members(tmp_path, 2, 1, jaas) as ensemble:
        ensemble.start()
        for server in ensemble.all:
            with session(server.hosts, "bob", "open-sesame") as bob:
                bob.create(f"/{server.number}", acl=BOBS)
                bob.set(f"/{server.number}", b"x")
            with session(server.hosts) as nobody:
                nobody.sync(f"/{server.number}")
                with pytest.raises(NoAuthError):
                    nobody.get(f"/{server.number}")
                with pytest.raises(NoAuthError):
                    nobody.set(f"/{server.number}", b"y")


def test_clients_can_be_required_to_authenticate(tmp_path, jaas):
    more = jaas + "sessionRequireClientSASLAuth=true\n"
    server = RealServer(tmp_path, ZKPY, more=more)
    server.start(wait=False)
    try:
        with session(server.hosts, "bob", "open-sesame") as bob:
            assert bob.get_children("/") == ["zookeeper"]
        with session(server.hosts) as nobody, pytest.raises(SessionClosedRequireSaslError):
            nobody.get_children("/")
    finally:
        server.stop()
