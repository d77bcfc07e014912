"""Members as a server builds them from zoo.cfg, in the test's own event loop and without a core."""

import asyncio
import socket
from contextlib import ExitStack, asynccontextmanager
from tempfile import TemporaryDirectory

from tests.server.authority import Authority, lines_of
from tests.server.fakes import until
from tests.server.members.test_peers import Recorder, note_bugs
from zkpy.base.effects import Ready
from zkpy.base.membership import parse_configuration
from zkpy.config import parse, read_properties
from zkpy.config.logins import with_logins
from zkpy.config.tls import MEMBERS
from zkpy.replica.membership import founding_set
from zkpy.server.boot import read_certificates, read_election_keys, read_member_logins
from zkpy.server.members.connections import OtherMembers
from zkpy.server.members.ports import Ports
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.peer import NO_CLUSTER, PROTOCOL_VERSION, Hello, Notification, Role

HOST = "127.0.0.1"
KEY = b"k" * 32
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
JAAS = f"""
    QuorumServer {{{{ {MODULE} user_zk="secret"; }}}};
    QuorumLearner {{{{ {MODULE} username="zk" password="{{}}"; }}}};
"""


def vote(sid, role=Role.LOOKING, cluster_id=NO_CLUSTER):
    return Notification(role, 0, cluster_id, sid, 7, 1, 0, 1, sid, 0, 0)


def logged(lines, version=5):
    """A voter set in the log that has the addresses in these lines."""
    return founding_set(parse_configuration(lines), 0).at(version)


def write_settings(directory):
    """Return a short name -> the lines of zoo.cfg that it stands for."""
    authority, jaas = Authority(directory), "java.security.auth.login.config"
    for name, text in (("key", KEY.decode()), *((p, JAAS.format(p)) for p in ("secret", "wrong"))):
        (directory / name).touch(0o600)
        (directory / name).write_text(text)
    own, other = (lines_of(authority, authority.issue(hosts=(h,)), MEMBERS) for h in (HOST, "zk9"))
    foreign = Authority(directory, "foreign").issue(hosts=(HOST,))
    takes = ["quorum.auth.enableSasl=true", f"{jaas}={directory}/secret"]
    logs_in = [*takes, "quorum.auth.learnerRequireSasl=true"]
    return {
        "certificate": own,
        "other-certificate": other,
        "foreign-certificate": lines_of(authority, foreign, MEMBERS),
        "any-host": [f"{MEMBERS}.hostnameVerification=false"],
        "tls": [*own, "sslQuorum=true"],
        "unified": [*own, "portUnification=true"],
        "key": [f"electionKeyFile={directory}/key"],
        "takes-logins": takes,
        "logs-in": logs_in,
        "needs-login": [*logs_in, "quorum.auth.serverRequireSasl=true"],
        "wrong-password": [f"{jaas}={directory}/wrong"],
        "reconfig": ["reconfigEnabled=true"],
        "etcd": ["reconfigEnabled=true", "etcdManagesMembers=true", "etcdPort=99"],
    }


class Server(Recorder):
    """It stands for the driver and the core of its `members`."""

    def __init__(self, config, ports, token):
        super().__init__()
        self.config, self.ports = config, ports
        self.dial, self.cluster_id, self.votes = None, NO_CLUSTER, []
        self.voter_sets = (founding_set(config.membership, 0),) * 2
        self.certificates = read_certificates(config.members_tls)
        self.mechanism = read_member_logins(config)
        keys = read_election_keys(config)
        self.members = OtherMembers(
            config, ports, self, self.certificates, keys, self.mechanism, token
        )

    def hello(self):
        return Hello(PROTOCOL_VERSION, self.cluster_id, self.config.server_id, 7)

    def receive_vote(self, sid, notification):
        self.votes.append(notification)

    def follow(self, leader):
        self.dial = leader
        self.members.carry_out(Ready(regroups=True))

    def commit(self, voters):
        self.voter_sets = voters, voters
        self.members.carry_out(Ready(regroups=True))

    def send_vote(self, sid):
        self.members.carry_out(Ready(votes=[(sid, vote(self.config.server_id))]))


class Scene:
    """The ports of servers 1 to 4 are bound from the beginning, and zoo.cfg names 1 to 3."""

    def __init__(self, stack, settings, first=(0, 0)):
        """`first` are the ports of server 1."""
        self._stack, self._settings, self.servers = stack, settings, []
        kinds = socket.SOCK_STREAM, socket.SOCK_DGRAM
        numbers = dict.fromkeys((1, 2, 3, 4), (0, 0)) | {1: first}
        self.ports = {n: Ports(*map(self._bind, numbers[n], kinds)) for n in numbers}

    def _bind(self, port, kind):
        return tuple(map(self._stack.enter_context, bind_everywhere(HOST, port, kind)))

    def numbers(self, n):
        return [each.getsockname()[1] for each in self.ports[n].quorum + self.ports[n].election]

    def lines(self, *numbers):
        return "\n".join(self.line(n, *self.numbers(n)) for n in numbers)

    def line(self, n, quorum, election):
        return f"server.{n}={HOST}:{quorum}:{election}:participant;{HOST}:{n}"

    def configure(self, n, settings="", knows=(1, 2, 3)):
        """`settings` has short names, or lines of zoo.cfg."""
        lines = [line for each in settings.split() for line in self._settings.get(each, [each])]
        data_dir = self._stack.enter_context(TemporaryDirectory())
        text = "\n".join([f"dataDir={data_dir}", self.lines(*knows), *lines])
        config = parse(read_properties(text, "zoo.cfg"), "zoo.cfg", n)
        return with_logins(config) if config.members_access.enabled else config

    def build(self, n, settings="", knows=(1, 2, 3), token="", ports=None):
        self.servers.append(
            Server(self.configure(n, settings, knows), ports or self.ports[n], token)
        )
        return self.servers[-1]

    async def start(self, *arguments, **more):
        server = self.build(*arguments, **more)
        await server.members.start(server)
        return server

    async def tell(self, sender, receiver, data, caplog):
        """Send a datagram, and return once it is judged: the receiver complains of the next one."""
        marker = bytes(1 + len(caplog.messages))
        for each in (data, marker):
            self.ports[sender].election[0].sendto(each, (HOST, self.numbers(receiver)[1]))
        await until(lambda: f"datagram of {len(marker)} bytes" in caplog.text)

    async def connect(self, n, said=b""):
        reader, writer = await asyncio.open_connection(HOST, self.numbers(n)[0])
        self._stack.callback(writer.close)
        writer.write(said)
        return reader, writer


@asynccontextmanager
async def wired(settings, first=(0, 0)):
    with ExitStack() as stack:
        it, bugs = Scene(stack, settings, first), note_bugs()
        try:
            yield it
            assert bugs == []
        finally:
            for server in it.servers:
                server.members.stop()
                server.members.membership._writer.shutdown()  # It writes into the data directory.
            await asyncio.sleep(0)
        assert not any(server.halted for server in it.servers)
