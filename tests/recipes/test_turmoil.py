"""Every recipe at work while servers are killed and restarted, leaders included.

All scenarios of `turmoil.py` run at once, each with a root of its own, so that they share the time
of the restarts. After each restart, all clients must make progress. The longest run is marked slow:
the leader changes in the shorter one as well.
"""

import contextlib
from itertools import count

import attrs
import pytest
from kazoo.client import KazooClient

from tests.recipes.conftest import end
from tests.recipes.servers import TICK_MS, command_of, make_server
from tests.recipes.turmoil import SCENARIOS, Arena, Entry, most_held
from tests.silence import silenced
from zkpy.recipes.shared.hooks import dialing_of
from zkpy.testing.proxy import LIMIT_S, FaultProxy
from zkpy.testing.realserver import RealEnsemble, RealServer, leader_of

TIMEOUT_S = 20.0
RETRY = {"max_tries": -1, "delay": 0.02, "backoff": 1, "max_jitter": 0.1}
_roots = count(1)


@attrs.frozen
class Stage:
    """Servers, and the way to them."""

    servers: list[RealServer]
    hosts: str
    proxy: FaultProxy | None = None
    second_proxy: FaultProxy | None = None

    def restart_alone(self):
        """Behind a proxy that can keep clients waiting (see `FaultProxy.doors_shut`)."""
        with self.proxy.doors_shut():
            self.servers[0].restart()


@pytest.fixture(scope="module")
def one(request, tmp_path_factory):
    server = make_server(request.config.getoption("server"), tmp_path_factory.mktemp("one"))
    with server, FaultProxy(server.port) as proxy:
        yield Stage([server], proxy.hosts, proxy)


@pytest.fixture(scope="module")
def two_addresses(one):
    (server,) = one.servers
    with FaultProxy(server.port) as second:
        yield Stage(one.servers, f"{one.proxy.hosts},{second.hosts}", one.proxy, second)


@pytest.fixture(scope="module")
def three(request, tmp_path_factory):
    command = command_of(request.config.getoption("server"))
    assert command is not None
    directory = tmp_path_factory.mktemp("three")
    with RealEnsemble(directory, command=command, tick_ms=TICK_MS, keeps_clients=True) as ensemble:
        yield Stage(ensemble.servers, ensemble.hosts)


# --- the turmoils ----------------------------------------------------------------------------


def restart_twice(stage, await_turns):
    for time in ("first", "second"):
        stage.restart_alone()
        await_turns(f"the {time} restart")


def kill_leader(stage, await_turns):
    leader = leader_of(stage.servers)
    leader.kill()
    await_turns("the leader's death")
    assert leader_of(stage.servers) not in (None, leader)
    leader.start()
    await_turns("its return")


def restart_all(stage, await_turns):
    for each in stage.servers:
        each.restart()
        await_turns(f"the restart of server {each.number}")


def silence_one_address(stage, await_turns):
    # These clients move to the last address of their list, so that kazoo will shuffle it anew.
    stage.second_proxy.cut()
    await_turns("the cut")
    with silenced(stage.proxy):
        await_turns("the start of the silence")
    await_turns("its end")


TURMOILS = {
    "one address is silent": ("two_addresses", silence_one_address),
    "one restarts twice": ("one", restart_twice),
    "the leader dies": ("three", kill_leader),
    "three restart in turn": ("three", restart_all),
}


MARKS = {"the leader dies": pytest.mark.ensemble, "three restart in turn": pytest.mark.sweep}
PARAMS = [pytest.param(each, marks=MARKS.get(each, ())) for each in TURMOILS]


@pytest.fixture(scope="module", params=PARAMS)
def played(request):
    """All finished scenarios, with their clients still connected."""
    name = request.config.getoption("server")
    if command_of(name) is None:
        pytest.skip("Apache ZooKeeper is missing: apt-get install maven")
    fixture, turmoil = TURMOILS[request.param]
    stage = request.getfixturevalue(fixture)
    has_outages = turmoil is restart_twice
    with contextlib.ExitStack() as stack:
        scenarios = {each: make(stage, each, name, stack, has_outages) for each in SCENARIOS}
        for each in scenarios.values():
            each.start()

        def await_turns(after):
            for each in scenarios.values():
                each.mark()
            for each in scenarios.values():
                each.await_turns(after)

        await_turns("the start")
        turmoil(stage, await_turns)
        for each in scenarios.values():
            each.ask_to_stop()
        for each in scenarios.values():
            each.stop()
        yield scenarios


def make(stage, scenario, name, stack, has_outages):
    root = f"/turmoil-{next(_roots)}"

    def start(chroot=root):
        client = KazooClient(stage.hosts + chroot, timeout=TIMEOUT_S, connection_retry=RETRY)
        dialing_of(client)  # A witness runs no recipe, and must get past a silent address too.
        stack.callback(end, client)
        client.start(LIMIT_S)
        return client

    first = start("")
    first.create(root)
    data = [each.directory / f"data-{each.number}" for each in stage.servers if name == "zkpy"]
    return SCENARIOS[scenario](Arena(lambda: synced(start()), root, data, has_outages))


def synced(client):
    """Wait until the server of this connection knows the root."""
    client.sync("/")
    return client


@pytest.mark.served
@pytest.mark.parametrize("scenario", list(SCENARIOS))
def test_recipes_survive_restarts_of_all_servers(played, scenario):
    its = played[scenario]
    for failure in its.failures:
        raise failure
    assert its.losses == 0, "a session ended"
    its.check()


def test_log_of_holders_shows_two_at_once():
    """The check itself: it reports two simultaneous holders, and not two successive ones."""
    after = [Entry(1, 7, 1), Entry(2, 7, 1), Entry(3, 8, 1), Entry(4, 8, 1)]
    within = [Entry(1, 7, 1), Entry(2, 8, 2), Entry(3, 7, 1), Entry(4, 8, 2)]
    assert (most_held(after), most_held(within)) == (1, 3)
