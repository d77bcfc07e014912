"""The gate with one client, whose reply is ready at time 0."""

import pytest

from zkpy.replica.sessions.probes import Probes
from zkpy.replica.sessions.reply_gate import ReplyGate
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.wire.client import encode_reply
from zkpy.wire.codes import XID_PING

TIMEOUT_MS = 12_000
REPLY = encode_reply(XID_PING, 0, 0)


class Member:
    def __init__(self):
        self.probes = Probes()
        self.links = LinkTable(1000, lambda link: None, self.probes)
        self.gate = ReplyGate(self.links, suspend_ms=2000)
        self.link = self.links.open(1, "127.0.0.1:1", 0)
        self.links.attach(self.link, 7, TIMEOUT_MS)
        self.links.emit(self.link, REPLY)

    def confirm(self, sent_ms):
        self.probes.on_answer(self.probes.begin(sent_ms))

    def take_replies(self, now, is_paused=False):
        self.gate.handle_timer(now)
        sent, _, _ = self.gate.take_output(now, is_paused=is_paused, needs_probes=True)
        return [data for _, data in sent]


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
