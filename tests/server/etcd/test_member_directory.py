"""The directory `member` and `--initial-cluster-token` mean what they mean in etcd."""

import shutil

import pytest

from tests.faults.cluster import release_command
from tests.faults.test_update import older
from tests.server.etcd.members import Cluster
from tests.server.etcd.test_member_changes import A, B, has_the_key, start_first, wait_for_votes
from tests.waiting import until

__all__ = ["older"]


def has_member(member):
    return (member.data / "has-member").exists() and (member.data / "member/snap/db").is_file()


def test_deleting_member_empties_a_server_and_keeps_its_data_aside(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        first = start_first(cluster, f"--wal-dir={tmp_path}/wal")
        until(lambda: has_member(first))
        assert any(first.data.glob("member/wal/*.wal"))
        first.stop()
        shutil.rmtree(first.data / "member")
        first.start(f"--wal-dir={tmp_path}/wal")
        first.wait()
        assert "kvs" not in first.call("kv/range", key=A)
        assert "does not serve its old data" in first.text
        first.stop()
        first.start(
            f"--data-dir={first.data}/member.deleted", f"--wal-dir={tmp_path}/wal/member.deleted"
        )
        assert has_the_key(first)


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
        assert not (third.data / "identity").exists() and not has_member(third)
        third.start("--initial-cluster-token=staging")
        third.find("have another one, so they are (another) cluster")
        third.stop()
        third.start("--initial-cluster-token=staging", "--initial-cluster-state=existing")
        assert has_the_key(third)
        assert (third.data / "cluster-token").read_text() == "production\n"


@pytest.mark.parametrize("older", ["2387c44d"], indirect=True)
def test_members_are_updated_from_0_2_0_and_taken_back_one_at_a_time(tmp_path, older):
    def start(member, is_old):
        if is_old:
            member.spawn([*release_command(older), "-m", "zkpy", "etcd", *member.flags])
        else:
            member.start()

    with Cluster(tmp_path, 3) as cluster:
        for each in cluster.members:
            each.first_flags = ["--initial-cluster-token=production"]
            start(each, is_old=True)
        wait_for_votes(cluster.members[0], *cluster.members)
        cluster.members[0].call("kv/put", key=A, value=B)
        for is_old in (False, True):
            for each in cluster.members:
                each.stop()
                start(each, is_old)
                assert has_the_key(each) and has_member(each)
                each.call("kv/put", key=B, value=A)
