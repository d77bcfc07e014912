"""The table of writes: barriers, counter, queue, tasks, locks, configuration, members, asyncio."""

import asyncio
from contextlib import suppress
from functools import partial

import attrs
from kazoo.exceptions import CancelledError, ConnectionLoss, NodeExistsError, SessionExpiredError
from kazoo.security import OPEN_ACL_UNSAFE

from tests.recipes.writes.scene import row
from tests.waiting import LIMIT_S, until
from zkpy.recipes import config, locks, registry
from zkpy.recipes.aio import AsyncClient
from zkpy.recipes.barriers import Barrier, DoubleBarrier
from zkpy.recipes.counter import Counter
from zkpy.recipes.election import Election
from zkpy.recipes.membership import ClusterMember
from zkpy.recipes.queue import ItemLostError, Queue, TimeUp, UnknownOutcomeError
from zkpy.recipes.tasks import TaskBoard, TaskWorker

LOST = (ConnectionLoss, SessionExpiredError)
"""The calls that never repeat a write report an unknown outcome with kazoo's errors."""


# --- barriers and counter -------------------------------------------------------------------


def creates_once(scene, call, path, unknown=(UnknownOutcomeError,)):
    removed = []

    def undo():
        removed.append(scene.remove(path))

    scene.play(call, unknown=unknown, undo=undo)
    undo()
    scene.check(sum(removed))


@row("Barrier.put", "undo")
def put_barrier(scene):
    creates_once(scene, Barrier(scene.mine, "/a/gate").put, "/a/gate")


@row("Barrier.lift", "undo replace")
def lift_barrier(scene):
    theirs, newer = Barrier(scene.other, "/gate"), []
    theirs.put()

    def undo():
        if not scene.other.exists("/gate"):
            replace()

    def replace():
        # A call that has not seen the barrier yet may lift any.
        if len(scene.requests) > 2 or not scene.other.exists("/gate"):
            theirs.lift()
            newer.append(theirs.put())

    scene.play(Barrier(scene.mine, "/gate").lift, undo=undo, replace=replace)
    assert bool(scene.other.exists("/gate")) == bool(newer)


@row("DoubleBarrier.enter", "finish")
def enter_barrier(scene):
    """The other member waits for this one.  The rival ends their round if it has begun."""
    mine = DoubleBarrier(scene.mine, "/b", 2)
    scene.other.create("/b/other", ephemeral=True, makepath=True)
    rounds = []

    def finish():
        if scene.other.exists("/b/ready"):
            rounds.append(scene.other.exists("/b/ready"))
            scene.remove("/b/other")

    scene.play(partial(mine.enter, LIMIT_S), finish=finish)
    assert scene.result
    assert rounds in ([], [scene.other.exists("/b/ready")])
    assert len(set(scene.children("/b")) - {"other", "ready"}) == 1


@row("DoubleBarrier.leave", "replace")
def leave_barrier(scene):
    """The rival begins the next round as soon as it can, and stays inside."""
    mine, theirs = DoubleBarrier(scene.mine, "/b", 1), DoubleBarrier(scene.other, "/b", 1)
    assert mine.enter(LIMIT_S)
    entered = []

    def replace():
        if set(scene.children("/b")) <= {"ready"}:
            entered.append(theirs.enter(LIMIT_S))

    scene.play(partial(mine.leave, 10), replace=replace)
    assert scene.result
    assert ("ready" in scene.children("/b")) == any(entered)


@row("Counter.add Counter.close", "undo again replace")
def add_to_counter(scene):
    mine, theirs, others, gone = Counter(scene.mine, "/n"), Counter(scene.other, "/n"), [], []
    scene.other.create("/n", b"0")

    def replace():
        gone.append(theirs.value())
        scene.remove("/n")
        others.append(100)
        scene.other.create("/n", b"100")

    def add(number):
        theirs.add(number)
        others.append(number)

    def call():
        mine.add(1)
        mine.close()

    scene.play(call, undo=partial(add, -1), again=partial(add, 1), replace=replace)
    scene.check(theirs.value() + sum(gone) - sum(others))


# --- queue and tasks ------------------------------------------------------------------------


def drain(queue, done):
    with suppress(TimeUp):
        while True:
            with queue.take(0) as item:
                done.append(item.value)


@row("Queue.put Queue.put_all Queue.close", "finish")
def put_item(scene):
    mine, theirs, done = Queue(scene.mine, "/q"), Queue(scene.other, "/q"), []
    drain(theirs, done)
    scene.play(lambda: (mine.put(b"a"), mine.close()), finish=partial(drain, theirs, done))
    drain(theirs, done)
    scene.check(len(done))


@row("Queue.take Item.done", "finish")
def finish_item(scene):
    mine, theirs, done = Queue(scene.mine, "/q"), Queue(scene.other, "/q"), []
    theirs.put_all([b"a", b"b"])

    def finish():
        """Does what is free, and leaves one more item."""
        drain(theirs, done)
        theirs.put(b"c")
        values.append(b"c")

    def call():
        item = mine.take(LIMIT_S)
        taken.append(item.value)
        item.done()

    values, taken = [b"a", b"b"], []
    scene.play(call, refused=(ItemLostError,), finish=finish)
    until(lambda: drain(theirs, done) or not theirs.size())
    assert len(done) == len(set(done))
    assert set(values) - set(done) <= set(taken)
    scene.check(len(set(values) - set(done)))


@row("Item.release", "again")
def release_item(scene):
    theirs, held = Queue(scene.other, "/q"), []
    theirs.put(b"a")
    item = Queue(scene.mine, "/q").take(LIMIT_S)

    def again():
        with suppress(TimeUp):
            held.append(theirs.take(0))

    scene.play(item.release, again=again)
    for _ in range(4):
        scene.settle()
    (held[0] if held else theirs.take(LIMIT_S)).done()


@row("TaskBoard.submit", "finish")
def submit_task(scene):
    board, done = TaskBoard(scene.other, "/t"), []
    scene.exits.enter_context(TaskWorker(scene.other, "/t", "w", done.append))
    # Once the directories exist, all runs make the same requests.
    board.take(board.submit(0), timeout=LIMIT_S)
    done.clear()

    def finish():
        until(lambda: not scene.children("/t/tasks"))
        for name in scene.children("/t/results"):
            board.take(name, timeout=LIMIT_S)

    scene.play(partial(TaskBoard(scene.mine, "/t").submit, 1), finish=finish)
    finish()
    scene.check(len(done))


@row("TaskBoard.take", "again")
def take_result(scene):
    board, later = TaskBoard(scene.other, "/t"), []
    scene.exits.enter_context(TaskWorker(scene.other, "/t", "w", lambda job: job.payload))
    name = board.submit(1)
    until(lambda: scene.children("/t/results"))
    call = partial(TaskBoard(scene.mine, "/t").take, name, timeout=LIMIT_S)
    scene.play(call, again=lambda: later.append(board.submit(2)))
    assert scene.result.result == 1
    assert all(board.take(each, timeout=LIMIT_S).result == 2 for each in later)
    until(lambda: not scene.children("/t/results"))


@row("TaskWorker.start TaskWorker.stop", "finish")
def work_on_task(scene):
    """The rival takes the result.  A second report would bring it back."""
    board, taken = TaskBoard(scene.other, "/t"), []
    name = board.submit(1)
    worker = TaskWorker(scene.mine, "/t", "w", lambda job: job.payload)
    scene.exits.callback(worker.stop, LIMIT_S)

    def finish():
        if scene.children("/t/results"):
            taken.append(board.take(name, timeout=LIMIT_S))

    def call():
        worker.start()
        until(lambda: not scene.children("/t/tasks"))
        worker.stop(LIMIT_S)

    scene.play(call, finish=finish)
    finish()
    scene.check(len(taken))


# --- locks and election ---------------------------------------------------------------------


def holds_alone(scene, call, theirs):
    """The rival takes the lock if it is free.  It is never disturbed, and no znode is left."""
    held = []

    def again():
        held.append(theirs.acquire(blocking=False))

    scene.play(call, refused=(locks.LockLostError, TimeUp), again=again)
    assert any(held) or theirs.acquire(timeout=LIMIT_S)
    theirs.guard().create("/proof")
    theirs.release()
    until(lambda: not theirs.contenders())


def lock_row(kind, rival, **options):
    def play(scene):
        mine, theirs = kind(scene.mine, "/l", **options), rival(scene.other, "/l", **options)

        def call():
            with mine(timeout=0) as guard:
                if theirs.held:
                    with suppress(locks.LockSuspendedError, ConnectionLoss):
                        guard.create("/proof")

        holds_alone(scene, call, theirs)

    play.__name__ = f"hold_{kind.__name__}"
    calls = " ".join(f"{kind.__name__}.{each}" for each in ("acquire", "release", "__call__"))
    row(calls, "again")(play)


lock_row(locks.Lock, locks.Lock)
lock_row(locks.ReadLock, locks.WriteLock)
lock_row(locks.WriteLock, locks.ReadLock)
lock_row(locks.Semaphore, locks.Semaphore, leases=1)


@row("Election.run Election.resign Election.cancel Election.close", "again")
def lead(scene):
    election, theirs = Election(scene.mine, "/l"), locks.Lock(scene.other, "/l")

    def call():
        with suppress(CancelledError):
            election.run(lambda leadership: election.resign())
        election.close()

    def again():
        if theirs.acquire(blocking=False):
            election.cancel()

    scene.play(call, refused=(locks.LockLostError,), again=again)
    assert theirs.held or theirs.acquire(timeout=LIMIT_S)
    theirs.guard().create("/proof")
    until(lambda: len(theirs.contenders()) == 1)


def writes_once(scene, writer, finish=lambda asked: asked):
    """Each of the three writes is undone by the rival, and must not come back."""
    scene.other.create("/set", b"0")
    scene.other.create("/deleted")
    undone = []

    def undo():
        undone.extend(["create"] * scene.remove("/created"))
        if scene.data("/set") != b"0":
            undone.append("set")
            scene.other.set("/set", b"0")
        if not scene.other.exists("/deleted"):
            undone.append("delete")
            scene.other.create("/deleted")

    def call():
        finish(writer.create("/created"))
        finish(writer.set("/set", b"1"))
        finish(writer.delete("/deleted"))

    scene.play(call, unknown=(*LOST, locks.LockError), undo=undo)
    undo()
    for each in ("create", "set", "delete"):
        scene.check(undone.count(each))


@row("Guard.create Guard.set Guard.delete Guard.transaction", "undo")
def guarded_writes(scene):
    lock = locks.Lock(scene.mine, "/l")
    assert lock.acquire(timeout=LIMIT_S)
    writes_once(scene, lock.guard())


# --- asyncio --------------------------------------------------------------------------------


@row("AsyncClient.create AsyncClient.set AsyncClient.delete", "undo")
def plain_writes(scene):
    writes_once(scene, AsyncClient(scene.mine), asyncio.run)


@row("AsyncClient.ensure_path", "undo")
def ensure_path(scene):
    creates_once(scene, lambda: asyncio.run(AsyncClient(scene.mine).ensure_path("/a/b")), "/a/b")


@row("AsyncClient.set_acls", "again")
def set_acls(scene):
    scene.other.create("/a")
    scene.play(
        lambda: asyncio.run(AsyncClient(scene.mine).set_acls("/a", OPEN_ACL_UNSAFE)),
        unknown=LOST,
        again=partial(scene.other.set_acls, "/a", OPEN_ACL_UNSAFE),
    )
    scene.check(scene.other.exists("/a").aversion - scene.has_struck)


@row("AsyncClient.transaction", "undo")
def transaction(scene):
    async def write():
        async with AsyncClient(scene.mine).transaction() as writes:
            writes.create("/a")

    creates_once(scene, lambda: asyncio.run(write()), "/a", LOST)


# --- configuration --------------------------------------------------------------------------


@attrs.frozen
class Settings:
    rate: int = 0


def publishes_once(scene, call):
    mine = config.ConfigPublisher(scene.mine, "/c", Settings, by="mine")
    theirs, gone = config.ConfigPublisher(scene.other, "/c", Settings), []
    theirs.publish(Settings(1))

    def count():
        return sum(theirs.at(each).by == "mine" for each in theirs.history())

    def replace():
        gone.append(count())
        scene.remove("/c")
        theirs.publish(Settings(100))

    scene.play(
        partial(call, mine),
        unknown=(config.OutcomeUnknownError,),
        undo=partial(theirs.rollback, 1),
        again=partial(theirs.publish, Settings(50)),
        replace=replace,
    )
    scene.check(count() + sum(gone))
    return theirs


@row("ConfigPublisher.publish", "undo replace")
def publish(scene):
    publishes_once(scene, lambda mine: mine.publish(Settings(2)))


@row("ConfigPublisher.rollback", "again")
def roll_back(scene):
    publishes_once(scene, lambda mine: mine.rollback(1))


@row("ConfigPublisher.change", "again replace")
def change(scene):
    theirs = publishes_once(scene, lambda mine: mine.change(lambda now: Settings(now.rate + 1)))
    for each in map(theirs.at, theirs.history()):
        assert each.by != "mine" or each.value.rate == theirs.at(each.revision - 1).value.rate + 1


# --- members and instances: each keeps a znode of its own, and never touches another's --------


@row("ClusterMember.join ClusterMember.update ClusterMember.leave", "again")
def be_a_member(scene):
    mine, theirs = ClusterMember(scene.mine, "/g", "a"), ClusterMember(scene.other, "/g", "a")
    scene.exits.callback(theirs.leave, 0)

    def call():
        mine.join(LIMIT_S)
        mine.update({"zone": "x"})
        mine.wait(LIMIT_S)
        mine.leave(LIMIT_S)

    scene.play(call, again=partial(theirs.join, LIMIT_S))
    until(lambda: len(scene.children("/g/members")) == scene.has_struck == theirs.present)


@row(
    "ServiceRegistration.register ServiceRegistration.update ServiceRegistration.put_in_service"
    " ServiceRegistration.deregister",
    "replace",
)
def be_an_instance(scene):
    """The rival registers the same id if it is free."""
    instance = registry.ServiceInstance("s", "h", 1, "i")
    mine, born = registry.ServiceRegistration(scene.mine, "/r", instance), []

    def call():
        mine.register(LIMIT_S)
        mine.put_in_service(False)
        until(lambda: mine.present or mine.rival)
        assert mine.deregister(LIMIT_S)

    def replace():
        try:
            scene.other.create("/r/s/i", b"{}", ephemeral=True, makepath=True)
        except NodeExistsError:  # `exists` could miss a create that is still being written.
            return
        born.append(scene.other.exists("/r/s/i"))

    scene.play(call, refused=(registry.SomebodyElseError,), replace=replace)
    assert scene.other.exists("/r/s/i") == (born[0] if born else None)


@row("dubbo_instance", "again")
def announce_to_dubbo(scene):
    def announce(client, application):
        instance = registry.ServiceInstance(application, "h", 1)
        registry.dubbo_instance(client, instance, {"Greeting": {}})

    scene.play(partial(announce, scene.mine, "mine"), again=partial(announce, scene.other, "other"))
    names = scene.data("/dubbo/mapping/Greeting").decode().split(",")
    scene.check(names.count("mine"))
    assert names.count("other") == scene.has_struck
