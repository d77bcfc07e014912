"""Watches tell each change once, in order, or say that changes are gone."""

import random

import pytest

from zkpy.replica.keys import watches as module
from zkpy.replica.keys.watches import KeyWatches
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import ETCD, Keyspaces
from zkpy.wire import etcd as pb
from zkpy.wire.txn import TxnHeader

KEYS = [b"a", b"a\0", b"a/1", b"a/2", b"a/2/x", b"b", b"\xff", b"\xff\xff1"]
RANGES = [(b"\0", b"\0"), (b"a/", b"a0"), (b"a", b"b"), (b"a/1", b"a/3"), (b"\xff", b"\0")]
RANGES += [(b"b", b"\0"), *[(key, b"") for key in KEYS]]


class Client:
    """A watch that reads now and then, and what it should be told."""

    def __init__(self, watches, key, end, start, revision):
        self.number = watches.watch(ETCD, key, end, start)
        self.covers = lambda k: k == key if not end else k >= key and (end == b"\0" or k < end)
        self.next = start or revision + 1
        self.told, self.over = [], False

    def read(self, watches, changes_max):
        news = watches.read(self.number, changes_max)
        self.over = bool(news.compacted)
        self.told += [(change.revision, change.key, change.after) for change in news.changes]
        return news.more


def test_each_change_is_told_once_and_in_order(seed):
    rng = random.Random(seed)
    keys, clients, past, due = Keyspaces(), [], [], set()
    watches = KeyWatches(keys, bound=100_000)
    header = TxnHeader(0, 0, 0, 0, 0, 0)

    def apply(request):
        if isinstance(request, pb.CompactionRequest):
            watches.save_before(ETCD, request.revision)
        keys.apply(header, keyspaces.write(ETCD, request))

    for _ in range(4000):
        keyspace = keys.get(ETCD)
        act = rng.random()
        if act < 0.5:
            key = rng.choice(KEYS)
            apply(pb.PutRequest(key=key, value=rng.randbytes(2)))
            past.append((keys.get(ETCD).revision, key, keys.get(ETCD).table.get(key)))
        elif act < 0.6:
            key, end = rng.choice(RANGES)
            before = len(keyspace.history)
            apply(pb.DeleteRangeRequest(key=key, range_end=end))
            rows = keys.get(ETCD).history[before:]
            past += [(change.revision, change.key, None) for change in rows]
        elif act < 0.62 and keyspace.revision > keyspace.compacted:
            low = max(keyspace.compacted + 1, keyspace.revision - rng.choice([0, 5, 50]))
            apply(pb.CompactionRequest(revision=rng.randint(low, keyspace.revision)))
            apply(pb.CompactionRequest(revision=keyspace.revision + 9))  # it is refused
        elif act < 0.66:
            start = rng.choice([0, keyspace.compacted, keyspace.revision, keyspace.revision + 3])
            client = Client(watches, *rng.choice(RANGES), start, keyspace.revision)
            clients.append(client)
        elif act < 0.8:
            due.update(watches.take())
        else:
            for client in clients:
                if client.number in due and rng.random() < 0.5 and not client.read(watches, 3):
                    due.discard(client.number)
    due.update(watches.take())
    for client in clients:
        while client.number in due and client.read(watches, 5):
            pass
        expected = [each for each in past if each[0] >= client.next and client.covers(each[1])]
        assert client.told == expected[: len(client.told)]
        assert client.over or len(client.told) == len(expected)
    assert 0 < sum(client.over for client in clients) < len(clients) / 2
    for client in clients:
        watches.unwatch(client.number)
    assert not len(watches) and not watches._indexes[ETCD].find(b"a/2")


@pytest.mark.patches
def test_watches_from_long_ago_come_a_few_at_a_time(monkeypatch):
    monkeypatch.setattr(module, "SEARCHED_MAX", 250)
    keys, header = Keyspaces(), TxnHeader(0, 0, 0, 0, 0, 0)
    for number in range(100):
        keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"%d" % (number % 2))))
    watches = KeyWatches(keys)
    numbers = [watches.watch(ETCD, b"a", b"b", 2) for _ in range(5)]
    assert watches.take() == numbers[:3]
    assert watches.has_news
    assert watches.take() == numbers[3:]
    assert not watches.has_news
    monkeypatch.setattr(module, "TAKEN_MAX", 4)
    keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"a")))
    for number in numbers:
        watches.read(number, 1000)
    keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"a")))
    assert watches.take() == numbers[:4] and watches.take() == numbers[4:]


def test_a_key_that_has_not_changed_since_is_not_searched_for():
    keys, header = Keyspaces(), TxnHeader(0, 0, 0, 0, 0, 0)

    def put(key):
        keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=key)))

    put(b"a")
    put(b"b")
    watches = KeyWatches(keys)
    late, quiet = (watches.watch(ETCD, b"a", b"", revision) for revision in (2, 3))
    assert watches.take() == [late]
    put(b"a")
    assert watches.take() == [quiet]
    assert [change.revision for change in watches.read(quiet, 9).changes] == [4]


@pytest.mark.parametrize(("writes", "is_over"), [(20, False), (30, True)])
def test_compacted_changes_are_kept_for_a_frozen_watch_within_a_limit_in_bytes(writes, is_over):
    keys, header = Keyspaces(), TxnHeader(0, 0, 0, 0, 0, 0)
    keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"a")))
    watches = KeyWatches(keys, bound=10_000_000)
    frozen = watches.watch(ETCD, b"a", b"", 0)
    for _ in range(writes):
        keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"a", value=bytes(100_000))))
        revision = keys.get(ETCD).revision
        watches.save_before(ETCD, revision)
        keys.apply(header, keyspaces.write(ETCD, pb.CompactionRequest(revision=revision)))
    news = watches.read(frozen, 1000)
    assert bool(news.compacted) == is_over
    assert len(news.changes) == (0 if is_over else 13), "one read is limited in bytes, too"


def test_overlapping_watches_are_woken_in_steps_and_miss_nothing_in_a_compaction():
    keys, header = Keyspaces(), TxnHeader(0, 0, 0, 0, 0, 0)
    keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=b"a")))
    watches, count = KeyWatches(keys), 600
    assert count * count > module.WOKEN_AT_ONCE + module.SCANNED_BEFORE_COMPACTION
    numbers = [watches.watch(ETCD, b"k", b"l%d" % each, 0) for each in range(count)]
    last, quiet = (watches.watch(ETCD, key, b"", 0) for key in (b"z", b"y"))
    for key in [*[b"k"] * count, b"z", b"a"]:
        keys.apply(header, keyspaces.write(ETCD, pb.PutRequest(key=key)))
    watches.take()
    assert watches._indexes[ETCD].scanned_revision <= 3 + module.WOKEN_AT_ONCE // count
    revision = keys.get(ETCD).revision
    watches.save_before(ETCD, revision)
    keys.apply(header, keyspaces.write(ETCD, pb.CompactionRequest(revision=revision)))
    news = [watches.read(number, 1000) for number in (numbers[0], last, quiet)]
    assert [(len(each.changes), each.compacted) for each in news] == [(count, 0), (1, 0), (0, 0)]
