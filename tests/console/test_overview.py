"""The first screen: what needs attention, what is said about it, and the members."""

import asyncio
from datetime import UTC, datetime, timedelta

import attrs
import pytest

from tests.admin.test_admin import STATUS
from zkpy import __version__
from zkpy.admin.history import COLUMNS, History
from zkpy.admin.metrics import Metrics
from zkpy.admin.view import NS_PER_MS, ServerView
from zkpy.config import parse, read_properties
from zkpy.console.attention import SYNCS_MIN, Facts, find_notices
from zkpy.console.members import Answer, find_places, list_members
from zkpy.console.overview import judge
from zkpy.server.admin import member_poll
from zkpy.server.admin.member_poll import read_answer
from zkpy.state.quota import Excess

NOW_MS = 1_790_000_000_000
ZXID = STATUS.zxid
LINES = """
dataDir=data
server.1=zk1:2888:3888;2181
server.2=zk2:2888:3888;2181
server.3=zk3:2888:3888;2181
"""
ALONE = "dataDir=data\nclientPort=2181\n"
SERVING = Answer("follower", ZXID, 5)
GONE = Answer(reached=False)


def config_of(text):
    return parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1 if "server." in text else None)


def view_of(text=ALONE, **status):
    standalone = "server." not in text
    mode = "standalone" if standalone else "leader"
    facts = {"mode": mode, "standalone": standalone, "server_id": 1, "leader": 1, **status}
    shown = attrs.evolve(STATUS, **facts)
    return ServerView(shown, Metrics(), 0, config_of(text), wall_ms=NOW_MS, client_port=2181)


def see(view, answers, settled=ZXID):
    return list_members(view, answers, settled)


def notices(view, members=(), **facts):
    return [
        each for each in find_notices(Facts(view, list(members), **facts)) if each.level != "note"
    ]


def test_an_ensemble_in_which_all_serve_is_well():
    view = view_of(LINES)
    members = see(view, {2: SERVING, 3: SERVING})
    assert notices(view, members) == []
    verdict = judge(view, members, [])
    assert verdict == {"level": "well", "text": "All is well: 3 of 3 voters serve."}


def test_members_without_authentication_are_noted():
    logins = "\n".join(f"quorum.auth.{each}=true" for each in ("enableSasl", "learnerRequireSasl"))
    for more, noted in (("", 1), (logins, 1), (f"{logins}\nquorum.auth.serverRequireSasl=true", 0)):
        found = find_notices(Facts(view_of(LINES + more)))
        assert sum("authenticate" in each.what for each in found) == noted


def test_a_missing_voter_is_named_and_the_margin_is_gone():
    view = view_of(LINES)
    members = see(view, {2: SERVING, 3: GONE})
    margin, absence = notices(view, members)
    assert margin.what == "One more failure stops all writes."
    assert margin.todo == "Bring back server 3 before you stop or update another."
    assert absence.what == "Server 3 does not answer."
    assert judge(view, members, notices(view, members))["level"] == "bad"


def test_the_weights_in_the_log_decide_whether_one_more_server_may_fail():
    three = LINES.removeprefix("\ndataDir=data\n")
    view = view_of(LINES, membership=f"{three}server.4=zk4:2888:3888\nweight.4=0\nversion=5")
    found = notices(view, see(view, {2: SERVING, 3: SERVING, 4: GONE}))
    assert [each.what for each in found] == ["Server 4 does not answer."]
    view = view_of(f"{LINES}weight.1=0\n", membership=f"{three}version=5")
    margin, _ = notices(view, see(view, {2: SERVING, 3: GONE}))
    assert margin.what == "One more failure stops all writes."


def test_a_missing_observer_is_named_and_costs_no_quorum():
    view = view_of(LINES + "server.4=zk4:2888:3888:observer;2181\n")
    found = notices(view, see(view, {2: SERVING, 3: SERVING, 4: GONE}))
    assert [(each.level, each.what) for each in found] == [("care", "Server 4 does not answer.")]


def test_without_a_quorum_nothing_is_said_of_the_next_failure():
    view = view_of(LINES, mode="read-only", leader=None)
    said = [each.what for each in notices(view, see(view, {2: GONE, 3: Answer()}))]
    assert said == [
        "This server has no quorum: clients can read, not write.",
        "Server 2 does not answer.",
        "Server 3 runs, but serves no clients.",
    ]


def test_a_server_that_joins_its_leader_has_a_quorum():
    said = notices(view_of(LINES, mode="", leader=2))[0].what
    assert said == "This server does not serve clients yet: it joins leader 2."


def test_a_member_lags_if_it_lacks_what_was_there_a_round_ago(monkeypatch):
    view = view_of(LINES)
    late = attrs.evolve(SERVING, zxid=ZXID - 4)

    async def ask(host, port):
        return late if host == "zk2" else SERVING

    monkeypatch.setattr(member_poll, "ask", ask)
    asked = member_poll.MemberPoll()
    for expected in ([], ["Server 2 lags by 4 transactions."]):
        asyncio.run(asked.ask(view))
        members = see(view, asked.answers, asked.settled)
        assert [each.what for each in notices(view, members)] == expected


def test_the_page_of_a_server_that_lags_says_so():
    view = view_of(LINES, mode="follower", leader=2, zxid=ZXID - 4)
    members = see(view, {2: attrs.evolve(SERVING, mode="leader"), 3: SERVING})
    assert [each.what for each in notices(view, members)] == ["This server lags by 4 transactions."]


def test_without_client_ports_the_leader_knows_its_followers_and_a_follower_the_leader():
    states = [each.state for each in see(view_of(LINES, lags={2: 7}), {})]
    assert states == ["serving", "in touch", "not in touch"]
    follower = view_of(LINES, mode="follower", leader=2)
    members = see(follower, {})
    assert [each.state for each in members[1:]] == ["in touch", "known to the leader alone"]
    assert notices(follower, members) == []


@pytest.mark.parametrize(
    ("lines", "places"),
    [
        (LINES, ["zk1:2181", "zk2:2181", "zk3:2181"]),
        (LINES.replace(";2181", ";0.0.0.0:2182"), ["zk1:2182", "zk2:2182", "zk3:2182"]),
        (LINES.replace(";2181", "") + "clientPort=2199", ["zk1:2199", "zk2:2199", "zk3:2199"]),
        (
            LINES.replace(";2181", "").replace("zk3:2888:3888", "zk2:4888:5888")
            + "clientPort=2199",
            [],
        ),
        (ALONE, []),
    ],
)
def test_members_are_asked_where_the_configuration_says(lines, places):
    assert [f"{host}:{port}" for host, port in find_places(view_of(lines)).values()] == places


def test_the_answer_to_srvr_is_read_from_every_server():
    text = "Zookeeper version: 3.9.5\nConnections: 7\nZxid: 0x100000005\nMode: follower\n"
    found = Answer("follower", 0x1_0000_0005, 6, version="ZooKeeper 3.9.5")
    assert read_answer(text) == found, "one of the connections asks this"
    older = read_answer(text.replace("3.9.5", "3.9.5-zkpy-0.1.0, built on 2026-11-24 00:00 UTC"))
    members = see(view_of(LINES), {2: older, 3: GONE})
    assert [each.version for each in members] == [f"zkpy {__version__}", "zkpy 0.1.0", ""]
    idle = "This ZooKeeper instance is not currently serving requests\nno quorum\n"
    assert read_answer(idle) == Answer(why="no quorum")
    assert read_answer("srvr is not executed because it is not in the whitelist.\n") is None


def test_a_server_that_serves_no_clients_says_why():
    view = view_of(LINES, mode="", why_idle="no leader can be elected: server 2 has no data")
    first = notices(view)[0]
    assert first.what == "This server serves no clients."
    assert first.todo == "No leader can be elected: server 2 has no data."
    assert judge(view, [], [first])["text"] == "Clients are not served here."


def test_limits_that_are_near_are_named():
    limited = view_of(f"{ALONE}maxCnxns=100\n", connections=91)
    assert [each.what for each in notices(limited)] == ["91 of 100 connections are in use."]
    assert notices(view_of(f"{ALONE}maxCnxns=100\n", connections=80)) == []
    assert notices(view_of(), files=95, files_max=100)[0].what == "95 of 100 files are open."


def test_a_disk_that_is_full_or_slow_is_named():
    assert "writes are refused" in notices(view_of(low_space=True))[0].what
    assert notices(view_of(), disk_free=9, disk_total=100)[0].what == "9 % of the disk is free."
    view = view_of()
    for _ in range(SYNCS_MIN):
        assert notices(view) == []
        view.metrics.sync.add(250 * NS_PER_MS)
    assert "takes over 250 ms" in notices(view)[0].what


def test_certificates_and_quotas_are_named():
    ends = datetime.fromtimestamp(NOW_MS / 1000, UTC)
    ages = {"a.pem": ends - timedelta(days=1), "b.pem": ends + timedelta(days=9)}
    view = attrs.evolve(view_of(), expiries=lambda: {**ages, "c.pem": ends + timedelta(days=90)})
    assert [each.what.split()[3:5] for each in notices(view)] == [
        ["a.pem", "expired"],
        ["b.pem", "expires"],
    ]
    full = notices(view_of(), quotas=[Excess("/app", "znodes", 6, 5, is_hard=True)] * 9)
    assert full[0].what == "The quota of /app is used up: 5 of 5 znodes."
    assert full[-1].what == "4 more quotas are used up."


@pytest.mark.parametrize(("size", "levels"), [(79, []), (80, ["care"]), (99, ["bad"])])
def test_data_near_their_bound_need_attention(size, levels):
    view = view_of()
    status = attrs.evolve(view.status, stored_bytes=size, stored_bytes_max=100)
    found = notices(attrs.evolve(view, status=status))
    assert [each.level for each in found if "maxDataBytes" in each.what] == levels


def test_rates_are_those_between_two_samples():
    history, view = History(), view_of()
    history.take(view)
    view.metrics.latency.add(3 * NS_PER_MS)
    view.metrics.latency.add(5 * NS_PER_MS)
    status = attrs.evolve(view.status, packets_received=30, zxid=ZXID + 6)
    history.take(attrs.evolve(view, status=status, now_ms=view.now_ms + 2000))
    (sample,) = (dict(zip(COLUMNS, each, strict=True)) for each in history.samples)
    assert (sample["zookeeper.requests"], sample["changes"]) == (10, 3)
    assert (sample["zookeeper.latency"], sample["etcd.requests"]) == (4, 0)
    for seconds in range(5, 4000, 5):
        history.take(attrs.evolve(view, now_ms=view.now_ms + 1000 * seconds))
    assert len(history.samples) == 720, "it forgets what is older than the charts"
