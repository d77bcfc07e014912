"""Patroni keeps a PostgreSQL available, with etcd's API as its store."""

import json
import os
import pwd
import signal
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
import yaml

from tests.debian import install
from tests.pages import example
from tests.programs.processes import LIMIT_S, find, read
from tests.waiting import until
from zkpy.testing import Server
from zkpy.testing.realserver import HOST, free_ports

pytestmark = [pytest.mark.slow, pytest.mark.served]
TTL_S = 10
"""The leader's lock ends so long after its death."""


def find_file(package, pattern):
    """The newest file of Debian's package below /usr/lib; skip the test without it."""
    found = install(package, lambda: max(Path("/usr/lib").glob(pattern), default=None))
    if found is None:
        pytest.skip(f"{package} is not installed: apt-get install {package}")
    return found


@pytest.fixture
def programs():
    """The folder with PostgreSQL's programs."""
    find("patroni", "patroni")
    find_file("python3-etcd", "python3/dist-packages/etcd/__init__.py")
    return find_file("postgresql", "postgresql/*/bin/postgres").parent


@pytest.fixture
def home(programs):
    """A folder, and the user who owns it and runs the programs: PostgreSQL refuses root."""
    user = pwd.getpwnam("postgres") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
    with tempfile.TemporaryDirectory(prefix="zkpy-patroni-") as made:
        os.chown(made, user.pw_uid, user.pw_gid)
        yield Path(made), user


class Member:
    """A PostgreSQL, and the Patroni that runs it."""

    def __init__(self, name, etcd, programs, home):
        self.directory, self.user = home
        self.name, self.programs = name, programs
        self.data = self.directory / name
        self.port, self.api = free_ports(2)
        hosts = {"zk1:2379,zk2:2379,zk3:2379": etcd}
        settings = {
            "scope": "orders",
            "name": name,
            **yaml.safe_load(example("docs/guides/programs/integrations.md", "etcd3:", hosts)),
            "restapi": {
                "listen": f"{HOST}:{self.api}",
                "connect_address": f"{HOST}:{self.api}",
            },
            "bootstrap": {
                "dcs": {"ttl": TTL_S, "loop_wait": 1, "retry_timeout": 3},
                "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, "no-sync"],
            },
            "postgresql": {
                "listen": f"{HOST}:{self.port}",
                "connect_address": f"{HOST}:{self.port}",
                "data_dir": str(self.data),
                "bin_dir": str(programs),
                "pgpass": str(self.directory / f"{name}.pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator"},
                },
                "basebackup": [{"checkpoint": "fast"}, "no-sync"],
                "parameters": {"fsync": "off", "unix_socket_directories": str(self.directory)},
                "pg_hba": [f"host {each} all {HOST}/32 trust" for each in ("all", "replication")],
            },
        }
        self.config = self.directory / f"{name}.yml"
        self.config.write_text(json.dumps(settings))

    @contextmanager
    def running(self):
        process = subprocess.Popen(
            [find("patroni"), self.config],
            cwd=self.directory,
            env={"PATH": "/usr/bin:/bin", "HOME": str(self.directory), "LC_ALL": "C.UTF-8"},
            **self.as_user(),
        )
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(LIMIT_S)
            finally:
                self.kill(process)

    def as_user(self):
        if os.geteuid() != 0:
            return {}
        return {"user": self.user.pw_uid, "group": self.user.pw_gid, "extra_groups": []}

    def kill(self, patroni):
        """End both at once."""
        patroni.kill()
        patroni.wait()
        running = self.data / "postmaster.pid"
        with suppress(FileNotFoundError, ProcessLookupError):
            number = int(running.read_text().split()[0])
            running.unlink()
            os.kill(number, signal.SIGKILL)

    def plays(self, role):
        """Whether Patroni says so; load balancers ask it the same."""
        return read(self.api, f"/{role}") is not None

    def ask(self, statement):
        """What PostgreSQL answers; None if it refuses, or does not run."""
        command = [self.programs / "psql", "-XAtq", "-h", HOST, "-p", str(self.port)]
        command += ["-U", "postgres", "-c", statement]
        done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S)
        return done.stdout.strip() if done.returncode == 0 else None


def test_the_replica_takes_over_when_the_leader_is_killed(programs, home):
    with Server() as server, ExitStack() as stack:
        members = [Member(name, server.etcd, programs, home) for name in ("one", "two")]
        started = {each: stack.enter_context(each.running()) for each in members}
        leader = until(lambda: next((each for each in members if each.plays("primary")), None))
        (replica,) = {*members} - {leader}
        until(lambda: leader.ask("CREATE TABLE orders AS SELECT 1 AS number") is not None)
        until(lambda: replica.plays("replica"))
        until(lambda: replica.ask("SELECT number FROM orders") == "1")
        assert replica.ask("INSERT INTO orders VALUES (2)") is None
        leader.kill(started[leader])
        until(lambda: replica.plays("primary"))
        until(lambda: replica.ask("INSERT INTO orders VALUES (2)") is not None)
        assert replica.ask("SELECT number FROM orders ORDER BY number") == "1\n2"
