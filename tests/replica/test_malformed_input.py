"""Thousands of malformed inputs: nothing breaks, grows, or disturbs another client."""

import gc
import sys

import pytest

from tests.simulator import malformed_input
from tests.simulator.malformed_input import Arena, Case, assault, cases, packet
from zkpy.replica.core import Replica
from zkpy.wire.client import encode_frame
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL, CreateRequest

COUNT = 40_000
"""scripts/prove sends millions."""
SETTLED = 20_000
"""The tables have their full size by then."""
SEED = 1
GROWTH_MAX = 1_200
"""Memory blocks: some tables are larger at one moment than at another."""


@pytest.mark.slow
def test_malformed_inputs_do_no_harm_and_leave_nothing():
    blocks = {}

    def measure(number):
        if number in (SETTLED, COUNT):
            blocks[number] = sys.getallocatedblocks()

    gc.collect()
    gc.disable()  # as in the server: what only the collector frees would show as growth
    try:
        assault(SEED, COUNT, measure)
    finally:
        gc.enable()
    before, after = blocks.values()
    assert after - before < GROWTH_MAX


def test_the_same_seed_gives_the_same_cases():
    first = [case for case, _ in zip(cases(3), range(20_000), strict=False)]
    assert first == [case for case, _ in zip(cases(3), range(20_000), strict=False)]
    assert len({case.name for case in first}) > 12_000
    assert sum(1 for case in first if not case.connected) > 500


def frame(opcode, body):
    return encode_frame(packet(opcode, body))


def test_the_arena_notices_a_crash(monkeypatch):
    def fail(self, link, data, now):
        raise IndexError("a bug")

    arena = Arena()
    monkeypatch.setattr(Replica, "receive_client", fail)
    with pytest.raises(IndexError):
        arena.throw(Case("any", (b"ruok",), False))


def test_the_arena_notices_changes_outside_the_playground():
    arena = Arena()
    arena.rest -= 1
    with pytest.raises(AssertionError, match="changed other znodes"):
        arena.check()


def test_the_arena_cleans_up_the_playground():
    arena = Arena()
    path = malformed_input.PLAYGROUND + "/left"
    create = CreateRequest(path, b"", list(OPEN_ACL), 0)
    arena.throw(Case("create", (frame(OpCode.CREATE, create),), True))
    assert path in arena.replica.state.tree.nodes
    arena.check()
    assert path not in arena.replica.state.tree.nodes
