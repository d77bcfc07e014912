"""zkpy/etcd/users.py, auth.py, permissions.py: users, roles, tokens."""

import random
from base64 import b64encode

import bcrypt
import pytest

from tests.etcd.scene import BY_NAME, Caller
from tests.etcd.test_long_txns import nested, put
from tests.simulator.script import Stage
from zkpy.etcd import auth, users
from zkpy.etcd.leases import LISTED_AT_ONCE
from zkpy.etcd.permissions import LOGIN_REQUIRED, WOULD_LOCK_OUT
from zkpy.etcd.users import Ranges
from zkpy.simulator.keys import KeysPort
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.state.keys.row import pack
from zkpy.state.keys.table import SortedRows
from zkpy.wire.etcd import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    WatchCreateRequest,
    WatchRequest,
)
from zkpy.wire.etcd_admin import (
    AuthenticateRequest,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest,
    AuthStatusRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
    CampaignRequest,
    LeaderRequest,
    LockRequest,
    Permission,
    ProclaimRequest,
    ResignRequest,
    UnlockRequest,
    UserAddOptions,
)

DENIED = (7, "etcdserver: permission denied")
INVALID = (16, "etcdserver: invalid auth token")
EMPTY = (3, "etcdserver: user name is empty")


@pytest.fixture(autouse=True)
def cheap_passwords(monkeypatch):
    monkeypatch.setattr(users, "_SCRYPT_COST", 2)


def login(scene, name, password="pw"):
    answer = scene.ask("Authenticate", AuthenticateRequest(name=name, password=password), token="")
    return answer if isinstance(answer, tuple) else answer.token


@pytest.fixture
def anna(scene):
    """Users are on; `scene.token` is root's, this is the token of a user with few rights."""
    for name in ("root", "anna"):
        scene.ask("UserAdd", AuthUserAddRequest(name=name, password="pw"))
        scene.ask("RoleAdd", AuthRoleAddRequest(name=name))
        scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user=name, role=name))
    for kind, key, end in ((0, b"r", b"s"), (1, b"w", b"x"), (2, b"b", b"")):
        perm = Permission(permType=kind, key=key, range_end=end)
        scene.ask("RoleGrantPermission", AuthRoleGrantPermissionRequest(name="anna", perm=perm))
    scene.ask("AuthEnable")
    scene.token = login(scene, "root")
    return login(scene, "anna")


@pytest.mark.parametrize(("last", "status"), [(b"w", (0, "")), (b"r", DENIED)])
def test_each_operation_of_a_long_transaction_needs_permission(scene, anna, last, status):
    request = nested([*(put(b"w%d" % number) for number in range(1000)), put(last)])
    assert scene.start("Txn", request, token=anna).status == status
    assert scene.start("Txn", request, token="").status == EMPTY


def test_too_long_a_transaction_is_refused_before_its_rights_are_checked(scene, anna):
    request = nested([put(b"r")] * 25_000)
    assert "maxRequestWork" in scene.start("Txn", request, token=anna).status[1]


def test_keys_need_permission(scene, anna):
    def ask(name, request):
        answer = scene.ask(name, request, token=anna)
        return answer == DENIED

    assert not ask("Range", RangeRequest(key=b"r1"))
    assert not ask("Range", RangeRequest(key=b"r", range_end=b"s"))
    assert ask("Range", RangeRequest(key=b"r", range_end=b"t"))
    assert ask("Range", RangeRequest(key=b"r", range_end=b"\0"))
    assert ask("Range", RangeRequest(key=b"w"))
    assert not ask("Put", PutRequest(key=b"w"))
    assert ask("Put", PutRequest(key=b"w", prev_kv=True))
    assert not ask("Put", PutRequest(key=b"b", prev_kv=True))
    assert ask("Put", PutRequest(key=b"b\0"))
    assert ask("Put", PutRequest(key=b"r"))
    assert not ask("DeleteRange", DeleteRangeRequest(key=b"w", range_end=b"x"))
    assert ask("DeleteRange", DeleteRangeRequest(key=b"w", range_end=b"y"))
    assert ask("Txn", TxnRequest(compare=[Compare(key=b"w")]))
    hidden = RequestOp(request_put=PutRequest(key=b"r"))
    assert ask("Txn", TxnRequest(failure=[RequestOp(request_txn=TxnRequest(failure=[hidden]))]))
    assert scene.ask("Lock", LockRequest(name=b"r"), token=anna) == (2, DENIED[1])


def test_watches_need_permission(scene, anna):
    stream = scene.start("Watch", token=anna)
    (created,) = stream.request(WatchRequest(create_request=WatchCreateRequest(key=b"r")))
    assert created.created and not created.canceled
    (refused,) = stream.request(WatchRequest(create_request=WatchCreateRequest(key=b"w")))
    assert (refused.watch_id, refused.canceled) == (-1, True)
    assert refused.cancel_reason == (
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    )


def test_a_new_user_has_no_token_of_an_earlier_one(scene, anna):
    scene.ask("UserDelete", AuthUserDeleteRequest(name="anna"))
    scene.ask("UserAdd", AuthUserAddRequest(name="anna", password="pw"))
    assert scene.ask("Range", RangeRequest(key=b"w"), token=anna)[1].endswith("invalid auth token")


def test_a_lease_with_foreign_keys_is_out_of_reach(scene, anna):
    scene.ask("LeaseGrant", LeaseGrantRequest(ID=5, TTL=100))
    assert scene.ask("Put", PutRequest(key=b"w", lease=5), token=anna).header
    scene.ask("Put", PutRequest(key=b"secret", lease=5))
    assert scene.ask("Put", PutRequest(key=b"w", lease=5), token=anna) == DENIED
    assert scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=5), token=anna) == DENIED
    asked = LeaseTimeToLiveRequest(ID=5, keys=True)
    assert scene.ask("LeaseTimeToLive", asked, token=anna) == DENIED
    assert scene.ask("LeaseLeases", token=anna) == DENIED
    stream = scene.start("LeaseKeepAlive", token=anna)
    stream.request(LeaseKeepAliveRequest(ID=5))
    assert stream.status == DENIED


def test_each_part_of_a_long_list_of_leases_needs_permission(scene, anna):
    count = 2 * LISTED_AT_ONCE + 1
    for lease in range(1, count + 1):
        scene.api.keys.write(LeaseGrantRequest(ID=lease, TTL=100), scene.solo.now)
    scene.ask("Put", PutRequest(key=b"r", lease=1))
    assert len(scene.ask("LeaseLeases", token=anna).leases) == count
    scene.ask("Put", PutRequest(key=b"secret", lease=count))
    assert scene.ask("LeaseLeases", token=anna) == DENIED


def test_only_users_that_ask_are_decoded(scene, anna):
    scene.ask("RoleAdd", AuthRoleAddRequest(name="new"))
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna).header
    assert list(scene.api.users._users) == ["anna"]


def test_leases_need_a_user(scene, anna):
    assert scene.ask("LeaseGrant", LeaseGrantRequest(ID=5, TTL=100), token="") == EMPTY
    assert scene.ask("LeaseGrant", LeaseGrantRequest(ID=5, TTL=100), token=anna).ID == 5
    for token, answer in ((anna, None), ("", EMPTY)):
        stream = scene.start("LeaseKeepAlive", token=token)
        stream.request(LeaseKeepAliveRequest(ID=5))
        assert stream.status == answer
    assert scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=5), token="") == EMPTY


def test_elections_need_permission(scene, anna):
    won = scene.ask("Campaign", CampaignRequest(name=b"secret", value=b"1")).leader
    refused = (2, DENIED[1])
    for token, answer in ((anna, refused), ("", (2, EMPTY[1]))):
        assert scene.ask("Resign", ResignRequest(leader=won), token=token) == answer
        assert scene.ask("Proclaim", ProclaimRequest(leader=won), token=token) == answer
        assert scene.ask("Unlock", UnlockRequest(key=won.key), token=token) == answer
        assert scene.ask("Leader", LeaderRequest(name=b"secret"), token=token) == answer
    assert scene.ask("Leader", LeaderRequest(name=b"secret")).kv
    assert scene.ask("Resign", ResignRequest(leader=won)).header


@pytest.mark.parametrize("name", ["UserList", "AuthDisable", "AuthStatus", "Compact", "HashKV"])
def test_management_is_for_root(scene, anna, name):
    assert scene.ask(name, token=anna) == DENIED
    assert scene.ask(name, token="") == EMPTY
    assert scene.ask(name, token="x.1.2.3") == INVALID


def test_passwords(scene, anna):
    failed = (3, "etcdserver: authentication failed, invalid user ID or password")
    assert login(scene, "anna", "wrong") == login(scene, "nobody") == failed
    scene.ask("UserAdd", AuthUserAddRequest(name="silent", password=""))
    scene.ask("UserChangePassword", AuthUserChangePasswordRequest(name="anna", password="new"))
    assert login(scene, "anna") == failed
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna) == INVALID
    anna = login(scene, "anna", "new")
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna).header


def test_tokens_end_without_use(scene, anna):
    for _ in range(5):
        scene.advance(200_000)
        assert scene.ask("Range", RangeRequest(key=b"r"), token=anna).header
    scene.advance(303_000)
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna) == INVALID


def test_tokens_end_with_the_user_and_the_switch(scene, anna):
    scene.ask("UserDelete", AuthUserDeleteRequest(name="anna"))
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna) == INVALID
    root = scene.token
    scene.ask("AuthDisable")
    assert scene.ask("Range", RangeRequest(key=b"r"), token="")
    scene.ask("AuthEnable")
    assert scene.ask("UserList", token=root) == INVALID


def test_a_deleted_role_leaves_its_users(scene, anna, monkeypatch):
    monkeypatch.setattr(auth, "BRANCH_MAX", 3)
    for number in range(7):
        name = f"u{number}"
        scene.ask("UserAdd", AuthUserAddRequest(name=name, password="pw"))
        scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user=name, role="anna"))
    scene.ask("RoleDelete", AuthRoleDeleteRequest(role="anna"))
    assert scene.ask("Range", RangeRequest(key=b"r"), token=anna) == DENIED
    assert all(
        scene.ask("UserGet", AuthUserGetRequest(name=f"u{number}")).roles == ()
        for number in range(7)
    )


def test_users_cannot_be_switched_on_without_root(scene):
    assert scene.ask("AuthEnable") == (9, "etcdserver: root user does not exist")
    scene.ask("UserAdd", AuthUserAddRequest(name="root", password="pw"))
    assert scene.ask("AuthEnable") == (9, "etcdserver: root user does not have root role")


def test_users_are_known_after_many_changes_and_a_compaction(scene):
    count = 100
    for number in range(count):
        scene.api.keys.write(PutRequest(key=b"roles/%d" % number), scene.solo.now, ETCD_AUTH)
    scene.api.keys.write(CompactionRequest(revision=count + 1), scene.solo.now, ETCD_AUTH)
    scene.run()
    for name in ("one", "other"):
        scene.ask("RoleAdd", AuthRoleAddRequest(name=name))
        scene.ask("UserAdd", AuthUserAddRequest(name=name))
        scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user=name, role=name))
        assert scene.api.users.has_role(name, name)


def test_new_rules_do_not_wait_for_thousands_of_watchers(scene):
    scene.ask("UserAdd", AuthUserAddRequest(name="anna"))
    scene.ask("UserGrantRole", AuthUserGrantRoleRequest(user="anna", role="root"))
    assert scene.api.users.has_role("anna", "root")
    stream, keys = scene.start("Watch"), scene.api.keys
    for _ in range(3200):
        stream.running.receive(WatchRequest(create_request=WatchCreateRequest(key=b"a")))
    gone = DeleteRangeRequest(key=b"\0", range_end=b"\0")
    for request, space in ((PutRequest(key=b"a"), ETCD), (gone, ETCD_AUTH)):
        keys.write(request, scene.solo.now, space)
        scene.solo.run()
        scene.api.deliver(scene.solo.now)
    assert keys.has_news and not scene.api.users.has_role("anna", "root")


def test_ranges_that_touch_are_one():
    spans = ((b"a", b"c"), (b"c", b"d"), (b"x", b""), (b"b", b"b5"), (b"y", b"\0"))
    ranges = Ranges([Permission(key=key, range_end=end) for key, end in spans])
    assert ranges.cover(b"a", b"d") and ranges.cover(b"c", b"") and ranges.cover(b"x", b"")
    assert ranges.cover(b"z", b"\0") and ranges.cover(b"yy", b"zz")
    assert not ranges.cover(b"a", b"d\0") and not ranges.cover(b"x", b"y")
    assert not ranges.cover(b"a", b"\0") and not ranges.cover(b"d", b"")


def test_many_keys_are_covered_as_each_one_is(seed):
    rng = random.Random(seed)
    names = [bytes([letter]) + end for letter in b"abcde" for end in (b"", b"\0")]
    for _ in range(500):
        spans = [(rng.choice(names), rng.choice([b"", b"\0", *names])) for _ in range(3)]
        ranges = Ranges([Permission(key=key, range_end=end) for key, end in spans])
        keys, rows = rng.sample(names, rng.randrange(5)), SortedRows()
        rows.extend([pack(key, 1, 1, 1, b"", 1) for key in sorted(keys)])
        assert ranges.cover_keys(rows) == all(ranges.cover(key, b"") for key in keys)


def in_one_batch(scene, *calls):
    """The statuses of calls that each begin before the ones in front of them are applied."""
    scene.solo.disk_works = False
    begun = [scene.start(*call) for call in calls]
    scene.solo.save()
    scene.solo.disk_works = True
    scene.run()
    return [call.status for call in begun]


def test_a_member_that_lacks_an_acknowledged_change_of_rights_waits_for_it():
    stage = Stage()
    stage.play("start voters=3")
    stage.play("until leader")
    stage.play("until serving")
    leader = stage.member("leader")
    behind = stage.ensemble.members[leader.sid % 3 + 1]

    def ask(member, name, request):
        port = KeysPort(member)
        call = Caller(port, BY_NAME[name])
        port.give(lambda: port.api.start(call, call.method.handler, request))
        stage.play("run 20ms")
        return call

    stage.play(f"block {leader.sid}>{behind.sid}")
    assert ask(leader, "RoleAdd", AuthRoleAddRequest(name="new")).status == (0, "")
    (current,) = ask(leader, "AuthStatus", AuthStatusRequest()).messages
    late = ask(behind, "AuthStatus", AuthStatusRequest())
    assert late.status is None
    stage.play("heal")
    stage.play("run 1s")
    assert [each.authRevision for each in late.messages] == [current.authRevision]


def test_a_write_behind_a_revocation_in_the_log_is_refused(scene, anna):
    revoke = "UserRevokeRole", AuthUserRevokeRoleRequest(name="anna", role="anna")
    assert in_one_batch(scene, revoke, ("Put", PutRequest(key=b"w"), anna)) == [(0, ""), DENIED]
    assert not scene.api.keys.count()


def test_a_write_behind_another_change_of_rights_is_stored_once(scene, anna):
    change = "RoleAdd", AuthRoleAddRequest(name="other")
    assert in_one_batch(scene, change, ("Put", PutRequest(key=b"w"), anna)) == [(0, "")] * 2
    assert scene.api.keys.revision(ETCD) == 2


def test_a_lease_is_not_revoked_behind_a_foreign_key_in_the_log(scene, anna):
    scene.ask("LeaseGrant", LeaseGrantRequest(ID=5, TTL=100))
    attach = "Put", PutRequest(key=b"secret", lease=5)
    revoke = "LeaseRevoke", LeaseRevokeRequest(ID=5), anna
    assert in_one_batch(scene, attach, revoke) == [(0, ""), DENIED]


@pytest.mark.parametrize("token", ["", "x.1.2.3", None])
def test_a_refused_candidate_leaves_no_lease(scene, anna, token):
    token = anna if token is None else token
    assert scene.ask("Lock", LockRequest(name=b"r"), token=token)[0] in (2, 16)
    assert scene.ask("Campaign", CampaignRequest(name=b"r"), token=token)[0] in (2, 16)
    assert not scene.api.keys.leases()


def test_a_watch_ends_with_its_right(scene, anna):
    stream = scene.start("Watch", token=anna)
    stream.request(WatchRequest(create_request=WatchCreateRequest(key=b"r")))
    scene.ask("RoleAdd", AuthRoleAddRequest(name="other"))
    scene.ask("Put", PutRequest(key=b"r"))
    scene.ask("UserRevokeRole", AuthUserRevokeRoleRequest(name="anna", role="anna"))
    scene.ask("Put", PutRequest(key=b"r"))
    told, ended = stream.news()
    assert told.events and not ended.events
    assert ended.canceled and ended.cancel_reason.endswith(DENIED[1])


def test_requests_behind_a_refused_watch_keep_their_order(scene, anna):
    stream = scene.start("Watch", token=anna)
    for key in (b"w", b"r", b"w", b"b"):
        stream.running.receive(WatchRequest(create_request=WatchCreateRequest(key=key)))
    assert [each.watch_id for each in stream.news()] == [-1, 0, -1, 1]


def test_the_list_of_members_needs_a_user(scene, anna):
    assert scene.ask("MemberList", token="") == EMPTY
    assert scene.ask("MemberList", token=anna).header


def test_a_password_may_come_as_a_hash(scene, anna):
    hashed = b64encode(bcrypt.hashpw(b"new", bcrypt.gensalt(4))).decode()
    scene.ask("UserAdd", AuthUserAddRequest(name="ben", hashedPassword=hashed))
    change = AuthUserChangePasswordRequest(name="anna", hashedPassword=hashed)
    assert scene.ask("UserChangePassword", change).header
    for name in ("anna", "ben"):
        assert login(scene, name, "") == login(scene, name, "pw") == auth.FAILED
        assert isinstance(login(scene, name, "new"), str)
    for wrong in ("!", b64encode(b"$2a$31$" + b"a" * 53).decode()):
        change = AuthUserChangePasswordRequest(name="anna", hashedPassword=wrong)
        assert scene.ask("UserChangePassword", change) == auth.NO_BCRYPT


def test_no_password_is_right_after_a_change_to_the_empty_one(scene, anna):
    scene.ask("UserAdd", AuthUserAddRequest(name="ben", options=UserAddOptions(no_password=True)))
    for name in ("anna", "ben"):
        scene.ask("UserChangePassword", AuthUserChangePasswordRequest(name=name))
        assert login(scene, name, "") == login(scene, name, "pw") == auth.FAILED
        scene.ask("UserChangePassword", AuthUserChangePasswordRequest(name=name, password="new"))
    assert isinstance(login(scene, "anna", "new"), str)
    assert login(scene, "ben", "new") == auth.FAILED


def test_a_required_login_closes_the_port_while_users_are_off(scene):
    scene.api.requires_login = True
    for name, request in (("Put", PutRequest(key=b"a")), ("UserAdd", AuthUserAddRequest(name="a"))):
        assert scene.ask(name, request) == LOGIN_REQUIRED
    stream = scene.start("Watch")
    (refused,) = stream.request(WatchRequest(create_request=WatchCreateRequest(key=b"a")))
    assert refused.canceled and scene.ask("Check").status
    certified = Caller(scene, BY_NAME["Put"])
    certified.subject = "kube-apiserver"
    scene.api.start(certified, certified.method.handler, PutRequest(key=b"a"))
    assert certified.news()[0].header.revision == 2


def test_a_required_login_is_met_by_users_who_then_stay_on(scene, anna):
    scene.api.requires_login = True
    assert scene.ask("Put", PutRequest(key=b"w"), token=login(scene, "anna")).header
    assert scene.ask("AuthDisable") == WOULD_LOCK_OUT
