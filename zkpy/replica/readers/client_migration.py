"""Moves a client from one process of a reader to the next one, without a new connection.

Both processes have applied the same entries then, so nothing has to be compared, and no event can
be lost.  A client can move only while none of its requests is under way.
"""

from typing import Any, Final

from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.digest_md5 import RANDOM_BYTES, Exchange

_LINK_ATTRIBUTES: Final = (
    "address",
    "host",
    "session",
    "timeout_ms",
    "password",
    "identities",
    "identity_bytes",
    "must_authenticate",
    "opened_ms",
    "heard_ms",
    "reported_ms",
    "last_opcode",
    "last_xid",
    "last_zxid",
    "received",
    "sent",
)
"""The attributes of a `ClientLink` that move with the client."""

Packed = tuple[list[Any], bool, bytes, list[bytes], dict[str, int]]
"""A packed client has the attributes of its link, whether it has used SASL, the beginning of its
next request, its unsent frames, and its watches."""


def pack_client(clients: Clients, link_id: int) -> Packed | None:
    """Pack a client so that another process can take it over.

    Returns None if a request is under way.  A client whose output is withheld cannot move either,
    because the time until it is disconnected must not begin anew."""
    link = clients.links.by_id.get(link_id)
    if link is None or clients.gate.withholds:
        return None
    if not link.session and link_id not in clients.handshakes.silent:
        return None  # Its handshake has begun.
    if link.queue or link.deferred or link.awaits_barrier or link.bodies:
        return None
    if link.sasl is not None and not link.sasl.over:
        return None
    values = [getattr(link, name) for name in _LINK_ATTRIBUTES]
    watches = clients.watches.held_by(link_id)
    return values, link.sasl is not None, link.connection.unfinished, link.out, watches


def unpack_client(clients: Clients, link_id: int, packed: Packed) -> None:
    values, has_used_sasl, unfinished, out, watches = packed
    link = clients.links.open(link_id, "", 0)
    for name, value in zip(_LINK_ATTRIBUTES, values, strict=True):
        setattr(link, name, value)
    if has_used_sasl:  # A connection has only one exchange.
        exchange = Exchange({}, bytes(RANDOM_BYTES))
        exchange.over = True
        exchange.has_begun = True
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
