"""HPACK (RFC 7541): blocks of HTTP/2 header fields to pairs of name and value.

A field is a reference to the static table, which all share, to the connection's own table of fields
that came before, or text, plain or in a Huffman code.  Clients send the same few references for
each call of a method.  So a block that came since the table last changed is found in a cache.

Responses need no encoder: `literal` writes the few fields that a server sends.
"""

from typing import Final

from mypy_extensions import i64

HeaderField = tuple[bytes, bytes]

STATIC: Final = [
    (name.encode(), value.replace("+", " ").encode())
    for name, _, value in [
        line.partition("=")
        for line in """
:authority :method=GET :method=POST :path=/ :path=/index.html :scheme=http :scheme=https
:status=200 :status=204 :status=206 :status=304 :status=400 :status=404 :status=500
accept-charset accept-encoding=gzip,+deflate accept-language accept-ranges accept
access-control-allow-origin age allow authorization cache-control content-disposition
content-encoding content-language content-length content-location content-range content-type cookie
date etag expect expires from host if-match if-modified-since if-none-match if-range
if-unmodified-since last-modified link location max-forwards proxy-authenticate proxy-authorization
range referer refresh retry-after server set-cookie strict-transport-security transfer-encoding
user-agent vary via www-authenticate""".split()
    ]
]
"""Fields 1 to 61."""

CODE_LENGTHS: Final = [
    int(bits)
    for bits in """
13 23 28 28 28 28 28 28 28 24 30 28 28 30 28 28 28 28 28 28 28 28 30 28 28 28 28 28 28 28 28 28
6 10 10 12 13 6 8 11 10 10 8 11 8 6 6 6 5 5 5 6 6 6 6 6 6 6 7 8 15 6 12 10
13 6 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 7 8 7 8 13 19 13 14 6
15 5 6 5 6 5 6 6 6 5 7 7 6 6 6 5 6 7 6 5 5 6 7 7 7 7 7 15 11 14 13 28
20 22 20 20 22 22 22 23 22 23 23 23 23 23 24 23 24 24 22 23 24 23 23 23 23 21 22 23 22 23 23 24
22 21 20 22 22 23 23 21 23 22 22 24 21 22 23 23 21 21 22 21 23 22 23 23 20 22 22 22 23 22 22 23
26 26 20 19 22 23 22 25 26 26 26 27 27 26 24 25 19 21 26 27 27 26 27 24 21 21 26 26 28 27 27 27
20 24 20 21 22 21 21 23 22 22 25 25 24 24 26 23 26 27 26 26 27 27 27 27 27 28 27 27 27 27 27 26
30""".split()
]
"""Bits of the Huffman code of each byte, and of the mark for the end, which no text contains.  The
code is canonical: codes of one length are consecutive, in the order of the bytes."""
CODE_BITS_MAX: Final = 30

TABLE_BYTES_MAX: Final = 4096
"""The size that a client may let its table grow to; the default of the protocol."""
FIELD_OVERHEAD: Final = 32
"""What a field counts on top of its text, by the RFC."""
BLOCKS_MAX: Final = 64
BLOCK_BYTES_MAX: Final = 512
"""Blocks in the cache, and the longest of them."""


class HpackError(Exception):
    """The block cannot be read, and neither can any that follows on this connection."""


class HeadersTooLarge(Exception):
    """The fields are larger than a server accepts. The table is intact."""


def _code_table() -> tuple[list[int], list[int], list[int], list[int]]:
    """For each length of a code: its first code, their number, the place of the first symbol in the
    fourth list, which has the symbols by code."""
    first, count, offset, symbols = [0], [0], [0], list[int]()
    code = 0
    for bits in range(1, CODE_BITS_MAX + 1):
        found = [symbol for symbol, length in enumerate(CODE_LENGTHS) if length == bits]
        code <<= 1
        first.append(code)
        count.append(len(found))
        offset.append(len(symbols))
        symbols += found
        code += len(found)
    return first, count, offset, symbols


FIRST, COUNT, OFFSET, SYMBOLS = _code_table()


def read_huffman(data: bytes) -> bytes:
    """The text that `data` encodes."""
    text = bytearray()
    code: i64 = 0
    length: i64 = 0
    for byte in data:
        for shift in range(7, -1, -1):
            code = code << 1 | (byte >> shift) & 1
            length += 1
            if length < 5:  # the shortest code
                continue
            if length > CODE_BITS_MAX:
                raise HpackError("a Huffman code that does not exist")
            place = code - FIRST[length]
            if place < COUNT[length]:
                symbol = SYMBOLS[OFFSET[length] + place]
                if symbol > 255:
                    raise HpackError("the end mark within a text")
                text.append(symbol)
                code = length = 0
    if length > 7 or code != (1 << length) - 1:
        raise HpackError("a text that ends within a Huffman code")
    return bytes(text)


def literal(name: bytes, value: bytes) -> bytes:
    """A field as text, which enters no table. Each may have up to 16,000 bytes."""
    return b"\0" + _text(name) + _text(value)


def _text(text: bytes) -> bytes:
    size = len(text)
    if size < 127:
        return bytes([size]) + text
    size -= 127
    return bytes([127, size & 0x7F | 0x80, size >> 7]) + text


class HeaderReader:
    """Reads the blocks of one connection. `fields_bytes_max` limits what one block may hold."""

    __slots__ = ("_blocks", "_limit", "_size", "_table", "fields_bytes_max")

    def __init__(self, fields_bytes_max: int) -> None:
        self.fields_bytes_max = fields_bytes_max
        self._table: list[HeaderField] = []
        """The newest is the last."""
        self._size: i64 = 0
        self._limit: i64 = TABLE_BYTES_MAX
        self._blocks: dict[bytes, list[HeaderField]] = {}

    def read(self, block: bytes) -> list[HeaderField]:
        """The fields; HpackError, after which the connection is lost, or HeadersTooLarge."""
        known = self._blocks.get(block)
        if known is not None:
            return known
        fields: list[HeaderField] = []
        size: i64 = 0
        pos: i64 = 0
        end: i64 = len(block)
        changed = False
        while pos < end:
            first: i64 = block[pos]
            if first & 0x80:
                index, pos = _read_int(block, pos, 0x7F)
                field = self._find(index)
            elif first & 0xE0 == 0x20:
                limit, pos = _read_int(block, pos, 0x1F)
                if limit > TABLE_BYTES_MAX or fields:
                    raise HpackError("a size for the table that is too large, or too late")
                self._limit = limit
                self._shrink()
                changed = True
                continue
            else:
                keep = first & 0x40 != 0
                index, pos = _read_int(block, pos, 0x3F if keep else 0x0F)
                if index:
                    name = self._find(index)[0]
                else:
                    name, pos = _read_text(block, pos)
                value, pos = _read_text(block, pos)
                field = (name, value)
                if keep:
                    changed = True
                    self._table.append(field)
                    self._size += len(name) + len(value) + FIELD_OVERHEAD
                    self._shrink()
            size += len(field[0]) + len(field[1]) + FIELD_OVERHEAD
            if size <= self.fields_bytes_max:
                fields.append(field)
        if changed:
            self._blocks.clear()
        if size > self.fields_bytes_max:
            raise HeadersTooLarge
        if not changed and end <= BLOCK_BYTES_MAX and len(self._blocks) < BLOCKS_MAX:
            self._blocks[block] = fields
        return fields

    def _find(self, index: i64) -> HeaderField:
        if 0 < index <= 61:
            return STATIC[index - 1]
        place: i64 = len(self._table) - (index - 61)
        if index == 0 or place < 0:
            raise HpackError(f"a reference to field {index}, which does not exist")
        return self._table[place]

    def _shrink(self) -> None:
        """Drop the oldest fields that the table has no room for."""
        drop: i64 = 0
        while self._size > self._limit:
            name, value = self._table[drop]
            self._size -= len(name) + len(value) + FIELD_OVERHEAD
            drop += 1
        if drop:
            del self._table[:drop]


def _read_int(data: bytes, pos: i64, mask: i64) -> tuple[i64, i64]:
    """The number that begins in the bits of `mask`, and the position behind it."""
    value: i64 = data[pos] & mask
    pos += 1
    if value < mask:
        return value, pos
    shift: i64 = 0
    while pos < len(data):
        byte: i64 = data[pos]
        pos += 1
        value += (byte & 0x7F) << shift
        if byte < 0x80:
            return value, pos
        shift += 7
        if shift > 28:
            raise HpackError("a number that is too large")
    raise HpackError("a block that ends within a number")


def _read_text(data: bytes, pos: i64) -> tuple[bytes, i64]:
    if pos >= len(data):
        raise HpackError("a block that ends before a text")
    coded = data[pos] & 0x80
    size, pos = _read_int(data, pos, 0x7F)
    stop = pos + size
    if stop > len(data):
        raise HpackError("a block that ends within a text")
    text = data[pos:stop]
    return read_huffman(text) if coded else text, stop
