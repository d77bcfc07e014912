"""A multi with thousands of operations."""

from tests.simulator.raw import Raw
from tests.simulator.stages import begin, followers_of, play, run, settle
from zkpy.state import znode as zn
from zkpy.wire.codes import OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import SetDataRequest

COUNT = 4001


def test_it_goes_from_a_follower_to_all_members_and_is_replayed():
    stage = begin()
    follower, other = followers_of(stage)
    client = Raw(stage, 900, follower, Raw.connect)
    run(stage, 500_000)
    client.record.session = client.granted.session_id
    write = OpCode.SET_DATA, SetDataRequest("/", b"", -1)
    client.ask(1, OpCode.MULTI, MultiRequest([write] * COUNT))
    run(stage, 500_000)
    assert client.record.ops[0].reply.results[-1].body.stat.version == COUNT
    play(stage, f"kill {other}")
    settle(stage)
    for member in stage.ensemble.members.values():
        assert zn.facts_of(member.replica.state.tree.nodes["/"])[0] == COUNT
