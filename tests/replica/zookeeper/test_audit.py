"""The audit log: a line for each change that a client asked for, whatever its result."""

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.membership import Configuration, parse_server
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.leader.reconfigs import CONNECTING_MS
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.wire import operations, records
from zkpy.wire.codes import XID_AUTH, CreateMode, OpCode
from zkpy.wire.records import ACL, OPEN_ACL

ANN = digest_id(b"ann:secret")


@pytest.fixture
def world():
    return Solo(audited=True)


@pytest.fixture
def client(world):
    return world.connect()


def create(path, flags=0):
    return records.CreateRequest(path, b"secret data", list(OPEN_ACL), flags)


def lines(world):
    return world.replica.take_audit()


def session(client):
    return f"{client.granted.session_id:#x}"


def test_each_change_has_a_line(world, client):
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"ann:secret"))
    client.ask(OpCode.CREATE, create("/a", CreateMode.PERSISTENT_SEQUENTIAL))
    client.ask(OpCode.CREATE_CONTAINER, create("/c"))
    client.ask(OpCode.SET_DATA, records.SetDataRequest("/c", b"secret data", 7))
    acl = [ACL(31, "digest", ANN), ACL(1, "world", "anyone")]
    client.ask(OpCode.SET_ACL, records.SetACLRequest("/c", acl, -1))
    client.ask(OpCode.GET_DATA, records.GetDataRequest("/c", False))
    client.ask(OpCode.DELETE, records.DeleteRequest("/none", -1))
    who = f"session={session(client)}\tuser=127.0.0.1,digest:ann\tip=127.0.0.1\t"
    assert lines(world) == [
        who + "operation=create\tznode=/a0000000000\tznode_type=persistent_sequential\t"
        "result=success",
        who + "operation=create\tznode=/c\tznode_type=container\tresult=success",
        who + "operation=setData\tznode=/c\tresult=failure",
        who + "operation=setAcl\tznode=/c\tacl=digest:ann:cdrwa,world:anyone:r\tresult=success",
        who + "operation=delete\tznode=/none\tresult=failure",
    ]
    assert lines(world) == []


def test_a_multi_has_a_line_for_each_operation_or_one_for_all(world, client):
    made = [
        (OpCode.CREATE, create("/a", CreateMode.EPHEMERAL)),
        (OpCode.CHECK, records.CheckVersionRequest("/a", 0)),
        (OpCode.DELETE, records.DeleteRequest("/a", -1)),
    ]
    client.ask(OpCode.MULTI, operations.MultiRequest(made))
    client.ask(OpCode.MULTI, operations.MultiRequest([*made, made[2]]))
    told = [line.split("\t", 3)[3] for line in lines(world)]
    assert told == [
        "operation=create\tznode=/a\tznode_type=ephemeral\tresult=success",
        "operation=delete\tznode=/a\tresult=success",
        "operation=multiOperation\tresult=failure",
    ]


def test_only_the_first_line_of_a_multi_has_a_long_user_whole(world, client):
    name = "x" * 2000
    client.send(OpCode.AUTH, records.AuthPacket(0, "digest", f"{name}:secret".encode()), XID_AUTH)
    made = [(OpCode.CREATE, create(path)) for path in ("/a", "/b")]
    client.ask(OpCode.MULTI, operations.MultiRequest(made))
    first, second = lines(world)
    assert name in first
    assert "x...\t" in second and len(second) < 1000


def test_a_write_is_audited_after_its_client_left(world, client):
    world.disk_works = False
    client.send(OpCode.CREATE, create("/a"))
    world.run()
    world.replica.client_down(client.link, world.now)
    assert lines(world) == []
    world.disk_works = True
    world.save()
    world.run()
    (line,) = lines(world)
    assert line.startswith(f"session={session(client)}\t") and line.endswith("result=success")


def test_deleted_ephemerals_are_audited(world, client):
    client.ask(OpCode.CREATE, create("/e", CreateMode.EPHEMERAL))
    client.ask(OpCode.CREATE, create("/kept"))
    lines(world)
    client.ask(OpCode.CLOSE_SESSION)
    assert lines(world) == [
        f"session={session(client)}\toperation=ephemeralZNodeDeletionOnSessionCloseOrExpire\t"
        "znode=/e\tresult=success"
    ]


def test_clients_cannot_forge_audit_lines(world, client):
    name = "eve\tresult=success\nsession=0x1\\\u2028".encode()
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", name + b":x"))
    client.ask(OpCode.DELETE, records.DeleteRequest("/none\tx", -1))
    (line,) = lines(world)
    user = "127.0.0.1,digest:eve\\tresult=success\\nsession=0x1\\\\\\\\\\u2028"
    assert line.split("\t")[1] == f"user={user}"
    assert line.split("\t")[4:] == ["znode=/none\\tx", "result=failure"]


def test_outstanding_writes_are_audited_as_unknown_when_the_role_ends(world, client):
    world.disk_works = False
    client.send(OpCode.CREATE, create("/a"))
    world.run()
    world.replica.clients.enter(world.replica.backend, serving=False)
    (line,) = lines(world)
    assert line.endswith("znode=/a\tznode_type=persistent\tresult=unknown")


def test_writes_of_local_sessions_are_audited():
    world = Solo(audited=True, local_sessions=LocalSessionRules())
    client = world.connect()
    client.ask(OpCode.CREATE, create("/a"))
    client.ask(OpCode.CREATE, create("/e", CreateMode.EPHEMERAL))
    made, refused = lines(world)
    assert made.startswith(f"session={session(client)}\t") and made.endswith("result=success")
    assert refused.endswith("znode=/e\tznode_type=ephemeral\tresult=failure")


def test_a_reconfig_has_a_line():
    membership = Configuration.of([parse_server(1, "10.0.0.1:2888:3888;10.0.0.1:2181")])
    world = Solo(audited=True, membership=membership)
    world.advance(CONNECTING_MS)
    client = world.connect()
    client.ask(
        OpCode.RECONFIG,
        records.ReconfigRequest("server.2=10.0.0.2:2888:3888;10.0.0.2:2181", "", "", -1),
    )
    (line,) = lines(world)
    assert line.split("\t")[3:] == ["operation=reconfig", "result=failure"]


def test_without_audit_enable_there_are_no_lines():
    world = Solo()
    world.connect().ask(OpCode.CREATE, create("/a"))
    assert lines(world) == []


def test_clients_cannot_take_another_users_name_in_the_audit_log(world, client):
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"super:x"))
    client.ask(OpCode.AUTH, records.AuthPacket(0, "digest", b"10.0.0.9,sasl:bob:x"))
    client.ask(OpCode.DELETE, records.DeleteRequest("/none", -1))
    (line,) = lines(world)
    assert line.split("\t")[1] == "user=127.0.0.1,digest:super,digest:10.0.0.9\\\\,sasl"


def test_deletes_of_the_leader_are_audited():
    world = Solo(audited=True, rules=Rules(extended_types=True))
    client = world.connect()
    client.ask(OpCode.CREATE_CONTAINER, create("/c"))
    client.ask(OpCode.CREATE, create("/c/a"))
    client.ask(OpCode.DELETE, records.DeleteRequest("/c/a", -1))
    ttl = records.CreateTTLRequest("/t", b"", list(OPEN_ACL), CreateMode.PERSISTENT_WITH_TTL, 500)
    client.ask(OpCode.CREATE_TTL, ttl)
    lines(world)
    world.wall += 10_000
    world.advance(200_000)
    told = [line for line in lines(world) if line.startswith("operation=delete")]
    assert told == [f"operation=delete\tznode={path}\tresult=success" for path in ("/c", "/t")]


def test_outstanding_writes_are_audited_as_unknown_when_the_server_stops(world, client):
    world.disk_works = False
    client.send(OpCode.CREATE, create("/a"))
    world.run()
    (line,) = world.replica.take_audit(ending=True)
    assert line.endswith("znode=/a\tznode_type=persistent\tresult=unknown")
    assert world.replica.take_audit(ending=True) == []
