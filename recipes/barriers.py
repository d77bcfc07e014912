"""A `Barrier` holds clients until it is lifted; a `DoubleBarrier` lets them begin and end together.

kazoo's `Barrier.wait` and `DoubleBarrier` wait for a single event, and so for ever if the
connection breaks and the watch with it; its `DoubleBarrier.enter` treats errors as success.
`Barrier` uses the same nodes as kazoo's, `DoubleBarrier` does not.
"""

from contextlib import suppress

from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError

from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.nodes import Removal, SessionNode
from zkpy.recipes.shared.wait import TimeUp, Wait
from zkpy.recipes.shared.watches import Change

READY = "ready"


class Barrier:
    """A barrier that is closed while the znode at its path exists.  The znode outlives the session
    that created it."""

    def __init__(self, client: KazooClient, path: str) -> None:
        self._client, self._path = client, path

    def put(self) -> None:
        """Close the barrier, unless it is closed already."""
        with Wait(self._client) as wait:
            wait.persist(lambda: wait.ensure(self._path))

    def lift(self) -> None:
        """Open the barrier, unless it is open already."""
        with Wait(self._client) as wait:
            wait.persist(lambda: wait.delete(self._path))

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the barrier is open.  Returns False if it is still closed after `timeout`
        seconds."""
        with Wait(self._client, timeout) as wait:
            try:
                wait.persist(lambda: self._await(wait))
            except TimeUp:
                return False
        return True

    put_async = awaitable(put)
    lift_async = awaitable(lift)
    wait_async = awaitable(wait)

    def _await(self, wait: Wait) -> None:
        # A server that lags behind may not know yet that the barrier was closed.
        wait.sync(self._path)
        while wait_for_change(wait, self._path):
            continue


def wait_for_change(wait: Wait, path: str) -> bool:
    """Wait until a node changes or goes; False at once if it does not exist."""
    change = Change(wait)
    if wait.read(path, change.of(path)) is None:
        return False
    wait.until(change.has_come)
    return True


class DoubleBarrier:
    """A barrier for `size` members, each of which has its own object.  It can be used for any
    number of rounds.

    If a member's session ends while it waits to enter, it joins again by itself.  If the session of
    a member that has entered ends, the others see it as having left.  A member that comes while the
    last round still has members inside waits for them to leave, and enters with the next round.
    """

    # PATH/<uuid>   one for each member, ephemeral
    # PATH/ready    created by the member that completes the number, deleted by the last to leave;
    #               if that member's session has ended, by the next to come

    def __init__(self, client: KazooClient, path: str, size: int, identifier: str = "") -> None:
        if size < 1:
            raise ValueError("a barrier has at least one member")
        self._client, self._path, self._size = client, path.rstrip("/"), size
        self._node = SessionNode(client, self._path, data=identifier.encode())

    def enter(self, timeout: float | None = None) -> bool:
        """Wait until all members have entered.  Returns False if they have not within `timeout`
        seconds.

        After a timeout or a cancellation, this member has left the barrier, or leaves it as soon as
        it has a connection."""
        with Wait(self._client, timeout) as wait:
            try:
                wait.persist(lambda: self._enter(wait))
            except TimeUp:
                self._withdraw()
                return False
            except BaseException:
                self._node.delete()
                raise
        return True

    def _enter(self, wait: Wait) -> None:
        if not self._node.name:
            # A server that lags behind may not show the nodes that the last round has left.
            wait.sync(self._path)
            self._await_end(wait)
        ready = f"{self._path}/{READY}"
        while True:
            self._node.create(wait)
            change = Change(wait)
            if wait.result(self._client.exists_async(ready, watch=change.of(ready))):
                return
            members = members_of(wait.children(self._path) or [])
            if self._node.name in members and len(members) >= self._size:
                create(wait, self._client.create_async(ready))
                return
            wait.until(change.has_come)

    def _withdraw(self) -> Removal:
        """Delete this member's node: at once, with the next connection, or with the session."""
        removal = self._node.delete()
        with Wait(self._client) as wait:
            wait.done(removal)
        return removal

    def leave(self, timeout: float | None = None) -> bool:
        """Leave, and wait until all members have left.  Returns False if they have not within
        `timeout` seconds.

        This member has left in either case, or leaves as soon as there is a connection.  It may
        enter again only after `leave` has returned True."""
        removal = self._withdraw()
        with Wait(self._client, timeout) as wait:
            removal.link(wait.wake)
            try:
                wait.until(lambda: removal.is_done)
                wait.persist(lambda: self._await_end(wait))
            except TimeUp:
                return False
        return True

    enter_async = awaitable(enter)
    leave_async = awaitable(leave)

    def _await_end(self, wait: Wait) -> None:
        """Wait until all members of the last round have left."""
        while READY in (children := wait.children(self._path) or []):
            members = members_of(children)
            if not members:
                wait.delete(f"{self._path}/{READY}")
                return
            wait_for_change(wait, f"{self._path}/{members[0]}")
        # Nodes that are there now belong to members that wait for the next round.


def members_of(children: list[str]) -> list[str]:
    return sorted(name for name in children if name != READY)


def create(wait: Wait, asked: object) -> None:
    """Wait for the answer of a request to create a node, which may exist already."""
    with suppress(NodeExistsError):
        wait.result(asked)


def delete(wait: Wait, path: str) -> None:
    """Kept for programs that import it from here."""
    wait.delete(path)
