"""An earlier release applied long entries in parts, and this one applies them whole.  Both must
reach the same state, from the same log and from a snapshot.  The neighbouring release must reach it
side by side with this one, in one ensemble.

The source of both releases comes out of git's history; without that the tests are skipped.
"""

import asyncio
import base64
import json
import subprocess
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.faults.cluster import Cluster, release_command
from tests.faults.run import SETTINGS
from tests.json_clients import Etcd, ask
from tests.releases import LAST_RELEASE, check_out
from zkpy.replica.readers.reader import decode_entry
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import load
from zkpy.testing.realserver import HOST, free_ports

IN_PARTS = "05ba7302"
HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    older = check_out(IN_PARTS, tmp_path_factory)
    return json.loads(subprocess.check_output([*release_command(older), HERE / "long_entries.py"]))


@pytest.mark.slow
@pytest.mark.parametrize("snapshot", [None, 0, 1], ids=["log", "with leases", "with locks"])
def test_its_log_and_snapshots_give_the_same_digests(written, snapshot):
    state = ReplicatedState.founded()
    if snapshot is not None:
        state = load(map(bytes.fromhex, written["snapshots"][snapshot]))
    start, digests = state.zxid, {}
    for zxid, kind, data in written["log"]:
        if zxid > start:
            change = decode_entry(zxid, kind, bytes.fromhex(data))
            if change is None:
                state.apply_other(zxid)
            else:
                state.apply(zxid, *change)
            digests[zxid] = state.digest
    expected = {zxid: digest for zxid, digest in written["digests"] if zxid > start}
    assert len(set(expected.values())) >= 3
    assert {zxid: digests[zxid] for zxid in expected} == expected


@pytest.mark.slow
def test_members_of_both_releases_agree_under_a_leader_of_either(tmp_path_factory, tmp_path):
    asyncio.run(lead_in_turn(check_out(LAST_RELEASE, tmp_path_factory), tmp_path))


async def lead_in_turn(older, directory):
    """The older member leads first, because of equal logs the greatest id wins."""
    cluster = Cluster(directory, 3, SETTINGS.format(tick=2000))
    ports = {}
    for sid, member in cluster.members.items():
        ports[sid] = (member.client_port, *free_ports(2))
        member.settings = f"etcdPort={ports[sid][1]}\ncatalogPort={ports[sid][2]}"
    cluster.members[3].source = older
    try:
        await cluster.start()
        await cluster.change_leader_until([3])
        await write_and_compare(cluster, ports, "old", ports[1])
        await cluster.change_leader_until([1, 2])
        await write_and_compare(cluster, ports, "new", ports[3])
    finally:
        await cluster.stop()


async def write_and_compare(cluster, ports, name, entrance):
    await asyncio.to_thread(write_long_entries, name, *entrance)
    await cluster.until_all_equal()
    found = [await asyncio.to_thread(read_back, name, *each) for each in ports.values()]
    assert found[0] == found[1] == found[2]
    assert found[0][:3] == (2500, 3600, 200)
    for member in cluster.members.values():
        assert (await asyncio.to_thread(member.monitor))["zk_digest_mismatches_count"] == "0"


def write_long_entries(name, client_port, etcd_port, consul_port):
    client = KazooClient(f"{HOST}:{client_port}")
    client.start()
    multi = client.transaction()
    for path in (f"/{name}", *[f"/{name}/{number}" for number in range(2500)]):
        multi.create(path)
    multi.commit()
    client.stop()
    client.close()

    puts = [{"request_put": {"key": f"{name}/{number}".encode()}} for number in range(3600)]
    inner = [{"request_txn": {"success": puts[at : at + 60]}} for at in range(0, len(puts), 60)]
    Etcd(etcd_port)("kv/txn", success=inner)

    session = json.loads(ask(consul_port, "PUT", "/v1/session/create", {"Checks": []})[1])["ID"]
    lock = {"Verb": "lock", "Session": session, "Value": base64.b64encode(b"held").decode()}
    locks = [{"KV": {**lock, "Key": f"{name}/{number}"}} for number in range(200)]
    for at in range(0, len(locks), 50):
        assert ask(consul_port, "PUT", "/v1/txn", locks[at : at + 50])[0] == 200
    assert ask(consul_port, "PUT", f"/v1/session/destroy/{session}")[0] == 200


def read_back(name, client_port, etcd_port, consul_port):
    """The numbers of znodes, of etcd's keys and of Consul's released keys; then the keys."""
    client = KazooClient(f"{HOST}:{client_port}")
    client.start()
    client.sync("/")
    children = len(client.get_children(f"/{name}"))
    client.stop()
    client.close()
    rows = Etcd(etcd_port)("kv/range", key=f"{name}/".encode(), range_end=f"{name}0".encode())
    entries = json.loads(ask(consul_port, "GET", f"/v1/kv/{name}/?recurse&consistent")[1])
    released = [(each["Key"], each["ModifyIndex"]) for each in entries if not each.get("Session")]
    return children, len(rows["kvs"]), len(released), rows["kvs"], released
