"""Every public recipe, while the server refuses its writes for a while.

The rule is progress: a stop does not wait for the end of the trouble, and once the trouble has
passed, nothing stays claimed, and the next client is served.
"""

import contextlib
import itertools
import re

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import (
    NoNodeError,
    QuotaExceededError,
    SessionExpiredError,
    SystemZookeeperError,
)
from kazoo.protocol.serialization import Create, Create2, Delete, SetData, Transaction
from kazoo.protocol.states import KeeperState

from tests.recipes import test_life_cycle
from tests.recipes.conftest import QUICK, TIMEOUT_S, end
from tests.recipes.life_cycle import RECIPES
from tests.recipes.test_life_cycle import KINDS, name_of
from tests.waiting import LIMIT_S, until
from zkpy.recipes import election, kafka, membership, registry
from zkpy.recipes.barriers import DoubleBarrier
from zkpy.recipes.queue import Queue

WRITES = (Create, Create2, Delete, SetData, Transaction)
REFUSALS = 3
"""The number of writes in a row that make "a while"."""
NOTE = re.compile(r".*(notes|/admin)/[0-9a-f]{32}")
hosts = test_life_cycle.hosts


class RefusedClient(KazooClient):
    """The writes for which `refuses` is true get `error`, and do not reach the server.  Like
    Patroni's client, it says "expired" while it reconnects."""

    def __init__(self, hosts):
        super().__init__(hosts, timeout=TIMEOUT_S, connection_retry=QUICK)
        self.error, self.refused = SystemZookeeperError, []
        self.admit()

    def admit(self):
        self.refuses = lambda request: False

    def _call(self, request, answer):
        if self._state == KeeperState.CONNECTING:
            answer.set_exception(SessionExpiredError())
        elif isinstance(request, WRITES) and self.refuses(request):
            self.refused.append(request)
            answer.set_exception(self.error())
        else:
            return super()._call(request, answer)
        return None


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    for name in ("wait.PAUSE_S", "loop.RETRY_S", "claims.FIRST_SKIP_S"):
        monkeypatch.setattr(f"zkpy.recipes.shared.{name}", 0.01)
    monkeypatch.setattr("zkpy.recipes.kafka.worker.Worker.PAUSE_S", 0.01)


@pytest.fixture
def victim(hosts, proxy, root):
    client = RefusedClient(proxy.hosts + root)
    client.start(LIMIT_S)
    yield client
    end(client)


@pytest.fixture
def witness(hosts, connect):
    return connect(hosts)


def make_life(kind, client):
    return RECIPES[kind](client, lambda *news: True)


def find_claims(witness, path=""):
    """All ephemeral znodes but the notes of `Once`, which a client keeps for its next write."""
    found = []
    with contextlib.suppress(NoNodeError):
        names, stat = witness.get_children(path or "/", include_data=True)
        if stat.ephemeralOwner and not NOTE.fullmatch(path):
            found.append(path)
        for name in names:
            found += find_claims(witness, f"{path}/{name}")
    return found


def check_progress(kind, witness):
    until(lambda: not find_claims(witness))
    life = make_life(kind, witness)
    with life.running():
        life.check(1000)


READERS = (
    membership.ClusterObserver,
    registry.ServiceView,
    registry.ServiceConsumer,
    election.LeaderWatch,
    kafka.ClusterView,
)
"""Only the other recipes in the rows of these classes write."""
WRITERS = [kind for kind in KINDS if kind not in READERS]


def refuse_each_write(kind, victim, witness, turns):
    for first in itertools.count(1):
        numbers, refused = itertools.count(1), range(first, first + REFUSALS)
        victim.refused.clear()
        victim.refuses = lambda request: next(numbers) in refused  # noqa: B023
        life = make_life(kind, victim)
        with contextlib.suppress(SystemZookeeperError), life.running():
            life.check(next(turns))
        until(lambda: not find_claims(witness))
        with contextlib.suppress(TimeoutError):
            Queue(witness, "/queue").take(0).done()  # An item may have been given back.
        if not victim.refused:
            break
    assert first > 1


@pytest.mark.parametrize("kind", WRITERS, ids=name_of)
def test_nothing_stays_claimed_whichever_write_is_refused(kind, victim, witness):
    turns = itertools.count(100)
    refuse_each_write(kind, victim, witness, turns)
    # The first round misses some writes, because their numbers fall once the directories exist.
    refuse_each_write(kind, victim, witness, turns)
    check_progress(kind, witness)


@pytest.mark.parametrize("trouble", ["refused", "reconnecting"])
@pytest.mark.parametrize("kind", WRITERS, ids=name_of)
def test_a_stop_in_trouble_returns_and_is_completed_later(
    kind, trouble, victim, witness, proxy, monkeypatch
):
    life, session = make_life(kind, victim), victim.client_id
    with monkeypatch.context() as patches, life.running():
        life.check(1)
        patches.setattr("zkpy.recipes.shared.running.LEAVE_S", 0.2)
        if trouble == "refused":
            victim.refuses = lambda request: True
        else:
            proxy.refuse()
            proxy.cut()
            proxy.wait_refused()
    victim.admit()
    proxy.admit()
    check_progress(kind, witness)
    until(lambda: victim.client_id == session)


@pytest.mark.parametrize("kind", [registry.ServiceRegistration, membership.ClusterMember])
def test_a_departure_that_cannot_be_recorded_still_deletes_the_znode(kind, victim, witness):
    with make_life(kind, victim).running():
        victim.error = QuotaExceededError
        victim.refuses = lambda request: not isinstance(request, Delete)
    assert victim.refused and not find_claims(witness)


def test_a_member_that_waits_in_vain_leaves_its_barrier_on_a_full_server(victim, witness):
    victim.refuses = lambda request: isinstance(request, Transaction)
    # On a busy machine, a try may end before it has anything to withdraw.
    while not victim.refused:
        assert not DoubleBarrier(victim, "/barrier", 2).enter(0)
        until(lambda: not find_claims(witness))


def test_a_member_has_left_its_barrier_only_when_its_znode_is_gone(victim, witness):
    barrier = DoubleBarrier(victim, "/barrier", 1)
    assert barrier.enter(LIMIT_S)
    victim.refuses = lambda request: True
    assert not barrier.leave(0.05)
    until(lambda: len(victim.refused) >= REFUSALS)
    victim.admit()
    assert barrier.leave(LIMIT_S)
    assert not witness.get_children("/barrier")
