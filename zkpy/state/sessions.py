"""The open sessions: replicated to every member, and in snapshots.

When a session was last heard from is not replicated: the leader expires sessions, and a new
leader gives each session its full timeout.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from zkpy.state.digest import term_of_session
from zkpy.state.shelves import Shelves

PASSWORD_BYTES: Final = 16
SHELF_BITS: Final = 12
_SECRET: Final = 0xB3415C00
# java.util.Random: a linear congruential generator of 48 bits, of which it gives the upper 32.
_MULTIPLIER: Final = 0x5DEECE66D
_INCREMENT: Final = 0xB
_MASK: Final = (1 << 48) - 1


def password_of(session: int) -> bytes:
    """The password with which ZooKeeper's client resumes this session."""
    seed = (session ^ _SECRET ^ _MULTIPLIER) & _MASK
    password = b""
    while len(password) < PASSWORD_BYTES:
        seed = (seed * _MULTIPLIER + _INCREMENT) & _MASK
        password += (seed >> 16).to_bytes(4, "little")
    return password


@dataclass(init=False, slots=True)
class Session:
    timeout_ms: int
    """The negotiated timeout."""
    password: bytes = field(repr=False)
    """16 random bytes: a secret, so kept out of every log line."""

    # Written out because each session makes one: see setup.py.
    def __init__(self, timeout_ms: int, password: bytes) -> None:
        self.timeout_ms = timeout_ms
        self.password = password


class SessionTable(Shelves[Session]):
    """Session id (signed int64, as on the wire) -> Session.  Ids in a row share a shelf."""

    __slots__ = ("ending",)

    def __init__(self) -> None:
        Shelves.__init__(self)
        self.ending: dict[int, None] = {}
        """Sessions that have lost some of their ephemerals, and are to be closed.  They are not in
        a snapshot: none begins meanwhile."""

    def _shelf_of(self, id: int) -> int:
        return id >> SHELF_BITS

    def __iter__(self) -> Iterator[int]:
        for session, _ in self.items():
            yield session

    def items(self) -> Iterator[tuple[int, Session]]:
        """In order of ids.  The table may change meanwhile."""
        for at in sorted(self._shelves):
            for session in sorted(self._shelves.get(at, ())):
                held = self.get(session)
                if held is not None:
                    yield session, held

    def copy(self) -> "SessionTable":
        other = SessionTable()
        other._shelves, other._count = self._share(), self._count
        other._shared = self._shared.copy()
        return other

    def timeout_of(self, session: int) -> int | None:
        held = self.get(session)
        return None if held is None else held.timeout_ms

    def add(self, session: int, timeout_ms: int, password: bytes) -> int:
        """Open a session; returns its digest term."""
        self.put(session, Session(timeout_ms, password))
        return term_of_session(session, timeout_ms, password)

    def remove(self, session: int) -> int:
        """Close a session; returns the digest term that goes with it."""
        gone = self.pop(session)
        assert gone is not None, f"session {session:#x} does not exist"
        self.ending.pop(session, None)
        return term_of_session(session, gone.timeout_ms, gone.password)
