"""D11 in an ensemble: a leader whose disk is nearly full, with and without others that have
room."""

from tests.simulator.raw import Raw
from tests.simulator.stages import begin, leader_of, play, run, settle
from zkpy.simulator.world import MS, SECOND
from zkpy.wire import records
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL


def set_low(stage, sid, low):
    member = stage.ensemble.members[sid]
    member.replica.set_low_space(low, member.clock.now_ms())
    member._request_pass()


def create(stage, path, server):
    """Its error, if it is answered within a second."""
    client = Raw(stage, -9, server, lambda raw: raw.connect())
    run(stage, 300 * MS)
    client.record.session = client.granted.session_id
    client.ask(1, OpCode.CREATE, records.CreateRequest(path, b"", list(OPEN_ACL), 0))
    run(stage, SECOND)
    return client.record.ops[0].error


def test_a_leader_without_disk_space_hands_over_to_a_member_with_space():
    stage = begin(voters=3)
    full = leader_of(stage).sid
    set_low(stage, full, True)
    run(stage, 2 * SECOND)
    play(stage, "until leader", "until serving")
    assert leader_of(stage).sid != full
    assert create(stage, "/x", full) == 0
    run(stage, 10 * SECOND)
    assert leader_of(stage).sid != full, "it is no candidate"
    settle(stage)


def test_a_leader_stays_and_refuses_writes_if_no_member_has_disk_space():
    stage = begin(voters=3)
    leader = leader_of(stage).sid
    for sid in sorted(stage.ensemble.members, key=lambda sid: sid == leader):
        set_low(stage, sid, True)
        run(stage, 200 * MS)
    run(stage, 5 * SECOND)
    assert leader_of(stage).sid == leader
    assert create(stage, "/x", leader) == ErrorCode.SYSTEM_ERROR
    follower = next(sid for sid in stage.ensemble.members if sid != leader)
    set_low(stage, follower, False)
    run(stage, 2 * SECOND)
    play(stage, "until leader", "until serving")
    assert leader_of(stage).sid == follower
    assert create(stage, "/x", leader) == 0
