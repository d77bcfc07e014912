"""The outstanding: which request waits for which commit."""

from zkpy.replica.zookeeper.outstanding import SLOTS, Outstanding, Queued
from zkpy.wire.client import Request
from zkpy.wire.codes import OpCode
from zkpy.wire.txn import TxnHeader

SERVER, INCARNATION = 3, 77


def request(xid):
    return Request(xid, OpCode.SYNC, None)


def header(number, origin=SERVER, incarnation=INCARNATION):
    """Session and xid are the same throughout: nothing is matched by them."""
    return TxnHeader(5, 1, origin, incarnation, number, 0)


def test_a_commit_finds_its_waiting_request_once():
    outstanding, link = Outstanding(SERVER, INCARNATION), Queued()
    numbers = [outstanding.admit_write(link, request(1)) for _ in range(3)]
    assert len(outstanding) == 3
    found = outstanding.match(header(numbers[1]))
    assert found is link.queue[1] and found.link is link
    assert outstanding.match(header(numbers[1])) is None
    assert len(outstanding) == 2


def test_more_writes_than_slots_are_found_in_any_order(rng):
    outstanding, link, gone = Outstanding(SERVER, INCARNATION), Queued(), Queued()
    waiting = {}
    for _ in range(3):
        for _ in range(SLOTS + 1):
            number = outstanding.admit_write(link, request(1))
            waiting[number] = link.queue[-1]
        orphan = outstanding.admit_write(gone, request(1))
        outstanding.forget(gone)
        assert outstanding.take(orphan) is None
        for number in rng.sample(sorted(waiting), SLOTS // 2):
            assert outstanding.take(number) is waiting.pop(number)
            assert outstanding.take(number) is None
        assert len(outstanding) == len(waiting)
        assert all(outstanding.find(header(number)) is waiting[number] for number in waiting)


def test_numbers_rise_over_all_connections_and_are_never_used_again():
    outstanding, ann, bob = Outstanding(SERVER, INCARNATION), Queued(), Queued()
    numbers = [outstanding.admit_write(link, request(1)) for link in (ann, bob, ann)]
    outstanding.match(header(numbers[2]))
    outstanding.forget(bob)
    numbers.append(outstanding.admit_write(bob, request(1)))
    assert numbers == sorted(set(numbers)) and numbers[0] > 0


def test_commits_of_other_servers_and_incarnations_do_not_match():
    outstanding, link = Outstanding(SERVER, INCARNATION), Queued()
    number = outstanding.admit_write(link, request(1))
    assert outstanding.match(header(number, origin=4)) is None
    assert outstanding.match(header(number, origin=-1)) is None
    assert outstanding.match(header(number, incarnation=78)) is None
    assert outstanding.match(header(number)) is not None


def test_the_leaders_own_writes_answer_no_request():
    outstanding, link = Outstanding(SERVER, INCARNATION), Queued()
    outstanding.admit_read(link, request(1))
    assert outstanding.match(header(0)) is None


def test_reads_wait_behind_writes_and_do_not_count_as_outstanding():
    outstanding, link = Outstanding(SERVER, INCARNATION), Queued()
    number = outstanding.admit_write(link, request(1))
    outstanding.admit_read(link, request(2))
    outstanding.admit_write(link, request(3))
    assert [waiting.request.xid for waiting in link.queue] == [1, 2, 3]
    assert [waiting.number == 0 for waiting in link.queue] == [False, True, False]
    assert len(outstanding) == 2
    assert outstanding.take(number) is link.queue[0]


def test_bytes_count_until_the_commit_even_after_a_disconnect():
    outstanding, gone, stays = Outstanding(SERVER, INCARNATION), Queued(), Queued()
    numbers = [
        outstanding.admit_write(link, Request(1, OpCode.SET_DATA, None, size))
        for link, size in ((gone, 1000), (stays, 100), (gone, 10), (gone, 1))
    ]
    outstanding.admit_read(gone, Request(2, OpCode.GET_DATA, None, 5))
    outstanding.take(numbers[3])
    assert outstanding.bytes == 1110
    stays.identity_bytes = 50
    assert (
        outstanding.take(outstanding.admit_write(stays, Request(1, OpCode.SET_DATA, None, 5)))
        is not None
    )
    assert outstanding.bytes == 1110
    outstanding.forget(gone)
    assert outstanding.bytes == 1110
    for number, left in zip(numbers, (110, 10, 0, 0), strict=True):
        outstanding.match(header(number))
        assert outstanding.bytes == left
    outstanding.match(header(numbers[0]))
    assert outstanding.bytes == 0


def test_only_open_connections_are_answered():
    outstanding, gone, stays = Outstanding(SERVER, INCARNATION), Queued(), Queued()
    number = outstanding.admit_write(gone, request(1))
    outstanding.admit_read(gone, request(2))
    other = outstanding.admit_write(stays, request(1))
    outstanding.forget(gone)
    assert not gone.queue and len(outstanding) == 1
    assert outstanding.match(header(number)) is None
    assert outstanding.match(header(other)) is stays.queue[0]
