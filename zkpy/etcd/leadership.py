"""MoveLeader: the leader hands over to another voter, as `etcdctl move-leader` asks."""

from typing import Final

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Procedure, Tick
from zkpy.replica.keys.requests import server_id
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.etcd_admin import MoveLeaderRequest, MoveLeaderResponse
from zkpy.wire.grpc_status import FAILED_PRECONDITION, UNAVAILABLE

NOT_LEADER: Final = (FAILED_PRECONDITION, "etcdserver: not leader")
BAD_TRANSFEREE: Final = (FAILED_PRECONDITION, "etcdserver: bad leader transferee")
PATIENCE_MS: Final = 4000
"""`etcdctl` waits 5 s for an answer."""


def move_leader(api: EtcdService, call: Call, request: MoveLeaderRequest) -> Procedure:
    """Answer when the chosen member leads."""
    target = request.targetID
    if api.status.leader != api.status.member_id:
        raise Refusal(*NOT_LEADER)
    if not any(target == each.ID and not each.isLearner for each in api.members()):
        raise Refusal(*BAD_TRANSFEREE)
    assert api.keys.hand_over is not None
    api.keys.hand_over(server_id(target))
    until = api.now + PATIENCE_MS
    while api.status.leader != target:
        if api.now >= until:
            raise Refusal(
                UNAVAILABLE,
                f"zkpy: server {server_id(target)} has not taken over: check that it runs and has "
                "caught up",
            )
        yield Tick()
    return MoveLeaderResponse()
