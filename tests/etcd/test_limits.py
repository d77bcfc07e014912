"""The limits that `etcdMaxTxnOps` and `etcdMaxRequestBytes` set."""

import pytest

from tests.etcd.scene import Scene
from zkpy.base.limits import Limits
from zkpy.wire.etcd import PutRequest, RequestOp, TxnRequest


def puts(count):
    return TxnRequest(
        success=[RequestOp(request_put=PutRequest(key=b"%d" % n)) for n in range(count)]
    )


@pytest.mark.parametrize(
    ("name", "request_", "status"),
    [
        ("Txn", puts(256), (0, "")),
        ("Txn", puts(257), (3, "etcdserver: too many operations in txn request")),
        ("Put", PutRequest(key=b"a", value=bytes(2_999_000)), (0, "")),
        (
            "Put",
            PutRequest(key=b"a", value=bytes(3_000_000)),
            (3, "etcdserver: request is too large"),
        ),
    ],
    ids=["most operations", "too many operations", "largest value", "too large value"],
)
def test_the_limits_can_be_raised(name, request_, status):
    scene = Scene(limits=Limits(etcd_operations_max=256, etcd_request_bytes_max=3_000_000))
    assert scene.start(name, request_).status == status
