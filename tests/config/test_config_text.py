"""Text as editors, Windows and other programs save it."""

import io

import pytest

from zkpy.base.errors import ConfigError
from zkpy.config.text import decode_text, read_lines

TEXT = "one\nzwölf\n\nlast"
SAVED = [
    TEXT.encode(),
    TEXT.encode("utf-8-sig"),
    TEXT.encode("utf-16"),
    b"\xfe\xff" + TEXT.encode("utf-16-be"),
    TEXT.replace("\n", "\r\n").encode(),
    TEXT.replace("\n", "\r\n").encode("utf-16"),
    TEXT.replace("\n", "\r").encode(),
]


@pytest.mark.parametrize("data", SAVED)
def test_text_is_the_same_however_it_was_saved(data):
    assert decode_text(data, "f") == TEXT
    assert list(read_lines(io.BytesIO(data), "f")) == TEXT.split("\n")


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (TEXT.encode("latin-1"), r"^f:2: not UTF-8 \(byte 0xf6\): save the file as UTF-8"),
        (TEXT.encode("utf-16-le"), "^f:1: a null byte: .* without a byte-order mark"),
        (b"a\r\nb\0", "^f:2: a null byte"),
        (b"\xff\xfea", "^f:1: damaged UTF-16"),
    ],
)
def test_text_that_cannot_be_told_is_refused_at_its_line(data, why):
    with pytest.raises(ConfigError, match=why):
        decode_text(data, "f")


def test_a_line_is_there_before_the_next_one_is_written():
    class Slow(io.BytesIO):
        def readline(self, size=-1):
            line = super().readline(size)
            assert line, "the reader asked for a line that is not written yet"
            return line

    assert next(read_lines(Slow(b"\xef\xbb\xbfls /\n"), "f")) == "ls /"


def test_lines_of_a_stream_are_counted():
    with pytest.raises(ConfigError, match="^standard input:3: not UTF-8"):
        list(read_lines(io.BytesIO(b"a\nb\n\xe9\n"), "standard input"))
