"""The order of requests on each connection, and the way from a commit to the waiting request.

A connection's requests take effect and are answered in the order in which they were sent (C2).
Writes go through the log; a read sent after a write waits here until that write is applied, and
is then answered from exactly that state, before the next entry is applied.

Commits are matched by (server id, incarnation, forward number), never by session
and xid, because clients restart their xids on every connection.
"""

from dataclasses import dataclass
from typing import Final

from zkpy.wire import operations, records, request_numbers
from zkpy.wire.client import Request
from zkpy.wire.codes import OpCode
from zkpy.wire.txn import NO_NUMBER, TxnHeader

SLOTS: Final = 2048
"""A power of two; more writes are seldom outstanding."""
_SLOT: Final = SLOTS - 1


class Queued:
    """The part of a connection that `Outstanding` uses."""

    __slots__ = ("identity_bytes", "queue")

    def __init__(self) -> None:
        self.queue: list[Waiting] = []
        """Unanswered requests, oldest first; empty means that a read may be answered at once.  A
        deque would take more memory than the rest of a connection."""
        self.identity_bytes = 0
        """Bytes of the identities that authentication added.  They count with each write, though
        writes that are forwarded together carry them once."""


@dataclass(eq=False, init=False, slots=True)
class Waiting:
    """A request that is not answered yet."""

    link: Queued
    request: Request
    number: int
    """The forward number of a write; 0 for a read that waits behind a write."""
    size: int
    """Bytes of an outstanding write, with its connection's identities."""
    refusal: int
    """The error code of a write that was refused without a log entry, to be answered in its turn;
    else 0."""

    # Written out because each request makes one: see compiled-core.md.
    def __init__(self, link: Queued, request: Request, number: int, size: int) -> None:
        self.link = link
        self.request = request
        self.number = number
        self.size = size
        self.refusal = 0

    @property
    def is_write(self) -> bool:
        """Whether it is a write without an outcome."""
        return self.number != NO_NUMBER and self.request.opcode != OpCode.SYNC


class Outstanding:
    """Outstanding writes, by forward number."""

    def __init__(self, server: int, incarnation: int, last_number: int = 0) -> None:
        """`last_number`: the last number of the object before this one, in the same process.

        Numbers never restart: a later leader may still commit a write forwarded through the
        object before, which must not match a write of this one.
        """
        self.server = server
        self.incarnation = incarnation
        self.last_number = last_number
        self.bytes = 0
        """The size of all outstanding writes.  The writes of closed connections count too, because
        they still take room on their way to the leader."""
        self._count = 0
        self._slots: list[Waiting | None] = [None] * SLOTS
        """Writes by the last bits of their numbers.  With a dictionary, a write takes 2 % more."""
        self._others: dict[int, Waiting] = {}
        """The writes whose slot another write has taken, by number."""
        self._orphans: dict[int, int] = {}
        """Writes of closed connections: number -> bytes."""

    def __len__(self) -> int:
        """How many writes are outstanding."""
        return self._count

    def admit_write(self, link: Queued, request: Request) -> int:
        """Queue a write; returns its forward number."""
        self.last_number += 1
        number = self.last_number
        size = request.size
        if link.identity_bytes:
            size += link.identity_bytes * max(1, _count_auth(request.body))
        waiting = Waiting(link, request, number, size)
        if self._slots[number & _SLOT] is None:
            self._slots[number & _SLOT] = waiting
        else:
            self._others[number] = waiting
        self._count += 1
        self.bytes += size
        link.queue.append(waiting)
        return number

    def admit_read(self, link: Queued, request: Request) -> None:
        """Queue a read behind the connection's unanswered writes."""
        link.queue.append(Waiting(link, request, NO_NUMBER, 0))

    def match(self, header: TxnHeader) -> Waiting | None:
        """The request on this server that this transaction answers, if there is one."""
        if header.origin != self.server or header.incarnation != self.incarnation:
            return None
        return self.take(header.number)

    def find(self, header: TxnHeader) -> Waiting | None:
        """As `match`, but the request stays outstanding."""
        if header.origin != self.server or header.incarnation != self.incarnation:
            return None
        return self._get(request_numbers.original(header.number))

    def _get(self, number: int) -> Waiting | None:
        waiting = self._slots[number & _SLOT]
        if waiting is not None and waiting.number == number:
            return waiting
        return self._others.get(number)

    def _remove(self, number: int) -> Waiting | None:
        waiting = self._get(number)
        if waiting is not None:
            self._count -= 1
            if self._slots[number & _SLOT] is waiting:
                self._slots[number & _SLOT] = None
            else:
                del self._others[number]
        return waiting

    def take(self, number: int) -> Waiting | None:
        """The request with this forward number; None if its connection is closed."""
        number = request_numbers.original(number)
        waiting = self._remove(number)
        if waiting is None:
            self.bytes -= self._orphans.pop(number, 0)
        else:
            self.bytes -= waiting.size
        return waiting

    def start_again(self) -> list[Waiting]:
        """Forget the writes of closed connections; returns all other requests, oldest first."""
        self.bytes -= sum(self._orphans.values())
        self._orphans.clear()
        in_slots = [waiting for waiting in self._slots if waiting is not None]
        return sorted([*in_slots, *self._others.values()], key=lambda waiting: waiting.number)

    def __contains__(self, number: int) -> bool:
        return self._get(number) is not None

    def forget(self, link: Queued) -> None:
        """Forget a closed connection.  Its writes may still commit, without an answer."""
        for waiting in link.queue:
            if self._remove(waiting.number) is not None:
                self._orphans[waiting.number] = waiting.size
        link.queue.clear()


def _count_auth(body: object) -> int:
    """How many entries of a write's ACLs the leader replaces by the connection's identities."""
    if isinstance(body, operations.MultiRequest):
        return sum([_count_auth(operation) for _, operation in body.ops])
    if isinstance(body, (records.CreateRequest, records.CreateTTLRequest, records.SetACLRequest)):
        return len([entry for entry in body.acl if entry.scheme == "auth"])
    return 0
