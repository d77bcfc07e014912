"""The syncs that wait for a quorum to confirm this leader.

A sync is done when a quorum has answered a round of pings that began after it came.  Then every
write that was acknowledged before is in the log up to the sync's *barrier* (C5).
"""

from collections import deque

from zkpy.replica.leader.answers import Answers
from zkpy.wire import request_numbers
from zkpy.zab.zab import Zab


class _Sync:
    __slots__ = ("barrier", "number", "round", "server")

    def __init__(self, server: int, number: int, barrier: int, round_number: int) -> None:
        self.server = server
        self.number = number
        self.barrier = barrier
        self.round = round_number


class PendingSyncs:
    def __init__(self, zab: Zab, answers: Answers) -> None:
        self._zab = zab
        self._answers = answers
        self._syncs: deque[_Sync] = deque()

    def __len__(self) -> int:
        return len(self._syncs)

    def add(self, server: int, number: int) -> None:
        round_number = self._zab.confirm_leadership()
        if request_numbers.is_for_keys(number):
            # A read of keys waits for no write under way, since no client knows of its effect.
            barrier = self._zab.log.committed
        else:
            barrier = self._zab.log.last
        self._syncs.append(_Sync(server, number, barrier, round_number))

    def answer_confirmed(self) -> None:
        syncs = self._syncs
        while syncs and syncs[0].round <= self._zab.confirmed:
            sync = syncs.popleft()
            self._answers.synced(sync.server, sync.number, sync.barrier)

    def on_member_lost(self, server: int) -> None:
        self._syncs = deque([sync for sync in self._syncs if sync.server != server])
