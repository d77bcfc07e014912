"""`zkpy log` and `zkpy snapshot` on keys of other protocols."""

import pytest

from zkpy.base.effects import Entry, EntryKind
from zkpy.cli import log, snapshot
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import ETCD
from zkpy.wire import txn as txns
from zkpy.wire.etcd import (
    Compare,
    LeaseGrantRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)

HEADER = txns.TxnHeader(0, 0, 1, 2, 3, 1_700_000_000_123)
COMPARE = Compare(key=b"k", target=3, value=b"secret")
ALL = RangeRequest(key=b"a", range_end=b"z")
PUT = PutRequest(key=b"k\n", value=b"secret", lease=9)
REQUESTS = {
    "LeaseGrant TTL 60 ID 9": LeaseGrantRequest(ID=9, TTL=60),
    r"Put key k\n 6 bytes lease 9": PUT,
    "Txn compare (Compare target 3 key k 6 bytes) "
    "success (RequestOp request_range (Range key a range_end z))": TxnRequest(
        compare=[COMPARE], success=[RequestOp(request_range=ALL)]
    ),
}


def shown(txn, with_data=False):
    entry = Entry(1, int(EntryKind.TXN), txns.encode(HEADER, txn), 0)
    return log._show_text(log.describe(entry, with_data))


@pytest.mark.parametrize("text", REQUESTS)
def test_log_shows_requests_without_values(text):
    txn = keyspaces.write(ETCD, REQUESTS[text])
    assert shown(txn) == f"0x1  2023-11-14T22:13:20.123Z  0x0  cxid 0  keys etcd {text}"
    assert "secret" not in shown(txn)


def test_log_shows_values_on_request_and_names_what_it_cannot_read():
    assert shown(keyspaces.write(ETCD, PUT), True).endswith(r"Put key k\n value secret lease 9")
    assert shown(txns.KeysTxn(ETCD, 1, 99, b"")).endswith("keys etcd unknown operation 99 on keys")


def test_snapshot_shows_leases_and_keys():
    state = ReplicatedState.founded()
    for number, request in enumerate(REQUESTS.values(), start=1):
        state.apply(number, HEADER, keyspaces.write(ETCD, request))
    lines = [snapshot._show_text(fields) for fields in snapshot.list_all("image", state, False)]
    assert lines[0].endswith("4 znodes, 0 sessions, 1 key")
    assert lines[-2:] == [
        "etcd: lease 9 60 s",
        r"etcd: k\n  6 bytes  version 1  created 2  modified 2  lease 9",
    ]
