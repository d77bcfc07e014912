"""A holder's state: the table of events, and answers in another order."""

from collections.abc import Callable
from itertools import product

import attrs
import pytest
from kazoo.exceptions import ConnectionLoss, NoNodeError, SessionExpiredError
from kazoo.protocol.states import (
    EventType,
    KeeperState,
    WatchedEvent,
    ZnodeStat,
)

from zkpy.recipes.locks.hold import NEXT, Event, Hold, HoldState
from zkpy.recipes.shared.session import State

SESSION, OTHER, CZXID = 7, 8, 41
FINAL = (HoldState.LOST, HoldState.RELEASED)


@attrs.define(eq=False)
class Answer:
    exception: Exception | None = None
    value: object = None
    links: list[Callable[["Answer"], None]] = attrs.field(factory=list)

    def rawlink(self, told):
        self.links.append(told)

    def come(self, owner=SESSION, failure=None):
        self.exception = failure
        self.value = (b"", ZnodeStat(CZXID, 0, 0, 0, 0, 0, 0, owner, 0, 0, 0))
        for told in self.links:
            told(self)


@attrs.define(eq=False)
class FakeClient:
    """A client that answers when the test says so.  It is its own Session."""

    client_id: tuple[int, bytes] | None = (SESSION, b"")
    listeners: list[Callable[[str], None]] = attrs.field(factory=list)
    asked: list[Answer] = attrs.field(factory=list)
    watch: Callable[[WatchedEvent], None] | None = None

    state: State = State.CONFIRMED

    def state_by_clock(self):
        return self.state

    def add_listener(self, told):
        self.listeners.append(told)

    def remove_listener(self, told):
        self.listeners.remove(told)

    def get_async(self, path, watch):
        assert path == "/lock/node"
        self.watch = watch
        self.asked.append(Answer())
        return self.asked[-1]

    def become(self, state, session=SESSION):
        self.state = state
        self.client_id = None if session is None else (session, b"")
        for told in list(self.listeners):
            told(state)

    def fire(self, kind):
        assert self.watch is not None
        self.watch(WatchedEvent(kind, KeeperState.CONNECTED, "/lock/node"))


@pytest.fixture
def client(monkeypatch):
    monkeypatch.setattr("zkpy.recipes.locks.hold.Session.of", lambda client: client)
    monkeypatch.setattr("zkpy.recipes.locks.hold.is_stopping", lambda client: False)
    monkeypatch.setattr("zkpy.recipes.locks.hold.is_closed", lambda client: False)
    return FakeClient()


@pytest.fixture
def told():
    return []


@pytest.fixture
def hold(client, told):
    found = Hold(client, "/lock/node", told.append)
    found.begin()
    return found


def state_of(hold):
    return hold.state


def test_table_has_all_changes_of_state():
    for state, event in product(HoldState, Event):
        after = NEXT.get((state, event))
        assert after is not state
        assert after is None or state not in FINAL
        if event in (Event.NODE_GONE, Event.RELEASED) and state not in FINAL:
            assert after in FINAL


def test_hold_is_confirmed_by_reading_its_znode(client, hold, told):
    assert state_of(hold) is HoldState.SUSPENDED
    client.asked[0].come()
    assert (hold.state, hold.token, told) == (HoldState.HELD, CZXID, [HoldState.HELD])


def test_znode_of_an_ended_session_is_lost(client, hold):
    client.asked[0].come(owner=OTHER)
    assert state_of(hold) is HoldState.LOST


@pytest.mark.parametrize(
    ("failure", "state"), [(NoNodeError(), State.CONFIRMED), (SessionExpiredError(), State.ENDED)]
)
def test_missing_znode_is_lost(client, hold, failure, state):
    client.state = state
    client.asked[0].come(failure=failure)
    assert state_of(hold) is HoldState.LOST
    assert client.listeners == []


def test_hold_is_suspended_until_its_znode_is_read_again(client, hold, told):
    client.asked[0].come()
    client.become(State.SUSPENDED, None)
    assert state_of(hold) is HoldState.SUSPENDED
    client.become(State.CONFIRMED)
    assert state_of(hold) is HoldState.SUSPENDED
    client.asked[1].come()
    assert told == [HoldState.HELD, HoldState.SUSPENDED, HoldState.HELD]


def test_answer_from_before_a_break_confirms_nothing(client, hold):
    """It was read, the connection broke and came back, and only then the answer is handled."""
    client.become(State.SUSPENDED, None)
    client.become(State.CONFIRMED)
    client.asked[0].come()
    assert state_of(hold) is HoldState.SUSPENDED
    client.asked[1].come()
    assert state_of(hold) is HoldState.HELD


def test_answer_without_a_connection_confirms_nothing(client, hold):
    """kazoo knows of the break, but its listeners do not yet."""
    client.client_id = None
    client.asked[0].come()
    assert state_of(hold) is HoldState.SUSPENDED


def test_lost_answer_is_requested_again(client, hold):
    client.asked[0].come(failure=ConnectionLoss())
    assert state_of(hold) is HoldState.SUSPENDED
    client.become(State.CONFIRMED)
    client.asked[1].come()
    assert state_of(hold) is HoldState.HELD


def test_lost_hold_stays_lost(client, hold, told):
    client.asked[0].come()
    client.become(State.SUSPENDED, None)
    client.become(State.ENDED, None)
    client.become(State.CONFIRMED, OTHER)
    assert len(client.asked) == 1
    hold.release()
    assert told == [HoldState.HELD, HoldState.SUSPENDED, HoldState.LOST]


def test_own_znode_is_watched(client, hold):
    client.asked[0].come()
    client.fire(EventType.NONE)
    assert state_of(hold) is HoldState.HELD
    client.fire(EventType.CHANGED)
    assert (hold.state, len(client.asked)) == (HoldState.HELD, 2)
    client.fire(EventType.DELETED)
    assert state_of(hold) is HoldState.LOST
