"""`SendOrder`: a call that waits for its turn goes on without any timeout."""

import asyncio
import contextlib

import pytest
from kazoo.exceptions import ConnectionLoss

from zkpy.recipes.shared.aio import await_in_task, run
from zkpy.recipes.shared.order import SendOrder
from zkpy.recipes.shared.wait import Wait


def send(order, client):
    with Wait(client) as wait, order.line_up(wait):
        order.await_turn(wait)


def let_tasks_run():
    for _ in range(10):
        await_in_task(asyncio.sleep(0))


@pytest.mark.parametrize("gives_up", [False, True])
async def test_call_goes_on_when_the_earlier_one_sends_or_gives_up(gives_up, client):
    def call_first():
        with Wait(client) as wait, contextlib.ExitStack() as place:
            place.enter_context(order.line_up(wait))
            second = asyncio.create_task(run(send, order, client))
            let_tasks_run()
            assert not second.done()
            if gives_up:
                place.close()
            else:
                order.await_turn(wait)
            let_tasks_run()
            assert second.done() and second.exception() is None

    order = SendOrder(client)
    await run(call_first)
    assert not order._lines


async def test_call_does_not_send_without_a_connection(client, clock, net):
    net.cut(refuses=True)
    clock.sleep()
    with pytest.raises(ConnectionLoss):
        await run(send, SendOrder(client), client)
