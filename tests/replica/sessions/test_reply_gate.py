"""The gate with one client, whose reply is ready at time 0."""

import pytest

from zkpy.replica.sessions.probes import Probes
from zkpy.replica.sessions.reply_gate import CLOSED_AT_ONCE, SWEEP_MS, ReplyGate
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.wire.client import encode_reply
from zkpy.wire.codes import XID_PING

TIMEOUT_MS = 12_000
REPLY = encode_reply(XID_PING, 0, 0)


class Member:
    def __init__(self, suspend_ms=2000, is_standalone=False):
        self.probes = None if is_standalone else Probes()
        self.links = LinkTable(1000, lambda link: None, self.probes)
        self.gate = ReplyGate(self.links, suspend_ms)
        self.link = self.connect(1)
        self.links.emit(self.link, REPLY)

    def connect(self, number, timeout_ms=TIMEOUT_MS):
        link = self.links.open(number, "127.0.0.1:1", 0)
        self.links.attach(link, number, timeout_ms)
        return link

    def confirm(self, sent_ms):
        self.probes.on_answer(self.probes.begin(sent_ms))

    def take_replies(self, now, is_paused=False):
        self.gate.handle_timer(now)
        sent, _, _ = self.gate.take_output(now, is_paused=is_paused, needs_probes=True)
        return [data for _, data in sent]

    def wait_for_close(self, since, is_paused=False):
        """The time at which the client is disconnected; None if it stays for its whole timeout."""
        for now in range(since, since + TIMEOUT_MS, SWEEP_MS // 2):
            self.take_replies(now, is_paused)
            if self.link.closed:
                return now
        return None


@pytest.mark.parametrize(("now", "replies"), [(3000, [REPLY]), (3001, [])])
def test_a_probe_is_valid_for_a_quarter_of_the_timeout(now, replies):
    member = Member()
    member.confirm(0)
    assert member.take_replies(now) == replies


@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize(("now", "replies"), [(3800, [REPLY]), (4001, [])])
def test_a_closed_connection_gets_its_reply_only_for_a_third_of_the_timeout(
    now, replies, is_paused
):
    member = Member()
    member.links.close(member.link)
    for earlier in (0, now - 50):
        assert member.take_replies(earlier, is_paused) == []
    member.confirm(now)
    assert member.take_replies(now) == replies


def test_a_read_only_member_answers_without_probes():
    sent, _, _ = Member().gate.take_output(0, is_paused=False, needs_probes=False)
    assert sent == [(1, REPLY)]


# --- how long a client waits


def test_a_client_waits_for_a_third_of_its_timeout_from_when_the_member_notices():
    member = Member()
    member.confirm(0)
    assert 64_000 <= member.wait_for_close(60_000) <= 64_000 + SWEEP_MS


def test_the_shorter_session_of_another_client_does_not_shorten_the_wait():
    member = Member()
    member.connect(2, timeout_ms=4000)
    member.confirm(0)
    assert 7000 <= member.wait_for_close(0) <= 7000 + SWEEP_MS


def test_each_pause_has_a_wait_of_its_own():
    member = Member()
    member.confirm(0)
    member.take_replies(0, is_paused=True)
    assert member.take_replies(1000) == [REPLY]
    assert 6000 <= member.wait_for_close(2000, is_paused=True) <= 6000 + SWEEP_MS


@pytest.mark.parametrize(("suspend_ms", "wait_ms"), [(2000, 2000), (0, TIMEOUT_MS // 3)])
def test_a_connection_of_the_server_waits_in_a_pause_no_longer_than_for_a_leader(
    suspend_ms, wait_ms
):
    member = Member(suspend_ms)
    member.link.is_own = True
    assert wait_ms <= member.wait_for_close(0, is_paused=True) <= wait_ms + SWEEP_MS


def test_a_connection_of_the_server_needs_no_probe():
    member = Member()
    member.link.is_own = True
    assert member.take_replies(0) == [REPLY]
    assert member.wait_for_close(0) is None


def test_a_standalone_server_keeps_its_clients_through_a_pause():
    member = Member(is_standalone=True)
    assert member.wait_for_close(0, is_paused=True) is None
    assert member.take_replies(TIMEOUT_MS) == [REPLY]


def test_the_wait_of_a_closed_connection_runs_from_its_last_message():
    member = Member()
    member.link.heard_ms = 60_000
    member.links.close(member.link)
    assert member.take_replies(60_000) == []
    member.confirm(63_000)
    assert member.take_replies(63_000) == [REPLY]


@pytest.mark.parametrize(("timeout_ms", "is_own"), [(0, False), (TIMEOUT_MS, True)])
def test_a_refused_handshake_or_the_server_gets_its_last_reply_after_any_pause(timeout_ms, is_own):
    member = Member()
    member.link.timeout_ms = timeout_ms
    member.link.is_own = is_own
    member.links.close(member.link)
    assert member.take_replies(0, is_paused=True) == []
    assert member.take_replies(60_000) == [REPLY]


def test_an_open_gate_discards_no_reply():
    member = Member()
    member.links.close(member.link)
    member.confirm(3950)
    assert member.take_replies(3950) == [REPLY]


@pytest.mark.parametrize(("timeout_ms", "sweep_ms"), [(TIMEOUT_MS, SWEEP_MS), (800, 50)])
def test_the_shortest_session_and_not_the_passes_set_the_pace_of_sweeps(timeout_ms, sweep_ms):
    member = Member()
    member.connect(2, timeout_ms)
    for now in (1000, 1010, 1020):
        member.take_replies(now)
        assert member.gate.sweep_at == 1000 + sweep_ms


def test_many_clients_are_disconnected_in_passes_that_follow_at_once():
    member = Member()
    for number in range(2, 2 * CLOSED_AT_ONCE + 1):
        member.connect(number)
    member.take_replies(0)
    for left in (CLOSED_AT_ONCE, 0):
        member.take_replies(5000)
        assert len(member.links) == left
    assert member.gate.sweep_at > 5000


# --- changes of role


@pytest.mark.parametrize(
    ("lost_ms", "sync_ms", "until"),
    [(3000, 10_000, 5000), (9000, 10_000, 10_000), (500, 1000, 2000)],
)
def test_a_pause_extends_the_wait_for_a_leader_to_the_sync_limit_at_most(lost_ms, sync_ms, until):
    member = Member(suspend_ms=2000)
    member.take_replies(0, is_paused=True)
    member.gate.suspend()
    member.take_replies(lost_ms)
    assert not member.gate.has_suspended_too_long(sync_ms, until - 100)
    assert member.gate.has_suspended_too_long(sync_ms, until + 100)


def test_each_loss_of_a_leader_has_a_wait_of_its_own():
    member = Member(suspend_ms=2000)
    for lost_ms in (0, 60_000):
        member.gate.suspend()
        member.take_replies(lost_ms)
        assert not member.gate.has_suspended_too_long(10_000, lost_ms + 1000)
        member.gate.resume()
        member.take_replies(lost_ms + 1000)


@pytest.mark.parametrize(
    ("is_paused", "is_new_role", "replies"),
    [(False, True, [REPLY]), (True, False, [REPLY]), (True, True, [])],
)
def test_a_new_role_discards_only_replies_that_were_withheld(is_paused, is_new_role, replies):
    member = Member()
    member.confirm(0)
    if is_paused:
        member.take_replies(0, is_paused=True)
    member.gate.on_all_closed(100, is_new_role=is_new_role)
    assert member.take_replies(100) == replies


def test_an_overdue_reply_is_discarded_though_a_probe_is_answered_in_the_last_pass():
    member = Member()
    assert member.take_replies(0) == []
    member.confirm(100)
    member.gate.on_all_closed(100, is_new_role=True)
    assert member.take_replies(100) == []


@pytest.mark.parametrize("is_new_role", [False, True])
def test_the_waits_end_with_the_connections_and_the_suspension_with_the_role(is_new_role):
    member = Member()
    member.gate.suspend()
    member.take_replies(0)
    member.gate.on_all_closed(100, is_new_role=is_new_role)
    assert not member.gate.withholds
    assert not member.gate.has_suspended_too_long(10_000, 60_000)
    assert member.gate.is_suspended != is_new_role
