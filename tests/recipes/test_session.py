"""A client's Session on a server.  Its clock jumps, so the server keeps the session alive."""

import asyncio
import threading
from functools import partial

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NotReadOnlyCallError
from kazoo.protocol.states import KeeperState

from tests.recipes.conftest import TIMEOUT_S
from tests.recipes.faults import until, until_children
from zkpy.recipes.aio import AsyncClient
from zkpy.recipes.election import Election, LeaderWatch
from zkpy.recipes.locks import HoldState, Lock, LockLostError, LockSuspendedError, ReadLock
from zkpy.recipes.shared import session as module
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.session import Session, State
from zkpy.recipes.shared.window import BYTES_PER_S, FIRST_READS, MOST_IN_FLIGHT
from zkpy.testing.proxy import LIMIT_S


@pytest.fixture
def far(connect, proxy):
    """A client behind the proxy, whose session is confirmed."""
    client = connect(proxy.hosts)
    until(lambda: Session.of(client).state is State.CONFIRMED)
    return client


@pytest.fixture
def jump(monkeypatch, far):
    """jump(0.5): half a timeout has passed.  Without `tells`, the timer does not notice yet."""

    def later(part, tells=True):
        before = module.now
        monkeypatch.setattr(module, "now", lambda: before() + part * TIMEOUT_S)
        if tells:
            Session.of(far)._alarm.set()

    return later


def cut_off(client, proxy):
    proxy.refuse()
    proxy.cut()
    until(lambda: Session.of(client).state is State.SUSPENDED)


def test_busy_client_drops_a_silent_connection(far, proxy, jump, root):
    lock = Lock(far, root)
    lock.acquire()
    proxy.stall()
    jump(0.3)
    until(lambda: Session.of(far)._heartbeat)
    far.exists_async("/")
    jump(0.4)
    until(lambda: not far.connected)
    assert not lock.held
    proxy.flow()
    until(lambda: lock.held)


def test_stop_ends_on_a_silent_network(far, proxy, jump, spawn):
    """The timer's turns postpone kazoo's pings, so kazoo alone would never notice."""
    proxy.stall()
    stopped = spawn(far.stop)
    until(lambda: far._pending)
    jump(0.3)
    until(lambda: Session.of(far)._trust._sent)
    jump(0.4)
    stopped.result(LIMIT_S)


async def test_task_may_stop_a_client_that_is_still_stopping(far, proxy):
    zk = AsyncClient(far)
    proxy.stall()
    await zk.stop(timeout=0)
    until(lambda: far._pending)
    again = asyncio.create_task(zk.stop(timeout=LIMIT_S))
    await asyncio.sleep(0)
    proxy.flow()
    await again
    assert far.client_state == KeeperState.CLOSED


def test_client_goes_on_after_an_interrupt_in_the_bell(far, jump):
    """KeyboardInterrupt may come after the bell counts as rung, and before its byte is sent."""
    bell = far._connection._write_sock
    until(lambda: not bell.is_rung)
    bell.is_rung = True
    asked = far.exists_async("/")
    jump(0.3)
    assert asked.get(timeout=LIMIT_S)


def test_paused_process_knows_without_an_event(far, proxy, jump, root):
    lock, watch = Lock(far, root), LeaderWatch(far, root)
    lock.acquire()
    until(lambda: watch.certain)
    proxy.stall()
    jump(0.96, tells=False)
    assert (far.connected, lock.held, watch.certain) == (True, False, False)
    with pytest.raises(LockSuspendedError):
        lock.guard().check()
    proxy.flow()
    watch.close()


def test_paused_leader_does_no_further_round(far, proxy, jump, root):
    def lead(leadership):
        proxy.stall()
        jump(0.96, tells=False)
        rounds.append(leadership.wait(0))
        proxy.flow()

    rounds = []
    with pytest.raises(LockLostError):
        Election(far, root).run(lead)
    assert rounds == [True]


def test_holder_gives_up_and_frees_the_lock_of_a_live_session(client, far, proxy, jump, root):
    lock, states, session = Lock(far, root), [], far.client_id
    lock.add_listener(states.append)
    lock.acquire()
    cut_off(far, proxy)
    jump(1)
    until(lambda: states == [HoldState.HELD, HoldState.SUSPENDED, HoldState.LOST])
    proxy.admit()
    until_children(client, root, 0)
    assert far.client_id == session


def test_leader_gives_up_before_a_holder_does(far, proxy, jump, root, spawn):
    election, lock = Election(far, f"{root}/election"), Lock(far, f"{root}/lock")
    led = spawn(election.run, lambda leadership: leadership.wait())
    lock.acquire()
    until(lambda: election.leads)
    cut_off(far, proxy)
    jump((Session.of(far)._trust._until - module.now()) / TIMEOUT_S)
    assert isinstance(led.exception(LIMIT_S), LockLostError)
    proxy.admit()
    until(lambda: lock.held)


def test_waiter_keeps_its_place_in_a_session_that_survives(client, far, proxy, jump, root, spawn):
    holder = client.Lock(root)
    holder.acquire()
    acquired = spawn(Lock(far, root).acquire)
    proxy.wait_until(lambda seen: sum(each.operation == "get" for each in seen) == 2)
    before = set(client.get_children(root))
    cut_off(far, proxy)
    jump(1)
    until(lambda: Session.of(far).state is State.TIMED_OUT)
    proxy.admit()
    holder.release()
    assert acquired.result(LIMIT_S)
    assert set(client.get_children(root)) < before


def test_timeout_is_the_one_that_the_server_granted(connect):
    session = Session.of(connect(timeout=1000))
    until(lambda: session.confirms)
    assert session._trust.timeout == pytest.approx(20)


def test_removal_that_a_read_only_server_refused_is_repeated(client, far, proxy, root):
    far.create(f"{root}/node", ephemeral=True, makepath=True)
    cut_off(far, proxy)
    removal = Removal(far, root, "")
    removal._name = "node"
    removal.fail(NotReadOnlyCallError())
    proxy.admit()
    until_children(client, root, 0)


def test_read_only_connection_is_kept_but_confirms_nothing(far, proxy, root):
    lock = Lock(far, root)
    lock.acquire()
    change = far._session_callback
    far._session_callback = lambda state: change(
        KeeperState.CONNECTED_RO if state == KeeperState.CONNECTED else state
    )
    proxy.cut()
    until(lambda: Session.of(far).is_read_only)
    assert len(lock.contenders()) == 1
    assert not lock.held
    far._session_callback = change
    proxy.cut()
    until(lambda: lock.held)


async def test_thousand_locks_survive_breaks(far, proxy, root):
    locks = [ReadLock(far, f"{root}/{number % 100}") for number in range(1000)]
    for each in locks[:100]:
        far.create(each.path, makepath=True)
    assert all(await asyncio.gather(*(lock.acquire_async() for lock in locks)))
    for _ in range(3):
        cut_off(far, proxy)
        proxy.admit()
        until(lambda: locks[0].held)
    until(lambda: all(lock.held for lock in locks))


def test_requests_never_block_and_keep_their_order(far, proxy, root):
    far.create(root)
    cut_off(far, proxy)
    asked = [far.set_async(root, b"", version) for version in range(1000)]
    proxy.admit()
    assert asked[-1].get(timeout=LIMIT_S).version == 1000


def test_requests_in_flight_are_bounded(far, proxy):
    proxy.stall()
    asked = [far.exists_async("/") for _ in range(3 * MOST_IN_FLIGHT)]
    until(lambda: len(far._pending) >= MOST_IN_FLIGHT and not far._connection._write_sock.is_rung)
    assert len(far._queue) >= 2 * MOST_IN_FLIGHT
    proxy.flow()
    assert all(each.get(timeout=LIMIT_S) for each in asked)


@pytest.mark.parametrize("call", ["get", "get_children", "set"])
def test_heartbeat_waits_behind_few_large_requests(call, client, far, proxy, root):
    large = bytes(int(BYTES_PER_S * TIMEOUT_S))
    # Another client writes it, since a large write that is answered in time widens the window.
    client.create(root, large)
    ask = partial(getattr(far, f"{call}_async"), root, *([large] if call == "set" else []))
    proxy.stall()
    asked = [ask() for _ in range(10)]
    until(lambda: far._pending and not far._connection._write_sock.is_rung)
    assert len(far._queue) >= len(asked) - FIRST_READS
    proxy.flow()
    for each in asked:
        each.get(timeout=LIMIT_S)
    if call == "get":
        assert Session.of(far)._window._answer_size > len(large)


def test_login_does_not_overtake_a_heartbeat(connect):
    client = connect()
    Session.of(client)
    assert client.add_auth("digest", "user:secret")
    assert client.exists("/")


def test_timer_lives_as_long_as_the_client_runs(server, root):
    client = KazooClient(server.hosts)
    session = Session.of(client)
    for _ in range(2):
        assert session._timer is None
        client.start(LIMIT_S)
        with Lock(client, root) as guard:
            guard.check()
        timer = session._timer
        client.stop()
        # At once, since the program may fork now, and start the client again in the child.
        assert not timer.is_alive() and not session.confirms
        client.close()


def test_wrapper_of_a_client_has_the_session_of_that_client(client):
    class Wrapper:
        def __getattr__(self, name):
            return getattr(client, name)

    assert Session.of(Wrapper()) is Session.of(client)
    assert Session.of(client).client is client


@pytest.mark.parametrize("version", ["2.10.0", "2.12.0", "2.110"])
def test_other_kazoo_is_refused(monkeypatch, version):
    monkeypatch.setattr("kazoo.version.__version__", version)
    with pytest.raises(RuntimeError, match=f"need kazoo 2.11, but {version} is installed"):
        Lock(KazooClient(), "/lock").acquire()


def test_recipe_with_a_thread_refuses_greenlets_without_patching(monkeypatch):
    client, before = KazooClient(), threading.active_count()
    monkeypatch.setattr(client.handler, "name", "sequential_gevent_handler")
    with pytest.raises(RuntimeError, match="monkey-patching"):
        LeaderWatch(client, "/election").start()
    assert threading.active_count() <= before
