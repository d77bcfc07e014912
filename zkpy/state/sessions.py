"""The open sessions: replicated to every member, and in snapshots.

When a session was last heard from is not replicated: the leader expires sessions, and a new
leader gives each session its full timeout.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from zkpy.state.digest import term_of_session

PASSWORD_BYTES: Final = 16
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

    # Written out because each session makes one: see compiled-core.md.
    def __init__(self, timeout_ms: int, password: bytes) -> None:
        self.timeout_ms = timeout_ms
        self.password = password


class SessionTable:
    """Session id (signed int64, as on the wire) -> Session."""

    __slots__ = ("_open", "ending")

    def __init__(self) -> None:
        self._open: dict[int, Session] = {}
        self.ending: dict[int, None] = {}
        """Sessions that have lost some of their ephemerals, and are to be closed.  A snapshot
        cannot say that, so none begins meanwhile."""

    def __len__(self) -> int:
        return len(self._open)

    def __contains__(self, session: int) -> bool:
        return session in self._open

    def __iter__(self) -> Iterator[int]:
        """The ids of the sessions that are open now, in order."""
        return iter(sorted(self._open))

    def get(self, session: int) -> Session | None:
        return self._open.get(session)

    def items(self) -> Iterator[tuple[int, Session]]:
        """The sessions in the order of their ids.  The table may change meanwhile."""
        for session in sorted(self._open):
            held = self._open.get(session)
            if held is not None:
                yield session, held

    def copy(self) -> "SessionTable":
        other = SessionTable()
        other._open = self._open.copy()
        return other

    def timeout_of(self, session: int) -> int | None:
        held = self.get(session)
        return None if held is None else held.timeout_ms

    def add(self, session: int, timeout_ms: int, password: bytes) -> int:
        """Open a session; returns its digest term."""
        assert session not in self._open, f"session {session:#x} exists"
        self._open[session] = Session(timeout_ms, password)
        return term_of_session(session, timeout_ms, password)

    def remove(self, session: int) -> int:
        """Close a session; returns the digest term that goes with it."""
        gone = self._open.pop(session, None)
        assert gone is not None, f"session {session:#x} does not exist"
        self.ending.pop(session, None)
        return term_of_session(session, gone.timeout_ms, gone.password)
