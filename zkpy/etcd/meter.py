"""Counts and times each call of etcd's clients, and passes it to the audit log when it ends."""

from collections.abc import Callable
from typing import Final

from zkpy.base.traffic import NOT_TIMED, Traffic
from zkpy.etcd.audit import describe_call
from zkpy.etcd.calls import Call

WAITING: Final = frozenset(
    """
    etcdserverpb.Watch/Watch etcdserverpb.Lease/LeaseKeepAlive etcdserverpb.Maintenance/Snapshot
    grpc.health.v1.Health/Watch v3lockpb.Lock/Lock v3electionpb.Election/Campaign
    v3electionpb.Election/Observe
    """.split()
)
"""Methods that last as long as their client wants.  Their durations say nothing of the server."""


class CallMeter:
    def __init__(
        self, traffic: Traffic, clock_ns: Callable[[], int], audit: Callable[[str], None] | None
    ) -> None:
        """`audit` takes the lines of the audit log; it is None without one."""
        self.traffic = traffic
        self._clock_ns = clock_ns
        self._audit = audit

    def begin(self, call: Call, method: str, address: str) -> None:
        """`method` is the full name of a method, and `address` that of the client."""
        call.name = method
        call.address = address
        call.counts = self.traffic.begin(method)
        call.begun_ns = self._clock_ns()

    def end(self, call: Call) -> None:
        """A call may be ended twice, and counts once."""
        counts = call.counts
        if counts is None:
            return
        call.counts = None
        took_us = NOT_TIMED if call.name in WAITING else (self._clock_ns() - call.begun_ns) // 1000
        counts.end(call.code, took_us)
        audit = self._audit
        if audit is not None:
            for line in describe_call(call):
                audit(line)
        call.response = None  # it may be large
