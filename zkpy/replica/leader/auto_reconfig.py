"""The changes of members that a leader proposes by itself.

    when                                               it proposes
    the files of all servers name other members        those members (`static_members`)
    it has been alone, and etcd's flags name others    the others as voters with the weight 0
    a voter with the weight 0 has all data             that voter's weight 1
    the log has no addresses                           the same members, with those of zoo.cfg

A new member gets its vote here and nowhere else, unless an operator's reconfig gives it one: only
once it has all data.  A voter without data could cost the ensemble its quorum.
"""

from collections.abc import Callable

import attrs

from zkpy.base.membership import Configuration
from zkpy.replica.membership import (
    MembershipRules,
    configuration_of,
    founding_set,
    members_of,
)
from zkpy.replica.operator_log import OperatorLog
from zkpy.replica.static_members import StaticMembers, describe_members
from zkpy.zab.zab import Zab


@attrs.define
class AutoReconfig:
    """Finds and proposes these changes, during one leadership."""

    _zab: Zab
    _rules: MembershipRules
    files: StaticMembers | None
    """None unless the members follow the files."""
    _wall_clock: Callable[[], int]
    _log: OperatorLog

    def propose_if_due(self, now: int) -> None:
        """Propose the change that is due, if there is one."""
        zab = self._zab
        if zab.changing_voters or not zab.serving:
            return
        due = self._follow_files(now) or self._invite() or self._promote() or self._add_addresses()
        if due is None:
            return
        wanted, why = due
        new = founding_set(wanted, self._wall_clock())
        if zab.may_change_voters(new.members):
            self._log.info(why)
            zab.propose_voters(new.members, new.note)

    def explain(self) -> str:
        """Why the members differ from those in the files of some servers; empty if they do not."""
        zab = self._zab
        if self.files:
            return self.files.explain(zab.voters, zab.learners)
        return ""

    def _follow_files(self, now: int) -> tuple[Configuration, str] | None:
        zab = self._zab
        files = self.files
        if files is None:
            return None
        voters = zab.voters
        if files.is_due(voters, zab.learners, zab.lags, now):
            has_same_members = files.wanted == voters.members
            if has_same_members:
                subject = "their addresses"
            else:
                subject = f"voters {list(voters.members.voters)}"
            return (
                files.files,
                f"all files name {describe_members(files.wanted)}: changing {subject}",
            )
        news = files.take_news(self.explain(), now)
        if news:
            self._log.info(news)
        return None

    def _invite(self) -> tuple[Configuration, str] | None:
        voters = self._zab.voters
        me = self._zab.me
        static = self._rules.static
        is_alone = not voters.decided and voters.everyone() == [me]
        if not (self._rules.by_etcd and is_alone and len(static.servers) > 1):
            return None
        weights = {sid: 0 for sid in static.voters if sid != me}
        return Configuration(static.servers, {}, weights), f"inviting servers {list(weights)}"

    def _promote(self) -> tuple[Configuration, str] | None:
        voters = self._zab.voters
        synced = [self._zab.me, *self._zab.successors]
        ready = [sid for sid in synced if voters.is_voter(sid) and sid not in voters.weighty()]
        if not (self._rules.by_etcd and ready):
            return None
        members = configuration_of(voters, self._rules.static)
        weights = {sid: weight for sid, weight in members.weights.items() if sid not in ready}
        return attrs.evolve(members, weights=weights), f"servers {ready} have all data, and vote"

    def _add_addresses(self) -> tuple[Configuration, str] | None:
        """A standalone server leaves a voter set without addresses.  Clients would see an empty
        configuration, and a reconfig would start from one."""
        voters = self._zab.voters
        if not self._rules.enabled or voters.note:
            return None
        members = configuration_of(voters, self._rules.static)
        if members_of(members) != voters.members:
            return None
        return members, "the stored configuration has no addresses: adding those of zoo.cfg"
