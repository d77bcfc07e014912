"""Fast leader election. It is only a hint: epochs and promises give safety.

Its messages are called datagrams here, since it relies on no more, whichever transport they take.

A member that looks for a leader votes, first for itself, then for the best candidate that it has
heard of: greatest last zxid, then greatest server id. Votes are compared within a *round*; a later
round replaces an earlier one. A candidate wins with the votes of a quorum, after a short wait for a
better vote.

Members take part in three ways:

    electors   members with a record of this ensemble, or, while a founding is possible,
               blank ones (among themselves); only voters are candidates, and decide
    seekers    all others: blank members once a founding is vetoed, and suspect ones.
               They vote for no candidate and wait for a member that says that it leads
    decided    members with a leader answer with it, and change nothing

A looking member joins a leader that says that it leads and that a quorum of fresh answers names.
After one resend period the leader's own answer is enough, so that a broken datagram path does not
keep a member out. A returning member therefore disturbs no election, and a round number costs
nothing.  A decided member that doubts its leader says so in its datagrams (`doubts`).

Datagrams get lost, doubled, reordered and forged. Each carries the sender's incarnation and
sequence, and the *echo* of the receiver's incarnation. A datagram without the right echo does not
count; it gets one short answer, from which the sender learns the echo.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from zkpy.base import zxid as zxids
from zkpy.wire.peer import NO_CLUSTER, NO_TOKEN, NO_VOTE, Notification, Role, Standing
from zkpy.zab.bootstrap import Beginner, Permit, explain_restore, find_restore
from zkpy.zab.doubts import Doubts
from zkpy.zab.member import Member
from zkpy.zab.origin import origin_of
from zkpy.zab.retries import Retries
from zkpy.zab.standing import FOUNDERS, RECORDED, SETTLED
from zkpy.zab.stuck_election import Report, why_stuck

FRESH_RESENDS: Final = 3
"""Answers and votes are forgotten after this many resend periods of the longest kind."""
ROUND_MAX: Final = 1 << 62
"""Votes of later rounds are ignored. A real round grows by one per lost leader and never gets here.
If a datagram with this very round is forged, later elections stay in it and tell old votes by their
sequence alone."""
JOINERS_MAX: Final = 64
"""Limit on remembered senders that no configuration names, since any host can claim to be one."""
REMIND_MS: Final = 60_000
"""The alarm that no leader can be elected is repeated after this time."""


class Vote(NamedTuple):
    """A candidate, with the fields of a `Notification`.  The greater vote is better."""

    is_told: bool
    zxid: int
    leader: int


NOBODY: Final = Vote(is_told=False, zxid=-1, leader=NO_VOTE)


@dataclass(slots=True)
class _Ballot:
    vote: Vote
    at: int


@dataclass(slots=True)
class _Claim:
    """The leader that a decided member reports."""

    role: int
    leader: int
    epoch: int
    round: int
    since: int
    """When its present series of equal answers began."""
    at: int


class Election:
    """Lives as long as the process; `begin` starts a search and `end` ends it."""

    def __init__(self, local: Member) -> None:
        self.local = local
        self.round = 0
        self.looking = False
        self.vote = NOBODY
        self.doubts = Doubts()
        self.retries = Retries(local.options.init_ms)
        self._role = Role.LOOKING
        self._epoch = 0
        self._ballots: dict[int, _Ballot] = {}
        self._claims: dict[int, _Claim] = {}
        self._peers: dict[int, Notification] = {}
        """The newest datagram of each sender, to drop copies and late ones."""
        self._sequence = 0
        self._interval = 0
        self._resend_at = 0
        self._finalize_at: int | None = None
        self._checked_at = -1
        self.why_stuck: str | None = None
        """Why this search cannot succeed (see `stuck_election`)."""
        self._strangers: dict[int, bytes] = {}
        """Server -> cluster id of another ensemble that was reported to the operator."""
        self._other_tokens: set[int] = set()
        """Members whose last datagram was ignored for its token."""
        self._reports: dict[int, tuple[Report, int]] = {}
        """Voter -> its last report about itself since this search began, and when it came."""
        self._last_alarm = ""
        self._remind_at = 0
        self._began = 0
        """When this search began."""
        self._has_begun = False
        """This member is a seed, and has begun its ensemble: see `bootstrap`."""
        self._ask_at = 0

    # --- from the owner

    def begin(self, now: int) -> None:
        """Look for a leader: a new round, with a vote for this member.

        Former followers are one round ahead of their leader.  Losing schedule without that: the
        leader can send, but not receive, and resigns; its followers count its vote for itself,
        elect it again, and wait for it in vain.  A leader that hears them adopts their round.
        """
        step = 1
        if self._role in (Role.FOLLOWING, Role.OBSERVING):
            step = 2
        self.looking = True
        self._role = Role.LOOKING
        self._epoch = 0
        self.round = min(self.round + step, ROUND_MAX)
        self._interval = self.local.options.resend_ms
        self._reports.clear()
        self.doubts.forget()
        self.why_stuck = None
        self._began = now
        self._update_founding()
        self._restart(now)

    def _restart(self, now: int) -> None:
        self._ballots.clear()
        self._claims.clear()
        self.vote = self._own_vote()
        self._finalize_at = None
        self._broadcast(now)

    def end(self, role: Role, leader: int, epoch: int) -> None:
        """A leader, or its epoch, is known: only answer from here on."""
        self.looking = False
        self.why_stuck = None
        self._role = role
        self._epoch = epoch
        self.vote = self._vote_for(leader)

    def announce_doubts(self, doubts: bool, limit_ms: int, now: int) -> None:
        """Tell the others whether this member doubts its leader."""
        if self.doubts.set_own(doubts, limit_ms, now):
            self._send([sid for sid in self.hearers() if sid != self.local.me])

    def _own_vote(self) -> Vote:
        if self.local.may_lead:
            return self._vote_for(self.local.me)
        return NOBODY

    def _vote_for(self, leader: int) -> Vote:
        local = self.local
        return Vote(local.permit > Permit.NONE and local.may_found, local.log.last, leader)

    def go_on(self, now: int) -> None:
        """An operator lets this member begin an ensemble now.  The shell repeats it while the
        operator's mark is there: only the first time begins the search again."""
        is_news = self.local.permit < Permit.HELD
        self.local.hold_permit()
        if self.looking and is_news:
            self._restart(now)

    # --- datagrams in

    def receive(self, datagram: Notification, now: int) -> bool:
        """Take a datagram; whether it counts, being new and from a sender that knows this
        process."""
        local = self.local
        if datagram.sid == local.me:
            return False
        if datagram.echo != local.incarnation:
            self._answer(datagram)
            return False
        if datagram.role == Role.LOOKING and datagram.round > ROUND_MAX:
            # Adopting it would leave no later round: the next one could not be encoded, so one
            # datagram would have crashed this process (ZOOKEEPER-3769).
            return False
        if self._has_other_token(datagram):
            self._alarm_about_token(datagram.sid)
            self._meet_other_cluster(datagram, now)
            return False
        peer = self._peers.get(datagram.sid)
        known = peer is not None and peer.incarnation == datagram.incarnation
        if peer is not None and known and datagram.sequence <= peer.sequence:
            return False
        self._other_tokens.discard(datagram.sid)
        self._remember(datagram)
        self._meet(datagram, now)
        asks = datagram.role == Role.LOOKING
        if self.looking:
            asks = self._record(datagram, now)
        elif self._is_kin(datagram) and local.voters.is_voter(datagram.sid):
            self.doubts.record(datagram, self.vote.leader, self._epoch, now)
        if self.doubts.needs_answer(datagram, local.options.resend_ms, now):
            self.doubts.record_answer(datagram.sid, local.options.resend_ms, now)
            asks = True
        if asks or not known:
            self._answer(datagram)
        return True

    def _remember(self, datagram: Notification) -> None:
        """Remember the newest datagram. Above the limit, forget the oldest sender that no
        configuration names."""
        peers = self._peers
        peers.pop(datagram.sid, None)
        peers[datagram.sid] = datagram
        named = self._named()
        joiners = [sid for sid in peers if sid not in named]
        if len(joiners) > JOINERS_MAX:
            for known in self._by_sender():
                known.pop(joiners[0], None)

    def _named(self) -> set[int]:
        local = self.local
        return set(local.voters.everyone() + local.options.voters.everyone())

    def _by_sender(self) -> list[dict[int, Any]]:
        return [self._peers, self._reports, self._ballots, self._claims, self._strangers]

    def _meet(self, datagram: Notification, now: int) -> None:
        """The first member that is not blank voids all that blank members have agreed on."""
        local = self.local
        before = local.may_found, local.restores
        local.maybe_veto(datagram.standing, datagram.cluster_id)
        report = self._report_of(datagram, now)
        self._reports[datagram.sid] = report, now
        if self._is_stranger(report):
            self._alarm_about_stranger(datagram)
        self._update_founding()
        if self.looking and before != (local.may_found, local.restores):
            self._restart(now)

    def _update_founding(self) -> None:
        """Decide which founding this member can take part in, by what it hears at present."""
        local = self.local
        if local.standing not in FOUNDERS:
            return
        reports = self._heard_of_listed
        kin = {
            sid: report for sid, report in reports.items() if report.cluster_id == local.cluster_id
        }
        is_behind = any(
            report.leader in kin and report.zxid > local.log.last for report in kin.values()
        )
        has_quorum = local.standing is Standing.FOUNDING and local.voters.won([local.me, *kin])
        resumes = is_behind and has_quorum
        if resumes and not local.resumes and self.looking:
            # Within one round, its vote to found would come back from those that have adopted it.
            self.round = min(self.round + 1, ROUND_MAX)
        local.set_founding(find_restore(local.origin, reports), resumes=resumes)

    @property
    def _heard_of_listed(self) -> dict[int, Report]:
        listed = self.local.options.voters.everyone()
        return {sid: report for sid, report in self._heard.items() if sid in listed}

    def _report_of(self, datagram: Notification, now: int) -> Report:
        looks = datagram.role == Role.LOOKING
        since = now
        if datagram.sid in self._reports:
            before, _ = self._reports[datagram.sid]
            if before.looks == looks and before.cluster_id == datagram.cluster_id:
                since = before.since
        return Report(
            datagram.standing, datagram.cluster_id, looks, datagram.leader, datagram.zxid, since
        )

    def _record(self, datagram: Notification, now: int) -> bool:
        """Record a vote or an answer; whether the sender needs an answer."""
        if datagram.role == Role.LOOKING:
            self._claims.pop(datagram.sid, None)
            if not self._may_agree(datagram):
                return False
            return self._record_ballot(datagram, now)
        self._ballots.pop(datagram.sid, None)
        self._record_claim(datagram, now)
        return False

    def _record_ballot(self, datagram: Notification, now: int) -> bool:
        if datagram.round < self.round:
            return True
        vote = Vote(datagram.is_told, datagram.zxid, datagram.leader)
        later = datagram.round > self.round
        if later:
            self.round = datagram.round
            self._ballots.clear()
        # The sender may still have had a leader when this member's vote came, and dropped it.
        has_missed = not later and datagram.sid not in self._ballots and vote < self.vote
        self._ballots[datagram.sid] = _Ballot(vote, now)
        if later:
            self._change_vote(max(vote, self._own_vote()), now, is_new_round=True)
        else:
            self._change_vote(max(vote, self.vote), now, is_new_round=False)
        return has_missed

    def _change_vote(self, vote: Vote, now: int, *, is_new_round: bool) -> None:
        changed = vote != self.vote
        if changed:
            self.vote = vote
            self._finalize_at = None
        if changed or is_new_round:
            self._interval = self.local.options.resend_ms
            self._broadcast(now)

    def _may_agree(self, datagram: Notification) -> bool:
        """Whether both members can take part in the same election.

        Members of one ensemble can, whatever voter sets they know. The set known here may be an old
        one, and a newer set, unknown here, may need this member. Each member decides at the count
        which votes it counts.
        """
        if self._is_kin(datagram):
            # A vote that is told to found beats a longer log, which it would find again and again.
            return not (datagram.is_told and self.local.voters.version)
        voters = self.local.voters
        blank = self.local.may_found and datagram.standing in FOUNDERS
        known = datagram.leader == NO_VOTE or voters.is_voter(datagram.leader)
        return blank and known and voters.is_voter(datagram.sid)

    def _is_kin(self, datagram: Notification) -> bool:
        return (
            self.local.standing in RECORDED
            and datagram.standing in RECORDED
            and datagram.cluster_id == self.local.cluster_id
        )

    def _record_claim(self, datagram: Notification, now: int) -> None:
        if not self._may_join(datagram):
            self._claims.pop(datagram.sid, None)
            return
        old = self._claims.get(datagram.sid)
        since = now
        if old is not None and old.role == datagram.role and old.leader == datagram.leader:
            since = old.since
        self._claims[datagram.sid] = _Claim(
            datagram.role, datagram.leader, datagram.epoch, datagram.round, since, now
        )

    def _may_join(self, datagram: Notification) -> bool:
        """Members stay with their ensemble. Blank ones join any, except a founding that is
        vetoed.  Restored ones join only an ensemble from their backup."""
        local = self.local
        if local.standing in SETTLED and any(local.cluster_id):
            return datagram.cluster_id == local.cluster_id
        origin = origin_of(datagram.cluster_id)
        if datagram.standing == Standing.MEMBER or datagram.cluster_id == local.cluster_id:
            return not local.origin or origin == local.origin
        agrees = local.may_found and origin == local.restores
        return agrees and (datagram.is_told or self._has_all())

    # --- members of other ensembles

    def _is_stranger(self, report: Report) -> bool:
        """Whether that member belongs to another ensemble: neither will ever join the other."""
        own = self.local.cluster_id
        both = self.local.standing in SETTLED and report.standing in SETTLED
        return both and NO_CLUSTER not in (own, report.cluster_id) and own != report.cluster_id

    def _has_other_token(self, datagram: Notification) -> bool:
        """A member without data must not found or join a cluster that it is not meant for.  Once
        it has data, the cluster id or the origin keeps it apart."""
        local = self.local
        own = self.local.options.token
        if datagram.token == own or NO_TOKEN in (datagram.token, own) or local.origin:
            return False
        return local.standing in FOUNDERS or local.cluster_id == NO_CLUSTER

    def _meet_other_cluster(self, datagram: Notification, now: int) -> None:
        """Data with another token vetoes an empty ensemble too, unless an operator has given this
        member a token.  A restored backup that waits for its ensemble vetoes in any case."""
        local = self.local
        if local.options.has_own_token and datagram.standing in SETTLED:
            return
        could_found = local.may_found
        local.maybe_veto(datagram.standing, datagram.cluster_id)
        if self.looking and could_found != local.may_found:
            self._restart(now)

    def _alarm_about_token(self, sid: int) -> None:
        if sid in self._named() and sid not in self._other_tokens:
            self._other_tokens.add(sid)
            self.local.outbox.raise_alarm(_describe_token(sid))

    def _alarm_about_stranger(self, datagram: Notification) -> None:
        """Report it once: it sends again and again, and may share its number with one of ours."""
        if self._strangers.get(datagram.sid) != datagram.cluster_id:
            self._strangers[datagram.sid] = datagram.cluster_id
            stranger = self._describe_stranger(datagram.sid, datagram.cluster_id)
            self.local.outbox.raise_alarm(
                f"{stranger}, so the two cannot work together. "
                "Check that dataDir is right on both. If one of them has no data to keep, start it "
                "with an empty directory, and it joins the other"
            )

    def _describe_stranger(self, sid: int, cluster_id: bytes) -> str:
        return (
            f"server {sid} belongs to another ensemble "
            f"(cluster id {cluster_id.hex()}, this server's is {self.local.cluster_id.hex()})"
        )

    @property
    def silent(self) -> list[int]:
        """Voters from which nothing has come lately, while this member looks for a leader."""
        if not self.looking:
            return []
        others = [sid for sid in self.local.voters.voters() if sid != self.local.me]
        return [sid for sid in others if sid not in self._reports]

    @property
    def strangers(self) -> str | None:
        """Members of other ensembles that answer while this one looks for a leader."""
        if not self.looking:
            return None
        reports = [(sid, self._reports[sid][0]) for sid in sorted(self._reports)]
        texts = [
            self._describe_stranger(sid, report.cluster_id)
            for sid, report in reports
            if self._is_stranger(report)
        ]
        return "; ".join(texts) or None

    @property
    def other_tokens(self) -> str | None:
        """Members that this one ignores for their token while it looks for a leader."""
        if not self.looking or not self._other_tokens:
            return None
        return "; ".join(_describe_token(sid) for sid in sorted(self._other_tokens))

    # --- time

    def deadline(self) -> int | None:
        if not self.looking:
            return None
        times = [self._resend_at, self.retries.next_at]
        if self._finalize_at is not None:
            times.append(self._finalize_at)
        for claim in self._claims.values():
            times.append(claim.since + self.local.options.resend_ms)
        # A claim's time may have passed without a decision; then only a resend brings news.
        return min([time for time in times if time > self._checked_at], default=self._resend_at)

    def handle_timer(self, now: int) -> None:
        if self.looking and now >= self._resend_at:
            cap = self.local.options.resend_cap_ms
            self._interval = min(2 * self._interval, cap)
            before = self.local.may_found, self.local.restores
            self._forget(now)
            self._update_founding()
            if before == (self.local.may_found, self.local.restores):
                self._broadcast(now)
            else:
                self._restart(now)
            self._alarm_if_stuck(now)

    def _forget(self, now: int) -> None:
        oldest = now - FRESH_RESENDS * self.local.options.resend_cap_ms
        self._reports = {
            sid: (report, at) for sid, (report, at) in self._reports.items() if at >= oldest
        }
        self._ballots = {
            sid: ballot for sid, ballot in self._ballots.items() if ballot.at >= oldest
        }
        self._claims = {sid: claim for sid, claim in self._claims.items() if claim.at >= oldest}

    def _alarm_if_stuck(self, now: int) -> None:
        """Report that no leader can be elected, and repeat it from time to time.

        A blank member does not: it knows only a configuration file, which may name more voters than
        the ensemble has so far.
        """
        local = self.local
        self.why_stuck = None
        if local.standing in FOUNDERS:
            self.why_stuck = explain_restore(local.me, local.origin, self._heard_of_listed)
        if local.standing is not Standing.BLANK and self.why_stuck is None:
            me = Report(local.standing, local.cluster_id, looks=True)
            self.why_stuck = why_stuck(local.voters, {**self._heard, local.me: me})
        if self.why_stuck and (self.why_stuck != self._last_alarm or now >= self._remind_at):
            local.outbox.raise_alarm(self.why_stuck)
            self._last_alarm = self.why_stuck
            self._remind_at = now + REMIND_MS

    # --- decisions

    def decide(self, now: int) -> int | None:
        """The member to lead as or to follow, once there is one."""
        if not self.looking:
            return None
        self._checked_at = now
        claimed = self._claimed_leader(now)
        if claimed is not None:
            return claimed
        elected = self._count_votes(now)
        if elected is None or not self._may_try(elected, now):
            return None
        if not self._may_begin(now):
            return None
        if self.local.voters_to_ask and self._beginner().is_seed:
            self._has_begun = True
        return elected

    def epoch_of(self, leader: int) -> int:
        """The epoch that this leader has named; 0 if it has named none."""
        claim = self._claims.get(leader)
        if claim is None:
            return 0
        return claim.epoch

    def _may_try(self, leader: int, now: int) -> bool:
        return self.retries.allows(leader, self.epoch_of(leader), now)

    # --- beginning an ensemble

    def _beginner(self) -> Beginner:
        local = self.local
        return Beginner(
            local.me,
            local.log.last,
            NO_CLUSTER if local.may_found else local.cluster_id,
            local.options.voters,
            local.voters_to_ask,
            local.permit,
            local.options.founding_wait_ms,
            bool(local.restores),
        )

    @property
    def _heard(self) -> dict[int, Report]:
        return {sid: report for sid, (report, _) in self._reports.items()}

    def _has_all(self) -> bool:
        """Whether all voters in the files have answered."""
        return not self._beginner().silent(self._heard)

    def _may_begin(self, now: int) -> bool:
        """Whether this member may lead, or follow, as the election has decided."""
        local = self.local
        if self._has_begun or not local.voters_to_ask:
            return True
        if local.may_found and self.vote.is_told:
            return True
        return self._beginner().may_begin(self._heard, now - self._began, now)

    def why_waiting(self, now: int) -> str | None:
        """Why this member does not begin an ensemble, for the operator."""
        if not self.looking or self._has_begun or not self.local.voters_to_ask:
            return None
        beginner = self._beginner()
        heard = self._heard
        if beginner.may_begin(heard, now - self._began, now):
            return None
        return beginner.explain(heard, now)

    def ask_others(self, now: int) -> None:
        """A seed that leads goes on asking the voters that its log does not name.

        The echo in the question is wrong: that has an answer in any case, and changes nothing at
        the other end.
        """
        if self._has_begun and now >= self._ask_at:
            self._ask_at = now + self.local.options.resend_cap_ms
            for sid in self.local.voters_to_ask:
                self.local.outbox.send_vote(sid, self._make_datagram(echo=0))

    def find_rival(self, now: int) -> str | None:
        """Why a seed that leads has to stop: there is another ensemble of the same servers."""
        if not self._has_begun or not self.local.voters_to_ask:
            return None
        beginner = self._beginner()
        if not beginner.running(self._heard):
            return None
        return beginner.explain(self._heard, now)

    def yield_to_rival(self) -> None:
        """This seed has to ask the other voters before it begins again."""
        self._has_begun = False

    def _claimed_leader(self, now: int) -> int | None:
        """A member that says that it leads, the one with the latest epoch first."""
        claims = [
            (claim.epoch, sid)
            for sid, claim in self._claims.items()
            if claim.role == Role.LEADING and claim.leader == sid and self._may_try(sid, now)
        ]
        for _, sid in sorted(claims, reverse=True):
            waited = now - self._claims[sid].since >= self.local.options.resend_ms
            if waited or self.local.voters.won(self._followers_of(sid)):
                return sid
        return None

    def _followers_of(self, leader: int) -> set[int]:
        return {sid for sid, claim in self._claims.items() if claim.leader == leader}

    def _count_votes(self, now: int) -> int | None:
        """The winner by votes. Only voters count them; other members wait for a leader's answer."""
        local = self.local
        candidate = self.vote.leader
        if candidate == NO_VOTE or not local.acts_as_voter:
            return None
        ballots = [sid for sid, ballot in self._ballots.items() if ballot.vote == self.vote]
        agreeing = {local.me, *ballots, *self._already_following()}
        if not local.voters.won(agreeing):
            self._finalize_at = None
            return None
        # The only voter is unanimous about the first candidate that it hears. Without the wait, it
        # would follow that one, see it adopt a better vote, and begin one round after another.
        is_hasty = candidate != local.me and local.voters.alone(local.me)
        if local.voters.unanimous(agreeing) and not is_hasty:
            return candidate
        if self._finalize_at is None:
            self._finalize_at = now + local.options.finalize_ms
        if now >= self._finalize_at:
            return candidate
        return None

    def _already_following(self) -> list[int]:
        """Voters that elected this member in this round and decided before it did.

        Losing schedule without them: 1 and 2 elect 3 and follow it; 3, still waiting for a better
        vote, hears that they have decided, which removes their ballots, and looks until they give
        up. Votes of other rounds, or with an epoch that is in this member's log, do not count:
        followers that have not yet noticed that their leader resigned, or restarted (its rounds,
        too), would put it back at once.
        """
        me = self.local.me
        past = zxids.epoch_of(self.local.log.last)
        if self.vote.leader != me:
            return []
        return [
            sid
            for sid, claim in self._claims.items()
            if claim.role == Role.FOLLOWING and claim.leader == me and claim.round == self.round
            if not 0 < claim.epoch <= past
        ]

    # --- datagrams out

    def _broadcast(self, now: int) -> None:
        jitter = self.local.rng.randrange(self._interval // 4 + 1)
        self._resend_at = now + self._interval + jitter
        self._send(sid for sid in self.hearers() if sid != self.local.me)

    def hearers(self) -> list[int]:
        """Voters, all members of the configuration file, and every reported leader.

        The voter set known here may be an old one: its members still know the leader, and the
        leader itself must be asked whether it leads.
        """
        named = [claim.leader for claim in self._claims.values() if claim.leader != NO_VOTE]
        configured = self.local.options.voters.everyone()
        return sorted({*self.local.voters.voters(), *configured, *named})

    def _send(self, sids: Iterable[int]) -> None:
        for sid in sids:
            echo = 0
            if sid in self._peers:
                echo = self._peers[sid].incarnation
            self.local.outbox.send_vote(sid, self._make_datagram(echo))

    def _answer(self, datagram: Notification) -> None:
        self.local.outbox.send_vote(datagram.sid, self._make_datagram(datagram.incarnation))

    def _make_datagram(self, echo: int) -> Notification:
        local = self.local
        self._sequence += 1
        standing, cluster_id = local.announced
        return Notification(
            self._role,
            standing,
            cluster_id,
            local.me,
            local.incarnation,
            self._sequence,
            echo,
            self.round,
            self.vote.leader,
            self.vote.zxid,
            self._epoch,
            self.doubts.is_own,
            self.vote.is_told,
            local.options.token,
        )


def _describe_token(sid: int) -> str:
    return (
        f"server {sid} has another --initial-cluster-token, so it belongs to another cluster, and "
        "this server does not join it"
    )
