"""Which ensemble this member takes part in.  The election asks three questions here:

    may_vote_with  whether a sender takes part in the same election
    may_join       whether this member may follow the leader that a sender reports
    may_begin      whether this member may act on the result of its election

For a member of a running ensemble, the cluster id answers the first two, and the third answer is
yes.  All other cases concern a first start, whose rules are in `bootstrap`.
"""

from zkpy.wire.peer import NO_CLUSTER, NO_VOTE, Notification, Standing
from zkpy.zab.bootstrap import BootstrapCheck, find_restore
from zkpy.zab.member import Member
from zkpy.zab.origin import origin_of
from zkpy.zab.other_ensembles import OtherEnsembles
from zkpy.zab.reports import Reports
from zkpy.zab.standing import FOUNDERS, RECORDED, SETTLED
from zkpy.zab.stuck_election import StuckAlarm


class Admission:
    def __init__(self, local: Member) -> None:
        self._local = local
        self._reports = Reports()
        self._others = OtherEnsembles(local)
        self._stuck_alarm = StuckAlarm(local)
        self._search_began = 0
        self._has_begun = False
        """This member is a seed, and has begun its ensemble."""
        self._ask_at = 0

    # --- the three questions

    def may_vote_with(self, datagram: Notification) -> bool:
        """Whether both members can take part in the same election.

        Members of one ensemble can, whatever voter sets they know. The set known here may be an old
        one, and a newer set, unknown here, may need this member. Each member decides at the count
        which votes it counts.
        """
        if self.is_same_ensemble(datagram):
            # A vote with a permit to found beats a longer log, which it would find each time.
            return not (datagram.has_permit and self._local.voters.version)
        voters = self._local.voters
        blank = self._local.may_found and datagram.standing in FOUNDERS
        known = datagram.leader == NO_VOTE or voters.is_voter(datagram.leader)
        return blank and known and voters.is_voter(datagram.sid)

    def is_same_ensemble(self, datagram: Notification) -> bool:
        return (
            self._local.standing in RECORDED
            and datagram.standing in RECORDED
            and datagram.cluster_id == self._local.cluster_id
        )

    def may_join(self, datagram: Notification) -> bool:
        """Members stay with their ensemble. Blank ones join any, except a founding that is
        vetoed.  Restored ones join only an ensemble from their backup."""
        local = self._local
        if local.standing in SETTLED and any(local.cluster_id):
            return datagram.cluster_id == local.cluster_id
        origin = origin_of(datagram.cluster_id)
        if datagram.standing == Standing.MEMBER or datagram.cluster_id == local.cluster_id:
            return not local.origin or origin == local.origin
        agrees = local.may_found and origin == local.restores
        return agrees and (datagram.has_permit or self._have_all_answered())

    def _have_all_answered(self) -> bool:
        return not self._bootstrap_check().silent(self._reports.by_sender)

    def may_begin(self, now: int, *, winner_has_permit: bool) -> bool:
        """Whether this member may lead, or follow, as the election has decided."""
        if self._local.may_found and winner_has_permit:
            return True
        return not self._waits_for_voters(now)

    def _waits_for_voters(self, now: int) -> bool:
        if self._has_begun or not self._local.voters_to_ask:
            return False
        waited_ms = now - self._search_began
        return not self._bootstrap_check().may_begin(self._reports.by_sender, waited_ms, now)

    def _bootstrap_check(self) -> BootstrapCheck:
        local = self._local
        return BootstrapCheck(
            me=local.me,
            last=local.log.last,
            cluster_id=NO_CLUSTER if local.may_found else local.cluster_id,
            listed=local.options.voters,
            others=local.voters_to_ask,
            permit=local.permit,
            patience_ms=local.options.founding_wait_ms,
            restores=bool(local.restores),
        )

    # --- what the answers depend on

    @property
    def terms(self) -> tuple[bool, bytes]:
        """Whether this member may found an ensemble, and from which backup.  Votes that were cast
        under other terms are void."""
        return self._local.may_found, self._local.restores

    def begin_search(self, now: int) -> None:
        self._reports.clear()
        self._stuck_alarm.clear()
        self._search_began = now

    def check_token(self, datagram: Notification) -> bool:
        """Return whether the datagram's token lets it count.  If not, raise an alarm.

        Data with another token vetoes an empty ensemble too, unless an operator has given this
        member a token.  A restored backup that waits for its ensemble vetoes in any case."""
        local = self._local
        if not self._others.has_other_token(datagram):
            return True
        if datagram.sid in local.known_members:
            self._others.alarm_about_token(datagram.sid)
        if not (local.options.has_own_token and datagram.standing in SETTLED):
            local.maybe_veto(datagram.standing, datagram.cluster_id)
        return False

    def record(self, datagram: Notification, now: int) -> None:
        """The first member that is not blank voids all that blank members have agreed on."""
        self._others.forget_token(datagram.sid)
        self._local.maybe_veto(datagram.standing, datagram.cluster_id)
        report = self._reports.record(datagram, now)
        self._others.alarm_if_other_id(datagram.sid, report)

    def forget(self, sid: int) -> None:
        self._reports.forget(sid)
        self._others.forget_id(sid)

    def forget_before(self, oldest: int) -> None:
        self._reports.forget_before(oldest)

    def update_terms(self) -> bool:
        """Decide which founding this member can take part in, by what it hears at present.

        Returns whether the election needs a new round, because this member now resumes an earlier
        founding.  Within one round, its vote to found would come back from the members that have
        adopted it."""
        local = self._local
        if local.standing not in FOUNDERS:
            return False
        reports = self._reports.of_members(local.options.voters)
        kin = {
            sid: report for sid, report in reports.items() if report.cluster_id == local.cluster_id
        }
        is_behind = any(
            report.leader in kin and report.zxid > local.log.last for report in kin.values()
        )
        has_quorum = local.standing is Standing.FOUNDING and local.voters.won([local.me, *kin])
        resumes = is_behind and has_quorum
        needs_new_round = resumes and not local.resumes
        local.set_founding(find_restore(local.origin, reports), resumes=resumes)
        return needs_new_round

    # --- a seed that leads

    def record_election(self) -> None:
        """A seed that has been elected once does not wait for the other voters again."""
        if self._local.voters_to_ask and self._bootstrap_check().is_seed:
            self._has_begun = True

    def take_voters_to_ask(self, now: int) -> list[int]:
        """A seed that leads goes on asking the voters that its log does not name."""
        if not self._has_begun or now < self._ask_at:
            return []
        self._ask_at = now + self._local.options.resend_cap_ms
        return self._local.voters_to_ask

    def find_rival(self, now: int) -> str | None:
        """Why a seed that leads has to stop: there is another ensemble of the same servers."""
        if not self._has_begun or not self._local.voters_to_ask:
            return None
        check = self._bootstrap_check()
        if not check.running(self._reports.by_sender):
            return None
        return check.explain(self._reports.by_sender, now)

    def yield_to_rival(self) -> None:
        """This seed has to ask the other voters before it begins again."""
        self._has_begun = False

    # --- for the operator, while this member looks for a leader

    def alarm_if_stuck(self, now: int) -> None:
        self._stuck_alarm.update(self._reports, now)

    @property
    def silent(self) -> list[int]:
        """Voters from which nothing has come lately."""
        others = [sid for sid in self._local.voters.voters() if sid != self._local.me]
        return [sid for sid in others if sid not in self._reports.by_sender]

    def why_waiting(self, now: int) -> str | None:
        other_tokens = self._others.explain_tokens()
        if other_tokens is not None:
            return other_tokens
        if self._stuck_alarm.reason is not None:
            return self._stuck_alarm.reason
        if self._waits_for_voters(now):
            return self._bootstrap_check().explain(self._reports.by_sender, now)
        return self._others.explain_ids(self._reports)
