"""A server process on every Python, and with the compiled core; the rest is in test_process.py."""

import json
import signal
import urllib.error
import urllib.request

import pytest

from tests.server.test_process import LIMIT_S, connect, serve, start
from zkpy.config.http import PROMETHEUS
from zkpy.testing.realserver import free_ports

__all__ = ["connect", "start"]  # fixtures


def test_serves_kazoo_and_stops_at_once(start, connect, tmp_path):
    server = serve(start, tmp_path / "data")
    client = connect(server.hosts)
    client.create("/a", b"one", ephemeral=False)
    assert client.get("/a")[0] == b"one"
    assert server.end() == 0
    assert server.text.count("\n") == len(server.lines)
    assert "stopping: SIGTERM" in server.text


def test_all_three_protocols_keep_their_keys_over_a_restart(start, connect, tmp_path):
    etcd, consul = free_ports(2)
    arguments = ("serve", "--port", "0", "--data-dir", str(tmp_path / "data"))
    arguments += (f"-DetcdPort={etcd}", f"-DcatalogPort={consul}", "-Dadmin.enableServer=false")

    def ask(port, method, path, body=None):
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, method=method)
        with urllib.request.urlopen(request, timeout=LIMIT_S) as answer:
            return json.load(answer)

    server = start(*arguments)
    connect(server.hosts).create("/a", b"znode")
    ask(etcd, "POST", "/v3/kv/put", b'{"key": "YQ==", "value": "ZXRjZA=="}')
    assert ask(consul, "PUT", "/v1/kv/a", b'"consul"') is True
    assert ask(consul, "PUT", "/v1/session/create", b'{"TTL": "60s"}')["ID"]
    assert server.end() == 0
    server = start(*arguments)
    assert connect(server.hosts).get("/a")[0] == b"znode"
    assert ask(etcd, "POST", "/v3/kv/range", b'{"key": "YQ=="}')["kvs"][0]["value"] == "ZXRjZA=="
    assert ask(consul, "GET", "/v1/kv/a?raw") == "consul"
    assert len(ask(consul, "GET", "/v1/session/list")) == 1
    assert server.end() == 0


def test_signals_of_administrators_do_not_end_the_server(start, connect, tmp_path):
    server = serve(start, tmp_path)
    client = connect(server.hosts)
    server.process.send_signal(signal.SIGQUIT)
    server.find("(thread MainThread)")
    server.find("(thread zkpy-snapshot)")
    server.find("(Stack for <Task)")
    for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGPIPE):
        server.process.send_signal(number)
    server.find("(SIGUSR2 has no effect)")
    client.create("/a")
    assert server.end() == 0


def test_data_and_session_outlive_a_restart(start, connect, tmp_path):
    config = tmp_path / "zoo.cfg"
    port = free_ports(1)[0]
    config.write_text(
        f"tickTime=2000\ndataDir={tmp_path / 'data'}\nclientPort={port}\n"
        "clientPortAddress=127.0.0.1\n"
    )
    server = start(str(config))
    client = connect(server.hosts)
    client.create("/kept", b"v")
    client.create("/mine", b"", ephemeral=True)
    session = client.client_id
    assert server.end(signal.SIGINT) == 0
    server = start("-Dzookeeper.snapCount=100", str(config))
    assert server.hosts == f"127.0.0.1:{port}"
    assert client.retry(client.get, "/kept")[0] == b"v"
    assert client.client_id == session
    assert client.exists("/mine").ephemeralOwner == session[0]


def test_http_answers_commands_and_metrics(start, connect, tmp_path):
    server = start(
        *("serve", "--port", "0", "--data-dir", str(tmp_path / "data")),
        *("-Dadmin.serverPort=0", "-D4lw.commands.whitelist=srvr,srst"),
        f"-DmetricsProvider.className={PROMETHEUS}",
        *("-DmetricsProvider.httpHost=127.0.0.1", "-DmetricsProvider.httpPort=0"),
        "-DDigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
    )
    client = connect(server.hosts)
    session = str(client.client_id[0])
    client.create("/a", b"12")
    client.create("/mine", ephemeral=True)
    client.get("/a", watch=print)
    client.exists("/b", watch=print)
    commands, metrics = (server.find(rf"{what} on (\S+)\n") for what in ("server", "metrics"))

    def ask(name, data=None):
        with urllib.request.urlopen(f"{commands}/{name}", data, LIMIT_S) as answer:
            return json.load(answer)

    assert ask("ruok") == {"command": "ruok", "error": None}
    assert ask("dump")["session_id_to_ephemeral_paths"] == {session: ["/mine"]}
    assert list(ask("dump")["expiry_time_to_session_ids"].values()) == [[client.client_id[0]]]
    assert ask("watches")["session_id_to_watched_paths"] == {session: ["/a", "/b"]}
    assert ask("wchp")["path_to_session_ids"]["/b"] == [client.client_id[0]]
    assert ask("wchs")["num_total_watches"] == 2
    assert ask("last_snapshot")["zxid"] == "f" * 16
    assert ask("srvr")["server_stats"]["last_processed_zxid"] == client.last_zxid
    (connection,) = ask("cons")["connections"]
    assert connection["session_id"] == client.client_id[0]
    assert ask("mntr")["cnt_updatelatency"] > 0
    with urllib.request.urlopen(metrics, timeout=LIMIT_S) as answer:
        text = answer.read().decode()
    assert "\nznode_count 6.0\n" in text and "\nephemerals_count 1.0\n" in text
    with pytest.raises(urllib.error.HTTPError) as refused:
        ask("srst")
    with refused.value as error:
        assert error.code == 405
    assert ask("srst", b"") == {"command": "stat_reset", "error": None}
    assert ask("mntr")["cnt_updatelatency"] == 0
    with pytest.raises(urllib.error.HTTPError) as refused:
        ask("crst", b"")
    with refused.value as error:
        assert error.code == 403
    assert server.end() == 0
