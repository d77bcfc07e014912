"""The port for etcd's clients: real connections, TLS, and a change of leader."""

import asyncio
import base64
import http.client
import json
import queue
import shutil
import socket
import subprocess
import time
import urllib.request
from functools import partial
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from tests.etcd.client import calls_of, watch_call
from tests.etcd.scene import Scene
from tests.server.authority import Authority, lines_of
from tests.server.processes import Members
from tests.waiting import until
from zkpy.base.limits import Limits
from zkpy.base.steps import finish
from zkpy.base.traffic import Traffic
from zkpy.etcd.json_codec import to_pieces
from zkpy.etcd.methods import BY_ROUTE
from zkpy.server import step_runner
from zkpy.server.etcd.gateway import GatewaySite, JsonCall, _pass_on, decode_parts
from zkpy.server.etcd.port import (
    BYTES_AT_ONCE,
    SLICE_BYTES,
    WRITES_AT_ONCE,
    EtcdConnection,
    EtcdPort,
)
from zkpy.server.step_runner import StepRunner
from zkpy.state.keys.refusals import NO_LEADER, Refusal
from zkpy.testing.realserver import HOST, RealServer, free_ports
from zkpy.wire.etcd import (
    Event,
    KeyValue,
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from zkpy.wire.etcd_admin import (
    Health,
    HealthCheckRequest,
    HealthCheckResponse,
    MemberListRequest,
)

pytestmark = pytest.mark.served

LIMIT_S = 60


class Client:
    def __init__(self, port, credentials=None, **options):
        at = f"{HOST}:{port}"
        self.channel = (
            grpc.insecure_channel(at)
            if credentials is None
            else grpc.secure_channel(at, credentials, list(options.items()))
        )
        self.calls = calls_of(self.channel)
        self.requests = []
        """For each watch stream."""

    def ask(self, request):
        return self.calls[type(request)](request, timeout=LIMIT_S, wait_for_ready=True)

    def watch(self, metadata=(), **fields):
        requests = queue.SimpleQueue()
        self.requests.append(requests)
        requests.put(WatchRequest(create_request=WatchCreateRequest(**fields)))
        answers = watch_call(self.channel)(
            iter(requests.get, None), timeout=LIMIT_S, metadata=metadata
        )
        assert next(answers).created
        return answers

    def close(self):
        for each in self.requests:
            each.put(None)
        self.channel.close()


@pytest.fixture(scope="module", params=["", "readers=2\n"], ids=["alone", "readers"])
def port(tmp_path_factory, request):
    (number,) = free_ports(1)
    lines = f"etcdPort={number}\n{request.param}"
    with RealServer(tmp_path_factory.mktemp("etcd"), more=lines):
        yield number


@pytest.fixture
def client(port):
    made = Client(port)
    yield made
    made.close()


def value_of(answer):
    return KeyValue.decode(Event.decode(answer.events[0]).kv).value


def test_grpc(client):
    answers = client.watch(key=b"a")
    for size in (1, 100_000, 1_500_000):
        client.ask(PutRequest(key=b"a", value=bytes(size)))
        assert len(value_of(next(answers))) == size
        assert len(KeyValue.decode(client.ask(RangeRequest(key=b"a")).kvs[0]).value) == size
    with pytest.raises(grpc.RpcError, match="request is too large"):
        client.ask(PutRequest(key=b"a", value=bytes(1_600_000)))
    with pytest.raises(grpc.RpcError, match="larger than max"):
        client.ask(PutRequest(key=b"a", value=bytes(2_200_000)))
    unknown = client.channel.unary_unary("/etcdserverpb.KV/Fetch")
    with pytest.raises(grpc.RpcError, match="unknown method Fetch for service etcdserverpb.KV"):
        unknown(b"", timeout=LIMIT_S)


def test_compressed_requests(client):
    put, gzip = client.calls[PutRequest], grpc.Compression.Gzip
    assert put(PutRequest(key=b"z", value=bytes(1_000_000)), timeout=LIMIT_S, compression=gzip)
    with pytest.raises(grpc.RpcError, match="larger than max"):
        put(PutRequest(key=b"z", value=bytes(9_000_000)), timeout=LIMIT_S, compression=gzip)
    with pytest.raises(grpc.RpcError, match="Decompressor is not installed"):
        put(PutRequest(value=bytes(99)), timeout=LIMIT_S, compression=grpc.Compression.Deflate)


def test_health_is_told(client):
    path, coders = "/grpc.health.v1.Health", (HealthCheckRequest.encode, HealthCheckResponse.decode)
    check = client.channel.unary_unary(f"{path}/Check", *coders)
    assert check(HealthCheckRequest(), timeout=LIMIT_S).status == Health.SERVING
    with pytest.raises(grpc.RpcError, match="unknown service"):
        check(HealthCheckRequest(service="x"), timeout=LIMIT_S)
    watch = client.channel.unary_stream(f"{path}/Watch", *coders)
    assert next(watch(HealthCheckRequest(), timeout=LIMIT_S)).status == Health.SERVING


def post(port, path, **body):
    url = f"http://{HOST}:{port}/v3/{path}"
    return urllib.request.urlopen(url, json.dumps(body).encode(), timeout=LIMIT_S)


def test_json(port):
    with post(port, "watch", create_request={"key": "aA=="}) as stream:
        assert json.loads(stream.readline())["result"]["created"]
        with post(port, "kv/put", key="aA", value="dg==") as answer:
            revision = json.load(answer)["header"]["revision"]
        (event,) = json.loads(stream.readline())["result"]["events"]
        assert event["kv"] == {
            "key": "aA==",
            "value": "dg==",
            "create_revision": revision,
            "mod_revision": revision,
            "version": "1",
        }
    with urllib.request.urlopen(f"http://{HOST}:{port}/version", timeout=LIMIT_S) as answer:
        assert json.load(answer)["etcdserver"].startswith("3.")


def test_json_with_long_values(port):
    values = [base64.b64encode(bytes([each]) * 400_000).decode() for each in range(3)]
    answers = []
    for value in values:
        with post(port, "kv/put", key="bG9uZw==", value=value) as answer:
            answers.append(json.load(answer))
    request = {"key": "bG9uZw==", "start_revision": answers[0]["header"]["revision"]}
    with post(port, "watch", create_request=request, padding=values[0]) as stream:
        assert json.loads(stream.readline())["result"]["created"]
        events = json.loads(stream.readline())["result"]["events"]
    assert [each["kv"]["value"] for each in events] == values


def test_metrics_have_etcds_names(port):
    with urllib.request.urlopen(f"http://{HOST}:{port}/metrics", timeout=LIMIT_S) as answer:
        text = answer.read().decode()
    assert "\netcd_server_has_leader 1.0\n" in text
    assert '\netcd_server_version{server_version="3.6.0"} 1.0\n' in text
    assert "\nprocess_resident_memory_bytes " in text


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": "http://evil.example"}, 403),
        ({"Host": "evil.example", "Accept-Language": "en"}, 403),
        ({"Host": "proxy.example"}, 200),
        ({}, 200),
    ],
)
def test_web_pages_are_refused(port, headers, status):
    connection = http.client.HTTPConnection(HOST, port, timeout=LIMIT_S)
    connection.request("POST", "/v3/kv/range", b'{"key": "aA=="}', headers)
    assert connection.getresponse().status == status
    connection.close()


@pytest.mark.skipif(shutil.which("curl") is None, reason="there is no curl")
def test_curl_speaks_http2(port, tmp_path):
    message, sent = RangeRequest(key=b"none").encode(), tmp_path / "message"
    sent.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    command = ["curl", "-s", "--http2-prior-knowledge", "-H", "content-type: application/grpc"]
    url = f"http://{HOST}:{port}/etcdserverpb.KV/Range"
    command += ["--data-binary", f"@{sent}", "-D", "-", url]
    said = subprocess.run(command, capture_output=True, check=True, timeout=LIMIT_S).stdout
    assert said.startswith(b"HTTP/2 200") and b"grpc-status: 0" in said


@pytest.mark.parametrize("first", [b"\x16\x03\x01\x02\x00", b"PRI * HTTP/2.0\r\n\r\nXX", b"\0" * 9])
def test_other_bytes_end_their_connection_alone(port, client, first):
    with socket.create_connection((HOST, port), LIMIT_S) as other:
        other.sendall(first)
        while other.recv(65536):
            pass
    assert client.ask(RangeRequest(key=b"none")).count == 0


def test_tls_names_the_user(tmp_path):
    authority, (number,) = Authority(tmp_path), free_ports(1)
    server = authority.issue("CN=server", hosts=("127.0.0.1",))
    lines = [*lines_of(authority, server), f"etcdPort={number}", "etcdTls=true", ""]
    own = authority.issue("CN=anna")
    credentials = grpc.ssl_channel_credentials(
        authority.path.read_bytes(), own.key_pem(), own.pem()
    )
    with RealServer(tmp_path, more="\n".join(lines)) as running:
        client = Client(number, credentials)
        client.ask(PutRequest(key=b"a"))
        (member,) = client.ask(MemberListRequest()).members
        assert member.clientURLs[0].startswith("https://")
        assert member.peerURLs == ["http://localhost:2380"]
        with socket.create_connection((HOST, number), LIMIT_S) as plain:
            plain.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b"HTTP" not in plain.recv(100)
        answers = client.watch(key=b"a")
        running.stop()
        with pytest.raises(grpc.RpcError, match="etcdserver: server stopped"):
            next(answers)
        client.close()


def members(client):
    return client.ask(MemberListRequest()).members


def insist(client, request):
    """A write that was on its way to the leader may have taken effect, so it fails with the leader.
    Clients repeat what was unavailable."""
    deadline = time.monotonic() + LIMIT_S
    while True:
        try:
            return client.ask(request)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE or time.monotonic() > deadline:
                raise


def test_leases_and_watches_survive_the_leader(tmp_path):
    ensemble, numbers = Members(tmp_path, 3), free_ports(3)
    for server, number in zip(ensemble.all, numbers, strict=True):
        server.add_settings(f"etcdPort={number}")
    with ensemble:
        ensemble.start()
        leader = ensemble.find_leader()
        at = dict(zip((each.number for each in ensemble.all), numbers, strict=True))
        own, other = (each for each in ensemble.all if each is not leader)
        client = Client(at[own.number])
        client.ask(LeaseGrantRequest(ID=7, TTL=60))
        start = client.ask(PutRequest(key=b"a", value=b"1", lease=7)).header.revision
        urls = {f"http://{HOST}:{number}" for number in numbers}
        members = partial(client.ask, MemberListRequest())
        until(lambda: {url for each in members().members for url in each.clientURLs} == urls)
        leader.end()
        insist(client, PutRequest(key=b"a", value=b"2", lease=7))
        answers = client.watch(key=b"a", start_revision=start)
        values = []
        while b"2" not in values:
            values += [KeyValue.decode(Event.decode(e).kv).value for e in next(answers).events]
        assert values[0] == b"1"
        assert client.ask(LeaseTimeToLiveRequest(ID=7, keys=True)).keys == [b"a"]
        impatient = client.watch(metadata=[("hasleader", "true")], key=b"a")
        other.end()
        with pytest.raises(grpc.RpcError, match="etcdserver: no leader"):
            next(impatient)
        client.close()


def mock_port():
    port = Mock(**{"api.keys.limits": Limits()})
    port.api.meter.traffic = Traffic()
    return port


def test_a_long_answer_leaves_in_several_passes():
    """Even if its client reads as fast as the server writes."""
    port, transport = mock_port(), Mock()
    connection = EtcdConnection(port)
    connection._transport = transport
    connection._grpc = Mock(
        slow={}, http2=Mock(broken="", queued=0, take=Mock(side_effect=[b"a"] * 3 + [b""]))
    )
    for writes in (WRITES_AT_ONCE, 3):
        connection.flush()
        assert transport.write.call_count == writes
        port.come_back.assert_called_once_with(connection)


def test_connections_with_much_to_send_take_turns():
    port, turns = Mock(), []

    def flush(connection):
        turns.append(connections.index(connection))
        port.due[connection] = None
        return BYTES_AT_ONCE // 2

    connections = [Mock() for _ in range(3)]
    for each in connections:
        each.flush = partial(flush, each)
    port.due = dict.fromkeys(connections)
    for expected in ([0, 1], [0, 1, 2, 0]):
        EtcdPort._flush(port)
        assert turns == expected
    assert port._driver.request_pass.call_count == 2


@pytest.mark.parametrize("is_held", [False, True])
async def test_a_read_with_many_requests_is_taken_in_several_turns(monkeypatch, is_held):
    monkeypatch.setattr("zkpy.server.etcd.port.READING_MS", 0)
    connection, transport, taken = EtcdConnection(mock_port()), Mock(is_closing=lambda: False), []
    connection._transport, connection._is_http2 = transport, True
    connection._grpc = Mock(receive=taken.append)
    data = bytes(range(256)) * (3 * SLICE_BYTES // 256)
    connection.data_received(data)
    connection.data_received(b"more")
    connection.read(not is_held)
    for turn in (1, 2, 3):
        assert len(taken) == turn and not transport.resume_reading.called
        await asyncio.sleep(0)
    assert b"".join(taken) == data + b"more" and transport.resume_reading.called != is_held


def test_a_long_transaction_over_grpc_and_as_json(port, client):
    keys = [[b"long/%d/%d" % (row, each) for each in range(60)] for row in range(60)]
    puts = [[RequestOp(request_put=PutRequest(key=key)) for key in row] for row in keys]
    request = TxnRequest(success=[RequestOp(request_txn=TxnRequest(success=row)) for row in puts])
    assert [len(row.response_txn.responses) for row in client.ask(request).responses] == [60] * 60
    plain = json.loads(b"".join(to_pieces(request)))
    with post(port, "kv/txn", **plain) as answer:
        assert len(json.load(answer)["responses"]) == 60
    found = client.ask(RangeRequest(key=b"long/", range_end=b"long0"))
    assert [KeyValue.decode(row).version for row in found.kvs] == [2] * 3600


def test_a_client_that_reads_again_gets_a_pass():
    port = mock_port()
    connection = EtcdConnection(port)
    connection.resume_writing()
    port.come_back.assert_called_once_with(connection)


def test_a_stream_of_json_that_goes_on_asks_for_a_pass():
    """Else a watch that is far behind would wait for a tick after each few messages."""
    api, on_input, call = Mock(has_more=False), Mock(), JsonCall(Mock(headers={}))
    api.resume.side_effect = lambda _: setattr(api, "has_more", True)
    call.reply(PutRequest())

    async def read():
        site = GatewaySite(api, (), 1, on_input, AsyncMock())
        return [piece async for piece in site._stream(call)]

    assert asyncio.run(read()) == [b"", b'{"result":{}}\n'] and on_input.called


def test_a_long_message_of_a_watch_is_decoded_part_by_part():
    scene, call = Scene(), JsonCall(Mock(headers={}))
    for size in (300_000, 1, 300_000, 1000, 1):
        scene.ask("Put", PutRequest(key=b"a", value=bytes(size)))
    scene.api.open_stream(call, BY_ROUTE["/watch"].stream)
    create = WatchCreateRequest(key=b"a", start_revision=1, prev_kv=True, watch_id=300)
    call.running.receive(WatchRequest(create_request=create))
    scene.run()
    _, parts = call.messages
    assert len([*decode_parts(parts)]) == len(parts) > 5
    assert finish(decode_parts(parts)) == WatchResponse.decode(b"".join(parts))


def test_a_stream_ends_if_its_client_leaves_amid_many_requests():
    async def leave_in_the_second(work):
        if api.open_stream.called:
            raise asyncio.CancelledError
        return finish(work)

    api, request = Mock(), Mock(headers={}, body=b"{}" * 5000)
    site = GatewaySite(api, (), 1, Mock(), Mock(finish=leave_in_the_second))
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(site._call(BY_ROUTE["/watch"], request))
    api.end.assert_called_once_with(api.open_stream.call_args.args[0])


async def test_long_bodies_are_read_one_at_a_time(monkeypatch):
    """While it is read, a body may take 50 times its size."""
    monkeypatch.setattr(step_runner, "SLICE_NS", 1)
    site = GatewaySite(Mock(), (), 1, Mock(), StepRunner(asyncio.get_running_loop()))
    steps = []

    def read(name):
        for _ in range(2):
            steps.append(name)
            yield

    await asyncio.gather(*[site._take(Mock(body=bytes(5000)), read(name)) for name in "ab"])
    assert steps == [*"aabb"]


@pytest.mark.parametrize("count", [1, 2])
def test_no_request_is_passed_on_behind_the_end_of_its_call(count):
    """Renewals that were refused get no answers, so later ones must get none."""
    scene, call = Scene(), JsonCall(Mock(headers={}))
    scene.api.open_stream(call, BY_ROUTE["/lease/keepalive"].stream)
    steps = _pass_on(call, [LeaseKeepAliveRequest(ID=1)] * count)
    next(steps)
    _, renewal = scene.api.waiting.popitem()
    renewal.answered(Refusal(*NO_LEADER))
    finish(steps)
    scene.run()
    assert (call.messages, call.status) == ([], NO_LEADER)


async def test_a_stream_ends_if_its_client_leaves_before_the_first_message():
    api = Scene().api
    site = GatewaySite(api, (), 1, Mock(), AsyncMock())
    answer = await site._call(BY_ROUTE["/watch"], Mock(headers={}, body=b'{"createRequest":{}}'))
    assert api.watches
    del answer  # as a lost connection does
    for _ in range(3):
        await asyncio.sleep(0)
    assert not api.watches
