"""Kubernetes moves from etcd to three members of zkpy, which then get a hard time.

    python -m tests.programs.kubernetes_trial          # the trial, at full size
    python -m tests.programs.kubernetes_trial etcd     # the same load on three members of etcd

`scripts/prove` runs the full size, and `test_kubernetes.py` a short form.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import attrs

from tests.pages import commands
from tests.programs.control_plane import MAPS, ControlPlane, Load
from tests.server.etcd.members import ZKPY, Cluster
from tests.waiting import until
from zkpy.embedded.process import end

OBJECT_BYTES = 500_000
NEWER_FLAGS = ("--feature-gates", "--watch-progress-notify-interval")
"""Debian's etcd 3.4 lacks them."""


@attrs.frozen
class Size:
    objects: int = 240
    freezes: int = 3
    frozen_s: float = 15.0
    """Longer than the 10 s for which the controller manager tries to renew its lease."""


@attrs.define
class Outcome:
    failures: list[str] = attrs.Factory(list)
    exited: list[str] = attrs.Factory(list)
    kept_pods: bool = False
    listed_bytes: int = 0
    requests: dict[str, tuple[int, float]] = attrs.Factory(dict)
    """For each part, the number of small requests and the seconds that the slowest took."""
    costs: dict[str, tuple[float, int]] = attrs.Factory(dict)
    """For each part, the members' processor seconds in it, and their MiB at its end."""


def run_trial(directory, size, *, stays_on_etcd=False):
    outcome = Outcome()
    with Cluster(directory, 3) as cluster, ControlPlane(cluster.members[0]) as plane:
        _start_etcd(cluster)
        plane.start()
        pods = plane.deploy(3)
        if not stays_on_etcd:
            _run_part(outcome, "move", plane, lambda: _move(cluster), writes=False)
        outcome.kept_pods = pods < plane.scale(6)
        _run_part(outcome, "steady", plane, lambda: time.sleep(size.frozen_s))
        _run_part(outcome, "large", plane, lambda: _list_large(plane, size, outcome))
        _run_part(outcome, "frozen", plane, lambda: _freeze_leaders(plane, size))
        plane.scale(9)
        outcome.exited = plane.find_exited()
        outcome.exited += [each.name for each in cluster.members if each.process.poll() is not None]
    return outcome


def _run_part(outcome, name, plane, work, *, writes=True):
    load, before = Load(plane), _measure(plane.cluster)[0]
    with load.running(writes=writes):
        work()
    outcome.failures += [f"{name}: {each}" for each in load.failures]
    outcome.requests[name] = len(load.times_s), round(max(load.times_s, default=0), 2)
    seconds, memory = _measure(plane.cluster)
    if writes:  # the move replaces the processes
        outcome.costs[name] = round(seconds - before, 1), memory


def _measure(cluster):
    """The processor seconds and the resident MiB of all members together."""
    stats = [Path(f"/proc/{each.process.pid}/stat").read_text().split() for each in cluster.members]
    ticks = sum(int(each[13]) + int(each[14]) for each in stats)
    pages = sum(int(each[23]) for each in stats)
    return ticks / os.sysconf("SC_CLK_TCK"), pages * os.sysconf("SC_PAGE_SIZE") >> 20


def _start_etcd(cluster):
    known = subprocess.run(["etcd", "--help"], capture_output=True, text=True)
    lacking = tuple(flag for flag in NEWER_FLAGS if flag not in known.stdout + known.stderr)
    for each in cluster.members:
        each.spawn(["etcd", *[flag for flag in each.flags if not flag.startswith(lacking)]])
    for each in cluster.members:
        until(lambda member=each: '"health":"true"' in member.probe("/health")[1])


def _run_etcdctl(member, *words):
    certificate, key = member.cluster.client_files
    files = [f"--cacert={member.cluster.authority.path}", f"--cert={certificate}", f"--key={key}"]
    command = ["etcdctl", f"--endpoints={member.url}", "--command-timeout=60s", *files, *words]
    subprocess.run(command, check=True, capture_output=True)


def _move(cluster):
    """The steps of the page on Kubernetes, while the control plane runs.  The first member starts
    before etcd ends, and waits for its ports: on a busy machine, the start of Python alone could
    outlast the lease of the controller manager."""
    first, snapshot = cluster.members[0], cluster.directory / "snapshot.db"
    restored = cluster.directory / "restored"
    first.forget_the_others()
    flags = [*first.flags, f"--data-dir={restored}"]
    _run_etcdctl(first, "snapshot", "save", snapshot)
    paths = {"/var/lib/restored": str(restored), "snapshot.db": str(snapshot)}
    (restore,) = commands("docs/guides/programs/kubernetes.md", "zkpy restore", paths)
    subprocess.run([sys.executable, "-m", *restore], check=True, capture_output=True)
    old = [each.process for each in cluster.members]
    try:
        first.spawn([*ZKPY, *flags])
        until(lambda: "Address already in use" in first.log.read_text())
    finally:
        for process in old:
            end(process, signal.SIGKILL)
    first.wait()
    others = cluster.members[1:]
    urls = {f"https://10.0.0.{n}:2380": each.peer_url for n, each in enumerate(others, 2)}
    for add in commands("docs/guides/programs/kubernetes.md", "member add cp2", urls):
        _run_etcdctl(first, *add[1:])
    for each in others:
        shutil.rmtree(each.data)
        each.start("--initial-cluster-state=existing")
    for each in cluster.members:
        each.wait()


def _list_large(plane, size, outcome):
    plane.ask("POST", "/api/v1/namespaces", {"metadata": {"name": "large"}})
    maps = MAPS.format("large")
    with plane.connect() as link:
        for n in range(size.objects):
            body = {"metadata": {"name": f"large-{n}"}, "data": {"a": "x" * OBJECT_BYTES}}
            plane.ask("POST", maps, body, link)
    outcome.listed_bytes = len(plane.ask("GET", maps))


def _freeze_leaders(plane, size):
    """The API server's own member is never frozen: its machine would stand still with it."""
    cluster = plane.cluster
    for _ in range(size.freezes):
        if cluster.find_leader() is plane.member:
            other = re.search(r'server_id="(\w+)"', cluster.members[1].probe("/metrics")[1])
            _run_etcdctl(plane.member, "move-leader", other[1])
        leader = until(lambda: (found := cluster.find_leader()) is not plane.member and found)
        leader.process.send_signal(signal.SIGSTOP)
        time.sleep(size.frozen_s)
        leader.process.send_signal(signal.SIGCONT)
        until(lambda member=leader: member.probe("/health")[0] == 200)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        found = run_trial(Path(scratch), Size(), stays_on_etcd=sys.argv[1:] == ["etcd"])
    json.dump(attrs.asdict(found), sys.stdout, indent=2)
