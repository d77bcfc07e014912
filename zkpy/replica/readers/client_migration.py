"""Clients that go from one process of a reader to the next, without noticing.

Both processes have applied the same entries then, so nothing has to be compared, and no event can
be lost.  A client can go while none of its requests is under way.
"""

from typing import Any, Final

from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.digest_md5 import RANDOM_BYTES, Exchange

_LINK: Final = (
    *("address", "host", "session", "timeout_ms", "password", "identities", "identity_bytes"),
    *("must_authenticate", "opened_ms", "heard_ms", "relayed_ms"),
    *("last_opcode", "last_xid", "last_zxid", "received", "sent"),
)
"""Attributes of a `ClientLink` that go with it."""

Packed = tuple[list[Any], bool, bytes, list[bytes], dict[str, int]]
"""The attributes; whether its SASL exchange is over; a part of the next request; frames that the
client has not been sent; its watches."""


def pack_client(clients: Clients, link_id: int) -> Packed | None:
    """Pack a client so that another process can take it over; None if a request is under way, or
    if its output is withheld: the time until it is disconnected must not begin anew."""
    link = clients.links.by_id.get(link_id)
    if (
        link is None
        or clients.keeping.withholds
        or not (link.session or link_id in clients.handshakes.silent)
        or (link.queue or link.held or link.barred or link.bodies)
        or (link.sasl is not None and not link.sasl.over)
    ):
        return None
    values = [getattr(link, name) for name in _LINK]
    watches = clients.watches.held_by(link_id)
    return values, link.sasl is not None, link.connection.unfinished, link.out, watches


def unpack_client(clients: Clients, link_id: int, packed: Packed) -> None:
    values, has_exchanged, unfinished, out, watches = packed
    link = clients.links.open(link_id, "", 0)
    for name, value in zip(_LINK, values, strict=True):
        setattr(link, name, value)
    if has_exchanged:  # a connection has only one
        exchange = Exchange({}, bytes(RANDOM_BYTES))
        exchange.over = exchange.has_begun = True
        link.sasl = exchange
    if link.session:
        link.connection.resume(unfinished)
        clients.links.attach(link, link.session, link.timeout_ms)
    else:
        link.connection.receive_data(unfinished)
        clients.handshakes.expect(link)
    clients.watches.restore(link_id, watches)
    for frame in out:
        clients.links.emit(link, frame)
