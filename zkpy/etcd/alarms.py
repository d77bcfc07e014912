"""Alarms that clients set: with one about space, keys can be read and deleted, but not added.

They lie beside the users (`zkpy.etcd.users`), as `alarms/MEMBER`.  zkpy sets none itself: a member
without space on its disk refuses each write.
"""

from typing import Final

from zkpy.state.keys.row import value_of
from zkpy.state.keys.table import SortedRows
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest, TxnRequest
from zkpy.wire.etcd_admin import AlarmMember

ALARMS: Final = b"alarms/"


def load(rows: SortedRows) -> list[AlarmMember]:
    found = rows.between(ALARMS, ALARMS[:-1] + b"0", rows.count)
    return [AlarmMember.decode(value_of(row)) for row in found]


def needs_room(request: object) -> bool:
    """Whether an alarm forbids this write."""
    if isinstance(request, TxnRequest):
        return any(
            operation.request_put is not None or needs_room(operation.request_txn)
            for operation in (*request.success, *request.failure)
        )
    return isinstance(request, PutRequest | LeaseGrantRequest)
