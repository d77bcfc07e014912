"""A member stops only when it has handed over, or when its removal is committed."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.server.fakes import until
from tests.server.members.wired import logged
from zkpy.server.members import departure
from zkpy.server.members.departure import depart, stop_when_removed
from zkpy.wire.peer import Role
from zkpy.zab.quorum import VoterSet

LOOPS = ["uvloop"]
WITH, WITHOUT = logged("server.1=a:1:2\nserver.2=b:1:2", 5), logged("server.2=b:1:2", 6)


async def run_pass(driver):
    for each in driver.after_pass:
        each()
    for _ in range(3):
        await asyncio.sleep(0)


def begin_to_depart(*, is_stopped=False, hands_over=True):
    replica = Mock(serving=False, zab=Mock(role=Role.LEADING), hand_over=lambda *_: hands_over)
    driver, stop = Mock(stopped=is_stopped, after_pass=[]), Mock()
    stop.side_effect = lambda: setattr(driver, "stopped", True)
    depart(replica, driver, stop)
    return replica, driver, stop


@pytest.mark.parametrize("why", [{"is_stopped": True}, {"hands_over": False}])
async def test_a_member_with_nothing_to_hand_over_stops_at_once(why):
    *_, stop = begin_to_depart(**why)
    assert stop.call_count == 1


async def test_a_leader_stays_until_another_one_serves(monkeypatch):
    monkeypatch.setattr(departure, "ELECTION_S", 0)
    replica, driver, stop = begin_to_depart()
    assert driver.request_pass.called, "an idle leader would not begin"
    await run_pass(driver)
    monkeypatch.setattr(departure, "ELECTION_S", 60)
    replica.zab.role = Role.LOOKING
    await run_pass(driver)
    assert not stop.called
    replica.zab.role, replica.serving = Role.FOLLOWING, True
    for _ in range(2):
        await run_pass(driver)
    assert stop.call_count == 1


async def test_a_former_leader_does_not_wait_for_an_election_that_never_ends(monkeypatch):
    monkeypatch.setattr(departure, "ELECTION_S", 0.001)
    replica, driver, stop = begin_to_depart()
    replica.zab.role = Role.LOOKING
    await run_pass(driver)
    await until(lambda: stop.called)


@pytest.mark.parametrize(
    ("serving", "sets"),
    [
        (True, (WITH, WITH)),
        (False, (WITHOUT, WITHOUT)),
        (True, (WITHOUT, WITH)),
        (True, (WITH, WITHOUT)),
        (True, (WITH.join(WITHOUT.members, WITHOUT.note).at(6),) * 2),
        (True, (VoterSet.of([2]).at(6),) * 2),
    ],
    ids=["member", "catching up", "being added", "proposed", "joint", "no addresses"],
)
async def test_a_member_stops_only_once_its_removal_is_settled(pauses, serving, sets):
    replica, reasons = Mock(serving=serving, voter_sets=sets, options=Mock(server_id=1)), []
    watching = asyncio.create_task(stop_when_removed(replica, reasons.append))
    await until(lambda: len(pauses) > 3 or watching.done())
    assert reasons == []
    replica.serving, replica.voter_sets = True, (WITHOUT, WITHOUT)
    pauses.clear()
    await watching
    assert "it was removed" in reasons[0]
    assert pauses, "the client that has removed it needs its answer first"
