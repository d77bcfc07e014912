"""Servers that start in any order, with any data, are one ensemble; `--seed N` draws others."""

import pytest

from tests.simulator.starts import run_starts


@pytest.mark.parametrize("number", range(16))
def test_one_ensemble_comes_of_any_order_of_starts(number, seed):
    assert run_starts(1000 * seed + number) == ""


@pytest.mark.patches
def test_two_ensembles_are_noticed(monkeypatch):
    """Without the rule of `zkpy.zab.bootstrap`."""
    monkeypatch.setattr("zkpy.zab.election.Election._may_begin", lambda self, now: True)
    monkeypatch.setattr("zkpy.zab.election.Election.find_rival", lambda self, now: None)
    found = [text for text in map(run_starts, range(1, 30)) if text]
    assert any(text.startswith("A15") for text in found)
