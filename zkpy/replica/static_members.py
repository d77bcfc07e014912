"""The members that the servers' files name, and the change of members that follows from them.

With `reconfigEnabled=false`, ZooKeeper's default, the `server.N` lines of zoo.cfg say who votes.
The leader learns the lines of each server that runs: it asks in its pings, and the servers answer
with `forwarding.Listed`.  Once all name the same members, and those that get a vote have all data,
the leader proposes the change, as for a reconfig.  While the files differ, nothing changes.

Addresses follow the files, too, but only if all servers write them in the same way: some write
0.0.0.0 for their own.

Two lists cannot replace each other again and again without an edit: each change needs a quorum of
servers that all have the new list, and two quorums have a server in common.
"""

from collections.abc import Iterable
from typing import Final

from zkpy.base.membership import Configuration, parse_configuration
from zkpy.replica.membership import members_of, text_of
from zkpy.zab.quorum import Members, Voter, VoterSet

UNREADABLE: Final = Members({})


class StaticMembers:
    """The members that each server's files name, as far as one leader knows them."""

    def __init__(self, me: int, files: Configuration, grace_ms: int, now: int) -> None:
        """Members that went away less than `grace_ms` ago count as running: they may be about
        to start with other files."""
        self.files = files
        self.wanted = members_of(files)
        self._me = me
        self._grace_ms = grace_ms
        self._started_at = now
        self._text = str(files)
        self._lists: dict[int, Members] = {me: self.wanted}
        self._texts = {me: self._text}
        self._last_seen: dict[int, int] = {}
        """Member -> when it last ran."""
        self._explanation = ""
        self._explanation_since = now
        self._logged_explanation = ""

    def on_listed(self, sid: int, text: str) -> None:
        """Record the `server.N` lines that a server has sent."""
        self._texts[sid] = text
        try:
            self._lists[sid] = members_of(parse_configuration(text))
        except ValueError:
            self._lists[sid] = UNREADABLE

    def forget(self, sid: int) -> None:
        """The link with that server is closed; its next process may have other files."""
        self._lists.pop(sid, None)
        self._texts.pop(sid, None)

    def is_due(
        self, voters: VoterSet, running: Iterable[int], ready: Iterable[int], now: int
    ) -> bool:
        """Whether the members have to change now.  `running` are the servers that follow this
        leader, and `ready` those of them that have all data."""
        present = dict.fromkeys([self._me, *running])
        self._last_seen.update(dict.fromkeys(present, now))
        if self.wanted == voters.members and not self._has_new_addresses(voters, present):
            return False
        if any(self._lists.get(sid) != self.wanted for sid in present):
            return False
        absent = [sid for sid in voters.everyone() if sid not in present]
        if any(now - self._last_seen.get(sid, self._started_at) < self._grace_ms for sid in absent):
            return False
        synced = dict.fromkeys([self._me, *ready])
        return all(voters.is_voter(sid) or sid in synced for sid in self.wanted.voters)

    def _has_new_addresses(self, voters: VoterSet, present: Iterable[int]) -> bool:
        stored_text = text_of(voters)
        if stored_text in ("", self._text):
            return False
        return all(self._texts.get(sid) == self._text for sid in present)

    def explain(self, voters: VoterSet, running: Iterable[int]) -> str:
        """Why the files and the members differ; empty if they do not."""
        present = sorted({self._me, *running})
        groups: dict[str, list[int]] = {}
        for sid in present:
            groups.setdefault(self._describe(sid), []).append(sid)
        current = describe_members(voters.members)
        if len(groups) > 1:
            lists = "; ".join(f"{_describe_servers(sids)}: {text}" for text, sids in groups.items())
            return (
                f"the files of the servers name different members ({lists}). The ensemble has "
                f"{current} until all servers that run have the same lines"
            )
        absent = [sid for sid in self.wanted.voters if sid not in present]
        if self.wanted == voters.members or not absent:
            return ""
        return (
            f"the files name {describe_members(self.wanted)}; the ensemble has {current} until "
            f"{_describe_servers(absent)} joined"
        )

    def take_news(self, explanation: str, now: int) -> str:
        """Return the explanation once, when it has stayed the same for the grace period.  At all
        other times, return an empty text."""
        if explanation != self._explanation:
            self._explanation = explanation
            self._explanation_since = now
        if explanation == self._logged_explanation:
            return ""
        if now - self._explanation_since < self._grace_ms:
            return ""
        self._logged_explanation = explanation
        return explanation

    def _describe(self, sid: int) -> str:
        members = self._lists.get(sid)
        if members is None:
            return "reconfigEnabled=true"
        return describe_members(members)


def _describe_servers(sids: list[int]) -> str:
    ids = " ".join(map(str, sids))
    if len(sids) > 1:
        return f"servers {ids}"
    return f"server {ids}"


def describe_members(members: Members) -> str:
    voters = " ".join([_describe_voter(sid, voter) for sid, voter in members.voters.items()])
    observers = " ".join(map(str, members.observers))
    if observers:
        return f"voters {voters} and observers {observers}"
    return f"voters {voters}"


def _describe_voter(sid: int, voter: Voter) -> str:
    details: list[str] = []
    if voter.group:
        details.append(f"in group {voter.group}")
    if voter.weight != 1:
        details.append(f"of weight {voter.weight}")
    if details:
        return f"{sid} ({' '.join(details)})"
    return str(sid)
