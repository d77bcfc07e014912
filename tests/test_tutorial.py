"""Follows docs/tutorial.md as a reader does: saves its programs, and types each of its commands."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys

import pytest

from tests import debian
from tests.pages import example, examples
from tests.waiting import LIMIT_S, PATIENT_ETCDCTL, until
from zkpy.testing.realserver import HOST, free_ports

PAGE = "docs/tutorial.md"


class Terminal:
    """One block of commands that runs, and what it has printed."""

    def __init__(self, command, directory, log):
        self.log = log
        path = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
        with log.open("w") as output:
            self.process = subprocess.Popen(
                ["bash", "-ec", command],
                cwd=directory,
                env=os.environ | PATIENT_ETCDCTL | {"PATH": path, "PYTHONUNBUFFERED": "1"},
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    @property
    def text(self):
        return self.log.read_text()

    def shows(self, pattern, times=1):
        """Wait until the pattern has been printed that often, and return the last match."""
        find = re.compile(pattern).findall
        until(lambda: self.process.poll() is not None or len(find(self.text)) >= times)
        found = find(self.text)
        assert len(found) >= times, self.text
        return found[-1]

    def ends(self, typed=b""):
        self.process.communicate(typed, LIMIT_S)
        return self.process.returncode

    def succeeds(self, typed=b""):
        assert self.ends(typed) == 0, self.text
        return self.text

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        return self.ends()


class Reader:
    """Types the commands of the page, with free ports in place of the servers' own."""

    def __init__(self, directory):
        self.directory = directory
        self.ports = {
            str(first + number): str(port)
            for first in (2181, 2379, 8500)
            for number, port in enumerate(free_ports(4))
        }
        self.typed, self.terminals = set(), []
        for each in examples(PAGE):
            if each.language == "python":
                name = each.text.partition("\n")[0].removeprefix("# ")
                (directory / name).write_text(self.move(each.text))

    def move(self, text):
        text = re.sub(r"(?m)^zkpy (serve$|ensemble)", r"\g<0> --port 2181", text)
        # A server of another test could take 8080 before a member opens it.
        text = re.sub(r"(?m)^zkpy ensemble", r"\g<0> -D admin.serverPort=0", text)
        text = re.sub(r"zkpy shell (?!-s)", r"\g<0>-s 127.0.0.1:2181 ", text)
        return re.sub(r"\b\d{4}\b", lambda port: self.ports.get(port[0], port[0]), text)

    def type(self, part, changes=None):
        blocks = (each.text for each in examples(PAGE) if each.language == "sh")
        (text,) = (each for each in blocks if part in each)
        self.typed.add(text)
        text = self.move(text)
        for here, there in (changes or {}).items():
            text = text.replace(here, there)
        log = self.directory / f"terminal-{len(self.terminals)}.log"
        self.terminals.append(Terminal(text, self.directory, log))
        return self.terminals[-1]

    def ask_roles(self):
        status = self.type("zkpy status")
        status.ends()
        return [line.split()[1] for line in status.text.splitlines() if line.startswith(HOST)]


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    for terminal in reversed(reader.terminals):
        terminal.process.terminate()
        terminal.process.wait(LIMIT_S)
        terminal.process.stdin.close()


def start_servers(reader):
    server = reader.type("zkpy serve\n")
    server.shows("serving on")
    assert reader.type("/greeting").succeeds() == "Created /greeting\nhello\n"
    assert server.interrupt() == 0

    ensemble = reader.type("zkpy ensemble")
    ensemble.shows("Ctrl-C stops all")
    plain = example("docs/guides/operations/ensemble.md", "zkpy ensemble").strip()
    assert any(each.startswith(plain) for each in reader.typed)
    until(lambda: sorted(reader.ask_roles()) == ["follower", "follower", "leader", "observer"])
    assert reader.type("create /report").succeeds() == "Created /report\nempty\n"
    return ensemble


def kill_the_leader_under_a_lock(reader, ensemble):
    ann = reader.type("worker.py ann")
    token = int(ann.shows(r"has the token (\d+)"))
    bob = reader.type("worker.py bob")
    bob.shows("waits for the lock")

    number = reader.ask_roles().index("leader") + 1
    process = ensemble.shows(rf"server {number} .* process (\d+)")
    reader.type("kill -9", {"22832": process}).succeeds()
    ensemble.shows(rf"{number} \| ended with code -9")
    until(lambda: {"leader", "follower", "observer"} <= set(reader.ask_roles()))
    until(lambda: ann.shows(r"the lock is (\w+)") == "HELD")
    assert "has the token" not in bob.text

    ann.succeeds(b"\n")
    assert int(bob.shows(r"has the token (\d+)")) > token
    bob.succeeds(b"\n")
    assert reader.type("2184 get /report").succeeds() == example(PAGE, "written by bob")

    reader.type("zkpy serve zkpy-ensemble", {"server-3": f"server-{number}"})
    until(lambda: reader.ask_roles()[number - 1] == "follower")


def publish_a_configuration(reader):
    shop = reader.type("shop.py")
    shop.shows("Press Enter")
    reader.type("publish.py").succeeds()
    shop.shows("revision 2")
    assert shop.succeeds(b"\n").endswith(example(PAGE, "revision 1 is"))


def register_brokers_and_consumers(reader):
    brokers = reader.type("brokers.py")
    brokers.shows("Two brokers are registered")
    until(lambda: reader.type("/brokers/ids").ends() == 0)
    assert re.fullmatch(r'1\n2\n\{.*"leader":\s*[12].*\}\n', reader.terminals[-1].text)

    first = reader.type("consumer.py")
    first.shows(re.escape("got the partitions [0, 1, 2, 3]"))
    second = reader.type("consumer.py")
    moved = first.shows(r"gave back the partitions (\[\d, \d\])")
    assert second.shows(r"got the partitions (.*)") == moved
    second.succeeds(b"\n")
    assert first.shows(r"got the partitions (.*)", times=2) == moved
    first.succeeds(b"\n")
    brokers.succeeds(b"\n")


def use_consul_and_etcd(reader):
    printed = reader.type("service/register").succeeds()
    (instance,) = json.loads(printed)
    assert (instance["ServiceName"], instance["ServicePort"]) == ("orders", 8000)
    if not debian.install("etcd-client", lambda: shutil.which("etcdctl")):
        pytest.skip("the last step needs etcdctl: apt-get install etcd-client")
    assert reader.type("etcdctl").succeeds() == "OK\n/colour\nblue\n"


@pytest.mark.ensemble
def test_a_reader_gets_through_the_tutorial(reader):
    ensemble = start_servers(reader)
    kill_the_leader_under_a_lock(reader, ensemble)
    publish_a_configuration(reader)
    register_brokers_and_consumers(reader)
    use_consul_and_etcd(reader)
    assert ensemble.interrupt() == 0
    assert reader.typed == {each.text for each in examples(PAGE) if each.language == "sh"}
