"""The sections that run other programs against zkpy, and the slow tests."""

import subprocess
import sys
from typing import Final

from scripts.proof.section import ROOT, Row, Task
from scripts.run_tox import count_junit
from tests import images_trial
from tests.programs import kubeadm_trial
from tests.programs.control_plane import find_missing
from tests.programs.kubernetes_trial import OBJECT_BYTES, Size, run_trial

BESIDE: Final = ROOT / "tests" / "recipes" / "beside"


def run_beside(task: Task) -> list[Row]:
    """Each file of tests/recipes/beside that has tests, whatever time that takes."""
    files = [each for each in sorted(BESIDE.glob("*.py")) if "def test_" in each.read_text()]
    return [_run_tests(task, f"with {each.stem}", str(each)) for each in files]


def run_sweeps(task: Task) -> list[Row]:
    return [_run_tests(task, "the recipes in long series of faults", "--part", "sweeps")]


def _run_tests(task: Task, name: str, *chosen: str) -> Row:
    report = task.scratch / f"{name}.xml"
    options = ["-q", "--timeout=600", f"--junitxml={report}"]
    status = subprocess.call([sys.executable, "-m", "pytest", *options, *chosen], cwd=ROOT)
    counts = count_junit(report)
    shown = ", ".join(f"{count} {kind}" for kind, count in counts.items())
    return Row(name, "all pass", shown, not status if status or counts["passed"] else None)


# --- Kubernetes


def run_kubernetes(task: Task) -> list[Row]:
    """The whole trial, whatever time it takes."""
    if missing := find_missing():
        return [Row("Kubernetes", "no failure", f"skipped: {missing}", None)]
    size = Size()
    found = run_trial(task.scratch, size)
    print(*found.failures, sep="\n", flush=True)
    whole = size.objects * OBJECT_BYTES
    failed, listed = len(found.failures), found.listed_bytes
    parts = "; ".join(f"{name} {n}, {slow} s" for name, (n, slow) in found.requests.items())
    return [
        Row("Kubernetes: failed requests", "0", str(failed), not failed),
        Row("programs that exited", "none", ", ".join(found.exited) or "none", not found.exited),
        Row("pods kept in the move from etcd", "True", str(found.kept_pods), found.kept_pods),
        Row("MB in one list", f"{whole // 10**6}", f"{listed // 10**6}", listed > whole),
        Row("small requests in each part, and the slowest", "", parts, None),
        _kubeadm_row(),
    ]


def _kubeadm_row() -> Row:
    name = "kubeadm joins two nodes and resets one"
    if missing := kubeadm_trial.find_missing():
        return Row(name, "True", f"skipped: {missing}", None)
    works = kubeadm_trial.run_in_namespaces() == 0
    return Row(name, "True", str(works), works)


# --- container images


def run_images(task: Task) -> list[Row]:
    """The whole trial, whatever time it takes."""
    found = images_trial.run_trial(task.scratch)
    return [Row(f"images: {name}", "passes", seen, well) for name, (seen, well) in found.items()]
