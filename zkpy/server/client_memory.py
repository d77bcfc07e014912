"""Bounds the memory that clients hold at all ports: unread answers, unfinished requests, watches.

The ports report their traffic.  After so much of it that memory may have grown noticeably,
`ClientMemory` asks the system how much the process has.  Only if memory is short does it weigh each
connection, and end the heaviest ones.  So a request costs nothing here, and an estimate that is too
high, as for an answer that thousands of clients share, does no harm while there is memory.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from zkpy.base.data_limits import DataLimits
from zkpy.server.log_limits import FailureLog
from zkpy.server.own_memory import find_used

GROWTH: Final = 64
"""A byte from a client may take this much memory, if it belongs to a short watch."""
LOOKS: Final = 16
"""The process's memory is checked each time the clients' memory may have grown by this part."""
SHORT_PARTS: Final = 2
LAST_PARTS: Final = 8
"""Clients may hold their memory divided by these: when memory is short, and when it is nearly gone.
Memory that small objects have freed is of no use to large ones, so that happens, too."""
CONNECTION_BYTES: Final = 8 * 1024
"""An idle connection, or one with a blocking query."""
TLS_BYTES: Final = 64 * 1024
PORT_PARTS: Final = 4
"""The connections of one port may take the clients' memory divided by this."""
_UNLIMITED: Final = 1 << 60


class Load(NamedTuple):
    """A connection or a stream, and the memory that it holds."""

    size: int
    name: str
    end: Callable[[], None]


class ClientMemory:
    def __init__(self, limits: DataLimits) -> None:
        self.client_bytes = limits.client_bytes or _UNLIMITED
        self._short_bytes = limits.short_bytes
        self._left = self.client_bytes // LOOKS
        """The traffic until the next look."""
        self._is_nearly_gone = False
        self._drops = FailureLog()
        self.sources: list[Callable[[], Iterable[Load]]] = []
        """Each gives the loads of a port."""

    def fit_connections(self, wanted: int, *, has_tls: bool) -> int:
        """Return `wanted`, or fewer connections if one port has no memory for that number."""
        each = CONNECTION_BYTES + (TLS_BYTES if has_tls else 0)
        return min(wanted, self.client_bytes // PORT_PARTS // each)

    def note_input(self, size: int) -> None:
        self.note_output(GROWTH * size)

    def note_output(self, size: int) -> None:
        """Call it between two steps of a connection, because the connection may be ended."""
        self._left -= size
        if self._left > 0:
            return
        self._left = self.client_bytes // LOOKS
        used = find_used() or self._short_bytes
        self._is_nearly_gone = used >= self._short_bytes + self.client_bytes // 2
        if used >= self._short_bytes:
            loads = [load for source in self.sources for load in source()]
            allowed = self.client_bytes // (LAST_PARTS if self._is_nearly_gone else SHORT_PARTS)
            self.shed(loads, allowed, "memory is short, and all clients hold {}")

    def admits(self, size: int) -> bool:
        """Whether an answer that is still being made may grow beyond this size."""
        return not self._is_nearly_gone or size <= self.client_bytes // LAST_PARTS

    def shed(self, loads: list[Load], bytes_max: int, what: str) -> None:
        """End the heaviest loads if their sum, which `what` has a place for, is too high."""
        total = sum([load.size for load in loads])
        if total <= bytes_max:
            return
        why = f"{what.format(f'{total >> 20} MB')}, more than {bytes_max >> 20} MB"
        for load in sorted(loads, key=_size_of, reverse=True):
            own = f"{load.size / (1 << 20):.1f} MB"
            self._drops.tell(f"dropping {load.name}: {why}, and this one the most ({own})")
            load.end()
            total -= load.size
            if total <= bytes_max // 2:  # not one by one, as more is sent
                return


def _size_of(load: Load) -> int:
    return load.size
