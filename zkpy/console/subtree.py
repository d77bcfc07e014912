"""Counts a znode with all znodes below it, and deletes them.

ZooKeeper's protocol has no request for a subtree, so the console sends deletes as a client does:
children first, and many in each multi.  A deletion can therefore stop half-way.  It stops at a
znode that was created or written after the count.
"""

from collections.abc import AsyncIterator
from typing import Any, Final

from zkpy.base.errors import ZkError
from zkpy.base.words import counted
from zkpy.console.tree import GROWN, Reader, Refused, check_deletable, refusal_of
from zkpy.state import znode as zn
from zkpy.state.lifetimes import is_session
from zkpy.state.paths import is_within, parent
from zkpy.wire.codes import ErrorCode, OpCode, Perm
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import DeleteRequest, ErrorResponse

BATCH: Final = 500
"""The most deletes in one multi."""
DATA_BYTES: Final = 8 * 1024 * 1024
"""A multi ends when its znodes have this much data, far below what `maxRequestWork` admits."""
DELETE_BYTES: Final = 32
"""More than a delete takes in a multi besides its path."""
_REASONS: Final = {
    ErrorCode.NO_AUTH: (403, "The ACLs do not let you delete {path}."),
    ErrorCode.NOT_EMPTY: (409, "Another client has created a child of {path} since the count."),
    ErrorCode.BAD_VERSION: (409, "Another client has written {path} since the count."),
}


async def count(reader: Reader, top: str) -> dict[str, Any]:
    """How much a deletion would take.  If an ACL would stop it half-way, the count is refused."""
    await _check_top(reader, top)
    as_of, znodes, size, ephemerals = reader.tables.zxid, 0, 0, 0
    async for path, znode in _walk(reader, top):
        if not reader.may(Perm.DELETE, parent(path)):
            raise _refusal_at(path, ErrorCode.NO_AUTH)
        znodes += 1
        size += zn.data_length(znode)
        ephemerals += is_session(reader.tables.owner_of(path))
    return {"count": znodes, "bytes": size, "ephemerals": ephemerals, "as_of": str(as_of)}


async def delete(reader: Reader, top: str, as_of: int, request_bytes_max: int) -> dict[str, Any]:
    """Delete the subtree that was counted at the zxid `as_of`.  A refusal after the first multi
    says how many znodes are gone."""
    await _check_top(reader, top)
    async for _, znode in _walk(reader, top):
        if zn.mzxid(znode) > as_of:
            raise Refused(409, GROWN)
    deleted = 0
    try:
        async for batch in _plan(reader, top, request_bytes_max):
            deleted += await _send(reader, batch, as_of)
    except (Refused, ZkError) as why:
        refused = refusal_of(why) if isinstance(why, ZkError) else why
        done = f"The deletion has stopped after {counted(deleted, 'znode', grouped=True)}."
        if isinstance(why, ZkError) and why.code == ErrorCode.CONNECTION_LOSS:
            done += f" Up to {BATCH} more may be gone."
        elif not deleted:
            done = "Nothing was deleted."
        raise Refused(refused.status, f"{refused} {done}", deleted=deleted) from None
    return {"deleted": deleted}


async def _check_top(reader: Reader, top: str) -> None:
    check_deletable(top)
    await reader.catch_up()
    await reader.check_read(top)


async def _walk(reader: Reader, top: str) -> AsyncIterator[tuple[str, bytes]]:
    """The paths and znodes, parents first.  A client could not list a znode that it may not read,
    so such a znode ends the walk."""
    tree = reader.tables.tree
    for path in tree.walk(top):
        if not reader.sees(path):
            await reader.check_read(top)  # raises if the cause is a lost connection
            raise Refused(403, f"The ACL of {path} does not let you read it.")
        if (znode := tree.nodes.get(path)) is not None:
            yield path, znode
        await reader.rest()


async def _children_first(reader: Reader, top: str) -> AsyncIterator[str]:
    above: list[str] = []
    async for path, _ in _walk(reader, top):
        while above and not is_within(path, above[-1]):
            yield above.pop()
        above.append(path)
    while above:
        yield above.pop()


async def _plan(reader: Reader, top: str, bytes_max: int) -> AsyncIterator[list[str]]:
    """The paths for each multi."""
    batch, size, data_bytes = list[str](), DELETE_BYTES, 0
    async for path in _children_first(reader, top):
        needed = DELETE_BYTES + len(path.encode())
        if len(batch) == BATCH or data_bytes > DATA_BYTES or (batch and size + needed > bytes_max):
            yield batch
            batch, size, data_bytes = [], DELETE_BYTES, 0
        batch.append(path)
        size += needed
        data_bytes += len(reader.tables.tree.nodes.get(path) or b"")
    yield batch


async def _send(reader: Reader, batch: list[str], as_of: int) -> int:
    """Delete the znodes that are still there, and return their number."""
    while batch := [path for path in batch if path in reader.tables.tree.nodes]:
        request = MultiRequest([_make_delete(reader, path, as_of) for path in batch])
        results = (await reader.client.request(OpCode.MULTI, request)).results
        codes = [each.body.error if isinstance(each.body, ErrorResponse) else 0 for each in results]
        at = next((at for at, code in enumerate(codes) if code), None)
        if at is None:
            break
        if codes[at] != ErrorCode.NO_NODE:
            raise _refusal_at(batch[at], ErrorCode(codes[at]))
        del batch[at]  # an ephemeral or an empty container may go by itself
    return len(batch)


def _make_delete(reader: Reader, path: str, as_of: int) -> tuple[int, Record]:
    znode = reader.tables.tree.nodes[path]
    if zn.mzxid(znode) > as_of:
        raise _refusal_at(path, ErrorCode.BAD_VERSION)
    return int(OpCode.DELETE), DeleteRequest(path, zn.version(znode))


def _refusal_at(path: str, code: ErrorCode) -> Refused:
    if code not in _REASONS:
        return refusal_of(ZkError(code))
    status, text = _REASONS[code]
    return Refused(status, text.format(path=path))
