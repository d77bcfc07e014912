"""Members under etcd's flags whose peer ports are published, or change from http to https."""

from contextlib import closing

from tests.server.etcd.members import HOST, Cluster
from tests.waiting import until
from zkpy.testing.relays import Proxy, RelayThread

PLAIN = "--peer-client-cert-auth=false"


def test_peer_ports_are_published_under_other_numbers_for_tcp_only(tmp_path):
    with closing(RelayThread()) as thread, Cluster(tmp_path, 3) as cluster:
        proxy = Proxy([0, 1, 2, 3])
        ports = dict(enumerate([1, *(each.peer_port for each in cluster.members)]))
        thread.run(proxy.start(ports, ports))
        try:
            for number, each in enumerate(cluster.members, 1):
                each.first_flags = [f"--listen-peer-urls={each.peer_url}"]
                each.peer_url = f"https://{HOST}:{proxy.relays[0, number].tcp_port}"
            cluster.start()
            listed = cluster.members[0].list_members()
            assert listed.keys() == {each.peer_url for each in cluster.members}
        finally:
            cluster.stop()
            thread.run(proxy.stop())


def test_members_change_to_https_one_by_one(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        members = cluster.members
        for each in members:
            each.peer_url = each.peer_url.replace("https", "http")
        cluster.start(PLAIN)
        for each, other in zip(members, [*members[1:], members[0]], strict=True):
            number = other.list_members()[each.peer_url]["ID"]
            each.peer_url = each.peer_url.replace("http", "https")
            answer = other.call("cluster/member/update", ID=number, peerURLs=[each.peer_url])
            urls = {member.peer_url for member in members}
            assert {member["peerURLs"][0] for member in answer["members"]} == urls
            each.stop()
            each.start()
            each.wait()
            for member in members:
                until(lambda member=member: member.refusal("kv/put", key="YQ==") is None)
                assert member.list_members().keys() == urls
