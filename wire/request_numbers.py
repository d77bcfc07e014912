"""The format of the number by which a member finds a request again when its answer comes.

The number of a write is stored in its log entry, so this format cannot change.

    bits 0 to 39    count the requests of one process, from 1
    bits 40 to 61   the reader process, or 0 for the main process
    bit 62          set for a request on keys

A write of a local session has the negative of its number.  A probe is a sync whose number is the
complement of the time at which it was sent, and so is negative too.

A reader numbers its client connections in the same way as its requests.
"""

from typing import Final

_COUNTER_BITS: Final = 40
_KEYS: Final = 1 << 62


def first_of(reader: int) -> int:
    """The number after which a process counts its connections, and its requests on znodes."""
    return reader << _COUNTER_BITS


def first_for_keys(reader: int) -> int:
    return _KEYS + first_of(reader)


def reader_of(number: int) -> int:
    return (original(number) & (_KEYS - 1)) >> _COUNTER_BITS


def is_for_keys(number: int) -> bool:
    return number > _KEYS


def have_same_counter(number: int, other: int) -> bool:
    """Whether both numbers come from one process, and are both for keys or both for znodes."""
    return number >> _COUNTER_BITS == other >> _COUNTER_BITS


def for_local_session(number: int) -> int:
    """By this number, a member vouches for a write's session, which the leader does not know."""
    return -number


def is_of_local_session(write_number: int) -> bool:
    return write_number < 0


def original(write_number: int) -> int:
    """The number without the mark of `for_local_session`."""
    if write_number < 0:
        return -write_number
    return write_number


def for_probe(sent_ms: int) -> int:
    return ~sent_ms


def is_probe(sync_number: int) -> bool:
    return sync_number < 0


def time_of_probe(sync_number: int) -> int:
    return ~sync_number
