"""zkpy/etcd/grpc.py, with h2 as the client."""

import h2.config
import h2.connection
import h2.events
import pytest

from zkpy.etcd.grpc import (
    INTERNAL,
    PARTIAL_BYTES_MAX,
    QUEUED_BYTES_MAX,
    RESOURCE_EXHAUSTED,
    GrpcConnection,
)
from zkpy.etcd.leases import LISTED_AT_ONCE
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

MIB = 1024 * 1024
FRAME = 16 * 1024


class Client:
    """Reads nothing but headers, because it never gives the server more room."""

    def __init__(self, scene):
        self.scene = scene
        self.server = GrpcConnection(scene.api, lambda: None)
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.h2.initiate_connection()
        self.statuses = {}
        self.data = b""

    def open(self, path):
        number = self.h2.get_next_available_stream_id()
        kind = ("content-type", "application/grpc")
        head = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x")]
        self.h2.send_headers(number, [*head, kind])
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
            elif isinstance(event, h2.events.DataReceived):
                self.data += event.data


def test_a_client_that_does_not_read_gets_no_more_answers_on_its_streams(scene):
    scene.ask("Put", PutRequest(key=b"a", value=bytes(MIB)))
    client = Client(scene)
    stream = client.open("/etcdserverpb.Lease/LeaseKeepAlive")
    for _ in range(QUEUED_BYTES_MAX // MIB + 1):
        client.send(client.open("/etcdserverpb.KV/Range"), RangeRequest(key=b"a"), ends=True)
    assert client.statuses.get(stream) is None
    client.send(stream, LeaseKeepAliveRequest(ID=1))
    assert client.statuses[stream] == b"%d" % RESOURCE_EXHAUSTED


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


def assert_second_call_is_refused(scene, method, request):
    client = Client(scene)
    streams = [client.open(f"/etcdserverpb.KV/{method}") for _ in range(2)]
    for each in streams:
        client.h2.send_data(each, len(request).to_bytes(5, "big") + request, end_stream=True)
    client.pass_on()
    scene.run()
    client.pass_on()
    assert [client.statuses[each] for each in streams] == [None, b"%d" % RESOURCE_EXHAUSTED]


@pytest.mark.patches
def test_a_client_that_does_not_read_gets_no_further_answer(scene, monkeypatch):
    monkeypatch.setattr("zkpy.etcd.grpc.QUEUED_BYTES_MAX", MIB)
    scene.ask("Put", PutRequest(key=b"a", value=bytes(MIB)))
    assert_second_call_is_refused(scene, "Range", RangeRequest(key=b"a").encode())


def test_many_leases_are_listed_in_several_passes(scene):
    leases = [*range(1, 4 * LISTED_AT_ONCE + 2)]
    for lease in leases:
        scene.api.keys.write(LeaseGrantRequest(ID=lease, TTL=100), scene.solo.now)
    scene.run()
    before, response = scene.passes, scene.ask("LeaseLeases", LeaseLeasesRequest())
    assert scene.passes - before >= 4 and [each.ID for each in response.leases] == leases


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


@pytest.mark.parametrize("is_nested", [False, True])
def test_all_of_a_transactions_answer_counts_as_unread(scene, is_nested):
    scene.ask("Put", PutRequest(key=b"a", value=bytes(MIB)))
    read = RequestOp(request_range=RangeRequest(key=b"a"))
    reads = [read] * (QUEUED_BYTES_MAX // MIB)
    if is_nested:
        reads = [read, RequestOp(request_txn=TxnRequest(success=reads))]
    assert_second_call_is_refused(scene, "Txn", TxnRequest(success=reads).encode())
