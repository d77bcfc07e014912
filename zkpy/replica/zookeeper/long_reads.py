"""Reads that take several passes.

Each shows one state (C4): meanwhile other reads are answered, and no entry is applied.  Long reads
take turns, with entries applied between two of them.
"""

from collections.abc import Callable
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.replica.zookeeper.links import Body, ClientLink, LinkTable
from zkpy.replica.zookeeper.optable import OPS
from zkpy.replica.zookeeper.outstanding import Waiting
from zkpy.replica.zookeeper.reads import Parts, Reads
from zkpy.replica.zookeeper.watches import ALL
from zkpy.state.apply import ReplicatedState
from zkpy.wire.client import Request, encode_reply

_READING: Final = -1
"""The number of a long read in its connection's queue; no write has it."""


class LongReads:
    """The long reads of all connections."""

    def __init__(
        self,
        room: int,
        links: LinkTable,
        reply: Callable[[ClientLink, Request, int, Body], None],
        go_on: Callable[[ClientLink], None],
    ) -> None:
        """`room`: their work in one step, see `Reads.room`.  `go_on` serves the requests behind a
        read that has had to wait."""
        self._room = room
        self._links = links
        self._reply = reply
        self._go_on = go_on
        self.waiting: dict[int, ClientLink] = {}
        """Connections whose long read needs further passes, in the order of their turns."""
        self.begun: Parts | None = None
        """The read of the first one, if it has begun."""
        self._zxid = 0
        """The state that it reads."""

    def enter(self, state: ReplicatedState, reads: Reads) -> None:
        self._state = state
        self._reads = reads
        reads.room = self._room
        self.waiting, self.begun = {}, None

    def forget(self, link: ClientLink) -> None:
        if link.id in self.waiting:
            if link.id == next(iter(self.waiting)):
                self.begun = None
            del self.waiting[link.id]

    def take(self, link: ClientLink, request: Request) -> None:
        """Answer at once if there is room for all of it.  Otherwise it begins anew in its turn."""
        if not self._read_part(link, request, self._begin(link, request)):
            link.queue.append(Waiting(link, request, _READING, 0))
            link.barred = True
            self.waiting[link.id] = link

    def _begin(self, link: ClientLink, request: Request) -> Parts:
        read = OPS[request.opcode].long_read
        assert read is not None
        return read(self._reads, link, request.body)

    def _read_part(self, link: ClientLink, request: Request, parts: Parts) -> bool:
        """Returns whether the request is answered."""
        try:
            body = next(parts) if self._reads.room > 0 else None
        except ZkError as refusal:
            self._links.emit(link, encode_reply(request.xid, self._state.zxid, refusal.code))
            return True
        if body is not None:
            self._reply(link, request, self._state.zxid, body)
        return body is not None

    def read_more(self) -> None:
        """Go on, in a new pass.

        In a reader process that lags far behind, entries wait no longer.  The read that they
        interrupt begins anew, and has no pauses then, or it might never end."""
        parts, self.begun = self.begun, None
        self._reads.room = self._room
        if parts is not None and self._zxid != self._state.zxid:
            parts, self._reads.room = None, ALL
        is_first = True
        while self.waiting:
            link = next(iter(self.waiting.values()))
            request = link.queue[0].request
            parts = parts or self._begin(link, request)
            if not self._read_part(link, request, parts):
                if is_first:  # behind another one, entries have their turn
                    self.begun, self._zxid = parts, self._state.zxid
                break
            parts, is_first = None, False
            self._reads.room = min(self._reads.room, self._room)
            del self.waiting[link.id], link.queue[0]
            self._go_on(link)
        self._reads.room = self._room  # for those that arrive
