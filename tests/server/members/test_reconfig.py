"""Changes of membership with real processes: one server grows to three, and one is replaced.

Clients write all the while, and only see connections that end.
"""

import re
import signal
import threading
import time
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner
from kazoo.exceptions import ConnectionLoss, NewConfigNoQuorumError

from tests.server.processes import LIMIT_S, Servers, is_told
from zkpy.cli.main import zkpy

pytestmark = pytest.mark.served

NOT_NAMED = "not in the configuration"


@pytest.fixture
def servers(tmp_path):
    servers = Servers(tmp_path, 4)
    try:
        yield servers
    finally:
        servers.end()


class Traffic:
    """Appends numbers under /log, one after the other, until it is stopped."""

    def __init__(self, client):
        self._client = client
        self.acknowledged = []
        self.failures = []
        self._news = threading.Condition()
        self._stop = False
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self):
        number = 0
        while not self._stop:
            number += 1
            try:
                self._client.create(f"/log/{number}")
            except ConnectionLoss:
                continue  # the write may have happened or not
            except Exception as failure:
                self.failures.append(failure)
                return
            with self._news:
                self.acknowledged.append(number)
                self._news.notify_all()

    def goes_on(self):
        """Wait until writes that begin after this call have succeeded."""
        with self._news:
            count = len(self.acknowledged)
            assert self._news.wait_for(lambda: len(self.acknowledged) > count + 2, LIMIT_S), (
                self.failures
            )

    def end(self):
        self._stop = True
        self._thread.join(LIMIT_S)
        assert not self._thread.is_alive() and not self.failures
        return self.acknowledged


def join_when_ready(client, joining, leaving=None):
    """Repeat the reconfig until the new members are synchronised: it is refused before."""
    deadline = time.monotonic() + LIMIT_S
    while time.monotonic() < deadline:
        try:
            data = client.reconfig(joining, leaving, None)[0]
            return data.decode()
        except NewConfigNoQuorumError:
            client.sync("/")
    raise AssertionError("never synchronised")


def test_one_server_grows_to_three_and_one_of_them_is_replaced(servers):
    first = servers.configure(1)
    first.start()
    first.until_serving()
    admin = servers.connect(1)
    admin.create("/log")
    assert admin.get("/zookeeper/config")[0].decode().startswith(servers.line(1) + "\nversion=")
    traffic = Traffic(servers.connect(1, 2, 3))
    try:
        grow(servers, admin, traffic)
        replace(servers, admin, traffic)
    finally:
        acknowledged = traffic.end()
    reader = servers.connect(4)
    reader.sync("/log")
    assert {*map(str, acknowledged)} <= {*reader.get_children("/log")}


def grow(servers, admin, traffic):
    for number in (2, 3):
        each = servers.configure(number, 1)
        each.start()
        each.until(partial(is_told, NOT_NAMED))
        assert "\nMode: observer\n" in each.ask("srvr")
    told = threading.Event()
    admin.get("/zookeeper/config", watch=lambda event: told.set())
    shown = join_when_ready(admin, f"{servers.line(2)},{servers.line(3)}")
    assert told.wait(LIMIT_S)
    assert shown.split("\n")[:3] == [servers.line(number) for number in (1, 2, 3)]
    for number in (2, 3):
        servers.all[number].until_serving()
        assert servers.all[number].ask("conf").endswith(f"\nmembership: \n{shown}")
    version = re.search(r"version=([0-9a-f]+)$", shown)
    for number in (1, 2, 3):  # in a file for each, beside the operator's
        config = servers.all[number].config
        said = f"wrote the membership of version {version[1]} to {config}.dynamic.{version[1]}"
        servers.all[number].until(partial(is_told, said))
        assert Path(f"{config}.dynamic.{version[1]}").read_text() == shown + "\n"
        assert f"server.{number}=" in config.read_text()
        named = f"voters 1 and observers {number}" if number > 1 else "voters 1"
        servers.all[number].until(
            partial(is_told, f"{config} names {named}, but the ensemble has voters 1 2 3; only")
        )
    traffic.goes_on()


def replace(servers, admin, traffic):
    """Server 1, which the others' files name, is lost, and server 4 replaces it."""
    admin.set_hosts(servers.hosts(2, 3))
    servers.all[1].end(signal.SIGKILL)
    traffic.goes_on()
    fourth = servers.configure(4, 2, 3)
    fourth.start()
    fourth.until(partial(is_told, NOT_NAMED))
    shown = admin.retry(join_when_ready, admin, servers.line(4), "1")
    assert shown.split("\n")[:3] == [servers.line(number) for number in (2, 3, 4)]
    fourth.until_serving()
    # From now on any of the three may fail: the others find each other by the log's addresses.
    servers.all[2].end(signal.SIGKILL)
    traffic.goes_on()
    servers.all[2].start()
    servers.all[2].until_serving()
    # The replaced server comes back, and serves as an observer.  The others send it the present
    # members, since it may not know the leader.
    servers.configure(1, 2, 3, 4).start()
    servers.all[1].until(partial(is_told, NOT_NAMED))
    assert "\nMode: observer\n" in servers.all[1].ask("srvr")


def test_a_server_without_a_server_line_grows_to_three(servers):
    """The steps of docs/guides/operations/members.md, for data that began with clientPort alone."""
    first = servers.all[1]
    first.write_files("")
    (first.data / "myid").unlink()
    first.start()
    first.until(partial(is_told, " serving on "))
    servers.connect(1).create("/before", b"v")
    assert first.end(signal.SIGTERM) == 0

    servers.configure(1).start()
    first.until(partial(is_told, "configuration changed"))
    for number in (2, 3):
        each = servers.configure(number, 1)
        each.start()
        each.until(partial(is_told, NOT_NAMED))
    add_when_ready(servers, 2, 3)
    for number in (2, 3):
        servers.all[number].until_serving()
    first.end(signal.SIGKILL)
    assert servers.connect(2, 3).get("/before")[0] == b"v"


def add_when_ready(servers, *numbers):
    """Run `zkpy reconfig`, and repeat it until the new members are synchronised."""
    lines = [word for number in numbers for word in ("--add", servers.line(number))]
    command = ["reconfig", "-s", servers.hosts(1), "--auth", "digest:super:test", *lines]
    deadline = time.monotonic() + LIMIT_S
    done = CliRunner().invoke(zkpy, command)
    while "no quorum of the new voters" in done.output and time.monotonic() < deadline:
        done = CliRunner().invoke(zkpy, command)
    assert done.exit_code == 0, done.output
