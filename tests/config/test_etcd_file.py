"""etcd's YAML file in the forms with which etcd 3.6 starts."""

import json
import re

import pytest

from zkpy.base.errors import ConfigError
from zkpy.config.etcd_flags import read_flags
from zkpy.config.etcd_settings import load_flags

HTTPS = "listen-client-urls: https://10.0.0.1:2379\n"
SHARED = "x-tls: &tls {trusted-ca-file: ca, client-cert-auth: true, cert-file: p, key-file: k}\n"
CLIENTS = "client-transport-security"


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def load(text, flags="--config-file=etcd.yml", **variables):
        (tmp_path / "etcd.yml").write_text(text)
        return load_flags(read_flags(flags.split(), variables))

    return load


@pytest.mark.parametrize(
    "section",
    [
        f"{CLIENTS}:\n  <<: *tls\n  cert-file: s\n",
        f"{CLIENTS}: {{<<: [{{cert-file: s}}, *tls]}}\n",
        f"{CLIENTS}: {{<<: *tls, cert-file: s, Client-Cert-Auth: no}}\nclient-cert-auth: no\n",
        f"<<: {{{CLIENTS}: {{<<: *tls, cert-file: s}}}}\n",
        "Client-Transport-Security:\n"
        "  {Cert-File: s, Key-File: k, TRUSTED-CA-FILE: a, Client-Cert-Auth: y}",
    ],
)
def test_the_demand_for_certificates_holds_in_every_form(load, section):
    config = load(HTTPS + SHARED + section)
    assert (config.tls.client_auth, config.tls.key_store.path) == ("need", "s")
    assert config.etcd.certificate_users


@pytest.mark.parametrize(
    "text",
    [
        "Data-Dir: d\nwal-dir: Null\nquota-backend-bytes: 8_000_000\n---\n",
        "data-dir: d\nwal-dir: NULL\nquota-backend-bytes: 8.0e+06\nforce-new-cluster: no\n",
        "<<: {data-dir: d, quota-backend-bytes: 8e6}\npeer-transport-security: {auto-tls: off}\n",
        "---\ndata-dir:\td\nquota-backend-bytes: 0x7a1200\nclient-transport-security:\n...\n",
        "data-dir: d\nquota-backend-bytes: 036411000\n",
        json.dumps({"data-dir": "d", "quota-backend-bytes": 8000000, "wal-dir": None}, indent="\t"),
    ],
)
def test_scalars_and_keys_mean_what_they_mean_to_etcd(load, tmp_path, text):
    config = load(text)
    assert config.data_dir == config.log_dir == str(tmp_path / "d")
    assert (config.given.value("maxDataBytes"), config.warnings) == (8_000_000, ())


def test_values_that_ask_for_nothing_get_no_warning(load):
    config = load(
        "snapshot-count: 10000\nproxy: off\nenable-grpc-gateway: false\nenable-pprof: false\n"
        f"{CLIENTS}: {{client-cert-auth: false, ca-file: }}\n"
        "peer-transport-security: {peer-client-cert-auth: false}\n"
    )
    assert config.warnings == ("these have no effect on zkpy: enable-grpc-gateway in etcd.yml",)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"{CLIENTS}: {{client-cert-auht: true}}", f"does not know client-cert-auht in {CLIENTS}"),
        (f"{CLIENTS}: {{ca-file: ca}}", "does not know ca-file"),
        (f"{CLIENTS}: {{'<<': {{client-cert-auth: true}}}}", "does not know <<"),
        (f"{CLIENTS}:\n- client-cert-auth: true", "must have indented lines"),
        ("client_transport_security: {client-cert-auth: true}", f"did you mean {CLIENTS}?"),
        (f"{SHARED}{CLIENTS}:\n  client-cert-auth: false\n  <<: *tls", ":3: the YAML cannot be"),
        (f"name: a\n---\n{CLIENTS}: {{client-cert-auth: true}}", "after the line `---`"),
        ("name: a\ndata-dir: b: c\n", "etcd.yml:2: the YAML cannot be read: mapping values"),
        ("name: \x07", "etcd.yml: the YAML cannot be read: unacceptable character"),
        ("max-txn-ops: 1.5", "must be a whole number"),
        ("data-dir: {a: b}", "data-dir in etcd.yml: must be one value"),
        ("", "must have lines such as"),
    ],
)
def test_a_file_that_may_mean_something_else_is_refused(load, text, said):
    with pytest.raises(ConfigError, match=re.escape(said)):
        load(text)


def test_a_unix_socket_is_refused_without_advice_on_paths(load):
    with pytest.raises(ConfigError, match="zkpy has no Unix sockets$"):
        load("listen-client-urls: unix://a:1")


def test_a_file_from_a_variable_does_not_replace_an_address_on_the_command_line(load):
    wide, flag = "listen-client-urls: http://0.0.0.0:1", "--listen-client-urls=http://127.0.0.1:1"
    with pytest.raises(ConfigError, match="--listen-client-urls: ETCD_CONFIG_FILE replaces it"):
        load(wide, flag, ETCD_CONFIG_FILE="etcd.yml")
    assert load(wide, f"{flag} --config-file=etcd.yml").etcd.address.host == ""
