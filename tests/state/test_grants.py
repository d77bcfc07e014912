"""The indexes of long ACLs and of many identities give the verdicts of single entries."""

import random

from zkpy.state.acl import LongAcl, allowed, indexed, pack, pack_visible, unpack, visible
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
        assert allowed(acl, perm, who) == allowed(acl, perm, indexed(who)) == expected
        assert pack_visible(acl, who) == pack(visible(tuple(acl), who))
        verdicts.add((type(acl) is LongAcl, expected))
    assert len(verdicts) == 4
