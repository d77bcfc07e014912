"""The indexes of long ACLs and of many identities give the verdicts of single entries."""

import random

import pytest

from zkpy.state import acl as acls
from zkpy.state import grants, networks
from zkpy.state.acl import LongAcl, allowed, pack, pack_visible, unpack, visible
from zkpy.wire.records import ACL

NETWORKS = "10.0.0.7 10.0.0.0/29 10.0.0.8/29 010.0.0.9 0.0.0.0/0 ::/0 ::1 ::a00:7 bad".split()
NAMED = [("digest", f"{each}:x") for each in "abcdef"] + [("sasl", "ann"), ("x509", "CN=a")]
ENTRIES = [*NAMED, *[("ip", each) for each in NETWORKS], ("world", "anyone"), ("world", "else")]
ADDRESSES = "10.0.0.7 10.0.0.8 10.0.0.9 10.0.0.16 ::1 ::2 10.0.0.0/8 none".split()
IDENTITIES = [*NAMED * 3, *[("ip", each) for each in ADDRESSES], ("sasl", "super"), ("super", "")]


def test_a_list_allows_what_one_of_its_entries_allows_to_one_of_the_identities():
    rng, verdicts = random.Random(1), set()
    for _ in range(2000):
        entries = [ACL(rng.choice([0, 1, 2, 17, 31]), *rng.choice(ENTRIES)) for _ in range(8)]
        acl = unpack(pack(entries[: rng.randint(1, 8)]))
        who, perm = tuple(rng.sample(IDENTITIES, rng.randrange(8))), rng.choice([1, 2, 4, 24])
        expected = any(
            allowed((entry,), perm, some) for entry in acl for some in [(), *zip(who, strict=True)]
        )
        assert allowed(acl, perm, who) == expected
        assert pack_visible(acl, who) == pack(visible(tuple(acl), who))
        verdicts.add((type(acl) is LongAcl, expected))
    assert len(verdicts) == 4


def long_list(name="a"):
    return unpack(pack([ACL(1, "digest", f"{name}{number}:x") for number in range(acls.FEW + 1)]))


def test_long_lists_are_equal_by_their_entries():
    one = long_list()
    assert acls.are_equal(one, one) and acls.are_equal(one, long_list())
    for other in (long_list("b"), one[:1], None):
        assert not acls.are_equal(one, other) and not acls.are_equal(other, one)


def test_a_network_inside_another_takes_nothing_from_it():
    entries = [ACL(1, "ip", each) for each in ("10.0.0.0/8", "10.1.0.0/16", "10.0.0.0/9")]
    acl = unpack(pack(entries * 2))
    assert allowed(acl, 1, [("ip", "10.255.255.255")]) and not allowed(acl, 1, [("ip", "11.0.0.0")])


def test_a_client_is_one_address_and_no_network():
    for count in (1, 5):
        acl = unpack(pack([ACL(1, "ip", "10.0.0.0/8")] * count))
        assert not allowed(acl, 1, [("ip", "10.0.0.0/8")])


@pytest.mark.patches
def test_a_stored_list_is_indexed_packed_and_masked_once(monkeypatch):
    """A multi may check a list thousands of times."""
    pool, acl = acls.AclPool(), long_list()
    stored = pool.take(pack(acl), list(acl))
    checked = long_list("b")
    allowed(checked, 1, ())
    masked = pack_visible(checked, ())
    monkeypatch.setattr(grants, "index", None)
    assert not allowed(stored, 1, ()) and not allowed(checked, 1, ())
    assert pack(checked) is pack(checked) and pack_visible(checked, ()) is masked
    assert pool.take(pack(checked), checked) is checked


def test_permissions_with_the_same_entries_share_an_index():
    index = grants.index([ACL(31, "digest", "a:x"), ACL(1, "digest", "b:x")])
    assert len({id(each) for each in index.values()}) == 2


@pytest.mark.patches
def test_only_networks_of_a_usual_length_are_remembered():
    cache = networks._known_range_of
    cache.cache_clear()
    for text in ("ffff:" * 7 + "ffff/128", "0" * 40 + "1.0.0.0"):
        assert networks.range_of(text) and cache.cache_info().currsize == 1


def test_no_address_of_ipv6_lies_in_a_network_of_ipv4():
    assert not allowed((ACL(1, "ip", "10.0.0.0/8"),), 1, [("ip", "::a00:7")])


def test_an_administrator_sees_the_hashes_in_a_long_list_after_a_stranger_has_asked():
    acl = unpack(pack([*long_list(), ACL(16, "digest", "ann:hash")]))
    assert b"ann:x" in pack_visible(acl, ())
    assert b"ann:hash" in pack_visible(acl, [("digest", "ann:hash")])
    assert b"ann:x" in pack_visible(acl, ())


def test_an_entry_that_is_no_network_names_no_client():
    acl = unpack(pack([*long_list(), ACL(1, "ip", "none")]))
    assert not allowed(acl, 1, [("ip", "none")])


def test_a_user_whose_name_looks_like_an_address_is_in_no_network():
    assert not allowed((ACL(1, "ip", "10.0.0.0/8"),), 1, [("sasl", "10.0.0.7")])
