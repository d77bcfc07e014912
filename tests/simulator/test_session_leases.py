"""A session ends neither early nor late (C15, C16).  Sessions have 4 s, and a tick is 200 ms."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.explorer.sessions import DELAY, TICK, TIMEOUT, Holder, Run, replay
from tests.simulator.stages import begin, play
from zkpy.replica.sessions.leases import GrantedLeases, HeldLeases
from zkpy.simulator.simulation import Choice, run_seed
from zkpy.simulator.world import MS, Violation
from zkpy.wire import forwarding, records
from zkpy.wire.codes import OpCode
from zkpy.wire.peer import Ping, ReplicaMessage

LATE_HANDSHAKE = "wait 2, late handshake, cut off at probe 4"
REJOIN = "wait 30, uplink stalls, wait 40, new link under load, cut off at probe 1"
UNKNOWN_OUTCOME = "wait 30, write stalls, wait 40, new link, cut off at probe 1"
RESTART = "client crashes"
MEMBERS = [{}, {"readers": 1}]
OLD_MEMBERS = [{"old_members": "1,2"}, {"old_members": "1,2", "readers": 1}]


@pytest.mark.parametrize("setup", MEMBERS, ids=str)
@pytest.mark.parametrize("schedule", [LATE_HANDSHAKE, REJOIN, UNKNOWN_OUTCOME, RESTART])
def test_the_schedules_that_broke_the_inference_from_reports(schedule, setup):
    replay(schedule, **setup)


@pytest.mark.slow
def test_all_schedules_with_one_fault():
    command = [sys.executable, "-m", "tests.explorer.sessions"]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True)
    assert done.stdout == "160 schedules, 0 violations\n", done.stdout + done.stderr


@pytest.mark.patches
@pytest.mark.parametrize(
    ("owner", "method", "schedule", "rule"),
    [
        (HeldLeases, "keep", REJOIN, "C15"),
        (HeldLeases, "on_connection_closed", RESTART, "C15"),
        (HeldLeases, "flush", "client loses power", "C16"),
    ],
)
def test_the_schedules_notice_a_missing_part(owner, method, schedule, rule, monkeypatch):
    replay(schedule)
    monkeypatch.setattr(owner, method, lambda *arguments: None)
    with pytest.raises(Violation, match=rule):
        replay(schedule)


@pytest.mark.patches
def test_the_simulator_notices_a_lease_that_is_never_released(monkeypatch):
    monkeypatch.setattr(GrantedLeases, "on_released", lambda *arguments: None)
    result, _ = run_seed(1, Choice(members=5, faults=False, seconds=1))
    assert result.text.startswith("C16")


def time_until_expiry(run):
    began = run.world.now
    assert run.wait(3 * TIMEOUT, until=lambda: run.has_expired)
    return run.world.now - began


@pytest.mark.parametrize("setup", MEMBERS + OLD_MEMBERS, ids=str)
@pytest.mark.parametrize("is_silent", [False, True])
def test_a_session_expires_one_timeout_after_its_last_message(is_silent, setup):
    run = Run(**setup)
    run.wait(TIMEOUT // 6)
    run.holder.ping()
    run.holder.raw.socket.black = is_silent
    run.holder.close()
    assert TIMEOUT <= time_until_expiry(run) <= TIMEOUT + 2 * TICK + 6 * DELAY


@pytest.mark.parametrize("setup", MEMBERS + OLD_MEMBERS, ids=str)
def test_a_client_that_comes_back_at_once_keeps_its_connection(setup):
    """The release of its old connection reaches the leader behind the new handshake."""
    run = Run(**setup)
    run.holder.raw.socket.black = True
    run.step("client reconnects")
    connection = run.holder.raw
    run.wait(2 * TIMEOUT)
    assert run.holder.raw is connection and not run.has_expired


@pytest.mark.parametrize("setup", MEMBERS + OLD_MEMBERS, ids=str)
def test_the_timeout_runs_from_the_last_renewal_on_a_link_that_is_lost(setup):
    run = Run(**setup)
    run.wait(TIMEOUT // 4)
    run.member.crash(power=False)
    run.holder.close()
    assert TIMEOUT - TICK <= time_until_expiry(run) <= TIMEOUT + TICK + 6 * DELAY


@pytest.mark.parametrize("lives_elsewhere", [False, True])
def test_a_silent_connection_is_closed_with_its_session_or_soon_after(lives_elsewhere):
    run = Run()
    socket = run.holder.raw.socket
    socket.on_close = lambda: None
    run.holder.raw = None
    if lives_elsewhere:
        run.step("client moves")
    assert run.wait(TIMEOUT + 4 * TICK, until=lambda: not socket.open)
    assert run.has_expired is not lives_elsewhere


def test_the_timeout_runs_from_an_answered_sync():
    """The recipes rely on that, even if the member is never heard again."""
    run = Run()
    run.step("uplink stalls")
    run.wait(TIMEOUT // 8)
    sent = run.world.now
    run.holder.raw.ask(2, OpCode.SYNC, records.SyncRequest("/"))
    sync = run.holder.raw.record.ops[-1]
    play(run.stage, "heal")
    assert run.wait(TIMEOUT, until=lambda: sync.is_known)
    run.member.crash(power=True)
    run.holder.close()
    time_until_expiry(run)
    assert run.world.now >= sent + TIMEOUT


def freeze(run, members, duration):
    """The members stand still with their readers, and so does the client."""
    run.holder.raw = None
    run.holder.reconnects = False
    readers = [reader for member in members for reader in getattr(member, "_readers", {}).values()]
    for member in members:
        member.pause()
    for reader in readers:
        reader._pass_due = True
    run.wait(duration)
    for member in members:
        member.resume()
    for reader in readers:
        reader._pass_due = False
        reader.request_pass()


@pytest.mark.parametrize("setup", MEMBERS, ids=str)
def test_a_pause_of_the_whole_machine_is_no_silence_of_the_client(setup):
    run = Run(failover_ms=0, **setup)
    run.wait(TICK)
    socket = run.holder.raw.socket
    freeze(run, run.members.values(), TIMEOUT * 3 // 2)
    run.wait(TIMEOUT // 8)
    assert socket.open
    socket.close()
    assert time_until_expiry(run) > TIMEOUT * 3 // 4


@pytest.mark.parametrize("setup", MEMBERS, ids=str)
def test_the_silence_before_a_pause_still_counts(setup):
    run = Run(failover_ms=0, **setup)
    run.wait(TICK)
    socket = run.holder.raw.socket
    run.holder.raw = None
    run.wait(TIMEOUT // 2)
    freeze(run, run.members.values(), 3 * TICK)
    run.wait(TICK)
    socket.close()
    assert time_until_expiry(run) <= TIMEOUT // 2 + TICK


@pytest.mark.parametrize("setup", OLD_MEMBERS, ids=str)
def test_a_leader_of_the_last_release_is_not_told_of_one_message_in_every_ping(setup):
    run = Run(**setup)
    reports = []
    heard = run.stage.invariants.heard

    def note_report(member, sid, message):
        heard(member, sid, message)
        if sid == run.member.sid and isinstance(message, Ping):
            reports.append(message.sessions)

    other = Holder(run.stage, run.leader.sid)
    run.wait(TICK)
    run.stage.invariants.heard = note_report
    for xid in range(1, 50):  # Each sync causes a round of pings.
        other.raw.ask(xid, OpCode.SYNC, records.SyncRequest("/"))
        run.wait(TIMEOUT // 150)
    assert len(reports) > 40
    assert len([report for report in reports if report]) == 1


@pytest.mark.parametrize("setup", MEMBERS, ids=str)
@pytest.mark.parametrize("has_new_link", [False, True])
def test_a_withheld_reply_is_dropped_if_the_session_has_expired(has_new_link, setup):
    run = Run(failover_ms=0, **setup)
    run.wait(TICK)
    raw = run.holder.raw
    replies = []
    raw.socket.on_data = replies.append
    run.step("downlink stalls")
    freeze(run, [run.member], TIMEOUT + 2 * TICK)
    assert run.has_expired
    raw.ask(2, OpCode.EXISTS, records.ExistsRequest("/lock", False))
    run.wait(2 * DELAY)
    if has_new_link:
        run.step("new link")
    play(run.stage, "heal", "run 2s")
    assert not raw.socket.open and replies == []


@pytest.mark.parametrize("old_members", ["", "1,2"])
def test_a_local_session_survives_an_upgrade_that_takes_longer_than_its_timeout(old_members):
    stage = begin(local_sessions=1, sync_ticks=50, old_members=old_members)
    play(stage, "client a 1 short", "slow 1 2000", "slow 2 2000", "slow 3 2000")
    session = stage.clients["a"].session
    play(stage, "ask a ephemeral /lock", "run 3s")
    assert session in stage.ensemble.leader().replica.state.sessions


@pytest.mark.parametrize("setup", MEMBERS, ids=str)
def test_a_handshake_that_its_client_has_given_up_keeps_no_lease(setup):
    run = Run(**setup)
    run.step("client moves")
    run.wait(3 * DELAY)
    run.step("client crashes")


def ask_and_be_closed(run):
    """The client asks, and a late handshake of its own closes its connection.  Returns the list of
    its replies."""
    replies = []
    run.holder.reconnects = False
    run.holder.raw.socket.on_data = replies.append
    run.holder.ping()
    run.holder.raw = None
    run.wait(2 * DELAY)
    run.world.after(3 * DELAY, run.holder.knock(run.member.sid).socket.close)
    return replies


def test_the_end_of_the_last_connection_does_not_free_its_withheld_reply():
    run = Run(failover_ms=0)
    run.step("uplink stalls")
    run.wait(TIMEOUT * 3 // 10)
    replies = ask_and_be_closed(run)
    run.wait(TIMEOUT)
    assert replies == []


def test_a_member_that_wakes_without_a_leader_sends_no_last_reply():
    run = Run(failover_ms=0, keeps_clients=0)
    run.wait(TICK)
    replies = []
    run.holder.reconnects = False
    run.holder.raw.socket.on_data = replies.append
    run.member.pause()
    run.wait(TIMEOUT // 2)
    run.step("new link")
    run.wait(TICK)
    run.member.resume()
    run.wait(TICK)
    assert replies == []


def test_a_member_answers_no_client_whose_expiry_is_still_being_written():
    run = Run(failover_ms=0)
    raw = run.holder.raw
    run.holder.raw = None
    run.holder.reconnects = False
    replies = []
    raw.socket.on_data = replies.append
    run.member.pause()
    for member in run.members.values():
        member.slow_disk = 4000
    run.wait(TIMEOUT + 2 * TICK)
    raw.ask(2, OpCode.EXISTS, records.ExistsRequest("/lock", False))
    run.member.resume()
    run.wait(200 * MS)
    assert not run.has_expired
    assert not raw.socket.open and replies == []


def test_a_member_of_the_last_release_gets_no_message_that_it_cannot_read():
    run = Run(old_members="1,2", failover_ms=0)
    kinds = set()
    heard = run.stage.invariants.heard

    def note_kind(member, sid, message):
        heard(member, sid, message)
        if isinstance(message, ReplicaMessage):
            kinds.add(type(forwarding.decode(message.data)))

    run.stage.invariants.heard = note_kind
    run.step("client moves")
    run.wait(TIMEOUT // 4)
    run.step("uplink stalls")
    run.holder.close()
    time_until_expiry(run)
    assert forwarding.Revalidate in kinds
    assert not kinds & {forwarding.Released, forwarding.Revoked}


@pytest.mark.parametrize("schedule", [LATE_HANDSHAKE, "wait 30, new link, cut off at probe 4"])
def test_a_holder_is_warned_in_time_at_a_member_of_the_last_release(schedule):
    replay(schedule, old_members="1,2")
