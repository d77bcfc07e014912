"""Run tox.  Then print each environment's time and tests, and their sum as the last line.

An environment that runs tests writes junit*.xml into its directory.  One that runs none (lint,
types) counts as one test, and one whose Python is missing as one skipped test.  The exit status
is that of tox.

`--all` runs the lanes of tox.ini side by side, and tox prints the output of each environment when
it has ended.  Otherwise environments run one by one, with their output as it comes.
"""

import json
import os
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

TOX = Path(".tox")
Results = dict[str, dict[str, Any]]
"""What tox reports about each environment."""


def main(arguments: list[str]) -> int:
    TOX.mkdir(exist_ok=True)
    report = TOX / "result.json"
    if arguments[:1] == ["--failed"]:
        failed = list_failed(read_results(report))
        if not failed:
            print("no environment failed in the last run of tox")
            return 0
        os.environ["ZKPY_TESTS_AGAIN"] = "--last-failed"
        arguments = ["-e", ",".join(failed), *arguments[1:]]
    report.unlink(missing_ok=True)
    started = time.time()
    status = subprocess.call(command_of(arguments, report))
    results = read_results(report)
    if not results:
        status = status or 1
    total = show_all(results, started)
    if status and not total["failed"]:
        total["failed"] = 1
    if list_failed(results):
        print("To run the failed tests again: scripts/test --failed")
    print(describe(total))
    return status


def command_of(arguments: list[str], report: Path) -> list[str]:
    how = ["run"]
    if arguments[:1] == ["--all"]:
        arguments = arguments[1:]
        if (os.cpu_count() or 1) > 1:
            how = ["run-parallel", "--parallel", "all"]
    return [sys.executable, "-m", "tox", *how, "--result-json", str(report), *arguments]


def read_results(report: Path) -> Results:
    if not report.exists():
        return {}
    environments = json.loads(report.read_text(encoding="utf-8"))["testenvs"]
    return {name: each["result"] for name, each in environments.items() if "result" in each}


def list_failed(results: Results) -> list[str]:
    return [name for name, each in results.items() if not each["success"] and not each["skipped"]]


def show_all(results: Results, started: float) -> Counter[str]:
    """Print a line for each environment, and return the sum of their tests."""
    total: Counter[str] = Counter()
    for name, each in results.items():
        found = Counter(skipped=1)
        if not each["skipped"]:
            found = count(TOX / name, each["success"], started)
        print(format_row(name, each["duration"], found))
        total += found
    return total


def format_row(name: str, seconds: float, found: Counter[str]) -> str:
    return f"{'FAILED' if found['failed'] else 'ok':6} {name:14}{seconds:5.0f} s  {describe(found)}"


def describe(found: Counter[str]) -> str:
    return ", ".join(f"{found[word]} {word}" for word in ("passed", "failed", "skipped"))


def count(folder: Path, success: bool, started: float) -> Counter[str]:
    """The tests of a job that has left its reports in that folder."""
    found: Counter[str] = Counter()
    for junit in folder.glob("junit*.xml"):
        if junit.stat().st_mtime >= started:
            found += count_junit(junit)
    if not success and not found["failed"]:
        found["failed"] += 1
    return found or Counter(passed=1)


def count_junit(path: Path) -> Counter[str]:
    """Count one file's tests.  junit.xml lists an expected failure as skipped."""
    found: Counter[str] = Counter()
    for suite in ElementTree.parse(path).getroot().iter("testsuite"):
        tests, failures, errors, skipped = (
            int(suite.get(key, "0")) for key in ("tests", "failures", "errors", "skipped")
        )
        failed = min(failures + errors, tests - skipped)
        found += Counter(passed=tests - failed - skipped, failed=failed, skipped=skipped)
    return found


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
