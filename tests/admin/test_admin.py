"""Commands and their text, as ZooKeeper 3.9 gives it."""

import re
import time
from dataclasses import astuple

import attrs
import pytest

from zkpy import __version__
from zkpy.admin.commands import COMMANDS
from zkpy.admin.fourletter import NOT_SERVING, answer, is_allowed
from zkpy.admin.long_answers import PIECE_CHARACTERS
from zkpy.admin.metrics import Metrics
from zkpy.admin.view import NS_PER_MS, ConnectionView, ServerView, version_text
from zkpy.base.limits import Limits
from zkpy.base.summary import SAMPLES_KEPT, Samples, Summary
from zkpy.config import ClientAddress, Config, parse, read_properties
from zkpy.replica.status import Status, WatchCounts
from zkpy.wire.client import FOUR_LETTER_WORDS
from zkpy.zab.counts import Counts, Timings

STATUS = Status(
    mode="standalone",
    zxid=0x1_0000_0005,
    znodes=7,
    data_bytes=99,
    ephemerals=1,
    watches=2,
    sessions=3,
    outstanding=4,
    packets_received=10,
    packets_sent=11,
    links=lambda: iter(()),
    connections=2,
)
SESSION = 0x100_0000_0000_0001
CONNECTIONS = (
    ConnectionView(
        "10.0.0.1:4000",
        reading=True,
        queued=1,
        received=2,
        sent=3,
        session=SESSION,
        timeout_ms=10_000,
        opened_ms=1_700_000_000_000,
        expires_ms=1_700_000_010_500,
        last_opcode=4,
        last_xid=17,
        last_zxid=0x1_0000_0005,
        last_response_ms=1_700_000_000_400,
        latency=Summary(2, 5 * NS_PER_MS, NS_PER_MS, 4 * NS_PER_MS, 4 * NS_PER_MS),
    ),
    ConnectionView(
        "10.0.0.2:5000",
        reading=False,
        queued=0,
        received=0,
        sent=0,
        opened_ms=1_699_999_998_000,
    ),
)


@attrs.define
class FakeTables:
    """The tables of a leader with two sessions; a third link and a path are gone."""

    expiries: dict[int, list[int]] | None = attrs.Factory(lambda: {52_000: [SESSION, -1]})
    local_expiries: dict[int, list[int]] | None = None

    def watched_paths(self):
        return iter(["/a", "/gone", "/b"])

    def watchers(self, path):
        return {"/a": [SESSION, -1], "/b": [SESSION]}.get(path, [])

    def count_watches(self):
        return WatchCounts(connections=2, paths=2, watches=3)

    def watching_links(self):
        return [1, 2, 3]

    def watched_by(self, link):
        session, paths = {1: (SESSION, ["/a", "/b"]), 2: (-1, ["/a"])}.get(link, (0, []))
        return session, iter(paths)

    def owners(self):
        return [SESSION]

    def owned_by(self, session):
        return ["/a", "/b"] if session == SESSION else []

    def deadlines(self):
        return self.expiries

    def local_deadlines(self):
        return self.local_expiries

    def timeouts(self):
        return iter([(-1, 4000), (SESSION, 10_000)])

    def digests(self):
        return [(0x1_0000_0000, 7), (0x1_0000_0005, 9)]


CONFIG = Config("/nowhere/data", "/nowhere/log", ClientAddress("127.0.0.1", 0), Limits())


def make_view(mode="standalone", **changes):
    latency = Summary()
    for sample_ms in (1, 2, 5):
        latency.add(sample_ms * NS_PER_MS)
    view = ServerView(
        attrs.evolve(STATUS, mode=mode),
        Metrics(latency=latency),
        1234,
        CONFIG,
        lambda: iter(CONNECTIONS),
        client_port=2181,
        wall_ms=1_700_000_000_500,
        now_ms=50_000,
        tables=FakeTables(),
    )
    return attrs.evolve(view, **changes)


def ask(word, mode="standalone", **changes):
    return say(word, make_view(mode, **changes))


def say(word, view, whitelist=("*",)):
    return b"".join(answer(word, view, whitelist, read_only_mode=False)).decode()


@pytest.fixture(autouse=True)
def _utc(monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def test_only_commands_that_show_connections_read_them():
    """With thousands of connections that takes ms, in which no client is served."""

    def fail():
        raise AssertionError("this command does not show connections")

    view = make_view(connections=fail)
    for command in COMMANDS:
        if command.word not in ("cons", "dump", "stat"):
            command.run(view)


def test_ruok_answers_without_service():
    assert ask("ruok") == "imok"
    assert ask("ruok", mode="") == "imok"


@pytest.mark.parametrize(
    ("mode", "text"), [("standalone", "rw"), ("leader", "rw"), ("read-only", "ro"), ("", "null")]
)
def test_isro_tells_the_access_in_each_mode(mode, text):
    assert ask("isro", mode) == text


SERVER = f"""\
Zookeeper version: {version_text()}
Latency min/avg/max: 1/2.6667/5
Received: 10
Sent: 11
Connections: 2
Outstanding: 4
Zxid: 0x100000005
Mode: standalone
Node count: 7
"""


def test_srvr_has_zookeepers_lines():
    assert ask("srvr") == SERVER


def test_stat_adds_the_clients_to_srvr():
    head, _, tail = SERVER.partition("Latency")
    clients = (
        "Clients:\n"
        " /10.0.0.1:4000[1](queued=1,recved=2,sent=3)\n"
        " /10.0.0.2:5000[0](queued=0,recved=0,sent=0)\n\n"
    )
    assert ask("stat") == f"{head}{clients}Latency{tail}"


def test_srvr_of_a_read_only_server_says_so():
    assert ask("srvr", "read-only").splitlines()[1].startswith("READ-ONLY mode")


def test_envi_gives_the_version_that_clients_parse():
    lines = ask("envi", mode="").splitlines()
    assert lines[0] == "Environment:"
    assert all("=" in line for line in lines[1:])
    assert "java.version=<NA>" in lines
    assert any(re.fullmatch(r"os\.memory\.total=[0-9]+MB", line) for line in lines)
    version = next(line for line in lines if line.startswith("zookeeper.version="))
    assert re.fullmatch(rf"zookeeper.version=3\.9\.5-zkpy-{__version__}, built on .+", version)
    # As kazoo does it: digits and dots up to the first other character.
    parsed = re.match(r"([\d.]*)", version.partition("=")[2])
    assert parsed[1] == "3.9.5"


def test_envi_for_a_user_without_a_name(monkeypatch):
    def nameless():
        raise KeyError("uid not found")

    monkeypatch.setattr("getpass.getuser", nameless)
    assert "user.name=<NA>\n" in ask("envi")


def test_mntr_has_a_key_and_a_value_on_each_line():
    found = dict(line.split("\t") for line in ask("mntr").splitlines())
    assert found["zk_version"] == version_text()
    assert found["zk_server_state"] == "standalone"
    assert found["zk_avg_latency"] == "2.6667"
    assert found["zk_num_alive_connections"] == "2"
    assert found["zk_znode_count"] == "7"
    assert found["zk_uptime"] == "1234"
    assert int(found["zk_open_file_descriptor_count"]) > 0
    assert int(found["zk_max_file_descriptor_count"]) > 0
    assert found["zk_cnt_fsynctime"] == "0"


@pytest.mark.parametrize("word", ["srvr", "stat", "mntr"])
def test_words_that_need_service_are_refused_without_it(word):
    assert ask(word, mode="") == "This ZooKeeper instance is not currently serving requests\n"


@pytest.mark.parametrize("word", ["srvr", "stat", "mntr"])
def test_refused_words_tell_why_the_server_does_not_serve(word):
    """The same reason as in the log."""
    status = attrs.evolve(STATUS, mode="", why_idle="no leader can be elected: ...")
    assert say(word, make_view(status=status)) == f"{NOT_SERVING}no leader can be elected: ...\n"


def test_words_outside_the_whitelist_are_refused():
    said = say("stat", make_view(), whitelist=("srvr",))
    assert said == "stat is not executed because it is not in the whitelist.\n"


@pytest.mark.parametrize(
    ("word", "whitelist", "read_only_mode", "allowed"),
    [
        ("srvr", ("srvr",), False, True),
        ("ruok", ("srvr",), False, False),
        ("ruok", ("*",), False, True),
        ("isro", ("srvr",), False, False),
        ("isro", ("srvr",), True, True),
    ],
)
def test_the_whitelist_allows_words(word, whitelist, read_only_mode, allowed):
    assert is_allowed(word, whitelist, read_only_mode) is allowed


def test_conf_of_a_standalone_server_has_zookeepers_lines():
    assert ask("conf") == (
        "clientPort=2181\nsecureClientPort=-1\ndataDir=/nowhere/data\ndataDirSize=0\n"
        "dataLogDir=/nowhere/log\ndataLogSize=0\ntickTime=2000\nmaxClientCnxns=60\n"
        "minSessionTimeout=4000\nmaxSessionTimeout=40000\nclientPortListenBacklog=1024\n"
        "serverId=0\n"
    )


def test_conf_of_a_member_ends_with_the_membership():
    lines = (
        "dataDir=/d\nclientPort=2181\nserver.1=a:2888:3888|b:2889:3889\nserver.2=c:1:2:observer\n"
    )
    config = parse(read_properties(lines, "zoo.cfg"), "zoo.cfg", 1)
    said = ask("conf", status=attrs.evolve(STATUS, standalone=False), config=config)
    assert said.partition("initLimit")[2] == (
        "=10\nsyncLimit=5\nelectionAlg=3\nelectionPort=3888|3889\nquorumPort=2888|2889\n"
        "peerType=0\nmembership: \nserver.1=a:2888:3888|b:2889:3889\n"
        "server.2=c:1:2:observer\nversion=0"
    )
    changed = attrs.evolve(STATUS, standalone=False, membership="server.1=d:1:2\nversion=1f")
    said = ask("conf", status=changed, config=config)
    assert said.endswith("\nmembership: \nserver.1=d:1:2\nversion=1f")


@pytest.mark.parametrize(("number", "votes", "kind"), [(1, False, 1), (2, True, 0)])
def test_conf_shows_the_role_that_a_reconfig_gave(number, votes, kind):
    """The files may still name another role."""
    lines = "dataDir=/d\nclientPort=2181\nserver.1=a:2888:3888\nserver.2=c:1:2:observer\n"
    config = parse(read_properties(lines, "zoo.cfg"), "zoo.cfg", number)
    status = attrs.evolve(STATUS, standalone=False, votes=votes)
    assert f"\npeerType={kind}\n" in ask("conf", status=status, config=config)


def test_dirs_shows_both_sizes():
    found = ask("dirs", directory_sizes=lambda: (300, 20))
    assert found == "datadir_size: 300\nlogdir_size: 20\n"


def test_cons_has_zookeepers_lines():
    assert ask("cons") == (
        " /10.0.0.1:4000[1](queued=1,recved=2,sent=3,sid=0x100000000000001,lop=GETD,"
        "est=1700000000000,to=10000,lcxid=0x11,lzxid=0x100000005,lresp=1700000000400,"
        "llat=4,minlat=1,avglat=2,maxlat=4)\n"
        " /10.0.0.2:5000[0](queued=0,recved=0,sent=0)\n"
        "\n"
    )


def test_dump_has_zookeepers_lines():
    assert ask("dump") == (
        "SessionTracker dump:\n"
        "Session Sets (1)/(2):\n"
        "2 expire at Tue Nov 14 22:13:22 UTC 2023:\n"
        "\t0x100000000000001\n\t0xffffffffffffffff\n"
        "ephemeral nodes dump:\n"
        "Sessions with Ephemerals (1):\n"
        "0x100000000000001:\n\t/a\n\t/b\n"
        "Connections dump:\n"
        "Connections Sets (2)/(2):\n"
        "1 expire at Tue Nov 14 22:13:30 UTC 2023:\n"
        "\tip: /10.0.0.2:5000 sessionId: 0x0\n"
        "1 expire at Tue Nov 14 22:13:32 UTC 2023:\n"
        "\tip: /10.0.0.1:4000 sessionId: 0x100000000000001\n"
    )


GLOBAL_SETS = "Sets (1)/(2):\n2 expire at Tue Nov 14 22:13:22 UTC 2023:\n"
BOTH = "\t0x100000000000001\n\t0xffffffffffffffff\n"
LOCAL_SETS = "Sets (1)/(1):\n1 expire at Tue Nov 14 22:13:20 UTC 2023:\n\t0x7\n"


@pytest.mark.parametrize(
    ("tables", "text"),
    [
        (
            FakeTables(None),
            "Global Sessions(3):\n0xffffffffffffffff\t4000ms\n0x100000000000001\t10000ms\n",
        ),
        (
            FakeTables(None, {50_000: [7]}),
            f"Local Session {LOCAL_SETS}Global Sessions(3):\n"
            "0xffffffffffffffff\t4000ms\n0x100000000000001\t10000ms\n",
        ),
        (
            FakeTables(local_expiries={50_000: [7]}),
            f"Local Session {LOCAL_SETS}Global Session {GLOBAL_SETS}{BOTH}",
        ),
    ],
)
def test_dump_shows_the_sessions_that_this_server_expires(tables, text):
    """As ZooKeeper 3.9.5 does on a follower, and with localSessionsEnabled."""
    said = ask("dump", tables=tables)
    assert said.startswith(f"SessionTracker dump:\n{text}ephemeral nodes dump:\n")


def test_watch_words_have_zookeepers_lines():
    assert ask("wchs") == "2 connections watching 2 paths\nTotal watches:3\n"
    assert ask("wchc") == "0x100000000000001\n\t/a\n\t/b\n0xffffffffffffffff\n\t/a\n\n"
    assert ask("wchp") == (
        "/a\n\t0x100000000000001\n\t0xffffffffffffffff\n/b\n\t0x100000000000001\n\n"
    )


@pytest.mark.parametrize("word", ["cons", "dump", "stat", "wchc", "wchp"])
def test_long_answers_come_in_pieces(word):
    """The event loop serves clients between two pieces."""

    class Many(FakeTables):
        def watched_paths(self):
            return (f"/{number}" for number in range(5000))

        def watchers(self, path):
            return [SESSION]

        def watched_by(self, link):
            return SESSION, self.watched_paths()

    view = make_view(tables=Many(), connections=lambda: iter(CONNECTIONS * 2500))
    pieces = list(answer(word, view, ("*",), read_only_mode=False))
    assert len(pieces) > 3
    assert max(map(len, pieces)) < 2 * PIECE_CHARACTERS


@pytest.mark.parametrize("word", ["wchc", "wchp"])
def test_watched_paths_cannot_control_the_terminal(word):
    class Odd(FakeTables):
        def watched_paths(self):
            return iter(["/\x1b[2J\n/é"])

        def watchers(self, path):
            return [SESSION]

        def watched_by(self, link):
            return SESSION, self.watched_paths()

    assert r"/\x1b[2J\n/\xe9" in ask(word, tables=Odd())


def test_hash_lists_digests_by_zxid():
    assert ask("hash") == "100000000: 7\n100000005: 9\n"


@pytest.mark.parametrize("word", ["gtmk", "stmk"])
def test_trace_mask_is_zookeepers_default(word):
    assert ask(word) == "306"


def test_resets_are_carried_out():
    done = []
    said = ask("srst", reset_stats=lambda: done.append("stats"))
    said += ask("crst", reset_connections=lambda: done.append("connections"))
    assert said == "Server stats reset.\nConnection stats reset.\n"
    assert done == ["stats", "connections"]


def test_packets_before_a_reset_are_not_shown():
    metrics = Metrics(packets_received_before=4, packets_sent_before=10)
    assert "Received: 6\nSent: 1\n" in ask("srvr", metrics=metrics)


def test_mntr_of_a_leader_has_its_learners_and_proposals():
    status = attrs.evolve(
        STATUS,
        mode="leader",
        standalone=False,
        voters=3,
        learners=4,
        synced_followers=2,
        synced_observers=1,
        leading_since_ms=49_000,
        pending_syncs=5,
        epoch=7,
        lag=6,
        counts=Counts(looked=1, proposed=20, committed=19),
        timings=Timings(diffs=Summary(count=3), snaps=Summary(count=2)),
        proposal_sizes=(40, 32, 100),
    )
    found = dict(line.split("\t") for line in ask("mntr", status=status).splitlines())
    assert found["zk_peer_state"] == "leading - broadcast"
    assert found["zk_quorum_size"] == "3"
    assert (found["zk_learners"], found["zk_synced_followers"]) == ("4", "2")
    assert found["zk_synced_observers"] == found["zk_synced_non_voting_followers"] == "1"
    assert (found["zk_leader_uptime"], found["zk_pending_syncs"]) == ("1000", "5")
    assert (found["zk_current_epoch"], found["zk_max_learner_lag"]) == ("7", "6")
    assert (found["zk_proposal_count"], found["zk_commit_count"]) == ("20", "19")
    assert (found["zk_diff_count"], found["zk_snap_count"]) == ("3", "2")
    assert "zk_learner_lag" not in found
    assert ask("srvr", status=status).endswith("Proposal sizes last/min/max: 40/32/100\n")


def test_mntr_of_a_learner_has_its_lag_and_commits():
    counts = Counts(looked=2, received=9, commits_received=8)
    status = attrs.evolve(STATUS, mode="follower", standalone=False, epoch=7, lag=1, counts=counts)
    found = dict(line.split("\t") for line in ask("mntr", status=status).splitlines())
    assert (found["zk_current_epoch"], found["zk_learner_lag"]) == ("7", "1")
    assert found["zk_learner_proposal_received_count"] == "9"
    assert found["zk_learner_commit_received_count"] == "8"
    assert found["zk_looking_count"] == "2"
    assert not {"zk_leader_uptime", "zk_max_learner_lag", "zk_pending_syncs"} & found.keys()


def test_mntr_of_a_standalone_server_has_no_ensemble_figures():
    found = dict(line.split("\t") for line in ask("mntr").splitlines())
    assert not {"zk_quorum_size", "zk_current_epoch", "zk_learner_lag"} & found.keys()


def test_every_word_of_the_protocol_has_a_command_and_a_text():
    assert {command.word for command in COMMANDS} == set(FOUR_LETTER_WORDS)
    for command in COMMANDS:
        assert ask(command.word)


def test_a_summary_keeps_count_sum_and_range():
    summary = Summary()
    assert (summary.average(), summary.least, summary.greatest) == (0.0, 0, 0)
    summary.add(3)
    summary.add(1)
    assert (summary.average(), summary.least, summary.greatest) == (2.0, 1, 3)
    assert summary.average(1000) == 0.002


def test_merged_summaries_equal_one_summary():
    total, other = Summary(), Summary()
    other.add(3)
    total.merge(other)
    assert (total.average(), total.least, total.greatest) == (3.0, 3, 3)
    total.add(1)
    total.merge(Summary())
    assert (total.average(), total.least, total.greatest, total.last) == (2.0, 1, 3, 1)
    total.reset()
    assert astuple(total) == astuple(Summary())


def test_percentiles_are_values_from_the_samples():
    samples = Samples()
    assert samples.percentiles((500, 999)) == [0, 0]
    for value in range(100, 0, -1):
        samples.add(value)
    assert samples.percentiles((0, 500, 950, 990, 999)) == [1, 50, 95, 99, 100]
    assert astuple(samples.summary()) == (100, 5050, 1, 100, 1)


def test_old_samples_leave_the_percentiles_and_stay_in_the_sums():
    samples = Samples()
    for value in [1000] * SAMPLES_KEPT + [7] * SAMPLES_KEPT + [5]:
        samples.add(value)
    assert samples.percentiles((500, 999)) == [7, 7]
    summary = samples.summary()
    assert (summary.count, summary.least, summary.greatest) == (2 * SAMPLES_KEPT + 1, 5, 1000)
    assert summary.total == 1007 * SAMPLES_KEPT + 5
    samples.reset()
    assert (samples.summary().count, samples.percentiles((500,))) == (0, [0])
