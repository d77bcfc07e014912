"""How a member leaves: a leader hands over first, and a member that was removed stops, as in etcd.

The leader proposes nothing more, waits until another voter has all its entries, and gives up.  Then
it stays for the election: with the votes of all members, the others need not wait for a better one.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from zkpy.replica.core import Replica
from zkpy.replica.membership import known_to
from zkpy.server.clock import monotonic_ms
from zkpy.server.driver import Driver
from zkpy.start.start_plan import JOIN_AGAIN
from zkpy.wire.peer import Role

ELECTION_S: Final = 0.3
"""How long the former leader stays at most.  The others may be stopping as well."""
LOOK_S: Final = 0.5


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


async def stop_when_removed(replica: Replica, stop: Callable[[str], None]) -> None:
    """Run until this server is no member any more, and then call `stop` with the reason."""
    while True:
        await asyncio.sleep(LOOK_S)
        applied, newest = replica.voter_sets
        is_settled = replica.serving and applied is newest and not applied.joint
        servers = known_to(applied).servers if is_settled else {}
        if servers and replica.options.server_id not in servers:
            await asyncio.sleep(LOOK_S)  # the client that has removed it may wait here
            stop(f"this server is no member of the cluster any more: it was removed. {JOIN_AGAIN}")
            return
