"""A cluster that `zkpy etcd` runs grows and shrinks through etcd's API, as kubeadm changes it."""

import shutil
import subprocess

import pytest

from tests.server.etcd.members import HOST, ZKPY, Cluster
from tests.waiting import until
from zkpy.config.member_directory import find_data
from zkpy.server.etcd.member_changes import NO_QUORUM, NOT_A_LEARNER, NOT_IN_SYNC
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import read_identity
from zkpy.zab.quorum import VoterSet

pytestmark = pytest.mark.served

A, B = "YQ==", "Yg=="


def start_first(cluster, *more):
    first = cluster.members[0]
    first.forget_the_others()
    first.start(*more)
    first.wait()
    first.call("kv/put", key=A, value=B)
    return first


def has_the_key(member):
    member.wait()
    return member.call("kv/range", key=A)["kvs"][0]["value"] == B


def wait_for_votes(member, *voters):
    """Wait until the member has recorded that exactly these members vote."""

    def find_weights():
        identity = read_identity(OsFileSystem(), find_data(str(member.data)))
        recorded = VoterSet.decode(identity.voters)
        return not recorded.joint and [each.weight for each in recorded.members.voters.values()]

    member.wait()
    until(lambda: find_weights() == [1] * len(voters))
    assert set(member.list_members()) == {each.peer_url for each in voters}


@pytest.fixture(scope="module")
def single(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("single"), 2) as cluster:
        start_first(cluster, "-Daudit.enable=true")
        yield cluster.members[0]


@pytest.mark.parametrize(
    ("urls", "said"),
    [
        ([], "etcdserver: given member URLs are invalid"),
        (["a:2380"], "etcdserver: given member URLs are invalid"),
        (["https://a,b:2380"], "etcdserver: given member URLs are invalid"),
        (["https://0.0.0.0:2380"], "etcdserver: given member URLs are invalid"),
        (["https://[fe80::1%25eth9]:2380"], "etcdserver: given member URLs are invalid"),
        ([f"http://{HOST}:2380"], "zkpy: new peer URLs of this cluster use https"),
        (None, "etcdserver: Peer URLs already exists"),
    ],
)
def test_a_wrong_peer_url_is_refused(single, urls, said):
    urls = [single.peer_url] if urls is None else urls
    assert single.refusal("cluster/member/add", peerURLs=urls) == said
    assert list(single.list_members()) == [single.peer_url]


def test_the_last_voter_stays_and_an_unknown_member_is_not_found(single):
    own = single.list_members()[single.peer_url]["ID"]
    assert "last voter" in single.refusal("cluster/member/remove", ID=own)
    assert single.refusal("cluster/member/promote", ID=own) == NOT_A_LEARNER[1]
    for route in ("remove", "update", "promote"):
        assert single.refusal(f"cluster/member/{route}", ID=0) == "etcdserver: member not found"


def test_a_voter_that_never_starts_costs_no_quorum_and_can_be_moved_and_removed(single):
    absent = single.cluster.members[1]
    added = single.add(absent)
    assert single.list_members()[absent.peer_url] == {"ID": added, "peerURLs": [absent.peer_url]}
    single.call("kv/put", key=B, value=A)
    moved = f"https://localhost:{absent.peer_port}"
    single.call("cluster/member/update", ID=added, peerURLs=[moved])
    assert single.list_members()[moved]["ID"] == added
    (left,) = single.call("cluster/member/remove", ID=added)["members"]
    assert left["name"] == single.name
    for line in (
        f"MemberAdd\tpeerURLs={absent.peer_url}",
        f"MemberUpdate\tmember={int(added):x}\tpeerURLs={moved}",
        f"MemberRemove\tmember={int(added):x}",
    ):
        until(lambda line=line: f"operation={line}\tresult=success" in single.log.read_text())


def test_a_cluster_grows_and_shrinks_as_with_kubeadm(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        first, (_, second, third) = start_first(cluster), cluster.members
        learner = first.add(second, isLearner=True)
        assert first.refusal("cluster/member/promote", ID=learner) == NOT_IN_SYNC[1]
        first.add(third)
        for each in (second, third):
            each.start()
        second.wait()
        assert second.call("maintenance/status")["isLearner"]
        assert "isLearner" not in first.call("maintenance/status")
        until(lambda: first.refusal("cluster/member/promote", ID=learner) is None)
        wait_for_votes(third, first, second, third)

        second.call("cluster/member/remove", ID=first.list_members()[first.peer_url]["ID"])
        assert first.process.wait(60) == 0
        assert "no member of the cluster any more" in first.log.read_text()
        assert has_the_key(second) and has_the_key(third)


@pytest.mark.slow
def test_members_keep_their_cluster_whatever_the_flags_say_later(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        first, second, third = cluster.members
        cluster.start("-Dreaders=1")
        second.call("kv/put", key=A, value=B)
        third.stop()
        leaving = first.list_members()[second.peer_url]["ID"]
        until(lambda: first.refusal("cluster/member/remove", ID=leaving) == NO_QUORUM[1])
        cluster.stop()
        for each in (first, second):
            each.forget_the_others()
        third.first_flags = ["--initial-cluster=", "--initial-advertise-peer-urls="]
        cluster.start()
        for each in cluster.members:
            assert has_the_key(each) and len(each.list_members()) == 3
        third.stop()
        third.start("--listen-peer-urls=")
        assert third.process.wait(60) == 1
        assert "add --initial-advertise-peer-urls" in third.log.read_text()


@pytest.mark.slow
def test_a_member_waits_until_it_is_added_and_gets_its_id_back_after_a_lost_disk(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        first, (_, second, third) = start_first(cluster), cluster.members
        second.start("--initial-cluster-state=existing")
        until(lambda: f"member add east --peer-urls={second.peer_url}" in second.log.read_text())
        ids = [first.add(each) for each in (second, third)]
        third.start()
        wait_for_votes(first, first, second, third)
        second.stop()
        shutil.rmtree(second.data)
        second.start("--initial-cluster-state=new")
        assert has_the_key(second)
        assert second.call("maintenance/status")["header"]["member_id"] == ids[0]


@pytest.mark.slow
def test_a_member_that_was_off_follows_a_leader_that_it_has_never_heard_of(tmp_path):
    with Cluster(tmp_path, 4) as cluster:
        first, (_, second, third, fourth) = start_first(cluster), cluster.members
        for each in (second, third):
            first.add(each)
            each.start()
        wait_for_votes(third, first, second, third)
        third.stop()
        newcomer = first.add(fourth)
        fourth.start()
        wait_for_votes(first, *cluster.members)

        def hand_over():
            """A slow handover is refused, but may still succeed, or end at another member."""
            leader = cluster.find_leader()
            if leader is not fourth:
                leader.refusal("maintenance/transfer-leadership", targetID=newcomer)
            return leader is fourth

        until(hand_over)
        third.start()
        assert has_the_key(third)


@pytest.mark.slow
@pytest.mark.parametrize("is_restored", [False, True])
def test_one_servers_data_becomes_a_cluster_by_the_same_list(tmp_path, is_restored):
    with Cluster(tmp_path, 3) as cluster:
        first = start_first(cluster, "--initial-cluster=", "--initial-advertise-peer-urls=")
        first.stop()
        first.first_flags = []
        if is_restored:
            backup, settings = tmp_path / "backup", tmp_path / "zoo.cfg"
            first.data.rename(backup)
            settings.write_bytes(subprocess.check_output([*ZKPY, "--print-config", *first.flags]))
            subprocess.run([*ZKPY[:-1], "restore", settings, backup], check=True)
        cluster.start()
        wait_for_votes(first, *cluster.members)
        first.stop()
        assert has_the_key(cluster.members[1])


@pytest.mark.slow
def test_a_recovered_member_lists_only_itself_with_and_without_its_peer_port(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        first, second = start_first(cluster), cluster.members[1]
        first.add(second)
        second.start()
        wait_for_votes(second, first, second)
        cluster.stop()
        recover = [*ZKPY[:-1], "recover", f"--data-dir={second.data}", "--accept-loss"]
        subprocess.run(recover, check=True)
        without_peers = "--initial-cluster= --listen-peer-urls= --peer-client-cert-auth=false"
        for flags in (without_peers.split(), []):
            second.start(*flags)
            assert has_the_key(second)
            until(lambda: len(second.list_members()) == 1)
            second.stop()
