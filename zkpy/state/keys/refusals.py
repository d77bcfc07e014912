"""Refusals of etcd, in the words that its clients look for.

raise Refusal(*COMPACTED)
"""

from typing import Final

from zkpy.wire.grpc_status import (
    FAILED_PRECONDITION,
    INVALID_ARGUMENT,
    NOT_FOUND,
    OUT_OF_RANGE,
    RESOURCE_EXHAUSTED,
    UNAVAILABLE,
)


class Refusal(Exception):
    """An answer to a client.  `code` is a gRPC status."""

    def __init__(self, code: int, message: str) -> None:
        Exception.__init__(self, code, message)
        self.code = code
        self.message = message

    @property
    def reason(self) -> str:
        """The message without the name of a server, for the clients of other protocols."""
        return self.message.partition(": ")[2] or self.message


NO_KEY: Final = (INVALID_ARGUMENT, "etcdserver: key is not provided")
KEY_NOT_FOUND: Final = (INVALID_ARGUMENT, "etcdserver: key not found")
VALUE_PROVIDED: Final = (INVALID_ARGUMENT, "etcdserver: value is provided")
LEASE_PROVIDED: Final = (INVALID_ARGUMENT, "etcdserver: lease is provided")
INVALID_SORT: Final = (INVALID_ARGUMENT, "etcdserver: invalid sort option")
TOO_MANY_OPERATIONS: Final = (
    INVALID_ARGUMENT,
    "etcdserver: too many operations in txn request",
)
DUPLICATE_KEY: Final = (INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request")
TOO_LARGE: Final = (INVALID_ARGUMENT, "etcdserver: request is too large")
MALFORMED: Final = (INVALID_ARGUMENT, "etcdserver: malformed request")
COMPACTED: Final = (OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")
FUTURE_REVISION: Final = (
    OUT_OF_RANGE,
    "etcdserver: mvcc: required revision is a future revision",
)
NO_SPACE: Final = (RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
TOO_MANY_REQUESTS: Final = (RESOURCE_EXHAUSTED, "etcdserver: too many requests")
LEASE_NOT_FOUND: Final = (NOT_FOUND, "etcdserver: requested lease not found")
LEASE_EXISTS: Final = (FAILED_PRECONDITION, "etcdserver: lease already exists")
LEASE_TOO_LONG: Final = (OUT_OF_RANGE, "etcdserver: too large lease TTL")
NO_LEADER: Final = (UNAVAILABLE, "etcdserver: no leader")
MAY_BE_DONE: Final = (
    UNAVAILABLE,
    "etcdserver: request timed out, possibly due to previous leader failure",
)
"""The answer to a write that was on its way when the leader changed.  etcd's "leader changed" would
tell clients that they may safely send it again."""
TIMED_OUT: Final = (UNAVAILABLE, "etcdserver: request timed out")
