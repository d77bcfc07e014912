"""Refuses requests on keys whose answers would not fit into the memory.

A transaction can ask for all data a hundred times over.  One that also writes is applied by every
member, and again at each start, so it has to be refused before it is in the log.

The estimate cannot know the writes that are still on their way.  So the answer is measured again
while it only refers to the rows, before a port copies them.
"""

from typing import Final

from zkpy.base.limits import Limits
from zkpy.state.keys.refusals import TOO_MANY_REQUESTS, Refusal
from zkpy.state.size import show_bytes
from zkpy.wire.consul import ConsulResponse
from zkpy.wire.etcd import RangeResponse, TxnResponse
from zkpy.wire.grpc_status import INTERNAL, RESOURCE_EXHAUSTED

PARTS: Final = 8
"""One answer may take the clients' memory divided by this.  It is copied several times."""
AT_ONCE: Final = 4
"""The answers of all open requests together may be this many times as large as one."""


class ResponseLimit:
    def __init__(self, limits: Limits) -> None:
        share = limits.data.client_bytes // PARTS
        self._bytes_max = 0
        """The limit for one answer, which has room for the largest value.  0 means no limit."""
        if share:
            self._bytes_max = max(share, 2 * limits.etcd_request_bytes_max)
        self._reserved: dict[int, int] = {}
        self._reserved_bytes = 0

    def reserve(self, number: int, size: int) -> None:
        """Note the estimated size of a request's answer, or raise a Refusal."""
        if not self._bytes_max:
            return
        if size > self._bytes_max:
            raise self._refusal(size, is_applied=False)
        if self._reserved_bytes + size > AT_ONCE * self._bytes_max:
            raise Refusal(*TOO_MANY_REQUESTS)
        self._reserved[number] = size
        self._reserved_bytes += size

    def release(self, number: int) -> None:
        if self._reserved_bytes:
            self._reserved_bytes -= self._reserved.pop(number, 0)

    def find_refusal(self, answer: object, *, is_write: bool) -> Refusal | None:
        """Return the refusal that replaces a transaction's answer, if that has become too long."""
        if not self._bytes_max or not isinstance(answer, (TxnResponse, ConsulResponse)):
            return None
        size = size_of_rows(answer)
        if size > self._bytes_max:
            return self._refusal(size, is_applied=is_write)
        return None

    def _refusal(self, size: int, *, is_applied: bool) -> Refusal:
        reason = (
            f"the answer would take {show_bytes(size)}, and the server has memory for "
            f"{show_bytes(self._bytes_max)}: ask for less at once"
        )
        if is_applied:
            # RESOURCE_EXHAUSTED would tell clients and the audit log that it had no effect
            return Refusal(INTERNAL, f"zkpy: the transaction was carried out, but {reason}")
        return Refusal(RESOURCE_EXHAUSTED, f"zkpy: {reason}")


def size_of_rows(answer: object) -> int:
    """The bytes that the reads of a request have found."""
    if isinstance(answer, RangeResponse):
        return sum(map(len, answer.kvs))
    if isinstance(answer, TxnResponse):
        inner = [response.response_range or response.response_txn for response in answer.responses]
        return sum(map(size_of_rows, inner))
    if isinstance(answer, ConsulResponse):
        return sum([len(entry.row) + len(entry.key) + len(entry.value) for entry in answer.entries])
    return 0
