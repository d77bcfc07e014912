"""etcd's runbooks for a first start and for a disaster, with real members of `zkpy etcd`."""

import base64
import json
import shutil
import signal
import subprocess

import pytest

from tests.server.etcd.members import ZKPY, Cluster, ask
from tests.server.etcd.test_member_changes import A, B, has_the_key, start_first, wait_for_votes
from tests.waiting import until

WITHOUT_INITIAL = ["--initial-cluster=", "--initial-advertise-peer-urls="]


def save_backup(cluster, name="backup"):
    """A copy of a data directory serves as one."""
    first = start_first(cluster)
    first.stop()
    first.first_flags = []
    return first.data.rename(cluster.directory / name)


def restore(member, backup, *more):
    named = [each for each in member.flags if each.startswith(("--name", "--initial-", "--data"))]
    subprocess.run([*ZKPY[:-1], "restore", backup, *named, *more], check=True)


def test_a_backup_on_every_member_gives_one_cluster_without_initial_flags(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        backup, (first, second, late) = save_backup(cluster), cluster.members
        for each in cluster.members:
            restore(each, backup, "--initial-cluster-token=again", "--mark-compacted")
            each.first_flags = WITHOUT_INITIAL
        for each in (first, second):
            each.start()
        assert has_the_key(first) and has_the_key(second)
        first.call("kv/put", key=B, value=A)
        late.start()
        wait_for_votes(late, *cluster.members)
        assert has_the_key(late) and late.call("kv/range", key=B)["kvs"][0]["value"] == A


def test_a_backup_restored_without_a_name_takes_the_number_of_its_server(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        backup, second = save_backup(cluster), cluster.members[1]
        subprocess.run([*ZKPY[:-1], "restore", backup, f"--data-dir={second.data}"], check=True)
        second.forget_the_others()
        second.start()
        second.wait()
        assert has_the_key(second)


def test_a_member_with_another_backup_is_refused_and_keeps_it(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        backup, (first, second, _) = save_backup(cluster), cluster.members
        restore(first, backup)
        restore(second, backup, "--initial-cluster-token=another")
        before = (second.data / "member/snap/db/identity").read_bytes()
        first.start()
        until(lambda: first.probe("/livez")[0] == 200)
        second.start()
        assert second.process.wait(60) == 1
        assert "restored from different backups" in second.log.read_text()
        assert (second.data / "member/snap/db/identity").read_bytes() == before


def test_a_majority_begins_and_a_forced_cluster_survives_its_flag(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        first, second, _ = cluster.members
        for each in (first, second):
            each.start()
        first.wait()
        first.call("kv/put", key=A, value=B)
        cluster.stop()
        first.start("--force-new-cluster")
        assert has_the_key(first) and len(first.list_members()) == 1
        shutil.rmtree(second.data)
        first.add(second)
        second.start()
        wait_for_votes(first, first, second)
        first.stop()
        first.start("--force-new-cluster", "--name=renamed")
        wait_for_votes(first, first, second)
        assert "--force-new-cluster acts only once" in first.log.read_text()


@pytest.mark.parametrize("logs_in", [True, False])
def test_an_empty_server_asks_with_the_login_of_the_members(tmp_path, logs_in):
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    (tmp_path / "jaas.conf").write_text(
        f'QuorumServer {{ {module} user_zk="a long password"; }};\n'
        f'QuorumLearner {{ {module} username="zk" password="a long password"; }};\n'
    )
    keys = "enableSasl", "learnerRequireSasl", "serverRequireSasl"
    sasl = [f"-Dquorum.auth.{key}=true" for key in keys]
    sasl.append(f"-Djava.security.auth.login.config={tmp_path}/jaas.conf")
    with Cluster(tmp_path, 2) as cluster:
        first, second = start_first(cluster, *sasl), cluster.members[1]
        first.add(second)
        second.start(*sasl if logs_in else ())
        if logs_in:
            wait_for_votes(second, first, second)
        else:
            until(lambda: "demands a login: set quorum.auth." in second.log.read_text())


def test_restored_data_that_names_other_members_serves_alone_if_it_is_forced(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        backup, first = save_backup(cluster), cluster.members[0]
        restore(first, backup)
        assert (first.data / "member/snap/db").exists()
        for _ in range(2):
            first.start("--force-new-cluster")
            assert has_the_key(first) and list(first.list_members()) == [first.peer_url]
            first.stop()


@pytest.mark.slow
def test_a_survivor_with_readers_gives_a_snapshot_with_the_end_of_its_log(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        cluster.start("-Dreaders=1")
        survivor = cluster.find_leader()
        (lost,) = [each for each in cluster.members if each is not survivor]
        survivor.call("kv/put", key=base64.b64encode(b"the last write").decode())
        for each in (survivor, lost):
            each.end(signal.SIGKILL)
        survivor.start("-Dreaders=1")
        until(lambda: ask(survivor.port, "/version", tls=cluster.tls)[0])
        status, text = ask(survivor.port, "/v3/maintenance/snapshot", {}, cluster.tls)
        assert status == 200, text
        blobs = [json.loads(line)["result"]["blob"] for line in text.splitlines()]
        assert b"the last write" in b"".join(map(base64.b64decode, blobs))
