"""The second ACL that guards the znodes of Consul's API against ZooKeeper's clients."""

import pytest

from tests.replica import lone_leader as ask
from tests.replica.lone_leader import ANONYMOUS, JANE, SUPER, Preparing, code_of
from zkpy.consul.catalog.check_signatures import ABOVE, NOBODY, PATH
from zkpy.replica.leader.consul_znodes import record_of_heartbeat, records_for
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.registration_paths import NAME_MAX, RECORDS
from zkpy.wire.codes import ErrorCode, Perm
from zkpy.wire.records import ACL, OPEN_ACL

JANES = ask.acl_for(Perm.ALL)


def planted(znodes):
    """`znodes` maps paths to ACLs.  Their ancestors are open."""
    world = Preparing()
    for path, acl in znodes.items():
        for each in reversed([*paths.lineage(path)]):
            if each not in world.state.tree.nodes:
                world.run(ask.create(each, acl=acl if each == path else None), identities=SUPER)
    return world


@pytest.mark.parametrize(
    ("znodes", "is_guarded"),
    [
        ({"/zkpy/kv": JANES}, True),
        ({"/zkpy/kv/shop": JANES}, True),
        ({"/zkpy/kv2": JANES}, False),
        ({"/services/web/a": JANES}, False),
        ({f"{RECORDS}/web/a": JANES, "/services/web/a": JANES}, True),
        ({f"{RECORDS}/shop%2Fweb/a": JANES, "/services/shop/web/a": JANES}, True),
        ({f"{RECORDS}/web/a": JANES, "/services/web/b": JANES}, False),
        ({f"{RECORDS}/web/a": ask.acl_for(Perm.READ), "/services/web/a": JANES}, False),
    ],
)
def test_only_its_owner_deletes_a_rule_or_the_instance_of_a_registration(znodes, is_guarded):
    delete = ask.delete([*znodes][-1])
    refusal = ErrorCode.NO_AUTH if is_guarded else ErrorCode.OK
    for who, code in ((ANONYMOUS, refusal), (JANE, ErrorCode.OK)):
        assert code_of(planted(znodes).propose(delete, identities=who)) == code


def test_the_longest_names_of_a_service_and_of_an_id_are_looked_for_and_no_longer_ones():
    name, id = "n" * NAME_MAX, "i" * 4 * NAME_MAX
    assert records_for(f"/services/{name}/{id}") == [f"{RECORDS}/{name}/{id}"]
    assert records_for(f"/services/{name}n/{id}") == records_for(f"/services/web/{id}i") == []


@pytest.mark.parametrize(
    ("path", "acl", "is_kept"),
    [
        (ABOVE, NOBODY, True),
        (PATH, NOBODY, True),
        (PATH, (ACL(1, "world", "anyone"),), False),
        (f"{ABOVE}2", NOBODY, False),
    ],
)
def test_only_an_acl_that_hides_the_members_key_cannot_be_set(path, acl, is_kept):
    world = planted({path: list(acl)})
    world.run(ask.set_acl(path), identities=SUPER)
    tree = world.state.tree
    expected = (acl, 0) if is_kept else (OPEN_ACL, 1)
    assert (tree.acl_of(path), zn.aversion(tree.nodes[path])) == expected


def test_a_heartbeat_needs_the_right_to_write_its_registration_if_there_is_one():
    world = planted({f"{RECORDS}/web/a": JANES})
    for name, who, code in (
        ("a:beat", ANONYMOUS, ErrorCode.NO_AUTH),
        ("a:beat", JANE, ErrorCode.OK),
        ("b:beat", ANONYMOUS, ErrorCode.OK),
        ("a", ANONYMOUS, ErrorCode.NODE_EXISTS),
    ):
        assert code_of(world.propose(ask.create(f"{RECORDS}/web/{name}"), identities=who)) == code


@pytest.mark.parametrize("step", [ask.delete("/a\0"), ask.create("/a\0/b")])
def test_a_path_with_a_null_character_is_a_bad_argument(step):
    assert code_of(Preparing().propose(step)) == ErrorCode.BAD_ARGUMENTS


def test_only_the_heartbeat_of_a_service_has_a_registration():
    assert record_of_heartbeat("/a/b:c") == ""
