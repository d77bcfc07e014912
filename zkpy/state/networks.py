"""The ids of the scheme `ip`: an address, or one with `/bits`, as ZooKeeper reads them.

Addresses are numbers here, with all of IPv6 above all of IPv4, so a network is a range of numbers.
"""

import re
from functools import lru_cache
from typing import Final

_DIGITS_MAX: Final = 4096
"""Digits of a number in an address, leading zeros included.  Longer ones are refused unread."""
_COLONS_MAX: Final = 8
"""Colons in an IPv6 address: seven segments and `::` at one end."""
_FIRST_IPV6: Final = 1 << 128
_USUAL_IPV4: Final = re.compile(r"([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})")
_USUAL_LENGTH: Final = 43
"""The longest network without leading zeros.  Longer texts would take memory in the cache."""


def range_of(text: str) -> tuple[int, int] | None:
    """The first address of a network and the first one behind it; None if the text is invalid."""
    return _known_range_of(text) if len(text) <= _USUAL_LENGTH else _parse_range(text)


def number_of(address: str) -> int:
    """The number of a client's address; -1, which lies in no network, if it is invalid."""
    found = None if "/" in address else range_of(address)
    return -1 if found is None else found[0]


@lru_cache(maxsize=1024)
def is_within(address: str, network: str) -> bool:
    found = range_of(network)
    return found is not None and found[0] <= number_of(address) < found[1]


def _parse_range(text: str) -> tuple[int, int] | None:
    address, slash, tail = text.partition("/")
    octets = _parse_address(address)
    if octets is None:
        return None
    width = 8 * len(octets)
    bits = _parse_int(tail, 10) if slash else width
    if bits is None or not 0 <= bits <= width:
        return None
    size = 1 << width - bits
    first = int.from_bytes(octets, "big") // size * size + (_FIRST_IPV6 if width > 32 else 0)
    return first, first + size


_known_range_of: Final = lru_cache(maxsize=16_384)(_parse_range)


def _parse_address(text: str) -> bytes | None:
    """The bytes of an address, None if it is invalid.

    Follows ZooKeeper, not `ipaddress`: numbers may have leading zeros and signs, but IPv6 with
    IPv4 at its end, or with a scope, is refused."""
    if ":" in text:
        return _parse_ipv6(text)
    if usual := _USUAL_IPV4.fullmatch(text):  # this takes a third of the time
        octets = [*map(int, usual.groups())]
        return bytes(octets) if max(octets) <= 0xFF else None
    numbers = [_parse_int(part, 10) for part in text.split(".", 4)]
    octets = [each for each in numbers if each is not None and 0 <= each <= 0xFF]
    return bytes(octets) if len(octets) == len(numbers) == 4 else None


def _parse_ipv6(text: str) -> bytes | None:
    """Eight segments, or fewer around one `::`; longer texts are refused unread."""
    if text.count(":") > _COLONS_MAX:
        return None
    before, gap, after = text.partition("::")
    head, tail = _parse_segments(before), _parse_segments(after)
    if head is None or tail is None:
        return None
    missing = 16 - len(head) - len(tail)
    return head + bytes(missing) + tail if (missing > 0 if gap else missing == 0) else None


def _parse_segments(text: str) -> bytes | None:
    """Two octets for each segment; -1 is ffff, which ZooKeeper accepts."""
    packed = b""
    for each in text.split(":") if text else ():
        value = _parse_int(each, 16) if len(each) <= 4 else None
        if value is None:
            return None
        packed += (value & 0xFFFF).to_bytes(2, "big")
    return packed


def _parse_int(text: str, base: int) -> int | None:
    """The number that Java's `Integer.parseInt` reads: a sign and ASCII digits; no blanks, `_` or
    `0x`."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    if len(digits) > _DIGITS_MAX or not digits.isascii() or not digits.isalnum():
        return None
    if digits[1:2] in ("x", "X"):
        return None
    try:
        return int(text, base)
    except ValueError:
        return None
