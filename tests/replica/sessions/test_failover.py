"""Which connections and replies a member keeps when it has a leader again."""

import pytest

from tests.replica.sessions.members import ANN, BOB, PASSWORD, TIMEOUT_MS
from zkpy.replica.sessions.failover import (
    MovedSessions,
    close_unknown_outcomes,
    discard_unleased_output,
)
from zkpy.replica.sessions.moves import MOVE
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.replica.zookeeper.outstanding import Waiting
from zkpy.state.sessions import SessionTable
from zkpy.wire.client import Request, encode_reply
from zkpy.wire.codes import OpCode

HERE, ELSEWHERE = 1, 2


@pytest.fixture
def links():
    return LinkTable(1000, lambda link: None)


@pytest.fixture
def moved(links):
    """Ann has gone to another member, and her connection here is still open."""
    connect(links, ANN)
    moved = MovedSessions(HERE, links)
    moved.apply(MOVE.pack(ANN, ELSEWHERE))
    assert ANN in moved
    return moved


def connect(links, session):
    link = links.open(session, "127.0.0.1:1", 0)
    links.attach(link, session, TIMEOUT_MS)
    return link


def test_a_session_that_has_come_back_does_not_count_as_moved(moved):
    moved.apply(MOVE.pack(ANN, HERE))
    assert ANN not in moved


def test_a_move_between_other_members_takes_no_memory(moved):
    moved.apply(MOVE.pack(BOB, ELSEWHERE))
    assert BOB not in moved


def test_a_move_is_forgotten_with_its_session(moved):
    moved.forget(ANN)
    assert ANN not in moved


def test_a_move_is_forgotten_with_the_role(moved):
    moved.clear()
    assert ANN not in moved


@pytest.mark.parametrize(
    ("opcode", "number", "is_closed"),
    [(OpCode.DELETE, 5, True), (OpCode.DELETE, 6, False), (OpCode.SYNC, 5, False)],
)
def test_only_a_write_that_the_leader_may_have_ends_a_connection(links, opcode, number, is_closed):
    link = connect(links, ANN)
    link.queue.append(Waiting(link, Request(1, opcode, None), number, 0))
    close_unknown_outcomes(links, last_sent=5)
    assert link.closed == is_closed


def test_a_closed_connection_keeps_its_last_reply_only_if_its_session_has_ended(links):
    sessions = SessionTable()
    sessions.add(ANN, TIMEOUT_MS, PASSWORD)
    alive, ended = connect(links, ANN), connect(links, BOB)
    reply = encode_reply(1, 0, 0)
    for link in (alive, ended):
        links.emit(link, reply)
        links.close(link)
    discard_unleased_output(links, sessions)
    sent, _, _ = links.take_output()
    assert sent == [(ended.id, reply)]
