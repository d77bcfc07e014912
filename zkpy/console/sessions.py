"""Sessions, and what each one holds.

In: the tables of the server, read in steps.  The leader and its followers all know the sessions
and their ephemerals; each server knows the connections of its own clients.  A user is told of the
ephemerals that this user can reach in the tree.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from zkpy.admin.view import ConnectionView, ServerView, tables_of
from zkpy.console.tree import Reader
from zkpy.wire.codes import OpCode
from zkpy.zxid import show

AT_ONCE: Final = 200
HELD_MAX: Final = 20


async def list_sessions(view: ServerView, reader: Reader, find: str, size: int) -> dict[str, Any]:
    """Those with `find` in their id, their client's address or a path that they hold; first those
    that hold any."""
    await reader.client.request(OpCode.WHO_AM_I)  # only a connected client may read anything
    connections: dict[int, ConnectionView] = {}
    for at, each in enumerate(view.connections()):
        connections[each.session] = each
        if at % AT_ONCE == AT_ONCE - 1:
            await reader.rest()
    holding, others, found = list[dict[str, Any]](), list[dict[str, Any]](), 0
    for at, (session, timeout_ms) in enumerate(_timeouts(view, connections)):
        if at % AT_ONCE == AT_ONCE - 1:
            await reader.rest()
        connection = connections.get(session)
        address = connection.address if connection is not None else ""
        held = await _leave_out_hidden(reader, iter(reader.tables.owned_by(session)))
        is_named = find in show(session) or find in address
        if is_named or any(find in path for path in held):
            found += 1
            rows = holding if held else others
            if len(rows) < size:
                rows.append(_describe(view, session, timeout_ms, connection, held))
    return {"rows": [*holding, *others][:size], "found": found}


async def _leave_out_hidden(reader: Reader, paths: Iterator[str]) -> list[str]:
    """Those that the user can reach."""
    found = list[str]()
    while some := list(islice(paths, AT_ONCE)):
        found += filter(reader.can_reach, some)
        await reader.rest()
    return found


def _timeouts(
    view: ServerView, connections: dict[int, ConnectionView]
) -> Iterator[tuple[int, int]]:
    """All sessions of the ensemble, then the local ones of this server."""
    known = set()
    for session, timeout_ms in tables_of(view).timeouts():
        known.add(session)
        yield session, timeout_ms
    for session, connection in connections.items():
        if session and session not in known:
            yield session, connection.timeout_ms


def _describe(
    view: ServerView,
    session: int,
    timeout_ms: int,
    connection: ConnectionView | None,
    held: list[str],
) -> dict[str, Any]:
    return {
        "session": show(session),
        "address": "" if connection is None else connection.address,
        "holds": held[:HELD_MAX],
        "more": max(0, len(held) - HELD_MAX),
        "watches": tables_of(view).watches_of(session),
        "answered": None if connection is None else connection.last_response_ms,
        "timeout_ms": timeout_ms,
    }
