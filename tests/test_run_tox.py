"""scripts/test counts all tests, and every failure."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from scripts import run_quick, run_tox
from tests.tiers import LEFT_OUT

SUITES = """<testsuites>
<testsuite tests="10" failures="1" errors="1" skipped="2"/>
<testsuite tests="5" failures="0" errors="0" skipped="0"/>
</testsuites>"""


def result(success=True, skipped=False):
    return {"success": success, "skipped": skipped, "duration": 61.2}


@pytest.fixture
def tox(tmp_path, monkeypatch):
    monkeypatch.setattr(run_tox, "TOX", tmp_path)
    return tmp_path


def write_junit(tox, name, suites, age, file="junit.xml"):
    path = tox / name / file
    path.parent.mkdir(exist_ok=True)
    path.write_text(suites)
    os.utime(path, (age, age))


def test_tests_of_an_environment_are_counted(tox):
    write_junit(tox, "py311", SUITES, age=200)
    counted = run_tox.show_all({"py311": result(success=False)}, started=100)
    assert counted == {"passed": 11, "failed": 2, "skipped": 2}


def test_all_reports_of_an_environment_are_counted(tox):
    write_junit(tox, "recipes", '<testsuite tests="3" failures="0" skipped="0"/>', age=200)
    write_junit(tox, "recipes", SUITES, age=200, file="junit-zookeeper.xml")
    counted = run_tox.show_all({"recipes": result(success=False)}, started=100)
    assert counted == {"passed": 14, "failed": 2, "skipped": 2}


def test_environment_without_tests_counts_as_one(tox):
    environments = {
        "lint": result(),
        "types": result(success=False),
        "py312": result(skipped=True),
    }
    counted = run_tox.show_all(environments, started=100)
    assert counted == {"passed": 1, "failed": 1, "skipped": 1}


def test_results_of_an_earlier_run_are_not_counted(tox):
    write_junit(tox, "py311", SUITES, age=50)
    counted = run_tox.show_all({"py311": result(success=False)}, started=100)
    assert counted == {"failed": 1}


def test_crash_after_passed_tests_is_a_failure(tox):
    write_junit(tox, "py311", '<testsuite tests="3" failures="0" skipped="0"/>', age=200)
    counted = run_tox.show_all({"py311": result(success=False)}, started=100)
    assert counted == {"passed": 3, "failed": 1}


def test_all_environments_run_in_lanes_and_named_ones_in_turn(monkeypatch):
    monkeypatch.setattr(os, "cpu_count", lambda: 8)
    report = Path("report")
    everything = run_tox.command_of(["--all"], report)
    assert everything[3:] == ["run-parallel", "--parallel", "all", "--result-json", "report"]
    named = run_tox.command_of(["-e", "differential", "--", "--all"], report)
    assert named[3:] == ["run", "--result-json", "report", "-e", "differential", "--", "--all"]
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    assert run_tox.command_of(["--all"], report)[3] == "run"


def test_failed_environments_are_shown_and_run_again(tox, monkeypatch, capsys):
    calls = []

    def call(command):
        calls.append((command[-2:], os.environ["ZKPY_TESTS_AGAIN"]))
        is_first = len(calls) == 1
        found = {
            "lint": {"result": result()},
            "types": {"result": result(not is_first)},
            ".pkg": {},
        }
        (tox / "result.json").write_text(json.dumps({"testenvs": found}))
        return int(is_first)

    monkeypatch.setattr(subprocess, "call", call)
    monkeypatch.setenv("ZKPY_TESTS_AGAIN", "")
    assert run_tox.main(["--all"]) == 1
    assert capsys.readouterr().out.splitlines() == [
        "ok     lint             61 s  1 passed, 0 failed, 0 skipped",
        "FAILED types            61 s  0 passed, 1 failed, 0 skipped",
        "To run the failed tests again: scripts/test --failed",
        "1 passed, 1 failed, 0 skipped",
    ]
    assert run_tox.main(["--failed"]) == run_tox.main(["--failed"]) == 0
    assert calls[1:] == [(["-e", "types"], "--last-failed")]


def test_a_run_without_a_report_fails(tox, monkeypatch, capsys):
    monkeypatch.setattr(subprocess, "call", lambda command: 0)
    assert run_tox.main(["--all"]) == 1
    assert capsys.readouterr().out == "0 passed, 1 failed, 0 skipped\n"


def test_the_quick_tier_shows_only_the_output_of_failed_jobs(capsys):
    assert run_quick.main({"good": ["this"]}) == 0
    assert "Beautiful" not in capsys.readouterr().out
    assert run_quick.main({"good": ["this"], "bad": ["missing_module"]}) == 1
    printed = capsys.readouterr().out
    assert printed.index("missing_module") < printed.index("FAILED bad")
    assert printed.endswith(f"1 passed, 1 failed, 0 skipped\n\n{LEFT_OUT}\n")
