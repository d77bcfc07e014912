"""The keyspace beside a model that keeps a dictionary for each revision."""

import random
import weakref
from itertools import product

import pytest

from tests.state.keys.model import Item, Model, inside, random_range, refusal_of
from zkpy.state.keys import etcd_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.row import Fields, key_of, pack, without_value
from zkpy.state.keys.snapshot import KeysReader, KeysWriter
from zkpy.state.keys.table import ALL, BLOCK, SortedRows
from zkpy.wire import etcd as pb

KEYS = [b"%s/%d" % (name, number) for name in (b"a", b"a/b", b"c") for number in range(12)]


def items_of(rows):
    return [Item.of(row) for row in rows]


def test_a_row_is_a_packed_key_value():
    for value, lease in ((b"", 0), (b"v" * 200, 0), (b"", 1 << 62), (b"x", 7), (b"x", -7)):
        for key in (b"k", b"k" * 127, b"k" * 128, b"k" * 70_000):
            row = pack(key, 5, 300, 1 << 40, value, lease)
            made = pb.KeyValue(
                key=key,
                create_revision=5,
                mod_revision=300,
                version=1 << 40,
                value=value,
                lease=lease,
            )
            assert row == made.encode() and key_of(row) == key
            fields = Fields(row)
            numbers = fields.created, fields.modified, fields.version
            assert (*numbers, fields.value, fields.lease) == (5, 300, 1 << 40, value, lease)
            made.value = b""
            assert without_value(row) == made.encode()


def test_the_table_is_a_sorted_dictionary(seed):
    rng, table, model = random.Random(seed), SortedRows(), {}
    frozen = []
    for step in range(6000):
        key = b"%d" % rng.randrange(2500)
        if rng.random() < (0.6 if step < 4000 else 0.2):
            model[key], before = pack(key, 1, step, 1, b"", 0), model.get(key)
            assert table.put(key, model[key]) == before
        else:
            assert table.remove(key) == model.pop(key, None)
        if step % 500 == 0:
            frozen.append((table.copy(), [model[key] for key in sorted(model)]))
        if step % 20 == 0:
            start, end = (
                b"%d" % rng.randrange(2500),
                rng.choice([None, b"%d" % rng.randrange(2500)]),
            )
            found = [model[k] for k in sorted(model) if k >= start and (end is None or k < end)]
            limit = rng.choice([1, 7, BLOCK, 10_000])
            assert table.between(start, end, limit) == found[:limit]
            assert table.number(start, end) == len(found)
            if len(found) < 400:
                some = [row for row in found if rng.random() < 0.9]
                table.remove_rows(some)
                found = some
                for row in found:
                    del model[key_of(row)]
        assert table.count == len(model)
    for blocks, rows in frozen:
        assert [row for block in blocks for row in block] == rows


class Pair:
    """The same requests to a keyspace and to the model."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.keys, self.model = Keyspace(), Model()

    def step(self):
        act = self.rng.choices(
            [self.put, self.delete, self.lease, self.read, self.compact], [50, 15, 10, 30, 1]
        )[0]
        act()
        assert self.keys.revision == self.model.revision

    def next_state(self, changed):
        model = self.model
        items = dict(model.states[model.revision])
        if changed:
            model.revision += 1
            model.states[model.revision] = items
        return items

    def put(self):
        rng, model = self.rng, self.model
        lease = rng.choice([0, 0, *model.leases])
        request = pb.PutRequest(key=rng.choice(KEYS), value=rng.randbytes(3), lease=lease)
        request.prev_kv, request.ignore_value = rng.random() < 0.5, rng.random() < 0.1
        request.ignore_lease = rng.random() < 0.1
        old = model.states[model.revision].get(request.key)
        answer = refusal_of(etcd_rules.apply, self.keys, request)
        if old is None and (request.ignore_value or request.ignore_lease):
            assert answer == "etcdserver: key not found"
            return
        items, revision = self.next_state(True), model.revision
        items[request.key] = Item(
            request.key,
            old.create if old else revision,
            revision,
            old.version + 1 if old else 1,
            old.value if old and request.ignore_value else request.value,
            old.lease if old and request.ignore_lease else lease,
        )
        assert answer.header.revision == revision
        assert items_of([answer.prev_kv] if answer.prev_kv else []) == (
            [old] if old and request.prev_kv else []
        )

    def delete(self):
        rng, model = self.rng, self.model
        request = pb.DeleteRangeRequest(key=rng.choice(KEYS), prev_kv=True)
        if rng.random() < 0.2:
            request.range_end = rng.choice(KEYS)
        items = model.states[model.revision]
        gone = [items[k] for k in sorted(items) if inside(k, request.key, request.range_end)]
        answer = etcd_rules.apply(self.keys, request)
        items = self.next_state(bool(gone))
        for item in gone:
            del items[item.key]
        assert (answer.deleted, items_of(answer.prev_kvs)) == (len(gone), gone)
        assert answer.header.revision == model.revision

    def lease(self):
        model = self.model
        if model.leases and self.rng.random() < 0.5:
            lease = self.rng.choice(list(model.leases))
            del model.leases[lease]
            etcd_rules.apply(self.keys, pb.LeaseRevokeRequest(ID=lease))
            before = model.states[model.revision]
            kept = {key: item for key, item in before.items() if item.lease != lease}
            if kept != before:
                model.revision += 1
                model.states[model.revision] = kept
        else:
            lease = self.rng.randrange(1, 1 << 62)
            model.leases[lease] = 10
            assert etcd_rules.apply(self.keys, pb.LeaseGrantRequest(ID=lease, TTL=10)).TTL == 10

    def read(self):
        model, request = self.model, random_range(self.rng, KEYS, self.model.revision)
        answer = refusal_of(etcd_rules.read, self.keys, request)
        if 0 < request.revision < model.compacted:
            assert answer == "etcdserver: mvcc: required revision has been compacted"
            return
        items = model.states[request.revision or model.revision]
        count, found, more = model.range(items, request)
        assert (answer.count, items_of(answer.kvs), answer.more) == (count, found, more), request

    def compact(self):
        model = self.model
        revision = self.rng.randint(1, model.revision)
        answer = refusal_of(etcd_rules.apply, self.keys, pb.CompactionRequest(revision=revision))
        if revision > model.compacted:
            model.compacted = revision
            assert answer.header.revision == model.revision
        else:
            assert answer == "etcdserver: mvcc: required revision has been compacted"

    def check_history(self):
        """Each revision since the last compaction turns its state into the next one."""
        model = self.model
        assert self.keys.since(model.compacted) == 0
        for revision in range(max(model.compacted, 2), model.revision + 1):
            start, end = self.keys.since(revision), self.keys.since(revision + 1)
            items = dict(model.states[revision - 1])
            for change in self.keys.history[start:end]:
                assert items_of([change.before] if change.before else []) == (
                    [items.pop(change.key)] if change.key in items else []
                )
                if change.after is not None:
                    items[change.key] = Item.of(change.after)
            assert items == model.states[revision]


def load(keys, limit):
    writer, reader = KeysWriter({1: keys}), KeysReader()
    chunks = []
    while (chunk := writer.next_chunk(limit)) is not None:
        chunks.append(chunk)
        reader.feed(chunk)
    return reader.finish()[1], chunks


@pytest.mark.parametrize("run", range(5))
def test_requests_do_what_the_model_says(seed, run):
    pair = Pair(f"{seed}-{run}")
    for _ in range(1500):
        pair.step()
    pair.check_history()
    before = pair.keys
    pair.keys, chunks = load(before, 7)
    assert load(pair.keys, 7)[1] == chunks
    for name in ("digest", "revision", "compacted", "history_bytes", "row_bytes"):
        assert getattr(pair.keys, name) == getattr(before, name)
    pair.check_history()
    for _ in range(300):
        pair.step()
    pair.check_history()


def put(key, **fields):
    return pb.RequestOp(request_put=pb.PutRequest(key=key, **fields))


def get(key, **fields):
    return pb.RequestOp(request_range=pb.RangeRequest(key=key, **fields))


def is_missing(key):
    return pb.Compare(key=key, target=pb.CompareTarget.VERSION)


def test_a_transaction_compares_before_it_changes():
    keys = Keyspace()
    inner = pb.TxnRequest(compare=[is_missing(b"a")], success=[put(b"b")], failure=[put(b"c")])
    request = pb.TxnRequest(
        compare=[is_missing(b"a")],
        success=[put(b"a"), pb.RequestOp(request_txn=inner), get(b"a", range_end=b"\0")],
    )
    answer = etcd_rules.apply(keys, request)
    assert answer.succeeded and answer.header.revision == keys.revision == 2
    assert answer.responses[1].response_txn.succeeded
    rows = answer.responses[2].response_range.kvs
    assert [(item.key, item.mod) for item in items_of(rows)] == [(b"a", 2), (b"b", 2)]
    assert not etcd_rules.apply(keys, request).succeeded and keys.revision == 2


def test_a_compare_leaves_nothing_to_the_garbage_collector():
    """A server runs without it."""
    keys, compare = Keyspace(), is_missing(b"a")
    etcd_rules.apply(keys, pb.PutRequest(key=b"a"))
    etcd_rules.apply(keys, pb.TxnRequest(compare=[compare]))
    left = weakref.ref(compare)
    del compare
    assert left() is None


@pytest.mark.parametrize("lease", [0, 7])
def test_values_that_begin_alike_are_compared_as_wholes(lease):
    keys, values = Keyspace(), [b"", b"a", b"aa", b"aab", b"ab"]
    etcd_rules.apply(keys, pb.LeaseGrantRequest(ID=7))
    for stored, given in product(values, values):
        etcd_rules.apply(keys, pb.PutRequest(key=b"k", value=stored, lease=lease))
        for result, holds in enumerate([stored == given, stored > given, stored < given]):
            compare = pb.Compare(
                key=b"k", target=pb.CompareTarget.VALUE, value=given, result=result
            )
            assert etcd_rules.apply(keys, pb.TxnRequest(compare=[compare])).succeeded == holds


def test_a_refused_transaction_changes_nothing():
    keys = Keyspace()
    for bad in (put(b"b", lease=5), put(b"b", ignore_value=True), get(b"b", revision=9)):
        inner = pb.RequestOp(request_txn=pb.TxnRequest(success=[bad]))
        assert "etcdserver" in refusal_of(
            etcd_rules.apply, keys, pb.TxnRequest(success=[put(b"a"), inner])
        )
        assert keys.revision == 1 and not keys.changed and not keys.table.count


def test_a_logged_transaction_keeps_its_effect():
    """Members of another release apply it, too.  etcd would refuse this one."""
    keys = Keyspace()
    for value in (b"1", b"2"):
        etcd_rules.apply(keys, pb.PutRequest(key=b"k", value=value))
    etcd_rules.apply(keys, pb.CompactionRequest(revision=2))
    present = pb.RangeRequest(key=b"k", revision=-1)
    request = pb.TxnRequest(success=[pb.RequestOp(request_range=present), put(b"new")])
    assert etcd_rules.apply(keys, request).succeeded
    assert keys.table.get(b"new") is not None


@pytest.mark.parametrize(
    ("target", "field", "value"),
    [
        ("VERSION", "version", 0),
        ("LEASE", "lease", 0),
        ("VALUE", "value", b""),
        ("MOD", "mod_revision", 0),
    ],
)
def test_a_missing_key_has_numbers_but_no_value(target, field, value):
    compare = pb.Compare(key=b"a", target=pb.CompareTarget[target], **{field: value})
    assert etcd_rules.apply(Keyspace(), pb.TxnRequest(compare=[compare])).succeeded is (
        target != "VALUE"
    )


@pytest.mark.parametrize("order", [pb.SortOrder.ASCEND, pb.SortOrder.DESCEND])
@pytest.mark.parametrize("limit", [0, 5])
def test_a_range_is_sorted_by_values(order, limit):
    """Equal ones stay in the order of their keys."""
    keys = Keyspace()
    values = {b"%02d" % each: b"%d" % (each * 3 % 7) for each in range(20)}
    for key, value in values.items():
        etcd_rules.apply(keys, pb.PutRequest(key=key, value=value))
    request = pb.RangeRequest(
        key=b"0", range_end=b"9", limit=limit, sort_order=order, sort_target=pb.SortTarget.VALUE
    )
    found = etcd_rules.read(keys, request)
    wanted = sorted(values, key=values.get, reverse=order == pb.SortOrder.DESCEND)
    assert [key_of(row) for row in found.kvs] == wanted[: limit or None]
    assert found.more == bool(limit)


def test_a_page_of_descending_keys_is_the_end_of_the_whole_range_at_any_revision(rng):
    def draw_key():
        return b"%03d" % rng.randrange(4 * BLOCK)

    keys = Keyspace()
    for step in range(6 * BLOCK):
        change = pb.DeleteRangeRequest if rng.random() < 0.2 else pb.PutRequest
        etcd_rules.apply(keys, change(key=draw_key()))
        asked = {
            "key": rng.choice([b"\0", draw_key()]),
            "range_end": rng.choice([b"", b"\0", draw_key(), draw_key()]),
            "revision": rng.choice([0, max(1, keys.revision - rng.randrange(step % 90 + 1))]),
        }
        limit = rng.choice([1, 2, rng.randrange(1, 2 * BLOCK), 2**63 - 1])
        whole = etcd_rules.read(keys, pb.RangeRequest(**asked))
        request = pb.RangeRequest(**asked, limit=limit, sort_order=pb.SortOrder.DESCEND)
        page = etcd_rules.read(keys, request)
        assert page.kvs == whole.kvs[::-1][:limit]
        assert (page.count, page.more) == (whole.count, whole.count > limit)


@pytest.mark.parametrize("step", [1, 2, BLOCK // 5, BLOCK // 4, BLOCK // 3, BLOCK + 1])
def test_rows_are_removed_however_far_apart_they_are(step):
    table, rows = (
        SortedRows(),
        [pack(b"%04d" % each, 1, 1, 1, b"", 0) for each in range(5 * BLOCK + 1)],
    )
    table.extend(rows)
    frozen, kept = table.freeze(), [row for at, row in enumerate(rows) if at % step]
    table.remove_rows(rows[::step])
    assert table.between(b"", None, ALL) == kept == [table.get(key_of(row)) for row in kept]
    assert table.count == len(kept) and frozen.between(b"", None, ALL) == rows


def test_a_count_looks_at_no_block_before_its_range():
    """A transaction counts each range once more, to estimate its work."""
    table = SortedRows()
    table.extend([pack(b"%04d" % number, 1, 1, 1, b"", 0) for number in range(3 * BLOCK)])
    table._blocks[0] = None
    assert table.number(b"%04d" % (BLOCK + 1), b"%04d" % (2 * BLOCK + 2)) == BLOCK + 1
