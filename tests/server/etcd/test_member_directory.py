"""The directory `member` and `--initial-cluster-token` mean what they mean in etcd."""

import base64
import itertools
import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import BadStatusLine

import pytest

from tests.faults.cluster import release_command
from tests.faults.test_update import older
from tests.pages import example
from tests.releases import LAST_RELEASE
from tests.server.etcd.members import Cluster, ask
from tests.server.etcd.test_member_changes import A, B, has_the_key, wait_for_votes
from tests.waiting import LIMIT_S, until
from zkpy.cli.serve import EXIT_REFUSED

__all__ = ["older"]

WRITES_PER_STEP = 20
EVERY_KEY = {"key": "AA==", "range_end": "AA=="}


def test_a_script_that_finds_member_does_not_keep_a_cluster_from_beginning(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        for member in cluster.members:
            member.start()
            until((member.data / "member/wal").is_dir)
            member.stop()
        cluster.start("--initial-cluster-state=existing")
        assert len(cluster.members[0].list_members()) == 2


def test_a_member_with_another_token_stays_out_unless_it_is_told_to_join(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        first, second, third = cluster.members
        third.start("--initial-cluster-token=staging")  # it is there when the others begin
        until(lambda: third.probe("/livez")[0] == 200)
        for each in (first, second):
            each.start("--initial-cluster-token=production")
        first.wait()
        first.call("kv/put", key=A, value=B)
        third.find(r"server \d+ has (another) --initial-cluster-token")
        third.stop()
        assert not any(third.data.rglob("identity"))
        third.start("--initial-cluster-token=staging")
        third.find("have another one, so they are (another) cluster")
        third.stop()
        third.start("--initial-cluster-token=staging", "--initial-cluster-state=existing")
        assert has_the_key(third)
        assert (third.data / "member/snap/db/cluster-token").read_text() == "production\n"


def old_command(older, member):
    return [*release_command(older), "-m", "zkpy", "etcd", *member.flags]


def start_older(older, member):
    member.spawn(old_command(older, member))


def take_back(older, member):
    """Start a stopped member with the older release, after the step that the manual gives."""
    step_back = example("docs/guides/operations/update.md", "mv member/snap/db/*")
    subprocess.run(["sh", "-ec", step_back], cwd=member.data, check=True)
    start_older(older, member)


@pytest.mark.parametrize("older", ["2387c44d", "e56bc4b5"], ids=["0.2.0", "0.3.0"], indirect=True)
def test_members_are_updated_and_taken_back_one_at_a_time(tmp_path, older):
    def check(member):
        """A member that had lost its data would have fetched a further generation."""
        assert has_the_key(member) and find_generations(member) == generations[member]
        member.call("kv/put", key=B, value=A)

    def find_generations(member):
        return {path.stat().st_ino for path in member.data.rglob("gen-*")}

    with Cluster(tmp_path, 3) as cluster:
        first = cluster.members[0]
        for member in cluster.members:
            member.first_flags = ["--initial-cluster-token=production"]
        first.first_flags.append(f"--wal-dir={tmp_path}/wal")
        for member in cluster.members:
            member.spawn(old_command(older, member))
        wait_for_votes(first, *cluster.members)
        first.call("kv/put", key=A, value=B)
        assert all(map(has_the_key, cluster.members))
        generations = {member: find_generations(member) for member in cluster.members}
        for member in cluster.members:
            member.stop()
            member.start()
            check(member)
            assert os.listdir(member.data) == ["member"]
        for member in cluster.members:
            member.stop()
            if member is first:
                ended = subprocess.run(old_command(older, member), timeout=LIMIT_S, check=False)
                assert ended.returncode == EXIT_REFUSED and os.listdir(member.data) == ["member"]
            take_back(older, member)
            check(member)


def keep_writing(member, lease, revisions, over):
    """Put new keys at one member, and note the revision of each put that it acknowledges."""
    for number in itertools.count():
        key = base64.b64encode(f"{member.name}-{number}".encode()).decode()
        put = {"key": key, "lease": lease}
        try:
            status, text = ask(member.port, "/v3/kv/put", put, member.cluster.tls)
        except BadStatusLine:
            status = 0  # Up to 0.4.0, a member that stops sends HTTP/2 on a new connection.
        if status == 200:
            revisions[key] = json.loads(text)["header"]["revision"]
        else:
            until(lambda: over.is_set() or member.probe("/readyz")[0] == 200)
        if over.is_set():
            return


@pytest.mark.slow
@pytest.mark.parametrize(
    ("older", "go_back"),
    [("e56bc4b5", take_back), (LAST_RELEASE, start_older)],
    ids=["0.3.0", "last release"],
    indirect=["older"],
)
def test_no_write_is_lost_in_an_update_under_load_or_on_the_way_back(tmp_path, older, go_back):
    def leader_last():
        """In this order, each release follows a leader of the other one."""
        leader = cluster.find_leader()
        return [member for member in cluster.members if member is not leader] + [leader]

    def wait_for_writes(member):
        wanted = len(revisions[member]) + WRITES_PER_STEP
        until(lambda: len(revisions[member]) >= wanted)

    with Cluster(tmp_path, 3) as cluster, ThreadPoolExecutor(3) as pool:
        first = cluster.members[0]
        for member in cluster.members:
            member.spawn(old_command(older, member))
        wait_for_votes(first, *cluster.members)
        lease = first.call("lease/grant", TTL=3600)["ID"]
        revisions = {member: {} for member in cluster.members}
        over = threading.Event()
        writers = [
            pool.submit(keep_writing, member, lease, revisions[member], over)
            for member in cluster.members
        ]
        try:
            wait_for_writes(first)
            for member in leader_last():
                member.stop()
                member.start()
                wait_for_writes(member)
            for member in leader_last():
                member.stop()
                go_back(older, member)
                wait_for_writes(member)
        finally:
            over.set()
            for writer in writers:
                writer.result()  # A writer's error also explains a wait that has failed.
        for member in cluster.members:
            keys = member.call("kv/range", **EVERY_KEY)["kvs"]
            stored = {key["key"]: key["mod_revision"] for key in keys}
            assert {key["lease"] for key in keys} == {lease}
            for acknowledged in revisions.values():
                assert acknowledged.items() <= stored.items()
