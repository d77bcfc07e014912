"""The memory of the catalog beside its znodes: parsed objects, indexes, and JSON that it keeps.

The constants are what CPython needs, measured on a 64-bit machine.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

import attrs

from zkpy.consul.catalog.definitions import CALLED, Check, Service
from zkpy.consul.catalog.entries import Entry

PATH_BYTES: Final = 100
ENTRY_BYTES: Final = 300
"""An instance with its node, and its places in the indexes."""
RECORD_BYTES: Final = 600
CHECK_BYTES: Final = 300
"""The further indexes of a registration, and of each of its checks."""
CARE_BYTES: Final = 4000
"""The tasks and timers of a check that the server calls, or that may remove its service."""
GROUP_BYTES: Final = 600
SUFFIX_BYTES: Final = 200


def size_of_record(service: Service) -> int:
    cared = sum(each.kind in CALLED or each.deregister_ms > 0 for each in service.checks)
    size = RECORD_BYTES + len(service.checks) * CHECK_BYTES + cared * CARE_BYTES
    return size + size_of_instance(service)


def size_of_instance(service: Service) -> int:
    """Without recursion, because a client chooses the depth of some fields."""
    size = ENTRY_BYTES
    left: list[Any] = [service]
    while left:
        value = left.pop()
        if type(value) is str:
            size += 58 + len(value) if value else 8
        elif type(value) is dict:
            size += 100 + 30 * len(value)
            left += [*value, *value.values()]
        elif type(value) is list or type(value) is tuple:
            size += 60
            left += value
        elif type(value) is Service or type(value) is Check:
            left += attrs.astuple(value, recurse=False)
        else:
            size += 20
    return size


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
