"""zkpy/server/etcd/console_keys.py: keys, locks and elections in the web console."""

from zkpy.consul.steps import finish
from zkpy.replica.status import Tables
from zkpy.server.etcd.console_keys import show_keys
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest
from zkpy.wire.etcd_admin import (
    AuthRoleAddRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
    CampaignRequest,
    LockRequest,
)


def test_keys_and_holders(scene):
    tables = Tables(scene.solo.replica)
    assert finish(show_keys(tables, 0)) == []
    for lease in (0xA, 0xB):
        scene.ask("LeaseGrant", LeaseGrantRequest(ID=lease, TTL=60))
    scene.ask("Put", PutRequest(key=b"a", value="ä".encode() + b"\xff", lease=0xB))
    scene.ask("Lock", LockRequest(name=b"door", lease=0xB))
    scene.start("Lock", LockRequest(name=b"door", lease=0xA))
    scene.ask("Campaign", CampaignRequest(name=b"boss", lease=0xA, value=b"anna"))
    locks, keys = finish(show_keys(tables, 0))
    assert len([*show_keys(tables, 0)]) == 6, "a step for each lease, and each of its keys"
    assert locks["says"] == "2 held"
    assert locks["rows"] == [["boss", "anna", "a", "0"], ["door", "", "b", "1"]]
    assert keys["says"] == "4 keys"
    assert keys["rows"][:2] == [["a", "ä\ufffd", "b, 60 s"], ["boss/a", "anna", "a, 60 s"]]


def test_users_hide_keys_from_the_console(scene):
    scene.ask("Put", PutRequest(key=b"a"))
    scene.ask("UserAdd", AuthUserAddRequest(name="root", password="pw"))
    scene.ask("RoleAdd", AuthRoleAddRequest(name="root"))
    scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user="root", role="root"))
    tables = Tables(scene.solo.replica)
    assert finish(show_keys(tables, 0))
    scene.ask("AuthEnable")
    assert finish(show_keys(tables, 0)) == []
