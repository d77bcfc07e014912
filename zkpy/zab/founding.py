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
    def __init__(self, local: Member, learners: dict[int, Progress], now: int) -> None:
        self._local = local
        self._learners = learners
        self.is_open = False
        """This leader founds an ensemble, so it trusts blank learners until it is established."""
        self.due: int | None = now + local.options.founding_wait_ms
        """Until when it waits for missing voters; None once a timer has seen that time pass."""
        self._restores = local.may_found and len(local.restores) > 0
        """Whether this member was elected to found an ensemble from a backup."""

    @property
    def is_vetoed(self) -> bool:
        local = self._local
        return not local.may_found and (local.standing is Standing.BLANK or self._restores)

    def find_kin(self, cluster_id: bytes) -> set[int]:
        """This member, and callers with a record of the same ensemble."""
        if self._local.standing not in RECORDED:
            return set()
        kin = {self._local.me}
        for sid, progress in self._learners.items():
            if progress.cluster_id == cluster_id and progress.standing in RECORDED:
                kin.add(sid)
        return kin

    def may_begin(self, kin: set[int], now: int) -> bool:
        """Whether to found an ensemble: a blank quorum, no veto, and no member to wait for.

        The cluster id is always a new one. With the id of an earlier attempt, a member of that
        attempt that is away now would later have its log cut silently; with a new id it is refused,
        and says why.

        Callers from this member's own earlier attempt are no part of the quorum, since they may
        have its voter set, and then refuse.  Losing schedule otherwise: 1 and 3 have that set, and
        4 gives the attempt up with 2 and 3; neither attempt has three of the four voters any more.
        They do count once all voters have called, because groups may leave neither side a quorum.
        """
        local = self._local
        if not local.may_found:
            return False
        callers = {sid for sid, progress in self._learners.items() if progress.standing in FOUNDERS}
        if local.voters.unanimous(callers | {local.me}):
            return True
        willing = (callers - kin) | {local.me}
        if not local.voters.won(willing):
            return False
        has_waited = self.due is None or now >= self.due
        return local.permit > Permit.NONE and has_waited

    def begin(self) -> bytes:
        """Returns the cluster id of the new ensemble."""
        self.is_open = True
        unique = self._local.rng.randbytes(len(NO_CLUSTER))
        origin = self._local.restores
        if origin:
            return id_with(origin, unique)
        return unique

    def close(self) -> None:
        """The leader is established, so blank learners that call later are not trusted."""
        self.is_open = False

    def handle_timer(self, now: int) -> None:
        if self.due is not None and now >= self.due:
            self.due = None

    @property
    def lacks_permit(self) -> bool:
        """Whether this leader is a seed that no operator has made, and has not served yet."""
        return self._local.permit == Permit.NONE and len(self._local.voters_to_ask) > 0

    def is_only_ensemble(self, joined: set[int]) -> bool:
        """A seed that no operator has made serves once a majority of its files has joined it.

        Losing schedule otherwise: 1 and 3 have each served alone, and cannot reach each other.
        Both hear that 2 is blank, and serve."""
        if self.lacks_permit:
            return self._local.options.voters.won(joined)
        return True


def may_join(progress: Progress, cluster_id: bytes) -> bool:
    """Members of another ensemble are never taken in, since their data would be lost."""
    if progress.standing in FOUNDERS:
        return True
    return progress.cluster_id in (cluster_id, NO_CLUSTER)


def is_late_copy(progress: Progress, cluster_id: bytes) -> bool:
    """Whether the learner may be a restored one that has missed the founding.  Its epoch comes
    from its clock, and is no promise."""
    is_restored = len(origin_of(cluster_id)) > 0
    return is_restored and progress.standing in FOUNDERS and not progress.is_trusted
