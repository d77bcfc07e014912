"""Selects the entries that `zkpy log` prints: by point, path and key."""

from collections.abc import Iterable
from typing import Final

import attrs

from zkpy.base.effects import Entry, EntryKind
from zkpy.base.log_point import Point, Time
from zkpy.state.keys.consul_rules import lease_of
from zkpy.state.keys.keyspaces import CONSUL, ETCD, request_of
from zkpy.state.paths import is_within
from zkpy.wire import etcd
from zkpy.wire import txn as txns
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.errors import RemoteProtocolError

_WRITE_ONE_KEY: Final = (Verb.SET, Verb.CAS, Verb.LOCK, Verb.UNLOCK, Verb.DELETE, Verb.DELETE_CAS)


@attrs.define
class Selection:
    """Gets all entries in order.  The end of a session or lease deletes what it owns without naming
    it, so the selection remembers the owners of the selected znodes and keys."""

    paths: tuple[str, ...] = ()
    prefixes: tuple[bytes, ...] = ()
    since: Point | None = None
    before: Point | None = None
    _sessions: set[int] = attrs.Factory(set)
    _leases: set[int] = attrs.Factory(set)
    _time_ms: int = 0
    """The time of the latest transaction, which also stands for entries without a time."""

    @property
    def is_everything(self) -> bool:
        return not (self.paths or self.prefixes or self.since or self.before)

    def includes(self, entry: Entry) -> bool:
        if self.is_everything:
            return True
        matches = not (self.paths or self.prefixes)
        if entry.kind == EntryKind.TXN:
            try:
                header, txn = txns.decode(entry.data)
                self._time_ms = header.time_ms
                matches = matches or self._matches_txn(header.session, txn)
            except RemoteProtocolError:  # An unreadable entry may concern anything.
                matches = True
        if self.since is not None and self._is_before(entry, self.since):
            return False
        return matches and (self.before is None or self._is_before(entry, self.before))

    def _is_before(self, entry: Entry, point: Point) -> bool:
        if isinstance(point, Time):
            return self._time_ms < point.time_ms
        return entry.zxid < point.zxid

    def _matches_txn(self, session: int, txn: txns.Txn) -> bool:
        match txn:
            case txns.CreateTxn() | txns.DeleteTxn() | txns.SetDataTxn() | txns.SetACLTxn():
                matches = any(is_within(txn.path, path) for path in self.paths)
                if matches and isinstance(txn, txns.CreateTxn):
                    self._sessions.add(txn.owner)
                return matches
            case txns.CloseSessionTxn():
                return session in self._sessions
            case txns.MultiTxn():
                results = [self._matches_txn(session, part) for part in txn.txns]
                return any(results)
            case txns.KeysTxn() if self.prefixes and txn.space in (ETCD, CONSUL):
                return self._matches_request(request_of(txn))
        return False

    def _matches_request(self, request: object) -> bool:
        parts: Iterable[object] = ()
        match request:
            case etcd.PutRequest() if request.key.startswith(self.prefixes):
                self._leases.add(request.lease)
                return True
            case etcd.DeleteRangeRequest():
                return any(_overlaps(request, prefix) for prefix in self.prefixes)
            case etcd.LeaseRevokeRequest():
                return request.ID in self._leases
            case etcd.TxnRequest():
                parts = [*request.success, *request.failure]
            case etcd.RequestOp():
                parts = [request.request_put, request.request_delete_range, request.request_txn]
            case ConsulRequest():
                parts = request.operations
            case Operation(verb=Verb.DESTROY_SESSION):
                return lease_of(request.session) in self._leases
            case Operation(verb=Verb.DELETE_TREE):
                is_above = any(prefix.startswith(request.key) for prefix in self.prefixes)
                return is_above or request.key.startswith(self.prefixes)
            case Operation() if request.key.startswith(self.prefixes):
                if request.verb == Verb.LOCK:
                    self._leases.add(lease_of(request.session))
                return request.verb in _WRITE_ONE_KEY
        results = [self._matches_request(part) for part in parts]  # Each part may add an owner.
        return any(results)


def _overlaps(request: etcd.DeleteRangeRequest, prefix: bytes) -> bool:
    """Whether the range can hold a key with this prefix.  A range that ends at a null byte is
    open."""
    if request.key >= prefix:
        return request.key.startswith(prefix)
    return request.range_end == b"\0" or prefix < request.range_end
