"""Documents as bytes."""

import json

import attrs
import pytest

from tests.recipes.config.settings import Settings
from zkpy.recipes.config import ConfigError, FormatError, Schema, TooLargeError
from zkpy.recipes.config.document import (
    MAX_BYTES,
    Document,
    Node,
    decode,
    decode_plain,
    encode,
    examine,
)
from zkpy.recipes.config.publisher import names_to_purge

SCHEMA = Schema(Settings)


def document(revision, **values):
    return Document(revision, "a" * 32, 1_700_000_000_000, "ops", "a note", values)


def test_documents_have_the_documented_bytes():
    assert encode(document(7, left=1)) == (
        b'{"format":1,"revision":7,"id":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","at":1700000000000,'
        b'"by":"ops","note":"a note","values":{"left":1}}'
    )
    assert decode(encode(document(7, left=1))) == document(7, left=1)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff",
        b"[]",
        b"{}",
        b'{"format":2}',
        b"[" * 100_000,
        b'{"format":1,"revision":"7","id":"a","at":1,"by":"","note":"","values":{}}',
        b'{"format":1,"revision":7,"id":"a","at":1,"by":"","note":"","values":[]}',
        b'{"format":1,"revision":7,"id":"a","at":1,"by":"","note":""}',
        b'{"format":1,"revision":7,"id":"a","at":1,"by":"","note":"","values":{"rate":NaN}}',
    ],
    ids=lambda data: data[:20].decode(errors="replace"),
)
def test_other_data_are_refused(data):
    with pytest.raises(FormatError):
        decode(data)


def test_too_large_document_is_refused():
    rest = len(encode(document(1, label="")))
    assert len(encode(document(1, label="x" * (MAX_BYTES - rest)))) == MAX_BYTES
    with pytest.raises(TooLargeError):
        encode(document(1, label="x" * (MAX_BYTES - rest + 1)))


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "not JSON"),
        (b"rubbish", "not JSON"),
        (b'{"left":1}', "subscribe with plain=True"),
        (encode(document(3)), "revision 3 does not match version 2"),
        (encode(document(2, left="x")), "left: not an int"),
    ],
)
def test_unusable_revision_is_refused(data, problem):
    with pytest.raises(ConfigError, match=problem):
        examine(data, Node(5, 2), SCHEMA)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_plain_znode_is_read_as_editors_save_it(encoding):
    found = decode_plain('{\r\n  "label": "ü"\r\n}\r\n'.encode(encoding), 0, 17)
    assert (found.revision, found.at, found.values) == (1, 17, {"label": "ü"})


@pytest.mark.parametrize(
    ("data", "problem"),
    [(b"left: 1", "not JSON"), (b"[1]", "not a JSON object"), (encode(document(1)), "without")],
)
def test_unusable_plain_znode_is_refused(data, problem):
    with pytest.raises(FormatError, match=problem):
        decode_plain(data, 1, 0)


# --- history -----------------------------------------------------------------------------------


def names(*revisions):
    return [f"{each:010d}" for each in revisions]


def test_publish_deletes_the_oldest_revisions_of_history():
    assert names_to_purge(names(1, 2, 3), 4, 4) == []
    assert names_to_purge([*names(2, 1, 3), "foreign"], 4, 2) == names(1, 2)
    assert names_to_purge(names(1, 2, 3), 3, 3) == names(3)
    assert len(names_to_purge(names(*range(500)), 500, 1)) == 100


def test_document_has_exactly_the_known_fields():
    plain = json.loads(encode(document(1)))
    assert list(plain) == ["format", "revision", "id", "at", "by", "note", "values"]
    rollback = json.loads(encode(attrs.evolve(document(2), restores=1)))
    assert list(rollback) == ["format", *(each.name for each in attrs.fields(Document))]
