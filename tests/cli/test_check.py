"""`zkpy check`: what a server would make of a zoo.cfg."""

import re

import pytest
from click.testing import CliRunner

from tests.server.authority import Authority
from zkpy.cli.main import zkpy
from zkpy.config.http import PROMETHEUS


@pytest.fixture
def zoo(tmp_path):
    path = tmp_path / "zoo.cfg"
    path.write_text(f"dataDir={tmp_path}/data\nclientPort=2181\n")
    return path


def check(zoo, more="", *arguments):
    zoo.write_text(zoo.read_text() + more)
    return CliRunner().invoke(zkpy, ["check", str(zoo), *arguments])


def test_settings_come_with_the_line_that_gives_them(zoo):
    said = check(zoo, "snapCount=5\n", "-DsnapCount=7", "--port", "99")
    assert said.exit_code == 0
    shown = [line.split() for line in said.stdout.partition("\n\n")[0].splitlines()]
    assert shown == [
        [f"dataDir={zoo.parent}/data", f"{zoo}:1"],
        ["clientPort=99", "--port"],
        ["snapCount=7", "-D"],
        ["tickTime=3000", "default"],
    ]
    assert said.stdout.splitlines()[-1] == (
        f"ok (warnings: 2): a server alone, clients on *:99, data in {zoo.parent}/data"
    )


def test_a_setting_is_shown_as_it_counts(zoo):
    said = check(zoo, "enforceQuota=on\nsnapCount=1\njute.maxbuffer=99999999\nleaderServes=no\n")
    assert said.exit_code == 0
    shown = [line.split()[0] for line in said.stdout.splitlines() if line]
    assert shown[2:5] == ["enforceQuota=false", "snapCount=2", "jute.maxbuffer=50331648"]
    assert "leaderServes" not in said.stdout, "it has no effect on a server alone"
    assert f"warning: {zoo}:6: leaderServes has no effect" in said.stderr
    assert said.stdout.splitlines()[-1].startswith("ok (warnings: 5): ")


def test_all_shows_the_defaults_too(zoo):
    lines = check(zoo, "", "--all").stdout.splitlines()
    assert ["globalOutstandingLimit=1000", "default"] in [line.split() for line in lines]


def test_secrets_are_not_shown(zoo):
    said = check(
        zoo,
        "DigestAuthenticationProvider.superDigest=super:sesame\n"
        "DigestAuthenticationProvider.enabled=true\n",
    )
    assert "superDigest=***" in said.output and "sesame" not in said.output
    assert "Provider.enabled=true" in said.output


def test_options_of_the_jvm_have_no_effect(zoo):
    said = check(zoo, "", "-Xmx1g", "-Dcom.sun.management.jmxremote")
    assert said.exit_code == 0
    assert "zkpy: -Xmx1g has no effect: it is an option of the JVM" in said.stderr


def test_what_a_server_refuses_is_exit_code_1(zoo):
    said = check(zoo, "syncLimit=5)\n")
    assert (said.exit_code, said.stdout) == (1, "")
    assert said.stderr.startswith(f"zkpy: {zoo}:3: syncLimit must be a whole number")


def test_a_certificate_that_is_missing_is_found(zoo):
    line = f"secureClientPort=1\nssl.clientAuth=none\nssl.keyStore.location={zoo.parent}/none.pem\n"
    said = check(zoo, line)
    assert said.exit_code == 1 and "none.pem" in said.stderr


def test_a_key_table_of_kerberos_that_is_missing_is_found(zoo):
    jaas = zoo.parent / "jaas.conf"
    module = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/none"'
    login = f'{module} principal="zk/a@B";'
    jaas.write_text(f"QuorumServer {{ {login} }}; QuorumLearner {{ {login} }};")
    (zoo.parent / "data").mkdir()
    (zoo.parent / "data" / "myid").write_text("1")
    more = "server.1=a:1:2\nserver.2=b:1:2\nquorum.auth.enableSasl=true\n"
    said = check(zoo, f"{more}java.security.auth.login.config={jaas}\n")
    assert said.exit_code == 1
    assert "/none: this key table does not" in said.stderr or "needs the package" in said.stderr


def test_a_data_directory_of_zookeeper_is_refused_as_at_a_start(zoo):
    (zoo.parent / "data" / "version-2").mkdir(parents=True)
    said = check(zoo)
    assert said.exit_code == 1 and "let `zkpy import` read this one" in said.stderr


def test_nothing_is_made_and_no_server_is_imported(zoo):
    before = sorted(zoo.parent.iterdir())
    assert check(zoo).exit_code == 0
    assert sorted(zoo.parent.iterdir()) == before


def test_a_member_says_who_votes(zoo):
    (zoo.parent / "data").mkdir()
    (zoo.parent / "data" / "myid").write_text("2\n")
    lines = "".join(f"server.{n}=zk{n}:2888:3888\n" for n in (1, 2, 3))
    said = check(zoo, lines)
    assert "ok: server 2 of an ensemble with voters 1 2 3, clients on *:2181" in said.stdout


def table_of(zoo, more):
    """Port -> who can connect, and the lines below the table."""
    said = check(zoo, more)
    assert said.exit_code == 0, said.output
    _, *lines = said.stdout.split("\n\n")[1].splitlines()
    rows = [re.split(r"  +", line) for line in lines if not line.startswith("To ")]
    return {row[0]: row[2] for row in rows}, [line for line in lines if line.startswith("To ")]


ALL_PORTS = """
etcdPort=2379
etcdAddress=0.0.0.0
catalogPort=8500
initLimit=5
syncLimit=2
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
"""


def test_the_table_says_who_can_use_each_port_and_its_remedies_close_them(zoo, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "myid").write_text("1")
    who, remedies = table_of(zoo, ALL_PORTS)
    assert who == dict.fromkeys(("ZooKeeper", "etcd", "members", "elections"), "anyone") | {
        "Consul": "this machine",
        "admin": "this machine",
    }
    assert remedies == [
        "To keep strangers from ZooKeeper, etcd, members, elections: "
        "set tls.certFile, tls.keyFile and tls.caFile.",
    ]
    authority = Authority(tmp_path)
    files = f"tls.certFile={authority.issue().save('server')}\ntls.caFile={authority.path}\n"
    who, remedies = table_of(zoo, files)
    assert who["etcd"] == who["members"] == "anyone with a certificate" and remedies == []
    assert table_of(zoo, "tls.clientAuth=none\n")[1] == [
        "To keep strangers from ZooKeeper, etcd: set tls.clientAuth=need."
    ]


def test_a_required_digest_login_keeps_no_stranger_out(zoo):
    lines = "etcdPort=2379\nenforce.auth.enabled=true\nenforce.auth.schemes=digest\n"
    who, remedies = table_of(zoo, lines)
    assert (who["ZooKeeper"], who["etcd"]) == ("anyone", "this machine with a login")
    assert len(remedies) == 1 and "under any digest name" in check(zoo).stdout


def one_certificate(tmp_path):
    authority = Authority(tmp_path)
    return f"tls.certFile={authority.issue().save('server')}\ntls.caFile={authority.path}\n"


def test_the_remedy_for_a_url_of_etcd_names_its_scheme(zoo, tmp_path):
    https = "write https:// in etcdListenUrls (--listen-client-urls)."
    assert table_of(zoo, "etcdListenUrls=http://0.0.0.0:2379\n")[1][1].endswith(f"and {https}")
    assert table_of(zoo, one_certificate(tmp_path))[1] == [f"To keep strangers from etcd: {https}"]
    zoo.write_text(zoo.read_text().replace("http://", "https://"))
    assert table_of(zoo, "")[1] == []


def test_the_remedy_names_the_key_that_wins_over_the_one_certificate(zoo, tmp_path):
    assert table_of(zoo, f"{one_certificate(tmp_path)}ssl.clientAuth=none\n")[1] == [
        "To keep strangers from ZooKeeper: set ssl.clientAuth=need."
    ]


def test_etcds_probes_ask_for_a_certificate_only_if_the_port_for_metrics_does(zoo, tmp_path):
    lines = (
        "etcdPort=2379\netcdMetricsUrls=https://0.0.0.0:2381\n"
        f"metricsProvider.className={PROMETHEUS}\nmetricsProvider.httpsPort=7001\n"
        "metricsProvider.ssl.need.client.auth=false\n"
    )
    assert table_of(zoo, one_certificate(tmp_path) + lines)[0]["etcd's probes"] == "anyone"
