"""Checks with a TTL, whose sessions no connection keeps, across changes of the leader."""

import random

import pytest

from tests.simulator.raw import TICK_MS, Raw
from tests.simulator.stages import begin, leader_of, play, run
from zkpy.consul.catalog import definitions
from zkpy.consul.catalog.changes import Planner
from zkpy.consul.catalog.definitions import Check, Service
from zkpy.consul.catalog.model import Catalog
from zkpy.simulator.world import MS, SECOND
from zkpy.state import registration_paths
from zkpy.state import znode as zn
from zkpy.wire.client import Reply
from zkpy.wire.codes import OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import SyncRequest

TTL_MS = 5 * TICK_MS
CHECK = Check("beat", "beat", "ttl", ttl_ms=TTL_MS, status="passing")
SERVICE = Service("web", "a", "10.0.0.5", 80, checks=(CHECK,))
INSTANCE = registration_paths.instance_path("/services", "web", "a")
STEP = 10 * MS


class Heart:
    """A client that sends heartbeats to any member, and what all members show of its service."""

    def __init__(self, stage):
        self.stage = stage
        self.answered = None
        """When the last answered heartbeat was sent."""
        self._last_host = -100

    def beat(self, sid, patience=SECOND):
        """Send a heartbeat as the server of the port does; returns whether it was answered."""
        member = self.stage.ensemble.members[sid]
        if not member.alive:
            return False
        sent, state = self.stage.world.now, member.replica.state
        path = registration_paths.record_path("web", "a")
        record = state.tree.nodes.get(path)
        before = None if record is None else definitions.decode(zn.data_of(record), path)
        planner = Planner(state.tree, Catalog("/services"), SERVICE, has_user=False)
        plan = planner.change(before, SERVICE, "beat")
        held = state.sessions.get(plan.session)
        if plan.session and held is None:
            return False
        password = bytes(16) if held is None else held.password
        self._last_host -= 1
        raw = Raw(
            self.stage,
            self._last_host,
            sid,
            lambda raw: raw.connect(plan.session, password, timeout_ms=plan.timeout_ms),
        )
        try:
            return self._ask(raw, plan, sent, sent + patience)
        finally:
            raw.socket.close()

    def _ask(self, raw, plan, sent, deadline):
        if not self._until(lambda: raw.granted, deadline) or not raw.granted.timeout_ms:
            return False
        operations = [(int(opcode), body) for opcode, body in plan.operations]
        if operations:
            raw.ask(1, OpCode.MULTI, MultiRequest(operations))
        else:
            raw.ask(1, OpCode.SYNC, SyncRequest("/"))
        if not self._until(lambda: replies(raw), deadline):
            return False
        (reply,) = replies(raw)
        if reply.error or any(each.opcode == -1 for each in getattr(reply.body, "results", ())):
            return False
        self.answered = sent
        return True

    def _until(self, condition, deadline):
        while not condition():
            if self.stage.world.now > deadline:
                return False
            self.wait(STEP)
        return True

    def wait(self, duration):
        """Let time pass.  Meanwhile the service must be there for the TTL after a heartbeat."""
        end = self.stage.world.now + duration
        while self.stage.world.now < end:
            run(self.stage, min(STEP, end - self.stage.world.now))
            if not self.is_there:
                age = self.stage.world.now - (self.answered or -SECOND)
                assert age >= TTL_MS * MS, f"gone {age // MS} ms after a heartbeat"

    @property
    def is_there(self):
        """By the member that has applied most."""
        state = max(
            (each.replica.state for each in self.stage.ensemble.alive), key=lambda s: s.zxid
        )
        return INSTANCE in state.tree.nodes


def replies(raw):
    return [event for event in raw.events if isinstance(event, Reply)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_service_stays_while_heartbeats_reach_a_quorum_and_goes_when_they_end(seed):
    rng = random.Random(seed)
    stage = begin(voters=3, observers=1)
    heart = Heart(stage)
    for fault in ("none", "kill", "none", "power", "isolate", "pause"):
        leader = leader_of(stage).sid
        if fault != "none":
            play(stage, f"{fault} {leader}")
        for _ in range(12):
            members = rng.sample(range(1, 5), 4)
            # As a client that tries the next server after a second without an answer.
            assert any(heart.beat(sid, 300 * MS) for sid in members) or fault != "none"
            heart.wait(TTL_MS // 4 * MS)
        assert heart.is_there
        if fault == "isolate":
            play(stage, "heal")
        elif fault == "pause":
            play(stage, f"resume {leader}")
        elif fault != "none":
            play(stage, f"boot {leader}")
        play(stage, "until serving", "until equal")
    assert heart.beat(leader_of(stage).sid)
    end = stage.world.now
    while heart.is_there:
        heart.wait(STEP)
    assert stage.world.now - end < (TTL_MS + 2 * TICK_MS) * MS


def test_a_new_leader_gives_a_service_its_whole_ttl_again():
    stage = begin(voters=3)
    heart = Heart(stage)
    assert heart.beat(1)
    heart.wait((TTL_MS - TICK_MS) * MS)
    play(stage, f"kill {leader_of(stage).sid}", "until leader")
    heart.wait((TTL_MS - TICK_MS) * MS)
    assert heart.is_there
    heart.wait(4 * TICK_MS * MS)
    assert not heart.is_there


def test_a_heartbeat_at_a_member_without_a_quorum_is_not_answered():
    stage = begin(voters=3)
    heart = Heart(stage)
    assert heart.beat(leader_of(stage).sid)
    cut_off = leader_of(stage).sid
    play(stage, f"isolate {cut_off}")
    assert not heart.beat(cut_off)
