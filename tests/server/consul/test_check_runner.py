"""zkpy/server/consul/check_runner.py; tests of whole servers are in test_catalog.py."""

import asyncio
from unittest.mock import Mock

from zkpy.server.consul.check_runner import CANCELLED_AT_ONCE, CheckRunner


def test_many_tasks_end_in_several_rounds_of_the_event_loop():
    async def run():
        runner = CheckRunner(*[Mock()] * 7)
        tasks = [Mock() for _ in range(3 * CANCELLED_AT_ONCE)]
        runner._tasks = dict(enumerate(tasks))
        runner.stop()
        for rounds in (1, 2, 3):
            assert sum(each.cancel.call_count for each in tasks) == rounds * CANCELLED_AT_ONCE
            await asyncio.sleep(0)

    asyncio.run(run())
