"""An observer's view of the members' znodes, and the events of its changes (pure).

    not there --seen--> ALIVE --its znode has gone--> SUSPECT --`grace` ms later--> left
                          ^-------- seen again ---------'

A znode goes with its session, and a session may end although the member lives on, after a network
fault or a pause. So a missing member is only suspect at first, unless it recorded its departure.

Two things say more about the observer or the servers than about the members, so they do not empty
the view. While they last, the view is *stale*, and no member is declared to have left:

- the observer has no connection: the grace period starts again with the next one;
- more than `share` of all members, and at least two, are suspect at the same time: until enough of
  them are back (the others then get a new grace period), or until `accept` is called.
"""

import enum
from collections.abc import Mapping
from typing import Any, Final

import attrs

GRACE_MS: Final = 10_000
SHARE: Final = 0.5
CROWD: Final = 2
"""The fewest suspect members that count as a mass: a single member may always leave."""


@attrs.frozen
class Member:
    """A member, as its znode describes it."""

    name: str
    incarnation: str
    """An id that is new at each start of the program, so a change means a restart."""
    joined: int
    """The znode's czxid, which is larger for each later member."""
    metadata: dict[str, Any]


class Status(enum.Enum):
    """Whether a member's znode exists."""

    ALIVE = "alive"
    SUSPECT = "suspect"


class Kind(enum.Enum):
    """What has happened to a member, or to the view."""

    JOINED = "joined"
    CHANGED = "changed"
    """The member's metadata has changed."""
    SUSPECT = "suspect"
    RETURNED = "returned"
    """A suspect member of the same incarnation is back, perhaps with a new session."""
    LEFT = "left"
    STALE = "stale"
    """The view may be out of date, and is kept."""
    FRESH = "fresh"
    """The view is up to date again."""


@attrs.frozen
class Event:
    """What the listeners of an observer get."""

    kind: Kind
    member: Member | None = None
    """The member that the event concerns, or None for STALE and FRESH."""


@attrs.frozen
class Presence:
    """Whether a member is there."""

    member: Member
    gone_at: int | None = None
    """When its znode was first missing, in ms; None while it exists."""

    @property
    def status(self) -> Status:
        return Status.ALIVE if self.gone_at is None else Status.SUSPECT


@attrs.define
class View:
    """`observe`, `disconnect` and `pass_time` each return the events."""

    grace_ms: int = GRACE_MS
    share: float = SHARE
    members: dict[str, Presence] = attrs.field(factory=dict)
    """By name."""
    is_connected: bool = False
    is_protected: bool = False
    """Too many members are suspect."""
    _was_stale: bool = True

    @property
    def is_stale(self) -> bool:
        return not self.is_connected or self.is_protected

    def observe(
        self, now: int, present: Mapping[str, Member], departed: frozenset[str] = frozenset()
    ) -> list[Event]:
        """Take in all members with a znode, by name, and the incarnations that recorded their
        departure."""
        if not self.is_connected:
            self._begin_grace_anew(now)
        self.is_connected = True
        events = [event for name in present for event in self._on_present(present[name])]
        for name in [each for each in self.members if each not in present]:
            events += self._on_absent(name, now, departed)
        return events + self.pass_time(now)

    def disconnect(self) -> list[Event]:
        self.is_connected = False
        return self._tell_staleness()

    def pass_time(self, now: int) -> list[Event]:
        """Remove the members whose grace period is over."""
        was_protected = self.is_protected
        self._protect()
        if was_protected and not self.is_protected:
            # Other members are probably on their way back, too.
            self._begin_grace_anew(now)
        events = self._tell_staleness()
        if not self.is_stale:
            events += [self.remove(name) for name in self._overdue(now)]
        return events

    def accept(self) -> list[Event]:
        """Remove all suspect members."""
        events = [self.remove(name) for name in self.suspects()]
        self._protect()
        return events + self._tell_staleness()

    def deadline(self) -> int | None:
        """The latest time for the next `pass_time`."""
        gone = [each.gone_at for each in self.members.values() if each.gone_at is not None]
        return min(gone) + self.grace_ms if gone and not self.is_stale else None

    # --- steps ------------------------------------------------------------------------------

    def _begin_grace_anew(self, now: int) -> None:
        for name in self.suspects():
            self.members[name] = attrs.evolve(self.members[name], gone_at=now)

    def _on_present(self, member: Member) -> list[Event]:
        before = self.members.get(member.name)
        if before is not None and before.member is member and before.gone_at is None:
            return []
        self.members[member.name] = Presence(member)
        if before is None:
            return [Event(Kind.JOINED, member)]
        if before.member.incarnation != member.incarnation:
            return [Event(Kind.LEFT, before.member), Event(Kind.JOINED, member)]
        events = [Event(Kind.RETURNED, member)] if before.status is Status.SUSPECT else []
        if before.member.metadata != member.metadata:
            events.append(Event(Kind.CHANGED, member))
        return events

    def _on_absent(self, name: str, now: int, departed: frozenset[str]) -> list[Event]:
        presence = self.members[name]
        if presence.member.incarnation in departed:
            return [self.remove(name)]
        if presence.status is Status.SUSPECT:
            return []
        self.members[name] = attrs.evolve(presence, gone_at=now)
        return [Event(Kind.SUSPECT, presence.member)]

    def remove(self, name: str) -> Event:
        return Event(Kind.LEFT, self.members.pop(name).member)

    def suspects(self) -> list[str]:
        return [name for name, its in self.members.items() if its.gone_at is not None]

    def _overdue(self, now: int) -> list[str]:
        members = self.members
        return [name for name in self.suspects() if now - gone(members[name]) >= self.grace_ms]

    def is_mass(self, missing: int, total: int) -> bool:
        return missing >= CROWD and missing > self.share * total

    def _protect(self) -> None:
        self.is_protected = self.is_mass(len(self.suspects()), len(self.members))

    def _tell_staleness(self) -> list[Event]:
        if self.is_stale == self._was_stale:
            return []
        self._was_stale = self.is_stale
        return [Event(Kind.STALE if self.is_stale else Kind.FRESH)]


def gone(presence: Presence) -> int:
    assert presence.gone_at is not None
    return presence.gone_at


def choose_master(seats: Mapping[str, Presence]) -> Member | None:
    """Return the member that has been alive longest without a break.  `seats` has all members by
    name.

    Later members have larger czxids, so the choice changes only when the master's znode goes, and
    all observers of the same znodes choose the same member."""
    alive = [each.member for each in seats.values() if each.status is Status.ALIVE]
    return min(alive, key=lambda member: member.joined, default=None)
