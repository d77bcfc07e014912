"""Sessions, and what each one holds.

In: the tables of the server, read in steps.  The leader and its followers all know the sessions
and their ephemerals; each server knows the connections of its own clients.  A user is told of the
ephemerals that this user can reach in the tree.
"""

from collections.abc import Iterator
from typing import Any, Final

from zkpy.admin.view import ConnectionView, ServerView, tables_of
from zkpy.base.zxid import show
from zkpy.console.tree import Reader
from zkpy.wire.codes import OpCode

AT_ONCE: Final = 200
HELD_MAX: Final = 20


async def list_sessions(view: ServerView, reader: Reader, find: str, size: int) -> dict[str, Any]:
    """List the sessions that have `find` in their id, their client's address or a path that they
    hold.  Sessions that hold a path come first.  The catalog has a session for each TTL check.
    Only a search lists such sessions, because thousands of them would hide the clients."""
    await reader.client.request(OpCode.WHO_AM_I)  # only a connected client may read anything
    connections: dict[int, ConnectionView] = {}
    for at, each in enumerate(view.connections()):
        connections[each.session] = each
        if at % AT_ONCE == AT_ONCE - 1:
            await reader.rest()
    holding, others, found = list[dict[str, Any]](), list[dict[str, Any]](), 0
    of_checks = 0
    for at, (session, timeout_ms, connection) in enumerate(_take_sessions(view, connections)):
        if at % AT_ONCE == AT_ONCE - 1:
            await reader.rest()
        address = connection.address if connection is not None else ""
        held, holds_it = await _find_held(reader, session, find)
        if not find and connection is None and held and all(map(reader.is_catalogs, held)):
            of_checks += 1
        elif holds_it or find in show(session) or find in address:
            found += 1
            rows = holding if held else others
            if len(rows) < size:
                rows.append(_describe(view, session, timeout_ms, connection, held))
    return {"rows": [*holding, *others][:size], "found": found, "of_checks": of_checks}


async def _find_held(reader: Reader, session: int, find: str) -> tuple[list[str], bool]:
    """Its ephemerals that the user can reach, and whether one has `find` in its path."""
    held, is_found = list[str](), False
    for path in reader.tables.owned_by(session):
        if reader.can_reach(path):
            is_found = is_found or find in path
            held.append(path)
        await reader.rest()
    return held, is_found


def _take_sessions(
    view: ServerView, connections: dict[int, ConnectionView]
) -> Iterator[tuple[int, int, ConnectionView | None]]:
    """All sessions of the ensemble, then the local ones of this server, each with its timeout.
    This uses up the connections: to free them all at once takes long."""
    for session, timeout_ms in tables_of(view).timeouts():
        yield session, timeout_ms, connections.pop(session, None)
    for session in filter(None, [*connections]):
        connection = connections.pop(session)
        yield session, connection.timeout_ms, connection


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
