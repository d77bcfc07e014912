"""The audit log has each change of etcd's and Consul's clients, and no value or password."""

import logging
import uuid

import pytest

from tests.etcd.scene import Scene
from tests.server.all_ports import serving
from zkpy.base.audit_lines import VALUE_MAX, audit_line
from zkpy.base.data_limits import DataLimits
from zkpy.etcd.audit import CHANGES
from zkpy.etcd.methods import METHODS
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest

LOOPS = ["uvloop"]
ETCDS_READS = """
    Range RangeStream Watch LeaseKeepAlive LeaseTimeToLive LeaseLeases MemberList Status Defragment
    Hash HashKV Snapshot Downgrade AuthStatus Authenticate UserGet UserList RoleGet RoleList Check
    Leader Observe
    """.split()


@pytest.fixture
def take(caplog):
    """Returns the lines of a protocol since the last call, without their protocol and address."""
    caplog.set_level(logging.INFO, "zkpy.audit")

    def take(protocol):
        head = f"protocol={protocol}\t"
        lines = [line.removeprefix(head) for line in caplog.messages if line.startswith(head)]
        caplog.clear()
        return [line.replace("\tip=127.0.0.1", "", 1).replace("\t", " ") for line in lines]

    return take


def test_each_method_of_etcd_is_audited_or_changes_nothing():
    for method in METHODS:
        name = method.name.rpartition("/")[2]
        assert (name in CHANGES) != (name in ETCDS_READS), name
        assert all(hasattr(method.request(), field) for field in CHANGES.get(name, ())), name


async def test_changes_of_etcds_keys(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.etcd("lease/grant", ID=0xAB, TTL=60)
        await clients.etcd("kv/put", key=b"a\tb\n\xff", value=b"secret", lease=0xAB)
        await clients.etcd("kv/range", key=b"a")
        await clients.etcd("kv/put", status=404, key=b"b", lease=1)
        await clients.etcd(
            "kv/txn",
            compare=[{"key": b"none", "target": "VERSION", "version": 1}],
            success=[{"request_put": {"key": b"won"}}],
            failure=[
                {"request_range": {"key": b"a"}},
                {"request_txn": {"success": [{"request_put": {"key": b"lost"}}]}},
                {"request_delete_range": {"key": b"a", "range_end": b"b"}},
            ],
        )
        assert take("etcd") == [
            "user= operation=LeaseGrant lease=ab ttl=60 result=success",
            r"user= operation=Put key=a\tb\n\udcff lease=ab result=success",
            "user= operation=Put key=b lease=1 result=failure",
            "user= operation=Put key=won result=failure",
            "user= operation=Put key=lost result=success",
            "user= operation=DeleteRange key=a range_end=b deleted=1 result=success",
        ]


async def test_the_keys_of_a_lease_or_session_that_a_client_ends(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.etcd("lease/grant", ID=0xAB, TTL=60)
        await clients.etcd("kv/put", key=b"a", lease=0xAB)
        await clients.etcd("lease/revoke", ID=0xAB)
        await clients.etcd("kv/compaction", revision=2)
        assert sorted(take("etcd")[2:]) == [
            "operation=leaseEnd lease=ab key=a result=success",
            "user= operation=Compact revision=2 result=success",
            "user= operation=LeaseRevoke lease=ab result=success",
        ]
        session = (await clients.consul("PUT", "session/create", {"TTL": "1h"}))["ID"]
        await clients.consul("PUT", f"kv/b?acquire={session}", b"")
        await clients.consul("PUT", f"session/destroy/{session}")
        assert sorted(take("consul")[2:]) == [
            f"operation=sessionEnd session={session} key=b result=success",
            f"user= operation=destroy-session session={session} result=success",
        ]


async def test_changes_of_etcds_users_and_the_user_of_a_change(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.switch_on_etcds_users()
        lines = take("etcd")
        assert lines[0] == "user= operation=UserAdd name=root result=success"
        assert "name=app permission=READ key=/app/ range_end=/app0 result=success" in lines[6]
        assert len(lines) == 9 and not any("pw" in line for line in lines)
        for path in ("/app/own/a", "/app/a"):
            await clients.console("etcd/create", path=path, data="", login=["ann", "pw"])
        assert [line for line in take("etcd") if line.startswith("user=ann")] == [
            "user=ann operation=Put key=/app/own/a result=success",
            "user=ann operation=Put key=/app/a result=failure",
        ]


async def test_changes_of_consuls_keys_and_services(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.consul("PUT", "kv/a%09b", b"secret", token="ann:pw")
        await clients.consul("PUT", "kv/a%09b?cas=0", b"secret")
        await clients.consul("GET", "kv/a%09b")
        verbs = [{"KV": {"Verb": verb, "Key": "a"}} for verb in ("get-tree", "delete-tree")]
        await clients.consul("PUT", "txn", verbs)
        service = {"Name": "web", "ID": "web-1", "Check": {"TTL": "1h"}}
        await clients.consul("PUT", "agent/service/register", service)
        await clients.consul("PUT", "agent/check/pass/service:web-1")
        await clients.consul("PUT", "agent/service/deregister/other", status=404)
        await clients.consul("PUT", "agent/service/register", b"{", status=400)
        entity = {"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "db"}}
        await clients.consul("PUT", "catalog/register", entity)
        assert take("consul") == [
            r"user=digest:ann operation=set key=a\tb result=success",
            r"user= operation=cas key=a\tb result=failure",
            "user= operation=delete-tree key=a result=success",
            "user= operation=agent/service/register name=web id=web-1 result=success",
            "user= operation=agent/service/deregister id=other result=failure",
            "user= operation=agent/service/register result=failure",
            "user= operation=catalog/register node=n service=db result=success",
        ]


async def test_a_long_key_is_cut_so_that_the_log_drops_no_line(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.etcd("kv/put", key=b"\xff" * 1_000_000)
        key = r"\udcff" * VALUE_MAX + r"\...(1000000 characters)"
        assert take("etcd") == [f"user= operation=Put key={key} result=success"]


def test_users_are_not_cut_and_quotation_marks_are_not_escaped():
    users = "a" * VALUE_MAX + ",digest:ann"
    line = audit_line([("user", users), ("key", "'\"\\'\n\u2028ä")])
    assert line.split("\t") == [f"user={users}", r"""key='"\\'\n\u2028ä"""]


async def test_a_line_says_which_alarm_or_service_it_is_about(tmp_path, take):
    async with serving(tmp_path, "audit.enable=true") as clients:
        await clients.etcd("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=26)
        assert take("etcd") == [
            "user= operation=Alarm action=ACTIVATE alarm=NOSPACE member=1a result=success"
        ]
        await clients.consul("PUT", "agent/service/register", {"Name": "web", "Node": 1})
        assert take("consul") == ["user= operation=agent/service/register name=web result=success"]


def test_the_keys_of_an_expired_lease_or_session():
    scene = Scene(audited=True)
    keys = scene.solo.replica.keys
    scene.ask("LeaseGrant", LeaseGrantRequest(ID=0xAB, TTL=10))
    scene.ask("Put", PutRequest(key=b"a", lease=0xAB))
    session = str(uuid.UUID(int=1))
    create = Operation(verb=Verb.CREATE_SESSION, session=session, ttl_s=10)
    lock = Operation(verb=Verb.LOCK, key=b"b", session=session)
    keys.write(ConsulRequest(operations=[create, lock]), scene.solo.now, CONSUL)
    scene.advance(30_000)
    assert [line.replace("\t", " ") for line in scene.solo.replica.take_audit()] == [
        "protocol=etcd operation=leaseExpiry lease=ab result=success",
        "protocol=etcd operation=leaseExpiry lease=ab key=a result=success",
        f"protocol=consul operation=sessionExpiry session={session} result=success",
        f"protocol=consul operation=sessionExpiry session={session} key=b result=success",
    ]


def test_a_compaction_by_the_leader():
    scene = Scene(audited=True, data=DataLimits(retention="10s"))
    scene.ask("Put", PutRequest(key=b"a"))
    scene.advance(30_000)
    assert list(scene.solo.replica.take_audit()) == [
        "protocol=etcd\toperation=autoCompaction\trevision=2\tresult=success"
    ]
