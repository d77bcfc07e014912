"""Persistent watches for a kazoo client, which has none: AddWatch and RemoveWatches.

kazoo drops events that none of its own watchers waits for, and does not set persistent watches
again after a reconnection; this module does both.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.protocol.serialization import Watch
from kazoo.protocol.states import EVENT_TYPE_MAP, Callback, KazooState, WatchedEvent

from zkpy.cli.client import requests
from zkpy.wire.codes import EventType, OpCode, WatcherType, WatchMode
from zkpy.wire.records import AddWatchRequest, ErrorResponse, RemoveWatchesRequest

_DATA: Final = (WatcherType.DATA, WatcherType.ANY)
_CHILDREN: Final = (WatcherType.CHILDREN, WatcherType.ANY)
_MODES: Final[dict[WatcherType, tuple[WatchMode, ...]]] = {
    WatcherType.PERSISTENT: (WatchMode.PERSISTENT,),
    WatcherType.PERSISTENT_RECURSIVE: (WatchMode.PERSISTENT_RECURSIVE,),
    WatcherType.ANY: (WatchMode.PERSISTENT, WatchMode.PERSISTENT_RECURSIVE),
}


@attrs.define(eq=False)
class PersistentWatches:
    client: KazooClient
    on_event: Callable[[WatchedEvent], None]
    """Called in kazoo's callback thread."""
    _set: set[tuple[str, WatchMode]] = attrs.Factory(set)
    """Paths include the chroot."""

    @classmethod
    def of(
        cls, client: KazooClient, on_event: Callable[[WatchedEvent], None]
    ) -> "PersistentWatches":
        watches, connection = cls(client, on_event), client._connection
        read = connection._read_watch_event

        def read_both(buffer: Any, offset: int) -> None:
            watches._dispatch(*Watch.deserialize(buffer, offset)[0])
            read(buffer, offset)

        connection._read_watch_event = read_both
        client.add_listener(watches._on_state)
        return watches

    def add(self, path: str, mode: WatchMode) -> None:
        rooted = requests.rooted(self.client, path)
        body, new = AddWatchRequest(rooted, mode), {(rooted, mode)} - self._set
        self._set |= new  # first: an event may arrive before the reply is read
        try:
            requests.ask(self.client, OpCode.ADD_WATCH, body, ErrorResponse)
        except Exception:
            self._set -= new
            raise

    def remove(self, path: str, kind: WatcherType, local: bool) -> None:
        """NoWatcherError if there is no such watch; with `local`, a lost connection is no error."""
        rooted = requests.rooted(self.client, path)
        body = RemoveWatchesRequest(rooted, kind)
        try:
            requests.ask(self.client, OpCode.REMOVE_WATCHES, body, None)
        except ConnectionLoss:
            if not local:
                raise
        self._set -= {(rooted, mode) for mode in _MODES.get(kind, ())}
        if kind in _DATA:
            self.client._data_watchers.pop(rooted, None)
        if kind in _CHILDREN:
            self.client._child_watchers.pop(rooted, None)

    def _dispatch(self, number: int, _state: int, path: str) -> None:
        if number in EVENT_TYPE_MAP and self._covers(path, number):
            kind, state = EVENT_TYPE_MAP[number], self.client.client_state
            event = WatchedEvent(kind, state, self.client.unchroot(path))
            self.client.handler.dispatch_callback(Callback("watch", self.on_event, (event,)))

    def _covers(self, path: str, number: int) -> bool:
        """A recursive watch reports changes in its subtree, but no changes of children's names."""
        if number == EventType.NODE_CHILDREN_CHANGED:
            return (path, WatchMode.PERSISTENT) in self._set
        recursive = WatchMode.PERSISTENT_RECURSIVE
        if (path, WatchMode.PERSISTENT) in self._set:
            return True
        return any((at, recursive) in self._set for at in (path, *_above(path)))

    def _on_state(self, state: str) -> None:
        """Set the watches again, without waiting for the replies: kazoo reads them only after this
        listener returns."""
        if state != KazooState.CONNECTED:
            return
        for rooted, mode in list(self._set):
            body = AddWatchRequest(rooted, mode)
            requests.send(self.client, OpCode.ADD_WATCH, body, ErrorResponse)


def _above(path: str) -> Iterable[str]:
    while path != "/":
        path = path.rpartition("/")[0] or "/"
        yield path
