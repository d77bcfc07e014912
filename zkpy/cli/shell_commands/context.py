"""The context of the commands of `zkpy shell`, and a walk over a tree."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import WatchedEvent

from zkpy.cli.client.link import Client, Link

if TYPE_CHECKING:
    from zkpy.cli.client.watches import PersistentWatches


class Leave(Exception):
    """Ends the shell."""


@attrs.define
class Redo(Exception):
    """Runs `line` again."""

    line: str


@attrs.define
class Context:
    """The connection, the output and the history of a shell."""

    link: Link
    tell: Callable[[str | bytes], None]
    """Prints a line; bytes are printed as they are, without a line end."""

    history: list[str] = attrs.Factory(list)
    """All lines so far; empty if the shell runs a single command."""
    tells_watches: bool = True
    _watches: "PersistentWatches | None" = None

    @property
    def client(self) -> Client:
        return self.link.client

    @property
    def watches(self) -> "PersistentWatches":
        """The persistent watches of this connection, with which they end."""
        from zkpy.cli.client.watches import PersistentWatches

        client = self.client
        if self._watches is None or self._watches.client is not client:
            self._watches = PersistentWatches.of(client, self.on_event)
        return self._watches

    def watcher(self, wanted: bool) -> Callable[[WatchedEvent], None] | None:
        """The callback for -w, which reports one event."""
        return self.on_event if wanted else None

    def on_event(self, event: WatchedEvent) -> None:
        if self.tells_watches:
            self.tell(f"WATCHER:: {event.type} {event.path}")


def walk(
    client: KazooClient,
    path: str,
    watch: Callable[[WatchedEvent], None] | None = None,
    unreadable: list[str] | None = None,
) -> Iterator[str]:
    """A path and all paths below it, parents first, without znodes deleted meanwhile.

    Raises NoNodeError if the path itself does not exist.  A znode whose children may not be
    listed is added to `unreadable`, and the walk goes on.  Without that list, it raises
    NoAuthError.
    """
    waiting = [path]
    while waiting:
        at = waiting.pop()
        try:
            names = client.get_children(at, watch=watch)
        except NoNodeError:
            if at == path:
                raise
            continue
        except NoAuthError:
            if unreadable is None or at == path:
                raise
            unreadable.append(at)
            names = []
        yield at
        waiting += [join(at, name) for name in sorted(names, reverse=True)]


def join(path: str, name: str) -> str:
    return f"{path.rstrip('/')}/{name}"
