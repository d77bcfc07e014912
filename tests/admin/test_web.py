"""The answers to HTTP requests, and the requests that are refused."""

import json
from itertools import pairwise

import attrs
import pytest

from tests.admin.test_admin import CONFIG, CONNECTIONS, SESSION, STATUS, FakeTables, make_view
from tests.consul.trees import Tree
from zkpy.admin import documents
from zkpy.admin.commands import COMMANDS, WITHOUT_WORD
from zkpy.admin.long_answers import PIECE_CHARACTERS
from zkpy.admin.tables import is_public
from zkpy.admin.web import AdminSite, Pages, respond
from zkpy.base.web import HTML, JSON, Request
from zkpy.config import option_setting, parse, read_properties, standalone
from zkpy.wire.records import ACL

SITE = Pages("/commands", ("*",))
MEMBER = """\
dataDir=/d
clientPort=2182
server.1=a:2888:3888|b:2889:3889
server.2=c:1:2;0.0.0.0:2182
server.3=d:1:2:observer
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
colour=red
"""


def view_of(mode="standalone", **changes):
    return make_view(mode, **changes)


def ask(
    target, method="GET", site=SITE, view=None, on_loopback=True, host="localhost:8080", more=None
):
    request = Request(method, target, {"host": host, **(more or {})}, on_loopback)
    return respond(request, site, lambda: view or view_of())


def body(response):
    whole = response.body if isinstance(response.body, bytes) else b"".join(response.body)
    return whole.decode()


def document(name, **changes):
    response = ask(f"/commands/{name}", **changes)
    assert response.content_type == JSON
    found = json.loads(body(response))
    assert list(found)[-2:] == ["command", "error"]
    return found


# --- who may have what ----------------------------------------------------------------


@pytest.mark.parametrize(
    "host",
    [
        "localhost",
        "LOCALHOST.:8080",
        "zk.localhost",
        "127.0.0.1:8080",
        "10.0.0.7",
        "[::1]:8080",
        "[fe80::1%eth0]",
        "",
        "zk7.example",
    ],
)
def test_host_headers_that_mean_this_machine_are_accepted(host):
    site = Pages("/commands", names=("zk7.example",))
    assert ask("/commands/ruok", site=site, host=host).status == 200


@pytest.mark.parametrize(
    "host",
    [
        "evil.example",
        "evil.example:8080",
        "localhost.evil.example",
        "127.0.0.1.evil.org",
        "127.0.0.1%evil.com",
        "[::1].evil.com",
        "[evil.com]",
        "[localhost]",
        "localhost@evil.com",
        "localhost:1:2",
        "localhost evil.com",
    ],
)
def test_other_host_headers_are_refused_to_browsers_over_loopback(host):
    for target in ("/commands/ruok", "/commands", "/metrics"):
        assert ask(target, host=host, more={"user-agent": "Mozilla/5.0"}).status == 403
        assert ask(target, host=host).status == 200


def test_any_host_header_is_accepted_from_outside():
    """Prometheus and health checks send the name from their configuration."""
    assert ask("/metrics", host="zk-0.zk.svc.cluster.local:7000", on_loopback=False).status == 200


@pytest.mark.parametrize("name", ["stat_reset", "srst", "connection_stat_reset", "crst"])
def test_commands_that_change_something_need_post_and_the_whitelist(name):
    done = []
    view = view_of(
        reset_stats=lambda: done.append("srst"), reset_connections=lambda: done.append("crst")
    )
    target = f"/commands/{name}"
    for method in ("GET", "HEAD"):
        refused = ask(target, method, view=view)
        assert (refused.status, refused.allow) == (405, "POST")
    word = documents.BY_NAME[name].word
    shy = Pages("/commands", ("srvr", "mntr"))
    assert ask(target, "POST", site=shy, view=view).status == 403
    for header in ("origin", "referer", "sec-fetch-site"):
        assert ask(target, "POST", view=view, more={header: "null"}).status == 403
    assert done == []
    assert ask(target, "POST", site=Pages("/commands", (word,)), view=view).status == 200
    assert done == [word]


def test_commands_that_only_read_refuse_post():
    for name, command in documents.BY_NAME.items():
        if not command.changes:
            assert ask(f"/commands/{name}", "POST").status == 405
    assert ask("/commands", "POST").status == ask("/metrics", "POST").status == 405


@pytest.mark.parametrize("method", ["PUT", "DELETE", "TRACE", "OPTIONS", "CONNECT"])
def test_other_methods_are_refused(method):
    refused = ask("/commands/ruok", method)
    assert (refused.status, refused.allow) == (405, "GET, HEAD, POST")


@pytest.mark.parametrize("name", ["restore", "rest", "set_trace_mask", "stmk", "orst"])
def test_commands_that_only_zookeeper_has_name_an_alternative(name):
    for method in ("GET", "POST"):
        response = ask(f"/commands/{name}", method)
        assert response.status == 501
        assert json.loads(body(response))["error"]


@pytest.mark.parametrize("name", ["nothing", "ruok/", "..", "%72uok", ""])
def test_an_unknown_command_is_404(name):
    response = ask(f"/commands/x{name}")
    assert response.status == 404
    assert json.loads(body(response)) == {
        "command": f"x{name}",
        "error": f"Unknown command: x{name}",
    }


def test_a_long_unknown_name_is_shortened():
    assert len(body(ask("/commands/" + "x" * 8000))) < 300


def test_unknown_paths_are_404():
    for target in ("/commands", "/commands/", "/commands?x=1"):
        assert (ask(target).status, ask(target).content_type) == (200, HTML)
    for target in ("/", "/commandsx", "/command", "http://localhost/commands", "*"):
        assert ask(target).status == 404
    elsewhere = Pages("/zk/do")
    assert ask("/zk/do/ruok", site=elsewhere).status == 200
    assert ask("/commands/ruok", site=elsewhere).status == 404
    only_metrics = Pages(None)
    assert ask("/metrics", site=only_metrics).status == 200
    assert ask("/commands/ruok", site=only_metrics).status == 404


def test_the_list_links_commands_that_only_read():
    text = body(ask("/commands"))
    assert text.startswith('<a href="/commands/configuration">configuration</a>\n<br/>\n')
    names = [line.partition(">")[2].partition("<")[0] for line in text.splitlines() if "<a" in line]
    assert all(ask(f"/commands/{name}").status == 200 for name in names)
    assert "stat_reset" not in names and "stat_reset (POST)" in text


@pytest.mark.parametrize(
    ("site", "method", "target", "host", "status"),
    [
        (SITE, "GET", "/commands/snap", "localhost", "a backup"),
        (SITE, "POST", "/commands/snap", "localhost", 405),
        (SITE, "GET", "/commands/snap", "page.example", 403),
        (SITE, "GET", "/other/snap", "localhost", 404),
        (SITE, "GET", "ruok", "localhost", 404),
        (Pages(None), "GET", "/commands/snap", "localhost", 404),
    ],
)
def test_only_a_get_of_the_command_asks_for_a_backup(site, method, target, host, status):
    request = Request(method, target, {"host": host, "user-agent": "Mozilla/5.0"}, True)
    answer = AdminSite(site, view_of, ask_backup=lambda request: "a backup").answer(request)
    assert getattr(answer, "status", answer) == status


def test_a_browser_may_use_any_name_from_outside():
    more = {"user-agent": "Mozilla/5.0"}
    assert ask("/metrics", host="zk.example", on_loopback=False, more=more).status == 200


def tables_with_a_hidden_root():
    class Hiding(FakeTables):
        tree = Tree().data

    Hiding.tree.acls["/"] = (ACL(31, "digest", "ann:x"),)
    return Hiding()


@pytest.mark.parametrize(
    ("lines", "on_loopback", "shown"),
    [
        ([], True, {}),
        (["skipACL=yes"], True, {str(SESSION): ["/a", "/b"]}),
        (["skipACL=yes"], False, None),
        (["enforce.auth.enabled=true", "enforce.auth.schemes=digest"], True, None),
    ],
)
def test_paths_are_listed_only_as_far_as_the_client_port_would_show_them(lines, on_loopback, shown):
    config = standalone("data", 2181, map(option_setting, lines))
    view = view_of(config=config, tables=tables_with_a_hidden_root())
    found = document("dump", site=Pages("/commands"), view=view, on_loopback=on_loopback)
    assert found.get("session_id_to_ephemeral_paths") == shown


def test_every_client_knows_the_root():
    assert is_public(tables_with_a_hidden_root(), "/")


# --- answers ----------------------------------------------------------------------------


def test_documents_have_zookeepers_layout():
    assert body(ask("/commands/ruok")) == '{\n  "command" : "ruok",\n  "error" : null\n}'


def test_long_and_short_names_give_the_same_answer():
    pairs = {"conf": "configuration", "config": "configuration", "env": "environment"}
    for command in (*COMMANDS, *WITHOUT_WORD):
        if command.word and command.word != "stmk" and not command.changes:
            pairs[command.word] = command.name
    for word, name in pairs.items():
        assert document(word)["command"] == name
        assert document(word).keys() == document(name).keys()


def commands():
    return [name for name, each in documents.BY_NAME.items() if name == each.name]


@pytest.mark.parametrize("name", commands())
def test_commands_that_need_service_are_503_without_it(name):
    """A health check has to see that; commands that explain the state still answer."""
    status = attrs.evolve(STATUS, mode="", why_idle="voter 2 is missing")
    method = "POST" if documents.BY_NAME[name].changes else "GET"
    response = ask(f"/commands/{name}", method, view=view_of(status=status))
    if name in ("environment", "get_trace_mask", "system_properties", "zabstate"):
        assert response.status == 200
    else:
        assert response.status == 503
        assert json.loads(body(response))["error"] == (
            "This ZooKeeper instance is not currently serving requests: voter 2 is missing"
        )
    assert ask("/metrics", view=view_of(status=status)).status == 200
    assert ask("/commands", view=view_of(status=status)).status == 200


def test_connections_have_zookeepers_keys():
    whole, brief = document("connections")["connections"]
    assert whole == {
        "remote_socket_address": "10.0.0.1:4000",
        "interest_ops": 1,
        "outstanding_requests": 1,
        "packets_received": 2,
        "packets_sent": 3,
        "session_id": SESSION,
        "last_operation": "GETD",
        "established": 1_700_000_000_000,
        "session_timeout": 10_000,
        "last_cxid": 17,
        "last_zxid": 0x1_0000_0005,
        "last_response_time": 1_700_000_000_400,
        "last_latency": 4,
        "min_latency": 1,
        "avg_latency": 2,
        "max_latency": 4,
    }
    assert brief == {key: brief[key] for key in list(whole)[:5]}
    assert document("connections")["secure_connections"] == []


def test_stats_combine_server_and_connections():
    stats, server = document("stats"), document("server_stats")
    assert [list(each) for each in stats.pop("connections")] == [
        ["remote_socket_address", "interest_ops", "outstanding_requests"]
        + ["packets_received", "packets_sent"]
    ] * len(CONNECTIONS)
    del stats["secure_connections"]
    assert {**stats, "command": "server_stats"} == server
    figures = server["server_stats"]
    assert (figures["server_state"], figures["last_processed_zxid"]) == (
        "standalone",
        0x1_0000_0005,
    )
    assert (figures["avg_latency"], figures["min_latency"], figures["uptime"]) == (2.6667, 1, 1234)
    assert server["client_response"] == figures["client_response_stats"]
    assert (server["node_count"], server["read_only"]) == (7, False)
    assert "proposal_stats" not in server


def test_server_stats_of_a_leader_have_proposal_sizes():
    status = attrs.evolve(STATUS, mode="leader", proposal_sizes=(3, 2, 9))
    assert document("server_stats", view=view_of(status=status))["proposal_stats"] == {
        "last_buffer_size": 3,
        "min_buffer_size": 2,
        "max_buffer_size": 9,
    }


def test_sessions_and_watches_have_zookeepers_keys():
    assert document("dump")["expiry_time_to_session_ids"] == {"1700000002500": [SESSION, -1]}
    assert document("dump")["session_id_to_ephemeral_paths"] == {str(SESSION): ["/a", "/b"]}
    by_session = document("watches")["session_id_to_watched_paths"]
    assert by_session == {str(SESSION): ["/a", "/b"], "-1": ["/a"]}
    by_path = document("watches_by_path")["path_to_session_ids"]
    assert by_path == {"/a": [SESSION, -1], "/b": [SESSION]}
    summary = document("watch_summary")
    assert [summary[f"num_{key}"] for key in ("connections", "paths", "total_watches")] == [2, 2, 3]
    assert document("hash")["digests"] == [
        {"zxid": 0x1_0000_0000, "digest_version": 0, "digest": 7},
        {"zxid": 0x1_0000_0005, "digest_version": 0, "digest": 9},
    ]


def test_a_long_table_is_sent_in_pieces_of_one_size():
    """Many short rows, and one long row."""

    class Many(FakeTables):
        def watched_paths(self):
            return iter(["/one", *(f"/{i}" for i in range(20_000))])

        def watchers(self, path):
            return list(range(60_000)) if path == "/one" else [SESSION]

    view = view_of(tables=Many())
    response = ask("/commands/wchp", view=view)
    assert not isinstance(response.body, bytes)
    pieces = list(response.body)
    assert len(pieces) > 20
    assert max(map(len, pieces)) < 2 * PIECE_CHARACTERS
    found = json.loads(b"".join(pieces))["path_to_session_ids"]
    assert len(found) == 20_001
    assert found["/one"] == list(range(60_000))


def test_configuration_hides_secrets():
    config = parse(read_properties(MEMBER, "zoo.cfg"), "zoo.cfg", 2)
    view = view_of(config=config)
    whole = "".join(body(ask(f"/commands/{name}", view=view)) for name in commands())
    assert "D/InIHSb7yEE" not in whole and "super:" not in whole
    text = document("initial_configuration", view=view)["initial_configuration"]
    assert "DigestAuthenticationProvider.superDigest=***\n" in text
    assert text.startswith("dataDir=/d\nclientPort=2182\nserver.1=a:2888:3888|b:2889:3889\n")
    properties = document("system_properties", view=view)
    assert properties["zookeeper.colour"] == "red"
    shown = document("configuration", view=view)
    assert (shown["data_dir"], shown["server_id"], shown["client_port"]) == ("/d", 0, 2181)


def test_a_member_describes_its_ensemble():
    config = parse(read_properties(MEMBER, "zoo.cfg"), "zoo.cfg", 2)
    status = attrs.evolve(
        STATUS, mode="follower", standalone=False, server_id=2, leader=1, phase="broadcast"
    )
    view = view_of(config=config, status=status)
    leader = document("leader", view=view)
    assert (leader["is_leader"], leader["leader_id"], leader["leader_ip"]) == (False, 1, "a")
    zab = document("zabstate", view=view)
    assert zab["quorum_address"]["all_addresses"] == ["c:1"]
    assert zab["election_address"]["all_ports"] == [2]
    assert (zab["client_address"], zab["voting"], zab["zabstate"]) == (
        "0.0.0.0:2182",
        True,
        "broadcast",
    )
    assert (zab["last_zxid"], zab["zab_epoch"], zab["zab_counter"]) == ("0x100000005", 1, 5)
    voters = document("voting_view", view=view)["current_config"]
    assert list(voters) == ["1", "2"]
    assert voters["1"] == {
        "server_addresses": ["a:2888", "b:2889"],
        "election_addresses": ["a:3888", "b:3889"],
        "client_address": "",
        "learner_type": "participant",
    }
    assert document("observers", view=view)["observers"] == []
    led = attrs.evolve(status, mode="leader", leader=2, observers=(3,))
    assert document("observers", view=view_of(config=config, status=led))["observers"] == [
        {"sid": 3}
    ]
    assert document("leader", view=view_of(config=config, status=led))["is_leader"] is True


def test_a_standalone_server_has_no_ensemble():
    assert document("leader")["error"] == "server is not initialized"
    assert document("voting_view")["current_config"] == {}
    zab = document("zabstate")
    assert (zab["voting"], zab["zabstate"]) == (False, "")


def test_last_snapshot_has_zxid_and_time():
    found = document("last_snapshot", view=view_of(last_snapshot=lambda: (0x1_0000_0005, 99)))
    assert (found["zxid"], found["timestamp"]) == ("100000005", 99)
    assert document("last_snapshot")["zxid"] == "f" * 16


def test_monitor_has_the_figures_of_mntr():
    found = document("monitor", view=view_of(config=CONFIG))
    assert (found["znode_count"], found["server_state"], found["avg_latency"]) == (
        7,
        "standalone",
        2.6667,
    )


def test_connections_of_the_other_kind_are_skipped_in_pieces():
    seen = []

    def connections():
        for each in CONNECTIONS[:1] * 5000:
            seen.append(each)
            yield each

    counts = [len(seen) for _ in ask("/commands/cons", view=view_of(connections=connections)).body]
    assert counts[-1] == 2 * 5000
    assert max(after - before for before, after in pairwise(counts)) < 1100
