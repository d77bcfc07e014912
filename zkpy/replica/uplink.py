"""Paces what a learner's replica sends to its leader.

On a slow link, a burst of forwarded writes would hold up the member's ACKs and probes, and its
clients would be disconnected (`sessions.reply_gate`).  So messages wait here, in order, until the
link has room (`zkpy.base.flow`).  Only probes and session leases pass them.  The answer to a probe
also shows that the messages sent before it have arrived.
"""

from collections import deque
from typing import Final

from zkpy.base.flow import Flow
from zkpy.wire import forwarding, request_numbers
from zkpy.zab.zab import Zab

PROBES_PER_LIMIT: Final = 4
"""A full link has this many probes among its messages, so that it never runs empty."""


class Uplink:
    """It ends with the role.  Messages that still wait are then lost, like those on the link."""

    def __init__(self, zab: Zab, leader: int) -> None:
        self._zab = zab
        self._leader = leader
        self._flow = Flow(zab.options.inflight_bytes_max)
        """The position of a message is the time at which it was sent."""
        self._waiting: deque[bytes] = deque()
        self._unprobed_bytes = 0

    def send(self, sid: int, data: bytes) -> bool:
        """Take the place of `Zab.send`.  The message leaves with a later `flush`."""
        self._waiting.append(data)
        return True

    def send_at_once(self, message: forwarding.Message) -> None:
        self._zab.send(self._leader, forwarding.encode(message))

    def flush(self, now: int) -> None:
        flow = self._flow
        waiting = self._waiting
        while waiting and flow.admits(len(waiting[0])):
            data = waiting.popleft()
            self._zab.send(self._leader, data)
            flow.add(now, len(data), now)
            self._unprobed_bytes += len(data)
        if self._unprobed_bytes * PROBES_PER_LIMIT >= flow.limit:
            self.probe(request_numbers.for_probe(now))

    def probe(self, number: int) -> None:
        self._unprobed_bytes = 0
        self.send_at_once(forwarding.Sync(number))

    def confirm(self, number: int, now: int) -> None:
        """The leader has answered that probe."""
        self._flow.acknowledge(request_numbers.time_of_probe(number), now)
