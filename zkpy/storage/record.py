"""The byte format of the log: segments, batches, entries.

    segment   header(64) batch* seal? zeros...
    header    >4sIIIIqI32x    magic "zkL1", CRC of the rest, version, salt, generation,
                              base zxid, base chain, zero
    batch     header(80) payload
    header    >4sIIIIIII5qQ   magic "zkB1", CRC of the rest, payload length, payload CRC, count,
                              chain before, chain after, zero; zxid before, first zxid, last zxid,
                              committed, digest zxid, digest
    payload   (>qBI zxid kind length, data)*
    seal      a batch header with count 0 and no payload: the log continues in the next segment

All integers big-endian.  CRC-32 throughout (zlib's): the batch is the unit, and
what a crash can do to it is judged batch by batch (rules D4, D5).

The salt is a random number per segment that seeds the CRCs of its batches.  Without it a client
could store a copy of a batch as znode data, and a torn last batch with such data would look like a
damaged one that an intact one follows.

`zxid before` and `chain before` tie each batch to the one before it, across
segments too: a missing, doubled or swapped file cannot go unnoticed.
"""

import struct
from dataclasses import dataclass
from typing import Final

from librt.strings import BytesWriter, write_i64_be, write_u32_be

from zkpy.base import zxid as zxids
from zkpy.base.crc import crc32
from zkpy.base.effects import Append, Entry, chain_next
from zkpy.base.errors import CorruptionError, StorageError

SEGMENT_MAGIC: Final = b"zkL1"
BATCH_MAGIC: Final = b"zkB1"
FORMAT_VERSION: Final = 1

_SEGMENT: Final = struct.Struct(">4sIIIIqI32x")
_SEGMENT_REST: Final = struct.Struct(">IIIqI32x")
_BATCH: Final = struct.Struct(">4sIIIIIII5qQ")
_BATCH_REST: Final = struct.Struct(">IIIIII5qQ")
_ENTRY: Final = struct.Struct(">qBI")
_CRC_END: Final = 8
"""Where magic and CRC end, and the bytes that the CRC covers begin."""
_SECTOR_BYTES: Final = 512
"""The smallest piece that a disk writes whole or not at all."""

SEGMENT_HEADER_BYTES: Final = _SEGMENT.size
BATCH_HEADER_BYTES: Final = _BATCH.size
ENTRY_HEADER_BYTES: Final = _ENTRY.size
_PIECE_BYTES: Final = 1 << 16
"""Where a piece of a payload ends.  A BytesWriter is copied whenever it grows, and no other thread
runs meanwhile: with 8 MiB in one writer, that took over 100 ms instead of 2."""


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The header of a segment."""

    salt: int
    generation: int
    base: int
    """The zxid of the last entry before this segment; 0, or the snapshot's, if there is none."""
    base_chain: int


@dataclass(slots=True)
class BatchHeader:
    """One decoded batch header; a seal if `count` is 0."""

    payload_bytes: int
    payload_crc: int
    count: int
    chain_before: int
    chain_after: int
    before: int
    first: int
    last: int
    committed: int
    digest_zxid: int
    digest: int

    @property
    def total_bytes(self) -> int:
        return BATCH_HEADER_BYTES + self.payload_bytes


def encode_segment_header(header: SegmentHeader) -> bytes:
    rest = _SEGMENT_REST.pack(
        FORMAT_VERSION, header.salt, header.generation, header.base, header.base_chain
    )
    return SEGMENT_MAGIC + crc32(rest).to_bytes(4, "big") + rest


def decode_segment_header(data: bytes) -> SegmentHeader | None:
    """Decode a header; None if it is damaged.

    Raises StorageError for an intact header of another version, which is not damage.
    """
    if len(data) < SEGMENT_HEADER_BYTES:
        return None
    magic, crc, version, *fields = _SEGMENT.unpack_from(data)
    if magic != SEGMENT_MAGIC or crc != crc32(data[_CRC_END:SEGMENT_HEADER_BYTES]):
        return None
    if version != FORMAT_VERSION:
        raise StorageError(f"unsupported log format {version}; this zkpy reads {FORMAT_VERSION}")
    return SegmentHeader(*fields)


def encode_batch(salt: int, before: int, chain: int, step: Append) -> tuple[bytes, bytes]:
    """Encode one batch after (`before`, `chain`) as header and payload.

    They are two pieces, since the header needs the payload's CRC, and joining them would copy the
    payload.  Raises StorageError if the entries do not follow or their chain is wrong: the log must
    stay readable.
    """
    entries = step.entries
    assert entries, "an empty batch would read as a seal"
    parts: list[bytes] = []
    out, linked = BytesWriter(), BytesWriter()
    last, link = before, chain
    for entry in entries:
        zxid, data = entry.zxid, entry.data
        if zxid != last + 1 or not zxid & zxids.COUNTER_MAX:
            _check_follows(last, zxid)
        # The chain covers all but the length.  One CRC for all entries takes a tenth of the time.
        write_i64_be(linked, zxid)
        linked.append(entry.kind)
        write_i64_be(out, zxid)
        out.append(entry.kind)
        write_u32_be(out, len(data))
        if len(out) + len(data) < _PIECE_BYTES:
            linked.write(data)
            out.write(data)
        else:
            link = crc32(data, crc32(linked.getvalue(), link))
            parts += (out.getvalue(), data)
            out, linked = BytesWriter(), BytesWriter()
        last = zxid
    link = crc32(linked.getvalue(), link)
    if link != entries[-1].chain:
        raise StorageError(f"entry {last:#x} has chain {entries[-1].chain:#x}, not {link:#x}")
    parts.append(out.getvalue())
    payload = b"".join(parts)
    rest = _BATCH_REST.pack(
        len(payload),
        crc32(payload, salt),
        len(entries),
        chain,
        link,
        0,
        before,
        entries[0].zxid,
        last,
        step.committed,
        step.digest_zxid,
        step.digest,
    )
    return BATCH_MAGIC + crc32(rest, salt).to_bytes(4, "big") + rest, payload


def _check_follows(before: int, zxid: int) -> None:
    if not zxids.follows(before, zxid):
        raise StorageError(f"entry {zxid:#x} does not follow {before:#x}")


def encode_seal(salt: int, last: int, chain: int) -> bytes:
    """Encode the mark after the last batch of a segment that another one continues."""
    rest = _BATCH_REST.pack(0, crc32(b"", salt), 0, chain, chain, 0, last, last, last, 0, 0, 0)
    return BATCH_MAGIC + crc32(rest, salt).to_bytes(4, "big") + rest


def read_batch(data: bytes, pos: int, salt: int) -> BatchHeader | None:
    """Read the header of the batch or seal at `pos`; None unless all of it is intact."""
    header = read_header(data, pos, salt)
    if header is None or len(data) - pos < header.total_bytes:
        return None
    payload = memoryview(data)[pos + BATCH_HEADER_BYTES : pos + header.total_bytes]
    return header if header.payload_crc == crc32(payload, salt) else None


def read_header(data: bytes, pos: int, salt: int) -> BatchHeader | None:
    end = pos + BATCH_HEADER_BYTES
    if data[pos : pos + 4] != BATCH_MAGIC or len(data) < end:
        return None
    _, crc, size, payload_crc, count, chain_before, chain_after, _, *rest = _BATCH.unpack_from(
        data, pos
    )
    if crc != crc32(data[pos + _CRC_END : end], salt):
        return None
    return BatchHeader(size, payload_crc, count, chain_before, chain_after, *rest)


def find_batch(data: bytes, pos: int, salt: int) -> int | None:
    """Find the first batch with an intact header at or after `pos`; None if there is none."""
    while (pos := data.find(BATCH_MAGIC, pos)) >= 0:
        if read_header(data, pos, salt) is not None:
            return pos
        pos += 1
    return None


def find_damage(data: bytes, pos: int, salt: int) -> str | None:
    """Tell why the unreadable bytes from `pos` on are damage; None if a crash explains them.

    A crash interrupts one batch at most.  The parts of that batch that did not reach the disk are
    zeros, and so is everything after it.  Any other bytes may have been acknowledged batches: each
    write repeats the last block of the log, so one spoiled block can hold many of them.
    """
    if (later := find_batch(data, pos + 1, salt)) is not None:
        return f"is damaged, but the one at {later} was written after it"
    header = read_header(data, pos, salt)
    if header is None:
        is_torn = _is_torn_header(data, pos)
    else:
        is_torn = is_zero(data, pos + header.total_bytes)
    return None if is_torn else "is damaged by bytes that no interrupted write leaves"


def _is_torn_header(data: bytes, pos: int) -> bool:
    """Whether zeros stand for the beginning of the header, for its second sector, or for its end
    and all that follows."""
    header = data[pos : pos + BATCH_HEADER_BYTES]
    if not header[0]:
        return BATCH_MAGIC.endswith(header[:4].lstrip(b"\0"))
    second_sector = header[_SECTOR_BYTES - pos % _SECTOR_BYTES :]
    if second_sector and not any(second_sector):
        return BATCH_MAGIC.startswith(header[:4].rstrip(b"\0"))
    return is_zero(data, pos + BATCH_HEADER_BYTES - 1)


def decode_entries(data: bytes, pos: int, header: BatchHeader) -> list[Entry]:
    """The entries of an intact batch at `pos`.

    Raises CorruptionError if they do not match the header: the batch was written wrong, since its
    checksums are right.
    """
    entries: list[Entry] = []
    push, unpack = entries.append, _ENTRY.unpack_from
    pos += BATCH_HEADER_BYTES
    end = pos + header.payload_bytes
    last, chain = header.before, header.chain_before
    while pos + ENTRY_HEADER_BYTES <= end:
        zxid, kind, size = unpack(data, pos)
        pos += ENTRY_HEADER_BYTES
        entry_data = data[pos : pos + size]
        pos += size
        if not zxids.follows(last, zxid):
            raise CorruptionError(f"entry {zxid:#x} follows {last:#x}")
        chain = chain_next(chain, zxid, kind, entry_data)
        push(Entry(zxid, kind, entry_data, chain))
        last = zxid
    if (pos, last, chain, len(entries)) != (end, header.last, header.chain_after, header.count):
        raise CorruptionError(
            f"batch {header.first:#x}..{header.last:#x} does not match its header"
        )
    return entries


_ZEROS: Final = bytes(1 << 20)


def is_zero(data: bytes, pos: int) -> bool:
    """Whether there are only zeros from `pos` on."""
    for start in range(pos, len(data), len(_ZEROS)):
        piece = data[start : start + len(_ZEROS)]
        if piece != _ZEROS[: len(piece)]:
            return False
    return True
