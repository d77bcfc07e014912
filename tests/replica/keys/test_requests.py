"""Requests on keys to a standalone member."""

import itertools

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.steps import STEP_NS, WORK_BETWEEN_LOOKS
from zkpy.replica.keys import requests as module
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import key_of
from zkpy.wire import etcd as pb
from zkpy.wire.consul import ConsulRequest, Operation, Verb


class KeysClient:
    """Asks a member, and waits for the answer."""

    def __init__(self, world):
        self.world, self.keys = world, world.replica.keys
        self.answers = {}

    def wait(self, number):
        self.world.run()
        self.answers.update(self.keys.take_answers() + self.keys.take_answers(CONSUL))
        return self.answers.pop(number)

    def write(self, request, **options):
        return self.wait(self.keys.write(request, self.world.now, **options))

    def put(self, key, value=b"", **fields):
        return self.write(pb.PutRequest(key=key, value=value, **fields))

    def read(self, request, **options):
        return self.wait(self.keys.read(request, self.world.now, **options))

    def get(self, key, **fields):
        answer = self.read(pb.RangeRequest(key=key, **fields))
        return [pb.KeyValue.decode(row).value for row in answer.kvs]

    def grant(self, lease, ttl):
        return self.write(pb.LeaseGrantRequest(ID=lease, TTL=ttl))

    def renew(self, lease):
        return self.wait(self.keys.renew(lease, self.world.now))

    def time_to_live(self, lease):
        return self.wait(self.keys.time_to_live(lease, self.world.now))


@pytest.fixture
def keys(world):
    return KeysClient(world)


def test_a_write_is_answered_when_it_is_durable(world, keys):
    world.disk_works = False
    number = keys.keys.write(pb.PutRequest(key=b"a", value=b"1"), world.now)
    world.run()
    assert keys.keys.take_answers() == [] and keys.get(b"a") == []
    world.save()
    world.disk_works = True
    assert keys.wait(number).header.revision == 2
    assert keys.get(b"a") == [b"1"]


def test_keys_and_znodes_live_side_by_side(world, client, keys):
    keys.put(b"/a", b"key")
    client.create("/a", b"znode")
    assert keys.put(b"/a", b"again").header.revision == 3
    keys.write(pb.PutRequest(key=b"/a", value=b"other"), space=3)
    assert keys.get(b"/a") == [b"again"] and keys.keys.status().revision == 3
    again = Solo(recovered=world.recovered())
    assert again.replica.state.digest == world.replica.state.digest
    assert KeysClient(again).get(b"/a") == [b"again"]


def test_a_refusal_changes_nothing(keys):
    answer = keys.put(b"a", lease=7)
    assert isinstance(answer, Refusal) and answer.code == 5
    assert answer.message == "etcdserver: requested lease not found"
    assert keys.keys.status().revision == 1


@pytest.mark.parametrize(
    ("message", "operations"),
    [
        ("key is not provided", [{"key": b""}]),
        ("duplicate key given in txn request", [{"key": b"a"}, {"key": b"a"}]),
        ("too many operations in txn request", [{"key": b"%d" % n} for n in range(129)]),
        ("request is too large", [{"key": b"a", "value": bytes(module.REQUEST_BYTES_MAX)}]),
        ("value is provided", [{"key": b"a", "value": b"1", "ignore_value": True}]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_wrong_request_is_refused_at_once(world, keys, message, operations):
    operations = [pb.RequestOp(request_put=pb.PutRequest(**fields)) for fields in operations]
    number = keys.keys.write(pb.TxnRequest(failure=operations), world.now)
    assert [(n, answer.message) for n, answer in keys.keys.take_answers()] == [
        (number, f"etcdserver: {message}")
    ]


def test_a_write_does_not_pass_as_a_read(keys):
    """The transaction has no writes, but its operation has."""
    both = pb.RequestOp(request_put=pb.PutRequest(key=b"a"), request_txn=pb.TxnRequest())
    for send in (keys.read, keys.write):
        answer = send(pb.TxnRequest(success=[both]))
        assert answer.message == "etcdserver: malformed request"
    assert not keys.get(b"a")


def test_leases_may_have_negative_numbers(keys):
    assert keys.write(pb.LeaseGrantRequest(ID=-5, TTL=60)).ID == -5
    keys.put(b"a", lease=-5)
    keys.put(b"b", lease=-5)
    keys.put(b"a")
    assert keys.keys.keyspace(ETCD).leases[-5].keys == [b"b"]


def test_unknown_numbers_are_refused(keys):
    request = pb.RangeRequest(key=b"a", range_end=b"b", sort_target=9)
    operations = [pb.RequestOp(request_range=request)]
    for answer in (keys.read(request), keys.write(pb.TxnRequest(success=operations))):
        assert answer.message == "etcdserver: invalid sort option"
    answer = keys.write(pb.TxnRequest(success=[pb.RequestOp()]))
    assert answer.message == "etcdserver: key not found"


def txn_of(*puts, deletes=(), success=(), failure=()):
    operations = [pb.RequestOp(request_put=pb.PutRequest(key=key)) for key in puts]
    for key, end in deletes:
        gone = pb.DeleteRangeRequest(key=key, range_end=end)
        operations.append(pb.RequestOp(request_delete_range=gone))
    if success or failure:
        inner = pb.TxnRequest(success=success, failure=failure)
        operations.append(pb.RequestOp(request_txn=inner))
    return operations


@pytest.mark.parametrize(
    ("operations", "allowed"),
    [
        (txn_of(b"a", b"b", deletes=[(b"c", b"d")]), True),
        (txn_of(b"a", b"b", deletes=[(b"b", b"")]), False),
        (txn_of(b"x", deletes=[(b"c", b"\0")]), False),
        (txn_of(b"a", success=txn_of(b"b"), failure=txn_of(b"b")), True),
        (txn_of(b"a", success=txn_of(b"b"), failure=txn_of(b"a")), False),
        (txn_of(b"a", success=txn_of(deletes=[(b"a", b"")])), False),
        (txn_of(deletes=[(b"a", b"")], success=txn_of(b"a")), False),
        (txn_of(deletes=[(b"a", b"")], success=txn_of(deletes=[(b"a", b"")])), True),
        (txn_of(success=txn_of(b"a")) + txn_of(success=txn_of(deletes=[(b"a", b"")])), True),
        (txn_of(success=txn_of(deletes=[(b"a", b"")])) + txn_of(success=txn_of(b"a")), False),
    ],
)
def test_a_transaction_may_write_a_key_once(keys, operations, allowed):
    answer = keys.write(pb.TxnRequest(success=operations))
    assert isinstance(answer, pb.TxnResponse) is allowed


def test_a_lease_ends_with_its_keys_unless_it_is_renewed(world, keys):
    assert keys.grant(5, 10).TTL == 10
    keys.put(b"a", lease=5)
    keys.put(b"b", lease=5)
    for _ in range(3):
        world.advance(8000)
        assert keys.renew(5).ttl == 10
    world.advance(4000)
    found = keys.time_to_live(5)
    assert (found.ttl, found.granted, [*map(key_of, *found.blocks)]) == (6, 10, [b"a", b"b"])
    revision = keys.keys.status().revision
    world.advance(5000)
    assert len(keys.get(b"a", range_end=b"c")) == 2
    world.advance(2000)
    assert keys.get(b"a", range_end=b"c") == []
    assert keys.keys.status().revision == revision + 1
    assert keys.renew(5).ttl == 0 and keys.time_to_live(5).ttl == -1 and not keys.keys.leases()


def test_a_lease_that_is_ending_cannot_be_renewed(world, keys):
    keys.grant(5, 2)
    world.disk_works = False
    world.advance(3000)
    assert keys.keys.leases() == [5] and keys.renew(5).ttl == 0 and keys.time_to_live(5).ttl == -1


def test_a_restart_gives_leases_their_full_time(world, keys):
    keys.grant(5, 10)
    world.advance(9000)
    again = KeysClient(Solo(recovered=world.recovered()))
    assert again.time_to_live(5).ttl == 9
    again.world.advance(11_000)
    assert not again.keys.leases()


def test_a_session_of_consul_ends_unless_it_is_renewed(world, keys):
    session, space = "11111111-aaaa-4bbb-8ccc-000000000001", CONSUL
    open_it = Operation(verb=Verb.CREATE_SESSION, session=session, ttl_s=10, lock_delay_ms=5000)
    lock = ConsulRequest(operations=[Operation(verb=Verb.LOCK, key=b"a", session=session)])
    keys.write(ConsulRequest(operations=[open_it]), space=space)
    assert not keys.write(lock, space=space).errors
    get = ConsulRequest(operations=[Operation(verb=Verb.GET, key=b"a")])
    watch = keys.keys.watch(*consul_rules.watched(b"", True), 0, world.now, space)
    for _ in range(3):
        world.advance(8000)
        assert (
            keys.wait(keys.keys.renew(consul_rules.lease_of(session), world.now, space)).ttl == 10
        )
    assert keys.read(get, space=space).entries[0].session == session
    assert not keys.keys.take_watches()
    world.advance(11_000)
    assert keys.read(get, space=space).entries[0].session == ""
    assert keys.keys.take_watches() == [watch]
    assert keys.wait(keys.keys.renew(consul_rules.lease_of(session), world.now, space)).ttl == 0
    assert "invalid session" in keys.write(lock, space=space).errors[0].what


def test_a_client_that_has_gone_gets_no_answer(world, keys):
    number = keys.keys.write(pb.PutRequest(key=b"a"), world.now)
    keys.keys.forget(number)
    world.run()
    assert keys.keys.take_answers() == [] and keys.get(b"a") == [b""] and not keys.keys.overloaded


@pytest.mark.parametrize("is_stale", [False, True])
def test_many_reads_with_large_answers_take_several_passes(world, keys, is_stale):
    count, size = 4, module.ANSWER_BYTES_PER_PASS // 8
    for number in range(count):
        keys.keys.write(pb.PutRequest(key=b"%d" % number, value=bytes(size)), world.now)
    keys.put(b"a")
    read = pb.RangeRequest(key=b"0", range_end=b"a")
    numbers = [keys.keys.read(read, world.now, is_stale=is_stale) for _ in range(30)]
    answers = []
    while not answers or keys.keys.deadline() == 0:
        world.step()
        taken = keys.keys.take_answers()
        assert len(taken) <= 4
        answers += [(number, len(answer.kvs)) for number, answer in taken]
    assert answers == [(number, count) for number in numbers]


def test_a_session_that_one_transaction_destroys_and_creates_again_expires(world, keys):
    create = Operation(verb=Verb.CREATE_SESSION, session="a" * 36, ttl_s=10)
    destroy = Operation(verb=Verb.DESTROY_SESSION, session="a" * 36)
    for operations in ([create], [destroy, create]):
        assert not keys.write(ConsulRequest(operations=operations), space=CONSUL).errors
    world.advance(11_000)
    assert not keys.keys.leases(CONSUL)


def fill(keys, count):
    for start in range(0, count, 100):
        puts = [pb.PutRequest(key=b"%04d" % number) for number in range(start, start + 100)]
        keys.write(pb.TxnRequest(success=[pb.RequestOp(request_put=put) for put in puts]))


EVERY = {"key": b"0", "range_end": b"a"}


@pytest.mark.parametrize(
    "read",
    [
        pb.RangeRequest(**EVERY, limit=1, sort_order=pb.SortOrder.DESCEND),
        pb.TxnRequest(compare=[pb.Compare(**EVERY)]),
    ],
    ids=["sort", "compare"],
)
def test_reads_wait_for_the_next_pass_when_the_time_is_up(read):
    world = Solo(clock_ns=itertools.count(0, STEP_NS).__next__)
    keys = KeysClient(world)
    fill(keys, 500)
    left = len([keys.keys.read(read, world.now) for _ in range(30)])
    while left:
        world.step()
        taken = len(keys.keys.take_answers())
        assert taken <= 2 * WORK_BETWEEN_LOOKS
        left -= taken
