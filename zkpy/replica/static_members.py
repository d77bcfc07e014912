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
    """What one leader knows of the files."""

    def __init__(self, me: int, files: Configuration, patience_ms: int, now: int) -> None:
        """Members that went away less than `patience_ms` ago count as running: they may be about
        to start with other files."""
        self.files = files
        self.wanted = members_of(files)
        self._me = me
        self._patience_ms = patience_ms
        self._since = now
        self._text = str(files)
        self._lists: dict[int, Members] = {me: self.wanted}
        self._texts = {me: self._text}
        self._seen: dict[int, int] = {}
        """Member -> when it last ran."""
        self._found, self._found_at, self._told = "", now, ""

    def on_listed(self, sid: int, text: str) -> None:
        """A server has told its lines."""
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
        there = dict.fromkeys([self._me, *running])
        self._seen.update(dict.fromkeys(there, now))
        if self.wanted == voters.members and not self._has_new_addresses(voters, there):
            return False
        if any(self._lists.get(sid) != self.wanted for sid in there):
            return False
        away = [sid for sid in voters.everyone() if sid not in there]
        if any(now - self._seen.get(sid, self._since) < self._patience_ms for sid in away):
            return False
        able = dict.fromkeys([self._me, *ready])
        return all(voters.is_voter(sid) or sid in able for sid in self.wanted.voters)

    def _has_new_addresses(self, voters: VoterSet, there: Iterable[int]) -> bool:
        known = text_of(voters)
        return known not in ("", self._text) and all(
            self._texts.get(sid) == self._text for sid in there
        )

    def explain(self, voters: VoterSet, running: Iterable[int]) -> str:
        """Why the files and the members differ; empty if they do not."""
        there = sorted({self._me, *running})
        groups: dict[str, list[int]] = {}
        for sid in there:
            groups.setdefault(self._describe(sid), []).append(sid)
        now = describe_members(voters.members)
        if len(groups) > 1:
            lists = "; ".join(f"{_servers(sids)}: {text}" for text, sids in groups.items())
            return (
                f"the files of the servers name different members ({lists}). The ensemble has "
                f"{now} until all servers that run have the same lines"
            )
        away = [sid for sid in self.wanted.voters if sid not in there]
        if self.wanted == voters.members or not away:
            return ""
        return (
            f"the files name {describe_members(self.wanted)}; the ensemble has {now} until "
            f"{_servers(away)} joined"
        )

    def take_news(self, explanation: str, now: int) -> str:
        """The explanation, once, when it has been the same for a while; else nothing."""
        if explanation != self._found:
            self._found, self._found_at = explanation, now
        if explanation == self._told or now - self._found_at < self._patience_ms:
            return ""
        self._told = explanation
        return explanation

    def _describe(self, sid: int) -> str:
        found = self._lists.get(sid)
        if found is None:
            return "reconfigEnabled=true"
        return describe_members(found)


def _servers(sids: list[int]) -> str:
    return f"server{'s' * (len(sids) > 1)} {' '.join(map(str, sids))}"


def describe_members(members: Members) -> str:
    voters = " ".join([_describe_voter(sid, voter) for sid, voter in members.voters.items()])
    observers = " ".join(map(str, members.observers))
    return f"voters {voters}" + (f" and observers {observers}" if observers else "")


def _describe_voter(sid: int, voter: Voter) -> str:
    group = f" in group {voter.group}" if voter.group else ""
    weight = f" of weight {voter.weight}" if voter.weight != 1 else ""
    return f"{sid} ({(group + weight).strip()})" if group or weight else str(sid)
