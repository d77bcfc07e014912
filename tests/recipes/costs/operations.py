"""The operations of `budget.md`.

An operation gets a `Stage` and prepares its objects.  It returns the function that is measured,
which each caller calls with its own number.
"""

from collections.abc import Callable
from functools import partial
from itertools import count

import attrs
from kazoo.recipe.cache import TreeCache, TreeEvent

from tests.recipes.config.settings import Settings
from zkpy.recipes import (
    barriers,
    config,
    counter,
    election,
    kafka,
    locks,
    membership,
    queue,
    registry,
    tasks,
)

PATH = "/app/recipe"
PARTITIONS = 20
OPERATIONS = {}


@attrs.define
class Operation:
    classes: tuple[type, ...]
    with_zkpy: Callable
    with_kazoo: Callable | None = None

    def beside(self, with_kazoo):
        """A decorator for the same job with kazoo's recipe."""
        self.with_kazoo = with_kazoo


def operation(name, *classes):
    def add(prepare):
        OPERATIONS[name] = Operation(classes, prepare)
        return OPERATIONS[name]

    return add


def enter_and_exit(recipe):
    with recipe:
        return


def in_blocks(recipes):
    return lambda caller: enter_and_exit(recipes[caller])


# --- locks and elections --------------------------------------------------------------------------


@operation("lock: acquire and release (clients)", locks.Lock)
def lock(stage):
    return in_blocks([locks.Lock(client, PATH) for client in stage.clients])


@lock.beside
def _(stage):
    return in_blocks([client.Lock(PATH) for client in stage.clients])


@operation("lock: on a new path (threads)", locks.Lock)
def new_lock(stage):
    client, orders = stage.client, count()
    return lambda caller: enter_and_exit(locks.Lock(client, f"{PATH}/{next(orders)}"))


@new_lock.beside
def _(stage):
    client, orders = stage.client, count()
    return lambda caller: enter_and_exit(client.Lock(f"{PATH}/{next(orders)}"))


@operation("lock: a guarded write (threads)", locks.Lock)
def guarded_write(stage):
    held = locks.Lock(stage.client, PATH)
    stage.keep(held)
    guard = held.guard()
    return lambda caller: guard.set("/app", b"value")


@operation("read lock: acquire and release (clients)", locks.ReadLock)
def read_lock(stage):
    return in_blocks([locks.ReadLock(client, PATH) for client in stage.clients])


@read_lock.beside
def _(stage):
    return in_blocks([client.ReadLock(PATH) for client in stage.clients])


@operation("write lock: acquire and release (clients)", locks.WriteLock)
def write_lock(stage):
    return in_blocks([locks.WriteLock(client, PATH) for client in stage.clients])


@write_lock.beside
def _(stage):
    return in_blocks([client.WriteLock(PATH) for client in stage.clients])


@operation("semaphore of 16: acquire and release (clients)", locks.Semaphore)
def semaphore(stage):
    return in_blocks([locks.Semaphore(client, PATH, leases=16) for client in stage.clients])


@semaphore.beside
def _(stage):
    return in_blocks([client.Semaphore(PATH, max_leases=16) for client in stage.clients])


@operation("election: one term (clients)", election.Election)
def term(stage):
    candidates = [election.Election(client, PATH, "name") for client in stage.clients]
    return lambda caller: candidates[caller].run(lambda leadership: None)


@term.beside
def _(stage):
    candidates = [client.Election(PATH, "name") for client in stage.clients]
    return lambda caller: candidates[caller].run(lambda: None)


def add_candidates(client):
    for number in range(10):
        name = f"{PATH}/{number:032x}__lock__"
        client.create(name, b"name", ephemeral=True, sequence=True, makepath=True)


@operation("election: find the leader of 10 (threads)", election.Election)
def leader(stage):
    add_candidates(stage.client)
    observer = election.Election(stage.client, PATH)
    return lambda caller: observer.leader()


@leader.beside
def _(stage):
    add_candidates(stage.client)
    observer = stage.client.Election(PATH)
    return lambda caller: observer.contenders()


@operation("election: start to watch the leader of 10 (clients)", election.LeaderWatch)
def leader_watch(stage):
    def watch(caller):
        leaders = []
        with election.LeaderWatch(stage.clients[caller], PATH, leaders.append):
            stage.clock.until(lambda: leaders)

    add_candidates(stage.clients[0])
    return watch


# --- configuration --------------------------------------------------------------------------------


@operation("config: publish until received (subscribers)", config.ConfigPublisher)
def publish(stage):
    def receive(caller):
        revision = subscribers[caller].revision + 1
        if caller == 0:
            publisher.publish(Settings(rate=revision))
        subscribers[caller].wait(revision=revision)

    publisher = config.ConfigPublisher(stage.client, PATH, Settings)
    publisher.publish(Settings())
    subscribers = [config.ConfigSubscriber(client, PATH, Settings) for client in stage.clients]
    for subscriber in subscribers:
        stage.keep(subscriber).wait()
    return receive


@publish.beside
def _(stage):
    def receive(caller):
        received.clear()
        if caller == 0:
            stage.client.set(PATH, b"value")
        stage.clock.until(lambda: len(received) == stage.callers)

    received = []
    stage.client.ensure_path(PATH)
    for client in stage.clients:
        client.DataWatch(PATH, lambda data, stat: received.append(data))
    return receive


@operation("config: change one value (clients)", config.ConfigPublisher)
def change(stage):
    publishers = [config.ConfigPublisher(client, PATH, Settings) for client in stage.clients]
    publishers[0].publish(Settings(rate=1))
    return lambda caller: publishers[caller].change(lambda old: Settings(rate=old.rate + 1))


@operation("config: subscribe (clients)", config.ConfigSubscriber)
def subscribe(stage):
    def read(caller):
        with config.ConfigSubscriber(stage.clients[caller], PATH, Settings) as subscriber:
            subscriber.wait()

    config.ConfigPublisher(stage.clients[0], PATH, Settings).publish(Settings())
    return read


# --- queues, tasks and counters -------------------------------------------------------------------


@operation("queue: put (threads)", queue.Queue)
def put(stage):
    items = queue.Queue(stage.client, PATH)
    return lambda caller: items.put(b"item")


@put.beside
def _(stage):
    items = stage.client.LockingQueue(PATH)
    return lambda caller: items.put(b"item")


@operation("queue: put with a new object (threads)", queue.Queue)
def put_with_new_object(stage):
    client = stage.client
    return lambda caller: queue.Queue(client, PATH).put(b"item")


@put_with_new_object.beside
def _(stage):
    client = stage.client
    return lambda caller: client.LockingQueue(PATH).put(b"item")


def take_and_finish(takers):
    takers[0].put_all([b"item"] * 50)
    return lambda caller: takers[caller].take().done()


def get_and_consume(takers):
    def take(caller):
        assert takers[caller].get() and takers[caller].consume()

    takers[0].put_all([b"item"] * 50)
    return take


@operation("queue: take and done (clients)", queue.Queue)
def take(stage):
    return take_and_finish([queue.Queue(client, PATH) for client in stage.clients])


@take.beside
def _(stage):
    return get_and_consume([client.LockingQueue(PATH) for client in stage.clients])


@operation("queue: take and done (threads)", queue.Queue)
def take_in_threads(stage):
    return take_and_finish([queue.Queue(stage.client, PATH)] * stage.callers)


@take_in_threads.beside
def _(stage):
    return get_and_consume([stage.client.LockingQueue(PATH) for _ in range(stage.callers)])


@operation("queue: take and release, with a queue each (clients)", queue.Queue)
def release(stage):
    takers = [queue.Queue(client, f"{PATH}/{n}") for n, client in enumerate(stage.clients)]
    for taker in takers:
        taker.put(b"item")
    return lambda caller: takers[caller].take().release()


@operation("tasks: submit (threads)", tasks.TaskBoard)
def submit(stage):
    return tasks.TaskBoard(stage.client, PATH).submit


@operation("tasks: from submit to result, one worker (threads)", tasks.TaskWorker)
def task(stage):
    board = tasks.TaskBoard(stage.client, PATH)
    stage.keep(tasks.TaskWorker(stage.connect(), PATH, "worker", lambda job: "result"))
    return lambda caller: board.take(board.submit(caller))


@operation("counter: add (clients)", counter.Counter)
def add(stage):
    counters = [counter.Counter(client, PATH) for client in stage.clients]
    counters[0].add(1)  # The second addition also lists the children, since the first made one.
    return lambda caller: counters[caller].add(1)


@add.beside
def _(stage):
    counters = [client.Counter(PATH) for client in stage.clients]
    return lambda caller: counters[caller] + 1


@operation("counter: add (threads)", counter.Counter)
def add_in_threads(stage):
    shared = counter.Counter(stage.client, PATH)
    shared.add(1)
    return lambda caller: shared.add(1)


@add_in_threads.beside
def _(stage):
    shared = stage.client.Counter(PATH)
    return lambda caller: shared + 1


# --- barriers -------------------------------------------------------------------------------------


@operation("barrier: put, lift and wait (threads)", barriers.Barrier)
def barrier(stage):
    def use(caller):
        gate = barriers.Barrier(client, f"{PATH}/{caller}")
        gate.put()
        gate.lift()
        assert gate.wait()

    client = stage.client
    return use


@barrier.beside
def _(stage):
    def use(caller):
        gate = client.Barrier(f"{PATH}/{caller}")
        gate.create()
        gate.remove()
        assert gate.wait()

    client = stage.client
    return use


def enter_and_leave(stage, make_member):
    def take_part(caller):
        members[caller].enter()
        members[caller].leave()

    members = [
        make_member(client, PATH, stage.callers, f"host-{number}")
        for number, client in enumerate(stage.clients)
    ]
    return take_part


@operation("double barrier: one round (clients)", barriers.DoubleBarrier)
def double_barrier(stage):
    return enter_and_leave(stage, barriers.DoubleBarrier)


@double_barrier.beside
def _(stage):
    return enter_and_leave(stage, lambda client, *arguments: client.DoubleBarrier(*arguments))


# --- members and services -------------------------------------------------------------------------


def join_party(stage):
    def take_part(caller):
        members[caller].join()
        members[caller].leave()

    members = [client.Party(PATH, "name") for client in stage.clients]
    return take_part


@operation("member: join and leave (clients)", membership.ClusterMember)
def member(stage):
    clients = enumerate(stage.clients)
    return in_blocks([membership.ClusterMember(client, PATH, f"m{n}") for n, client in clients])


@operation("member: update the metadata (clients)", membership.ClusterMember)
def update_member(stage):
    def update(caller):
        members[caller].update({"load": next(loads)})
        members[caller].wait()

    clients, loads = enumerate(stage.clients), count()
    members = [stage.keep(membership.ClusterMember(client, PATH, f"m{n}")) for n, client in clients]
    return update


@operation("member: start to observe 10 (clients)", membership.ClusterObserver)
def observe(stage):
    def read(caller):
        with membership.ClusterObserver(clients[caller], PATH) as observer:
            observer.wait(lambda members: len(members) == 10, None)

    clients = stage.clients
    for number in range(10):
        stage.keep(membership.ClusterMember(stage.client, PATH, f"m{number}"))
    return read


def registration_of(client, number):
    instance = registry.ServiceInstance("orders", "host", 8000 + number)
    return registry.ServiceRegistration(client, PATH, instance)


@operation("service: register and deregister (clients)", registry.ServiceRegistration)
def register(stage):
    clients = stage.clients
    return lambda caller: enter_and_exit(registration_of(clients[caller], caller))


member.beside(join_party)
register.beside(join_party)


def add_instances(stage):
    for number in range(10):
        stage.keep(registration_of(stage.client, number))


@operation("service: register and deregister beside 10 others (clients)")
def register_beside_others(stage):
    add_instances(stage)
    return register.with_zkpy(stage)


@operation("service: find 10 instances (threads)")
def find(stage):
    add_instances(stage)
    return lambda caller: registry.find(stage.client, PATH, "orders")


@operation(
    "service: start a consumer of 10 instances, and call (clients)",
    registry.ServiceConsumer,
    registry.ServiceView,
)
def consume(stage):
    def call(caller):
        with registry.ServiceConsumer(clients[caller], PATH, "orders") as orders:
            orders.wait()
            orders.call(lambda instance: None)

    clients = stage.clients
    add_instances(stage)
    return call


# --- Kafka ----------------------------------------------------------------------------------------


def broker_of(client, number):
    return kafka.BrokerRegistration(client, kafka.Broker.at(number, "host", 9092))


def add_topic(stage):
    stage.keep(broker_of(stage.client, 1))
    kafka.create_topic(kafka.Znodes(stage.client), "t", PARTITIONS)


def consumer_of(client, number):
    return kafka.Consumer(client, "g", kafka.Subscription({"t": 1}), consumer_id=f"c{number}")


@operation("broker: register and stop (clients)", kafka.BrokerRegistration)
def broker(stage):
    return in_blocks([broker_of(client, number) for number, client in enumerate(stage.clients)])


@operation("consumer: join and leave (clients)", kafka.Consumer)
def join_group(stage):
    def take_part(caller):
        with consumer_of(clients[caller], caller) as consumer:
            stage.clock.until(lambda: consumer.owned)

    clients = stage.clients
    add_topic(stage)
    return take_part


def start_only_consumer(stage):
    add_topic(stage)
    consumer = stage.keep(consumer_of(stage.client, 0))
    stage.clock.until(lambda: consumer.owned)
    return consumer


@operation("consumer: commit an offset (threads)", kafka.Consumer)
def commit(stage):
    consumer = start_only_consumer(stage)
    return lambda caller: consumer.commit(kafka.TopicPartition("t", caller), 7)


@operation("consumer: commit 20 offsets (threads)", kafka.Consumer)
def commit_all(stage):
    consumer = start_only_consumer(stage)
    return lambda caller: consumer.commit_all(dict.fromkeys(consumer.owned, 7))


@operation("topic: create (threads)", kafka.Znodes)
def create_topic(stage):
    add_topic(stage)
    znodes, numbers = kafka.Znodes(stage.client), count()
    return lambda caller: kafka.create_topic(znodes, f"t{next(numbers)}")


@operation(
    "topic: create, until a producer knows the leader (threads)",
    kafka.Controller,
    kafka.ClusterView,
)
def lead_topic(stage):
    def create(caller):
        name = f"t{next(numbers)}"
        kafka.create_topic(kafka.Znodes(stage.client), name)
        with kafka.ClusterView(stage.client, [name]) as view:
            assert view.wait_until_led(name, 1)

    numbers = count()
    stage.keep(broker_of(stage.client, 1))
    stage.keep(kafka.Controller(stage.connect(), 1))
    return create


# --- the program's own calls, on a client that holds a lock ---------------------------------------


def own_calls(name, use, *, znodes, size):
    """The callers share the znodes."""

    def prepare(make_lock, stage):
        writer, client = stage.connect(), stage.client
        paths = [f"/own/{number % stage.callers}/{number}" for number in range(znodes)]
        for path in paths:
            writer.create(path, bytes(size), makepath=True)
        stage.keep(make_lock(client, PATH))
        return lambda caller: use(client, paths[caller :: stage.callers], size)

    row = operation(f"own calls: {name} (threads)")(partial(prepare, locks.Lock))
    row.beside(partial(prepare, lambda client, path: client.Lock(path)))


def get_all(client, paths, size):
    for answer in [client.get_async(path) for path in paths]:
        assert len(answer.get()[0]) == size


def set_all(client, paths, size):
    for answer in [client.set_async(path, bytes(size)) for path in paths]:
        answer.get()


def load_cache(client, paths, size):
    def on_event(event):
        if event.event_type == TreeEvent.INITIALIZED:
            loaded.set()

    cache, loaded = TreeCache(client, paths[0].rpartition("/")[0]), client.handler.event_object()
    cache.listen(on_event)
    cache.start()
    loaded.wait()
    cache.close()


own_calls("32 small reads in all", get_all, znodes=32, size=100)
own_calls("48 reads of 100 kB in all", get_all, znodes=48, size=100_000)
own_calls("48 writes of 100 kB in all", set_all, znodes=48, size=100_000)
own_calls("TreeCache, 48 znodes of 10 kB in all", load_cache, znodes=48, size=10_000)
