"""Members under etcd's flags whose peer ports are published, or change from http to https."""

import socket
from contextlib import closing

import pytest

from tests.server.etcd.members import HOST, Cluster
from tests.waiting import until
from zkpy.base.errors import ConfigError
from zkpy.cli.etcd import load_config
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


def test_a_member_with_http_joins_members_with_https(tmp_path):
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.members
        first.forget_the_others()
        first.start()
        first.wait()
        first.add(second)
        https, second.peer_url = second.peer_url, second.peer_url.replace("https", "http")
        second.first_flags = [each.replace(https, second.peer_url) for each in second.first_flags]
        second.start(PLAIN, "--peer-cert-file=")
        second.until(lambda _: any("does it take only TLS?" in line for line in second.lines))
        second.stop()
        second.start(PLAIN)
        second.wait()


def test_a_member_with_http_does_without_a_certificate_that_it_cannot_use(tmp_path):
    mistake = "--peer-key-file=absent"
    (member,) = Cluster(tmp_path, 1).members
    member.peer_url = member.peer_url.replace("https", "http")
    assert load_config((*member.flags, PLAIN)).members_tls is not None
    config = load_config((*member.flags, PLAIN, mistake))
    assert config.is_ensemble and config.members_tls is None
    assert "cannot reach members with https" in config.warnings[0]
    assert mistake.partition("=")[0] in config.warnings[0]


def test_a_member_with_https_does_not(tmp_path):
    (member,) = Cluster(tmp_path, 1).members
    with pytest.raises(ConfigError, match="https needs --peer-key-file"):
        load_config((*member.flags, "--peer-key-file="))


@pytest.mark.parametrize(("given", "missing"), [("key", "cert"), ("cert", "key")])
def test_half_of_a_certificate_for_dialling_has_no_effect(tmp_path, given, missing):
    (member,) = Cluster(tmp_path, 1).members
    config = load_config((*member.flags, f"--peer-client-{given}-file=alone"))
    assert config.ssl_quorum
    assert f"-{given}-file (without --peer-client-{missing}-file)" in config.warnings[0]


@pytest.mark.parametrize("obstacle", ["none", "port", "certificate"])
def test_a_single_member_starts_without_a_published_port_that_it_cannot_open(tmp_path, obstacle):
    (member,) = Cluster(tmp_path, 1).members
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        if obstacle != "port":
            other.close()
        more = ["--peer-key-file=absent"] * (obstacle == "certificate")
        config = load_config((*member.flags, f"--listen-peer-urls=https://127.0.0.1:{port}", *more))
    assert config.is_ensemble == (obstacle == "none")
    assert ("the peer port stays closed" in config.warnings[0]) == (obstacle != "none")
