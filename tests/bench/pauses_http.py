"""More cases for `pauses.py`, on the ports for operators and for Consul's and etcd's clients.

python -m tests.bench.pauses_http [--runs N] [CASE ...]
"""

import base64
import json
import socket
import time

import grpc

from tests.bench import pauses
from tests.bench.big import creating
from tests.bench.pauses import HOST, fetch
from tests.etcd.client import calls_of, watch_call
from zkpy.consul.catalog.instances import encode
from zkpy.wire.codes import OpCode
from zkpy.wire.etcd import PutRequest, RangeRequest, WatchCreateRequest, WatchRequest
from zkpy.wire.records import SetDataRequest


def large_service(run):
    """One of 10,000 instances changes between two rounds of questions."""
    run.start({"catalogPort": run.catalog})
    session, data = run.session(), encode("web", "a", "10.0.0.5", 80, {}, [], "", 1)
    for path in ("/services", "/services/web"):
        session.create(path)
    for first in range(0, 10_000, 100):
        paths = [f"/services/web/{number * 7919 % 10_007}" for number in range(first, first + 100)]
        session.ask(OpCode.MULTI, creating(paths, data))
    with run.measured():
        for _ in range(2):
            for path in ("health/service/web", "catalog/nodes", "agent/services"):
                fetch(run.catalog, f"/v1/{path}")
            session.ask(OpCode.SET_DATA, SetDataRequest("/services/web/0", data, -1))


def many_tags(run):
    """A service with 35,000 tags and eight checks is registered, heard from and listed, beside an
    instance of ZooKeeper's client with as many pairs of metadata."""
    run.start({"catalogPort": run.catalog})
    session, tags = run.session(), [f"tag-{number * 7919 % 35_000:06}" for number in range(35_000)]
    checks = [{"CheckID": f"c{number}", "TTL": "60s", "Status": "passing"} for number in range(8)]
    body = json.dumps({"Name": "web", "Port": 80, "Tags": tags, "Checks": checks})
    data = encode("web", "b", "10.0.0.5", 80, dict.fromkeys(tags, "v"), [], "", 1)
    fetch(run.catalog, "/v1/catalog/services")
    with run.measured():
        fetch(run.catalog, "/v1/agent/service/register", body)
        fetch(run.catalog, "/v1/agent/check/warn/c0", " ")
        session.ask(OpCode.MULTI, creating(["/services/web/b"], data))
        for path in ("/v1/catalog/services", "/v1/health/service/web?pretty", "/targets"):
            fetch(run.catalog, path)


def blocking_queries(run):
    """100 clients wait for a change among 500 keys."""
    run.start({"catalogPort": run.catalog})
    for first in range(0, 500, 50):
        puts = [{"KV": {"Verb": "set", "Key": f"k/{key}"}} for key in range(first, first + 50)]
        fetch(run.catalog, "/v1/txn", json.dumps(puts))
    query = b"GET /v1/kv/k/?recurse&index=11 HTTP/1.1\r\nHost: localhost\r\n\r\n"
    waiting = []
    for _ in range(100):
        waiting.append(run.stack.enter_context(socket.create_connection((HOST, run.catalog))))
        waiting[-1].sendall(query)
        time.sleep(0.01)
    with run.measured():
        fetch(run.catalog, "/v1/txn", json.dumps([{"KV": {"Verb": "set", "Key": "k/new"}}]))
        assert all(each.recv(100) for each in waiting)


def large_values(run):
    """A client lists 3,000 values of 10 kB, and then watches them from the beginning."""
    run.start({"etcdPort": run.etcd})
    options = [("grpc.max_receive_message_length", -1)]
    channel = run.stack.enter_context(grpc.insecure_channel(f"{HOST}:{run.etcd}", options))
    calls, every = calls_of(channel), {"key": b"0", "range_end": b"\0"}
    for number in range(3000):
        calls[PutRequest](PutRequest(key=b"%d" % number, value=bytes(10_000)))
    watch = WatchRequest(create_request=WatchCreateRequest(**every, start_revision=1))
    with run.measured():
        calls[RangeRequest](RangeRequest(**every))
        next(each for each in watch_call(channel)(iter([watch])) if each.events)


def megabytes(run):
    """Clients write and list 20 values of 1.5 MB as etcd's JSON, and 60 of 380 kB at Consul's."""
    run.start({"etcdPort": run.etcd, "catalogPort": run.catalog})
    long, short = (base64.b64encode(bytes(size)).decode() for size in (1_500_000, 380_000))
    with run.measured():
        for number in range(20):
            fetch(run.etcd, "/v3/kv/put", json.dumps({"key": f"a{number:03}", "value": long}))
        fetch(run.etcd, "/v3/kv/range", json.dumps({"key": "AA==", "range_end": "AA=="}))
        for number in range(60):
            put = {"KV": {"Verb": "set", "Key": f"k/{number}", "Value": short}}
            fetch(run.catalog, "/v1/txn", json.dumps([put]))
        fetch(run.catalog, "/v1/kv/k/?recurse")


CASES = {
    "large-service": large_service,
    "many-tags": many_tags,
    "blocking-queries": blocking_queries,
    "large-values": large_values,
    "megabytes": megabytes,
}

if __name__ == "__main__":
    pauses.CASES = CASES
    pauses.main()
