"""Time and memory of backup and restore: `python tests/bench/backup.py`.

Each entry has a name of 17 bytes and a value of 100.  Times are processor time, which other
programs on the machine change little.  With `--etcd DIR`, the programs etcd, etcdctl and etcdutl in
that directory do the same with the same keys, and zkpy restores etcd's snapshot.  Linux reports no
peak of a command below the memory of this script, which is about 40 MiB.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.bench.etcd import Server, start_etcd, start_zkpy
from tests.bench.figures import in_turn, with_range
from tests.bench.peers import builds
from tests.json_clients import Etcd
from tests.offline.backups import states
from tests.waiting import until
from zkpy.base.compiled import BUILD
from zkpy.offline.backups import archive
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.keys.row import pack
from zkpy.testing.realserver import HOST, RealServer, free_ports

ZKPY = (sys.executable, "-P", "-m", "zkpy")
KINDS = ("znodes", "keys")
VALUE = bytes(100)


def write_backup(kind, count, path):
    state = ReplicatedState.founded()
    if kind == "znodes":
        for number in range(count):
            states.create(state, f"/entry-{number:010}", VALUE)
    else:
        keys = Keyspace()
        keys.revision = keys.compacted = count + 1
        keys.load_rows([pack(b"/entry-%010d" % n, n + 2, n + 2, 1, VALUE, 0) for n in range(count)])
        state.restore_keys({ETCD: keys})
    with path.open("wb") as file:
        file.writelines(archive.pack(state, 0))


def run(*command, stdout=subprocess.DEVNULL):
    """Run a program; returns its processor time and the peak of its memory, as text."""
    child = subprocess.Popen(command, stdout=stdout, stderr=subprocess.DEVNULL)
    _, child.returncode, usage = os.wait4(child.pid, 0)
    assert child.returncode == 0, command
    return f"{usage.ru_utime + usage.ru_stime:.1f} s, {usage.ru_maxrss >> 10} MiB"


def look_at(pid):
    """The processor time of a process, and its memory in MiB: now, and at its peak."""
    times = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    lines = dict(line.split(":") for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    now, peak = (int(lines[name].split()[0]) >> 10 for name in ("VmRSS", "VmHWM"))
    return sum(map(int, times)) / os.sysconf("SC_CLK_TCK"), now, peak


def save(pid, file, *command):
    """Run a command that takes a backup from the server with this process id."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    (before_s, before, _), began = look_at(pid), time.monotonic()
    client = run(*command)
    after_s, _, peak = look_at(pid)
    return (
        f"{file.stat().st_size / 1e6:.0f} MB in {time.monotonic() - began:.1f} s; the command "
        f"{client}; the server {after_s - before_s:.1f} s, {before} + {peak - before} MiB"
    )


def compare_saves(servers, pairs, file, saving):
    """Print how long `etcdctl snapshot save` takes with each of the running servers."""

    def save_once(server):
        began = time.monotonic()
        run(*saving, f"--endpoints={server.endpoints}")
        seconds = time.monotonic() - began
        file.unlink()
        return seconds

    found = [in_turn(number, servers, save_once) for number in range(pairs)]
    for name in (server.name for server in servers):
        ratios = with_range([pair[name] / pair["etcd"] for pair in found])
        print(f"{name}: {with_range([pair[name] for pair in found])} s; by etcd's: {ratios}")


def measure(kind, count, home, options):
    def tell(what, result):
        print(f"{count:>9,} {kind:6} {what:32} {result}", flush=True)

    file, programs = home / "backup", options.etcd
    with ProcessPoolExecutor(1) as pool:  # a child's peak would include the memory of this process
        pool.submit(write_backup, kind, count, file).result()
    tell("zkpy restore", run(*ZKPY, "restore", "--data-dir", home / "data-0", file))
    admin, etcd = free_ports(2)
    more = f"admin.enableServer=true\nadmin.serverPort={admin}\netcdPort={etcd}\n"
    with ExitStack() as stack:
        server = stack.enter_context(RealServer(home, more=more))
        pid = server.process.pid
        tell("start", "{:.1f} s, {} MiB, at the peak {} MiB".format(*look_at(pid)))
        tell("zkpy backup", save(pid, file, *ZKPY, "backup", file, "-s", f"{HOST}:{admin}"))
        if kind == "znodes":
            with (home / "dump.json").open("wb") as dump:
                tell("zkpy dump", run(*ZKPY, "dump", "/", "-s", server.hosts, stdout=dump))
            tell("zkpy load", run(*ZKPY, "load", dump.name, "/copy", "-s", server.hosts))
        if kind != "keys" or programs is None:
            return
        saving = programs / "etcdctl", "snapshot", "save", file
        tell("etcdctl snapshot save, zkpy", save(pid, file, *saving, f"--endpoints={HOST}:{etcd}"))

        restoring = programs / "etcdutl", "snapshot", "restore", file, "--data-dir"
        run(*restoring, home / "m0")
        theirs = start_etcd(stack, home, 1, programs / "etcd")
        until(Etcd(int(theirs.endpoints.rpartition(":")[2])).serves)
        servers = [Server("zkpy", [etcd], [pid]), theirs]
        for build in builds(options.before)[1:]:
            data = home / build.name / "data-0"
            run(*build.command[:-1], "restore", "--data-dir", data, file)
            servers.append(start_zkpy(stack, data.parent, 1, build))
        compare_saves(servers, options.pairs, file, saving)
        endpoints = f"--endpoints={theirs.endpoints}"
        tell("etcdctl snapshot save, etcd", save(theirs.processes[0], file, *saving, endpoints))
    tell("etcdutl snapshot restore", run(*restoring, home / "again"))
    tell("zkpy restore of etcd's snapshot", run(*ZKPY, "restore", "--data-dir", home / "new", file))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--counts", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("--etcd", type=Path, metavar="DIR")
    parser.add_argument("--pairs", type=int, default=5, help="snapshots of each server, in turn")
    parser.add_argument("--before", metavar="PYTHON", help="also snapshots of this Python's zkpy")
    options = parser.parse_args()
    if options.before and not options.etcd:
        parser.error("--before needs --etcd")
    print(f"zkpy: {BUILD}")
    for count in options.counts:
        for kind in options.kinds:
            with tempfile.TemporaryDirectory() as home:
                measure(kind, count, Path(home), options)


if __name__ == "__main__":
    main()
