"""Fast leader election. It is only a hint: epochs and promises give safety.

Its messages are called datagrams here, since it relies on no more, whichever transport they take.

A member that looks for a leader votes, first for itself, then for the best candidate that it has
heard of: greatest last zxid, then greatest server id. Votes are compared within a *round*; a later
round replaces an earlier one. A candidate wins with the votes of a quorum, after a short wait for a
better vote.

Members take part in three ways, and `admission` decides which members belong together:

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
from typing import Final, NamedTuple

from zkpy.base import zxid as zxids
from zkpy.wire.peer import NO_VOTE, Notification, Role
from zkpy.zab.admission import Admission
from zkpy.zab.bootstrap import Permit
from zkpy.zab.doubts import Doubts
from zkpy.zab.member import Member
from zkpy.zab.retries import Retries

FRESH_RESENDS: Final = 3
"""Answers and votes are forgotten after this many resend periods of the longest kind."""
ROUND_MAX: Final = 1 << 62
"""Votes of later rounds are ignored. A real round grows by one per lost leader and never gets here.
If a datagram with this very round is forged, later elections stay in it and tell old votes by their
sequence alone."""
JOINERS_MAX: Final = 64
"""Limit on remembered senders that no configuration names, since any host can claim to be one."""


class Vote(NamedTuple):
    """A candidate, with the fields of a `Notification`.  The greater vote is better."""

    has_permit: bool
    zxid: int
    leader: int


NOBODY: Final = Vote(has_permit=False, zxid=-1, leader=NO_VOTE)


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

    def __init__(self, local: Member, admission: Admission) -> None:
        self.local = local
        self._admission = admission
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
        self.doubts.forget()
        self._admission.begin_search(now)
        self._update_terms()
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

    def permit_bootstrap(self, now: int) -> None:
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
        terms = self._admission.terms
        if not self._admission.check_token(datagram):
            self._restart_if_changed(terms, now)
            return False
        peer = self._peers.get(datagram.sid)
        known = peer is not None and peer.incarnation == datagram.incarnation
        if peer is not None and known and datagram.sequence <= peer.sequence:
            return False
        self._remember(datagram)
        self._admission.record(datagram, now)
        self._update_terms()
        self._restart_if_changed(terms, now)
        asks = datagram.role == Role.LOOKING
        if self.looking:
            asks = self._record(datagram, now)
        elif self._admission.is_same_ensemble(datagram) and local.voters.is_voter(datagram.sid):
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
        named = self.local.known_members
        joiners = [sid for sid in peers if sid not in named]
        if len(joiners) > JOINERS_MAX:
            oldest = joiners[0]
            del peers[oldest]
            self._ballots.pop(oldest, None)
            self._claims.pop(oldest, None)
            self._admission.forget(oldest)

    def _update_terms(self) -> None:
        needs_new_round = self._admission.update_terms()
        if needs_new_round and self.looking:
            self.round = min(self.round + 1, ROUND_MAX)

    def _restart_if_changed(self, terms: tuple[bool, bytes], now: int) -> None:
        if self.looking and terms != self._admission.terms:
            self._restart(now)

    def _record(self, datagram: Notification, now: int) -> bool:
        """Record a vote or an answer; whether the sender needs an answer."""
        if datagram.role == Role.LOOKING:
            self._claims.pop(datagram.sid, None)
            if not self._admission.may_vote_with(datagram):
                return False
            return self._record_ballot(datagram, now)
        self._ballots.pop(datagram.sid, None)
        self._record_claim(datagram, now)
        return False

    def _record_ballot(self, datagram: Notification, now: int) -> bool:
        if datagram.round < self.round:
            return True
        vote = Vote(datagram.has_permit, datagram.zxid, datagram.leader)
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

    def _record_claim(self, datagram: Notification, now: int) -> None:
        if not self._admission.may_join(datagram):
            self._claims.pop(datagram.sid, None)
            return
        old = self._claims.get(datagram.sid)
        since = now
        if old is not None and old.role == datagram.role and old.leader == datagram.leader:
            since = old.since
        self._claims[datagram.sid] = _Claim(
            datagram.role, datagram.leader, datagram.epoch, datagram.round, since, now
        )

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
            terms = self._admission.terms
            self._forget(now)
            self._update_terms()
            if terms == self._admission.terms:
                self._broadcast(now)
            else:
                self._restart(now)
            self._admission.alarm_if_stuck(now)

    def _forget(self, now: int) -> None:
        oldest = now - FRESH_RESENDS * self.local.options.resend_cap_ms
        self._admission.forget_before(oldest)
        self._ballots = {
            sid: ballot for sid, ballot in self._ballots.items() if ballot.at >= oldest
        }
        self._claims = {sid: claim for sid, claim in self._claims.items() if claim.at >= oldest}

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
        if not self._admission.may_begin(now, winner_has_permit=self.vote.has_permit):
            return None
        self._admission.record_election()
        return elected

    def epoch_of(self, leader: int) -> int:
        """The epoch that this leader has named; 0 if it has named none."""
        claim = self._claims.get(leader)
        if claim is None:
            return 0
        return claim.epoch

    def _may_try(self, leader: int, now: int) -> bool:
        return self.retries.allows(leader, self.epoch_of(leader), now)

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

    def probe(self, sid: int) -> None:
        """Ask a member for its state.  The echo in the question is wrong: that has an answer in any
        case, and changes nothing at the other end."""
        self.local.outbox.send_vote(sid, self._make_datagram(echo=0))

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
            self.vote.has_permit,
            local.options.token,
        )
