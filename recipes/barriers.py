"""A `Barrier` holds clients until it is lifted; a `DoubleBarrier` lets them begin and end together.

kazoo's `Barrier.wait` and `DoubleBarrier` wait for a single event, and so for ever if the
connection breaks and the watch with it; its `DoubleBarrier.enter` treats errors as success.
`Barrier` uses the same nodes as kazoo's, `DoubleBarrier` does not.
"""

import re
import zlib
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError

from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.nodes import Removal, SessionNode
from zkpy.recipes.shared.once import create_once, delete_once
from zkpy.recipes.shared.wait import (
    NO_ROOM,
    TRY_S,
    Found,
    TimeUp,
    UnknownOutcomeError,
    Wait,
    first_error,
    is_connected,
)
from zkpy.recipes.shared.watches import Change

READY = "ready"
PREFIX = "m-"
HASHED_NAME = re.compile(rf"{PREFIX}([0-9a-f]*)-[0-9a-f]{{32}}")
"""The name of a member's node.  The group is the hash of its identifier, if it has one."""
OLD_LENGTH = 32
"""Up to 0.2.0, the name of a member's node was a bare uuid.  Such a member answers no question."""


class Barrier:
    """A barrier that is closed while the znode at its path exists.  The znode outlives the session
    that created it."""

    def __init__(self, client: KazooClient, path: str) -> None:
        self._client, self._path = client, path

    def put(self) -> None:
        """Close the barrier, unless it is closed already.  Raises UnknownOutcomeError if the answer
        was lost, and another client may have lifted the barrier since."""
        with Wait(self._client) as wait:
            create_once(wait, self._path)

    def lift(self) -> None:
        """Open the barrier, unless it is open already."""
        with Wait(self._client) as wait:
            delete_once(wait, self._path)

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the barrier is lifted, even if it is closed again at once.  Returns False if
        it has stayed closed for `timeout` seconds."""
        czxids: set[int] = set()
        with Wait(self._client, timeout) as wait:
            try:
                wait.persist(lambda: self._await(wait, czxids))
            except TimeUp:
                return False
        return True

    put_async = awaitable(put)
    lift_async = awaitable(lift)
    wait_async = awaitable(wait)

    def _await(self, wait: Wait, czxids: set[int]) -> None:
        path, change = self._path, Change(wait)
        # A server that lags behind may not know yet that the barrier was closed.
        found = wait.after_sync(path, lambda: wait.read(path, change.of(path)))
        while found is not None and czxids <= {found[1].czxid}:
            czxids.add(found[1].czxid)
            wait.until(change.has_come)
            change = Change(wait)
            found = wait.read(path, change.of(path))


def wait_for_change(wait: Wait, path: str, change: Change | None = None) -> bool:
    """Wait until a node changes or goes, or `change` comes; False at once if it does not exist."""
    change = change or Change(wait)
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

    # PATH          gets a new version at the end of each round, unless it has data.
    # PATH/m-<hash of the identifier>-<uuid>, and in 0.3.0 PATH/m-<uuid>
    #               one for each member, ephemeral, with its identifier as data.  An odd version
    #               asks whether the member is alive, and the member answers with the next write.
    # PATH/ready    created by the member that completes the number, deleted by the last to leave;
    #               if that member's session has ended, by the next to come.  Its data names the
    #               nodes of the round.  Up to 0.2.0 it was empty, which admits every node.

    def __init__(self, client: KazooClient, path: str, size: int, identifier: str = "") -> None:
        """A program that is killed, and restarts with the same `identifier`, counts once although
        its old session lives on.  Running members may share an identifier, and each one counts."""
        if size < 1:
            raise ValueError("a barrier has at least one member")
        self._client, self._path, self._size = client, path.rstrip("/"), size
        self._ready = f"{self._path}/{READY}"
        data = identifier.encode()
        digest = f"{zlib.crc32(data):x}" if identifier else ""
        self._node = SessionNode(client, self._path, f"{PREFIX}{digest}-", data)
        self._names: set[str] = set()
        """The names that this member's node has had in this round, one for each session."""
        self._round: int | None = None
        """The czxid of `ready` in the round that this member has entered."""

    def enter(self, timeout: float | None = None) -> bool:
        """Wait until all members have entered.  Returns False if they have not within `timeout`
        seconds.  The call then takes up to a second more to withdraw, and returns True if the last
        member came first.

        After False or a cancellation, this member has left the barrier, or leaves it as soon as it
        has a connection."""
        self._round = None
        try:
            with Wait(self._client, timeout) as wait:
                wait.persist(lambda: self._enter(wait))
        except TimeUp:
            self._withdraw()
        finally:
            if self._round is None:
                self._delete_node()
        return self._round is not None

    def _enter(self, wait: Wait) -> None:
        while True:
            # `czxid` syncs: a server that lags behind may not show the last round's `ready`.
            if not self._node.name and wait.czxid(self._ready) is not None:
                self._await_end(wait)
            try:
                is_new = self._node.create(wait)
            finally:
                self._names.add(self._node.name)
            # A new node seldom meets `ready`, and `_open` notices if it does.
            ready = None if is_new else wait.read(self._ready)
            if ready is None:
                change = Change(wait)
                if not self._open(wait, change):
                    self._stand_by(wait, change)
            elif self._join(ready):
                return
            else:
                self._delete_node()

    def _join(self, ready: Found | None) -> bool:
        """Enter the round, unless it has begun without this member."""
        if ready is not None and (not ready[0] or self._names & set(ready[0].decode().split("/"))):
            self._round = ready[1].czxid
        return self._round is not None

    def _stand_by(self, wait: Wait, change: Change) -> None:
        """Answer each question, until `change` comes or this member's node has gone."""
        path = self._node.path
        while not change.has_come():
            question = Change(wait)
            found = wait.read(path, question.of(path))
            if found is None:
                return
            if found[1].version % 2:
                self._rewrite(wait, {self._node.name: found})
            wait.until(lambda: change.has_come() or question.has_come())  # noqa: B023

    def _rewrite(self, wait: Wait, nodes: Mapping[str, Found]) -> None:
        """Raise the versions of these nodes by one, unless they have changed."""
        for sent in [
            self._client.set_async(f"{self._path}/{name}", data, stat.version)
            for name, (data, stat) in nodes.items()
        ]:
            with suppress(BadVersionError, NoNodeError):
                wait.result(sent)

    def _open(self, wait: Wait, change: Change) -> bool:
        """Create `ready`, unless a member has withdrawn by then.  False if members are missing, or
        have to answer first: `change` then comes with `ready` or with an answer."""
        watching = self._client.exists_async(self._ready, change.of(self._ready))
        children = wait.children(self._path) or []
        if wait.result(watching) is not None or READY in children:
            return True
        names = members_of(children)
        if self._node.name not in names:
            self._node.forget()
            return True
        if len(names) < self._size:
            return False
        paths = {name: f"{self._path}/{name}" for name in find_namesakes(names)}
        asked = {name: self._client.get_async(its, change.of(its)) for name, its in paths.items()}
        namesakes = {name: found for name in asked if (found := wait.found(asked[name]))}
        present = [name for name in names if name in namesakes or name not in asked]
        doubtful = find_doubtful(namesakes)
        if len(present) - len(doubtful) < self._size:
            self._rewrite(wait, {n: its for n, its in doubtful.items() if its[1].version % 2 == 0})
            return False
        request = self._client.transaction()
        # The create comes first, so that the server can refuse all but one member's multi at once.
        request.create(self._ready, "/".join(present).encode())
        for name in present:
            request.check(f"{self._path}/{name}", -1)
        with suppress(NodeExistsError, NoNodeError):
            wait.commit(request)
        return True

    def _withdraw(self) -> None:
        """Delete this member's node, unless `ready` exists: the others may count on it then."""

        def attempt() -> None:
            request = self._client.transaction()
            request.delete(self._node.path)
            request.create(self._ready)
            request.delete(self._ready)
            sent, ready = request.commit_async(), self._client.get_async(self._ready)
            if isinstance(first_error(wait.result(sent)), NodeExistsError):
                self._join(wait.found(ready))

        if self._node.name and is_connected(self._client):
            with Wait(self._client, TRY_S) as wait, suppress(TimeUp, *NO_ROOM):
                wait.persist(attempt)

    def _delete_node(self) -> Removal:
        """Delete this member's node: at once, with the next connection, or with the session."""
        self._names.clear()
        return self._node.delete()

    def leave(self, timeout: float | None = None) -> bool:
        """Leave, and wait until all members have left.  Returns False if they have not within
        `timeout` seconds.

        This member has left in either case, or leaves as soon as there is a connection.  It may
        enter again only after `leave` has returned True."""
        removal = self._delete_node()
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
        """Wait until all members have left this member's round, or else the present one."""
        while True:
            change = Change(wait)
            reading = self._client.get_async(self._ready, change.of(self._ready))
            members = members_of(wait.children(self._path) or [])
            ready = wait.found(reading)
            if ready is None or self._round not in (None, ready[1].czxid):
                return
            if members:
                # If `ready` has just gone, the node belongs to the next round, and `change` comes.
                wait_for_change(wait, f"{self._path}/{members[0]}", change)
            else:
                with suppress(BadVersionError, NoNodeError):
                    self._end_round(wait, ready[1].czxid)
                    return

    def _end_round(self, wait: Wait, czxid: int) -> None:
        """Delete the `ready` that has this czxid.  Other members may end this round and begin the
        next before the request arrives.  PATH then has another version, so the request fails."""
        reading = self._client.get_async(self._path)
        ready = wait.result(self._client.exists_async(self._ready))
        data, stat = wait.result(reading)
        if ready is None or ready.czxid != czxid:
            return
        request = self._client.transaction()
        if not data:  # a program that keeps data there may rely on the version
            request.set_data(self._path, b"", stat.version)
        request.delete(self._ready)
        try:
            wait.commit(request)
        except NoAuthError:  # earlier releases needed no right to write PATH
            wait.delete(self._ready)


def members_of(children: list[str]) -> list[str]:
    return sorted(name for name in children if name != READY)


def find_namesakes(names: list[str]) -> list[str]:
    """The nodes that may share their identifier with another one."""
    digests = {name: match[1] for name in names if (match := HASHED_NAME.fullmatch(name))}
    if len(digests) < len(names):
        return names  # A member of an earlier release may have any identifier.
    counts = Counter(digests.values())
    return [name for name, digest in digests.items() if digest and counts[digest] > 1]


def find_doubtful(nodes: Mapping[str, Found]) -> dict[str, Found]:
    """The nodes that a restart may have left: their member has not answered since the newest node
    with the same identifier was created."""
    newest = dict(sorted((identifier, stat.czxid) for identifier, stat in nodes.values()))
    return {
        name: (identifier, stat)
        for name, (identifier, stat) in nodes.items()
        if identifier and len(name) != OLD_LENGTH and stat.czxid < newest[identifier]
        if stat.version % 2 or stat.mzxid < newest[identifier]
    }


def create(wait: Wait, asked: object) -> None:
    """Kept for programs that import it from here."""
    with suppress(NodeExistsError):
        wait.result(asked)


def delete(wait: Wait, path: str) -> None:
    """Kept for programs that import it from here."""
    wait.delete(path)


__all__ = ["Barrier", "DoubleBarrier", "UnknownOutcomeError"]
