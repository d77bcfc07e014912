"""A leader that is told to stop hands over first.

It proposes nothing more, waits until another voter has all its entries, and gives up.  Then it
stays for the election: with the votes of all members, the others need not wait for a better one.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from zkpy.replica.core import Replica
from zkpy.server.clock import monotonic_ms
from zkpy.server.driver import Driver
from zkpy.wire.peer import Role

ELECTION_S: Final = 0.3
"""How long the former leader stays at most.  The others may be stopping as well."""


def depart(replica: Replica, driver: Driver, stop: Callable[[], None]) -> None:
    """Call `stop` when another member leads, or at once if this one has nothing to hand over."""
    if driver.stopped or not replica.hand_over(None, "this server is stopping", monotonic_ms()):
        stop()
        return
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle | None = None

    def end() -> None:
        if not driver.stopped:
            stop()

    def look() -> None:
        nonlocal timer
        if replica.serving:
            loop.call_soon(end)
        elif timer is None and replica.zab.role is not Role.LEADING:
            timer = loop.call_later(ELECTION_S, end)

    driver.after_pass.append(look)
    driver.request_pass()
