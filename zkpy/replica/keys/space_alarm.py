"""The leader shows that the bound on stored data is reached as etcd's alarm NOSPACE.

The alarm is a key that every release knows (`zkpy.etcd.alarms`), so every member reports it.
"""

from typing import Final

from zkpy.state.keys.keyspaces import ETCD_AUTH, Keyspaces, Write
from zkpy.wire.etcd import DeleteRangeRequest, PutRequest
from zkpy.wire.etcd_admin import AlarmMember, AlarmType

ALARMS: Final = b"alarms/"
BOUND_MEMBER: Final = 0x7A6B7079
"""The member that the alarm names.  No member has this id, because the bound concerns all."""
_KEY: Final = ALARMS + str(BOUND_MEMBER).encode()


def find_correction(keys: Keyspaces, is_full: bool) -> Write | None:
    """The write to `ETCD_AUTH` that raises or disarms the alarm, if one is needed."""
    is_raised = keys.get(ETCD_AUTH).table.get(_KEY) is not None
    if is_raised == is_full:
        return None
    if is_raised:
        return DeleteRangeRequest(key=_KEY)
    alarm = AlarmMember(memberID=BOUND_MEMBER, alarm=AlarmType.NOSPACE)
    return PutRequest(key=_KEY, value=alarm.encode())
