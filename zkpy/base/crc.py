"""zlib's CRC-32, computed by zlib-ng where it is installed.

`crc32(data, start=0)` returns 0 to 2^32 - 1.  For a log entry of a few hundred bytes zlib takes
190 ns and zlib-ng 40, and each write needs several.
"""

from typing import Final

try:
    from zlib_ng.zlib_ng import crc32 as _crc32
except ImportError:  # no wheel for this processor, or this Python
    from zlib import crc32 as _crc32

crc32: Final = _crc32
_SHORT: Final = 4096


def crc32_behind(head: bytes, data: bytes, start: int = 0) -> int:
    """The CRC-32 of `head` and the data behind it."""
    if len(data) < _SHORT:  # a second call takes 0.1 us more than to join them
        return crc32(head + data, start)
    return crc32(data, crc32(head, start))
