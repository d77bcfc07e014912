"""What commands show of one client connection."""

import asyncio
from collections.abc import Iterator
from itertools import islice
from typing import Final

from zkpy.admin.view import ConnectionView
from zkpy.replica.status import LinkStatus
from zkpy.server.clock import NS_PER_MS
from zkpy.server.driver import Driver, Link

RESETS_AT_ONCE: Final = 500
"""These take 2 ms."""


def show_connection(link: Link, known: LinkStatus, to_wall_ms: int) -> ConnectionView:
    """`to_wall_ms` turns monotonic into wall-clock time."""
    return ConnectionView(
        link.address,
        link.reading,
        known.queued,
        known.received - link.received_before,
        known.sent - link.sent_before,
        known.session,
        known.timeout_ms,
        known.opened_ms + to_wall_ms,
        known.heard_ms + known.timeout_ms + to_wall_ms,
        known.last_opcode,
        known.last_xid,
        known.last_zxid,
        link.answered_ns // NS_PER_MS + to_wall_ms,
        link.latency,
        link.secure,
    )


def reset_connections(driver: Driver, links: Iterator[LinkStatus]) -> None:
    """Begin their figures again at zero: the first ones now, the others in the next turns of the
    event loop."""
    some = list(islice(links, RESETS_AT_ONCE))
    for known in some:
        link = driver.link(known.id)
        if link is not None:
            link.latency.reset()
            link.received_before, link.sent_before = known.received, known.sent
    if len(some) == RESETS_AT_ONCE:
        asyncio.get_running_loop().call_soon(reset_connections, driver, links)
