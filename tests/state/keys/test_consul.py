"""Consul's rules for keys, locks and sessions."""

import random

import pytest

from tests.state.keys.test_keyspace import load
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.table import ALL
from zkpy.wire.consul import ConsulRequest, Operation, Verb

ONE, TWO = "11111111-aaaa-4bbb-8ccc-000000000001", "22222222-aaaa-4bbb-8ccc-000000000002"


class Store:
    def __init__(self):
        self.keys, self.time = Keyspace(), 1_000_000

    def do(self, *operations):
        request = ConsulRequest(operations=[Operation(**each) for each in operations])
        self.keys.begin()
        return consul_rules.apply(self.keys, request, self.time)

    def works(self, verb, key=b"", **fields):
        """Whether a single operation takes effect."""
        return not self.do({"verb": verb, "key": key, **fields}).errors

    def open(self, session, **fields):
        assert self.works(Verb.CREATE_SESSION, session=session, **fields)

    def read(self, verb, key=b"", **fields):
        request = ConsulRequest(operations=[Operation(verb=verb, key=key, **fields)])
        return consul_rules.read(self.keys, request)

    def get(self, key):
        found = self.read(Verb.GET, key).entries
        return found[0] if found else None


@pytest.fixture
def store():
    return Store()


def test_an_entry_keeps_its_create_index_and_what_did_not_change_keeps_all(store):
    assert store.works(Verb.SET, b"a", value=b"1", flags=(1 << 64) - 1)
    first = store.get(b"a")
    assert (first.value, first.flags, first.create_index) == (b"1", (1 << 64) - 1, 2)
    assert store.works(Verb.SET, b"a", value=b"1", flags=(1 << 64) - 1) and store.get(b"a") == first
    store.works(Verb.SET, b"a", value=b"2")
    assert (store.get(b"a").create_index, store.get(b"a").modify_index) == (2, 3)


def test_cas_compares_the_modify_index(store):
    assert store.works(Verb.CAS, b"a", value=b"1") and not store.works(Verb.CAS, b"a", value=b"2")
    index = store.get(b"a").modify_index
    assert not store.works(Verb.CAS, b"a", value=b"2", index=index + 1)
    assert store.works(Verb.CAS, b"a", value=b"2", index=index)
    assert not store.works(Verb.DELETE_CAS, b"a", index=index) and store.get(b"a")
    assert store.works(Verb.DELETE_CAS, b"a", index=store.get(b"a").modify_index)
    assert store.get(b"a") is None


def test_a_lock_belongs_to_one_session(store):
    assert not store.works(Verb.LOCK, b"a", session=ONE)
    store.open(ONE)
    store.open(TWO)
    assert store.works(Verb.LOCK, b"a", session=ONE, value=b"1")
    assert not store.works(Verb.LOCK, b"a", session=TWO)
    assert store.works(Verb.LOCK, b"a", session=ONE, value=b"2")
    assert store.works(Verb.SET, b"a", value=b"3")
    held = store.get(b"a")
    assert (held.session, held.lock_index, held.value) == (ONE, 1, b"3")
    assert not store.works(Verb.UNLOCK, b"a", session=TWO)
    assert store.works(Verb.UNLOCK, b"a", session=ONE, value=b"4")
    assert (store.get(b"a").session, store.get(b"a").lock_index) == ("", 1)
    assert store.works(Verb.LOCK, b"a", session=TWO) and store.get(b"a").lock_index == 2


@pytest.mark.parametrize("deletes", [False, True])
def test_the_end_of_a_session_frees_its_keys_after_the_lock_delay(store, deletes):
    store.open(ONE, lock_delay_ms=15_000, deletes=deletes, ttl_s=10)
    store.open(TWO)
    for key in (b"a", b"b"):
        assert store.works(Verb.LOCK, key, session=ONE, value=b"v")
    before = store.keys.revision
    consul_rules.end_session(store.keys, consul_rules.lease_of(ONE), store.time)
    store.keys.end()
    assert store.keys.revision == before + 1
    left = store.read(Verb.GET_TREE).entries
    assert [(entry.key, entry.session, entry.value) for entry in left] == (
        [] if deletes else [(b"a", "", b"v"), (b"b", "", b"v")]
    )
    assert not store.works(Verb.LOCK, b"a", session=TWO)
    assert store.works(Verb.LOCK, b"c", session=TWO) and store.works(Verb.SET, b"a")
    store.time += 15_000
    assert store.works(Verb.LOCK, b"a", session=TWO)
    assert [entry.key.decode() for entry in store.read(Verb.LIST_SESSIONS).entries] == [TWO]
    assert store.works(Verb.DESTROY_SESSION, session=TWO) and not store.keys.leases
    assert not store.keys.read(b"d", b"e", 10), "delays that are over are forgotten"


def test_a_failed_transaction_changes_nothing(store):
    store.open(ONE, deletes=True)
    store.works(Verb.LOCK, b"held", session=ONE)
    store.works(Verb.SET, b"a", value=b"1")
    before = store.keys.digest, store.keys.revision, store.keys.history_bytes
    answer = store.do(
        {"verb": Verb.SET, "key": b"a", "value": b"2"},
        {"verb": Verb.SET, "key": b"new"},
        {"verb": Verb.DELETE_TREE, "key": b""},
        {"verb": Verb.DESTROY_SESSION, "session": ONE},
        {"verb": Verb.CREATE_SESSION, "session": TWO},
        {"verb": Verb.GET, "key": b"a"},
        {"verb": 99},
    )
    assert [(error.operation, error.what) for error in answer.errors] == [
        (5, 'key "a" doesn\'t exist'),
        (6, "unknown KV verb 99"),
    ]
    assert not answer.entries
    assert (store.keys.digest, store.keys.revision, store.keys.history_bytes) == before
    assert store.get(b"held").session == ONE and list(store.keys.leases) == [
        consul_rules.lease_of(ONE)
    ]
    assert store.works(Verb.DESTROY_SESSION, session=ONE) and store.get(b"held") is None


def test_the_index_of_a_read_is_the_last_change_of_what_it_reads(store):
    for key in (b"a/1", b"a/2", b"b"):
        store.works(Verb.SET, key)
    assert store.read(Verb.GET, b"a/1").index == 2 and store.read(Verb.GET_TREE, b"a/").index == 3
    store.works(Verb.DELETE, b"a/1")
    store.works(Verb.SET, b"b", value=b"1")
    assert store.read(Verb.GET, b"a/1").index == store.read(Verb.GET_TREE, b"a/").index == 5
    assert store.read(Verb.GET_TREE).index == 6
    store.keys.compact(6)
    assert store.read(Verb.GET_TREE, b"a/").index == 6, "it never goes back"


def test_a_session_that_ends_and_begins_is_rolled_back(store):
    """The server stopped, and again at each start, since the log has the transaction."""
    store.open(ONE)
    store.works(Verb.LOCK, b"a", session=ONE)
    before = store.keys.digest
    again = [{"verb": verb, "session": ONE} for verb in (Verb.DESTROY_SESSION, Verb.CREATE_SESSION)]
    lock = {"verb": Verb.LOCK, "key": b"b", "session": ONE}
    assert store.do(*again, lock, {"verb": Verb.GET, "key": b"none"}).errors
    assert store.keys.digest == before
    (held,) = store.keys.leases.values()
    assert held.rows.count == 2, "the session and its lock"


def test_random_transactions_leave_a_sound_keyspace(store, seed):
    """Each is carried out, or rolled back; a snapshot tells the same afterwards."""
    rng = random.Random(seed)
    sessions = [f"{number:08d}-0000-4000-8000-000000000000" for number in range(6)]
    failed = 0
    for _ in range(3000):
        store.time += rng.choice([0, 10, 1000])
        operations = [
            {
                "verb": rng.choice(list(Verb)),
                "key": rng.choice([b"a", b"a/1", b"a/2", b"b", b"\xff", b""]),
                "value": rng.randbytes(1),
                "index": rng.randint(0, 3),
                "session": rng.choice(sessions),
                "deletes": rng.random() < 0.5,
                "lock_delay_ms": rng.choice([0, 5000]),
            }
            for _ in range(rng.randint(1, 3))
        ]
        before = store.keys.digest
        if store.do(*operations).errors:
            failed += 1
            assert store.keys.digest == before
    assert 500 < failed < 2500
    delays = store.keys.index.times
    store.keys.index = None
    assert not consul_rules._is_delayed(store.keys, b"new", store.time)
    assert store.keys.index.times == delays
    loaded, _ = load(store.keys, 50)
    for name in ("digest", "revision", "row_bytes", "history_bytes"):
        assert getattr(loaded, name) == getattr(store.keys, name)
    held = {lease: set(each.keys) for lease, each in store.keys.leases.items()}
    assert held == {lease: set(each.keys) for lease, each in loaded.leases.items()}


def test_a_member_that_has_loaded_many_lock_delays_knows_them_all(store):
    """It granted the lock that the other members refused."""
    store.open(ONE, lock_delay_ms=5000)
    store.open(TWO)
    names = [b"%05d" % number for number in range(300)]
    store.do(*[{"verb": Verb.LOCK, "key": name, "session": ONE} for name in names])
    assert store.works(Verb.DESTROY_SESSION, session=ONE)
    store.keys, _ = load(store.keys, 50)
    assert not store.works(Verb.LOCK, names[0], session=TWO)


def many_locks(count, deletes):
    """Session ONE holds them, beside as many lock delays that are over."""
    store = Store()
    store.open(ONE, lock_delay_ms=5000, deletes=deletes)
    store.open(TWO, lock_delay_ms=1)
    names = [b"%05d" % (number * 7919 % 10_007) for number in range(2 * count)]
    for session, keys in ((ONE, names[:count]), (TWO, names[count:])):
        store.do(*[{"verb": Verb.LOCK, "key": key, "session": session} for key in keys])
    assert store.works(Verb.DESTROY_SESSION, session=TWO)
    store.time += 1
    return store


def visible(keys):
    """What reads, watches and snapshots can find."""
    return (
        keys.table.between(b"", None, ALL),
        [(each.revision, each.before, each.after) for each in keys.history],
        {lease: sorted(held.keys) for lease, held in keys.leases.items()},
        (keys.digest, keys.revision, keys.row_bytes, keys.history_bytes, keys.table.count),
    )
