"""Reads that take several passes.

Each shows one state (C4): meanwhile other reads are answered, and no entry is applied.  Long reads
take turns, with entries applied between two of them.
"""

from collections.abc import Callable
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.base.steps import Steps
from zkpy.replica.zookeeper.links import Body, ClientLink, LinkTable
from zkpy.replica.zookeeper.optable import OPS
from zkpy.replica.zookeeper.outstanding import Waiting
from zkpy.replica.zookeeper.reads import Reads
from zkpy.replica.zookeeper.watches import ALL
from zkpy.state.apply import ReplicatedState
from zkpy.wire.client import Request

_READING: Final = -1
"""The number of a long read in its connection's queue; no write has it."""


class LongReads:
    """The long reads of all connections."""

    def __init__(
        self,
        budget: int,
        links: LinkTable,
        reply: Callable[[ClientLink, Request, int, Body], None],
        resume_requests: Callable[[ClientLink], None],
    ) -> None:
        """`budget` is the work of one pass: see `Reads.budget`.  `resume_requests` serves the
        requests behind a read that has had to wait."""
        self._budget = budget
        self._links = links
        self._reply = reply
        self._resume_requests = resume_requests
        self.waiting: dict[int, ClientLink] = {}
        """Connections whose long read needs further passes, in the order of their turns."""
        self.begun: Steps[Body] | None = None
        """The read of the first waiting connection, if it has begun."""
        self._zxid = 0
        """The zxid of the state that `begun` reads."""

    def enter(self, state: ReplicatedState, reads: Reads) -> None:
        self._state = state
        self._reads = reads
        reads.budget = self._budget
        self.waiting = {}
        self.begun = None

    def forget(self, link: ClientLink) -> None:
        if link.id in self.waiting:
            if link.id == next(iter(self.waiting)):
                self.begun = None
            del self.waiting[link.id]

    def take(self, link: ClientLink, request: Request) -> None:
        """Answer a read at once if the budget suffices.  Otherwise the read begins anew in its
        turn."""
        if not self._take_step(link, request, self._begin(link, request)):
            link.queue.append(Waiting(link, request, _READING, 0))
            link.awaits_barrier = True
            self.waiting[link.id] = link

    def _begin(self, link: ClientLink, request: Request) -> Steps[Body]:
        read = OPS[request.opcode].long_read
        assert read is not None
        return read(self._reads, link, request.body)

    def _take_step(self, link: ClientLink, request: Request, steps: Steps[Body]) -> bool:
        """Continue a read if any budget is left.  Returns whether the request is answered."""
        if self._reads.budget <= 0:
            return False
        try:
            next(steps)
        except StopIteration as end:
            self._reply(link, request, self._state.zxid, end.value)
        except ZkError as refusal:
            self._links.emit_error(link, request.xid, self._state.zxid, refusal.code)
        else:
            return False
        return True

    def read_more(self) -> None:
        """Continue the waiting reads in a new pass.

        In a reader process that lags far behind, entries wait no longer.  The read that they
        interrupt begins anew, and has no pauses then, or it might never end."""
        steps = self.begun
        self.begun = None
        self._reads.budget = self._budget
        if steps is not None and self._zxid != self._state.zxid:
            steps = None
            self._reads.budget = ALL
        is_first = True
        while self.waiting:
            link = next(iter(self.waiting.values()))
            request = link.queue[0].request
            if steps is None:
                steps = self._begin(link, request)
            if not self._take_step(link, request, steps):
                # A later read begins anew in the next pass, so that entries are applied before it.
                if is_first:
                    self.begun = steps
                    self._zxid = self._state.zxid
                break
            steps = None
            is_first = False
            self._reads.budget = min(self._reads.budget, self._budget)
            del self.waiting[link.id]
            del link.queue[0]
            self._resume_requests(link)
        self._reads.budget = self._budget  # for the reads that arrive in this pass
