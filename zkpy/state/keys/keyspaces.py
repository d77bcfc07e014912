"""All keyspaces of a state, and the transactions that change them.

A transaction carries the request, and is decided when it is applied (`etcd`).  Only the member
that took the request needs the answer.  A `KeysListener` gets it: `replica.keys`.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Final, TypeAlias

from mypy_extensions import mypyc_attr

from zkpy.state.keys import consul, etcd
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.leftovers import free_some
from zkpy.state.keys.refusals import MALFORMED, Refusal
from zkpy.state.keys.work import ALL, Later, Work
from zkpy.wire.consul import ConsulRequest, ConsulResponse
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd import (
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from zkpy.wire.protobuf import is_long
from zkpy.wire.protobuf_message import layout_of
from zkpy.wire.protobuf_parts import decode_into
from zkpy.wire.txn import KEYS_RULES, KeysTxn, TxnHeader

Write: TypeAlias = etcd.Write | ConsulRequest
Read: TypeAlias = RangeRequest | TxnRequest | ConsulRequest
Response: TypeAlias = etcd.Response | ConsulResponse

ETCD: Final = 1
ETCD_AUTH: Final = 2
"""Users, roles and the switch of etcd's protocol."""
CONSUL: Final = 3
ETCD_MEMBERS: Final = 4
"""Server id -> where that member listens for etcd's clients."""
SPACES: Final = {
    ETCD: "etcd",
    ETCD_AUTH: "etcd's users",
    CONSUL: "Consul",
    ETCD_MEMBERS: "etcd's members",
}

_OPERATIONS: Final[dict[int, type[Write]]] = {
    1: PutRequest,
    2: DeleteRangeRequest,
    3: TxnRequest,
    4: CompactionRequest,
    5: LeaseGrantRequest,
    6: LeaseRevokeRequest,
    7: ConsulRequest,
}
"""The number of an operation in the log -> its request."""
_NUMBERS: Final[dict[type, int]] = {kind: number for number, kind in _OPERATIONS.items()}
_TXN: Final = layout_of(TxnRequest)


def write(space: int, request: Write) -> KeysTxn:
    """The transaction for a request."""
    return write_encoded(space, type(request), request.encode())


def write_encoded(space: int, kind: type, request: bytes) -> KeysTxn:
    return KeysTxn(space, KEYS_RULES, _NUMBERS[kind], request)


def request_of(txn: KeysTxn) -> Write:
    """The request in a transaction; RemoteProtocolError if it is malformed."""
    operation = _OPERATIONS.get(txn.operation)
    if operation is None:
        raise RemoteProtocolError(f"unknown operation {txn.operation} on keys")
    return operation.decode(txn.request)


@mypyc_attr(allow_interpreted_subclasses=True)
class KeysListener(ABC):
    """Hears of each request that is carried out."""

    @abstractmethod
    def deciding(self, space: int, request: Write) -> None:
        """The request is about to be carried out."""

    @abstractmethod
    def granted(self, space: int, lease: int, ttl: int) -> None:
        """A lease has been granted, for so many seconds."""

    @abstractmethod
    def ended(self, space: int, lease: int) -> None:
        """A lease has ended."""

    @abstractmethod
    def answered(self, header: TxnHeader, answer: Response | Refusal) -> None:
        """This is the answer to the client."""


class Keyspaces:
    """Number -> keyspace, in order of their first transactions."""

    __slots__ = (
        "_decoding",
        "_empty",
        "_request",
        "_work",
        "leftovers",
        "listener",
        "room",
        "spaces",
    )

    def __init__(self) -> None:
        self._empty = Keyspace()
        self.spaces: dict[int, Keyspace] = {}
        self.listener: KeysListener | None = None
        self.room = ALL
        """So many rows may transactions still look at in this pass: see `zkpy.state.keys.work`."""
        self._work = Work()
        """That of the transaction to be applied next."""
        self._request: Write | None = None
        """Its request, if an earlier pass has decoded it, or a part of it."""
        self._decoding: Iterator[int] | None = None
        self.leftovers: list[object] = []
        """Long messages that are not used any more."""

    @property
    def in_use(self) -> bool:
        return bool(self.spaces)

    @property
    def count(self) -> int:
        """How many keys there are in all of them."""
        return sum([keys.table.count for keys in self.spaces.values()])

    def get(self, space: int) -> Keyspace:
        """The keyspace, to be read; an empty one where there is none."""
        return self.spaces.get(space) or self._empty

    def free(self) -> bool:
        """Free some memory that is not used any more; returns whether there is more."""
        if self.leftovers:
            free_some(self.leftovers)
        return any(keys.free() for keys in self.spaces.values()) or bool(self.leftovers)

    def discard(self, request: object, work: Work) -> None:
        """Leave to `free` what a request of several passes has used."""
        self.leftovers += [request, *(() if work.plan is None else work.plan.made)]

    def apply(self, header: TxnHeader, txn: KeysTxn) -> int:
        """Carry out a committed transaction; returns what it adds to the state's digest.

        With more work than there is room for, it raises `Later`, and has changed nothing but
        the keys of leases.  The next call has to be for the same transaction."""
        if self.room <= 0:  # short transactions add up
            raise Later
        keys = self.spaces.get(txn.space)
        is_new, has_paused = keys is None, self._request is not None
        if keys is None:
            self.spaces[txn.space] = keys = Keyspace()
            before = 0
        else:
            before = keys.digest
        answer: Response | Refusal
        self._work.begin(self.room)
        keys.work = self._work
        try:
            answer = self._decide(keys, header, txn)
        except Refusal as refusal:
            answer = refusal.with_traceback(None)
        except RemoteProtocolError:
            answer = Refusal(*MALFORMED)
        except Later:
            if is_new:  # even an empty keyspace adds to the digest
                del self.spaces[txn.space]
            raise
        finally:
            keys.work = None
        if has_paused:
            self.discard(self._request, self._work)
        self.room, self._request, self._decoding = self._work.left, None, None
        if self._work.has_begun:
            keys.retire(self._work)
            self._work = Work()
        if self.listener is not None:
            self.listener.answered(header, answer)
        return keys.digest - before

    def _decode(self, txn: KeysTxn) -> Write:
        if self._request is None:
            if txn.operation == _NUMBERS[TxnRequest] and is_long(_TXN, txn.request):
                self._request = TxnRequest()
                self._decoding = decode_into(self._request, txn.request)
            else:
                self._request = request_of(txn)
        if self._decoding is not None:
            for fields in self._decoding:
                self._work.end_step(fields, True)
        return self._request

    def _decide(self, keys: Keyspace, header: TxnHeader, txn: KeysTxn) -> Response:
        request = self._decode(txn)
        listener = self.listener
        if listener is not None and not self._work.has_begun:
            listener.deciding(txn.space, request)
        keys.begin()
        response = _apply(keys, txn.space, request, header.time_ms)
        if listener is not None:
            for lease, _ in keys.ended:  # first: the transaction may have granted it again
                listener.ended(txn.space, lease)
            for lease in keys.granted:
                if lease in keys.leases:
                    listener.granted(txn.space, lease, keys.leases[lease].ttl)
        return response


def _apply(keys: Keyspace, space: int, request: Write, time_ms: int) -> Response:
    if isinstance(request, ConsulRequest):
        return consul.apply(keys, request, time_ms)
    if space == CONSUL and isinstance(request, LeaseRevokeRequest):
        return consul.end_session(keys, request.ID, time_ms)
    return etcd.apply(keys, request)


def read(keys: Keyspace, request: Read) -> Response:
    """Answer a read, or a transaction without writes; it may raise `Later`."""
    if isinstance(request, ConsulRequest):
        return consul.read(keys, request)
    return etcd.read(keys, request)
