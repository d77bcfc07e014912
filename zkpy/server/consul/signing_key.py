"""The key with which members sign the health checks that they admit.

`zkpy.consul.catalog.check_signatures` says what a signature proves.
"""

import secrets
from contextlib import suppress
from typing import Final

from zkpy.consul.catalog import check_signatures
from zkpy.consul.catalog.changes import OPEN
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.in_process_client import RequestError
from zkpy.state import paths
from zkpy.wire.codes import CreateMode, KeeperState, OpCode
from zkpy.wire.records import CreateRequest

KEY_BYTES: Final = 32


class SigningKey:
    def __init__(self, watch: CatalogWatch, *, is_secret: bool) -> None:
        """No znode is secret on a server that checks no ACLs."""
        self._watch = watch
        self._is_secret = is_secret

    def find(self) -> bytes:
        """The key; b"" if there is none that only the members know."""
        return check_signatures.find_key(self._watch.tree) if self._is_secret else b""

    async def make(self) -> None:
        """Create the key if it is missing.  Another member may be faster, and without a leader the
        next connection tries again."""
        client, nobody = self._watch.client, list(check_signatures.NOBODY)
        for path, data, acl in (
            (paths.parent(check_signatures.ABOVE), b"", OPEN),
            (check_signatures.ABOVE, b"", nobody),
            (check_signatures.PATH, secrets.token_bytes(KEY_BYTES), nobody),
        ):
            if path not in self._watch.tree.nodes and client.state is KeeperState.SYNC_CONNECTED:
                with suppress(RequestError):
                    request = CreateRequest(path, data, acl, CreateMode.PERSISTENT)
                    await client.request(OpCode.CREATE, request)
