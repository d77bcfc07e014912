"""Ends a session of ZooKeeper for the console.

In ZooKeeper's protocol, only a client with the password of a session can close it, so the protocol
has no right that the console could check.  Instead, the user needs two rights: to take a backup
(`backup_rights`), and to delete the session's ephemerals.  The console then resumes the session,
and closes it.
"""

import re
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.config import Config
from zkpy.console.tree import Reader, Refused
from zkpy.server.admin.backup_rights import find_protection
from zkpy.server.driver import Driver
from zkpy.server.in_process_client import SUPER
from zkpy.server.short_connections import Login, send_requests
from zkpy.state.paths import parent
from zkpy.wire.codes import ErrorCode, OpCode, Perm

TRIES: Final = 5
"""The session's own client loses its connection, and may resume the session before it is closed."""
_INTERRUPTED: Final = ErrorCode.SESSION_MOVED, ErrorCode.CONNECTION_LOSS, ErrorCode.SESSION_EXPIRED


async def end_session(driver: Driver, config: Config, reader: Reader, id: object) -> None:
    """`id` is the session's id as the page shows it.  Raises Refused or ZkError."""
    if not isinstance(id, str) or not re.fullmatch("0x[0-9a-f]{1,16}", id):
        raise Refused(400, "The id of a session has the form 0x1000a2b3c0001.")
    session = int.from_bytes(int(id, 16).to_bytes(8), signed=True)
    await reader.catch_up()
    if SUPER[0] not in reader.identities:
        _check_open(config, reader)
        await _check_ephemerals(reader, session)
    held = reader.tables.state.sessions.get(session)
    if held is None:
        raise Refused(
            404, "This session has ended, or is a local one that only its client can end."
        )
    login = Login(reader.identities, session, held.password)
    for _ in range(TRIES):
        try:
            await send_requests(driver, login, [(OpCode.CLOSE_SESSION, None)])
        except ZkError as why:
            if why.code not in _INTERRUPTED:
                raise
        await reader.catch_up()
        if session not in reader.tables.state.sessions:
            return
    raise Refused(409, "The client of this session has taken it back each time: try again.")


def _check_open(config: Config, reader: Reader) -> None:
    """Raise Refused unless every client would get a backup."""
    why = "admin.snapshot.enabled is false"
    if config.admin.backups:
        why = find_protection(config, reader.tables.state, on_loopback=reader.on_loopback)
    if why:
        advice = "Log in as the user in" if config.access.super_digest else "Define one with"
        raise Refused(
            403,
            f"Only the superuser may end a session, because {why}. {advice} "
            "DigestAuthenticationProvider.superDigest.",
        )


async def _check_ephemerals(reader: Reader, session: int) -> None:
    for path in reader.tables.owned_by(session):
        if not reader.may(Perm.DELETE, parent(path)):
            raise Refused(403, f"The ACLs do not let you delete {path}, which this session holds.")
        await reader.rest()
