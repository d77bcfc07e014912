"""How the leader makes a learner's log equal to its own: one pure decision.

The learner describes its log by *marks*: (zxid, chain) of the last entry of each epoch that it
holds, newest first, down to its commit watermark, below which it is never cut. Equal zxid and chain
mean equal logs up to there, so the newest mark that the leader has, too, is common to both. Where
the leader lacks a mark, its own last entry of that epoch is common: an epoch has one leader, which
made its entries in one order (the learner checks the chain before it cuts).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from zkpy.base import zxid as zxids
from zkpy.wire.peer import Mark
from zkpy.zab.window import Window


class Way(Enum):
    DIFF = "DIFF"
    """Send the entries behind `zxid`."""
    TRUNC = "TRUNC"
    """Cut the log behind `zxid`, then continue as with DIFF."""
    SNAP = "SNAP"
    """The logs have nothing in common that the leader still holds: send a snapshot."""


@dataclass(frozen=True, slots=True)
class Plan:
    way: Way
    zxid: int = zxids.NONE
    chain: int = 0


def plan_sync(marks: Sequence[Mark], log: Window) -> Plan:
    """How the leader with this log synchronises the learner with these marks."""
    if not marks:
        return Plan(Way.SNAP)
    last = marks[0][0]
    for zxid, chain in marks:
        common = _common_point(zxid, chain, marks[-1][0], log)
        if common is None:
            continue
        common_zxid, common_chain = common
        if common_zxid == last:
            return Plan(Way.DIFF, common_zxid, common_chain)
        return Plan(Way.TRUNC, common_zxid, common_chain)
    return Plan(Way.SNAP)


def _common_point(zxid: int, chain: int, floor: int, log: Window) -> Mark | None:
    """The newest entry at or before a mark, of the mark's epoch, that both logs hold."""
    known = log.chain_at(zxid)
    if known is not None:
        if known == chain:
            return (zxid, chain)
        return None
    before = log.last_before(zxid)
    if before < floor or not _same_epoch(before, zxid):
        return None
    known = log.chain_at(before)
    assert known is not None
    return before, known


def _same_epoch(before: int, zxid: int) -> bool:
    """Whether both are of one epoch, and in order: a log's base may lie beyond the second."""
    return before <= zxid and zxids.epoch_of(before) == zxids.epoch_of(zxid)
