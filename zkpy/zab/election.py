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
    settled    members with a leader answer with it, and change nothing

A looking member joins a leader that says that it leads and that a quorum of fresh answers names.
After one resend period the leader's own answer is enough, so that a broken datagram path does not
keep a member out. A returning member therefore disturbs no election, and a round number costs
nothing.  A settled member that doubts its leader says so in its datagrams (`doubts`).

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
from zkpy.zab.stuck_election import Word, why_stuck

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


NOBODY: Final = Vote(False, -1, NO_VOTE)


@dataclass(slots=True)
class _Ballot:
    vote: Vote
    at: int


@dataclass(slots=True)
class _Claim:
    """The leader that a settled member reports."""

    role: int
    leader: int
    epoch: int
    round: int
    since: int
    """When its present series of equal answers began."""
    at: int


class Election:
    """Lives as long as the process; `begin` starts a search and `settle` ends it."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.round = 0
        self.looking = False
        self.vote = NOBODY
        self.doubts = Doubts()
        self.retries = Retries(member.options.init_ms)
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
        self._last_look = -1
        self.why_stuck: str | None = None
        """Why this search cannot succeed (see `stuck_election`)."""
        self._strangers: dict[int, bytes] = {}
        """Server -> cluster id of another ensemble that was reported to the operator."""
        self._other_tokens: dict[int, None] = {}
        """Members whose last datagram was ignored for its token."""
        self._words: dict[int, tuple[Word, int]] = {}
        """Voter -> its last word about itself since this search began, and when it came."""
        self._said = ""
        self._say_again_at = 0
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
        followed = self._role not in (Role.LOOKING, Role.LEADING)
        self.looking = True
        self._role, self._epoch = Role.LOOKING, 0
        self.round = min(self.round + (2 if followed else 1), ROUND_MAX)
        self._interval = self.member.options.resend_ms
        self._words.clear()
        self.doubts.forget()
        self.why_stuck = None
        self._began = now
        self._find_founding()
        self._restart(now)

    def _restart(self, now: int) -> None:
        self._ballots.clear()
        self._claims.clear()
        self.vote = self._own_vote()
        self._finalize_at = None
        self._broadcast(now)

    def settle(self, role: Role, leader: int, epoch: int) -> None:
        """A leader, or its epoch, is known: only answer from here on."""
        self.looking = False
        self.why_stuck = None
        self._role, self._epoch = role, epoch
        self.vote = self._vote_for(leader)

    def doubt(self, doubts: bool, limit_ms: int, now: int) -> bool:
        """Tell the others whether this member doubts its leader; returns whether a quorum does."""
        member = self.member
        if self.doubts.set_own(doubts, limit_ms, now):
            self._send([sid for sid in self.hearers() if sid != member.me])
        return self.doubts.are_shared(member.voters, member.me, now)

    def _own_vote(self) -> Vote:
        return self._vote_for(self.member.me) if self.member.may_lead else NOBODY

    def _vote_for(self, leader: int) -> Vote:
        member = self.member
        return Vote(member.permit > Permit.NONE and member.may_found, member.window.last, leader)

    def go_on(self, now: int) -> None:
        """An operator lets this member begin an ensemble now.  The shell repeats it while the
        operator's mark is there: only the first time begins the search again."""
        is_news = self.member.permit < Permit.HELD
        self.member.permit = Permit.HELD
        if self.looking and is_news:
            self._restart(now)

    # --- datagrams in

    def receive(self, n: Notification, now: int) -> bool:
        """Take a datagram; whether it counts, being new and from a sender that knows this
        process."""
        member = self.member
        if n.sid == member.me:
            return False
        if n.echo != member.incarnation:
            self._answer(n)
            return False
        if n.role == Role.LOOKING and n.round > ROUND_MAX:
            # Adopting it would leave no later round: the next one could not be encoded, so one
            # datagram would have crashed this process (ZOOKEEPER-3769).
            return False
        if self._has_other_token(n):
            self._tell_of_token(n.sid)
            self._meet_other_cluster(n, now)
            return False
        peer = self._peers.get(n.sid)
        known = peer is not None and peer.incarnation == n.incarnation
        if peer is not None and known and n.sequence <= peer.sequence:
            return False
        self._other_tokens.pop(n.sid, None)
        self._remember(n)
        self._meet(n, now)
        asks = n.role == Role.LOOKING
        if self.looking:
            asks = self._note(n, now)
        elif self._is_kin(n) and member.voters.is_voter(n.sid):
            self.doubts.note(n, self.vote.leader, self._epoch, now)
        if self.doubts.needs_answer(n, member.options.resend_ms, now) or asks or not known:
            self._answer(n)
        return True

    def _remember(self, n: Notification) -> None:
        """Remember the newest datagram. Above the limit, forget the oldest sender that no
        configuration names."""
        peers = self._peers
        peers.pop(n.sid, None)
        peers[n.sid] = n
        named = self._named()
        joiners = [sid for sid in peers if sid not in named]
        if len(joiners) > JOINERS_MAX:
            for known in self._by_sender():
                known.pop(joiners[0], None)

    def _named(self) -> dict[int, None]:
        member = self.member
        return dict.fromkeys(member.voters.everyone() + member.options.voters.everyone())

    def _by_sender(self) -> list[dict[int, Any]]:
        return [self._peers, self._words, self._ballots, self._claims, self._strangers]

    def _meet(self, n: Notification, now: int) -> None:
        """The first member that is not blank voids all that blank members have agreed on."""
        member = self.member
        before = member.may_found, member.restores
        member.meet(n.standing, n.cluster_id)
        word = self._word_of(n, now)
        self._words[n.sid] = word, now
        if self._is_stranger(word):
            self._tell_of_stranger(n)
        self._find_founding()
        if self.looking and before != (member.may_found, member.restores):
            self._restart(now)

    def _find_founding(self) -> None:
        """Which founding this member can take part in, by what it hears at present."""
        member = self.member
        if member.standing not in FOUNDERS:
            return
        words = self._heard_of_listed
        member.restores = find_restore(member.origin, words)
        kin = {sid: word for sid, word in words.items() if word.cluster_id == member.cluster_id}
        is_behind = any(w.leader in kin and w.zxid > member.window.last for w in kin.values())
        has_quorum = member.standing is Standing.FOUNDING and member.voters.won([member.me, *kin])
        if is_behind and has_quorum and not member.resumes and self.looking:
            # Within one round, its vote to found would come back from those that have adopted it.
            self.round = min(self.round + 1, ROUND_MAX)
        member.resumes = is_behind and has_quorum

    @property
    def _heard_of_listed(self) -> dict[int, Word]:
        listed = self.member.options.voters.everyone()
        return {sid: word for sid, word in self._heard.items() if sid in listed}

    def _word_of(self, n: Notification, now: int) -> Word:
        looks = n.role == Role.LOOKING
        before, _ = self._words.get(n.sid, (None, 0))
        same = before is not None and (before.looks, before.cluster_id) == (looks, n.cluster_id)
        since = before.since if before is not None and same else now
        return Word(n.standing, n.cluster_id, looks, n.leader, n.zxid, since)

    def _note(self, n: Notification, now: int) -> bool:
        """Record a vote or an answer; whether the sender needs an answer."""
        if n.role == Role.LOOKING:
            self._claims.pop(n.sid, None)
            return self._may_agree(n) and self._note_ballot(n, now)
        self._ballots.pop(n.sid, None)
        self._note_claim(n, now)
        return False

    def _note_ballot(self, n: Notification, now: int) -> bool:
        if n.round < self.round:
            return True
        vote = Vote(n.is_told, n.zxid, n.leader)
        later = n.round > self.round
        if later:
            self.round = n.round
            self._ballots.clear()
        # The sender may still have had a leader when this member's vote came, and dropped it.
        has_missed = not later and n.sid not in self._ballots and vote < self.vote
        self._ballots[n.sid] = _Ballot(vote, now)
        self._adopt(max(vote, self._own_vote() if later else self.vote), now, later)
        return has_missed

    def _adopt(self, vote: Vote, now: int, always: bool) -> None:
        changed = vote != self.vote
        if changed:
            self.vote = vote
            self._finalize_at = None
        if changed or always:
            self._interval = self.member.options.resend_ms
            self._broadcast(now)

    def _may_agree(self, n: Notification) -> bool:
        """Whether both members can take part in the same election.

        Members of one ensemble can, whatever voter sets they know. The set known here may be an old
        one, and a newer set, unknown here, may need this member. Each member decides at the count
        which votes it counts.
        """
        if self._is_kin(n):
            # A vote that is told to found beats a longer log, which it would find again and again.
            return not (n.is_told and self.member.voters.version)
        voters = self.member.voters
        blank = self.member.may_found and n.standing in FOUNDERS
        known = n.leader == NO_VOTE or voters.is_voter(n.leader)
        return blank and known and voters.is_voter(n.sid)

    def _is_kin(self, n: Notification) -> bool:
        return (
            self.member.standing in RECORDED
            and n.standing in RECORDED
            and n.cluster_id == self.member.cluster_id
        )

    def _note_claim(self, n: Notification, now: int) -> None:
        if not self._may_join(n):
            self._claims.pop(n.sid, None)
            return
        old = self._claims.get(n.sid)
        same = old is not None and (old.role, old.leader) == (n.role, n.leader)
        since = old.since if old is not None and same else now
        self._claims[n.sid] = _Claim(n.role, n.leader, n.epoch, n.round, since, now)

    def _may_join(self, n: Notification) -> bool:
        """Members stay with their ensemble. Blank ones join any, except a founding that is
        vetoed.  Restored ones join only an ensemble from their backup."""
        member = self.member
        if member.standing in SETTLED and any(member.cluster_id):
            return n.cluster_id == member.cluster_id
        origin = origin_of(n.cluster_id)
        if n.standing == Standing.MEMBER or n.cluster_id == member.cluster_id:
            return not member.origin or origin == member.origin
        agrees = member.may_found and origin == member.restores
        return agrees and (n.is_told or self._has_all())

    # --- members of other ensembles

    def _is_stranger(self, word: Word) -> bool:
        """Whether that member belongs to another ensemble: neither will ever join the other."""
        own = self.member.cluster_id
        both = self.member.standing in SETTLED and word.standing in SETTLED
        return both and NO_CLUSTER not in (own, word.cluster_id) and own != word.cluster_id

    def _has_other_token(self, n: Notification) -> bool:
        """A member without data must not found or join a cluster that it is not meant for.  Once
        it has data, the cluster id or the origin keeps it apart."""
        member, own = self.member, self.member.options.token
        if n.token == own or NO_TOKEN in (n.token, own) or member.origin:
            return False
        return member.standing in FOUNDERS or member.cluster_id == NO_CLUSTER

    def _meet_other_cluster(self, n: Notification, now: int) -> None:
        """Data with another token vetoes an empty ensemble too, unless an operator has given this
        member a token.  A restored backup that waits for its ensemble vetoes in any case."""
        member = self.member
        if member.options.has_own_token and n.standing in SETTLED:
            return
        could_found = member.may_found
        member.meet(n.standing, n.cluster_id)
        if self.looking and could_found != member.may_found:
            self._restart(now)

    def _tell_of_token(self, sid: int) -> None:
        if sid in self._named() and sid not in self._other_tokens:
            self._other_tokens[sid] = None
            self.member.alarms.append(_describe_token(sid))

    def _tell_of_stranger(self, n: Notification) -> None:
        """Report it once: it sends again and again, and may share its number with one of ours."""
        if self._strangers.get(n.sid) != n.cluster_id:
            self._strangers[n.sid] = n.cluster_id
            self.member.alarms.append(
                f"{self._describe_stranger(n.sid, n.cluster_id)}, so the two cannot work together. "
                "Check that dataDir is right on both. If one of them has no data to keep, start it "
                "with an empty directory, and it joins the other"
            )

    def _describe_stranger(self, sid: int, cluster_id: bytes) -> str:
        return (
            f"server {sid} belongs to another ensemble "
            f"(cluster id {cluster_id.hex()}, this server's is {self.member.cluster_id.hex()})"
        )

    @property
    def silent(self) -> list[int]:
        """Voters from which nothing has come lately, while this member looks for a leader."""
        member = self.member
        others = [sid for sid in member.voters.voters() if sid != member.me]
        return [sid for sid in others if sid not in self._words] if self.looking else []

    @property
    def strangers(self) -> str | None:
        """Members of other ensembles that answer while this one looks for a leader."""
        if not self.looking:
            return None
        words = [(sid, self._words[sid][0]) for sid in sorted(self._words)]
        texts = [
            self._describe_stranger(sid, word.cluster_id)
            for sid, word in words
            if self._is_stranger(word)
        ]
        return "; ".join(texts) or None

    @property
    def other_tokens(self) -> str | None:
        """Members that this one ignores for their token while it looks for a leader."""
        sids = sorted(self._other_tokens) if self.looking else []
        return "; ".join(map(_describe_token, sids)) or None

    # --- time

    def deadline(self) -> int | None:
        if not self.looking:
            return None
        times = [self._resend_at, self.retries.next_at]
        if self._finalize_at is not None:
            times.append(self._finalize_at)
        for claim in self._claims.values():
            times.append(claim.since + self.member.options.resend_ms)
        # A claim's time may have passed without a decision; then only a resend brings news.
        return min([time for time in times if time > self._last_look] or [self._resend_at])

    def handle_timer(self, now: int) -> None:
        if self.looking and now >= self._resend_at:
            cap = self.member.options.resend_cap_ms
            self._interval = min(2 * self._interval, cap)
            before = self.member.may_found, self.member.restores
            self._forget(now)
            self._find_founding()
            if before == (self.member.may_found, self.member.restores):
                self._broadcast(now)
            else:
                self._restart(now)
            self._judge(now)

    def _forget(self, now: int) -> None:
        oldest = now - FRESH_RESENDS * self.member.options.resend_cap_ms
        self._words = {s: word for s, word in self._words.items() if word[1] >= oldest}
        self._ballots = {s: b for s, b in self._ballots.items() if b.at >= oldest}
        self._claims = {s: c for s, c in self._claims.items() if c.at >= oldest}

    def _judge(self, now: int) -> None:
        """Report that no leader can be elected, and repeat it from time to time.

        A blank member does not: it knows only a configuration file, which may name more voters than
        the ensemble has so far.
        """
        member = self.member
        self.why_stuck = None
        if member.standing in FOUNDERS:
            self.why_stuck = explain_restore(member.me, member.origin, self._heard_of_listed)
        if member.standing is not Standing.BLANK and self.why_stuck is None:
            me = Word(member.standing, member.cluster_id, True)
            self.why_stuck = why_stuck(member.voters, {**self._heard, member.me: me})
        if self.why_stuck and (self.why_stuck != self._said or now >= self._say_again_at):
            member.alarms.append(self.why_stuck)
            self._said = self.why_stuck
            self._say_again_at = now + REMIND_MS

    # --- decisions

    def decide(self, now: int) -> int | None:
        """The member to lead as or to follow, once there is one."""
        if not self.looking:
            return None
        self._last_look = now
        claimed = self._claimed_leader(now)
        if claimed is not None:
            return claimed
        elected = self._elected(now)
        if elected is None or not self._may_try(elected, now):
            return None
        return elected if self._may_begin(now) else None

    def epoch_of(self, leader: int) -> int:
        """The epoch that this leader has named; 0 if it has named none."""
        claim = self._claims.get(leader)
        return 0 if claim is None else claim.epoch

    def _may_try(self, leader: int, now: int) -> bool:
        return self.retries.allows(leader, self.epoch_of(leader), now)

    # --- beginning an ensemble

    def _beginner(self) -> Beginner:
        member = self.member
        return Beginner(
            member.me,
            member.window.last,
            NO_CLUSTER if member.may_found else member.cluster_id,
            member.options.voters,
            member.others,
            member.permit,
            member.options.founding_wait_ms,
            bool(member.restores),
        )

    @property
    def _heard(self) -> dict[int, Word]:
        return {sid: word for sid, (word, _) in self._words.items()}

    def _has_all(self) -> bool:
        """Whether all voters in the files have answered."""
        return not self._beginner().silent(self._heard)

    def _may_begin(self, now: int) -> bool:
        """Whether this member may lead, or follow, as the election has decided."""
        member = self.member
        if self._has_begun or not member.others:
            return True
        if member.may_found and self.vote.is_told:
            return True
        beginner = self._beginner()
        may = beginner.may_begin(self._heard, now - self._began, now)
        self._has_begun = may and beginner.is_seed
        return may

    def why_waiting(self, now: int) -> str | None:
        """Why this member does not begin an ensemble, for the operator."""
        if not self.looking or self._has_begun or not self.member.others:
            return None
        beginner, heard = self._beginner(), self._heard
        may = beginner.may_begin(heard, now - self._began, now)
        return None if may else beginner.explain(heard, now)

    def ask_others(self, now: int) -> None:
        """A seed that leads goes on asking the voters that its log does not name.

        The echo in the question is wrong: that has an answer in any case, and changes nothing at
        the other end.
        """
        if self._has_begun and now >= self._ask_at:
            self._ask_at = now + self.member.options.resend_cap_ms
            self.member.votes += [(sid, self._notification(0)) for sid in self.member.others]

    def find_rival(self, now: int) -> str | None:
        """Why a seed that leads has to stop: there is another ensemble of the same servers."""
        if not self._has_begun or not self.member.others:
            return None
        beginner = self._beginner()
        if not beginner.running(self._heard):
            return None
        self._has_begun = False
        return beginner.explain(self._heard, now)

    def _claimed_leader(self, now: int) -> int | None:
        """A member that says that it leads, the one with the latest epoch first."""
        claims = [
            (claim.epoch, sid)
            for sid, claim in self._claims.items()
            if claim.role == Role.LEADING and claim.leader == sid and self._may_try(sid, now)
        ]
        for _, sid in sorted(claims, reverse=True):
            waited = now - self._claims[sid].since >= self.member.options.resend_ms
            if waited or self.member.voters.won(self._followers_of(sid)):
                return sid
        return None

    def _followers_of(self, leader: int) -> dict[int, None]:
        return dict.fromkeys(sid for sid, c in self._claims.items() if c.leader == leader)

    def _elected(self, now: int) -> int | None:
        """The winner by votes. Only voters count them; other members wait for a leader's answer."""
        member = self.member
        candidate = self.vote.leader
        if candidate == NO_VOTE or not member.stands:
            return None
        ballots = [sid for sid, ballot in self._ballots.items() if ballot.vote == self.vote]
        agreeing = dict.fromkeys([member.me, *ballots, *self._already_following()])
        if not member.voters.won(agreeing):
            self._finalize_at = None
            return None
        # The only voter is unanimous about the first candidate that it hears. Without the wait, it
        # would follow that one, see it adopt a better vote, and begin one round after another.
        is_hasty = candidate != member.me and member.voters.alone(member.me)
        if member.voters.unanimous(agreeing) and not is_hasty:
            return candidate
        if self._finalize_at is None:
            self._finalize_at = now + member.options.finalize_ms
        return candidate if now >= self._finalize_at else None

    def _already_following(self) -> list[int]:
        """Voters that elected this member in this round and settled before it did.

        Losing schedule without them: 1 and 2 elect 3 and follow it; 3, still waiting for a better
        vote, hears that they are settled, which removes their ballots, and looks until they give
        up. Votes of other rounds, or with an epoch that is in this member's log, do not count:
        followers that have not yet noticed that their leader resigned, or restarted (its rounds,
        too), would put it back at once.
        """
        me, past = self.member.me, zxids.epoch_of(self.member.window.last)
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
        jitter = self.member.rng.randrange(self._interval // 4 + 1)
        self._resend_at = now + self._interval + jitter
        self._send(sid for sid in self.hearers() if sid != self.member.me)

    def hearers(self) -> list[int]:
        """Voters, all members of the configuration file, and every reported leader.

        The voter set known here may be an old one: its members still know the leader, and the
        leader itself must be asked whether it leads.
        """
        named = [claim.leader for claim in self._claims.values() if claim.leader != NO_VOTE]
        configured = self.member.options.voters.everyone()
        return sorted({*self.member.voters.voters(), *configured, *named})

    def _send(self, sids: Iterable[int]) -> None:
        for sid in sids:
            peer = self._peers.get(sid)
            self.member.votes.append((sid, self._notification(peer.incarnation if peer else 0)))

    def _answer(self, n: Notification) -> None:
        self.member.votes.append((n.sid, self._notification(n.incarnation)))

    def _notification(self, echo: int) -> Notification:
        member = self.member
        self._sequence += 1
        standing, cluster_id = member.announced
        return Notification(
            self._role,
            standing,
            cluster_id,
            member.me,
            member.incarnation,
            self._sequence,
            echo,
            self.round,
            self.vote.leader,
            self.vote.zxid,
            self._epoch,
            self.doubts.is_own,
            self.vote.is_told,
            member.options.token,
        )


def _describe_token(sid: int) -> str:
    return (
        f"server {sid} has another --initial-cluster-token, so it belongs to another cluster, and "
        "this server does not join it"
    )
