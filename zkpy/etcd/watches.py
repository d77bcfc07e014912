"""Watch: the changes of ranges of keys, thousands of them on one stream.

A watch of the core remembers how far it was read.  It is read when the client has read what it was
sent before.  So a slow client costs no memory, and holds up no other.
"""

from typing import Final

from librt.strings import BytesWriter

from zkpy.etcd.api import EtcdService, ProgressTeller, WatchReader, size_of_event
from zkpy.etcd.calls import Call, Stream, Waiter
from zkpy.replica.keys.requests import REQUEST_BYTES_MAX
from zkpy.replica.keys.watches import WatchNews
from zkpy.state.keys.history import Change
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.keys.refusals import COMPACTED, Refusal
from zkpy.wire.etcd import (
    FilterType,
    ResponseHeader,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from zkpy.wire.protobuf import write_varint

NO_WATCH: Final = -1
"""The id in messages about no watch, or about all."""
WATCHES_MAX: Final = 100_000
"""Watches of one stream."""
FRAGMENT_BYTES: Final = REQUEST_BYTES_MAX + 512 * 1024
"""A longer message is split if the client can join it, as in etcd."""
CODES: Final = {
    3: "InvalidArgument",
    7: "PermissionDenied",
    9: "FailedPrecondition",
    16: "Unauthenticated",
}
"""Statuses as Go prints them: they are a part of the reason for a refusal."""
_WATCH_ID: Final = 2 << 3
"""The tag of the id in `WatchResponse`."""
_IS_FRAGMENT: Final = b"\x38\x01"
EMPTY_RANGE: Final = "mvcc: watcher range is empty"
DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"


class _Watch:
    """A watch as the client asked for it; `number` is the core's."""

    __slots__ = ("has_begun", "id", "is_quiet", "number", "packed_id", "parts", "request")

    def __init__(self, watch_id: int, number: int, request: WatchCreateRequest) -> None:
        self.id = watch_id
        out = BytesWriter()
        if watch_id:
            out.append(_WATCH_ID)
            write_varint(out, watch_id)
        self.packed_id = out.getvalue()
        self.number = number
        self.request = request
        self.is_quiet = True
        """No event since progress was told."""
        self.parts: list[bytes] = []
        """The beginning of a message with very many events.  These are several messages, whose
        bytes together are one with all events and the last header."""
        self.has_begun = False
        """Whether the client waits for the rest of such a message."""


class WatchStream(Stream, Waiter, WatchReader, ProgressTeller):
    def __init__(self, api: EtcdService, call: Call) -> None:
        self._api = api
        self._call = call
        self._by_id: dict[int, _Watch] = {}
        self._by_number: dict[int, _Watch] = {}
        self._behind: dict[int, None] = {}
        """Numbers of watches that wait until the client has read."""
        self._notified: dict[int, _Watch] = {}
        """Those whose clients want to hear of their progress, by id."""
        self._due: list[_Watch] = []
        """Those of them whose turn it is."""
        self._is_asked = False
        """Whether the client waits to hear how far all watches are."""
        self._next_id = 0
        api.watch_streams[self] = None

    def receive(self, request: WatchRequest) -> None:
        if request.create_request is not None:
            self._create(request.create_request)
        elif request.cancel_request is not None:
            self._cancel(request.cancel_request.watch_id)
        elif request.progress_request is not None:
            self._is_asked = True
            self._api.telling[self] = None
            self._api.wake_watches()
            self._api.tell_progress()

    def client_done(self) -> None:
        """Events go on."""

    def close(self) -> None:
        del self._api.watch_streams[self]
        self._api.telling.pop(self, None)
        for number in self._by_number:
            del self._api.watches[number]
        self._api.abandoned.extend(self._by_number)

    # --- requests

    def _create(self, request: WatchCreateRequest) -> None:
        request.key = request.key or b"\0"
        try:
            self._api.permit(self._call, request)
        except Refusal as refusal:
            self._refuse(f"rpc error: code = {CODES[refusal.code]} desc = {refusal.message}")
            return
        if request.start_revision < 0:
            self._refuse(COMPACTED[1])
        elif request.range_end not in (b"", b"\0") and request.key >= request.range_end:
            self._refuse(EMPTY_RANGE)
        elif request.watch_id and request.watch_id in self._by_id:
            self._refuse(DUPLICATE_ID)
        elif len(self._by_id) >= WATCHES_MAX:
            self._refuse(f"a stream has {WATCHES_MAX} watches at most: open another one")
        else:
            self._add(request)

    def _refuse(self, reason: str) -> None:
        self._send(
            WatchResponse(watch_id=NO_WATCH, created=True, canceled=True, cancel_reason=reason)
        )

    def _add(self, request: WatchCreateRequest) -> None:
        watch_id = request.watch_id or self._free_id()
        number = self._api.watch(request.key, request.range_end, request.start_revision)
        watch = _Watch(watch_id, number, request)
        self._by_id[watch_id] = self._by_number[number] = watch
        if request.progress_notify:
            self._notified[watch_id] = watch
        self._api.watches[number] = self
        # The client may go on from this revision elsewhere, so it is the present one.
        header = ResponseHeader(revision=self._api.keys.revision(ETCD))
        self._send(WatchResponse(header=header, watch_id=watch_id, created=True))

    def _free_id(self) -> int:
        while self._next_id in self._by_id:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _cancel(self, watch_id: int) -> None:
        watch = self._by_id.get(watch_id)
        if watch is not None:
            self._drop(watch)
            self._send(WatchResponse(watch_id=watch_id, canceled=True))

    def _drop(self, watch: _Watch) -> None:
        del self._by_id[watch.id]
        del self._by_number[watch.number]
        self._notified.pop(watch.id, None)
        self._behind.pop(watch.number, None)
        self._api.unwatch(watch.number)

    # --- events

    def wake(self, watch: int) -> None:
        self._tell(self._by_number[watch])

    def answered(self, answer: object) -> None:
        """The client reads on, or others have had their turn."""
        behind, self._behind = self._behind, {}
        for number in behind:
            if self._behind:
                self._behind[number] = None
            else:
                self._tell(self._by_number[number])

    def _tell(self, watch: _Watch) -> None:
        """Send a part of what there is, if the client reads."""
        has_room = self._call.has_room
        if has_room:
            news = self._api.read_watch(watch.number)
            if news.compacted:
                self._drop(watch)
                over = WatchResponse(
                    header=ResponseHeader(),
                    watch_id=watch.id,
                    canceled=True,
                    compact_revision=news.compacted,
                )
                self._send(over)
                return
            if news.changes or watch.has_begun:
                self._tell_changes(watch, news)
            if not news.more:
                return
        self._behind[watch.number] = None
        waiting = self._api.passing if has_room else self._api.stalled
        waiting[self._call] = self

    def _tell_changes(self, watch: _Watch, news: WatchNews) -> None:
        """Thousands of watches may hear of one change, so what they share is packed once."""
        request, api, changes = watch.request, self._api, news.changes
        if request.filters:
            unwanted = [each == FilterType.NODELETE for each in request.filters]
            changes = [each for each in changes if (each.after is None) not in unwanted]
            if not changes and (news.begun or not watch.has_begun):
                return
            packed = api.pack_changes(news.revision, changes, request.prev_kv)
        else:
            packed = api.pack_news(news, request.prev_kv)
        watch.is_quiet = False
        watch.has_begun = news.begun > 0
        if request.fragment:
            self._send_fragments(watch, news, changes, packed)
        elif watch.has_begun:
            watch.parts += packed
        elif watch.parts:
            parts, watch.parts = watch.parts, []
            self._send_packed([*parts, *packed], watch.packed_id)
        else:
            self._send_packed(packed, watch.packed_id)

    def _send_fragments(
        self, watch: _Watch, news: WatchNews, changes: list[Change], packed: list[bytes]
    ) -> None:
        """For a client that joins them."""
        api, with_previous = self._api, watch.request.prev_kv
        if sum([len(part) for part in packed]) >= FRAGMENT_BYTES:
            *fragments, rest = split(changes, with_previous)
            for some in fragments:
                before = api.pack_changes(news.revision, some, with_previous)
                self._send_packed(before, _IS_FRAGMENT + watch.packed_id)
            packed = api.pack_changes(news.revision, rest, with_previous)
        self._send_packed(packed, (_IS_FRAGMENT if news.begun else b"") + watch.packed_id)

    def _send_packed(self, packed: list[bytes], tail: bytes) -> None:
        if len(packed) > 1:
            self._call.send_parts(WatchResponse, [*packed, tail])
        else:
            self._call.send_encoded(WatchResponse, packed[0] + tail)

    # --- progress

    def notify_progress(self) -> None:
        if self._notified and self._call.has_room:
            self._due = self._due or list(self._notified.values())
            self._api.telling[self] = None

    def tell_progress(self, room: int) -> int:
        """Say it for each watch that wants to hear of it, and has had no event since.  If the
        client has asked, say how far all watches are, if there are any and all are up to date."""
        if self._is_asked:
            self._is_asked = False
            begun = [self._has_begun(each) for each in self._by_id.values()]
            if begun and all(begun) and not self._behind:
                self._send(WatchResponse(watch_id=NO_WATCH))
        due, self._due = self._due[:room], self._due[room:]
        header = self._api.pack_changes(self._api.status.revision, [], False)[0] if due else b""
        for watch in due:
            is_up_to_date = watch.number in self._by_number and watch.number not in self._behind
            if watch.is_quiet and is_up_to_date and self._has_begun(watch):
                self._call.send_encoded(WatchResponse, header + watch.packed_id)
            watch.is_quiet = True
        if self._due:
            self._api.telling[self] = None
        return len(due)

    def _has_begun(self, watch: _Watch) -> bool:
        """Else its client would go on from a revision before its start."""
        return watch.request.start_revision <= self._api.status.revision

    def _send(self, response: WatchResponse) -> None:
        self._api.sign(response)
        self._call.send(response)


def split(changes: list[Change], with_previous: bool) -> list[list[Change]]:
    """Fragments below the limit, or with one event that is longer."""
    fragments: list[list[Change]] = [[]]
    size = 0
    for change in changes:
        more = size_of_event(change, with_previous)
        if fragments[-1] and size + more >= FRAGMENT_BYTES:
            fragments.append([])
            size = 0
        fragments[-1].append(change)
        size += more
    return fragments
