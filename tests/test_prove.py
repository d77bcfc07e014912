"""The scorecard of scripts/prove marks bad results, which decide its exit code."""

import random
import subprocess
import sys
from pathlib import Path

import pytest

from scripts.proof.__main__ import SECTIONS
from scripts.proof.fuzzing import damage_link
from scripts.proof.scorecard import is_well, show
from scripts.proof.section import Row, Task
from scripts.proof.simulated import explore_zab, mutants_row, mutate_guards, trace_hashes
from zkpy.simulator.mutants import planted
from zkpy.wire.link import PeerConnection

ROOT = Path(__file__).resolve().parents[1]
HEAD = {
    "commit": "abc",
    "date": "2000-01-01 00:00:00",
    "python": "3.11",
    "processors": 2,
    "hours": 1.0,
    "first_seed": 5,
}


def test_the_scorecard_marks_bad_rows():
    rows = [Row("a", "0", "1", False), Row("b", "", "7", None), Row("c", "0", "0", True)]
    text = show({**HEAD, "well": False}, {"fuzzing": rows})
    assert "| a | 0 | 1 | **NO** |" in text
    assert "| b |  | 7 |  |" in text
    assert "| c | 0 | 0 | ok |" in text
    assert text.endswith("FAILED\n")


def test_a_check_that_did_not_run_does_not_count_as_passed():
    skipped, good = Row("a", "0", "skipped", None), Row("b", "0", "0", True)
    text = show({**HEAD, "well": True}, {"beside": [skipped, good]})
    assert "| a | 0 | skipped | **not checked** |" in text
    assert text.endswith("passed; not checked: a\n")
    assert is_well({"beside": [skipped, good]})
    assert not is_well({"beside": [skipped]})


@pytest.mark.patches
def test_the_explorer_gives_a_row_for_each_scenario(monkeypatch, capsys):
    monkeypatch.setattr("scripts.proof.simulated.SCENARIOS", ["snap", "deposed"])
    with planted("1675"):
        good, bad = explore_zab(Task(0, 1, 1, None, None))
    assert (good.well, bad.well) == (True, False)
    assert good.value.startswith("departures <= 1: ")
    assert "explore deposed\n----" in capsys.readouterr().out


def test_a_change_without_a_mutant_is_no_pass_and_its_files_are_named(monkeypatch):
    monkeypatch.setattr("tests.mutation.run.mutate", lambda choice: [])
    monkeypatch.setattr("tests.mutation.run.find_uncovered", lambda choice: ["zkpy/other.py"])
    nothing, other = mutate_guards(Task(0, 1, 1, None, None))
    assert nothing.well is False
    assert other.figure == "zkpy/other.py" and other.is_unchecked


def test_one_missed_mutant_fails_the_proof():
    assert mutants_row({"1": [1.0], "2": []}, {"2": None}).well is False
    assert mutants_row({"1": [1.0], "2": [3.0]}, {}).well is True


def test_trace_hashes_depend_on_the_seed_alone():
    hashes = trace_hashes([6], "1")
    assert len(hashes) == 1
    assert hashes == trace_hashes([6], "2")
    assert hashes != trace_hashes([4], "1")


def test_fuzzing_finds_a_crash(monkeypatch):
    def fail(self, data):
        raise IndexError("a bug")

    monkeypatch.setattr(PeerConnection, "receive_data", fail)
    with pytest.raises(IndexError):
        damage_link(random.Random(1))


def test_unknown_sections_are_refused():
    command = [sys.executable, "-m", "scripts.proof", "nothing"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert all(name in done.stderr for name in SECTIONS)
