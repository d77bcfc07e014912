"""Consul itself answers random requests as zkpy does, but for the differences in the docs."""

from pathlib import Path

import pytest

from tests.differential.consul import KNOWN, play
from tests.differential.real_consul import NEEDS, find_consul, running_consul, running_zkpy

DOCS = Path(__file__).parents[2] / "docs/reference/consul.md"


@pytest.mark.slow
@pytest.mark.served
def test_random_requests_get_the_same_answers(tmp_path):
    program = find_consul() or pytest.skip(NEEDS)
    with (
        running_consul(program, tmp_path / "consul") as consul,
        running_zkpy(tmp_path / "z") as zkpy,
    ):
        assert play(consul, zkpy, 1000, seed=0) == []


def test_the_docs_list_each_known_difference():
    assert [text for text in KNOWN.values() if text not in DOCS.read_text()] == []
