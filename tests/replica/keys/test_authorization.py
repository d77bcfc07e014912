"""zkpy/replica/keys/authorization.py: stamps, and writes that the leader sends back."""

import pytest

from zkpy.replica.keys.authorization import (
    ANY_KEY,
    LEASES_MAX,
    STAMP,
    LeaseUse,
    RightsChanges,
    find_stamp,
    read_stamp,
    stamp,
)
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.codes import OpCode
from zkpy.wire.consul import ConsulRequest, Operation
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest
from zkpy.wire.protobuf_message import layout_of
from zkpy.wire.records import OPEN_ACL, CreateRequest
from zkpy.wire.txn import KeysTxn

PUT = keyspaces.write(ETCD, PutRequest(key=b"a"))


def test_a_stamp_leaves_the_request_as_it_is():
    stamped = stamp(PUT, 9, LeaseUse(3, [-1, 5]))
    assert read_stamp(stamped) == [9, 3, -1, 5] and read_stamp(PUT) == []
    assert keyspaces.request_of(stamped) == PutRequest(key=b"a")


def test_no_request_has_the_field_of_the_stamp():
    for kind in keyspaces.Write.__args__:
        assert all(field.number != 15 for field in layout_of(kind).fields)


def test_a_new_leader_trusts_no_earlier_state():
    changes = RightsChanges(10)
    for space in (ETCD, CONSUL):
        assert changes.is_outdated(space, [9], 0) and not changes.is_outdated(space, [10], 0)
        assert not changes.is_outdated(space, [], 0)


def test_logins_and_other_writes_change_no_rights():
    changes = RightsChanges(10)
    changes.on_proposed(PUT, [10], 11)
    changes.on_proposed(keyspaces.write(ETCD_AUTH, LeaseGrantRequest(ID=1)), [10], 12)
    assert not changes.is_outdated(ETCD, [10], 0)
    changes.on_proposed(keyspaces.write(ETCD_AUTH, PutRequest(key=b"enabled")), [10], 13)
    assert changes.is_outdated(ETCD, [12], 0) and not changes.is_outdated(CONSUL, [10], 0)


def test_only_the_keys_of_other_users_change_the_right_to_a_lease():
    changes = RightsChanges(10)
    changes.on_proposed(PUT, [10, 1, 7], 11)
    assert not changes.is_outdated(ETCD, [10, 1, 7], 0)
    assert not changes.is_outdated(ETCD, [10, ANY_KEY, 7], 0)
    assert not changes.is_outdated(ETCD, [10, 2, 8], 0)
    assert changes.is_outdated(ETCD, [10, 2, 8, 7], 0)
    changes.on_proposed(PUT, [11, 2, 7], 12)
    changes.on_proposed(PUT, [11, 2, 7], 13)
    assert changes.is_outdated(ETCD, [10, 2, 7], 0)
    assert not changes.is_outdated(ETCD, [11, 2, 7], 0)


def test_a_leader_that_forgets_leases_trusts_no_earlier_state():
    changes = RightsChanges(0)
    for lease in range(1, LEASES_MAX + 3):
        changes.on_proposed(PUT, [0, 1, lease], lease)
    assert len(changes._uses) < LEASES_MAX and changes.is_outdated(ETCD, [0, 2, 1], 0)


@pytest.mark.parametrize(
    ("path", "is_stored"), [("/zkpy/kv/shop", False), ("/zkpy/kv", False), ("/other", True)]
)
def test_a_write_of_consul_is_judged_behind_a_change_of_its_znodes(world, client, path, is_stored):
    """The create is in the log, but not yet applied, when the write arrives."""
    for parent in ("/zkpy", "/zkpy/kv"):
        if path.startswith(f"{parent}/"):
            client.create(parent, b"")
    keys, judged = world.replica.keys, []

    def judge():
        judged.append(path in world.replica.state.tree.nodes)
        if judged[-1]:
            raise Refusal(7, "denied")

    world.disk_works = False
    client.send(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0))
    world.run()
    keys.write(ConsulRequest(operations=[Operation(key=b"a")]), world.now, CONSUL, judge)
    world.run()
    assert judged == [False]
    world.save()
    world.disk_works = True
    world.run()
    assert bool(keys.count(CONSUL)) == is_stored


def test_a_request_without_fields_has_its_stamp():
    assert read_stamp(stamp(keyspaces.write(ETCD, LeaseGrantRequest()), 9, None)) == [9]


def test_the_stamp_of_a_reconfig_is_a_number_of_its_own_scheme():
    assert find_stamp((("sasl", "7"), (STAMP, "x"), (STAMP, "9"))) == [9]


def test_a_change_of_users_is_judged_like_any_write_and_ends_what_is_known_of_leases():
    changes = RightsChanges(10)
    changes.on_proposed(PUT, [10, 1, 7], 11)
    changes.on_proposed(keyspaces.write(ETCD_AUTH, PutRequest(key=b"enabled")), [11], 12)
    assert changes.is_outdated(ETCD_AUTH, [11], 0) and not changes._uses


def test_only_a_whole_field_with_the_tag_is_a_stamp():
    assert read_stamp(keyspaces.write(ETCD, PutRequest(key=b"a long key"))) == []
    assert read_stamp(KeysTxn(PUT.space, PUT.rules, PUT.operation, b"\x79cut")) == []
