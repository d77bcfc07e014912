"""The worker threads."""

import asyncio
import threading

from zkpy.server.disk.threads import Worker

LIMIT_S = 20


def run_items(items, bad=None):
    """Process some items, and return the reports; odd items report, and `bad` fails."""
    done = []
    failed = []

    def work(item):
        if item == bad:
            raise OSError(item)
        return item if item % 2 else None

    async def scene():
        loop = asyncio.get_running_loop()
        ended = asyncio.Event()

        def note(number):
            done.append(number)
            if number == items[-1]:
                ended.set()

        def fail(failure):
            failed.append(failure)
            ended.set()

        worker = Worker("test", work, loop, note, fail)
        worker.start()
        for item in items:
            worker.submit(item)
        async with asyncio.timeout(LIMIT_S):
            await ended.wait()
        assert worker.stop(LIMIT_S)

    asyncio.run(scene())
    return done, failed


def test_items_are_done_in_order_and_reported():
    assert run_items([1, 2, 3, 4, 5]) == ([1, 3, 5], [])


def test_no_item_is_processed_after_a_failure():
    done, failed = run_items([1, 2, 3, 4, 5], bad=3)
    assert done == [1]
    assert [repr(each) for each in failed] == ["OSError(3)"]


async def test_stop_finishes_only_the_current_item():
    entered, gate = threading.Event(), threading.Event()
    begun = []

    def work(item):
        begun.append(item)
        entered.set()
        gate.wait(LIMIT_S)

    worker = Worker("test", work, asyncio.get_running_loop(), print, print)
    worker.start()
    worker.submit(1)
    assert await asyncio.to_thread(entered.wait, LIMIT_S)
    assert worker.backlog == 0
    worker.submit(2)
    assert worker.backlog == 1
    assert not worker.stop(0)
    gate.set()
    assert worker.stop(LIMIT_S)
    assert begun == [1]


async def test_a_failure_while_stopping_is_only_logged(caplog):
    entered, gate = threading.Event(), threading.Event()
    failed = []

    def work(item):
        entered.set()
        gate.wait(LIMIT_S)
        raise OSError("too late")

    worker = Worker("test", work, asyncio.get_running_loop(), failed.append, failed.append)
    worker.start()
    worker.submit(1)
    assert await asyncio.to_thread(entered.wait, LIMIT_S)
    assert not worker.stop(0)
    gate.set()
    assert worker.stop(LIMIT_S)
    assert "while stopping: too late" in caplog.messages
    assert failed == []
