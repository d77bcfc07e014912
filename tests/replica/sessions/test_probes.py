"""When a member probes its leader, and how long it trusts the answer."""

import pytest

from zkpy.replica.sessions.probes import NEVER, Probes

TIMEOUT_MS = 16_000


@pytest.fixture
def probes():
    """A client is connected, and the probe of time 0 is answered."""
    probes = Probes()
    probes.on_client_connected(TIMEOUT_MS)
    probes.on_answer(probes.begin(0))
    return probes


def test_a_member_probes_sixteen_times_in_a_timeout(probes):
    assert probes.deadline(0) == TIMEOUT_MS // 16


def test_a_member_without_clients_sends_no_probe_in_any_role(probes):
    probes.set_shortest_timeout(NEVER)
    assert probes.deadline(0) is None
    probes.on_new_role()
    assert probes.deadline(0) is None


def test_a_new_role_probes_at_once(probes):
    probes.on_new_role()
    assert probes.deadline(100) <= 100


def test_only_a_client_with_a_shorter_timeout_changes_the_pace(probes):
    for timeout_ms in (TIMEOUT_MS, 2 * TIMEOUT_MS):
        probes.on_client_connected(timeout_ms)
        assert probes.deadline(100) == 1000
    probes.on_client_connected(TIMEOUT_MS // 2)
    assert probes.deadline(100) <= 100
    probes.begin(100)
    assert probes.deadline(100) == 600


def test_a_very_short_timeout_causes_no_busy_loop(probes):
    probes.on_client_connected(10)
    probes.begin(100)
    assert probes.deadline(100) > 100


def test_a_late_answer_does_not_take_back_a_newer_one(probes):
    older, newer = probes.begin(1000), probes.begin(2000)
    probes.on_answer(newer)
    probes.on_answer(older)
    assert probes.confirmed_ms == 2000


def test_one_pass_is_due_when_the_last_answer_has_become_too_old(probes):
    probes.begin(3500)
    due = probes.deadline(3500)
    assert due < probes.next_at
    assert probes.least_timeout_ms(due) > TIMEOUT_MS
    assert probes.deadline(due) == probes.next_at
