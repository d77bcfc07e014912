"""At the bound on stored data, writes that add data are refused, and all else goes on."""

import tracemalloc

import pytest

from tests.etcd.scene import Scene
from tests.offline.backups import states
from tests.replica.keys.test_requests import KeysClient
from tests.replica.test_own_clients import open_session
from tests.simulator.single_server import Solo
from tests.simulator.stages import begin, followers_of, leader_of, play
from zkpy.base.data_limits import DataLimits
from zkpy.replica.leader.data_bound import DataBound
from zkpy.replica.operator_log import OperatorLog
from zkpy.state import snapshot
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.refusals import NO_SPACE, Refusal
from zkpy.state.size import stored_bytes
from zkpy.wire import etcd as pb
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd_admin import (
    AlarmAction,
    AlarmRequest,
    AlarmType,
    AuthUserAddRequest,
    DefragmentResponse,
)
from zkpy.wire.operations import MultiRequest
from zkpy.wire.peer import Ping
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    SetACLRequest,
    SetDataRequest,
)
from zkpy.wire.txn import CreateSessionTxn, DeleteTxn

BOUND = 100_000
LIMITS = DataLimits(bytes_max=BOUND)
VALUE = bytes(5000)
REFUSED = ErrorCode.QUOTA_EXCEEDED


def fill(client):
    for number in range(100):
        if client.create(f"/n{number}", VALUE).error:
            return
    pytest.fail("nothing was refused")


@pytest.fixture
def world():
    return Solo(data=LIMITS)


@pytest.fixture
def client(world):
    """A client of a server that is at its bound."""
    client = world.connect()
    fill(client)
    return client


def creation(path, data=b""):
    return OpCode.CREATE, CreateRequest(path, data, list(OPEN_ACL), CreateMode.PERSISTENT)


def change(path, data):
    return OpCode.SET_DATA, SetDataRequest(path, data, -1)


def deletion(path):
    return OpCode.DELETE, DeleteRequest(path, -1)


def multi(*operations):
    return OpCode.MULTI, MultiRequest(list(operations))


def test_the_bound_is_exceeded_by_one_write_at_most_and_the_log_tells(world, client):
    assert BOUND <= stored_bytes(world.replica.state) < BOUND + 2 * len(VALUE)
    near, full = [line for warns, line in world.take_notices() if warns]
    assert "will be refused" in near and "are refused now" in full


@pytest.mark.parametrize(
    ("write", "error"),
    [
        (creation("/new"), REFUSED),
        (creation("/n0"), ErrorCode.NODE_EXISTS),
        (change("/n0", VALUE + b"x"), REFUSED),
        (change("/n0", b"y" * len(VALUE)), 0),
        (deletion("/n0"), 0),
        ((OpCode.SET_ACL, SetACLRequest("/n0", [ACL(1, "world", "anyone")], -1)), 0),
        ((OpCode.SET_ACL, SetACLRequest("/n0", [ACL(1, "digest", "x" * 99 + ":y")], -1)), REFUSED),
        (multi(deletion("/n0"), creation("/new", b"small")), 0),
        (multi(deletion("/n0"), creation("/new", 2 * VALUE)), REFUSED),
        (multi(deletion("/n0"), creation("/n0"), change("/n0", VALUE)), 0),
        (multi(deletion("/n0"), creation("/n0"), change("/n0", VALUE), creation("/a")), REFUSED),
        (multi(creation("/new", VALUE), deletion("/new")), 0),
        (multi(*[change("/n0", b"")] * 3, creation("/new", 2 * VALUE)), REFUSED),
    ],
)
def test_only_writes_that_add_to_the_tree_are_refused(world, client, write, error):
    before = world.replica.state.digest
    assert client.ask(*write).error == error
    assert (world.replica.state.digest == before) == bool(error)
    assert client.get("/n1").body.data == VALUE


def test_writes_go_on_after_a_delete(client):
    assert client.ask(*multi(deletion("/n0"), deletion("/n1"))).error == 0
    assert client.create("/new", VALUE).error == 0


def test_data_above_the_bound_opens_and_can_be_deleted():
    before = Solo()
    writer = before.connect()
    for number in range(60):
        writer.create(f"/n{number}", VALUE)
    client = Solo(before.recovered(), data=LIMITS).connect()
    assert client.create("/new").error == REFUSED
    assert client.ask(*deletion("/n0")).error == 0


def test_sessions_have_a_reserve_of_their_own(world, client):
    granted = [world.connect().granted.timeout_ms > 0 for _ in range(30)]
    assert granted == [True] * 25 + [False] * 5
    assert sum("refusing new sessions" in line for _, line in world.take_notices()) == 1
    client.ask(OpCode.CLOSE_SESSION)
    assert world.connect().granted.timeout_ms > 0


def test_sessions_from_before_the_bound_leave_the_reserve_alone(world):
    clients = [world.connect() for _ in range(50)]
    fill(clients[0])
    assert world.connect().granted.timeout_ms > 0


def test_the_server_gets_a_session_of_its_own_when_the_reserve_is_used_up(world, client):
    while world.connect().granted.timeout_ms:
        pass
    assert open_session(world, 5000).timeout_ms == 5000


def test_writes_under_way_free_their_bytes_only_once(world, client):
    world.disk_works = False
    moves = [multi(change("/n0", b""), creation(f"/copy{n}", VALUE[:4000])) for n in range(3)]
    xids = [client.send(*each) for each in moves]
    world.disk_works = True
    world.run()
    assert [client.reply(xid).error for xid in xids] == [0, REFUSED, REFUSED]


def test_the_health_of_a_service_may_change_but_no_service_is_added(world):
    client = world.connect()
    for path in ("/zkpy", "/zkpy/catalog", "/zkpy/catalog/web", "/zkpy/catalog/web/a"):
        client.create(path)
    fill(client)
    recovery = multi(change("/zkpy/catalog/web/a", b"passing"), creation("/instance", b"{}"))
    assert client.ask(*recovery).error == 0
    assert client.ask(*multi(creation("/zkpy/catalog/web/b", b"{}"))).error == REFUSED
    longer = (multi(change("/zkpy/catalog/web/a", VALUE * count)) for count in range(1, 6))
    assert [client.ask(*each).error for each in longer][-1] == REFUSED


def test_consuls_keys_can_be_changed_and_released_but_not_added(world):
    keys = KeysClient(world)

    def is_refused(verb, **fields):
        request = ConsulRequest(operations=[Operation(verb=verb, **fields)])
        return isinstance(keys.write(request, space=CONSUL), Refusal)

    assert not is_refused(Verb.CREATE_SESSION, session="a")
    assert not is_refused(Verb.LOCK, key=b"lock", value=b"me", session="a")
    fill(world.connect())
    assert is_refused(Verb.SET, key=b"new") and is_refused(Verb.CREATE_SESSION, session="b")
    assert is_refused(Verb.SET, key=b"lock", value=b"more")
    assert not is_refused(Verb.UNLOCK, key=b"lock", value=b"me", session="a")
    assert not is_refused(Verb.DESTROY_SESSION, session="a")
    assert not is_refused(Verb.DELETE, key=b"lock")


def test_a_transaction_of_consul_is_refused_if_any_of_its_operations_adds(world, client):
    operations = [Operation(verb=Verb.DELETE, key=b"old"), Operation(verb=Verb.SET, key=b"new")]
    answer = KeysClient(world).write(ConsulRequest(operations=operations), space=CONSUL)
    assert isinstance(answer, Refusal)


@pytest.mark.parametrize(("room", "is_full"), [(0, True), (1, False)])
def test_the_bound_is_reached_when_no_byte_is_left(room, is_full):
    state = states.filled()
    bound = DataBound(state, 1, stored_bytes(state) + room, OperatorLog())
    bound.measure(0)
    assert bound.is_full is is_full


def test_etcds_clients_get_the_alarm_until_they_have_deleted():
    scene = Scene(data=LIMITS)
    lease = scene.ask("LeaseGrant", pb.LeaseGrantRequest(TTL=60)).ID
    puts = (scene.ask("Put", pb.PutRequest(key=b"k%d" % n, value=VALUE)) for n in range(100))
    assert NO_SPACE in puts
    assert scene.ask("LeaseGrant", pb.LeaseGrantRequest(TTL=60)) == NO_SPACE
    assert scene.ask("Status").dbSizeQuota == BOUND

    (alarm,) = scene.ask("Alarm").alarms
    assert alarm.alarm == AlarmType.NOSPACE
    scene.ask("Alarm", AlarmRequest(action=AlarmAction.DEACTIVATE, memberID=alarm.memberID))
    assert scene.ask("Alarm").alarms == [alarm], "it is raised again while there is no room"

    assert scene.start("LeaseKeepAlive").request(pb.LeaseKeepAliveRequest(ID=lease))[0].TTL == 60
    assert scene.ask("UserAdd", AuthUserAddRequest(name="operator", password="pw")) != NO_SPACE
    delete = pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=b"k", range_end=b"l"))
    assert scene.ask("Txn", pb.TxnRequest(success=[delete])).succeeded
    assert not scene.ask("Alarm").alarms
    assert scene.ask("Put", pb.PutRequest(key=b"again", value=VALUE)) != NO_SPACE


@pytest.mark.parametrize("deleted", [b"k1", b"l"])
def test_etcds_runbook_for_a_full_store_runs_through(deleted):
    scene = Scene(data=LIMITS)
    puts = (scene.ask("Put", pb.PutRequest(key=b"k%d" % n, value=VALUE)) for n in range(100))
    assert NO_SPACE in puts
    status = scene.ask("Status")
    assert [each.memberID for each in scene.ask("Alarm").alarms] == [status.header.member_id]
    scene.ask("DeleteRange", pb.DeleteRangeRequest(key=b"k", range_end=deleted))
    revision = scene.ask("Status").header.revision
    assert scene.ask("Compact", pb.CompactionRequest(revision=revision)).header
    assert scene.ask("Defragment") == DefragmentResponse()
    assert scene.ask("Status").dbSize < status.dbSize


def test_etcds_size_has_the_data_of_all_protocols():
    scene = Scene(data=LIMITS)
    fill(scene.solo.connect())
    status = scene.ask("Status")
    assert status.dbSize >= status.dbSizeQuota


def test_an_ensemble_without_keys_gets_none_for_the_alarm(world, client):
    assert not world.replica.state.keys.in_use


def test_the_lowest_bound_of_all_members_applies():
    bound = DataBound(ReplicatedState.founded(), 1, 900, OperatorLog())
    bound.on_ping(2, 500, [2, 3])
    bound.on_ping(3, 0, [2, 3])  # 3 has no bound
    assert bound.bytes_max == 500
    bound.on_ping(3, 700, [3])  # 2 has left the ensemble
    assert bound.bytes_max == 700


def test_the_bound_of_the_last_other_member_goes_with_it():
    stage = begin(voters=2, reconfig=1)
    leader, (other,) = leader_of(stage), followers_of(stage)
    member = stage.ensemble.members[other].replica.zab.member
    member.make_ping = lambda number: Ping(number, b"", BOUND)
    play(stage, f"client a {leader.sid} super", "run 1s")
    assert leader.replica.backend.bound.bytes_max == BOUND
    play(stage, f"ask a reconfig -{other}", f"kill {other}", "run 1s")
    assert leader.replica.backend.bound.bytes_max == 0


def test_the_size_follows_from_the_data_alone():
    state = states.filled()
    states.create(state, "/gone", b"data", (ACL(1, "ip", "10.0.0.1"),))
    states.apply(state, DeleteTxn("/gone"))
    writer = snapshot.SnapshotWriter(state)
    assert stored_bytes(snapshot.load(iter(lambda: writer.next_chunk(9), None))) == stored_bytes(
        state
    )


def add_znode(state, number):
    states.create(state, f"/node-{number:010}", bytes(100))


def add_protected_ephemeral(state, number):
    states.apply(state, CreateSessionTxn(4000, b"%016d" % number), 1 << 56 | number)
    acl = (ACL(31, "digest", f"user-{number}:{number:028}"),)
    states.create(state, f"/node-{number:010}", b"", acl, 1 << 56 | number)


def add_key(state, number):
    states.write(state, ETCD, pb.PutRequest(key=b"key-%010d" % number, value=bytes(100)))


def add_leased_key(state, number):
    states.write(state, ETCD, pb.LeaseGrantRequest(ID=1 << 50 | number, TTL=60))
    states.write(state, ETCD, pb.PutRequest(key=b"key-%010d" % number, lease=1 << 50 | number))


@pytest.mark.parametrize("add", [add_znode, add_protected_ephemeral, add_key, add_leased_key])
def test_the_size_is_near_the_memory_that_the_data_takes(add):
    tracemalloc.start()
    try:
        state = ReplicatedState.founded()
        for number in range(1, 2000):
            add(state, number)
        for keys in state.keys.spaces.values():
            keys.compact(keys.revision)
        memory = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.8 < stored_bytes(state) / memory < 1.5
