"""zkpy/etcd/grpc.py, with h2 as the client."""

import h2.config
import h2.connection
import h2.events
import h2.settings
import pytest

from tests.etcd.scene import BY_NAME, Caller
from zkpy.etcd.deadlines import parse_timeout
from zkpy.etcd.grpc import DROPPED, PARTIAL_BYTES_MAX, RESUMED_AT_ONCE, GrpcConnection
from zkpy.etcd.leases import LISTED_AT_ONCE, LISTS_MAX
from zkpy.state.keys.keyspaces import ETCD
from zkpy.wire.etcd import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.etcd_admin import LockRequest
from zkpy.wire.grpc_status import INTERNAL, RESOURCE_EXHAUSTED

MIB = 1024 * 1024
FRAME = 16 * 1024
RANGE, PUT, TXN = (f"/etcdserverpb.KV/{name}" for name in ("Range", "Put", "Txn"))
LARGE = RangeRequest(key=b"large")


class Client:
    """Reads nothing but headers, because it gives the server no more room until `read_all`."""

    def __init__(self, scene):
        self.scene = scene
        self.server = GrpcConnection(scene.api, lambda: None)
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.h2.initiate_connection()
        self.statuses = {}
        self.data = b""
        self.unread = []

    def open(self, path, *more):
        number = self.h2.get_next_available_stream_id()
        kind = ("content-type", "application/grpc")
        head = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x")]
        self.h2.send_headers(number, [*head, kind, *more])
        return number

    def send(self, number, request, ends=False):
        data = request.encode()
        data = b"\0" + len(data).to_bytes(4, "big") + data
        for at in range(0, len(data), FRAME):
            if number in self.statuses:
                break
            is_last = at + FRAME >= len(data)
            self.h2.send_data(number, data[at : at + FRAME], end_stream=ends and is_last)
            self.pass_on()
        self.scene.run()
        self.pass_on()

    def pass_on(self):
        self.server.receive(self.h2.data_to_send())
        for event in self.h2.receive_data(self.server.http2.take()):
            if isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                self.statuses[event.stream_id] = dict(event.headers).get(b"grpc-status")
                self.text = dict(event.headers).get(b"grpc-message")
            elif isinstance(event, h2.events.DataReceived):
                self.data += event.data
                self.unread.append((event.flow_controlled_length, event.stream_id))

    def call(self, path, request, *more):
        self.send(number := self.open(path, *more), request, ends=True)
        return number

    def read_all(self):
        while self.unread:
            unread, self.unread = self.unread, []
            for size, number in unread:
                self.h2.acknowledge_received_data(size, number)
            self.pass_on()
            self.server.flow()
            self.scene.run()
            self.pass_on()


@pytest.fixture
def slow(scene, monkeypatch):
    """A client whose connection is full once it has asked for `LARGE`."""
    monkeypatch.setattr("zkpy.etcd.grpc.QUEUED_BYTES_MAX", 100_000)
    scene.ask("Put", PutRequest(key=LARGE.key, value=bytes(300_000)))
    return Client(scene)


def send_together(client, *calls):
    """All calls have begun before the first one is answered."""
    numbers = [client.open(path) for path, _ in calls]
    for number, (_, request) in zip(numbers, calls, strict=True):
        data = request.encode()
        client.h2.send_data(number, len(data).to_bytes(5, "big") + data, end_stream=True)
    client.pass_on()
    client.scene.run()
    client.pass_on()
    return numbers


@pytest.mark.patches
def test_calls_wait_until_the_client_has_read(scene, slow):
    stream = slow.open("/etcdserverpb.Lease/LeaseKeepAlive")
    calls = [slow.call(RANGE, LARGE), slow.call(PUT, PutRequest(key=b"a")), slow.call(RANGE, LARGE)]
    slow.send(stream, LeaseKeepAliveRequest(ID=1))
    assert not any(slow.statuses.values()) and scene.api.keys.count() == 1
    slow.read_all()
    assert slow.statuses == {stream: None, **dict.fromkeys(calls, b"0")}
    assert scene.api.keys.count() == 2


@pytest.mark.patches
def test_waiting_calls_go_on_behind_many_that_have_no_answer_yet(scene, slow):
    """The owner calls `flow` only for a connection that has announced output."""
    scene.ask("Lock", LockRequest(name=b"l"))
    large = slow.call(RANGE, LARGE)
    for _ in range(RESUMED_AT_ONCE):
        slow.call("/v3lockpb.Lock/Lock", LockRequest(name=b"l"))
    slow.call(PUT, PutRequest(key=b"a"))
    slow.h2.reset_stream(large)
    slow.pass_on()
    due = [None]
    slow.server.on_output = lambda: due.append(None)
    while due:
        due.clear()
        slow.server.flow()
        scene.run()
    assert scene.ask("Range", RangeRequest(key=b"a")).count == 1


@pytest.mark.patches
def test_reads_that_find_no_room_are_repeated(slow):
    nested = TxnRequest(success=[RequestOp(request_range=LARGE)])
    calls = send_together(slow, *[(RANGE, LARGE), (TXN, nested)] * 3)
    assert slow.server.http2.queued < 300_000
    slow.read_all()
    assert slow.statuses == dict.fromkeys(calls, b"0") and len(slow.data) > 6 * 300_000


@pytest.mark.patches
def test_a_write_that_is_stored_is_never_called_refused(scene, slow):
    operations = [RequestOp(request_put=PutRequest(key=b"a")), RequestOp(request_range=LARGE)]
    large, small = (TXN, TxnRequest(success=operations)), (PUT, PutRequest(key=b"b"))
    calls = send_together(slow, large, small, large, large)
    assert slow.text.decode() == DROPPED
    slow.read_all()
    assert [slow.statuses[each] for each in calls] == [b"0", b"0", b"0", b"14"]


@pytest.mark.patches
def test_a_full_connection_gets_no_more_window(scene, slow):
    slow.call(RANGE, LARGE)
    for _ in range(10):
        slow.call(PUT, PutRequest(key=b"a", value=bytes(100_000)))
    assert slow.h2.outbound_flow_control_window < 100_000
    slow.read_all()
    assert slow.h2.outbound_flow_control_window > MIB // 2
    assert set(slow.statuses.values()) == {b"0"}


def test_a_call_ends_at_its_deadline(scene):
    client, path = Client(scene), "/v3lockpb.Lock/Lock"
    scene.ask("Lock", LockRequest(name=b"l"))
    soon = client.call(path, LockRequest(name=b"l"), ("grpc-timeout", "900m"))
    later = client.call(path, LockRequest(name=b"l"), ("grpc-timeout", "2S"))
    for statuses in ({}, {soon: b"4"}, {soon: b"4"}, {soon: b"4", later: b"4"}):
        scene.advance(500)
        client.pass_on()
        assert client.statuses == statuses
    assert scene.api.keys.count() == 1  # the candidates have left


def test_a_malformed_deadline_is_refused(scene):
    client = Client(scene)
    number = client.call(PUT, PutRequest(key=b"a"), ("grpc-timeout", "1s"))
    assert client.statuses == {number: b"%d" % INTERNAL} and not scene.api.keys.count()
    for text in ("", "m", "-1S", "123456789S", "1.5S", "\xb2S"):
        assert parse_timeout(text) == -1
    assert [*map(parse_timeout, ("1H", "2M", "1500u", "0n"))] == [3_600_000, 120_000, 2, 0]


@pytest.mark.parametrize("size", [0, 100])
def test_answers_heed_a_smaller_table_of_headers(scene, size):
    """h2 ends the connection if the size update is missing."""
    client = Client(scene)
    client.h2.update_settings({h2.settings.SettingCodes.HEADER_TABLE_SIZE: size})
    calls = [client.call(RANGE, LARGE) for _ in range(2)]
    assert client.statuses == dict.fromkeys(calls, b"0")


def test_requests_that_never_end_take_a_limited_room(scene):
    client = Client(scene)
    put = PutRequest(key=b"a", value=bytes(MIB))
    for _ in range(PARTIAL_BYTES_MAX // MIB):
        last = client.open("/etcdserverpb.KV/Put")
        client.send(last, put)
    assert client.statuses == {last: b"%d" % RESOURCE_EXHAUSTED}
    client.send(client.open("/etcdserverpb.KV/Put"), PutRequest(key=b"a"), ends=True)
    assert b"0" in client.statuses.values()


def test_a_second_request_ends_its_call_alone(scene):
    client = Client(scene)
    stream = client.open("/etcdserverpb.KV/Put")
    for _ in range(2):
        client.send(stream, PutRequest(key=b"a"))
    assert client.statuses == {stream: b"%d" % INTERNAL}
    assert client.server.partial_bytes == 0


def test_many_leases_are_listed_in_several_passes(scene):
    leases = [*range(1, 4 * LISTED_AT_ONCE + 2)]
    for lease in leases:
        scene.api.keys.write(LeaseGrantRequest(ID=lease, TTL=100), scene.solo.now)
    scene.run()
    before, response = scene.passes, scene.ask("LeaseLeases", LeaseLeasesRequest())
    assert scene.passes - before >= 4 and [each.ID for each in response.leases] == leases


def test_only_a_few_long_lists_of_leases_grow_at_a_time(scene):
    for lease in range(1, 4 * LISTED_AT_ONCE):
        scene.api.keys.write(LeaseGrantRequest(ID=lease, TTL=100), scene.solo.now)
    scene.run()
    method = BY_NAME["LeaseLeases"]
    calls = [Caller(scene, method) for _ in range(2 * LISTS_MAX)]
    for call in calls:
        scene.api.start(call, method.handler, LeaseLeasesRequest())
    scene.run()
    assert len([call for call in calls if call.messages]) == LISTS_MAX
    scene.advance(500)
    assert all(call.messages[0].leases == calls[0].messages[0].leases for call in calls)


def test_many_keys_of_a_lease_are_listed_and_deleted_in_order(scene):
    scene.ask("LeaseGrant", LeaseGrantRequest(ID=1, TTL=100))
    keys = [b"%d" % number for number in range(300)]
    for key in keys:
        scene.api.keys.write(PutRequest(key=key, lease=1), scene.solo.now)
    scene.run()
    request = LeaseTimeToLiveRequest(ID=1, keys=True)
    assert scene.ask("LeaseTimeToLive", request).keys == sorted(keys)
    scene.ask("LeaseRevoke", LeaseRevokeRequest(ID=1))
    deleted = scene.api.keys.keyspace(ETCD).history[len(keys) :]
    assert [change.key for change in deleted] == sorted(keys)
