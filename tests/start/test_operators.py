"""An operator treats real servers as etcd's runbooks say, in any order; `--seed N` draws others.

The steps are a start with a write and a stop or a kill, `mv`, `cp -r` and `rm -r` of `member`, a
restore, and a change of the token.  Two rules hold:

1. zkpy never destroys the last copy of a write: each `member` that was kept has all its writes.
2. zkpy never serves an empty store beside data: a server has the keys that the operator has put in
   place, or serves nothing.
"""

import base64
import json
import logging
import multiprocessing
import os
import random
import shutil
import signal
from contextlib import contextmanager

import pytest
from click.testing import CliRunner

from tests.cli.test_etcdutl import imitate_etcdutl
from tests.etcd.stores import Shape, Store
from tests.server.etcd.members import ask
from tests.waiting import until
from zkpy.base.errors import NotYetError
from zkpy.cli.main import zkpy
from zkpy.testing.realserver import free_ports

log = logging.getLogger(__name__)
pytestmark = pytest.mark.ensemble

BACKUP_KEYS = 3
# A fork has its modules already, and so starts several times as fast as a new interpreter.
FORKS = multiprocessing.get_context("forkserver")
FORKS.set_forkserver_preload([__name__, "zkpy.server.app", "zkpy.server.etcd.port"])


def serve(flags, log_path):
    NotYetError.patience_s = 0
    os.dup2(os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), 2)
    zkpy(["etcd", *flags])


class Machine:
    def __init__(self, directory, wal_dir, port, peer_port):
        self.directory, self.name, self.port = directory, directory.name, port
        self.peer_url = f"http://127.0.0.1:{peer_port}"
        self.member, self.log = directory / "data/member", directory / "log"
        self.flags = [f"--name={self.name}", f"--data-dir={self.member.parent}"]
        self.parts = [self.member]
        """The directories that the operator moves, copies and deletes."""
        if wal_dir:
            self.flags.append(f"--wal-dir={directory / wal_dir}")
        if wal_dir == "wal":
            self.parts.append(directory / wal_dir)
        self.process = None
        self.member.parent.mkdir(parents=True)

    def start(self, flags):
        """Returns when the server listens, or has refused to start."""
        urls = [
            f"--listen-client-urls=http://127.0.0.1:{self.port}",
            f"--listen-peer-urls={self.peer_url}",
        ]
        flags = [*self.flags, *urls, *flags, "-DpreAllocSize=64"]
        self.process = FORKS.Process(target=serve, args=(flags, self.log))
        self.process.start()
        until(lambda: not self.process.is_alive() or ask(self.port, "/version")[0])

    def stop(self, how):
        if self.process is not None and self.process.is_alive():
            os.kill(self.process.pid, how)
            until(lambda: not self.process.is_alive())

    def call(self, route, **body):
        def answer():
            assert self.process.is_alive(), self.log.read_text()
            status, text = ask(self.port, f"/v3/kv/{route}", body)
            return json.loads(text) if status == 200 else None

        return until(answer)


class Operator:
    def __init__(self, directory, rng, size, wal_dir):
        self.rng, self.directory = rng, directory
        ports = iter(free_ports(2 * size))
        self.machines = [
            Machine(directory / f"m{number}", wal_dir, next(ports), next(ports))
            for number in range(size)
        ]
        self.urls = {machine.name: machine.peer_url for machine in self.machines}
        self.token = ""
        self.token_to_join = None
        """The token of a restore that has left the other machines empty."""
        self.keys = None
        """The keys in the directories `member`, with None for each key of the backup."""
        self.kept = {}
        """The name of a copy -> its `keys` and `token_to_join`."""

    def cluster_flags(self, token):
        members = ",".join(f"{name}={url}" for name, url in self.urls.items())
        flags = [f"--initial-cluster={members}"]
        if token:
            flags.append(f"--initial-cluster-token={token}")
        return flags

    def new_name(self):
        return f"name-{self.rng.getrandbits(48):x}"

    @contextmanager
    def running(self):
        try:
            for machine in self.machines:
                machine.start(self.cluster_flags(self.token))
            yield
            for machine in self.machines:
                machine.stop(self.rng.choice([signal.SIGTERM, signal.SIGKILL]))
        finally:
            for machine in self.machines:
                machine.stop(signal.SIGKILL)

    def check_keys(self, machine):
        rows = machine.call("range", key="AA==", range_end="AA==").get("kvs", [])
        expected = self.keys or []
        assert rows or not expected, f"{machine.name} serves an empty store beside data"
        assert len(rows) == len(expected)
        assert {row["key"] for row in rows} >= set(filter(None, expected))

    def check_copies(self):
        files = filter(os.path.isfile, self.directory.rglob("*"))
        stored = b"".join(path.read_bytes() for path in files)
        for keys, _ in self.kept.values():
            for key in filter(None, keys):
                assert base64.b64decode(key) in stored, "the last copy of a write is destroyed"

    # --- steps

    def write(self):
        with self.running():
            for machine in reversed(self.machines):
                if self.token_to_join and not machine.process.is_alive():
                    assert (
                        f"--initial-cluster-token={self.token_to_join}" in machine.log.read_text()
                    )
                    machine.start(self.cluster_flags(self.token_to_join))
            for machine in reversed(self.machines):
                self.check_keys(machine)
            key = base64.b64encode(self.new_name().encode()).decode()
            self.rng.choice(self.machines).call("put", key=key)
            self.keys, self.token_to_join = [*(self.keys or []), key], None

    def keep(self, transfer):
        name = self.new_name()
        for machine in self.machines:
            for part in filter(os.path.exists, machine.parts):
                transfer(part, machine.directory / f"{part.name}.{name}")
        if self.keys is not None:
            self.kept[name] = (self.keys, self.token_to_join)

    def copy(self):
        self.keep(shutil.copytree)

    def move_away(self):
        self.keep(os.rename)
        self.keys = self.token_to_join = None

    def delete(self):
        for machine in self.machines:
            for part in filter(os.path.exists, machine.parts):
                shutil.rmtree(part)
        self.keys = self.token_to_join = None

    def make_room(self):
        self.rng.choice([self.move_away, self.delete])()

    def move_back(self):
        if not self.kept:
            return
        name = self.rng.choice(list(self.kept))
        self.make_room()
        for machine in self.machines:
            for part in machine.parts:
                copy = machine.directory / f"{part.name}.{name}"
                if copy.exists():
                    copy.rename(part)
        self.keys, self.token_to_join = self.kept.pop(name)

    def restore(self):
        """On the first machine, with a new token."""
        self.make_room()
        self.keys, self.token_to_join = [None] * BACKUP_KEYS, self.new_name()
        first = self.machines[0]
        flags = [*first.flags, *self.cluster_flags(self.token_to_join)]
        done = CliRunner().invoke(zkpy, ["restore", str(self.save_backup(first)), *flags])
        assert done.exit_code == 0, done.output

    def restore_with_etcdutl(self):
        self.make_room()
        self.keys = [None] * BACKUP_KEYS
        for machine in self.machines:
            assert not os.listdir(machine.member.parent), "etcdutl needs an empty directory"
            self.save_backup(machine)
            own_last = sorted(self.urls.items(), key=lambda item: item[0] == machine.name)
            imitate_etcdutl(machine.member.parent, urls=dict(own_last))

    def save_backup(self, machine):
        path = machine.directory / "saved"
        path.write_bytes(Store(Shape(BACKUP_KEYS, revisions=9)).pack())
        return path

    def change_token(self):
        self.token = self.rng.choice(["", self.new_name()])

    def work(self):
        """Take each step once, often with a start after it.  Then serve each copy that is left."""
        steps = [self.copy, self.move_away, self.delete, self.move_back, self.change_token]
        steps += [self.restore, self.restore_with_etcdutl]
        self.rng.shuffle(steps)
        self.write()
        for step in steps:
            log.warning("step: %s", step.__name__)
            step()
            if self.rng.random() < 0.7:
                log.warning("step: write")
                self.write()
            self.check_copies()
        while self.kept:
            self.delete()
            self.move_back()
            self.write()


LAYOUTS = [(1, ""), (1, "wal"), (1, "data/member/wal"), (3, "")]


@pytest.mark.parametrize(("size", "wal_dir"), LAYOUTS)
def test_no_sequence_of_steps_destroys_or_hides_data(tmp_path, seed, size, wal_dir):
    Operator(tmp_path, random.Random(f"{seed} {size} {wal_dir}"), size, wal_dir).work()
