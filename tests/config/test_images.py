"""The variables of ZooKeeper's container images, as `zkpy serve` reads them."""

import logging
import os

import pytest

from zkpy.base.errors import ConfigError
from zkpy.cli.serve import load_config

LINES = " ".join(f"server.{n}=zk{n}:2888:3888;2182" for n in (1, 2, 3))
HOSTS = [f"zk{n}:2888:3888" for n in (1, 2, 3)]


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def load(*properties, file=None, **variables):
        monkeypatch.setattr(os, "environ", variables)
        return load_config(file, None, None, properties)

    return load


@pytest.mark.parametrize(
    "variables",
    [
        {"ZOO_MY_ID": "2", "ZOO_SERVERS": LINES},
        {"ZOO_MY_ID": "2\n", "ZOO_SERVERS": LINES.replace(" ", "\n  ")},
        {"ZOO_SERVER_ID": "2", "ZOO_SERVERS": ",".join(HOSTS), "ZOO_PORT_NUMBER": "2182"},
        {
            "ZOO_SERVER_ID": "2",
            "ZOO_SERVERS": " ".join(f"{HOSTS[n - 1]}::{n}" for n in (3, 1, 2)),
            "ZOO_PORT_NUMBER": "2182",
            "ZOO_ENABLE_AUTH": "no",
        },
        {
            "ZOOKEEPER_SERVER_ID": "2",
            "ZOOKEEPER_SERVERS": ";".join(HOSTS),
            "ZOOKEEPER_CLIENT_PORT": "2182",
            "ZOOKEEPER_PORT": "tcp://10.0.0.1:2181",
            "ZOOKEEPER_SERVICE_HOST": "10.0.0.1",
        },
    ],
    ids=["official", "in lines", "Bitnami", "Bitnami with ids", "Confluent in Kubernetes"],
)
def test_each_image_names_an_ensemble(load, variables):
    config = load("clientPortAddress=0.0.0.0", **variables)
    assert [spec.addresses[0].host for spec in config.servers] == ["zk1", "zk2", "zk3"]
    assert (config.own.addresses[0].host, config.client.port, config.warnings) == ("zk2", 2182, ())


def test_other_variables_are_keys_and_options_win(load):
    config = load(
        "syncLimit=9",
        ZOO_TICK_TIME="500",
        ZOO_SYNC_LIMIT="2",
        ZOO_4LW_COMMANDS_WHITELIST="ruok, srvr",
        ZOO_ADMINSERVER_ENABLED="false",
        ZOO_CFG_EXTRA="etcdPort=2379 snapCount=77",
        JVMFLAGS="-Xmx1g -Djute.maxbuffer=4000 -Dzookeeper.extendedTypesEnabled=true -Dlog4j=x",
    )
    limits = config.limits
    assert (limits.tick_ms, limits.sync_ticks, limits.snap_entries) == (500, 9, 77)
    assert (limits.frame_bytes_max, config.extended_types) == (4000, True)
    assert (config.four_letter_words, config.admin.address) == (("ruok", "srvr"), None)


def test_one_warning_names_the_variables_without_effect(load):
    assert load(ZOO_SERVRES="a", ZOO_HEAP_SIZE="1", ETCD_NAME="a").warnings == (
        "these variables have no effect: ZOO_HEAP_SIZE, ZOO_SERVRES, "
        "ETCD_NAME (only `zkpy etcd` reads it)",
    )


def test_a_mounted_file_replaces_all_variables_but_the_id(load, tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\n" + LINES.replace(" ", "\n"))
    config = load(ZOO_CONF_DIR=".", ZOO_MY_ID="3", ZOO_TICK_TIME="7")
    assert (config.server_id, config.limits.tick_ms) == (3, 3000)
    assert config.warnings == ("these variables have no effect beside ./zoo.cfg: ZOO_TICK_TIME",)


def test_a_volume_of_another_image_gets_the_data(load, monkeypatch):
    assert load(ZKPY_DATA_DIR="/data").data_dir == "/data"
    monkeypatch.setattr(os.path, "ismount", "/bitnami/zookeeper".__eq__)
    assert load(ZKPY_DATA_DIR="/data").data_dir == "/bitnami/zookeeper/data"
    assert load(ZKPY_DATA_DIR="/data", ZOO_DATA_DIR="/other").data_dir == "/other"


@pytest.mark.parametrize(
    ("variables", "said"),
    [
        ({"ZOO_SERVERS": LINES.partition(" ")[2]}, "set the number of this one in ZOO_MY_ID"),
        ({"ZOO_SERVERS_FILE": "gone"}, "ZOO_SERVERS_FILE: gone: cannot read the file"),
        ({"ZOO_SERVERS": LINES, "ZOO_MY_ID": "4"}, "ZOO_MY_ID says that this is server 4"),
        ({"ZOO_SERVERS": f'"{LINES}"', "ZOO_MY_ID": "1"}, "ZOO_SERVERS: .* must look like"),
        ({"ZOO_MY_ID": "${ID}"}, "ZOO_MY_ID: serverId must be a whole number"),
        ({"ZOO_ENABLE_AUTH": "yes"}, "ZOO_ENABLE_AUTH: this cannot be honoured"),
    ],
)
def test_a_wrong_variable_is_named(load, variables, said):
    with pytest.raises(ConfigError, match=said):
        load(**variables)


def test_an_id_that_contradicts_myid_is_refused(load, tmp_path):
    (tmp_path / "myid").write_text("1\n")
    with pytest.raises(ConfigError, match="ZOO_MY_ID: serverId=2: the file myid .* says 1"):
        load(ZOO_DATA_DIR=str(tmp_path), ZOO_MY_ID="2", ZOO_SERVERS=LINES)


def test_confluents_secure_port_is_the_only_one(load):
    config = load(
        ZOOKEEPER_SECURE_CLIENT_PORT="2182",
        ZOOKEEPER_SSL_KEYSTORE_LOCATION="keys.jks",
        ZOOKEEPER_SSL_CLIENT_AUTH="none",
    )
    assert (config.client, config.secure.port) == (None, 2182)


def test_the_variables_of_clients_are_no_settings(load):
    config = load(ZOOKEEPER_SERVERS="zk1:2181,[fd00::1:2]:2181", ZOOKEEPER_HOSTS="zk1:2181")
    assert (config.servers, config.warnings) == ((), ())


@pytest.mark.parametrize(
    "variables",
    [
        {"ZOOKEEPER_HOST": "zk", "ZOOKEEPER_PORT": "2999", "ZOOKEEPER_URL": "zookeeper://zk:2999"},
        {"ZOOKEEPER_HOME": "/opt/zk", "ZOOKEEPER_VERSION": "3.9.5", "ZOOKEEPER_DATA_DIR": "/zk"},
        {"ZOOKEEPER_CLIENT_PORT": "tcp://10.0.0.1:2181", "ZOOKEEPER_SSL_CLIENT_AUTH": "yes"},
        {"ZOOKEEPER_PORT": "tcp://10.0.0.1:2181", "ETCD_PORT": "tcp://10.0.0.1:2379"},
        {"JVMFLAGS": "-Dzookeeper.skipACL=yes -Djava.security.auth.login.config=client.conf"},
    ],
)
def test_the_shell_or_pod_of_a_client_changes_nothing(load, variables):
    assert load(**variables) == load()


def test_the_image_reads_options_for_the_jvm_without_other_variables(load):
    assert load(ZKPY_DATA_DIR="/data", JVMFLAGS="-Dzookeeper.skipACL=yes").access.skip_acl


def test_variables_that_a_file_replaces_do_not_stop_the_start(load, tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\n")
    config = load(file="zoo.cfg", ZOO_SERVERS="a=b", ZOO_CFG_EXTRA="c")
    assert config.warnings[0].endswith("beside zoo.cfg: ZOO_CFG_EXTRA, ZOO_SERVERS")


@pytest.mark.parametrize("listed", ["", "0.0.0.0:", "10.0.0.1:"])
def test_a_variable_does_not_widen_an_address_on_the_command_line(load, listed):
    config = load(
        "clientPortAddress=127.0.0.1",
        "quorumListenAddress=127.0.0.1",
        ZOO_MY_ID="1",
        ZOO_SERVERS=LINES.replace(";", f";{listed}", 1),
        ZOO_LISTEN_ALLIPS_ENABLED="yes",
    )
    assert (str(config.client), config.quorum_on_all_addresses) == ("127.0.0.1:2182", False)
    assert "quorumListenOnAllIPs has no effect: -D sets quorumListenAddress" in config.warnings[0]


def test_a_member_without_an_id_is_the_first(load):
    config = load(ZOO_SERVERS=",".join(HOSTS))
    assert config.server_id == 1 and "so this is server 1" in config.warnings[0]


def test_bitnami_sets_any_key_after_all_others(load):
    config = load(ZOO_CFG_tickTime="500", ZOO_TICK_TIME="7", ZOO_CFG_admin_serverPort="9090")
    assert (config.limits.tick_ms, config.admin.address.port, config.warnings) == (500, 9090, ())
    assert load(ZOO_CFG_SNAP_COUNT="77").limits.snap_entries == 77
    assert "ZOO_CFG_my_key: my.key" in load(ZOO_CFG_my_key="1").warnings[0]


def test_bitnami_takes_values_from_files(load, tmp_path):
    (tmp_path / "secret").write_text("hush\n")
    config = load(
        ZOO_TLS_CLIENT_ENABLE="true",
        ZOO_TLS_CLIENT_AUTH="none",
        ZOO_TLS_CLIENT_KEYSTORE_FILE="keys",
        ZOO_TLS_CLIENT_KEYSTORE_TYPE="JKS",
        ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE="secret",
    )
    store = config.tls.key_store
    assert (store.path, store.kind, store.password, config.warnings) == ("keys", "JKS", "hush", ())


@pytest.mark.parametrize("switch", [{}, {"ZOO_TLS_CLIENT_ENABLE": "false"}])
def test_the_port_for_tls_stays_closed_while_tls_is_off(load, switch):
    config = load(ZOO_TLS_PORT_NUMBER="3181", **switch)
    assert config.secure is None and "ZOO_TLS_PORT_NUMBER" in config.warnings[0]


@pytest.mark.parametrize("variables", [{"ZOO_LOG_LEVEL": "WARN"}, {"ZOO_LOG4J_PROP": "WARN,FILE"}])
def test_the_level_of_the_log_holds_beside_a_file_too(load, tmp_path, variables):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\n")
    for config in (load(**variables), load(file="zoo.cfg", **variables)):
        assert (config.log.level, config.warnings) == (logging.WARNING, ())
