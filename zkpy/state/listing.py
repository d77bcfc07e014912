"""Many names in order of creation, kept in the form in which clients read them.

    int32 length | name, for each name, oldest first: a jute vector without its count

Encoding 200,000 names takes about 15 ms, in which the server would answer no other request.  So
the names stay encoded, in blocks: a create or delete changes one block, and a reply joins them.
This costs 4 bytes and the text for each name; a znode takes some 400.
"""

from collections.abc import Iterable, Iterator
from struct import Struct
from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter, read_i32_be, write_i32_be

from zkpy.state.table import ShardedDict

if TYPE_CHECKING:
    from mypy_extensions import i64

_COUNT: Final = Struct(">i")
WIDE: Final = 1024
"""A set of names becomes a listing at this size; fewer are encoded within 0.1 ms."""
NARROW: Final = 512
"""A listing becomes a dictionary again below this size.  The gap between the two numbers keeps
alternate creates and deletes from rebuilding it each time."""
LONG_NAME: Final = 512
"""A set with a longer name is a listing at any size, because it would take long to encode."""
_BLOCK: Final = 256
_BLOCK_CHARACTERS: Final = 32 * 1024
"""A delete copies the block of its name, so a block with several names is no longer than this."""


def encode_names(names: Iterable[str]) -> bytes:
    """The names as jute strings, one after the other."""
    out = BytesWriter()
    for name in names:
        encoded = name.encode()
        write_i32_be(out, len(encoded))
        out.write(encoded)
    return out.getvalue()


def _decode_names(block: bytes) -> list[str]:
    names: list[str] = []
    at: i64 = 0
    while at < len(block):
        length: int = read_i32_be(block, at)
        at += 4 + length
        names.append(block[at - length : at].decode())
    return names


class Listing:
    """A large set of names, with at least `NARROW` of them or a long one."""

    __slots__ = ("_blocks", "_count", "_fresh", "_fresh_size", "_number", "_numbers", "long_names")

    def __init__(self, names: Iterable[str]) -> None:
        self._numbers: ShardedDict[int] = ShardedDict()
        """name -> the number of its block"""
        self._blocks: dict[int, bytes] = {}
        self._fresh: dict[str, None] = {}
        """The newest names, not encoded yet.  They will be block `_number`."""
        self._fresh_size = 0
        self.long_names = 0
        self._number = 0
        self._count = 0
        for name in names:
            self.add(name)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[str]:
        """Oldest first.  The names may change during the iteration."""
        fresh = list(self._fresh)  # later, they may be in a new block
        for block in list(self._blocks.values()):
            yield from _decode_names(block)
        yield from fresh

    def add(self, name: str) -> None:
        if self._fresh and self._fresh_size + len(name) > _BLOCK_CHARACTERS:
            self._end_block()
        self._numbers[name] = self._number
        self._count += 1
        self.long_names += len(name) > LONG_NAME
        self._fresh[name] = None
        self._fresh_size += len(name)
        if len(self._fresh) >= _BLOCK:
            self._end_block()

    def _end_block(self) -> None:
        self._blocks[self._number] = encode_names(self._fresh)
        self._fresh, self._fresh_size = {}, 0
        self._number += 1

    def remove(self, name: str) -> None:
        number = self._numbers[name]
        del self._numbers[name]
        self._count -= 1
        self.long_names -= len(name) > LONG_NAME
        if number == self._number:
            del self._fresh[name]
            self._fresh_size -= len(name)
            return
        block = self._blocks[number]
        encoded = encode_names((name,))
        # This finds the whole entry, never the end of another one: an entry begins with a zero
        # byte, and no name contains one.
        start = block.find(encoded)
        assert start >= 0, f"{name} is not in its block"
        left = block[:start] + block[start + len(encoded) :]
        if left:
            self._blocks[number] = left
        else:
            del self._blocks[number]

    def blocks(self) -> list[bytes]:
        """All names, oldest first."""
        return [*self._blocks.values(), encode_names(self._fresh)]


def _has_at(block: bytes, at: "i64", text: bytes) -> bool:
    """Compiled, this takes a third of the time that a slice and a comparison do."""
    left: i64 = len(text)
    while left and block[at + left - 1] == text[left - 1]:
        left -= 1
    return not left


def select(block: bytes, prefix: bytes) -> tuple[int, list[bytes]]:
    """How many names of a block have the prefix, and those names in their encoded form."""
    count = 0
    kept: list[bytes] = []
    begin: i64 = 0
    at: i64 = 0
    while at < len(block):
        text = at + 4
        length: int = read_i32_be(block, at)
        behind = text + length
        if length >= len(prefix) and _has_at(block, text, prefix):
            count += 1
        else:
            if begin < at:
                kept.append(block[begin:at])
            begin = behind
        at = behind
    kept.append(block[begin:] if begin else block)
    return count, kept


Names = dict[str, None] | Listing
"""A set of names, whatever its size."""


def add_name(names: Names, name: str) -> Names:
    """Add a name; returns the set, which may be another one now."""
    if isinstance(names, Listing):
        names.add(name)
        return names
    names[name] = None
    return names if len(names) < WIDE and len(name) <= LONG_NAME else Listing(names)


def remove_name(names: Names, name: str) -> Names:
    """Remove a name; returns the set, which may be another one now."""
    if isinstance(names, Listing):
        names.remove(name)
        return names if len(names) >= NARROW or names.long_names else dict.fromkeys(names)
    del names[name]
    return names


def blocks_of(names: Names) -> list[bytes]:
    return names.blocks() if isinstance(names, Listing) else [encode_names(names)]


def vector_of(names: Names, behind: bytes = b"") -> list[bytes]:
    """The blocks of the names as a jute vector, oldest first, followed by `behind`."""
    return [_COUNT.pack(len(names)), *blocks_of(names), behind]
