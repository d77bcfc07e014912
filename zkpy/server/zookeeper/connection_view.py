"""What commands show of one client connection."""

from collections.abc import Iterable

from zkpy.admin.view import ConnectionView
from zkpy.replica.status import LinkStatus
from zkpy.server.clock import NS_PER_MS
from zkpy.server.driver import Driver, Link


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


def reset_connections(driver: Driver, links: Iterable[LinkStatus]) -> None:
    """Begin the figures of these connections again at zero."""
    for known in links:
        link = driver.link(known.id)
        if link is not None:
            link.latency.reset()
            link.received_before, link.sent_before = known.received, known.sent
