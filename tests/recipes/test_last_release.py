"""The recipes of the last release work beside the present ones, on the same paths."""

import subprocess
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl

from tests.faults.cluster import release_command
from tests.recipes.faults import until
from tests.recipes.last_release import Settings
from tests.releases import LAST_RELEASE, check_out
from zkpy.formats.instances import CLASS, DUBBO
from zkpy.recipes import barriers, config, counter, kafka, locks, membership, queue, registry, tasks
from zkpy.recipes.registry.instance import encode
from zkpy.recipes.registry.payload import form_of
from zkpy.testing.proxy import LIMIT_S

HERE = Path(__file__).parent
also_with_0_3_0 = pytest.mark.parametrize("source", ["e56bc4b5", LAST_RELEASE], indirect=True)
"""For tests of what stays stored after the program has ended."""


@pytest.fixture(scope="module")
def source(request, tmp_path_factory):
    return check_out(getattr(request, "param", LAST_RELEASE), tmp_path_factory)


@pytest.fixture
def new(connect, server, root):
    connect().create(root)
    return connect(server.hosts + root)


@pytest.fixture
def old(source, server, root, new):
    """`old(statement)` runs the statement in a program of the last release."""
    command = [*release_command(source), HERE / "last_release.py", server.hosts + root]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, text=True, **pipes) as program:

        def run(statement):
            print(statement, file=program.stdin, flush=True)
            assert program.stdout.readline() == "done\n", statement

        run(f"assert queue.__file__.startswith({str(source)!r})")
        yield run
        program.kill()


@also_with_0_3_0
def test_configuration_and_its_copy_on_disk(old, new, tmp_path):
    file = str(tmp_path / "copy.json")
    old("config.ConfigPublisher(client, '/c', Settings).publish(Settings(1))")
    old(f"with config.ConfigSubscriber(client, '/c', Settings, file={file!r}) as s: s.wait()")
    with config.ConfigSubscriber(new, "/c", Settings, file=file) as subscriber:
        assert subscriber.value == Settings(1)
        config.ConfigPublisher(new, "/c", Settings).publish(Settings(2))
        subscriber.wait(revision=2, timeout=LIMIT_S)
    old(f"s = config.ConfigSubscriber(client, '/c', Settings, file={file!r}); s.start()")
    old("assert s.value == Settings(2); s.wait(freshness=config.Freshness.CURRENT, timeout=30)")


@pytest.mark.parametrize(
    ("source", "is_admin"), [("e56bc4b5", False), (LAST_RELEASE, True)], indirect=["source"]
)
def test_protected_configuration_with_a_named_subscriber(old, new, is_admin):
    """0.3.0 leaves its copy in the history open.  Later releases need ADMIN to copy the ACL."""
    new.add_auth("digest", "ops:pw")
    acl = [
        make_digest_acl("ops", "pw", all=True),
        make_digest_acl("ci", "pw", read=True, write=True, admin=is_admin),
    ]
    new.create("/c", acl=acl)
    publisher = config.ConfigPublisher(new, "/c", Settings)
    publisher.publish(Settings(1))
    with config.ConfigSubscriber(new, "/c", Settings, name="web") as subscriber:
        old("client.add_auth('digest', 'ci:pw')")
        old("assert config.ConfigPublisher(client, '/c', Settings, keep=1).rollback(1) == 2")
        subscriber.wait(revision=2, timeout=LIMIT_S)
    assert publisher.rollback(2) == 3
    old("assert config.ConfigPublisher(client, '/c', Settings).current().revision == 3")
    assert new.get_acls("/c/history/0000000002")[0] == acl


@also_with_0_3_0
def test_counters_queues_tasks_and_barriers(old, new, spawn):
    old("counter.Counter(client, '/n').add(1); q = queue.Queue(client, '/q'); q.put(b'old')")
    assert counter.Counter(new, "/n").add(1) == 2
    queue.Queue(new, "/q").put(b"new")
    with queue.Queue(new, "/q").take(LIMIT_S) as item:
        assert item.value == b"old"
        old("with q.take(30) as item: assert item.value == b'new'")
    old("tasks.TaskWorker(client, '/t', 'old', lambda job: job.payload + 1).start()")
    board = tasks.TaskBoard(new, "/t")
    assert board.take(board.submit(1), timeout=LIMIT_S).result == 2
    entered = spawn(barriers.DoubleBarrier(new, "/b", 2).enter, LIMIT_S)
    old("assert barriers.DoubleBarrier(client, '/b', 2).enter(30)")
    assert entered.result(LIMIT_S)


@pytest.mark.parametrize("last", ["old", "new"])
def test_rounds_of_a_barrier_that_either_release_opens(last, old, new, spawn):
    old("b = barriers.DoubleBarrier(client, '/b', 2, 'one host')")
    ours = barriers.DoubleBarrier(new, "/b", 2, "one host")
    steps = {
        "old": lambda: old("assert b.enter(30) and b.leave(30)") or True,
        "new": lambda: ours.enter(LIMIT_S) and ours.leave(LIMIT_S),
    }
    assert not ours.enter(0)
    for _ in range(2):
        first = spawn(steps["new" if last == "old" else "old"])
        until(lambda: new.get_children("/b"))
        assert steps[last]() and first.result(LIMIT_S)
        assert new.get_children("/b") == []


def test_counter_with_a_line_and_barrier_of_kazoo(old, new, spawn):
    new.create("/n/turn-x-", ephemeral=True, sequence=True, makepath=True)
    old("assert counter.Counter(client, '/n').add(1) == 1; c = client.Counter('/n'); c += 1")
    assert counter.Counter(new, "/n").value() == 2
    barriers.Barrier(new, "/gate").put()
    waited = spawn(barriers.Barrier(new, "/gate").wait)
    old("assert client.Barrier('/gate').remove()")
    assert waited.result(LIMIT_S)


def test_controller_of_the_last_release_takes_new_requests(old, new):
    old("kafka.BrokerRegistration(client, kafka.Broker.at(1, 'h', 1)).start()")
    old("kafka.BrokerRegistration(client, kafka.Broker.at(2, 'h', 2)).start()")
    old("kafka.Controller(client, 1).start()")
    zk = kafka.Znodes(new)
    kafka.create_topic(zk, "t", assignment={0: [1, 2]})
    until(lambda: new.exists("/brokers/topics/t/partitions/0/state"))
    kafka.request_moves(zk, {kafka.TopicPartition("t", 0): (2, 1)})
    until(lambda: b"[2,1]" in new.get("/brokers/topics/t")[0])


@pytest.mark.parametrize("cleanup", [False, True])
@pytest.mark.parametrize(("kind", "options"), [("Lock", {}), ("Semaphore", {"leases": 1})])
def test_locks_and_semaphores(kind, options, cleanup, old, new, spawn):
    ours = getattr(locks, kind)(new, "/l", cleanup=cleanup, **options)
    with ours:
        old(f"theirs = locks.{kind}(client, '/l', **{options}); assert not theirs.acquire(False)")
    old("assert theirs.acquire(timeout=30)")
    assert not ours.acquire(blocking=False)
    acquired = spawn(ours.acquire)
    old("theirs.release()")
    assert acquired.result(LIMIT_S)


def test_members_that_leave_at_once(old, new, spawn):
    old("o = membership.ClusterObserver(client, '/g', grace=600); o.start()")
    old("m = membership.ClusterMember(client, '/g', 'old'); m.join(30)")
    members = [membership.ClusterMember(new, "/g", f"m{number}") for number in range(20)]
    for each in members:
        each.join(LIMIT_S)
    with membership.ClusterObserver(new, "/g", grace=600) as observer:
        observer.wait(lambda found: len(found) == 21, LIMIT_S)
        old("o.wait(lambda found: len(found) == 21, 30)")
        for each in members:
            spawn(each.leave, LIMIT_S)
        old("m.leave(30); o.wait(lambda found: not found, 30)")
        observer.wait(lambda found: not found, LIMIT_S)


def test_instances_of_one_service_follow_dubbo(old, new):
    old("i = registry.ServiceInstance('s', 'h', 1, 'old')")
    old("registry.ServiceRegistration(client, '/services', i).register(30)")
    with registry.ServiceRegistration(new, "/services", registry.ServiceInstance("s", "h", 2)):
        old("assert len(registry.find(client, '/services', 's').instances) == 2")
        dubbos = registry.ServiceInstance("s", "h", 3, "d", payload={CLASS: DUBBO})
        new.create("/services/s/d", encode(dubbos))
        with registry.ServiceView(new, "/services", "s") as view:
            view.wait(lambda found: [form_of(e.payload) for e in found.values()] == [DUBBO] * 3, 30)


def test_consumers_of_one_group(old, new):
    old("kafka.BrokerRegistration(client, kafka.Broker.at(1, 'h', 9092)).start()")
    kafka.create_topic(kafka.Znodes(new), "t", partitions=4)
    old("c = kafka.Consumer(client, 'g', kafka.Subscription({'t': 1})); c.start()")
    until(lambda: len(kafka.Znodes(new).children("/consumers/g/owners/t")) == 4)
    consumer = kafka.Consumer(new, "g", kafka.Subscription({"t": 1}))
    consumer.start()
    until(lambda: len(consumer.owned) == 2)
    old("assert len(c.owned) == 2; c.stop()")
    until(lambda: len(consumer.owned) == 4)
    consumer.stop()
