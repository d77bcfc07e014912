"""A brief session, as of a Consul registration, through a change of leader."""

import pytest

from tests.simulator.raw import Raw
from tests.simulator.stages import begin, followers_of, leader_of, play, run, settle
from tests.simulator.test_kept_clients import KEEPING
from zkpy.wire.codes import OpCode
from zkpy.wire.records import OPEN_ACL, CreateRequest


@pytest.mark.parametrize("after_us", range(0, 2000, 600))
def test_its_write_takes_effect_once_and_is_answered(after_us):
    """The leader dies while the write is on its way there, on its disk, or on the way back."""
    stage = begin("run 1s", **KEEPING)
    old, follower = leader_of(stage).sid, followers_of(stage)[0]
    replica = stage.ensemble.members[follower].replica
    raw = Raw(stage, -9, follower, lambda raw: None)
    play(stage, "run 10ms")
    (link,) = replica.clients.links.by_id
    replica.adopt_client(link, ())
    raw.connect(timeout_ms=0)
    play(stage, "run 10ms")
    raw.record.session = raw.granted.session_id

    raw.ask(1, OpCode.CREATE, CreateRequest("/a", b"", [*OPEN_ACL], 0))
    run(stage, after_us)
    play(stage, f"kill {old}", "run 2s")
    raw.ask(2, OpCode.CREATE, CreateRequest("/b", b"", [*OPEN_ACL], 0))
    play(stage, "run 100ms")
    assert [(reply.xid, reply.error) for reply in raw.events[1:]] == [(1, 0), (2, 0)]
    assert not replica.state.sessions
    settle(stage)
