"""Heartbeats and locks at any member, also after the loss of the one that took the last request."""

import contextlib
import json
import time
import urllib.error
import urllib.request

import pytest

from tests.server.processes import Members
from tests.waiting import LIMIT_S, until
from zkpy.testing.realserver import free_ports

TTL_S = 3


class Port:
    def __init__(self, number):
        self.url = f"http://127.0.0.1:{number}/v1"

    def get(self, path):
        return self._ask(urllib.request.Request(f"{self.url}/{path}"))

    def put(self, path, body=None):
        data = json.dumps(body).encode()
        return self._ask(urllib.request.Request(f"{self.url}/{path}", data, method="PUT"))

    def _ask(self, request):
        try:
            with urllib.request.urlopen(request, timeout=LIMIT_S) as answer:
                return json.loads(answer.read() or b"null")
        except urllib.error.HTTPError as refusal:
            refusal.close()
            raise


def beat(ports):
    """Send a heartbeat to the first member that takes it."""
    for port in ports:
        try:
            port.put("agent/check/pass/service:a")
        except urllib.error.URLError:
            continue
        return
    raise AssertionError("no member takes a heartbeat")


def is_over(sent):
    return time.monotonic() > sent + TTL_S


def make_members(directory):
    """Three members with catalogs."""
    members = Members(directory, 3)
    ports = {}
    for member, number in zip(members.all, free_ports(3), strict=True):
        ports[member] = Port(number)
        member.add_settings(f"catalogPort={number}")
    return members, ports


def ask(ports, path, body=None):
    """The answer of the first member that gives one, within a while."""

    def answer():
        for port in ports:
            with contextlib.suppress(OSError):
                return [port.put(path, body)]
        return None

    return until(answer)[0]


def test_a_lock_outlives_the_leader_and_the_member_of_its_client(tmp_path):
    members, ports = make_members(tmp_path)
    try:
        members.start()
        leader = members.find_leader()
        mine, other = (each for each in members.all if each is not leader)
        one = [ports[each] for each in (mine, other, leader)]
        two = [ports[each] for each in (other, mine, leader)]
        session, rival = (
            ask(client, "session/create", {"TTL": "60s", "LockDelay": "0s"})["ID"]
            for client in (one, two)
        )
        assert ask(one, f"kv/leader?acquire={session}", 1) is True
        for each in (leader, mine):
            each.end()
            assert ask(one, f"session/renew/{session}")[0]["ID"] == session
            assert ask(two, f"kv/leader?acquire={rival}", 2) is False
            assert ask(one, f"kv/leader?acquire={session}", 3) is True
            each.start()
            each.until_serving()
        assert ask(one, f"session/destroy/{session}") is True
        assert ask(two, f"kv/leader?acquire={rival}", 4) is True
        mine.end()
        leader.end()
        assert ports[other].get("kv/leader?stale&raw")
        with pytest.raises(urllib.error.HTTPError, match="500"):  # the others may have gone on
            ports[other].get("kv/leader")
    finally:
        members.end()


def test_a_service_outlives_the_member_that_took_its_heartbeat(tmp_path):
    members, ports = make_members(tmp_path)
    try:
        members.start()
        leader = members.find_leader()
        others = [ports[each] for each in members.all if each is not leader]
        service = {"Name": "web", "ID": "a", "Check": {"TTL": f"{TTL_S}s"}}
        ports[leader].put("agent/service/register", service)
        client = members.connect(",".join(each.hosts for each in members.all if each is not leader))
        ports[leader].put("agent/check/pass/service:a")
        client.sync("/")
        born = client.exists("/services/web/a").czxid
        leader.end()
        end = time.monotonic() + 1.5 * TTL_S
        while time.monotonic() < end:
            sent = time.monotonic()
            beat(others)
            found = others[0].get("health/service/web?passing")
            # On a slow machine, the TTL may be over before the answer.
            assert [each["Service"]["ID"] for each in found] == ["a"] or is_over(sent)
            time.sleep(TTL_S / 5)
        assert client.exists("/services/web/a").czxid == born
        last, *rest = (each for each in members.all if each is not leader)
        rest[0].end()
        until(lambda: ports[last].get("status/leader") == "")
    finally:
        members.end()
