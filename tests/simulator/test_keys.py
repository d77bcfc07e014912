"""Keyspaces under random faults; and mistakes that the check has to find."""

import pytest

from tests.simulator.stages import begin, followers_of, leader_of, run, settle
from zkpy.etcd.watches import WatchStream
from zkpy.replica.keys import requests as module
from zkpy.replica.keys import watches
from zkpy.replica.keys.authorization import RightsChanges
from zkpy.replica.keys.leader_role import LeaderKeys
from zkpy.replica.keys.requests import KeyRequests
from zkpy.replica.keys.watches import KeyWatches
from zkpy.simulator import keys as simulated
from zkpy.simulator.simulation import Choice, run_seed
from zkpy.simulator.world import MS, SECOND, Violation
from zkpy.wire.etcd import LeaseGrantRequest, PutRequest, WatchResponse

SHORT = Choice(keys=True, seconds=4)


@pytest.mark.parametrize("number", range(8))
def test_keys_under_random_faults_break_no_rule(number, seed):
    result, _ = run_seed(1000 * seed + number, SHORT)
    assert result.violation is None, f"seed {1000 * seed + number}: {result.text}"


@pytest.fixture
def small_passes(monkeypatch):
    """A pass answers one read, and shows one change to the watches."""
    monkeypatch.setattr(watches, "CHANGES_AT_ONCE", 1)
    monkeypatch.setattr(module, "ANSWER_BYTES_PER_PASS", 0)
    monkeypatch.setattr(simulated, "LONG_TXN", 2)


@pytest.mark.patches
@pytest.mark.parametrize("number", range(8, 12))
def test_short_passes_break_no_rule(number, seed, small_passes):
    result, _ = run_seed(1000 * seed + number, SHORT)
    assert result.violation is None, f"seed {1000 * seed + number}: {result.text}"


def ask(stage, member, request):
    """The answer to a write at this member."""
    keys, found = member.replica.keys, []
    number = keys.write(request, member.clock.now_ms())
    member.after_pass = lambda: found.extend(keys.take_answers())
    member._request_pass()
    run(stage, module.LEADER_WAIT_MS * MS + SECOND)
    member.after_pass = None
    ((answered, answer),) = found
    assert answered == number
    return answer


def test_the_first_key_is_written_while_a_member_is_down():
    stage = begin("kill 1", "run 1s")
    for revision, sid in enumerate((2, 3), start=2):
        member = stage.ensemble.members[sid]
        assert ask(stage, member, PutRequest(key=b"a")).header.revision == revision
    settle(stage)


def test_a_lease_that_is_ending_is_renewed_for_no_client():
    stage = begin()
    leader, follower = leader_of(stage), stage.ensemble.members[followers_of(stage)[0]]
    keys = follower.replica.keys
    number = keys.renew(5, follower.clock.now_ms())
    follower._request_pass()
    run(stage, SECOND)
    assert [(n, time.ttl) for n, time in keys.take_answers()] == [(number, 0)]
    assert ask(stage, follower, LeaseGrantRequest(ID=5, TTL=600)).ID == 5
    leader.replica.backend.keys._leases._expired.add((1, 5))
    numbers = [keys.renew(5, follower.clock.now_ms()) for _ in range(3)]
    follower._request_pass()
    run(stage, SECOND)
    assert [(n, time.ttl) for n, time in keys.take_answers()] == [(n, 0) for n in numbers]


def read_at_once(honest):
    def read(self, *arguments, **options):
        number = honest(self, *arguments, **options)
        if self._awaiting_sync and self._awaiting_sync[-1].number == number:
            self._process_query(self._awaiting_sync.pop())
        return number

    return read


def skip_a_revision(honest):
    def read(self, number, changes_max):
        news = honest(self, number, changes_max)
        self._watches[number].unread_revision += news.more
        return news

    return read


def half_the_time(honest):
    def granted(self, space, lease, ttl):
        honest(self, space, lease, ttl // 2)

    return granted


def submit_twice(honest):
    def submit(self, number, txn):
        honest(self, number, txn)
        honest(self, number, txn)

    return submit


def always(answer):
    return lambda honest: lambda *arguments: answer


def progress_at_once(honest):
    def tell_progress(self, room):
        behind, self._behind = self._behind, {}
        try:
            return honest(self, room)
        finally:
            self._behind = behind

    return tell_progress


def answer_between_fragments(honest):
    def send_packed(self, packed, tail):
        honest(self, packed, tail)
        if tail.startswith(b"\x38"):
            self._send(WatchResponse(watch_id=1, created=True))

    return send_packed


def run_busy_clients(seed, monkeypatch):
    """The rule that was broken, if any.  The clients hardly rest, and one follower lags often."""
    monkeypatch.setattr(simulated, "THINK", 2 * MS)
    monkeypatch.setattr(simulated, "LONG_TXN", 1)
    stage = begin()
    ports = [simulated.KeysPort(member) for member in stage.ensemble.members.values()]
    clients = [simulated.KeysClient(8 * seed + n, stage.world, ports) for n in range(8)]
    network, slow = stage.ensemble.network, [(leader_of(stage).sid, followers_of(stage)[0])]
    try:
        for client in clients:
            client.start()
        for _ in range(5):
            run(stage, 20 * MS)
            network.block(slow)
            run(stage, 60 * MS)
            network.unblock(slow)
        for client in clients:
            client.asks = False
        run(stage, 30 * MS)
        assert simulated.check(clients, stage.invariants.commits) > 100
    except Violation as violation:
        return violation.rule
    return None


@pytest.mark.patches
def test_busy_clients_break_no_rule(seed, monkeypatch):
    assert run_busy_clients(seed, monkeypatch) is None


@pytest.mark.patches
@pytest.mark.parametrize(
    ("rule", "owner", "name", "mistake"),
    [
        ("K1", LeaderKeys, "submit", submit_twice),
        ("K2", KeyRequests, "read", read_at_once),
        ("K3", KeyWatches, "read", skip_a_revision),
        ("K3", WatchStream, "tell_progress", progress_at_once),
        ("K3", WatchStream, "_send_packed", answer_between_fragments),
        ("K5", RightsChanges, "is_outdated", always(False)),
        ("K5", WatchStream, "_keeps_right", always(True)),
    ],
)
def test_a_mistake_is_found(monkeypatch, rule, owner, name, mistake):
    monkeypatch.setattr(owner, name, mistake(getattr(owner, name)))
    assert any(run_busy_clients(seed, monkeypatch) == rule for seed in range(1, 10))


@pytest.mark.patches
def test_a_lease_that_ends_too_soon_is_found(monkeypatch):
    monkeypatch.setattr(LeaderKeys, "granted", half_the_time(LeaderKeys.granted))
    found = (run_seed(seed, SHORT)[0].violation for seed in range(1, 40))
    assert any(violation is not None and violation.rule == "K4" for violation in found)
