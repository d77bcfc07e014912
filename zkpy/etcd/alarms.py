"""etcd's alarm NOSPACE: while it is raised, keys can be read and deleted, but not added.

Alarms lie beside the users (`zkpy.etcd.users`), as `alarms/MEMBER`.  A client can raise and disarm
them.  The leader raises one while the bound on stored data is reached, and disarms it afterwards.
"""

from zkpy.replica.keys.space_alarm import ALARMS, BOUND_MEMBER
from zkpy.state.keys.row import value_of
from zkpy.state.keys.table import SortedRows
from zkpy.wire.etcd import needs_room
from zkpy.wire.etcd_admin import AlarmMember, AlarmType


def load(rows: SortedRows) -> list[AlarmMember]:
    found = rows.between(ALARMS, ALARMS[:-1] + b"0", rows.count)
    return [AlarmMember.decode(value_of(row)) for row in found]


def show(alarms: list[AlarmMember], member: int) -> list[AlarmMember]:
    """The alarms as this member reports them.  The bound concerns all members, so each names
    itself."""
    named = dict.fromkeys(
        member if each.memberID == BOUND_MEMBER else each.memberID for each in alarms
    )
    return [AlarmMember(memberID=each, alarm=AlarmType.NOSPACE) for each in named]


def forbid(alarms: list[AlarmMember], request: object) -> bool:
    """Whether a client's alarm forbids this write.  About the bound, the leader decides: there may
    be room already while its alarm is still being disarmed."""
    return any(each.memberID != BOUND_MEMBER for each in alarms) and needs_room(request)
