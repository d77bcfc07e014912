"""Scripted scenarios, each with its whole expected trace (`--rewrite` writes them again)."""

from pathlib import Path

import pytest

from tests.simulator.script import ScriptError, Stage, run_script
from zkpy.simulator.world import Violation

SCRIPTS = sorted((Path(__file__).parent / "testdata").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=[path.stem for path in SCRIPTS])
def test_a_script_has_its_expected_trace(path, rewrite):
    text = path.read_text(encoding="utf-8")
    played = run_script(text)
    if rewrite:
        path.write_text(played, encoding="utf-8")
    else:
        assert played == text
    assert "VIOLATION" not in played


def test_running_a_trace_again_gives_the_same_trace():
    text = "start voters=1\nuntil leader\nclient a 1\nask a create /x hello\nask a get /x\n"
    once = run_script(text)
    assert once == run_script(once)
    assert "hello version 0" in once


def test_a_condition_that_never_holds_is_a_violation():
    stage = Stage()
    stage.play("start boot=0")
    with pytest.raises(Violation, match="until leader"):
        stage.play("until leader")
    assert "VIOLATION A14" in run_script("start boot=0\nuntil leader\n")


def test_an_unknown_command_is_an_error():
    with pytest.raises(ScriptError):
        run_script("start voters=1\nfrobnicate\n")
