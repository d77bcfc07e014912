"""etcd's flags, variables and file, as `zkpy etcd` reads them."""

import re

import pytest
from click.testing import CliRunner

from zkpy.base.config_keys import KEYS
from zkpy.base.errors import ConfigError
from zkpy.base.membership import parse_configuration
from zkpy.cli.etcd import etcd
from zkpy.config import etcd_flags
from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_members import MemberList, number_members
from zkpy.config.etcd_settings import load_flags

THREE = "--name=b --initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380"
LISTEN = "--listen-peer-urls=http://0.0.0.0:2380"
ADVERTISE = "--initial-advertise-peer-urls=http://a:2380"
PUBLISHED = "--listen-peer-urls=https://a:1 --initial-cluster=default=https://a:2"
PEER_FILES = "--peer-cert-file=p.crt --peer-key-file=p.key --peer-trusted-ca-file=ca.crt"
SECURE = "--listen-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --key-file=s.key"


@pytest.fixture(autouse=True)
def in_an_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def load(flags="", **variables):
    return load_flags(read_flags(flags.split(), variables))


def test_without_flags_only_etcds_port_is_open(tmp_path):
    config = load()
    assert [str(url) for url in config.etcd.urls] == ["http://localhost:2379"]
    assert (config.client, config.secure, config.admin.address) == (None, None, None)
    assert (config.data_dir, config.warnings) == (str(tmp_path / "default.etcd"), ())


def test_keys_of_zoo_cfg_open_further_ports():
    config = load("-D clientPort=2181 -Dadmin.serverPort=9090")
    assert (config.client.port, config.admin.address.port) == (2181, 9090)


@pytest.mark.parametrize("flags", ["--max-txn-ops=7", "--max-txn-ops 7", "-max-txn-ops 7"])
def test_a_flag_is_written_as_for_go_and_wins_over_its_variable(flags):
    assert load(flags, ETCD_MAX_TXN_OPS="9").limits.etcd_operations_max == 7


def test_each_flag_with_a_key_names_a_known_one():
    assert set(etcd_flags.KEYS_OF_FLAGS.values()) <= set(KEYS)
    assert set(etcd_flags.SWITCHES) <= etcd_flags.KNOWN


def test_limits_take_etcds_values():
    config = load(
        "--quota-backend-bytes=8589934592 --auto-compaction-mode=revision --auth-token-ttl=60 "
        "--auto-compaction-retention=1000 --election-timeout=5000 --log-level=warn"
    )
    assert (config.limits.failover_ms, config.limits.etcd_token_s) == (5000, 60)
    assert config.given.value("maxDataBytes") == 8 << 30 and not config.warnings


def test_one_warning_names_all_that_has_no_effect():
    flags = "--snapshot-count 5000 --experimental-initial-corrupt-check --auto-tls=false"
    flags += " --pre-vote --debug=false"
    links = {"ETCD_PORT": "tcp://10.0.0.1:2379", "ETCD_SERVICE_HOST": "10.0.0.1"}
    config = load(f"{flags} --watch-progress-notify-interval=5s", ETCD_NAEM="a", **links)
    assert config.warnings == (
        "these have no effect on zkpy: --snapshot-count, --experimental-initial-corrupt-check, "
        "ETCD_NAEM",
    )


@pytest.mark.parametrize(("ttl", "seconds"), [(",ttl=1m30s", 90), (",ttl=soon", 60), ("", 60)])
def test_tokens_do_not_last_longer_than_etcds_signed_ones(ttl, seconds):
    config = load(f"--auth-token=jwt,sign-method=RS256{ttl} --auth-token-ttl=60")
    assert config.limits.etcd_token_s == seconds and "--auth-token" in config.warnings[0]


def test_members_become_server_lines():
    config = load(
        f"{THREE} --listen-peer-urls=http://0.0.0.0:2380 --initial-cluster-state=existing"
    )
    assert sorted(spec.text for spec in config.servers) == [
        f"{n}:2380:2380:participant" for n in "abc"
    ]
    assert (config.own.addresses[0].host, config.quorum_host) == ("b", "0.0.0.0")
    assert config.etcd.manages_members and not config.ensemble_autocreate and not config.warnings


@pytest.mark.parametrize(
    ("flags", "has_peer_port"),
    [
        (f"{LISTEN} --initial-cluster=default=http://a:2380", True),
        (f"{LISTEN} {ADVERTISE}", True),
        (f"{LISTEN} {ADVERTISE} --initial-cluster=default=http://10.0.0.1:2380", True),
        (LISTEN, False),
        (ADVERTISE, False),
        (f"{LISTEN} --initial-cluster=default=http://0.0.0.0:2380", False),
        (f"{LISTEN} --initial-cluster=default=http://a:12380", True),
        (f"{LISTEN} --initial-cluster=default=http://a:12380 --peer-client-cert-auth", False),
        (f"{LISTEN},http://b:2380 --initial-cluster=default=http://a:12380", False),
        (PUBLISHED, False),
        (f"{PUBLISHED} {PEER_FILES}", True),
        (f"{LISTEN} --initial-cluster=default=https://a:2380", False),
        (f"{LISTEN},http://0.0.0.0:7001 {ADVERTISE}", False),
    ],
)
def test_a_single_member_opens_its_peer_port_if_others_could_find_it(flags, has_peer_port):
    config = load(flags)
    assert config.is_ensemble == config.etcd.manages_members == has_peer_port
    assert ("--listen-peer-urls" in "".join(config.warnings)) == (
        "--listen-peer-urls" in flags and not has_peer_port
    )


def test_a_member_may_listen_at_another_host_and_port_than_the_others_dial():
    config = load(f"{THREE} --listen-peer-urls=http://10.0.0.2:12380")
    assert [str(each) for each in config.own.addresses] == ["b:2380:2380"]
    assert [str(each) for each in config.find_listening(config.own)] == ["10.0.0.2:12380:12380"]


@pytest.mark.parametrize("own", ["http", "https"])
def test_members_may_have_different_schemes(own):
    flags = THREE.replace("c=http", "c=https").replace("b=http", f"b={own}")
    config = load(f"{flags} {PEER_FILES}")
    assert config.members_tls.key_store.path == "p.crt" and not config.warnings
    assert config.ssl_quorum == config.members_authenticate == (own == "https")
    assert config.trusts_datagrams == (own == "http") and not config.takes_unsigned_votes


def test_a_member_may_dial_with_another_certificate():
    dialling = "--peer-client-cert-file=d.crt --peer-client-key-file=d.key"
    flags = f"{THREE.replace('http', 'https')} {PEER_FILES} {dialling}"
    tls = load(flags).members_tls
    assert (tls.dialling_store.path, tls.dialling_store.key_path) == ("d.crt", "d.key")
    assert tls.client_hostnames
    assert not load(f"{flags} --peer-skip-client-san-verification").members_tls.client_hostnames


def test_only_a_joining_member_may_have_nameless_members_in_its_list():
    flags = "--name=a --initial-cluster=a=http://a:1,=http://b:1"
    assert len(load(f"{flags} --initial-cluster-state=existing").servers) == 2
    with pytest.raises(ConfigError, match="must look like name="):
        load(flags)


def test_the_key_for_changes_of_members_needs_reconfigs():
    with pytest.raises(ConfigError, match="etcdManagesMembers=true: needs reconfigEnabled=true"):
        load("-D etcdManagesMembers=true")


def load_member(name, *names):
    return load(f"--name={name} --initial-cluster=" + ",".join(f"{n}=http://{n}:1" for n in names))


@pytest.mark.parametrize("pattern", ["cp-{}-1", "ip-10-0-{}-5", "etcd-{}", "n{}x", "{}"])
def test_the_id_of_a_member_depends_on_its_name_alone(pattern):
    names = [pattern.format(n) for n in (1, 2, 3)]
    alone = [load_member(name, name).server_id for name in names]
    assert alone == [load_member(name, *names).server_id for name in names]


def test_names_with_one_hash_get_different_ids_whatever_the_order_of_the_list():
    names = [f"n{n}" for n in range(100)]
    ids = number_members(names)
    assert len({number_members([name])[name] for name in names}) < len(set(ids.values())) == 100
    assert number_members(reversed(names)) == ids


def test_certificates_are_separate_files_of_any_name():
    config = load(f"{SECURE} --trusted-ca-file=ca --client-cert-auth --tls-min-version=TLS1.3")
    tls = config.tls
    assert (tls.key_store.path, tls.key_store.key_path) == ("s.crt", "s.key")
    assert (tls.trust_store.kind, tls.client_auth, tls.protocols) == ("PEM", "need", ("TLSv1.3",))
    assert config.etcd.certificate_users and tls.reload and not config.warnings


def test_an_authority_alone_demands_certificates_that_name_no_user():
    config = load(f"{SECURE} --trusted-ca-file=ca")
    assert (config.tls.client_auth, config.etcd.certificate_users) == ("need", False)
    assert load(SECURE).tls.client_auth == "none"


def test_a_file_replaces_flags_and_variables(tmp_path):
    (tmp_path / "etcd.yml").write_bytes(
        b"\xef\xbb\xbfname: 007\r\nwal-dir:\r\nlisten-client-urls: https://10.0.0.1:2379\r\n"
        b"log-outputs: [stderr]\r\npeer-transport-security:\r\n  allowed-cn:\r\n"
        b"client-transport-security:\r\n  cert-file: c\r\n  key-file: k\r\n  auto-tls: false\r\n"
    )
    config = load("--config-file etcd.yml", ETCD_NAME="other")
    assert (config.etcd.name, config.tls.key_store.key_path) == ("007", "k")
    assert config.warnings == ("these have no effect on zkpy: ETCD_NAME",)


@pytest.mark.parametrize("side", ["peer", "client"])
def test_a_protection_in_the_file_stops_the_start(tmp_path, side):
    (tmp_path / "etcd.yml").write_text(f"{side}-transport-security:\n  allowed-cn: [etcd]\n")
    with pytest.raises(ConfigError, match="allowed-cn in etcd.yml: this cannot be"):
        load("--config-file etcd.yml")


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        ("--data-dri=x", "--data-dri is no flag of etcd (did you mean --data-dir?)"),
        ("--name", "--name needs a value"),
        ("--client-cert-auth false", '"false" is no flag'),
        ("--client-cert-auth=maybe", "--client-cert-auth: must be true or false"),
        ("--max-txn-ops=many", "--max-txn-ops: etcdMaxTxnOps must be a whole number"),
        ("--listen-client-urls=127.0.0.1:2379", "--listen-client-urls: the value must be URLs"),
        ("--listen-client-urls=unix://a:1", "zkpy has no Unix sockets"),
        ("--listen-metrics-urls=http://localhost:2379", "2379 is also the etcd port"),
        ("--listen-client-urls=https://a:1", "https needs --cert-file"),
        (f"{SECURE} --client-cert-auth", "https needs --trusted-ca-file"),
        ("--client-cert-auth", "--listen-client-urls has no URL with https"),
        (f"{THREE} --peer-client-cert-auth", "--initial-cluster has no URL with https"),
        (THREE.replace("http", "https"), "https needs --peer-cert-file"),
        (f"{THREE},c=https://c:1", "one member must all use https, or all http"),
        (f"{THREE} --name=d", 'it has no member "d"'),
        (f"{THREE} --initial-advertise-peer-urls=http://c:2380", "has http://b:2380 for b"),
        (f"{THREE} --listen-peer-urls=https://b:1", "with the scheme that the members use"),
        (THREE.replace("//c", "//0.0.0.0"), "cannot connect to http://0.0.0.0:2380"),
        ("--initial-cluster=http://a:2380", "must look like name=https://"),
        ("--auto-tls", "--auto-tls: this cannot be honoured"),
        ("--peer-cert-allowed-cn=etcd", "--peer-cert-allowed-cn: this cannot be honoured"),
        ("--client-crl-file=crl", "ssl.crl=true"),
        ("--discovery-srv=example.org", "name all members in --initial-cluster"),
    ],
)
def test_a_wrong_flag_is_named(flags, said):
    with pytest.raises(ConfigError, match=re.escape(said)):
        load(flags)


def test_the_password_of_bitnamis_image_stops_the_start_and_is_not_shown():
    with pytest.raises(ConfigError, match="ETCD_ROOT_PASSWORD") as refused:
        load(ETCD_ROOT_PASSWORD="hush")
    assert "hush" not in str(refused.value)


def test_a_majority_founds_a_new_cluster():
    assert load(THREE).given.lines["db.autocreate"].value == "true"


@pytest.mark.parametrize("outdated", ["a=http://old:1,c=http://c:1", "b=http://old:1", "nonsense"])
def test_the_initial_cluster_does_not_count_for_a_member_with_data(outdated):
    listed = MemberList(8, parse_configuration("server.7=a:1:1\nserver.8=b:1:1"))
    for own in ("--listen-peer-urls", "--initial-advertise-peer-urls"):
        flags = read_flags(["--name=b", f"--initial-cluster={outdated}", f"{own}=http://b:1"], {})
        config = load_flags(flags, listed)
        assert (config.server_id, str(config.membership)) == (8, str(listed.members))


def test_a_variable_may_name_a_file_with_its_value(tmp_path):
    (tmp_path / "on").write_text("true\n")
    config = load(SECURE, ETCD_TRUSTED_CA_FILE="ca", ETCD_CLIENT_CERT_AUTH_FILE="on")
    assert config.etcd.certificate_users and config.tls.trust_store.path == "ca"


def test_limits_above_zkpys_own_are_lowered():
    config = load("--max-request-bytes=52428800 --max-txn-ops=4294967296")
    limits = config.limits
    assert (limits.etcd_request_bytes_max, limits.etcd_operations_max) == (32 << 20, 100_000)
    assert ["is lowered to" in each for each in config.warnings] == [True, True]


@pytest.mark.parametrize(("flag", "said"), [("-version", "etcd Version: 3"), ("-h", "Usage: ")])
def test_version_and_help_are_asked_for_as_in_go(flag, said):
    assert CliRunner().invoke(etcd, [flag]).output.startswith(said)
