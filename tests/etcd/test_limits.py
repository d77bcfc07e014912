"""The limits that `etcdMaxTxnOps` and `etcdMaxRequestBytes` set."""

import attrs
import pytest

from tests.etcd.scene import Scene
from zkpy.config import option_setting, parse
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
    lines = ["dataDir=/d", "etcdPort=2379", "etcdMaxTxnOps=256", "etcdMaxRequestBytes=3000000"]
    scene = Scene(
        **attrs.asdict(parse(map(option_setting, lines), "zoo.cfg").limits, recurse=False)
    )
    assert scene.start(name, request_).status == status
