"""The instances of one service, from its znodes, and the events of their changes (pure).

An instance disappears with its znode, at once. Two things say more about the consumer or the
servers than about the instances, so they do not empty the view; while they last, the view is
*stale*:

- the consumer has no connection: nothing changes;
- more than `share` of all instances, and at least two, have disappeared within `window` ms without
  saying so: all of them stay until enough have returned, or until `accept` is called.
  Instances that go later, one by one, are dropped as usual.

It uses the view of `recipes.membership`, and hides suspect members unless there are too many.
"""

import enum
from collections.abc import Collection, Mapping
from typing import Final

import attrs

from zkpy.formats.departures import REMEMBERED
from zkpy.recipes.membership.view import GRACE_MS, SHARE, Member, View, gone
from zkpy.recipes.registry.instance import ServiceInstance


class Kind(enum.Enum):
    """What has happened to an instance, or to the view."""

    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"
    STALE = "stale"
    """The view may be out of date, and is kept."""
    FRESH = "fresh"
    """The view is up to date again."""


@attrs.frozen
class Event:
    """What the listeners of a view get."""

    kind: Kind
    instance: ServiceInstance | None = None
    """The instance in its present or last form, or None for STALE and FRESH."""


INSTANCE: Final = "instance"


@attrs.define
class Instances:
    """`observe`, `disconnect` and `accept` each return the events."""

    window_ms: int = GRACE_MS
    share: float = SHARE
    by_id: dict[str, ServiceInstance] = attrs.field(factory=dict, init=False)
    is_stale: bool = attrs.field(default=True, init=False)
    kept: set[str] = attrs.field(factory=set, init=False)
    """The ids of the instances that are shown although they have disappeared."""
    _mass_ends_at: int = attrs.field(default=0, init=False)
    """An instance that disappears before this time belongs to the last mass loss."""
    _view: View = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self._view = View(self.window_ms, self.share)

    def observe(
        self,
        now: int,
        present: Mapping[str, ServiceInstance | None],
        born: Mapping[str, int] | None = None,
        departed: frozenset[str] = frozenset(),
        hidden: Collection[str] = (),
    ) -> list[Event]:
        """Take in all znodes, by id, with their czxids. None stands for a znode that cannot be
        read: the instance keeps its last form. `departed` has the czxids of deregistered
        instances, and `hidden` the ids of instances whose ACL forbids reading."""
        czxids = born or {}
        shown = {
            name: self._member(name, its, czxids.get(name, 0)) for name, its in present.items()
        }
        members = {name: its for name, its in shown.items() if its is not None}
        # An instance that disappeared before the window does not count with those of now.
        if self._view.is_connected:
            for name, gone_at in self._single_losses().items():
                if now - gone_at >= self.window_ms:
                    self._view.remove(name)
        self._view.pass_time(now)
        explained = self._replaced(members) | self._unlisted(departed, hidden)
        self._view.observe(now, members, departed | explained)
        self._keep_masses(now)
        return self._show()

    def _single_losses(self) -> dict[str, int]:
        """When each missing instance that is not kept has disappeared."""
        view = self._view
        return {name: gone(view.members[name]) for name in view.suspects() if name not in self.kept}

    def _keep_masses(self, now: int) -> None:
        if not self._view.is_protected:
            self.kept = set()
            return
        self.kept.intersection_update(self._view.suspects())
        losses = self._single_losses()
        if self._view.is_mass(len(losses), len(self._view.members) - len(self.kept)):
            self._mass_ends_at = now + self.window_ms
        if now <= self._mass_ends_at:
            self.kept.update(losses)

    def _unlisted(self, departed: frozenset[str], hidden: Collection[str]) -> frozenset[str]:
        """Czxids of instances that are no loss if they are missing, although `departed` lacks them.

        An ACL may hide an instance.  And if known instances fill the whole list of departures, more
        have left since the last read than the list can hold."""
        known = {name: each.member.incarnation for name, each in self._view.members.items()}
        if len(departed) >= REMEMBERED and departed.issubset(known.values()):
            return frozenset(known.values())
        return frozenset(known[name] for name in hidden if name in known)

    def _member(self, name: str, found: ServiceInstance | None, czxid: int) -> Member | None:
        """Return the earlier object for an unchanged instance, so that the view skips it."""
        before = self._view.members.get(name)
        if before is not None:
            last = instance_of(before.member)
            found = found or last
            if found is last and before.member.joined == czxid:
                return before.member
        return None if found is None else member_of(found, czxid)

    def _replaced(self, members: Mapping[str, Member]) -> frozenset[str]:
        """Czxids of missing instances whose address and port are registered again.

        A Java service has a new random id after each start, and unregisters without a trace.
        Without this, two restarts would look like a loss of most instances, and bring back the dead
        ones."""
        missing = [each.member for name, each in self._view.members.items() if name not in members]
        if not missing:
            return frozenset()
        taken = {socket_of(instance_of(each)) for each in members.values()} - {None}
        return frozenset(e.incarnation for e in missing if socket_of(instance_of(e)) in taken)

    def misses(self, present: Collection[str]) -> bool:
        """Whether a known instance is not in `present`."""
        return any(name not in present for name in self._view.members)

    def disconnect(self) -> list[Event]:
        self._view.disconnect()
        return self._show()

    def accept(self) -> list[Event]:
        """Drop the instances that are kept although their znodes are gone."""
        self._view.accept()
        self.kept = set()
        return self._show()

    def deadline(self) -> int | None:
        """The latest time for the next `observe`."""
        losses = self._single_losses()
        if not losses or not self._view.is_connected:
            return None
        return min(losses.values()) + self.window_ms

    def _show(self) -> list[Event]:
        before, was_stale = self.by_id, self.is_stale
        self.is_stale = self._view.is_stale
        usable = self._usable() if self._view.is_connected else before
        events = differences(before, usable)
        if events:  # A consumer starts anew with each new object.
            self.by_id = usable
        if self.is_stale != was_stale:
            events.append(Event(Kind.STALE if self.is_stale else Kind.FRESH))
        return events

    def _usable(self) -> dict[str, ServiceInstance]:
        return {
            name: instance_of(presence.member)
            for name, presence in self._view.members.items()
            if presence.gone_at is None or name in self.kept
        }


def member_of(instance: ServiceInstance, czxid: int) -> Member:
    return Member(instance.id, str(czxid), czxid, {INSTANCE: instance})


def instance_of(member: Member) -> ServiceInstance:
    found: ServiceInstance = member.metadata[INSTANCE]
    return found


def socket_of(instance: ServiceInstance) -> tuple[str, int] | None:
    """Address and port, which only one process at a time can use."""
    port = instance.ssl_port if instance.port is None else instance.port
    return None if instance.address is None or not port else (instance.address, port)


def differences(
    before: Mapping[str, ServiceInstance], now: Mapping[str, ServiceInstance]
) -> list[Event]:
    removed = [Event(Kind.REMOVED, before[name]) for name in before if name not in now]
    added = [Event(Kind.ADDED, now[name]) for name in now if name not in before]
    both = [name for name in now if before.get(name, now[name]) is not now[name]]
    changed = [Event(Kind.CHANGED, now[name]) for name in both if now[name] != before[name]]
    return removed + added + changed
