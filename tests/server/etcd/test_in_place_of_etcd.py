"""`zkpy etcd` with kubeadm's flags: ports, probes, the list of members, HTTP/2 and WebSockets."""

import json
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from tests import debian
from tests.server.etcd.members import HOST, SECOND_HOST, ZKPY, Cluster, ask
from tests.waiting import until
from zkpy.config import load

pytestmark = pytest.mark.served

A, B = "YQ==", "Yg=="
OUTER = ["https://etcd.example.org:443", "https://[fd00::1]:2379"]
SLOW_MACHINE = "writing a batch to the log took|not serving yet after"


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("one"), 1) as cluster:
        cluster.start("--max-request-bytes=4000000", f"--advertise-client-urls={','.join(OUTER)}")
        yield cluster.members[0]


def find_listening_ports(pid):
    own = set()
    for path in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # The server has closed the descriptor meanwhile.
            own.add(path.readlink().name)
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    listening = [row for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in own]
    return sorted(int(row[1].rpartition(":")[2], 16) for row in listening)


def test_only_the_ports_in_the_flags_are_open(member):
    assert member.call("kv/range", SECOND_HOST, key=A)["header"]
    until(lambda: f"etcd's API on {member.url}" in member.log.read_text())
    # The kernel's table may skip or repeat a row while other processes open and close ports.
    expected = sorted([member.port, member.port, member.peer_port, member.metrics_port])
    until(lambda: find_listening_ports(member.process.pid) == expected)
    warnings = re.findall(r"WARNING +(.*)", member.log.read_text())
    (warning,) = [each for each in warnings if not re.match(SLOW_MACHINE, each)]
    assert warning.endswith("no effect on zkpy: --feature-gates")


def test_a_client_without_a_certificate_gets_probes_alone(member):
    stranger = member.cluster.authority.client()
    assert ask(member.port, "/health", tls=stranger) == (0, "")
    assert ask(member.metrics_port, "/v3/kv/range", {"key": A})[0] != 200
    assert "\netcd_server_has_leader 1" in member.probe("/metrics")[1]


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("/livez?verbose", 200, "[+]serializable_read ok\nok\n"),
        ("/livez/serializable_read", 200, "ok\n"),
        ("/readyz/linearizable_read?verbose", 200, "[+]linearizable_read ok\nok\n"),
        ("/livez/linearizable_read", 404, "404 page not found\n"),
        ("/health", 200, '{"health":"true","reason":""}'),
    ],
)
def test_probes_answer_as_in_etcd(member, path, status, text):
    assert member.probe(path) == ask(member.port, path, tls=member.cluster.tls) == (status, text)


def test_the_list_of_members_has_name_and_advertised_urls(member):
    (listed,) = member.call("cluster/member/list")["members"]
    assert (listed["name"], listed["clientURLs"]) == ("north", OUTER)


def test_the_printed_file_means_the_same(member, tmp_path):
    printed = subprocess.run([*ZKPY, "--print-config", *member.flags], capture_output=True).stdout
    (tmp_path / "zoo.cfg").write_bytes(printed)
    config = load(str(tmp_path / "zoo.cfg"))
    assert (config.data_dir, config.warnings) == (f"{member.data}/member/snap/db", ())
    assert str(config.etcd.urls[1]) == member.url


def test_http2_is_preferred_and_carries_json(member):
    if not debian.install("curl", lambda: shutil.which("curl")):
        pytest.skip("curl is missing: apt-get install curl")
    certificate, key = member.cluster.client_files
    curl = ["curl", "-s", "--noproxy", "*", "--cacert", member.cluster.authority.path]
    curl += ["--cert", certificate, "--key", key, "-w", "\n%{http_version} %{http_code}"]

    def run(path, body=None):
        post = [] if body is None else ["--data-binary", "@-"]
        command = [*curl, *post, member.url + path]
        done = subprocess.run(command, input=json.dumps(body), capture_output=True, text=True)
        return done.stdout.rpartition("\n")[::2]

    assert run("/health") == ('{"health":"true","reason":""}', "2 200")
    assert run("/v3/kv/put", {"key": "bG9uZw==", "value": "A" * 4_000_000})[1] == "2 200"
    assert (
        json.loads(run("/v3/kv/range", {"key": "bG9uZw=="})[0])["kvs"][0]["value"]
        == "A" * 4_000_000
    )
    assert run("/v3/kv/put", {"key": A, "value": "A" * 7_000_000})[1] == "2 413"
    assert run("/other")[1] == "2 404"


def open_websocket(member, route, **options):
    url = f"wss://{HOST}:{member.port}/v3/{route}"
    return connect(url, ssl=member.cluster.tls, max_size=None, **options)


def test_watches_come_and_go_on_one_websocket(member):
    def hear():
        return json.loads(link.recv(30))["result"]

    with open_websocket(member, "watch", origin=member.url) as link:
        for key in (A, B):
            link.send(json.dumps({"create_request": {"key": key}}))
            assert hear()["created"]
        member.call("kv/put", key=B, value="A" * 400_000)
        heard = hear()
        assert (heard["watch_id"], len(heard["events"][0]["kv"]["value"])) == ("1", 400_000)
        link.send(['{"cancel_request":', ' {"watch_id": 1}}'])
        assert hear()["canceled"] and link.ping().wait(30)
    until(lambda: "etcd_debugging_mvcc_watcher_total 0" in member.probe("/metrics")[1])


@pytest.mark.parametrize(
    ("route", "sent", "field"), [("kv/range", {"key": A}, "header"), ("watch", "a", "error")]
)
def test_a_websocket_closes_after_the_last_answer(member, route, sent, field):
    with open_websocket(member, route) as link:
        link.send(json.dumps(sent))
        assert field in json.loads(link.recv(30))
        with pytest.raises(ConnectionClosed, match="1000"):
            link.recv(30)


def test_a_web_page_gets_no_websocket(member):
    with pytest.raises(InvalidStatus, match="403"):
        open_websocket(member, "watch", origin="https://example.org")


@pytest.mark.slow
def test_three_members_are_one_cluster_and_the_last_stays_alive(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        cluster.start()
        first, *others = cluster.members
        first.call("kv/put", key=A, value=B)
        assert others[1].call("kv/range", key=A)["kvs"][0]["value"] == B

        def list_members():
            listed = first.call("cluster/member/list")["members"]
            return {m.get("name"): m["peerURLs"] + m.get("clientURLs", []) for m in listed}

        until(lambda: list_members() == {m.name: [m.peer_url, m.url] for m in cluster.members})
        for each in others:
            each.stop()
        assert first.probe("/health")[0] == 503
        status, text = first.probe("/readyz")
        assert status == 503 and "[-]linearizable_read failed" in text
        for path in ("/livez", "/health?serializable=true", "/readyz?exclude=linearizable_read"):
            assert first.probe(path)[0] == 200
