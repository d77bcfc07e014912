"""Consul itself answers random requests as zkpy does, but for the differences in the docs."""

import base64
import json
import subprocess
from pathlib import Path

import pytest

from tests.differential.consul import KNOWN, play
from tests.differential.real_consul import NEEDS, find_consul, running_consul, running_zkpy
from tests.pages import example
from zkpy.testing.realserver import HOST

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


@pytest.mark.slow
@pytest.mark.served
def test_keys_move_from_consul_with_their_flags_and_back(tmp_path):
    program = find_consul() or pytest.skip(NEEDS)

    def copy(source, target):
        changes = {
            "consul kv": f"{program} kv",
            "consul1:8500": f"{HOST}:{source.port}",
            "zk1:8500": f"{HOST}:{target.port}",
        }
        script = example("docs/guides/moving/consul.md", "consul kv export", changes)
        subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True)

    def read(server):
        rows = json.loads(server.ask("GET", "/v1/kv/?recurse")[2])
        return [(row["Key"], row["Flags"], base64.b64decode(row["Value"])) for row in rows]

    with (
        running_consul(program, tmp_path / "consul") as consul,
        running_zkpy(tmp_path / "z") as zkpy,
    ):
        consul.ask("PUT", "/v1/kv/shop/colour?flags=7", b"\xff blue")
        copy(consul, zkpy)
        zkpy.ask("PUT", "/v1/kv/shop/size", b"9")
        copy(zkpy, consul)
        both = [("shop/colour", 7, b"\xff blue"), ("shop/size", 0, b"9")]
        assert read(zkpy) == read(consul) == both


def test_the_docs_list_each_known_difference():
    assert [text for text in KNOWN.values() if text not in DOCS.read_text()] == []
