"""The key with which members sign the health checks that they admit.

`zkpy.consul.catalog.check_signatures` says what a signature proves.
"""

import asyncio
import logging
import secrets
from contextlib import suppress
from typing import Final

from zkpy.consul.catalog.changes import OPEN
from zkpy.consul.catalog.check_signatures import ABOVE, NOBODY, PATH, find_trusted_key
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.in_process_client import RequestError
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.tree import DataTree
from zkpy.wire.codes import CreateMode, KeeperState, OpCode
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import CreateRequest, DeleteRequest, SetDataRequest

log = logging.getLogger("zkpy.server")

KEY_BYTES: Final = 32


class SigningKey:
    def __init__(self, watch: CatalogWatch, *, is_secret: bool) -> None:
        """No znode is secret on a server that checks no ACLs."""
        self._watch = watch
        self._is_secret = is_secret
        self._making = asyncio.Lock()

    async def find(self) -> bytes:
        """The key; b"" if there is none that only the members know.  No watch tells of a changed
        ACL, so each use looks whether the key has to be replaced."""
        await self.make()
        return find_trusted_key(self._watch.tree) if self._is_secret else b""

    async def make(self) -> None:
        """Create a key if none is trusted.  Another member may be faster, and without a leader the
        next use tries again."""
        if self._is_needed():
            async with self._making:
                if self._is_needed():
                    with suppress(RequestError):
                        await self._replace()

    def _is_needed(self) -> bool:
        can_write = self._watch.client.state is KeeperState.SYNC_CONNECTED
        return self._is_secret and can_write and not find_trusted_key(self._watch.tree)

    async def _replace(self) -> None:
        watch, top = self._watch, paths.parent(ABOVE)
        if top not in watch.tree.nodes:
            with suppress(RequestError):
                request = CreateRequest(top, b"", OPEN, CreateMode.PERSISTENT)
                await watch.client.request(OpCode.CREATE, request)
        if not self._is_needed():
            return
        had_key, key = PATH in watch.tree.nodes, secrets.token_bytes(KEY_BYTES)
        await watch.client.request(OpCode.MULTI, plan_replacement(watch.tree, key))
        if had_key and find_trusted_key(watch.tree) == key:
            log.warning(
                "%s is replaced, because its ACL had been changed and clients may know it: register"
                " the services again whose HTTP, TCP or gRPC checks it has signed",
                PATH,
            )


def plan_replacement(tree: DataTree, key: bytes) -> MultiRequest:
    """The multi that puts this key in the place of whatever is there.  It fails if another member
    was faster, because the new key never has the version of the old one."""
    old = {path: zn.version(tree.nodes[path]) for path in tree.walk(ABOVE)}
    operations: list[tuple[OpCode, Record]] = [
        *((OpCode.DELETE, DeleteRequest(path, old[path])) for path in reversed(old)),
        (OpCode.CREATE, CreateRequest(ABOVE, b"", list(NOBODY), CreateMode.PERSISTENT)),
        (OpCode.CREATE, CreateRequest(PATH, key, list(NOBODY), CreateMode.PERSISTENT)),
    ]
    if old.get(PATH) == 0:
        operations.append((OpCode.SET_DATA, SetDataRequest(PATH, key, 0)))
    return MultiRequest([(int(opcode), body) for opcode, body in operations])
