"""Long work in short steps."""

import json

import pytest

from zkpy.consul import kv, steps
from zkpy.consul.steps import PIECE_BYTES, SORTED_AT_ONCE, collect, encode, finish, sort, use_up
from zkpy.wire.consul import ConsulError, Entry


@pytest.mark.parametrize(
    "content", [None, "ü\n", [], {}, [1], [{"a": [1, 2]}, "x\n"], {"a": {"b": "\n"}, "c": []}]
)
def test_json_is_written_as_python_does(content):
    compact = json.dumps(content, separators=(",", ":")).encode()
    pretty = json.dumps(content, indent=4).encode()
    assert finish(encode(json.loads(compact), is_pretty=False)) == [compact]
    assert finish(encode(json.loads(compact), is_pretty=True)) == [pretty]


MANY = [f"ü\n{number}" for number in range(3 * steps.VALUES_AT_ONCE)]


@pytest.mark.parametrize("layout", [{"indent": 4}, {"separators": (",", ":")}])
@pytest.mark.parametrize(
    "item",
    [
        MANY,
        {"a": {}, "tags": MANY, "checks": [{"tags": MANY, "b": []}, 1]},
        {each: {"port": 1} for each in MANY},
        ["x" * 60_000] * 8,
    ],
)
def test_a_long_item_is_written_in_short_steps(item, layout, monkeypatch):
    whole, lengths, write = json.dumps([item], **layout), [], json.JSONEncoder.encode
    monkeypatch.setattr(
        json.JSONEncoder, "encode", lambda *of: lengths.append(len(text := write(*of))) or text
    )
    taken = len([*encode([item], is_pretty="indent" in layout)])
    assert taken >= len(lengths) and max(lengths) < len(whole) / 5
    assert b"".join(finish(encode([item], is_pretty="indent" in layout))).decode() == whole
    assert finish(steps.dump(item, json.JSONEncoder())) == json.dumps(item)


def test_long_json_may_be_deep():
    item = MANY
    for _ in range(600):
        item = [0, item]
    assert finish(steps.dump(item)) == steps.STORED.encode(item)


def test_short_json_is_stored_without_a_step():
    assert not [*steps.dump({"tags": ["a", "b"]})]


def test_items_leave_their_list_one_in_each_step():
    items = [1, None, 0]
    assert [len(items) for _ in collect(use_up(items))] == [2, 1, 0]
    assert finish(collect(use_up([1, None, 0]))) == [1, 0]


@pytest.mark.parametrize("layout", [{"indent": 4}, {"separators": (",", ":")}])
@pytest.mark.parametrize(("count", "size"), [(0, 0), (50, 0), (3, PIECE_BYTES)])
def test_the_answer_to_a_transaction_takes_steps_for_its_results(layout, count, size):
    entries = [Entry(key=b"null\n%d" % number, value=bytes(size)) for number in range(count)]
    errors = [] if count else [ConsulError(operation=1, what="null")]
    whole = {
        "Results": [{"KV": kv.show_entry(each)} for each in entries] or None,
        "Errors": None if count else [{"OpIndex": 1, "What": "null"}],
    }
    is_pretty = "indent" in layout
    taken = len(list(kv.encode_txn(entries, errors, is_pretty=is_pretty)))
    assert taken >= count + count // (1 if size else steps.ITEMS_AT_ONCE)
    body = finish(kv.encode_txn(entries, errors, is_pretty=is_pretty))
    assert len(body) == (count + 1 if size else 1)
    assert b"".join(body).decode() == json.dumps(whole, **layout)


def test_many_texts_are_sorted_in_steps():
    texts = [str(each * 7919 % 5003) for each in range(2 * SORTED_AT_ONCE + 1)]
    assert finish(sort(texts)) == sorted(texts) and len([*sort(texts)]) > len(texts)
    assert finish(sort(["b", "a"])) == ["a", "b"]
