"""Every public call that writes, with a fault at its requests and a rival in the gap.

The rule: the call took effect once, or not at all, or it says that the outcome is unknown.  It
never acts on something newer than it first saw.
"""

from fnmatch import fnmatchcase

import pytest

from tests.recipes.writes import kafka_rows, rows  # noqa: F401
from tests.recipes.writes.scene import ROWS, Scene, public_calls
from zkpy.testing.faults import KINDS, Run
from zkpy.testing.proxy import Fault
from zkpy.testing.remote import Remote

NO_WRITES = """
    *.__init__ *.wait *.wait_* *.add_listener *.remove_listener *.check *.contenders *.guard
    *Lock.cancel Semaphore.cancel Queue.cancel Queue.size Counter.value Guard.lost
    AsyncClient.start AsyncClient.stop AsyncClient.get* AsyncClient.exists AsyncClient.sync
    AsyncClient.add_auth AsyncClient.watch* run
    ConfigPublisher.current ConfigPublisher.at ConfigPublisher.history ConfigPublisher.subscribers
    ConfigSubscriber.* ClusterObserver.* ClusterView.* ServiceView.* ServiceConsumer.* LeaderWatch.*
    Election.leader Election.candidates Broker.at BrokerRegistration.note_session Consumer.offset
    choose list_brokers find list_services Balancer.choose *.forget
    ServiceInstance.with_metadata choose_master free_entries Report.state
""".split()
WRITES = ("create", "create2", "delete", "set", "set_acl", "multi")
PLAYS = [
    pytest.param(function, rival, id=f"{function.__name__}-{rival}")
    for function, _, rivals in ROWS
    for rival in rivals
]


def test_every_public_call_has_a_row_or_does_not_write():
    calls, tested = public_calls(), {each for _, names, _ in ROWS for each in names}
    reads = {each for each in calls if any(fnmatchcase(each, pattern) for pattern in NO_WRITES)}
    assert set(calls) - reads == tested, "add a row to rows.py, or the name to NO_WRITES"


@pytest.fixture
def zookeeper(server):
    remote = Remote(server.hosts)
    yield remote
    remote.close()


def play(function, rival, run):
    with run:
        scene = Scene(run, rival)
        with scene.exits:
            function(scene)
    return scene.requests


@pytest.mark.parametrize(("function", "rival"), PLAYS)
def test_write_keeps_the_rule_with_a_fault_at_its_last_writes(function, rival, zookeeper):
    """The writes before these mostly create directories."""
    requests = play(function, rival, Run(zookeeper, "", None))
    writes = [each.number for each in requests if each.operation in WRITES]
    assert writes
    for at in writes[-3:]:
        for what, do, when in (*KINDS[:2], KINDS[3]):
            play(function, rival, Run(zookeeper, what, Fault(at, when, do=do)))


@pytest.mark.sweep
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("function", "rival"), PLAYS)
def test_write_keeps_the_rule_with_a_fault_at_every_request(function, rival, zookeeper):
    for run in zookeeper.faults():
        play(function, rival, run)
