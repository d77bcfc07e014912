"""A transaction with many operations below a znode with much data copies that data only twice."""

import random

import pytest

from tests.state.anew import recounted
from tests.state.driver import Driver
from zkpy.state.tree import LARGE_PARENT_BYTES
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import CloseSessionTxn, CreateTxn, DeleteTxn, MultiTxn, SetDataTxn

LARGE = b"x" * LARGE_PARENT_BYTES
QUOTA = "/zookeeper/quota/p"


def with_large_parents():
    driver = Driver()
    for path in ("/p", "/p/q"):
        driver.create(path, LARGE)
    for path in (QUOTA, f"{QUOTA}/zookeeper_limits", f"{QUOTA}/zookeeper_stats"):
        driver.create(path)
    return driver


def large_versions(changes):
    return len({znode for _, *both in changes for znode in both if len(znode or b"") > len(LARGE)})


def test_many_creates_and_the_end_of_their_session_keep_few_copies():
    driver = with_large_parents()
    driver.open_session(1)
    creates = tuple(CreateTxn(f"/p/{each}", b"", OPEN_ACL, 1, 2 + each) for each in range(50))
    assert large_versions(driver.apply(MultiTxn(creates)).changes) == 3
    assert driver.stat("/p").num_children == 51
    assert large_versions(driver.apply(CloseSessionTxn()).changes) == 3
    assert driver.state.tree.nodes["/p"][4:-68] == LARGE
    assert driver.state.digest == recounted(driver.state).digest


def draw(rng, driver):
    """An operation that fits the tree."""
    tree = driver.state.tree
    path = rng.choice(("/p/q", "/p/q/a", "/p/q/b", "/p/a", "/p/b"))
    if path not in tree.nodes and path.rpartition("/")[0] in tree.nodes:
        return driver.create_txn(path, rng.choice((b"", LARGE)))
    if path in tree.nodes and not tree.children_of(path) and rng.random() < 0.8:
        return DeleteTxn(path)
    path = path if path in tree.nodes else "/p"
    return SetDataTxn(path, rng.choice((None, LARGE, LARGE + b"y")), driver.stat(path).version + 1)


@pytest.mark.parametrize("number", range(10))
def test_a_multi_ends_as_its_single_operations_would(seed, number):
    rng = random.Random(f"{seed} {number}")
    single, together = with_large_parents(), with_large_parents()
    zxid, header = single.state.zxid + 1, single.header(1)
    txns, stats = [], []
    for _ in range(30):
        txns.append(draw(rng, single))
        single.state.zxid = zxid - 1
        stats.append(single.state.apply(zxid, header, txns[-1]).stat)
    multi, state = MultiTxn(tuple(txns)), together.state
    applied = state.apply(zxid, header, multi)
    assert [result.stat for result in applied.results] == stats
    assert dict(state.tree.nodes.items()) == dict(single.state.tree.nodes.items())
    assert (state.digest, state.data_bytes) == (single.state.digest, single.state.data_bytes)
    assert state.quota.quotas == single.state.quota.quotas
