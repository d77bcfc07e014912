"""Whether this member may begin an ensemble, or has to wait for other voters in its files.

Every leader needs a quorum of the voters in its log, so one log cannot have two of them.  Three
kinds of members have no such log yet, and could begin a second ensemble beside another one:

    blank     founds an ensemble together with other blank members
    restored  has a backup, and founds an ensemble with blank members and with those that have the
              same backup (`origin`).  The leader's copy replaces the other ones
    seed      is the only voter by its log, while its files name more: it served alone before, or an
              import, `zkpy init --seed` or `zkpy recover` made it

The rule: an ensemble serves for the first time only when a majority of the voters in the files are
its members for good (`Leading.maybe_serve`).  Only a seed with an operator's `Permit` is exempt.
So that no data is hidden, all three ask the other voters first, by the votes of the election:

    the other one     blank                   restored            seed
    is blank          founds with it          founds with it      begins, and it joins
    has a backup      founds with that data   founds with it, if  begins; that one never joins
                                              it is the same
    has other data    waits, to join it       waits; joins it if  waits; if HELD, only for one that
                                              it has that origin  runs
    does not answer   waits; if TOLD, a       a majority founds   begins after a while if a majority
                      majority founds after   after a while       has answered; if TOLD, in any case
                      a while

A seed goes on asking while it serves, and stops if it meets another ensemble that runs.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.origin import NO_ORIGIN, origin_of
from zkpy.zab.quorum import VoterSet
from zkpy.zab.reports import Report
from zkpy.zab.standing import FOUNDERS, SETTLED


class Permit(IntEnum):
    """What entitles a member to begin an ensemble."""

    NONE = 0
    TOLD = 1
    """An operator lets it begin without voters that do not answer."""
    HELD = 2
    """The member has served in this ensemble before, or an operator has given up the data of the
    others."""


@dataclass(frozen=True, slots=True)
class BootstrapCheck:
    """Decides by the table above whether one member may begin an ensemble."""

    me: int
    last: int
    """The member's last zxid."""
    cluster_id: bytes
    """NO_CLUSTER for a blank member."""
    listed: VoterSet
    """The voters in its files."""
    others: list[int]
    """The voters that the member has to ask, because its log does not name them."""
    permit: int
    patience_ms: int
    restores: bool = False
    """Whether it takes part in a founding from a backup."""

    @property
    def is_seed(self) -> bool:
        return self.cluster_id != NO_CLUSTER

    def silent(self, reports: Mapping[int, Report]) -> list[int]:
        return [sid for sid in self.others if sid not in reports]

    def running(self, reports: Mapping[int, Report]) -> list[int]:
        """Members of another ensemble that has a leader, or gets one."""
        return [sid for sid in self._strangers(reports) if not reports[sid].looks]

    def holders(self, reports: Mapping[int, Report], now: int) -> list[int]:
        """Members of another ensemble without a leader, for which this seed waits.

        Two seeds that both held their data must not begin at the same moment: the one with the
        smaller vote gives the other one time."""
        return [
            sid
            for sid in self._strangers(reports)
            if reports[sid].looks
            if self.permit < Permit.HELD or self._comes_after(sid, reports[sid], now)
        ]

    def _strangers(self, reports: Mapping[int, Report]) -> list[int]:
        return [sid for sid in self.others if sid in reports and self._is_strange(reports[sid])]

    def _is_strange(self, report: Report) -> bool:
        """Whether that member holds, or serves, other data than this one.

        A member whose record is damaged does not know its ensemble, so it might hold such data
        until it has joined this one, to be repaired."""
        if report.looks:
            joins = report.standing in FOUNDERS
        else:
            free = report.standing in FOUNDERS or report.cluster_id == NO_CLUSTER
            joins = free and report.leader == self.me
        return report.cluster_id != self.cluster_id and not joins

    def _comes_after(self, sid: int, report: Report, now: int) -> bool:
        return (report.zxid, sid) > (self.last, self.me) and now - report.since < self.patience_ms

    def may_begin(self, reports: Mapping[int, Report], waited_ms: int, now: int) -> bool:
        silent = self.silent(reports)
        if not self.is_seed:
            return not silent
        if self.running(reports) or self.holders(reports, now):
            return False
        return not silent or (waited_ms >= self.patience_ms and self._has_enough(silent))

    def _has_enough(self, silent: list[int]) -> bool:
        there = [sid for sid in self.listed.voters() if sid not in silent]
        return self.permit >= Permit.TOLD or self.listed.won(there)

    def explain(self, reports: Mapping[int, Report], now: int) -> str:
        """Why it waits, for the operator."""
        silent = self.silent(reports)
        advice = "`zkpy init` with this server's zoo.cfg or --data-dir lets it go on"
        if self.restores:
            return (
                "no ensemble yet: restored data serves when a majority of the voters is there, "
                f"empty or with the same backup, and one of them has it. {_unheard(silent)}"
            )
        if not self.is_seed and self.permit >= Permit.TOLD:
            return (
                "no ensemble yet: the servers have no data, and create one when a majority is "
                f"there. {_unheard(silent)}"
            )
        if not self.is_seed:
            text = (
                "no ensemble yet: the servers have no data, and create one when all voters are "
                f"there. {_unheard(silent)}"
            )
            if self._has_enough(silent):
                text += f". {advice} without {_them(silent)}"
            return text
        running = self.running(reports)
        holders = self.holders(reports, now)
        if running:
            run = "runs" if len(running) == 1 else "run"
            return (
                f"{_named(running)} {run} another ensemble of the servers "
                "in this server's files, so this one does not serve its own data beside it. If its "
                "data is not needed, start it with an empty data directory, and it joins them. "
                "Otherwise stop the others, move their data away, and start them again"
            )
        if holders:
            return (
                f"{_named(holders)} and this server have data of different ensembles. Start those "
                f"whose data is not needed with empty data directories; or {advice} beside them"
            )
        return (
            "this server's files name other voters, which might run another ensemble, and it has "
            f"data of its own. {_unheard(silent)}. {advice} without {_them(silent)}"
        )


def find_restore(own: bytes, reports: Mapping[int, Report]) -> bytes:
    """The origin of the ensemble that a founder with the origin `own` can found with these servers.

    There is none without a backup, with different ones, and beside a member of an ensemble."""
    if any(report.standing not in FOUNDERS for report in reports.values()):
        return NO_ORIGIN
    origins = {origin_of(report.cluster_id) for report in reports.values()}
    origins.add(own)
    origins.discard(NO_ORIGIN)
    if len(origins) != 1:
        return NO_ORIGIN
    return min(origins)


def explain_restore(me: int, own: bytes, reports: Mapping[int, Report]) -> str | None:
    """Why a restore cannot go on without an operator; None if it can."""
    origins = {me: own} | {sid: origin_of(report.cluster_id) for sid, report in reports.items()}
    groups: dict[bytes, list[int]] = {}
    for sid in sorted(origins):
        if origins[sid]:
            groups.setdefault(origins[sid], []).append(sid)
    if len(groups) > 1:
        return (
            "the servers were restored from different backups "
            f"({'; '.join(map(_named, groups.values()))}). Restore the same backup on all of them, "
            "or start those with the wrong one with empty data directories"
        )
    old = [sid for sid in sorted(reports) if reports[sid].standing in SETTLED and not origins[sid]]
    if not own or not old:
        return None
    have = "has" if len(old) == 1 else "have"
    return (
        f"this server has restored data, but {_named(old)} still {have} the "
        "data of another ensemble. Stop the servers whose data is not needed, and start them with "
        "empty data directories"
    )


def _unheard(sids: list[int]) -> str:
    return f"No answer from {_named(sids)} (down, or behind a firewall?)"


def _them(sids: list[int]) -> str:
    if len(sids) == 1:
        return "it"
    return "them"


def _named(sids: list[int]) -> str:
    return " and ".join([f"server {sid}" for sid in sids])
