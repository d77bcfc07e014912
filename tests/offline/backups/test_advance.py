"""A restore raises every number that clients can have seen, and ends what can hold a lock."""

import pytest

from tests.offline.backups.states import LOCK_LEASE, NOW_MS, PLAIN_LEASE, create, filled, write
from zkpy.base.errors import ConfigError
from zkpy.base.zxid import epoch_of
from zkpy.consul.catalog.model import find_pzxid
from zkpy.offline.backups import archive
from zkpy.offline.backups.advance import advance
from zkpy.offline.restore import find_origin
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspaces import CONSUL, ETCD, ETCD_AUTH
from zkpy.state.keys.row import key_of, value_of
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd import PutRequest


def through_a_backup(state):
    """Reading a backup also compares the digest with the data."""
    return archive.read(b"".join(archive.pack(state, NOW_MS)))[0]


def restored(state, now_ms=NOW_MS, **options):
    state = through_a_backup(state)
    advance(state, now_ms, **options)
    return through_a_backup(state)


def numbers(state):
    spaces = (ETCD, ETCD_AUTH, CONSUL)
    return [epoch_of(state.zxid), *[state.keys.get(space).revision for space in spaces]]


def is_above(later, earlier):
    return all(new > old for new, old in zip(numbers(later), numbers(earlier), strict=True))


def values(state, space):
    return {key_of(row): value_of(row) for row in state.keys.get(space).read(b"", None, 99)}


def ask_consul(state, verb, key=b""):
    request = ConsulRequest(operations=[Operation(verb=verb, key=key)])
    return consul_rules.read(state.keys.get(CONSUL), request)


def test_each_restore_is_above_the_one_before_whichever_backup_it_takes():
    oldest = filled()
    first = restored(oldest)
    first.zxid += 20 << 32  # twenty elections and a million writes in the minute after it
    spaces = first.keys.spaces
    first.restore_keys({})
    for keys in spaces.values():
        keys.revision += 1_000_000
    first.restore_keys(spaces)
    second = restored(first, NOW_MS + 60_000)
    third = restored(oldest, NOW_MS + 61_000)
    assert is_above(first, oldest) and is_above(second, first) and is_above(third, second)


def test_the_epoch_is_above_one_that_was_only_promised():
    assert epoch_of(restored(filled(), promised_epoch=1_000_000_000).zxid) > 1_000_000_000


def test_only_restores_of_one_backup_with_one_token_have_the_same_origin():
    first, later = filled(), filled()
    create(later, "/later")
    assert find_origin(first, "a") == find_origin(filled(), "a")
    assert len({find_origin(first, "a"), find_origin(first, "b"), find_origin(later, "a")}) == 3


def test_a_protocol_that_was_not_used_yet_goes_ahead_too():
    assert min(numbers(restored(ReplicatedState.founded()))) > 1_000_000


def test_numbers_that_are_ahead_of_the_clock_get_a_wide_margin():
    state = filled()
    state.zxid = 1_000_000_000 << 32
    assert epoch_of(restored(state).zxid) > 1_001_000_000


@pytest.mark.parametrize("behind_ms", [0, 300_000, 599_000])
def test_a_clock_that_is_behind_the_one_of_the_previous_restore_leaves_a_margin(behind_ms):
    first = restored(filled())
    second = restored(first, NOW_MS - behind_ms)
    assert all(new > old + 500 for new, old in zip(numbers(second), numbers(first), strict=True))


@pytest.mark.parametrize("year", [1970, 2099])
def test_a_clock_that_cannot_be_right_is_refused(year):
    with pytest.raises(ConfigError, match="clock"):
        advance(filled(), (year - 1970) * 365 * 86_400_000)


def test_znodes_keep_their_stats_and_acls_and_ephemerals_end():
    before = filled()
    after = restored(before)
    assert after.tree.nodes["/kept"] == before.tree.nodes["/kept"]
    assert after.tree.acl_of("/kept") == before.tree.acl_of("/kept")
    assert "/lock" not in after.tree.nodes and not after.lifetimes.ephemerals


def test_the_index_of_every_service_is_raised():
    before = filled()
    after = restored(before)
    for path in ("/zkpy/catalog/orders", "/zkpy/catalog/unknown"):
        assert epoch_of(find_pzxid(after.tree, path)) == epoch_of(after.zxid)
    old, new = (each.tree.nodes["/zkpy/catalog"] for each in (before, after))
    assert (zn.cversion(new), zn.child_count(new)) == (zn.cversion(old), zn.child_count(old))


def test_etcds_keys_and_leases_stay_but_its_locks_and_history_end():
    before = filled()
    keys = restored(before).keys.get(ETCD)
    assert keys.read(b"", None, 9) == [
        before.keys.get(ETCD).table.get(k) for k in (b"event", b"plain")
    ]
    assert [*keys.leases] == [PLAIN_LEASE]
    assert keys.compacted == keys.revision and not keys.history


def test_a_lease_that_holds_a_lock_ends_although_it_has_other_keys():
    state = filled()
    write(state, ETCD, PutRequest(key=b"holder", lease=LOCK_LEASE))
    assert [*restored(state).keys.get(ETCD).leases] == [PLAIN_LEASE]


def test_the_revision_can_be_kept_with_history_and_locks():
    before = filled()
    keys = restored(before, keep_revision=True).keys.get(ETCD)
    assert keys.digest == before.keys.get(ETCD).digest
    assert len(keys.history) == 3 and LOCK_LEASE in keys.leases


def test_users_stay_but_tokens_and_alarms_end():
    found = values(restored(filled()), ETCD_AUTH)
    assert [*found] == [b"enabled", b"secret", b"users/root"] and len(found[b"secret"]) == 32


def test_consuls_sessions_end_and_every_key_has_the_new_index():
    after = restored(filled())
    index = after.keys.get(CONSUL).revision
    assert not ask_consul(after, Verb.LIST_SESSIONS).entries
    setting, leader = (ask_consul(after, Verb.GET, key) for key in (b"setting", b"leader"))
    assert setting.index == leader.index == ask_consul(after, Verb.GET_TREE).index == index
    (setting,), (leader,) = setting.entries, leader.entries
    assert (setting.value, setting.flags, setting.lock_index) == (b"on", 7, 0)
    assert (leader.value, leader.session, leader.lock_index) == (b"me", "", index)
