"""Transactions that take long, applied in parts, so that other clients are served meanwhile.

A multi with many operations: clients see it as a whole or not at all (C6).  Until its last part is
applied, they may read what it does not touch, with the zxid of the state before.  All other
requests wait.  Then the events are sent, also in parts, before anything is read.

The first quota of a branch: its znodes are counted before anything is changed.
"""

from collections.abc import Iterator
from typing import Final

from zkpy.replica.backend import Backend
from zkpy.replica.clients.connections import Clients
from zkpy.replica.clients.watches import Firing
from zkpy.state import paths
from zkpy.state.apply import Applied, ReplicatedState
from zkpy.wire.txn import LEADER, CreateTxn, DeleteTxn, MultiTxn, SetDataTxn, Txn, TxnHeader

COUNTED: Final = 3
"""Znodes that are found and counted in the time of one operation."""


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
            if len(txn.txns) > self._at_once and header.origin != LEADER:
                return self._apply_multi(zxid, header, txn)
        elif type(txn) is CreateTxn:
            root = self._state.quota.new_root(txn.path)
            if root and self._state.tree.has_more_below(root, COUNTED * self._at_once):
                return self._set_first_quota(zxid, header, txn, root)
        return None

    def _apply_multi(self, zxid: int, header: TxnHeader, txn: MultiTxn) -> Iterator[None]:
        state, clients, at_once = self._state, self._clients, self._at_once
        clients.requests.begin_parts(_touched_by(txn.txns))
        yield
        applied = Applied([])
        firings: list[Firing] = []
        for changes in state.apply_in_parts(zxid, header, txn, applied, at_once):
            firings += clients.watches.trigger(changes)
            yield
        clients.requests.hold_all()
        for start in range(0, len(firings), 2 * at_once):
            clients.tell(zxid, applied, firings[start : start + 2 * at_once])
            yield
        request = [clients.applied_in_parts(zxid, header, applied)]
        yield
        request.clear()  # to free 20,000 operations takes as long as their reply
        changes, results = applied.changes, applied.results
        assert results is not None
        while changes:  # to free them all at once would take as long as a part
            yield
            self._backend.applied(zxid, header, txn, changes[-2 * at_once :])
            del changes[-2 * at_once :], results[-at_once:]

    def _set_first_quota(
        self, zxid: int, header: TxnHeader, txn: CreateTxn, root: str
    ) -> Iterator[None]:
        state = self._state
        yield from state.quota.count_first(root, state.tree)
        applied = state.apply(zxid, header, txn)
        self._backend.applied(zxid, header, txn, applied.changes)
        self._clients.applied(zxid, header, applied)


def _touched_by(txns: tuple[Txn, ...]) -> dict[str, None]:
    """The paths whose znodes these may change: also those of the parents, for their Stats and
    lists of children."""
    touched: dict[str, None] = {}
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
    return touched
