"""One `/metrics` counts the requests of all three protocols."""

import asyncio
import json

import grpc
import pytest

from tests.server.all_ports import send, serving
from zkpy.base.errors import ZkError
from zkpy.base.traffic import NOT_TIMED, Traffic
from zkpy.server.listeners import ETCD
from zkpy.testing.realserver import HOST, RealServer, free_ports
from zkpy.wire.codes import OpCode, Perm
from zkpy.wire.etcd import PutRequest
from zkpy.wire.records import ACL, CreateRequest, GetDataRequest

LOOPS = ["uvloop"]
PUT = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'


def parse(text):
    rows = (line.rpartition(" ") for line in text.splitlines() if not line.startswith("#"))
    return {name: float(value) for name, _, value in rows}


def put_by_grpc(port):
    with grpc.insecure_channel(f"{HOST}:{port}") as channel:
        channel.unary_unary("/etcdserverpb.KV/Put")(PutRequest(key=b"a").encode(), timeout=30)


async def test_calls_of_etcds_clients_have_etcds_names(tmp_path):
    async with serving(tmp_path) as clients:
        assert parse((await clients.admin("/metrics"))[1])["etcd_debugging_mvcc_keys_total"] == 0
        await asyncio.to_thread(put_by_grpc, clients.ports[ETCD])
        await clients.etcd("kv/put", key=b"b")
        await clients.etcd("kv/put", status=400, key=b"")
        await clients.etcd("kv/put", status=404, key=b"b", lease=1)
        _, text = await clients.admin("/metrics")
        found = parse(text)
        assert found[f"grpc_server_started_total{{{PUT}}}"] == 4
        assert found[f'grpc_server_handled_total{{grpc_code="OK",{PUT}}}'] == 2
        assert found[f'grpc_server_handling_seconds_bucket{{{PUT},le="+Inf"}}'] == 4
        errors = {name: n for name, n in found.items() if 'errors_total{protocol="etcd"' in name}
        assert errors == {'zkpy_request_errors_total{protocol="etcd",code="InvalidArgument"}': 1}
        assert found["etcd_disk_wal_fsync_duration_seconds_count"] >= 2
        assert found["etcd_network_client_grpc_sent_bytes_total"] > 0
        assert (found["etcd_debugging_mvcc_keys_total"], found["etcd_server_has_leader"]) == (2, 1)
        helps = [line.split(maxsplit=3) for line in text.splitlines() if line.startswith("# HELP")]
        assert [name for _, _, name, meaning in helps if name == meaning] == []
        _, at_etcds_port = await asyncio.to_thread(send, clients.ports[ETCD], "GET", "/metrics")
        assert parse(at_etcds_port).keys() == found.keys()


async def test_errors_of_zookeepers_clients_are_counted_by_code(tmp_path):
    async with serving(tmp_path) as clients:
        client = clients.zookeeper()
        closed = [ACL(int(Perm.ADMIN), "world", "anyone")]
        await client.request(OpCode.CREATE, CreateRequest("/closed", b"", closed, 0))
        for path in ("/missing", "/closed"):
            with pytest.raises(ZkError):
                await client.request(OpCode.GET_DATA, GetDataRequest(path, False))
        found = parse((await clients.admin("/metrics"))[1])
        errors = {name: n for name, n in found.items() if name.startswith("zkpy_request_errors")}
        assert errors == {'zkpy_request_errors_total{protocol="zookeeper",code="NO_AUTH"}': 1}


async def test_requests_of_consuls_clients_and_failing_checks(tmp_path):
    async with serving(tmp_path) as clients:
        await clients.consul("PUT", "agent/service/register", {"Name": "a", "Check": {"TTL": "1h"}})
        await clients.consul("GET", "kv/a", status=404)
        await clients.consul("GET", "kv/a?index=1&wait=1ms", status=404)
        await clients.consul("GET", "kv/a?index=x", status=400)
        await clients.consul("GET", "made/up", status=404)
        found = parse((await clients.admin("/metrics"))[1])
        assert found['zkpy_requests_total{protocol="consul"}'] == 5
        assert found['zkpy_request_errors_total{protocol="consul",code="400"}'] == 1
        assert found['zkpy_consul_requests_total{route="keys.read",code="404"}'] == 2
        assert found['zkpy_consul_request_duration_seconds_count{route="keys.read"}'] == 1
        assert found['zkpy_health_checks{status="critical"}'] == 1
        await clients.consul("PUT", "agent/check/pass/service:a")
        found = parse((await clients.admin("/metrics"))[1])
        assert found['zkpy_health_checks{status="critical"}'] == 0


@pytest.mark.served
def test_calls_at_readers_are_counted_and_audited(tmp_path):
    etcd, probes = free_ports(2)
    more = (
        f"readers=2\naudit.enable=true\netcdPort={etcd}\netcdMetricsUrls=http://{HOST}:{probes}\n"
    )
    with RealServer(tmp_path, more=more) as server:
        for count in (1, 2, 3):
            put_by_grpc(etcd)
            found = parse(send(probes, "GET", "/metrics")[1])
            assert found[f'grpc_server_handled_total{{grpc_code="OK",{PUT}}}'] == count
    assert server.log.read_text().count("ip=127.0.0.1\toperation=Put\tkey=a\tresult=success") == 3


def test_a_report_moves_the_counts_to_another_process():
    reader, main = Traffic(), Traffic()
    for took_us in (1000, 1001, 10**8, NOT_TIMED):
        reader.begin("a").end(0, took_us)
        main.merge(json.loads(json.dumps(reader.take())))
    counts = main.methods["a"]
    assert (counts.started, counts.results, reader.methods["a"].started) == (4, {0: 4}, 0)
    assert counts.durations.buckets == [1, 1, *[0] * 11, 1]
