"""A leader's decisions on founding: whether it begins a new ensemble, and who belongs to its own.

`bootstrap` has the rule that allows only one ensemble.
"""

from zkpy.wire.peer import NO_CLUSTER, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.member import Member
from zkpy.zab.origin import id_with, origin_of
from zkpy.zab.progress import Progress
from zkpy.zab.standing import FOUNDERS, RECORDED


class Founding:
    def __init__(self, member: Member, learners: dict[int, Progress], now: int) -> None:
        self._member = member
        self._learners = learners
        self.is_open = False
        """This leader founds an ensemble and is not established yet, so blank learners count."""
        self.due: int | None = now + member.options.founding_wait_ms
        """Until when it waits for missing voters; None once a timer has seen that time pass."""
        self._restores = member.may_found and len(member.restores) > 0
        """Whether this member was elected to found an ensemble from a backup."""

    @property
    def is_vetoed(self) -> bool:
        member = self._member
        return not member.may_found and (member.standing is Standing.BLANK or self._restores)

    def find_kin(self, cluster_id: bytes) -> dict[int, None]:
        """This member, and callers with a record of the same ensemble."""
        if self._member.standing not in RECORDED:
            return {}
        same = [(sid, p) for sid, p in self._learners.items() if p.cluster_id == cluster_id]
        return dict.fromkeys([self._member.me, *[sid for sid, p in same if p.standing in RECORDED]])

    def may_begin(self, kin: dict[int, None], now: int) -> bool:
        """Whether to found an ensemble: a blank quorum, no veto, and no member to wait for.

        The cluster id is always a new one. With the id of an earlier attempt, a member of that
        attempt that is away now would later have its log cut silently; with a new id it is refused,
        and says why.

        Callers from this member's own earlier attempt are no part of the quorum, since they may
        have its voter set, and then refuse.  Losing schedule otherwise: 1 and 3 have that set, and
        4 gives the attempt up with 2 and 3; neither attempt has three of the four voters any more.
        """
        member = self._member
        if not member.may_found:
            return False
        callers = [sid for sid, p in self._learners.items() if p.standing in FOUNDERS]
        present = dict.fromkeys([member.me, *callers])
        willing = [member.me, *[sid for sid in callers if sid not in kin]]
        is_due = self.due is None or now >= self.due
        waited = member.voters.unanimous(present) or (member.permit > Permit.NONE and is_due)
        return member.voters.won(willing) and waited

    def begin(self) -> bytes:
        """Returns the cluster id of the new ensemble."""
        self.is_open = True
        unique, origin = self._member.rng.randbytes(len(NO_CLUSTER)), self._member.restores
        return id_with(origin, unique) if origin else unique

    def is_only_ensemble(self, full: dict[int, None]) -> bool:
        """A seed that no operator has made serves once a majority of its files has joined it.

        Losing schedule otherwise: 1 and 3 have each served alone, and cannot reach each other.
        Both hear that 2 is blank, and serve."""
        member = self._member
        if member.permit == Permit.NONE and member.others:
            if not member.options.voters.won(full):
                return False
            member.permit = Permit.HELD
        return True


def is_kin(progress: Progress, cluster_id: bytes) -> bool:
    """Members of another ensemble are never taken in, since their data would be lost."""
    free = progress.standing in FOUNDERS
    return free or progress.cluster_id in (cluster_id, NO_CLUSTER)


def is_late_copy(progress: Progress, cluster_id: bytes) -> bool:
    """Whether the learner may be a restored one that has missed the founding.  Its epoch comes
    from its clock, and is no promise."""
    is_restored = len(origin_of(cluster_id)) > 0
    return is_restored and progress.standing in FOUNDERS and not progress.counts
