"""Lock, ReadLock, WriteLock on a server: order, tokens, reported states, other formats."""

import threading
from functools import partial

import pytest
from kazoo.exceptions import (
    BadVersionError,
    CancelledError,
    ConnectionClosedError,
    NodeExistsError,
    NoNodeError,
)

from tests.recipes.faults import until, until_children
from zkpy.recipes.locks import (
    HoldState,
    Lock,
    LockLostError,
    LockSuspendedError,
    MixedContendersError,
    NotHeldError,
    ReadLock,
    Semaphore,
    WriteLock,
)
from zkpy.testing.proxy import LIMIT_S, Fault, Link, end_session

UUID = "0f8b3c5e-1a2b-4c3d-8e4f-5a6b7c8d9e0f"


@pytest.fixture
def other(connect):
    return connect()


class Told:
    """The states that a lock's listener got."""

    def __init__(self, lock):
        self.all = []
        self._news = threading.Condition()
        lock.add_listener(self._note)

    def _note(self, state):
        with self._news:
            self.all.append(state)
            self._news.notify_all()

    def wait(self, *states):
        with self._news:
            assert self._news.wait_for(lambda: self.all == list(states), LIMIT_S), self.all


# --- acquire and release ---------------------------------------------------------------------


def test_contenders_get_the_lock_in_order_with_growing_tokens(connect, client, root, spawn):
    order = []

    def contend(number):
        with Lock(connect(), root) as guard:
            order.append((number, guard.token))

    first = Lock(client, root)
    first.acquire()
    token = first.token
    contenders = []
    for number in range(5):
        contenders.append(spawn(contend, number))
        until_children(client, root, number + 2)
    first.release()
    for each in contenders:
        each.result(LIMIT_S)
    assert [number for number, _ in order] == [0, 1, 2, 3, 4]
    tokens = [token, *(its for _, its in order)]
    assert tokens == sorted(set(tokens))
    assert client.get_children(root) == []


def test_token_is_the_czxid_of_its_node(client, root):
    with Lock(client, root, "me") as guard:
        (node,) = client.get_children(root)
        data, stat = client.get(f"{root}/{node}")
        assert (data, stat.czxid) == (b"me", guard.token)


@pytest.mark.parametrize("format", ["kazoo", "curator"])
def test_acquire_returns_false_after_its_timeout(client, other, root, format):
    mine, theirs = Lock(client, root, format=format), Lock(other, root, format=format)
    assert mine.acquire()
    assert not theirs.acquire(timeout=0.05)
    assert not theirs.acquire(blocking=False)
    until_children(client, root, 1)
    mine.release()
    assert theirs.acquire(blocking=False)
    assert not mine.acquire(timeout=0)
    theirs.release()
    assert mine.acquire(timeout=0)
    mine.release()


@pytest.mark.parametrize("options", [{"timeout": 0.05}, {"timeout": 0}, {"blocking": False}])
def test_block_raises_where_acquire_returns_false(client, root, options):
    with Lock(client, root), pytest.raises(TimeoutError, match=root), Lock(client, root)(**options):
        pytest.fail("two holders")
    with Lock(client, root)(timeout=0) as guard:
        guard.check()


@pytest.mark.parametrize("make", [Lock, partial(Semaphore, leases=2)], ids=["lock", "semaphore"])
def test_try_returns_without_a_server(make, connect, proxy, root):
    client = connect(proxy.hosts)
    proxy.refuse()
    proxy.cut()
    assert not make(client, root).acquire(blocking=False)


def test_cancel_ends_a_waiting_acquire(client, other, root, spawn):
    with Lock(client, root):
        waiting = Lock(other, root)
        acquired = spawn(waiting.acquire)
        until_children(client, root, 2)
        with pytest.raises(NotHeldError):
            waiting.release()
        waiting.cancel()
        with pytest.raises(CancelledError):
            acquired.result(LIMIT_S)
        until_children(client, root, 1)
    assert waiting.acquire(timeout=LIMIT_S)
    waiting.release()


def test_cancel_works_while_the_server_is_silent(connect, proxy, root, spawn):
    lock = Lock(connect(proxy.hosts), root)
    fault = proxy.arm(Fault(1, do=Link.stall, cut=False))
    acquired = spawn(lock.acquire)
    fault.wait()
    lock.cancel()
    with pytest.raises(CancelledError):
        acquired.result(LIMIT_S)
    proxy.flow()


def test_create_that_was_given_up_leaves_no_znode(client, connect, proxy, root):
    client.ensure_path(root)
    lock = Lock(connect(proxy.hosts), root)
    fault = proxy.arm(Fault(1, do=Link.stall, cut=False))
    assert not lock.acquire(timeout=0.05)
    # Another thread sends it, perhaps only now; a request that stalls then must not stall for ever.
    fault.wait()
    proxy.flow()
    proxy.wait_until(lambda seen: any(each.operation == "delete" for each in seen))
    until_children(client, root, 0)


def test_release_needs_a_held_lock(client, root):
    lock = Lock(client, root)
    for call in (lock.release, lock.guard, lambda: lock.token):
        with pytest.raises(NotHeldError):
            call()


def test_stopped_client_cannot_acquire(client, root):
    client.stop()
    with pytest.raises(ConnectionClosedError):
        Lock(client, root).acquire()


def test_stop_does_not_wait_for_a_removal(connect, proxy, root):
    client = connect(proxy.hosts)
    lock = Lock(client, root)
    lock.acquire()
    proxy.refuse()
    proxy.cut()
    proxy.wait_refused()
    lock.release()
    client.stop()
    client.close()


# --- reentrance --------------------------------------------------------------------------------


def test_reentrant_lock_is_released_as_often_as_acquired(client, root):
    lock = Lock(client, root, reentrant=True)
    with lock as outer, lock as inner:
        assert inner.token == outer.token
        lock.acquire()
        lock.release()
        assert lock.held
        assert len(client.get_children(root)) == 1
    assert client.get_children(root) == []


def test_reentrant_lock_admits_only_its_own_thread(client, root, spawn):
    lock = Lock(client, root, reentrant=True)
    with lock:
        assert not spawn(lock.acquire, True, 0.05).result(LIMIT_S)
    assert spawn(lock.acquire).result(LIMIT_S)


def test_reentrant_lock_is_released_only_by_its_own_thread(client, root, spawn):
    lock = Lock(client, root, reentrant=True)
    with lock:
        assert isinstance(spawn(lock.release).exception(LIMIT_S), NotHeldError)
        assert lock.held


def test_threads_get_a_shared_object_in_order(client, root, spawn):
    lock, order, calls = Lock(client, root), [], []

    def hold(number):
        with lock:
            order.append(number)

    with lock:
        for number in range(5):
            calls.append(spawn(hold, number))
            until(lambda: len(lock._gate._waits) == len(calls))
    for each in calls:
        each.result(LIMIT_S)
    assert order == [0, 1, 2, 3, 4]


def test_lock_is_not_reentrant_by_default(client, root):
    lock = Lock(client, root)
    with lock:
        assert not lock.acquire(timeout=0.05)
        assert not lock.acquire(blocking=False)


def test_lost_lock_cannot_be_entered_again(client, other, root):
    lock = Lock(client, root, reentrant=True)
    lock.acquire()
    told = Told(lock)
    other.delete(f"{root}/{other.get_children(root)[0]}")
    told.wait(HoldState.LOST)
    with pytest.raises(LockLostError):
        lock.acquire()
    lock.release()
    with lock:
        pass


# --- no herd -------------------------------------------------------------------------------------


def test_release_wakes_one_waiter(client, connect, make_proxy, root, spawn):
    first = Lock(client, root)
    first.acquire()
    proxies, locks, acquired = [], [], []
    for number in range(4):
        proxy = make_proxy()
        lock = Lock(connect(proxy.hosts), root)
        acquired.append(spawn(lock.acquire))
        proxy.wait_until(lambda seen: sum(each.operation == "get" for each in seen) == 2)
        until_children(client, root, number + 2)
        proxies.append(proxy)
        locks.append(lock)
    before = [len(proxy.seen) for proxy in proxies]
    first.release()
    assert acquired[0].result(LIMIT_S)
    assert [len(p.seen) - n for p, n in zip(proxies, before, strict=True)] == [1, 0, 0, 0]
    for each, lock in zip(acquired, locks, strict=True):
        assert each.result(LIMIT_S)
        lock.release()


def test_uncontended_lock_needs_few_requests(connect, proxy, root):
    client = connect(proxy.hosts)
    with Lock(client, root):
        pass
    del proxy.seen[:]
    with Lock(client, root):
        pass
    assert [each.operation for each in proxy.seen] == ["create", "get_children", "get", "delete"]


# --- the holder's states -----------------------------------------------------------------------


def test_holder_is_suspended_without_a_connection(connect, proxy, root):
    client = connect(proxy.hosts)
    client.create(root)
    lock = Lock(client, f"{root}/lock")
    told = Told(lock)
    with lock as guard:
        proxy.refuse()
        proxy.cut()
        told.wait(HoldState.HELD, HoldState.SUSPENDED)
        assert not lock.held
        with pytest.raises(LockSuspendedError):
            guard.set(root, b"x")
        proxy.admit()
        told.wait(HoldState.HELD, HoldState.SUSPENDED, HoldState.HELD)
        guard.set(root, b"y")
    assert client.get(root)[0] == b"y"


def lose(guard, proxy, told):
    proxy.expire()
    told.wait(HoldState.HELD, HoldState.SUSPENDED, HoldState.LOST)
    with pytest.raises(LockLostError):
        guard.check()


def test_expired_session_loses_its_lock(connect, proxy, root):
    lock = Lock(connect(proxy.hosts), root)
    told = Told(lock)
    with pytest.raises(LockLostError, match="was lost before"), lock as guard:
        lose(guard, proxy, told)
    with lock:
        assert lock.held


@pytest.mark.parametrize(
    ("make", "directory", "at"),
    [(Lock, "", 2), (partial(Semaphore, leases=1), "/leases", 6)],
    ids=["lock", "semaphore"],
)
def test_contender_without_a_znode_does_not_hold(make, directory, at, client, connect, proxy, root):
    """Its znode is deleted before it lists the others, and the watch reports that late."""
    for each in ("", "/locks", "/leases"):
        client.create(root + each)
    victim, path = connect(proxy.hosts), root + directory
    lock, watches = make(victim, root), threading.Event()
    told = Told(lock)

    def contenders():
        return set(client.get_children(path)) - {"locks", "leases"}

    def delete(link):
        until(contenders)
        (node,) = contenders()
        client.delete(f"{path}/{node}")

    victim.handler.callback_queue.put(partial(watches.wait, LIMIT_S))
    fault = proxy.arm(Fault(at, do=delete, cut=False))
    assert lock.acquire()
    watches.set()
    assert fault.seen is not None and fault.seen.operation == "get_children"
    lock.guard().set(root, b"x")
    assert told.all == [HoldState.HELD]
    lock.release()


def take_away(client, path, told, failure=None):
    """Delete the only znode of a path; after its holder was told, fail."""
    client.delete(f"{path}/{client.get_children(path)[0]}")
    until(lambda: told.all[-1:] == [HoldState.LOST])
    if failure is not None:
        raise failure


def test_guarded_block_raises_at_its_end_if_the_lock_was_lost(client, other, root):
    lock = Lock(client, root)
    lock.acquire()
    told = Told(lock)
    with pytest.raises(LockLostError), lock.guard():
        take_away(other, root, told)
    lock.release()


def test_exception_of_the_block_is_not_hidden(client, other, root):
    lock = Lock(client, root)
    told = Told(lock)
    with pytest.raises(ZeroDivisionError), lock, lock.guard():
        take_away(other, root, told, ZeroDivisionError())


def test_removed_listener_gets_no_states(client, root):
    lock = Lock(client, root)
    states = []
    lock.add_listener(states.append)
    lock.remove_listener(states.append)
    with lock:
        assert states == []


# --- guarded writes ------------------------------------------------------------------------------


def test_guarded_writes_are_carried_out(client, root):
    client.create(root)
    with Lock(client, f"{root}/lock") as guard:
        assert guard.create(f"{root}/n-", b"1", sequence=True) == f"{root}/n-0000000001"
        assert guard.set(root, b"2").version == 1
        with guard.transaction() as writes:
            writes.check(root, 1)
            writes.create(f"{root}/a")
            writes.set_data(root, b"3", version=1)
            writes.delete(f"{root}/n-0000000001")
        assert [writes.results[1], writes.results[2].version] == [f"{root}/a", 2]
        guard.delete(f"{root}/a")
    assert client.get(root)[0] == b"3"


def test_guarded_transaction_writes_all_or_nothing(client, root):
    client.create(root)
    with Lock(client, f"{root}/lock") as guard:
        for failure, path, version in ((BadVersionError, root, 7), (NoNodeError, f"{root}/x", 0)):
            writes = guard.transaction()
            writes.create(f"{root}/a")
            writes.set_data(path, b"x", version)
            with pytest.raises(failure):
                writes.commit()
        assert client.exists(f"{root}/a") is None
        with pytest.raises(NodeExistsError):
            guard.create(root)
        assert guard.state is HoldState.HELD
        with pytest.raises(ZeroDivisionError), guard.transaction() as writes:
            writes.create(f"{root}/{1 // 0}")
        with pytest.raises(ValueError, match="a name is needed"):
            guard.create(f"{root}/", sequence=True)
    assert client.exists(f"{root}/a") is None


def test_holder_that_does_not_know_its_loss_cannot_write(client, connect, proxy, root, spawn):
    """Its znode has gone, but the event is still on its way."""
    client.create(root)
    lock = Lock(connect(proxy.hosts), f"{root}/lock")
    lock.acquire()
    proxy.stall()
    writing = spawn(lock.guard().set, root, b"stale")
    client.delete(f"{root}/lock", recursive=True)
    assert lock.held
    proxy.flow()
    with pytest.raises(LockLostError):
        writing.result(LIMIT_S)
    assert client.get(root)[0] == b""
    assert not lock.held


def test_guard_ends_with_its_hold(client, root):
    lock = Lock(client, root)
    with lock as guard:
        pass
    with pytest.raises(NotHeldError):
        guard.set("/", b"")
    with lock, pytest.raises(NotHeldError):
        guard.check()


# --- beside kazoo and Curator ----------------------------------------------------------------


def test_lock_shares_a_path_with_kazoo(client, other, root, spawn):
    ours, kazoos = Lock(client, root), other.Lock(root)
    with kazoos:
        assert not ours.acquire(timeout=0.05)
        acquired = spawn(ours.acquire)
        until_children(client, root, 2)
    assert acquired.result(LIMIT_S)
    assert not kazoos.acquire(blocking=False)
    ours.release()
    assert kazoos.acquire(blocking=False)


def test_read_write_lock_shares_a_path_with_kazoo(client, other, root):
    with other.ReadLock(root):
        assert not WriteLock(client, root).acquire(timeout=0.05)
        with ReadLock(client, root):
            assert not other.WriteLock(root).acquire(blocking=False)
    with WriteLock(client, root):
        assert not other.ReadLock(root).acquire(blocking=False)


@pytest.mark.parametrize(
    ("make", "node"),
    [(Lock, "lock-"), (WriteLock, "__WRIT__"), (WriteLock, "__READ__"), (ReadLock, "__WRIT__")],
)
def test_lock_shares_a_path_with_curator(make, node, client, other, root, spawn):
    path = other.create(f"{root}/_c_{UUID}-{node}", ephemeral=True, sequence=True, makepath=True)
    lock = make(client, root, format="curator")
    acquired = spawn(lock.acquire)
    until_children(client, root, 2)
    mine = next(name for name in client.get_children(root) if not path.endswith(name))
    assert mine.startswith("_c_")
    other.delete(path)
    assert acquired.result(LIMIT_S)


@pytest.mark.parametrize(
    ("format", "name"),
    [
        ("kazoo", f"_c_{UUID}-lock-"),
        ("curator", "0f8b3c5e1a2b4c3d8e4f5a6b7c8d9e0f__lock__"),
        ("curator", f"_c_{UUID}-__WRIT__"),
    ],
)
def test_path_with_two_formats_is_refused(client, root, format, name):
    path = client.create(f"{root}/{name}", ephemeral=True, sequence=True, makepath=True)
    lock = Lock(client, root, format=format)
    with pytest.raises(MixedContendersError):
        lock.acquire()
    until_children(client, root, 1)
    client.delete(path)
    with lock:
        pass


def test_numbered_child_is_a_contender_only_if_it_is_ephemeral(client, root):
    client.create(f"{root}/1700000000", makepath=True)
    client.create(f"{root}/order-", sequence=True)
    with Lock(client, root):
        pass
    client.create(f"{root}/x-17-", sequence=True, ephemeral=True)
    with pytest.raises(MixedContendersError, match="x-17-"):
        Lock(client, root).acquire()


@pytest.mark.parametrize("make", [Lock, partial(Semaphore, leases=2)], ids=["lock", "semaphore"])
def test_cleanup_creates_the_path_as_containers(make, connect, proxy, root):
    """The server deletes them once a minute, so this looks at the requests."""
    with make(connect(proxy.hosts), f"{root}/order", cleanup=True):
        pass
    assert {root, f"{root}/order"} <= {each.path for each in proxy.seen if each.operation == "19"}
    assert all("_" in each.path[len(root) :] for each in proxy.seen if each.operation == "create")


# --- readers and writers ---------------------------------------------------------------------


def test_readers_share_and_writers_do_not(connect, client, root, spawn):
    readers = [ReadLock(connect(), root, f"r{i}") for i in range(3)]
    writer = WriteLock(client, root, "w")
    for reader in readers[:2]:
        assert reader.acquire(blocking=False)
    written = spawn(writer.acquire)
    until_children(client, root, 3)
    late = spawn(readers[2].acquire)
    until_children(client, root, 4)
    assert [each.identifier for each in writer.contenders()] == ["r0", "r1", "w", "r2"]
    readers[1].release()
    assert not written.done()
    readers[0].release()
    assert written.result(LIMIT_S)
    assert not late.done()
    writer.release()
    assert late.result(LIMIT_S)
    readers[2].release()
    assert writer.contenders() == []


def test_missing_path_has_no_contenders(client, root):
    assert Lock(client, root).contenders() == []


# --- a store outside ---------------------------------------------------------------------------


class FencedStore:
    """A store that checks tokens: it refuses any that is smaller than the largest that it has
    seen."""

    def __init__(self):
        self.largest, self.kept = 0, ""

    def write(self, value, token):
        if token < self.largest:
            return False
        self.largest, self.kept = token, value
        return True


def test_paused_holder_cannot_write_to_a_fenced_store(connect, proxy, server, root):
    """It is paused, its session ends, and another client holds the lock, while it still believes in
    its own."""
    store = FencedStore()
    client, other = connect(proxy.hosts), connect()
    paused, running = Lock(client, root), Lock(other, root)
    told = Told(paused)
    paused.acquire()
    proxy.stall()
    end_session(server.port, *client.client_id)
    with running as theirs:
        assert store.write("new", theirs.token)
        assert paused.held
        assert not store.write("stale", paused.token)
        assert store.write("newer", theirs.token)
    assert store.kept == "newer"
    proxy.flow()
    told.wait(HoldState.HELD, HoldState.SUSPENDED, HoldState.LOST)
    paused.release()
