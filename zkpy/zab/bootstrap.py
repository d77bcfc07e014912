"""Whether this member may begin an ensemble, or has to wait for other voters in its files.

Every leader needs a quorum of the voters in its log, so one log cannot have two of them.  Two kinds
of members could lead without such a quorum, and so begin a second ensemble beside another one:

    blank  founds an ensemble together with other blank members
    seed   is the only voter by its log, while its files name more: it served alone before, or an
           import, `zkpy init --seed` or `zkpy recover` made it

Both ask the other voters in their files first, by the datagrams of the election:

    the other one        blank                            seed
    is blank             founds with it                   begins, and it joins
    has other data       waits, to join it                waits; if HELD, only for one that runs
    does not answer      waits; if TOLD, a majority       begins after a while if a majority has
                         founds after a while             answered; if TOLD, in any case

So blank members never hide data, whichever server has it.  A seed goes on asking while it serves,
and stops if it meets another ensemble that runs.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

from zkpy.wire.peer import NO_CLUSTER
from zkpy.zab.quorum import VoterSet
from zkpy.zab.standing import FOUNDERS, SETTLED
from zkpy.zab.stuck_election import Word


class Claim(IntEnum):
    """What entitles a member to begin an ensemble."""

    NONE = 0
    TOLD = 1
    """An operator lets it begin without voters that do not answer."""
    HELD = 2
    """The member has served in this ensemble before, or an operator has given up the data of the
    others."""


@dataclass(frozen=True, slots=True)
class Beginner:
    """A member that could begin an ensemble."""

    me: int
    last: int
    """The member's last zxid."""
    cluster_id: bytes
    """NO_CLUSTER for a blank member."""
    listed: VoterSet
    """The voters in its files."""
    others: list[int]
    """The voters that the member has to ask, because its log does not name them."""
    claim: int
    patience_ms: int

    @property
    def is_seed(self) -> bool:
        return self.cluster_id != NO_CLUSTER

    def silent(self, words: Mapping[int, Word]) -> list[int]:
        return [sid for sid in self.others if sid not in words]

    def running(self, words: Mapping[int, Word]) -> list[int]:
        """Members of another ensemble that has a leader, or gets one."""
        return [sid for sid in self._strangers(words) if not words[sid].looks]

    def holders(self, words: Mapping[int, Word], now: int) -> list[int]:
        """Members of another ensemble without a leader, for which this seed waits.

        Two seeds that both held their data must not begin at the same moment: the one with the
        smaller vote gives the other one time."""
        return [
            sid
            for sid in self._strangers(words)
            if words[sid].looks and words[sid].standing in SETTLED
            if self.claim < Claim.HELD or self._comes_after(sid, words[sid], now)
        ]

    def _strangers(self, words: Mapping[int, Word]) -> list[int]:
        return [sid for sid in self.others if sid in words and self._is_strange(words[sid])]

    def _is_strange(self, word: Word) -> bool:
        """Whether that member holds, or serves, other data than this one.

        A member whose record is damaged does not know its ensemble, so it might hold such data
        until it has joined this one, to be repaired."""
        if word.looks:
            joins = word.standing in FOUNDERS
        else:
            free = word.standing in FOUNDERS or word.cluster_id == NO_CLUSTER
            joins = free and word.leader == self.me
        return word.cluster_id != self.cluster_id and not joins

    def _comes_after(self, sid: int, word: Word, now: int) -> bool:
        return (word.zxid, sid) > (self.last, self.me) and now - word.since < self.patience_ms

    def may_begin(self, words: Mapping[int, Word], waited_ms: int, now: int) -> bool:
        silent = self.silent(words)
        if not self.is_seed:
            return not silent
        if self.running(words) or self.holders(words, now):
            return False
        return not silent or (waited_ms >= self.patience_ms and self._has_enough(silent))

    def _has_enough(self, silent: list[int]) -> bool:
        there = [sid for sid in self.listed.voters() if sid not in silent]
        return (self.is_seed and self.claim >= Claim.TOLD) or self.listed.won(there)

    def explain(self, words: Mapping[int, Word], now: int) -> str:
        """Why it waits, for the operator."""
        silent = self.silent(words)
        go_on = "`zkpy init ZOO.CFG` on this machine lets this server go on"
        if not self.is_seed:
            may = f". {go_on} without" if self._has_enough(silent) else ""
            return (
                "no ensemble yet: the servers have no data, and create one when all voters are "
                f"there. {_unheard(silent)}{may and f'{may} {_them(silent)}'}"
            )
        running, holders = self.running(words), self.holders(words, now)
        if running:
            return (
                f"{_named(running)} run{'s' * (len(running) == 1)} another ensemble of the servers "
                "in this server's files, so this one does not serve its own data beside it. If its "
                "data is not needed, start it with an empty data directory, and it joins them. "
                "Otherwise stop the others, and start them with empty directories"
            )
        if holders:
            return (
                f"{_named(holders)} and this server have data of different ensembles. Start those "
                f"whose data is not needed with empty data directories; or {go_on} beside them"
            )
        return (
            "this server's files name other voters, which might run another ensemble, and it has "
            f"data of its own. {_unheard(silent)}. {go_on} without {_them(silent)}"
        )


def _unheard(sids: list[int]) -> str:
    return f"No answer from {_named(sids)} (down, or behind a firewall that blocks UDP?)"


def _them(sids: list[int]) -> str:
    return "it" if len(sids) == 1 else "them"


def _named(sids: list[int]) -> str:
    return " and ".join([f"server {sid}" for sid in sids])
