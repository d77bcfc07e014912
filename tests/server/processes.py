"""The harness for real servers and ensembles on loopback.

A `Process` runs a command, a `Member` runs a zoo.cfg, and a `Group` has members and their clients.
Servers have the shipped defaults, except for their ports, the size of log files and the four-letter
words, and for the lines that a test adds.  Every wait is one of `tests.waiting`.
"""

import contextlib
import re
import signal
import socket
import sys

from kazoo.client import KazooClient

from tests.waiting import LIMIT_S, until
from zkpy.embedded.process import reap, spawn
from zkpy.testing.base import RETRIES
from zkpy.testing.realserver import HOST, free_ports

ZKPY = (sys.executable, "-m", "zkpy")
ALL_WORDS = "4lw.commands.whitelist=*"
SUPERUSER = ("digest", "super:test")
CHANGING = """
reconfigEnabled=true
standaloneEnabled=false
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
"""


class Process:
    """One process at a time.  All of them write into the file `log`."""

    def __init__(self, log):
        self.log = log
        self.process = None
        self._log_begins = 0

    def spawn(self, command):
        """A server that starts in this way ends with the tests, even if they are killed."""
        if self.process is not None and self.process.poll() is not None:
            self.until_ended()
        with self.log.open("ab") as log:
            self._log_begins = log.tell()
            self.process = spawn(command, log, group=None)

    @property
    def text(self):
        """The complete lines that the last process has logged."""
        logged = self.log.read_bytes()[self._log_begins :]
        return logged[: logged.rfind(b"\n") + 1].decode(errors="replace")

    @property
    def lines(self):
        return self.text.splitlines(keepends=True)

    def until(self, condition):
        """Wait until the condition holds for the log's lines; fail if the process ends before."""

        def holds():
            has_ended = self.process is None or self.process.poll() is not None
            found = condition(self.lines)
            assert found or not has_ended, f"the process has ended:\n{self.text}"
            return found

        return until(holds, explain=lambda: self.text)

    def find(self, pattern):
        """The pattern's first group, once the log has a match."""
        return self.until(lambda lines: re.search(pattern, "".join(lines)))[1]

    def until_ended(self):
        """Returns the exit status."""
        status = self.process.wait(LIMIT_S)
        reap(self.process)
        self.process = None
        return status

    def end(self, number=signal.SIGKILL):
        """Returns the exit status, or None if there is no process."""
        if self.process is None:
            return None
        self.process.send_signal(number)
        self.process.send_signal(signal.SIGCONT)
        return self.until_ended()


class Member(Process):
    """One server with a zoo.cfg.  Its directory and ports stay when its process ends."""

    admin = "admin.enableServer=false"

    def __init__(self, number, directory, ports):
        super().__init__(directory / f"log-{number}")
        self.number = number
        self.data = directory / f"data-{number}"
        self.config = directory / f"zoo-{number}.cfg"
        self.client_port, self.quorum_port, self.election_port = ports
        self.hosts = f"{HOST}:{self.client_port}"
        self.open_files_max = 0
        """A limit for its processes; 0: that of the tests."""

    def line(self, role="participant"):
        """Its line in zoo.cfg, with the address for clients."""
        ports = f"{self.quorum_port}:{self.election_port}"
        return f"server.{self.number}={HOST}:{ports}:{role};{self.hosts}"

    def write_files(self, text):
        self.data.mkdir(exist_ok=True)
        (self.data / "myid").write_text(f"{self.number}\n")
        own = f"dataDir={self.data}\nclientPort={self.client_port}\nclientPortAddress={HOST}\n"
        self.config.write_text(f"{own}{self.admin}\npreAllocSize=4096\n{text}")

    def add_settings(self, text):
        with self.config.open("a") as config:
            config.write(f"{text}\n")

    def command(self):
        command = [*ZKPY, str(self.config)]
        if not self.open_files_max:
            return command
        return ["sh", "-c", f'ulimit -n {self.open_files_max}; exec "$@"', "sh", *command]

    def start(self):
        self.spawn(self.command())

    def until_serving(self):
        self.until(serves)

    def ask(self, word):
        """Send a four-letter word, and return the answer."""
        with socket.create_connection((HOST, self.client_port), LIMIT_S) as asking:
            asking.sendall(word.encode())
            return b"".join(iter(lambda: asking.recv(65536), b"")).decode()

    def monitor(self):
        return dict(line.split("\t") for line in self.ask("mntr").splitlines())

    def leads(self):
        return self.process is not None and "Mode: leader\n" in self.ask("srvr")


class Group:
    """Members from 1 on, and their clients.  All end with the `with` block, or with `end`."""

    kind = Member

    def __init__(self, directory, count):
        numbered = enumerate(member_ports(count), start=1)
        self.members = [self.kind(number, directory, ports) for number, ports in numbered]
        self.clients = []

    def start(self):
        for each in self.members:
            each.start()
        for each in self.members:
            each.until_serving()

    def add_client(self, hosts, **options):
        client = KazooClient(hosts, connection_retry=RETRIES, **options)
        self.clients.append(client)
        client.start(LIMIT_S)
        return client

    def find_leader(self):
        """Waits while there is an election."""

        def only_leader():
            leaders = [each for each in self.members if each.leads()]
            return len(leaders) == 1 and leaders[0]

        return until(only_leader)

    def end(self):
        for client in self.clients:
            with contextlib.suppress(Exception):
                client.stop()
            client.close()
        for each in self.members:
            each.end()

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        self.end()


class Members(Group):
    """Voters, then observers, whose files all have the same list."""

    def __init__(self, directory, voters, observers=0, more=""):
        super().__init__(directory, voters + observers)
        self.all = self.members
        lines = [
            f"server.{each.number}=localhost:{each.quorum_port}:{each.election_port}"
            + (":observer" if each.number > voters else "")
            for each in self.all
        ]
        for each in self.all:
            each.write_files("\n".join([more, ALL_WORDS, *lines, ""]))
        self.hosts = ",".join(each.hosts for each in self.all)

    def connect(self, hosts, timeout=10.0):
        return self.add_client(hosts, timeout=timeout)


class Servers(Group):
    """Servers that know themselves and the others that they are told of.  One creates the
    ensemble."""

    def __init__(self, directory, count):
        super().__init__(directory, count)
        self.all = {each.number: each for each in self.members}

    def line(self, number, role="participant"):
        return self.all[number].line(role)

    def configure(self, number, *others):
        own = self.line(number, "observer" if others else "participant")
        lines = [CHANGING, ALL_WORDS, own, *map(self.line, others), ""]
        self.all[number].write_files("\n".join(lines))
        return self.all[number]

    def hosts(self, *numbers):
        return ",".join(self.all[number].hosts for number in numbers)

    def connect(self, *numbers):
        return self.add_client(self.hosts(*numbers), timeout=10.0, auth_data=[SUPERUSER])


def serves(lines):
    """Whether the last line about the role says that the member serves."""
    words = ("leading", "following", "observing", "looking")
    roles = [line for line in lines if any(f" {word}" in line for word in words)]
    return bool(roles) and roles[-1].rstrip().endswith(": serving")


def is_told(text, lines):
    return any(text in line for line in lines)


def member_ports(count):
    """(client, quorum, election) of each."""
    ports = free_ports(3 * count)
    return [(ports[at], ports[at + 1], ports[at + 2]) for at in range(0, 3 * count, 3)]
