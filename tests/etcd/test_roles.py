"""zkpy/etcd/auth.py, permissions.py, users.py: changes of users and roles, and who may ask."""

from base64 import b64encode

import bcrypt
import pytest

from tests.etcd.scene import BY_NAME, Caller, Scene
from tests.etcd.test_auth import (  # noqa: F401
    DENIED,
    EMPTY,
    anna,
    cheap_passwords,
    in_one_batch,
    login,
)
from tests.server.rights.rules import ETCD as RULES
from tests.server.rights.rules import LEASE, May
from zkpy.etcd import auth, users
from zkpy.etcd.permissions import INVALID_CHANGE
from zkpy.etcd.users import USER_NOT_FOUND, Ranges, StoredUser, is_password_of
from zkpy.replica.keys.authorization import ANY_KEY
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.keys.refusals import NO_LEADER, NO_SPACE, TOO_MANY_REQUESTS, Refusal
from zkpy.state.keys.row import value_of
from zkpy.wire import etcd
from zkpy.wire import etcd_admin as admin
from zkpy.wire.etcd import PutRequest, RangeRequest, RequestOp, TxnRequest

OK = (0, "")


@pytest.fixture
def token(anna):  # noqa: F811
    """She may read r..s, write w..x, and read and write b."""
    return anna


def status(scene, name, request=None, token=None):
    return scene.start(name, request, token).status


def as_certified(scene, subject, name, request=None):
    call = Caller(scene, BY_NAME[name])
    call.subject = subject
    scene.api.start(call, call.method.handler, request or call.method.request())
    scene.run()
    return call.status


def grant(key, end=b"", role="anna", kind=0):
    perm = admin.Permission(permType=kind, key=key, range_end=end)
    return "RoleGrantPermission", admin.AuthRoleGrantPermissionRequest(name=role, perm=perm)


def revoke(key, end=b""):
    request = admin.AuthRoleRevokePermissionRequest(role="anna", key=key, range_end=end)
    return "RoleRevokePermission", request


def give(role, user="anna"):
    return "UserGrantRole", admin.AuthUserGrantRoleRequest(user=user, role=role)


def take(role, user="anna"):
    return "UserRevokeRole", admin.AuthUserRevokeRoleRequest(name=user, role=role)


def roles_of(scene, name="anna"):
    return list(scene.ask("UserGet", admin.AuthUserGetRequest(name=name)).roles)


def permitted(scene, role="anna"):
    found = scene.ask("RoleGet", admin.AuthRoleGetRequest(role=role)).perm
    return [(each.key, each.range_end) for each in found]


# --- who may ask


def test_each_method_is_refused_to_those_whom_its_rule_leaves_out(scene, token):
    """tests/server/rights sends the same requests to real members in all their states."""
    scene.ask("LeaseGrant", etcd.LeaseGrantRequest(ID=LEASE, TTL=100))
    scene.ask("Put", PutRequest(key=b"secret/7", lease=LEASE))
    for name, (may, request) in RULES.items():
        method = BY_NAME[name := name.partition("/")[2]]
        if method.stream is None and may is not May.ANYONE:
            assert status(scene, name, request, "")[1] == EMPTY[1], name
            is_denied = status(scene, name, request, token)[1] == DENIED[1]
            assert is_denied == (may is not May.USER), name


def test_a_user_sees_the_own_record_and_roles_and_the_alarms(scene, token):
    for request in (
        ("UserGet", admin.AuthUserGetRequest(name="anna")),
        ("RoleGet", admin.AuthRoleGetRequest(role="anna")),
        ("Alarm", admin.AlarmRequest(action=admin.AlarmAction.GET)),
        ("LeaseTimeToLive", etcd.LeaseTimeToLiveRequest(ID=5)),
    ):
        assert (status(scene, *request, token), status(scene, *request, "")) == (OK, EMPTY)


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (RequestOp(request_range=RangeRequest(key=b"r")), OK),
        (RequestOp(request_range=RangeRequest(key=b"w")), DENIED),
        (RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=b"w")), OK),
        (RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=b"r")), DENIED),
        (RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=b"w", prev_kv=True)), DENIED),
    ],
)
def test_each_kind_of_operation_in_a_transaction_needs_its_permission(
    scene, token, operation, expected
):
    assert status(scene, "Txn", TxnRequest(success=[operation]), token) == expected


def test_a_malformed_request_is_named_as_such_before_its_rights_are_checked(scene, token):
    assert "key is not provided" in status(scene, "Put", PutRequest(), token)[1]
    assert "not found" in status(scene, "Txn", TxnRequest(success=[RequestOp()]), token)[1]


def test_the_keys_of_a_lease_need_reading_to_be_listed_and_writing_to_be_ended(scene, token):
    for lease, key in ((5, b"r"), (6, b"w")):
        scene.ask("LeaseGrant", etcd.LeaseGrantRequest(ID=lease, TTL=100))
        scene.ask("Put", PutRequest(key=key, lease=lease))

    def look(lease, keys):
        asked = etcd.LeaseTimeToLiveRequest(ID=lease, keys=keys)
        return status(scene, "LeaseTimeToLive", asked, token)

    assert [look(5, True), look(6, True), look(6, False), look(7, True)] == [OK, DENIED, OK, OK]
    ends = [status(scene, "LeaseRevoke", etcd.LeaseRevokeRequest(ID=n), token) for n in (5, 6)]
    assert ends == [DENIED, OK]


def test_a_lease_is_not_revoked_behind_the_key_of_another_user_in_the_log(scene, token):
    scene.ask("UserAdd", admin.AuthUserAddRequest(name="ben", password="pw"))
    scene.ask("RoleAdd", admin.AuthRoleAddRequest(name="ben"))
    scene.ask(*grant(b"secret", role="ben", kind=1))
    scene.ask(*give("ben", "ben"))
    scene.ask("LeaseGrant", etcd.LeaseGrantRequest(ID=5, TTL=100))
    own = "Put", PutRequest(key=b"w", lease=5), token
    attach = "Put", PutRequest(key=b"secret", lease=5), login(scene, "ben")
    assert in_one_batch(scene, own, attach) == [OK, DENIED]


def test_the_name_in_a_certificate_is_a_user_with_the_rights_of_that_name(scene, token):
    read = "Range", RangeRequest(key=b"r")
    assert as_certified(scene, "anna", *read) == OK
    assert as_certified(scene, "nobody", *read) == DENIED
    assert as_certified(scene, "nobody", "UserList") == USER_NOT_FOUND
    assert as_certified(scene, "nobody", "RoleGet", admin.AuthRoleGetRequest(role="anna")) != OK
    scene.ask("LeaseGrant", etcd.LeaseGrantRequest(ID=5, TTL=100))
    scene.ask("Put", PutRequest(key=b"w", lease=5))
    assert as_certified(scene, "nobody", "LeaseRevoke", etcd.LeaseRevokeRequest(ID=5)) == DENIED
    scene.api.requires_login = True
    assert as_certified(scene, "root", "AuthDisable") == OK, "it can still call afterwards"


# --- changes


@pytest.mark.parametrize(
    ("name", "asked", "refusal"),
    [
        ("UserDelete", admin.AuthUserDeleteRequest(name="root"), INVALID_CHANGE),
        ("RoleDelete", admin.AuthRoleDeleteRequest(role="root"), INVALID_CHANGE),
        (*take("root", "root"), INVALID_CHANGE),
        ("UserAdd", admin.AuthUserAddRequest(name=""), EMPTY),
        ("UserAdd", admin.AuthUserAddRequest(name="anna", password="other"), auth.USER_EXISTS),
        ("UserDelete", admin.AuthUserDeleteRequest(name="ben"), USER_NOT_FOUND),
        ("RoleAdd", admin.AuthRoleAddRequest(name=""), auth.ROLE_EMPTY),
        ("RoleAdd", admin.AuthRoleAddRequest(name="anna"), auth.ROLE_EXISTS),
        ("RoleDelete", admin.AuthRoleDeleteRequest(role="none"), auth.ROLE_NOT_FOUND),
        (*give("none"), auth.ROLE_NOT_FOUND),
        (*give("anna"), OK),
        (*take("root"), auth.NOT_GRANTED),
        (*grant(b""), INVALID_CHANGE),
        (*grant(b"b", b"a"), INVALID_CHANGE),
        (*grant(b"b", b"b"), INVALID_CHANGE),
        (*revoke(b"r"), auth.PERMISSION_NOT_GRANTED),
        ("RoleGrantPermission", None, auth.PERMISSION_NOT_GIVEN),
        ("AuthEnable", None, OK),
        ("Authenticate", admin.AuthenticateRequest(password="pw"), EMPTY),
    ],
)
def test_a_change_that_is_wrong_or_already_made_stores_nothing(scene, token, name, asked, refusal):
    before = scene.api.keys.revision(ETCD_AUTH)
    assert status(scene, name, asked) == refusal
    assert scene.api.keys.revision(ETCD_AUTH) == before


def test_a_permission_is_replaced_or_revoked_by_its_exact_range(scene, token):
    for request in (grant(b"z", b"\0"), grant(b"w", b"x"), grant(b"r"), revoke(b"r", b"s")):
        assert status(scene, *request) == OK
    assert permitted(scene) == [(b"b", b""), (b"r", b""), (b"w", b"x"), (b"z", b"\0")]
    assert permitted(scene, "root") == [(b"", b"\0")]
    assert status(scene, "Put", PutRequest(key=b"w"), token) == DENIED
    assert status(scene, "Range", RangeRequest(key=b"r1"), token) == DENIED


def test_changes_that_overlap_all_take_effect(scene, token):
    """Each of them has read the user or the role before the others were applied."""
    for name in "xyz":
        scene.ask("RoleAdd", admin.AuthRoleAddRequest(name=name))
    scene.ask(*give("z"))
    password = "UserChangePassword", admin.AuthUserChangePasswordRequest(name="anna", password="n")
    gone = "RoleDelete", admin.AuthRoleDeleteRequest(role="z")
    changes = give("x"), give("y"), take("anna"), password, gone, grant(b"c"), revoke(b"b")
    assert in_one_batch(scene, *changes) == [OK] * len(changes)
    assert roles_of(scene) == ["x", "y"] and isinstance(login(scene, "anna", "n"), str)
    assert permitted(scene) == [(b"c", b""), (b"r", b"s"), (b"w", b"x")]
    assert list(scene.ask("RoleList").roles) == ["anna", "root", "x", "y"]


def test_users_are_not_switched_on_behind_the_removal_of_root(scene):
    scene.ask("UserAdd", admin.AuthUserAddRequest(name="root", password="pw"))
    assert login(scene, "root") == auth.NOT_ENABLED
    assert status(scene, *give("root", "root")) == OK, "this role need not be added"
    found = in_one_batch(scene, take("root", "root"), ("AuthEnable",))
    assert found == [OK, auth.NO_ROOT_ROLE] and not scene.api.users.enabled


@pytest.mark.parametrize("holders", [2, 3, 4])
def test_a_role_is_deleted_after_its_last_user_has_lost_it(scene, token, monkeypatch, holders):
    monkeypatch.setattr(auth, "BRANCH_MAX", 3)
    names = ["anna", *(f"u{number}" for number in range(1, holders))]
    for name in names[1:]:
        scene.ask("UserAdd", admin.AuthUserAddRequest(name=name))
        scene.ask(*give("anna", name))
    scene.ask("RoleDelete", admin.AuthRoleDeleteRequest(role="anna"))
    assert [roles_of(scene, name) for name in [*names, "root"]] == [*[[]] * holders, ["root"]]
    assert list(scene.ask("RoleList").roles) == ["root"]
    assert scene.api.keys.keyspace(ETCD_AUTH).history[-1].key == b"roles/anna"


def test_a_password_in_plain_text_beats_a_hash_and_options_alone_keep_it(scene, token):
    options = admin.UserAddOptions(no_password=False)
    asked = admin.AuthUserAddRequest(name="ben", password="pw", hashedPassword="!", options=options)
    assert status(scene, "UserAdd", asked) == OK and isinstance(login(scene, "ben"), str)


@pytest.mark.patches
def test_a_damaged_hash_fits_no_password_and_a_missing_one_takes_as_long(monkeypatch):
    assert not is_password_of(StoredUser(password=b"$2a$damaged"), "pw")
    hashed = []
    monkeypatch.setattr(users, "hash_password", lambda *it: hashed.append(it) or b"x")
    assert not is_password_of(StoredUser(), "pw") and hashed


def test_ranges_cover_what_their_permissions_cover_together(rng):
    """Each key of the small alphabet is tried by itself."""
    keys = [bytes([letter]) + end for letter in b"abcdef" for end in (b"", b"\0", b"\0\0")]
    bounds = keys[:-3:3]

    def inside(key, end):
        behind = b"z" if end == b"\0" else end or key + b"\0"
        return {each for each in keys if key <= each < behind}

    for _ in range(300):
        spans = [(rng.choice(bounds), rng.choice([b"", b"\0", *bounds])) for _ in range(3)]
        ranges = Ranges([admin.Permission(key=key, range_end=end) for key, end in spans])
        granted = set().union(*(inside(*each) for each in spans))
        for asked in ((key, end) for key in bounds for end in (b"", b"\0", *bounds)):
            assert not inside(*asked) or ranges.cover(*asked) == (inside(*asked) <= granted)


def test_a_role_is_not_deleted_over_a_change_of_its_user(scene, token):
    scene.ask("RoleAdd", admin.AuthRoleAddRequest(name="x"))
    gone = "RoleDelete", admin.AuthRoleDeleteRequest(role="anna")
    password = "UserChangePassword", admin.AuthUserChangePasswordRequest(name="anna", password="n")
    scene.ask(*give("x"))
    assert in_one_batch(scene, password, gone) == [OK, OK]
    assert roles_of(scene) == ["x"] and isinstance(login(scene, "anna", "n"), str)
    assert "anna" not in scene.ask("RoleList").roles


def test_a_user_with_a_hashed_password_can_change_it_or_lose_it(scene, token):
    hashed = b64encode(bcrypt.hashpw(b"old", bcrypt.gensalt(4))).decode()

    def change(**new):
        asked = admin.AuthUserChangePasswordRequest(name="anna", **new)
        return status(scene, "UserChangePassword", asked)

    assert change(hashedPassword=f"!{hashed}") == auth.NO_BCRYPT
    assert change(hashedPassword=hashed) == change(password="new") == OK
    assert isinstance(login(scene, "anna", "new"), str)
    assert change(hashedPassword=hashed) == change() == change(password="again") == OK
    assert isinstance(login(scene, "anna", "again"), str)
    assert change() == OK and not StoredUser.decode(stored(scene, b"users/anna")).password


def stored(scene, key):
    return value_of(scene.api.keys.keyspace(ETCD_AUTH).table.get(key))


def test_the_stamp_of_a_write_names_its_leases_and_whether_other_keys_matter(scene, token):
    """Only a user who may write every key needs no second look at the lease."""

    def use(token, lease):
        return scene.api.permit(Caller(scene, None, token), PutRequest(key=b"w", lease=lease))

    assert use(token, 0) is None
    assert use(scene.token, 5).user == ANY_KEY != use(token, 5).user
    assert use(token, 5).leases == [5]


@pytest.mark.patches
def test_a_login_that_cannot_be_stored_gives_no_token(scene, token):
    def refuse(*_):
        raise Refusal(*TOO_MANY_REQUESTS)

    scene.api.tokens.lease_for = refuse
    assert login(scene, "anna") == TOO_MANY_REQUESTS


def test_a_permitted_call_begins_at_once_and_a_refusal_needs_a_current_state(scene, token):
    def admits(token, request):
        return scene.api.admits(Caller(scene, None, token), request)

    assert admits(token, RangeRequest(key=b"r")) and not admits(token, RangeRequest(key=b"w"))
    before = scene.api.keys.last_number
    assert status(scene, "Range", RangeRequest(key=b"r", serializable=True), token) == OK
    assert scene.api.keys.last_number == before + 1
    for key, expected in ((b"r", OK), (b"w", DENIED)):
        before = scene.api.keys.last_number
        assert status(scene, "Range", RangeRequest(key=key), token) == expected
        assert scene.api.keys.last_number == before + 2, "the read, and a sync with the leader"


@pytest.mark.patches
def test_a_user_and_a_lease_are_looked_at_once_for_many_operations(scene, token, monkeypatch):
    scene.ask("LeaseGrant", etcd.LeaseGrantRequest(ID=5, TTL=100))
    puts = [RequestOp(request_put=PutRequest(key=b"w%d" % n, lease=5)) for n in range(9)]
    known, looks = scene.api.users._user("anna"), []
    monkeypatch.setattr(Ranges, "cover_keys", lambda *_: not looks.append(None))
    scene.api.permit(Caller(scene, None, token), TxnRequest(success=puts))
    assert len(looks) == 1 and scene.api.users._user("anna") is known


def test_a_member_that_has_never_had_a_leader_knows_no_rights():
    """Its empty state would let every client in."""
    scene = Scene(voters=(1, 2, 3))
    call = Caller(scene, None)
    assert not scene.api.admits(call, admin.MemberListRequest())
    assert scene.api.admits(call, admin.HealthCheckRequest())
    assert scene.start("Range", RangeRequest(key=b"a"), needs_leader=True).status == NO_LEADER
    assert scene.start("Check").status == OK
    assert Scene().start("Range", RangeRequest(key=b"a"), needs_leader=True).status == OK


def test_an_alarm_stops_writes_of_keys_but_no_change_of_rights(scene, token):
    alarm = admin.AlarmRequest(action=admin.AlarmAction.ACTIVATE, memberID=1, alarm=1)
    assert status(scene, "Alarm", alarm) == OK
    assert status(scene, "Put", PutRequest(key=b"a")) == NO_SPACE
    assert status(scene, "DeleteRange", etcd.DeleteRangeRequest(key=b"a")) == OK
    assert status(scene, *grant(b"c")) == OK
