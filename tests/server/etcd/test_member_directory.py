"""The directory `member` and `--initial-cluster-token` mean what they mean in etcd."""

import os
import subprocess

import pytest

from tests.faults.cluster import release_command
from tests.faults.test_update import older
from tests.pages import example
from tests.server.etcd.members import Cluster
from tests.server.etcd.test_member_changes import A, B, has_the_key, wait_for_votes
from tests.waiting import LIMIT_S, until
from zkpy.cli.serve import EXIT_REFUSED

__all__ = ["older"]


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


@pytest.mark.parametrize("older", ["2387c44d", "e56bc4b5"], ids=["0.2.0", "0.3.0"], indirect=True)
def test_members_are_updated_and_taken_back_one_at_a_time(tmp_path, older):
    def old_command(member):
        return [*release_command(older), "-m", "zkpy", "etcd", *member.flags]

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
            member.spawn(old_command(member))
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
                ended = subprocess.run(old_command(member), timeout=LIMIT_S, check=False)
                assert ended.returncode == EXIT_REFUSED and os.listdir(member.data) == ["member"]
            step_back = example("docs/reference/etcd-flags.md", "mv member/snap/db/*")
            subprocess.run(["sh", "-ec", step_back], cwd=member.data, check=True)
            member.spawn(old_command(member))
            check(member)
