"""Work that may hang, in a thread of its own."""

import asyncio
import gc
import threading
import weakref

import pytest

from tests.server.fakes import LIMIT_S, until
from zkpy.server.blocking_calls import aside


class NoTicketError(Exception):
    pass


async def test_the_result_comes_from_a_thread_with_that_name():
    assert await aside(lambda: threading.current_thread().name, "zkpy-test") == "zkpy-test"


async def test_a_failure_leaves_no_cycle():
    """A server collects no garbage, and asks for a ticket every second while the KDC is down."""

    def fail():
        raise NoTicketError

    gc.disable()
    try:
        try:
            await aside(fail, "zkpy-test")
        except NoTicketError as why:
            failure = weakref.ref(why)
        async with asyncio.timeout(LIMIT_S):
            await until(lambda: failure() is None)
    finally:
        gc.enable()


async def test_a_call_may_be_given_up(caplog):
    gate, threads = threading.Event(), []
    call = asyncio.create_task(
        aside(lambda: threads.append(threading.current_thread()) or gate.wait(), "zkpy-test")
    )
    await until(lambda: threads)
    call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    gate.set()
    await asyncio.to_thread(threads[0].join)
    assert caplog.messages == []
