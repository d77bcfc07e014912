"""The interface of a backend: the part of a member that handles writes and sessions, by role.

A backend is created when zab's role, leader or epoch changes, and dropped at the next change with
everything that was outstanding in it, so that no field can be forgotten in a reset.
`replica.role` chooses the backend for each role.

`ReaderProcesses` is what the core knows of readers.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any

from zkpy.base.effects import Entry, SnapEvent
from zkpy.replica.keys.roles import KeysRole
from zkpy.replica.sessions.failover import Transition
from zkpy.replica.zookeeper.links import ClientLink, ReaderLinks
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import Change
from zkpy.wire import txn as txns
from zkpy.wire.forwarding import Identities
from zkpy.wire.peer import Ping
from zkpy.wire.txn import Txn, TxnHeader


class Upstream(ABC):
    """Takes the writes, syncs and sessions of clients: a backend, or `LocalSessions` before it."""

    def open_local_session(self, link: ClientLink, timeout_ms: int) -> bytes | None:
        """Open the link's new session without a transaction, if that is possible here; returns its
        password, or None."""
        return None

    @abstractmethod
    def revalidate_session(self, link: ClientLink, session: int) -> None:
        """Find out whether a client may resume a session by the link's password.

        The answer goes to `Handshakes.revalidated`, now or later, or the connection is closed."""

    @abstractmethod
    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Handle a write of a client of this server; the header has no time yet."""

    @abstractmethod
    def sync(self, number: int) -> None:
        """Handle a client's sync."""

    @abstractmethod
    def on_connection_closed(self, link: ClientLink) -> None:
        """Note that a session's connection is closed, and when it was last heard from."""


class Backend(Upstream):
    """The behaviour of one role.  A method's body here does what is right for a member that does
    not lead: it has no pending changes, tracks no sessions, and ignores messages for a leader."""

    def __init__(self, now: int) -> None:
        self.now = now
        """The time, which the owner sets before each input."""
        self.keys = KeysRole()
        """The way of requests on keys."""

    def receive(self, sid: int, message: Any) -> None:
        """Handle a message of another replica."""

    def keep_sessions(self, sessions: list[int]) -> None:
        """Note the sessions that have kept their connections to this server since an earlier
        role."""

    def on_upgrade(self, session: int, timeout_ms: int) -> None:
        """A local session becomes a global one, and its client gets replies meanwhile."""

    def on_member_lost(self, sid: int) -> None:
        """Drop the requests of a server whose link is down.  Its next process may use the same
        numbers for other requests."""

    def on_ping(self, sid: int, ping: Ping) -> None:
        """Handle another replica's ping."""

    def take_touched_sessions(self) -> bytes:
        """The sessions for a learner's next ping: see `sessions.old_members`."""
        return b""

    def begin_round(self, number: int) -> Ping:
        """The ping with which a leader begins that round."""
        return Ping(number)

    def on_connection_closed(self, link: ClientLink) -> None:
        """Nothing to do without a leader."""

    def decoded(self, entry: Entry) -> tuple[TxnHeader, Txn]:
        """The transaction in a committed entry."""
        return txns.decode(entry.data)

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, changes: list[Change]) -> None:
        """Note that a transaction is applied."""

    def progress(self) -> None:
        """Continue work that waited for zab."""

    def handle_timer(self) -> None:
        """Do what is due at `deadline`."""

    def on_pause(self, pause_ms: int) -> None:
        """Note that this process stood still."""

    def deadline(self) -> int | None:
        return None

    def set_low_space(self, low: bool) -> None:
        """Set whether this member's disk is nearly full."""

    def find_successor_with_space(self) -> int | None:
        """Another voter that could lead and has disk space."""
        return None

    def session_deadlines(self) -> dict[int, list[int]] | None:
        """ms -> sessions that expire then."""
        return None

    def proposal_sizes(self) -> tuple[int, int, int] | None:
        """Bytes of the last, smallest and largest proposal."""
        return None

    def flush(self) -> None:
        """Give zab what was collected in this pass."""

    def end(self) -> None:
        """The role is over; only `applied` may follow.  Undo all cycles of references, since a
        server collects no garbage."""
        self.keys.end()


class ReaderProcesses(ReaderLinks):
    """The reader processes of this server: see `zkpy.replica.readers`."""

    @abstractmethod
    def enter(
        self,
        state: ReplicatedState,
        backend: Backend,
        upstream: Upstream,
        serving: bool,
        read_only: bool,
    ) -> None:
        """Begin a role, as `Clients` does."""

    @abstractmethod
    def change_role(self, backend: Backend, upstream: Upstream, transition: Transition) -> None:
        """Begin a role that keeps the connections."""

    @property
    @abstractmethod
    def sessions(self) -> list[int]:
        """The sessions of which a reader may have a connection."""

    @abstractmethod
    def keep_only(self, may_stay: Callable[[int], bool]) -> list[int]:
        """Close the connections of all other sessions; returns the sessions that stay."""

    @abstractmethod
    def receive(self, reader: int, kind: int, body: bytes, now: int) -> None:
        """Handle a frame of a reader."""

    @abstractmethod
    def share(self, entries: Sequence[Entry], digest: int) -> None:
        """Pass applied entries on to the readers, with the digest of the state after them."""

    @abstractmethod
    def share_snap(self, event: SnapEvent) -> None:
        """A leader sends a snapshot."""

    @abstractmethod
    def close_active(self, session: int) -> None:
        """Close a connection whose last message its reader may not have reported yet."""

    @abstractmethod
    def on_pause(self, pause_ms: int) -> None:
        """The main process stood still."""

    @abstractmethod
    def session_closed(self, session: int) -> None: ...


class SuspendedBackend(Backend):
    """The backend between two leaders while clients are suspended.  Their requests stay
    outstanding, and go to the next leader: see `zkpy.replica.sessions.failover`."""

    def revalidate_session(self, link: ClientLink, session: int) -> None:
        """Nothing to do: `Handshakes` asks the next leader."""

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Nothing to do: the write is outstanding."""

    def sync(self, number: int) -> None:
        """Nothing to do: the sync is outstanding."""
