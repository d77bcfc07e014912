"""Watch: the changes of ranges of keys, thousands of them on one stream.

A watch of the core remembers how far it was read.  It is read when the client has read what it was
sent before.  So a slow client costs no memory, and holds up no other.

Go's client joins fragments in one buffer for the whole stream, and resumes a watch behind the
revision of its last event or progress.  So the fragments of a message are sent together, and
progress names the present revision, once no watch of the stream has unread events.

A watch ends when its user may not read its range any more, before it delivers another event.
"""

from collections import deque
from typing import Final

from librt.strings import BytesWriter

from zkpy.etcd.api import EtcdService, ProgressTeller, WatchReader, size_of_event
from zkpy.etcd.calls import Call, Stream, Waiter
from zkpy.replica.keys.requests import REQUEST_BYTES_MIN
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
from zkpy.wire.grpc_status import RESOURCE_EXHAUSTED, UNAVAILABLE
from zkpy.wire.protobuf import write_varint

NO_WATCH: Final = -1
"""The id in messages about no watch, or about all."""
WATCHES_MAX: Final = 100_000
"""Watches of one stream."""
WATCH_BYTES: Final = 1500
"""The memory of a watch beside its keys."""
QUEUED_BYTES_MAX: Final = 16 * 1024 * 1024
"""Requests of a stream that may wait behind one whose rights are not known yet."""
CODES: Final = {
    3: "InvalidArgument",
    7: "PermissionDenied",
    9: "FailedPrecondition",
    16: "Unauthenticated",
}
"""Statuses as Go prints them: they are a part of the reason for a refusal."""
_NEVER: Final = 1 << 62
_WATCH_ID: Final = 2 << 3
"""The tag of the id in `WatchResponse`."""
_IS_FRAGMENT: Final = b"\x38\x01"
TOO_MANY_QUEUED: Final = (UNAVAILABLE, "zkpy: too many requests wait for this member to catch up")
NO_MEMORY: Final = (RESOURCE_EXHAUSTED, "zkpy: the server has no memory for so many watches")
EMPTY_RANGE: Final = "mvcc: watcher range is empty"
DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"


class _Watch:
    """A watch as the client asked for it; `number` is the core's."""

    __slots__ = ("id", "is_quiet", "judged", "number", "packed_id", "previous_after", "request")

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
        self.judged = 0
        """The version of the rights that has last permitted the watch."""
        self.previous_after = 0 if request.prev_kv else _NEVER
        """Events after this revision come with their previous values."""


class _Confirmation(Waiter):
    """Waits until a current state has judged a new watch."""

    def __init__(self, stream: "WatchStream") -> None:
        self.stream = stream

    def answered(self, answer: object) -> None:
        self.stream.confirmed(answer)


class WatchStream(Stream, Waiter, WatchReader, ProgressTeller):
    def __init__(self, api: EtcdService, call: Call) -> None:
        self._api = api
        self._call = call
        self._by_id: dict[int, _Watch] = {}
        self._by_number: dict[int, _Watch] = {}
        self._behind: dict[int, None] = {}
        """Numbers of watches that wait until the client has read."""
        self._notified: dict[int, _Watch] = {}
        """The watches whose clients have asked for progress notifications, by id."""
        self._due: list[_Watch] = []
        """The watches whose progress notification is due."""
        self._is_asked = False
        """Whether the client waits to hear how far all watches are."""
        self._next_id = 0
        self._confirming = 0
        """The number of the request to the core that `_queued` waits for."""
        self._queued: deque[WatchRequest] = deque()
        self._queued_bytes = 0
        self._watch_bytes = 0
        api.watch_streams[self] = None

    def weigh(self) -> int:
        """The memory of its watches, and of the requests that wait."""
        return self._watch_bytes + self._queued_bytes

    @property
    def address(self) -> str:
        return self._call.address

    def shed(self) -> None:
        """End the stream, because memory is short."""
        self._api.end(self._call)
        self._call.finish(*NO_MEMORY)

    def receive(self, request: WatchRequest) -> None:
        """Requests are answered in order: clients match new watches with their ids by that."""
        api, wanted = self._api, request.create_request
        if wanted is not None:
            wanted.key = wanted.key or b"\0"
            if not self._confirming and not api.admits(self._call, wanted):
                self._confirming = api.confirm(self._call, wanted)
                api.waiting[self._confirming] = _Confirmation(self)
        if not self._confirming:
            self._take(request)
            return
        self._queued.append(request)
        self._queued_bytes += REQUEST_BYTES_MIN + len(request.encode())
        if self._queued_bytes > QUEUED_BYTES_MAX:
            self._call.finish(*TOO_MANY_QUEUED)

    def confirmed(self, answer: object) -> None:
        """The state is current now, unless there is no leader."""
        self._confirming = self._queued_bytes = 0
        if isinstance(answer, Refusal) and answer.code not in CODES:
            self._call.finish(answer.code, answer.message)
        while self._queued and self._call.running is self:
            self._take(self._queued.popleft())

    def _take(self, request: WatchRequest) -> None:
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
        self._api.waiting.pop(self._confirming, None)
        self._api.telling.pop(self, None)
        for number in self._by_number:
            del self._api.watches[number]
        self._api.abandoned.extend(self._by_number)

    # --- requests

    def _create(self, request: WatchCreateRequest) -> None:
        reason = self._why_not(request)
        if reason:
            self._refuse(reason)
        elif request.start_revision < 0:
            self._refuse(COMPACTED[1])
        elif request.range_end not in (b"", b"\0") and request.key >= request.range_end:
            self._refuse(EMPTY_RANGE)
        elif request.watch_id and request.watch_id in self._by_id:
            self._refuse(DUPLICATE_ID)
        elif len(self._by_id) >= WATCHES_MAX:
            self._refuse(f"a stream has {WATCHES_MAX} watches at most: open another one")
        else:
            self._add(request)

    def _why_not(self, request: WatchCreateRequest) -> str:
        """The reason why the caller may not watch this range now, or ""."""
        try:
            self._api.permit(self._call, request)
        except Refusal as refusal:
            return f"rpc error: code = {CODES[refusal.code]} desc = {refusal.message}"
        return ""

    def _refuse(self, reason: str) -> None:
        self._send(
            WatchResponse(watch_id=NO_WATCH, created=True, canceled=True, cancel_reason=reason)
        )

    def _add(self, request: WatchCreateRequest) -> None:
        watch_id = request.watch_id or self._free_id()
        number = self._api.watch(request.key, request.range_end, request.start_revision)
        watch = _Watch(watch_id, number, request)
        if request.prev_kv and request.start_revision == self._api.keys.keyspace(ETCD).compacted:
            watch.previous_after = request.start_revision  # the values before it are compacted
        self._by_id[watch_id] = self._by_number[number] = watch
        self._watch_bytes += _size_of(request)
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
        self._watch_bytes -= _size_of(watch.request)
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
        if not self._keeps_right(watch):
            return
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
            if news.changes:
                self._tell_changes(watch, news)
            if not news.more:
                return
        self._behind[watch.number] = None
        waiting = self._api.passing if has_room else self._api.stalled
        waiting[self._call] = self

    def _keeps_right(self, watch: _Watch) -> bool:
        """Cancel the watch unless the present state permits it."""
        version = self._api.update_rights()
        reason = "" if watch.judged == version else self._why_not(watch.request)
        watch.judged = version
        if reason:
            self._drop(watch)
            self._send(WatchResponse(watch_id=watch.id, canceled=True, cancel_reason=reason))
        return not reason

    def _tell_changes(self, watch: _Watch, news: WatchNews) -> None:
        """Thousands of watches may hear of one change, so what they share is packed once."""
        request, api, changes = watch.request, self._api, news.changes
        if request.filters:
            unwanted = [each == FilterType.NODELETE for each in request.filters]
            changes = [each for each in changes if (each.after is None) not in unwanted]
            if not changes:
                return
            packed = api.pack_changes(news.revision, changes, watch.previous_after)
        else:
            packed = api.pack_news(news, watch.previous_after)
        watch.is_quiet = False
        if request.fragment and sum([len(part) for part in packed]) >= api.fragment_bytes:
            *fragments, rest = split(changes, watch.previous_after, api.fragment_bytes)
            for some in fragments:
                before = api.pack_changes(news.revision, some, watch.previous_after)
                self._send_packed(before, _IS_FRAGMENT + watch.packed_id)
            packed = api.pack_changes(news.revision, rest, watch.previous_after)
        self._send_packed(packed, watch.packed_id)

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
        revision = self._api.keys.revision(ETCD)
        if self._is_asked:
            self._is_asked = False
            begun = [self._has_begun(each) for each in self._by_id.values()]
            if begun and all(begun) and not self._behind:
                self._send(
                    WatchResponse(header=ResponseHeader(revision=revision), watch_id=NO_WATCH)
                )
        due, self._due = self._due[:room], self._due[room:]
        header = self._api.pack_changes(revision, [], _NEVER)[0] if due else b""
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
        return watch.request.start_revision <= self._api.keys.revision(ETCD)

    def _send(self, response: WatchResponse) -> None:
        self._api.sign(response)
        self._call.send(response)


def _size_of(request: WatchCreateRequest) -> int:
    return WATCH_BYTES + 2 * len(request.key) + len(request.range_end) + 8 * len(request.filters)


def split(changes: list[Change], previous_after: int, limit: int) -> list[list[Change]]:
    """Fragments below the limit, or with one event that is longer."""
    fragments: list[list[Change]] = [[]]
    size = 0
    for change in changes:
        more = size_of_event(change, previous_after)
        if fragments[-1] and size + more >= limit:
            fragments.append([])
            size = 0
        fragments[-1].append(change)
        size += more
    return fragments
