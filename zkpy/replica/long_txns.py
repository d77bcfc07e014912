"""Transactions that take long, applied in parts, so that other clients are served meanwhile.

A multi with many operations: clients see it as a whole or not at all (C6).  Until its last part is
applied, they may read what it does not touch, with the zxid of the state before.  All other
requests wait.  Then its events are sent in parts, too.

A transaction with many events: it is applied, and its events are sent in parts.  The requests of
clients that may still get one wait (C9), and so does the transaction's reply.

The first quota of a branch: its znodes are counted before anything is changed.
"""

from collections.abc import Iterator
from typing import Final

from zkpy.replica.backend import Backend
from zkpy.replica.clients.connections import Clients
from zkpy.replica.clients.links import body_of
from zkpy.replica.clients.optable import multi_results
from zkpy.state import paths
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire.operations import MULTI_END
from zkpy.wire.txn import (
    LEADER,
    CloseSessionTxn,
    CreateTxn,
    DeleteTxn,
    MultiTxn,
    SetDataTxn,
    Txn,
    TxnHeader,
)

COUNTED: Final = 3
"""Znodes that are found and counted in the time of one operation."""
TOLD: Final = 2
"""Events that are sent in that time, at least."""


class LongTxns:
    """Finds and applies such transactions, for one role and state."""

    def __init__(
        self, at_once: int, state: ReplicatedState, backend: Backend, clients: Clients
    ) -> None:
        """`at_once`: how many operations a part may have."""
        self._at_once = at_once
        self._state = state
        self._backend = backend
        self._clients = clients

    def begin(self, zxid: int, header: TxnHeader, txn: Txn) -> Iterator[None] | None:
        """The work, with a pause after each part; None if the transaction is short."""
        if type(txn) is MultiTxn:
            # To find and send its events may take as long as to apply it.
            most = self._at_once // 2 if self._clients.watches.count else self._at_once
            if len(txn.txns) > most and header.origin != LEADER:
                return self._apply_multi(zxid, header, txn)
        elif type(txn) is CreateTxn:
            root = self._state.quota.new_root(txn.path)
            if root and self._state.tree.has_more_below(root, COUNTED * self._at_once):
                return self._set_first_quota(zxid, header, txn, root)
        if self._clients.watches.count and self._has_many_events(header, txn):
            return self._apply_watched(zxid, header, txn)
        return None

    def _has_many_events(self, header: TxnHeader, txn: Txn) -> bool:
        """An operation gives a connection two events at most, which mostly saves counting."""
        watches, most = self._clients.watches, TOLD * self._at_once
        each = 2 * watches.connection_count
        if type(txn) is CloseSessionTxn:
            owned = self._state.lifetimes.ephemerals.get(header.session) or {}
            if each * len(owned) <= most:
                return False
            return sum([watches.count_events(path, False) for path in owned]) > most
        if type(txn) is MultiTxn:
            return each * len(txn.txns) > most and sum(map(self._count_events, txn.txns)) > most
        return each > most and self._count_events(txn) > most

    def _count_events(self, txn: Txn) -> int:
        if type(txn) is SetDataTxn or type(txn) is CreateTxn or type(txn) is DeleteTxn:
            return self._clients.watches.count_events(txn.path, type(txn) is SetDataTxn)
        return 0

    def _apply_watched(self, zxid: int, header: TxnHeader, txn: Txn) -> Iterator[None]:
        clients = self._clients
        applied = self._state.apply(zxid, header, txn)
        self._backend.applied(zxid, header, txn, applied.changes)
        clients.requests.begin_parts({each[0]: None for each in applied.changes}, header.session)
        yield from self._tell(zxid, applied)
        clients.applied_in_parts(zxid, header, applied)
        clients.follow_session(header, txn, applied.changes)

    def _tell(self, zxid: int, applied: Applied) -> Iterator[None]:
        clients = self._clients
        clients.requests.begin_events()
        for firings in clients.watches.trigger_in_parts(applied.changes, TOLD * self._at_once):
            clients.tell(zxid, applied, firings)
            yield

    def _apply_multi(self, zxid: int, header: TxnHeader, txn: MultiTxn) -> Iterator[None]:
        state, clients, at_once = self._state, self._clients, self._at_once
        clients.requests.expect(zxid)
        touched: dict[str, None] = {}
        for start in range(0, len(txn.txns), 8 * at_once):
            _add_touched(touched, txn.txns[start : start + 8 * at_once])
            yield
        clients.requests.begin_parts(touched, header.session)
        applied = Applied([])
        yield from state.apply_in_parts(zxid, header, txn, applied, at_once)
        yield from self._tell(zxid, applied)
        blocks: list[bytes] = []
        for start in range(0, len(txn.txns), 4 * at_once):
            if not self._add_results(blocks, header, applied, start, start + 4 * at_once):
                break
            yield
        request = [clients.applied_in_parts(zxid, header, applied, body_of([*blocks, MULTI_END]))]
        yield
        request.clear()  # to free 20,000 operations takes as long as their reply
        changes, results = applied.changes, applied.results
        assert results is not None
        while changes:  # to free them all at once would take as long as a part
            yield
            self._backend.applied(zxid, header, txn, changes[-2 * at_once :])
            del changes[-2 * at_once :], results[-at_once:]

    def _add_results(
        self, blocks: list[bytes], header: TxnHeader, applied: Applied, start: int, stop: int
    ) -> bool:
        """Add these items of the reply to a multi; False if its client is not here."""
        waiting = self._clients.requests.outstanding.find(header)
        if waiting is not None:
            blocks.append(multi_results(waiting.request.body, applied, start, stop))
        return waiting is not None

    def _set_first_quota(
        self, zxid: int, header: TxnHeader, txn: CreateTxn, root: str
    ) -> Iterator[None]:
        state = self._state
        self._clients.requests.expect(zxid)
        yield from state.quota.count_first(root, state.tree)
        applied = state.apply(zxid, header, txn)
        self._backend.applied(zxid, header, txn, applied.changes)
        self._clients.applied(zxid, header, applied)


def _add_touched(touched: dict[str, None], txns: tuple[Txn, ...]) -> None:
    """Add the paths whose znodes these may change: also those of the parents, for their Stats and
    lists of children."""
    prefix = "-"  # that of the last parent; no path begins like this
    for txn in txns:
        if type(txn) is SetDataTxn:
            touched[txn.path] = None
        elif type(txn) is CreateTxn or type(txn) is DeleteTxn:
            path = txn.path
            touched[path] = None
            if not path.startswith(prefix) or path.find("/", len(prefix)) >= 0:
                parent = paths.parent(path)
                touched[parent], prefix = None, paths.prefix_of(parent)
