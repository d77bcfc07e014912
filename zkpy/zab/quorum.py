"""Voter sets: voters with weights and groups, observers, and joint sets.

Without groups a quorum is more than half of the weight. With groups it is more than half of the
groups (those with any weight), each by more than half of its weight. A *joint* set, in force while
one set replaces another, needs a quorum of both. Servers with weight zero, observers and strangers
never count (rule A13).

    bytes   >BqqI version of the format, zxid of the CONFIG entry, that of the joint set
            which decided on it, length of the note;
            note; set; B 1 if another set follows (joint), else 0; set
    set     >HH numbers of voters and observers;
            per voter >qIH server id, weight, group (0: none); per observer >q

See "Versions" in `wire.peer` before you change the format.
"""

import struct
from collections.abc import Container, Iterable
from dataclasses import dataclass, field, replace
from typing import Final, Self


@dataclass(frozen=True, slots=True)
class Voter:
    weight: int = 1
    group: int = 0
    """0 for no group. Either every voter has a group, or none has."""


@dataclass(frozen=True, slots=True)
class Members:
    """One set of voters and observers."""

    voters: dict[int, Voter]
    """Server id -> voter, ascending by id."""
    observers: tuple[int, ...] = ()
    _groups: list[dict[int, int]] = field(init=False, compare=False, repr=False)
    """For each group with any weight: server id -> weight."""

    def __post_init__(self) -> None:
        groups: dict[int, dict[int, int]] = {}
        for sid, voter in self.voters.items():
            groups.setdefault(voter.group, {})[sid] = voter.weight
        counting = [group for group in groups.values() if any(group.values())]
        object.__setattr__(self, "_groups", counting)

    def agreed(self, values: dict[int, int]) -> int:
        """The greatest value that a quorum has reached; a voter without a value counts as 0."""
        reached = [_agreed_in(group, values) for group in self._groups]
        reached.sort()
        if reached:
            return reached[(len(reached) - 1) // 2]
        return 0

    def won(self, yes: Container[int]) -> bool:
        """Whether these servers are a quorum."""
        groups_won = 0
        for group in self._groups:
            if _won_in(group, yes):
                groups_won += 1
        return 2 * groups_won > len(self._groups)

    def unanimous(self, yes: Container[int]) -> bool:
        return all(sid in yes for sid, voter in self.voters.items() if voter.weight)


def _agreed_in(weights: dict[int, int], values: dict[int, int]) -> int:
    """The greatest value that more than half of the weight has reached; no value is negative."""
    agreed = 0
    for candidate in weights:
        value = values.get(candidate, 0)
        balance = 0
        if value <= agreed:
            continue
        for sid, weight in weights.items():
            if values.get(sid, 0) >= value:
                balance += weight
            else:
                balance -= weight
        if balance > 0:
            agreed = value
    return agreed


def _won_in(weights: dict[int, int], yes: Container[int]) -> bool:
    return 2 * sum(weight for sid, weight in weights.items() if sid in yes) > sum(weights.values())


@dataclass(frozen=True, slots=True)
class VoterSet:
    """The voter set in force: the newest one in the log, committed or not."""

    members: Members
    joining: Members | None = None
    """The set that replaces `members`. While there is one, both must agree."""
    version: int = 0
    """zxid of its CONFIG entry; 0 for a set that is only in a configuration file."""
    note: bytes = b""
    """Data for the upper layers (addresses for /zookeeper/config), opaque here."""
    decided: int = 0
    """zxid of the joint set's entry that led to this one, 0 if there was none. Once that entry was
    committed, this set had to follow."""

    @classmethod
    def of(cls, voters: Iterable[int], observers: Iterable[int] = ()) -> Self:
        """A set in which the majority of the given server ids is a quorum."""
        return cls(Members({sid: Voter() for sid in sorted(voters)}, tuple(sorted(observers))))

    @property
    def joint(self) -> bool:
        return self.joining is not None

    def voters(self) -> list[int]:
        """Server ids of all voters, ascending."""
        sids = set(self.members.voters)
        if self.joining is not None:
            sids.update(self.joining.voters)
        return sorted(sids)

    def weighty(self) -> list[int]:
        """Server ids of the voters with any weight, ascending; for a set that is not joint."""
        return [sid for sid, voter in self.members.voters.items() if voter.weight]

    def everyone(self) -> list[int]:
        """Server ids of voters and observers, ascending."""
        sids = set(self.voters())
        sids.update(self.members.observers)
        if self.joining is not None:
            sids.update(self.joining.observers)
        return sorted(sids)

    def is_voter(self, sid: int) -> bool:
        return sid in self.members.voters or (
            self.joining is not None and sid in self.joining.voters
        )

    def unanimous(self, yes: Container[int]) -> bool:
        """Whether every voter with any weight is among these servers."""
        return self.members.unanimous(yes) and (self.joining is None or self.joining.unanimous(yes))

    def alone(self, sid: int) -> bool:
        """Whether this one server is a quorum."""
        return self.joining is None and self.members.won((sid,))

    def agreed(self, values: dict[int, int]) -> int:
        """The greatest value that a quorum, of both sets if joint, has reached."""
        reached = self.members.agreed(values)
        if self.joining:
            return min(reached, self.joining.agreed(values))
        return reached

    def won(self, yes: Container[int]) -> bool:
        """Whether these servers are a quorum, of both sets if joint."""
        return self.members.won(yes) and (self.joining is None or self.joining.won(yes))

    def at(self, version: int) -> "VoterSet":
        return replace(self, version=version)

    def join(self, new: Members, note: bytes) -> "VoterSet":
        """The joint set that leads from this one to `new`."""
        assert self.joining is None, "one change at a time"
        return VoterSet(self.members, new, 0, note)

    def leave(self) -> "VoterSet":
        """The set that follows this joint one."""
        assert self.joining is not None
        return VoterSet(self.joining, None, 0, self.note, self.version)

    def encode(self) -> bytes:
        data = _HEAD.pack(FORMAT_VERSION, self.version, self.decided, len(self.note))
        data += self.note + _encode_members(self.members)
        if self.joining is None:
            return data + b"\0"
        return data + b"\1" + _encode_members(self.joining)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """The set in these bytes; ValueError if they are malformed."""
        try:
            return cls._decode(data)
        except (struct.error, IndexError) as error:
            raise ValueError(f"not a voter set: {error}") from error

    @classmethod
    def _decode(cls, data: bytes) -> Self:
        version, decided, start, note_length = _decode_head(data)
        pos = start + note_length
        note = data[start:pos]
        members, pos = _decode_members(data, pos)
        joining = None
        end = pos + 1
        if data[pos]:
            joining, end = _decode_members(data, end)
        if end != len(data):
            raise ValueError("voter set of the wrong length")
        return cls(members, joining, version, note, decided)


FORMAT_VERSION: Final = 2
_HEAD: Final = struct.Struct(">BqqI")
_HEAD_1: Final = struct.Struct(">BqI")
"""Format 1 has no zxid of the joint set."""
_COUNTS: Final = struct.Struct(">HH")
_VOTER: Final = struct.Struct(">qIH")
_OBSERVER: Final = struct.Struct(">q")


def _decode_head(data: bytes) -> tuple[int, int, int, int]:
    """zxid of the set, zxid of the joint set before it, start and length of the note."""
    if data[0] == 1:
        _, version, note_length = _HEAD_1.unpack_from(data)
        return version, 0, _HEAD_1.size, note_length
    version_of_format, version, decided, note_length = _HEAD.unpack_from(data)
    if version_of_format != FORMAT_VERSION:
        raise ValueError(f"voter set of format {version_of_format}")
    return version, decided, _HEAD.size, note_length


def _encode_members(members: Members) -> bytes:
    parts = [_COUNTS.pack(len(members.voters), len(members.observers))]
    for sid, voter in sorted(members.voters.items()):
        parts.append(_VOTER.pack(sid, voter.weight, voter.group))
    parts += [_OBSERVER.pack(sid) for sid in members.observers]
    return b"".join(parts)


def _decode_members(data: bytes, pos: int) -> tuple[Members, int]:
    voter_count, observer_count = _COUNTS.unpack_from(data, pos)
    pos += _COUNTS.size
    voters = {}
    for _ in range(voter_count):
        sid, weight, group = _VOTER.unpack_from(data, pos)
        voters[sid] = Voter(weight, group)
        pos += _VOTER.size
    end = pos + observer_count * _OBSERVER.size
    observers = tuple(_OBSERVER.unpack_from(data, at)[0] for at in range(pos, end, _OBSERVER.size))
    return Members(voters, observers), end


class VoterHistory:
    """The voter sets of one log, by the zxid of their CONFIG entries; the newest is in force.

    Older ones are kept as long as a truncation of the log, or a snapshot at an earlier zxid, may
    need them.
    """

    __slots__ = ("in_force", "sets")

    def __init__(self, sets: list[VoterSet]) -> None:
        assert sets
        self.sets = sets
        self.in_force = sets[-1]
        """An attribute and no property, since each input reads it."""

    def add(self, voters: VoterSet) -> None:
        self.sets.append(voters)
        self.in_force = voters

    def at(self, zxid: int) -> VoterSet:
        """The newest set proposed up to `zxid`."""
        for voters in reversed(self.sets):
            if voters.version <= zxid:
                return voters
        return self.sets[0]

    def truncate(self, zxid: int) -> None:
        while len(self.sets) > 1 and self.sets[-1].version > zxid:
            self.sets.pop()
        self.in_force = self.sets[-1]

    def forget(self, zxid: int) -> None:
        """Drop the sets that were no longer in force at `zxid`."""
        while len(self.sets) > 1 and self.sets[1].version <= zxid:
            del self.sets[0]
