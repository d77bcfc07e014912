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

from tests.bench.etcd import start_etcd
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


def run(*command):
    """Run a program; returns its processor time and the peak of its memory, as text."""
    child = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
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


def measure(kind, count, home, programs):
    def tell(what, result):
        print(f"{count:>9,} {kind:6} {what:32} {result}", flush=True)

    file = home / "backup"
    with ProcessPoolExecutor(1) as pool:  # a child's peak would include the memory of this process
        pool.submit(write_backup, kind, count, file).result()
    tell("zkpy restore", run(*ZKPY, "restore", "--data-dir", home / "data-0", file))
    admin, etcd = free_ports(2)
    more = f"admin.enableServer=true\nadmin.serverPort={admin}\netcdPort={etcd}\n"
    with RealServer(home, more=more) as server:
        pid = server.process.pid
        tell("start", "{:.1f} s, {} MiB, at the peak {} MiB".format(*look_at(pid)))
        tell("zkpy backup", save(pid, file, *ZKPY, "backup", file, "-s", f"{HOST}:{admin}"))
        if kind != "keys" or programs is None:
            return
        saving = programs / "etcdctl", "snapshot", "save", file
        tell("etcdctl snapshot save, zkpy", save(pid, file, *saving, f"--endpoints={HOST}:{etcd}"))

    restoring = programs / "etcdutl", "snapshot", "restore", file, "--data-dir"
    run(*restoring, home / "m0")
    with ExitStack() as stack:
        theirs = start_etcd(stack, home, 1, programs / "etcd")
        until(Etcd(int(theirs.endpoints.rpartition(":")[2])).serves)
        endpoints = f"--endpoints={theirs.endpoints}"
        tell("etcdctl snapshot save, etcd", save(theirs.processes[0], file, *saving, endpoints))
    tell("etcdutl snapshot restore", run(*restoring, home / "again"))
    tell("zkpy restore of etcd's snapshot", run(*ZKPY, "restore", "--data-dir", home / "new", file))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--counts", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--etcd", type=Path, metavar="DIR")
    options = parser.parse_args()
    print(f"zkpy: {BUILD}")
    for count in options.counts:
        for kind in ("znodes", "keys"):
            with tempfile.TemporaryDirectory() as home:
                measure(kind, count, Path(home), options.etcd)


if __name__ == "__main__":
    main()
