"""Puts that the tasks of one event loop begin together keep their order."""

import asyncio

import pytest

from tests.waiting import until
from zkpy.recipes.queue import Queue
from zkpy.recipes.shared.once import MOST_NOTES
from zkpy.testing.proxy import LIMIT_S, Fault, When

NUMBERS = list(range(MOST_NOTES + 20))


def begin_puts(queue, numbers):
    return [asyncio.create_task(queue.put_async(b"%d" % n, timeout=LIMIT_S)) for n in numbers]


async def put_with_a_note_each(queue, proxy, numbers):
    """Without the stall, a put may be answered before the next one begins, and pass its note on."""
    proxy.stall()
    puts = begin_puts(queue, numbers)
    await asyncio.sleep(0)
    proxy.flow()
    await asyncio.gather(*puts)


def read_numbers(client, root):
    names = sorted(client.get_children(f"{root}/entries"))
    return [int(client.get(f"{root}/entries/{name}")[0]) for name in names]


@pytest.fixture
def queue(connect, proxy, root):
    queue = Queue(connect(proxy.hosts), root)
    queue.put(b"-1")
    return queue


async def test_puts_that_need_a_new_note_are_not_overtaken(queue, client, root):
    await asyncio.gather(*begin_puts(queue, NUMBERS))
    assert read_numbers(client, root) == [-1, *NUMBERS]


@pytest.mark.parametrize("when", [When.BEFORE, When.AFTER])
async def test_a_put_that_is_sent_again_is_not_overtaken(queue, proxy, client, root, when):
    await put_with_a_note_each(queue, proxy, [0, 1])
    session = queue.client.client_id
    fault = proxy.arm(Fault(1, when))
    states = []
    queue.client.add_listener(states.append)
    puts = begin_puts(queue, [2])
    await asyncio.sleep(0)
    # The loop stands still until the client is back, and then begins the next put first.
    puts += begin_puts(queue, [3])
    fault.wait()
    until(lambda: states and queue.client.client_id == session)
    await asyncio.gather(*puts)
    assert read_numbers(client, root) == [-1, 0, 1, 2, 3]


async def test_a_put_whose_note_expires_in_line_is_not_overtaken(queue, proxy, client, root):
    await put_with_a_note_each(queue, proxy, [0, 1])
    queue._once._lanes[0].close()  # As after a timeout, only the second put finds a note.
    session = queue.client.client_id
    proxy.stall()
    puts = begin_puts(queue, [2, 3, 4])
    await asyncio.sleep(0)
    proxy.expire()
    proxy.flow()
    until(lambda: queue.client.client_id not in (None, session))
    await asyncio.gather(*puts)
    assert read_numbers(client, root) == [-1, 0, 1, 2, 3, 4]


async def test_puts_do_not_wait_for_earlier_answers(queue, proxy):
    await put_with_a_note_each(queue, proxy, range(5))
    proxy.stall()
    puts = begin_puts(queue, range(5))
    await asyncio.sleep(0)
    proxy.flow()
    until(lambda: queue.size() == 11)  # This blocks the loop, so no put has seen its answer.
    await asyncio.gather(*puts)


async def test_a_cancelled_put_holds_up_no_other(queue, proxy, client, root):
    proxy.stall()
    first, second, third = begin_puts(queue, range(3))
    await asyncio.sleep(0)
    second.cancel()
    proxy.flow()
    await asyncio.gather(first, third)
    assert read_numbers(client, root) == [-1, 0, 2]


async def test_many_puts_create_a_queue(client, root):
    await asyncio.gather(*begin_puts(Queue(client, root), NUMBERS))
    assert read_numbers(client, root) == NUMBERS


async def test_puts_that_begin_while_the_queue_is_created_do_not_overtake(client, root):
    queue, puts = Queue(client, root), []
    for number in range(30):
        puts += begin_puts(queue, [number])
        await asyncio.sleep(0)
        client.sync("/")  # Each earlier put gets about one request further.
    await asyncio.gather(*puts)
    assert read_numbers(client, root) == list(range(30))


async def test_done_does_not_overtake_an_earlier_put(queue, proxy, client, root):
    item = await queue.take_async()
    await put_with_a_note_each(queue, proxy, [0, 1])
    queue._once._lanes[0].close()  # The put needs a new note, and `done` does not.

    def put_last(writes):
        writes.create(f"{root}/entries/entry-100-", b"3", sequence=True)

    await asyncio.gather(*begin_puts(queue, [2]), item.done_async(put_last))
    assert read_numbers(client, root) == [0, 1, 2, 3]
