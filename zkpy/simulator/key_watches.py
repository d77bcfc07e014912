"""A stream of watches as etcd's Go client keeps it, and the check of what it was told (K3).

The client has one buffer for the fragments of the whole stream, and drops a message of another
watch that comes while the buffer is in use.  When its connection ends, it resumes each watch at
another member, behind the revision of the last event or of the last progress.
"""

from collections.abc import Callable
from typing import Final, TypeAlias

import attrs

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Stream
from zkpy.etcd.watches import NO_WATCH, WatchStream
from zkpy.simulator.world import Violation
from zkpy.state.keys.etcd_rules import end_of
from zkpy.wire.etcd import (
    Event,
    KeyValue,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)
from zkpy.wire.protobuf_message import Message

Told: TypeAlias = tuple[int, bytes, bytes | None]
"""The revision, the key, and its row; None if the key was deleted."""
PROGRESS: Final = WatchRequest(progress_request=WatchProgressRequest())


@attrs.define(eq=False)
class Watch:
    """A watch as the client's program sees it, across all connections."""

    key: bytes
    range_end: bytes
    next: int = 1
    """The revision at which the client would resume it."""
    told: list[Told] = attrs.Factory(list)
    gaps: list[tuple[int, int]] = attrs.Factory(list)
    """Ranges of revisions that were compacted before they were read."""
    deliveries: list[tuple[int, str, int]] = attrs.Factory(list)
    """For each message with events: its time, the stream's user, and its last revision."""


class GoStream(Call):
    """One connection's stream.  `clock` tells the virtual time."""

    def __init__(
        self, api: EtcdService, user: str, watches: list[Watch], clock: Callable[[], int]
    ) -> None:
        super().__init__("", user)
        self._api = api
        self._clock = clock
        self._watches = dict(enumerate(watches, 1))
        self._created: dict[int, Watch] = {}
        self._buffer: WatchResponse | None = None
        self.reads = True
        self.is_whole = True
        """False once the server has refused or ended a watch."""
        api.open_stream(self, WatchStream)
        for id, watch in self._watches.items():
            wanted = WatchCreateRequest(
                key=watch.key,
                range_end=watch.range_end,
                start_revision=watch.next,
                watch_id=id,
                fragment=True,
            )
            self.request(WatchRequest(create_request=wanted))

    def request(self, request: WatchRequest) -> None:
        if isinstance(self.running, Stream):
            self.running.receive(request)

    def read_on(self) -> None:
        self.reads = True
        self._api.resume(self)

    def abandon(self) -> None:
        """The client ignores what still comes."""
        self._created, self._watches = {}, {}

    @property
    def has_room(self) -> bool:
        return self.reads

    def finish(self, code: int = 0, text: str = "") -> None:
        self.is_whole = False
        self._api.end(self)

    def send(self, message: Message) -> None:
        assert isinstance(message, WatchResponse)
        whole = self._buffer
        if whole is None or message.created or message.canceled:
            whole = message
        elif whole.watch_id == message.watch_id:
            whole.events, whole.fragment = [*whole.events, *message.events], message.fragment
        self._buffer = whole if whole.fragment else None
        if whole.canceled:
            self._end(whole)
        elif whole.created and whole.watch_id in self._watches:
            self._created[whole.watch_id] = self._watches[whole.watch_id]
        elif not whole.fragment:
            for id, watch in self._created.items():
                if whole.watch_id in (id, NO_WATCH):
                    self._dispatch(watch, whole)

    def _end(self, message: WatchResponse) -> None:
        self.is_whole = False
        watch = self._created.pop(message.watch_id, None)
        if watch is not None and message.compact_revision:
            watch.gaps.append((watch.next, message.compact_revision))
            watch.next = message.compact_revision

    def _dispatch(self, watch: Watch, message: WatchResponse) -> None:
        assert message.header is not None
        revision = message.header.revision
        for event in map(Event.decode, message.events):
            fields = KeyValue.decode(event.kv)
            revision = fields.mod_revision
            watch.told.append((revision, fields.key, None if event.type else event.kv))
        if message.events:
            watch.deliveries.append((self._clock(), self.subject, revision))
        if revision + 1 < watch.next:
            raise Violation("K3", f"the watch on {watch.key!r} went back to revision {revision}")
        watch.next = revision + 1


def check_watch(watch: Watch, history: list[Told]) -> None:
    """Raise Violation unless the watch was told its part of the history."""
    end = end_of(watch.key, watch.range_end)
    expected = [
        change
        for change in history
        if change[0] < watch.next
        and change[1] >= watch.key
        and (end is None or change[1] < end)
        and not any(start <= change[0] < stop for start, stop in watch.gaps)
    ]
    if watch.told != expected:
        raise Violation("K3", _difference(watch, expected))


def _difference(watch: Watch, expected: list[Told]) -> str:
    for told, change in zip(watch.told, expected, strict=False):
        if told != change:
            return f"the watch on {watch.key!r} was told {told}, not {change}"
    return f"the watch on {watch.key!r} was told {len(watch.told)} changes, not {len(expected)}"
