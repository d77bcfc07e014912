"""The memory of the catalog beside its znodes: parsed objects, indexes, and JSON that it keeps.

The constants are what CPython needs, measured on a 64-bit machine.
"""

from collections.abc import Callable, Iterable
from typing import Final

from zkpy.consul.catalog.entries import Entry

PATH_BYTES: Final = 150
INSTANCE_BYTES: Final = 1000
"""An entry with its service and its node, and their places in the indexes."""
RECORD_BYTES: Final = 1500
"""The further indexes of a registration."""
CARE_BYTES: Final = 4000
"""The tasks and timers of a check that the server calls, or that may remove its service."""
GROUP_BYTES: Final = 800
SUFFIX_BYTES: Final = 350
_MARKS: Final = ((b'"', 16), (b",", 40), (b"[", 80), (b"{", 200))
"""What a character of JSON stands for in its objects."""


def size_of_parsed(data: bytes) -> int:
    """The objects that this JSON becomes."""
    return len(data) + sum(data.count(mark) * size for mark, size in _MARKS)


class KeptJson:
    """Keeps the JSON of entries for later answers, up to a limit; then it begins anew."""

    def __init__(self, bytes_max: int, all_entries: Callable[[], Iterable[Entry]]) -> None:
        self._bytes_max = bytes_max
        self._all_entries = all_entries
        self._bytes = 0
        """All that was kept since the last beginning, also for entries that are gone."""

    def keep(self, entry: Entry, form: object, encoded: bytes) -> bytes:
        self._bytes += PATH_BYTES + len(encoded)
        if self._bytes > self._bytes_max:
            self._bytes = 0
            for each in self._all_entries():
                each.encoded.clear()
        else:
            entry.encoded[form] = encoded
        return encoded
