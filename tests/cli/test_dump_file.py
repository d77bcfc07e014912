"""Dumps as people edit and save them."""

import io
import json

import pytest

from zkpy.base.errors import ConfigError
from zkpy.cli.subtrees import dump_file
from zkpy.cli.subtrees.dump_file import Znode


def read(data):
    return list(dump_file.read(io.BufferedReader(io.BytesIO(data)), "file"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("indent", [None, 2])
def test_layout_encoding_and_chunks_do_not_matter(encoding, indent, monkeypatch):
    znodes = [{"data": "é\0]", "path": "/a", "version": 120}, {"path": "/a/b", "data": None}]
    text = json.dumps(znodes, indent=indent, ensure_ascii=False).replace("\n", "\r\n")
    for size in range(1, len(text)):
        monkeypatch.setattr(dump_file, "_CHUNK", size)
        expected = [Znode("/a", "é\0]".encode(), version=120), Znode("/a/b", None)]
        assert read(text.encode(encoding)) == expected


def test_a_file_that_is_cut_anywhere_is_refused():
    data = b'[\n{"path": "/a"},\n{"path": "/a/b"}\n]'
    for size in range(len(data)):
        with pytest.raises(ConfigError):
            read(data[:size])


def test_the_line_of_the_last_znode_may_be_removed():
    assert read(b'[\n{"path": "/a"},\n]') == [Znode("/a")]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b'"/b"', "must be an object"),
        (b'{"path": "b"}', "not the path"),
        (b'{"path": "/b", "Data": ""}', "unknown field 'Data'"),
        (b'{"path": "/b", "path": "/c"}', "twice"),
        (b'{"path": "/b", "data": "\xe9"}', "UTF-8"),
        (b'{"path": "/b", "data": "", "base64": ""}', "either"),
        (b'{"path": "/b", "base64": "a b"}', "base64"),
        (b'{"path": "/b", "acl": []}', "must be a list"),
        (b'{"path": "/b", "acl": ["world:anyone:x"]}', "cdrwa"),
        (b'{"path": "/b", "acl": ["digest:ann:r"]}', "not an id"),
        (b'{"path": "/b", "version": true}', "whole number"),
        (b'{"path": "/b"} {"path": "/c"}', "comma"),
        (b"{path: '/b'}", "invalid"),
        (b"][", "after the closing"),
    ],
)
def test_an_error_names_its_line(line, said):
    with pytest.raises(ConfigError, match=f"file:3: .*{said}"):
        read(b'[\n{"path": "/a"},\n' + line + b"\n]")
