"""zkpy/etcd/watches.py: watches on one stream."""

from itertools import pairwise

import pytest

from tests.etcd.scene import Scene
from zkpy.etcd.api import WATCHES_A_PASS, size_of_event
from zkpy.replica.keys.watches import CHANGES_AT_ONCE, TAKEN_MAX
from zkpy.state.keys.keyspaces import ETCD
from zkpy.wire.etcd import (
    CompactionRequest,
    DeleteRangeRequest,
    Event,
    KeyValue,
    PutRequest,
    RangeRequest,
    ResponseHeader,
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)


def create(**fields):
    return WatchRequest(create_request=WatchCreateRequest(**fields))


PROGRESS = WatchRequest(progress_request=WatchProgressRequest())


def events(messages):
    """(watch, type, key, value, revision, value before)."""
    found = []
    for message in messages:
        for packed in message.events:
            event = Event.decode(packed)
            kv, before = KeyValue.decode(event.kv), KeyValue.decode(event.prev_kv)
            found.append(
                (message.watch_id, event.type, kv.key, kv.value, kv.mod_revision, before.value)
            )
    return found


@pytest.fixture
def stream(scene):
    return scene.start("Watch")


def put(scene, key, value=b""):
    return scene.ask("Put", PutRequest(key=key, value=value)).header.revision


def test_events_of_a_range(scene, stream):
    (created,) = stream.request(create(key=b"a", range_end=b"b", prev_kv=True))
    assert created.created and created.watch_id == 0 and created.header.revision == 1
    put(scene, b"a1", b"x")
    put(scene, b"b")
    put(scene, b"a1", b"y")
    scene.ask("DeleteRange", DeleteRangeRequest(key=b"a", range_end=b"c"))
    assert events(stream.news()) == [
        (0, 0, b"a1", b"x", 2, b""),
        (0, 0, b"a1", b"y", 4, b"x"),
        (0, 1, b"a1", b"", 5, b"y"),
    ]


def test_filters(scene, stream):
    stream.request(create(key=b"a", filters=[0]))
    stream.request(create(key=b"a", filters=[1]))
    put(scene, b"a")
    scene.ask("DeleteRange", DeleteRangeRequest(key=b"a"))
    assert [each[:2] for each in events(stream.news())] == [(1, 0), (0, 1)]


def test_history_comes_after_the_message_that_the_watch_is_there(scene, stream):
    for value in (b"1", b"2", b"3"):
        put(scene, b"a", value)
    created, past = stream.request(create(key=b"a", start_revision=3))
    assert created.created and [each[3] for each in events([past])] == [b"2", b"3"]


def test_ids(scene, stream):
    ids = [stream.request(create(key=b"a", watch_id=each))[0].watch_id for each in (1, 0, 0, 7)]
    assert ids == [1, 0, 2, 7]
    (refused,) = stream.request(create(key=b"a", watch_id=7))
    assert (refused.watch_id, refused.created, refused.canceled) == (-1, True, True)
    assert refused.cancel_reason == "mvcc: duplicate watch ID provided on the WatchStream"
    (ended,) = stream.request(WatchRequest(cancel_request=WatchCancelRequest(watch_id=7)))
    assert (ended.watch_id, ended.canceled) == (7, True)
    put(scene, b"a")
    assert sorted(each[0] for each in events(stream.news())) == [0, 1, 2]


def test_a_compacted_watch_is_over(scene, stream):
    for _ in range(5):
        put(scene, b"a")
    scene.ask("Compact", CompactionRequest(revision=4))
    created, over = stream.request(create(key=b"a", start_revision=2))
    assert created.created and not created.canceled
    assert (over.canceled, over.compact_revision, over.header.revision) == (True, 4, 0)
    put(scene, b"a")
    assert stream.news() == []


def test_a_client_that_does_not_read_gets_everything_later(scene, stream):
    stream.request(create(key=b"a"))
    stream.reads = False
    for number in range(3000):
        scene.api.keys.write(PutRequest(key=b"a", value=b"%d" % number), scene.solo.now)
    scene.run()
    assert stream.news() == [] and stream.request(PROGRESS) == []
    stream.reads = True
    scene.api.resume(stream)
    assert [int(each[3]) for each in events(stream.news())] == list(range(3000))


def test_progress_is_told_when_all_watches_are_up_to_date(scene, stream):
    assert stream.request(PROGRESS) == []  # there are none
    stream.request(create(key=b"a"))
    revision = put(scene, b"b")
    (progress,) = stream.request(PROGRESS)
    assert (progress.watch_id, progress.header.revision) == (-1, revision)
    stream.request(create(key=b"a", start_revision=revision + 10))
    assert stream.request(PROGRESS) == []  # one has not begun


def test_progress_is_told_after_the_news_of_many_watches(scene, stream):
    for _ in range(3 * TAKEN_MAX):
        stream.running.receive(create(key=b"a"))
    stream.news()
    scene.api.keys.write(PutRequest(key=b"a"), scene.solo.now)
    scene.solo.run()
    scene.api.deliver(scene.solo.now)  # the client hears that its write is done
    *told, progress = stream.request(PROGRESS)
    assert (progress.watch_id, progress.header) == (-1, told[-1].header)
    assert len(events(told)) == 3 * TAKEN_MAX


def test_many_quiet_watches_say_how_far_they_are_in_several_passes(scene, stream):
    """What happens between the passes counts."""
    count = WATCHES_A_PASS + 3
    for number in range(count):
        stream.running.receive(create(key=b"%d" % number, progress_notify=True))
    stream.news()
    scene.api.tick(scene.solo.now + 6000)
    scene.api.deliver(scene.solo.now)
    assert [each.watch_id for each in stream.messages] == [*range(WATCHES_A_PASS)]
    stream.running.receive(WatchRequest(cancel_request=WatchCancelRequest(watch_id=count - 3)))
    stream.messages.clear()
    revision = put(scene, b"%d" % (count - 1))
    told = [(each.watch_id, len(each.events), each.header.revision) for each in stream.news()]
    assert told == [(count - 1, 1, revision), (count - 2, 0, revision)]


def test_many_watches_end_in_several_passes(scene, stream):
    for _ in range(2 * WATCHES_A_PASS + 1):
        stream.running.receive(create(key=b"a", progress_notify=True))
    scene.api.tick(scene.solo.now + 6000)
    scene.api.end(stream)
    stream.messages.clear()
    scene.api.deliver(scene.solo.now)
    assert len(scene.api.keys._watches) == WATCHES_A_PASS + 1 and scene.api.has_more
    put(scene, b"a")
    assert not scene.api.keys._watches and not stream.messages


def test_passes_end_when_the_last_watch_leaves_amid_many_changes(scene, stream):
    stream.request(create(key=b"a"))
    for number in range(3 * CHANGES_AT_ONCE):
        scene.api.keys.write(PutRequest(key=b"%d" % number), scene.solo.now)
    while scene.api.keys.count() < 3 * CHANGES_AT_ONCE:
        scene.solo.step()
    scene.api.deliver(scene.solo.now)
    assert scene.api.has_more
    scene.api.end(stream)
    scene.api.deliver(scene.solo.now)
    assert not scene.api.has_more


def test_quiet_watches_say_how_far_they_are(scene, stream):
    stream.request(create(key=b"a", progress_notify=True))
    stream.request(create(key=b"a"))
    stream.request(create(key=b"a", progress_notify=True, start_revision=100))
    scene.advance(6000)
    told = stream.news()
    assert told and {each.watch_id for each in told} == {0} and not events(told)
    assert told[0].header == scene.ask("Range", RangeRequest(key=b"a")).header


def test_a_watch_tells_where_it_begins(scene, stream):
    """Its client goes on from there at another server."""
    scene.solo.replica.keys.write(PutRequest(key=b"a"), scene.solo.now)
    scene.solo.run()  # the answer is not delivered yet
    stream.running.receive(create(key=b"a"))
    (created,) = stream.news()
    assert created.created and created.header.revision == 2


def test_progress_waits_for_news(scene, stream):
    stream.request(create(key=b"a", progress_notify=True))
    scene.advance(6000)
    stream.news()
    keys = scene.api.keys
    (number,) = keys._watches._watches
    keys._watches._triggered[number] = None  # as if there was too much to look through
    scene.api.tick(scene.solo.now + 6000)
    scene.api.tell_progress()
    assert stream.messages == []
    assert keys.take_watches() == [number]
    scene.api.tell_progress()
    assert len(stream.messages) == 1


def test_long_messages_are_split_for_clients_that_can_join_them(scene, stream):
    stream.request(create(key=b"a", range_end=b"b", fragment=True))
    stream.request(create(key=b"a", range_end=b"b"))
    stream.reads = False
    for number in range(8):
        put(scene, b"a%d" % number, bytes(700_000))
    stream.reads = True
    scene.api.resume(stream)
    told = stream.news()
    parts = [each for each in told if each.watch_id == 0]
    assert [each.fragment for each in parts] == [True] * (len(parts) - 1) + [False]
    assert len(parts) > 2 and len(events(parts)) == 8
    assert [len(each.events) for each in told if each.watch_id == 1] == [8]


def test_thousands_of_watches_hear_of_one_change(scene, stream):
    for _ in range(3000):
        stream.running.receive(create(key=b"a"))
    stream.news()
    put(scene, b"a")
    assert [each[0] for each in events(stream.news())] == list(range(3000))
    stream.leave()
    assert not scene.api.watches and not scene.api.watch_streams


def test_who_asks_for_a_leader_hears_that_there_is_none():
    alone, refused = Scene(voters=(1, 2, 3)), (14, "etcdserver: no leader")
    assert alone.start("Watch", needs_leader=True).status == refused
    assert alone.start("Range", RangeRequest(key=b"a"), needs_leader=True).status == refused
    patient = alone.start("Watch")
    assert patient.request(create(key=b"a")) == [] and patient.status is None
    alone.advance(8000)
    assert patient.status == refused


def test_calls_that_ask_for_a_leader_wait_while_the_leader_changes():
    changing = Scene(voters=(1, 2, 3))
    changing.api.keys.suspend()
    assert changing.start("Watch", needs_leader=True).status is None
    assert changing.start("Range", RangeRequest(key=b"a"), needs_leader=True).status is None


@pytest.mark.patches
def test_the_events_of_a_revision_are_one_message_however_many_they_are(scene, stream, monkeypatch):
    monkeypatch.setattr("zkpy.replica.keys.watches.CHANGES_AT_ONCE", 3)
    every = {"key": b"a", "range_end": b"b"}
    kinds = {}, {"prev_kv": True}, {"filters": [1]}, {"filters": [0]}, {"fragment": True}
    for kind in kinds:
        stream.request(create(**every, start_revision=2, **kind))
    for number in range(10):
        put(scene, b"a%d" % number)
    stream.news()
    scene.ask("DeleteRange", DeleteRangeRequest(**every))
    put(scene, b"a")
    news = stream.news()
    told = [[each for each in news if each.watch_id == number] for number in range(5)]
    assert [[len(each.events) for each in messages] for messages in told[:4]] == [
        [10, 1],
        [10, 1],
        [1],
        [10],
    ]
    assert sum([len(each.events) for each in told[4]]) == 11
    assert [each.fragment for each in told[4]].count(False) == 2
    assert told[0][0].header.revision == 12


@pytest.mark.parametrize("kind", [{}, {"filters": [1]}, {"fragment": True}])
def test_a_long_message_has_the_stored_rows_as_its_parts(scene, stream, monkeypatch, kind):
    for _ in range(100):
        put(scene, b"a", bytes(10_000))
    sent = []
    monkeypatch.setattr(stream, "send_parts", lambda kind, parts: sent.extend(parts))
    stream.request(create(key=b"a", start_revision=1, prev_kv=True, **kind))
    (row,) = scene.api.keys.rows(ETCD)
    assert any(part is row for part in sent) and max(map(len, sent)) < 300_000
    history = scene.api.keys.keyspace(ETCD).history
    events = [Event(kv=each.after, prev_kv=each.before or b"").encode() for each in history]
    whole = WatchResponse(header=ResponseHeader(revision=101), events=events)
    scene.api.sign(whole)
    assert b"".join(sent) == whole.encode()


def test_watches_share_a_long_row(scene, stream, monkeypatch):
    for _ in range(2):
        stream.request(create(key=b"a"))
    sent = []
    monkeypatch.setattr(stream, "send_parts", lambda kind, parts: sent.extend(parts))
    put(scene, b"a", bytes(20_000))
    (row,) = scene.api.keys.rows(ETCD)
    assert sum(part is row for part in sent) == 2


@pytest.mark.parametrize("with_previous", [False, True])
def test_the_size_of_an_event_is_known_without_packing_it(scene, with_previous):
    for size in (0, 110, 20_000):
        put(scene, b"a", bytes(size))
    scene.ask("DeleteRange", DeleteRangeRequest(key=b"a"))
    (header,) = scene.api.pack_changes(1, [], False)
    for change in scene.api.keys.keyspace(ETCD).history:
        packed = b"".join(scene.api.pack_changes(1, [change], with_previous))
        assert size_of_event(change, with_previous) == len(packed) - len(header)


def test_no_previous_value_comes_from_below_the_compaction(scene, stream):
    for value in (b"1", b"2", b"3"):
        put(scene, b"a", value)
    scene.ask("Compact", CompactionRequest(revision=3))
    told = events(stream.request(create(key=b"a", start_revision=3, prev_kv=True)))
    assert [(each[3], each[5]) for each in told] == [(b"2", b""), (b"3", b"2")]


def test_fragments_of_a_long_revision_stay_together(scene, stream):
    """Go's client drops the message of another watch that comes between fragments."""
    for number in range(2 * CHANGES_AT_ONCE):
        scene.api.keys.write(PutRequest(key=b"%d" % number), scene.solo.now)
    scene.run()
    scene.api.fragment_bytes = 1000
    for key, end in ((b"1", b"2"), (b"\0", b"\0")):
        stream.request(create(key=key, range_end=end, fragment=True))
    scene.ask("DeleteRange", DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    told = [(each.watch_id, each.fragment) for each in stream.news()]
    for (watch, is_fragment), (following, _) in pairwise(told):
        assert (watch == following) == is_fragment
    assert len(told) > 10 and not told[-1][1]


def test_progress_is_not_behind_the_events_before_it(scene, stream):
    stream.request(create(key=b"a"))
    scene.api.keys.write(PutRequest(key=b"a"), scene.solo.now)
    scene.solo.run()  # the pass is over, but the API has not heard of it
    event, progress = stream.request(PROGRESS)
    assert event.events and progress.header.revision == 2
