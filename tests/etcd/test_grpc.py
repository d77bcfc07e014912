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
from zkpy.etcd.kv import ROW_BYTES
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.keys.work import ROWS_A_PASS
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


@pytest.mark.patches
@pytest.mark.parametrize("value", [b"", b"v" * 1000], ids=["many", "large"])
def test_a_long_answer_is_encoded_in_several_passes(scene, monkeypatch, value):
    for module in ("grpc", "kv", "long_messages"):
        monkeypatch.setattr(f"zkpy.etcd.{module}.PART_BYTES", 2 * (ROW_BYTES + len(value)))
    client = Client(scene)
    for number in range(7):
        scene.ask("Put", PutRequest(key=b"%d" % number, value=value))
    read = RequestOp(request_range=RangeRequest(key=b"0", range_end=b"\0"))
    none = RequestOp(request_range=RangeRequest(key=b"none"))
    request = TxnRequest(success=[read, none, RequestOp(request_txn=TxnRequest(success=[read]))])
    whole = scene.ask("Txn", request).encode()
    stream, passes = client.open("/etcdserverpb.KV/Txn"), scene.passes
    client.send(stream, request, ends=True)
    assert scene.passes - passes >= 8 and client.statuses[stream] == b"0"
    assert client.data == b"\0" + len(whole).to_bytes(4, "big") + whole


def assert_second_call_is_refused(scene, method, request):
    client = Client(scene)
    streams = [client.open(f"/etcdserverpb.KV/{method}") for _ in range(2)]
    for each in streams:
        client.h2.send_data(each, len(request).to_bytes(5, "big") + request, end_stream=True)
    client.pass_on()
    scene.run()
    client.pass_on()
    assert [client.statuses[each] for each in streams] == [None, b"%d" % RESOURCE_EXHAUSTED]
    assert client.server.encoding_bytes == 0


@pytest.mark.patches
def test_answers_that_are_being_encoded_count_as_unread(scene, monkeypatch):
    monkeypatch.setattr("zkpy.etcd.grpc.QUEUED_BYTES_MAX", MIB)
    scene.ask("Put", PutRequest(key=b"a", value=bytes(MIB)))
    assert_second_call_is_refused(scene, "Range", RangeRequest(key=b"a").encode())


def ask_in_passes(scene, name, request):
    """The response, and how many passes it takes.  Over gRPC it is the same, and takes more."""
    client, start = Client(scene), scene.passes
    response = scene.ask(name, request)
    whole, passes = response.encode(), scene.passes - start
    stream, start = client.open(f"/etcdserverpb.Lease/{name}"), scene.passes
    client.h2.increment_flow_control_window(MIB)
    client.h2.increment_flow_control_window(MIB, stream)
    client.send(stream, request, ends=True)
    assert scene.passes - start > passes and client.data[5:] == whole
    return response, passes


def test_many_leases_are_listed_in_several_passes(scene):
    leases = [*range(1, 4 * ROWS_A_PASS + 2)]
    for lease in leases:
        scene.api.keys.write(LeaseGrantRequest(ID=lease, TTL=100), scene.solo.now)
    scene.run()
    response, passes = ask_in_passes(scene, "LeaseLeases", LeaseLeasesRequest())
    assert passes >= 4 and [each.ID for each in response.leases] == leases


def test_many_keys_of_a_lease_are_listed_in_several_passes(scene):
    scene.ask("LeaseGrant", LeaseGrantRequest(ID=1, TTL=100))
    keys = [b"%d" % number for number in range(4 * ROWS_A_PASS + 1)]
    for key in keys:
        scene.api.keys.write(PutRequest(key=key, lease=1), scene.solo.now)
    scene.run()
    request = LeaseTimeToLiveRequest(ID=1, keys=True)
    response, passes = ask_in_passes(scene, "LeaseTimeToLive", request)
    assert passes >= 3 and response.keys == sorted(keys)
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


def test_previous_values_are_encoded_in_passes(scene):
    keys = [b"%d" % number for number in range(8)]
    for key in keys:
        scene.ask("Put", PutRequest(key=key, value=bytes(MIB)))
    puts = [RequestOp(request_put=PutRequest(key=key, prev_kv=True)) for key in keys]
    client, passes = Client(scene), scene.passes
    client.send(client.open("/etcdserverpb.KV/Txn"), TxnRequest(success=puts), ends=True)
    assert scene.passes - passes >= len(keys)
