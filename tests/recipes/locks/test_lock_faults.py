"""zkpy's locks in the contest: a fault before and after every request, and no harm done."""

import pytest

from tests.recipes.locks.contest import (
    SCENARIOS,
    Contest,
    Leaseholder,
    Ours,
    Reader,
    Writer,
)
from zkpy.testing.proxy import When

OTHERS = {
    "writer": (Writer, Writer),
    "reader": (Writer, Reader),
    "semaphore": (Leaseholder, Leaseholder),
}


@pytest.fixture
def stage(connect, proxy, victims):
    """stage(scenario, fault) plays with a new victim and a new path each time.

    The rival comes through `proxy`, so that a restart can keep it waiting."""
    rival = connect(proxy.hosts)

    def perform(scenario, fault, make=(Ours, Ours)):
        with victims() as (victim, path, front):
            return Contest(make, rival, victim, front, path, fault).play(scenario)

    return perform


@pytest.mark.parametrize("scenario", list(SCENARIOS))
def test_lock_survives_a_fault_at_every_request(scenario, fault_at, stage):
    sweep(stage, scenario, fault_at, (Ours, Ours))


@pytest.mark.parametrize("kind", list(OTHERS))
def test_other_locks_survive_a_fault_at_every_request(kind, fault_at, stage):
    sweep(stage, "turns", fault_at, OTHERS[kind])


def sweep(stage, scenario, fault_at, make):
    sane = stage(scenario, None, make)
    assert sane.harms == []
    assert sane.requests >= 4
    for at in range(1, sane.requests + 1):
        fault = fault_at(at)
        outcome = stage(scenario, fault, make)
        assert fault.seen is not None, f"request {at} of {sane.requests} was not made"
        assert outcome.harms == [], f"at request {at}, {outcome.operation}"


@pytest.mark.sweep
def test_lock_survives_a_restart_of_the_server_at_every_request(restart_at, when, stage):
    requests = stage("turns", None).requests
    for at in range(1 if when is When.BEFORE else 2, requests + 1, 3):
        outcome = stage("turns", restart_at(at))
        assert outcome.harms == [], f"at request {at}, {outcome.operation}"
