"""The switch from Apache ZooKeeper to zkpy, and back, under clients that hold locks.

    python tests/moving/run.py [--znodes N] [--timeouts 4,10,30] [--curator] [--jars DIR]

A session that ends, or an acknowledged write that is lost, fails the test.  ZooKeeper is found as
by `tests/differential/run.py`.  `--curator` adds clients of Apache Curator: it needs java and mvn.
"""

import argparse
import contextlib
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import attrs

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.differential import servers
from tests.differential.run import write_junit
from tests.maven import classpath
from tests.moving.holders import BACK_S, Curators, Holder
from tests.pages import commands
from tests.recipes.beside.programs import LOGGING
from tests.waiting import until
from zkpy.offline.zookeeper_files.records import StoredStat
from zkpy.offline.zookeeper_files.snapshot import write_snapshot
from zkpy.offline.zookeeper_files.tree import Node, Tree
from zkpy.testing.realserver import RealServer, free_ports
from zkpy.wire.records import OPEN_ACL

CURATOR = ("org.apache.curator:curator-recipes:5.9.0", LOGGING)
PYTHON = (sys.executable, "-m")
PASSWORDS = "zookeeperPasswords=true\n"
BELOW = 1000
"""Znodes below one parent."""


def main():
    options = parse()
    classes = servers.classpath(options.jars)
    if classes is None or shutil.which("java") is None:
        print("SKIPPED: this test needs `apt-get install maven`, or --jars")
        write_junit(options.out, "skipped", "no Apache ZooKeeper", "moving", "there_and_back")
        return 0
    with tempfile.TemporaryDirectory(prefix="zkpy-moving-") as scratch:
        failure = "; ".join(Journey(Path(scratch), classes, options).go())
    write_junit(options.out, "failure" if failure else "", failure, "moving", "there_and_back")
    print(failure or "no session and no acknowledged write was lost")
    return 1 if failure else 0


def parse():
    parser = argparse.ArgumentParser(description="from ZooKeeper to zkpy, and back")
    parser.add_argument("--znodes", type=int, default=2_000, help="znodes of 100 bytes")
    parser.add_argument("--timeouts", default="4,10,30", help="session timeouts in seconds")
    parser.add_argument("--curator", action="store_true", help="clients of Apache Curator, too")
    parser.add_argument("--jars", type=Path, help="directory with the jars of ZooKeeper")
    parser.add_argument("--out", type=Path, help="directory for junit.xml")
    return parser.parse_args()


@attrs.define
class Journey:
    scratch: Path
    classes: str
    options: argparse.Namespace
    port: int = attrs.field(factory=lambda: free_ports(1)[0])
    holders: list[Holder] = attrs.Factory(list)
    curators: Curators | None = None

    def go(self):
        """From ZooKeeper to zkpy, and back; return the complaints."""
        timeouts = [float(each) for each in self.options.timeouts.split(",")]
        old, new, again = (self.place(name) for name in ("old", "new", "again"))
        fill(old / "data-0", self.options.znodes)
        with contextlib.ExitStack() as stack:
            zookeeper = self.start(stack, old, self.java())
            self.hold(stack, zookeeper, timeouts)
            # The server adds its zoo.cfg to the command.
            places = {"/etc/zkpy/zoo.cfg": "", "/var/lib/zookeeper": str(old / "data-0")}
            (migrate,) = commands("docs/guides/moving/zookeeper.md", "lib/zookeeper\n", places)
            zkpy = self.server(new, (*PYTHON, *migrate), PASSWORDS)
            stack.callback(zkpy.stop)
            zkpy.start(wait=False)
            wait_for_line(zkpy, "stop ZooKeeper")
            complaints = self.switch("to zkpy", zookeeper, zkpy)
            late = Holder(zkpy.hosts, timeouts[0], "kazoo-later")
            stack.callback(late.stop)
            self.holders.append(late)
            back = self.server(again, self.java())
            stack.callback(back.stop)
            places = {
                "/etc/zkpy/zoo.cfg": str(new / "zoo-0.cfg"),
                "/var/lib/zookeeper-new": str(again / "data-0"),
            }
            (export,) = commands("docs/guides/moving/zookeeper.md", "--keep-sessions", places)
            return complaints + self.switch("back to ZooKeeper", zkpy, back, [*PYTHON, *export])

    def switch(self, name, before, after, between=()):
        """Stop one server and start the other, if it does not wait already."""
        for each in self.reports():  # the pauses so far do not count
            assert not each.lost and not each.complaints, each
        export = begin_export(between) if between else None
        begun = time.monotonic()
        before.stop()
        if export is not None:
            said = export.communicate()[0]
            assert export.returncode == 0, "the export failed"
            print(f"{said.splitlines()[0]} after {time.monotonic() - begun:.1f} s")
            after.start(wait=False)
        after.wait()
        print(f"--- {name}: it serves again after {time.monotonic() - begun:.1f} s", flush=True)
        reports = self.reports()
        print(*reports, sep="\n", flush=True)
        found = [f"{each.client}: {words}" for each in reports for words in each.complaints]
        return found + [f"{each.client}: its session ended" for each in reports if each.lost]

    def reports(self):
        own = [holder.report() for holder in self.holders]
        return own + (self.curators.reports() if self.curators else [])

    def hold(self, stack, server, timeouts):
        for timeout_s in timeouts:
            self.holders.append(Holder(server.hosts, timeout_s))
            stack.callback(self.holders[-1].stop)
        if self.options.curator:
            log = self.scratch / "curator.log"
            self.curators = Curators(classpath(*CURATOR), server.hosts, timeouts, log)
            stack.callback(self.curators.stop)

    def place(self, name):
        (self.scratch / name).mkdir()
        return self.scratch / name

    def java(self):
        options = ("-Xmx256m" if self.options.znodes < 100_000 else "-Xmx2g",)
        return ("java", *options, "-cp", self.classes, servers.MAIN_CLASS)

    def server(self, place, command, more=""):
        return RealServer(place, command, port=self.port, more=more)

    def start(self, stack, place, command):
        server = self.server(place, command)
        stack.callback(server.stop)
        server.start()
        return server


def begin_export(command):
    """Start it, and return when it waits for the end of the server."""
    export = subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, env=servers.environment(), bufsize=1
    )
    assert export.stdout.readline().startswith("ready")
    return export


def fill(data, znodes):
    """Write a snapshot with that many znodes, from which ZooKeeper starts."""
    tree, zxid = Tree.founded(), 0
    for number in range(znodes):
        zxid += 1
        above, place = divmod(number, BELOW)
        path = f"/data/{above}/{place}" if place else f"/data/{above}"
        if not number:
            stat = StoredStat(1, 1, 1, 1, 0, znodes // BELOW + 1, 0, 0, 1)
            tree.add("/data", Node(b"", OPEN_ACL, stat))
        stat = StoredStat(zxid, zxid, 1, 1, 0, 0 if place else BELOW, 0, 0, zxid)
        tree.add(path, Node(b"x" * 100, OPEN_ACL, stat))
    tree.zxid = zxid
    (data / "version-2").mkdir(parents=True)
    with (data / "version-2" / f"snapshot.{zxid:x}").open("wb") as file:
        file.writelines(write_snapshot(tree))


def wait_for_line(server, text):
    def is_told():
        said = server.log.read_text(errors="replace")
        assert text in said or server.process.poll() is None, said
        return text in said

    until(is_told, BACK_S)


if __name__ == "__main__":
    sys.exit(main())
