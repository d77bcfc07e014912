"""`ClusterObserver`: the present members, and the events of their changes."""

from typing import Any, Final

from kazoo.client import KazooClient

from zkpy.recipes.membership.departures import Departures
from zkpy.recipes.membership.node import DEPARTED, MEMBERS, decode_member, newest_by_name
from zkpy.recipes.membership.view import SHARE, Event, Member, Presence, View, choose_master
from zkpy.recipes.shared.liveview import LiveView, now_ms
from zkpy.recipes.shared.wait import Wait

GRACE_S: Final = 10.0


class ClusterObserver(LiveView[Event, Member | None, Presence]):
    """One process's view of one cluster. Listeners run in its own thread, and may block.

    `async for` yields `members` once they are known, and again after each change, until `stop`."""

    def __init__(
        self, client: KazooClient, path: str, *, grace: float = GRACE_S, share: float = SHARE
    ) -> None:
        """A missing member is suspect for `grace` seconds before it counts as having left. While
        more than `share` of the members are suspect, none of them counts as having left.
        `share=1.0` switches that protection off."""
        path = path.rstrip("/")
        self._view = View(round(grace * 1000), share)
        self._departures = Departures(client, f"{path}/{DEPARTED}")
        super().__init__(
            client,
            path,
            self._view,
            name=f"cluster {path}",
            nodes=f"{path}/{MEMBERS}",
            read=read_member,
        )

    # --- what is known ----------------------------------------------------------------------

    @property
    def members(self) -> dict[str, Presence]:
        """The members by name, each with its status: alive or suspect."""
        self._loop.warn_of_fork()
        return self._shown

    @property
    def master(self) -> Member | None:
        """The member that has been alive longest.  Other observers may see a change a moment sooner
        or later.  If only one process may act, use an election with a fencing token instead."""
        return choose_master(self.members)

    # --- the loop -----------------------------------------------------------------------------

    def _step(self, wait: Wait) -> float | None:
        self._loop.sync(wait, self.path)
        breaks = self._loop.breaks
        nodes = self._nodes.read(wait)
        present = newest_by_name(each for each in nodes.values() if each is not None)
        gone = any(name not in present for name in self._shown)
        departed = self._departures.read(wait) if gone else frozenset()
        if breaks == self._loop.breaks:
            self._deal(lambda: self._view.observe(now_ms(), present, departed))
        return self._pause()

    def _show(self) -> dict[str, Presence]:
        return dict(self._view.members)


def read_member(name: str, data: bytes, stat: Any) -> Member | None:
    return decode_member(data, int(stat.czxid))
