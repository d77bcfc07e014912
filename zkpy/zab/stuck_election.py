"""Whether this search for a leader can succeed, or needs an operator (rule D5).

The input is what voters say about themselves in their datagrams; the result is None, or why no
leader can be elected.

The verdict needs a report of *every* voter, since one that is merely slow or away may still
complete the quorum. And none of them may have a leader, since the voter set known here may be an
old one. Meanwhile the members wait and do not exit: as soon as one more sound member is there, they
elect a leader with it.
"""

from collections.abc import Mapping
from typing import Final

from zkpy.wire.peer import Standing
from zkpy.zab.bootstrap import explain_restore
from zkpy.zab.member import Member
from zkpy.zab.quorum import VoterSet
from zkpy.zab.reports import Report, Reports
from zkpy.zab.standing import FOUNDERS, RECORDED, SETTLED

REMIND_MS: Final = 60_000
"""The alarm that no leader can be elected is repeated after this time."""
_FAULTS = {
    Standing.SUSPECT: "has damaged data",
    Standing.BLANK: "has no data",
    Standing.FOUNDING: "began to found another ensemble",
    Standing.MEMBER: "is a member of another ensemble",
}


class StuckAlarm:
    """Reports that no leader can be elected, and repeats it from time to time."""

    def __init__(self, local: Member) -> None:
        self._local = local
        self.reason: str | None = None
        """Why the present search cannot succeed."""
        self._last_alarm = ""
        self._remind_at = 0

    def clear(self) -> None:
        self.reason = None

    def update(self, reports: Reports, now: int) -> None:
        """A blank member does not count the voters: it knows only a configuration file, which may
        name more voters than the ensemble has so far."""
        local = self._local
        self.reason = None
        if local.standing in FOUNDERS:
            listed = reports.of_members(local.options.voters)
            self.reason = explain_restore(local.me, local.origin, listed)
        if local.standing is not Standing.BLANK and self.reason is None:
            me = Report(local.standing, local.cluster_id, looks=True)
            self.reason = why_stuck(local.voters, {**reports.by_sender, local.me: me})
        if self.reason and (self.reason != self._last_alarm or now >= self._remind_at):
            local.outbox.raise_alarm(self.reason)
            self._last_alarm = self.reason
            self._remind_at = now + REMIND_MS


def why_stuck(voters: VoterSet, reports: Mapping[int, Report]) -> str | None:
    """Why none of these voters can ever be elected; None if one can, or if there is doubt.

    `reports` includes this member. Blank members that have met only blank ones may found an
    ensemble, so the verdict needs one that is or was a member.
    """
    sids = sorted(voters.voters())
    if not sids or not all(sid in reports and reports[sid].looks for sid in sids):
        return None
    if not any(reports[sid].standing in SETTLED for sid in sids):
        return None
    sound = [_kin(reports, sids, reports[sid]) for sid in sids if reports[sid].standing in RECORDED]
    if any(voters.won(kin) for kin in sound):
        return None
    return _explain(sids, max(sound, key=len, default=[]), reports)


def _kin(reports: Mapping[int, Report], sids: list[int], one: Report) -> list[int]:
    """Members of one ensemble whose vote counts."""
    return [
        sid
        for sid in sids
        if reports[sid].standing in RECORDED and reports[sid].cluster_id == one.cluster_id
    ]


def _explain(sids: list[int], sound: list[int], reports: Mapping[int, Report]) -> str:
    faults = [
        f"server {sid} {_FAULTS[Standing(reports[sid].standing)]}"
        for sid in sids
        if sid not in sound
    ]
    whole = " and ".join(f"server {sid}" for sid in sound) or "none"
    return (
        f"no leader can be elected: all {len(sids)} voters answer, but too few have sound data "
        f"({whole}); {', '.join(faults)}. No client is served until enough of these servers are "
        "restarted with their original data directories"
    )
