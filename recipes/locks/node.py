"""`ContenderNode`: the znode of a contender, which learns its place in one round trip."""

import os
import re
import socket
from typing import Any, Final

from kazoo.exceptions import NoNodeError, UnimplementedError

from zkpy.recipes.shared.nodes import SequentialNode
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Change

UNNAMED: Final = re.compile(r"an unnamed client \(process \d+ on .*\)")


def encode_identifier(identifier: str) -> bytes:
    """The data of a contender's znode.  Without an identifier, it tells operators the process."""
    if identifier:
        return identifier.encode()
    return os.fsencode(f"an unnamed client (process {os.getpid()} on {socket.gethostname()})")


def decode_identifier(data: bytes) -> str:
    text = data.decode(errors="replace")
    return "" if UNNAMED.fullmatch(text) else text


class ContenderNode(SequentialNode):
    """Its create asks for the Stat, and a listing of the parent follows without a wait."""

    stat: Any = None
    """The Stat in the answer to the create; None if that answer was lost."""
    _listing: Any = None

    def _send(self, wait: Wait) -> str:
        if not wait.session.has_create2:
            return super()._send(wait)
        created = self._ask(include_data=True)
        listing = self.client.get_children_async(self.parent)
        try:
            path, self.stat = wait.result(created)
        except UnimplementedError:
            wait.session.has_create2 = False
            return super()._send(wait)
        self._listing = listing
        return str(path)

    def siblings(self, wait: Wait, change: Change | None = None) -> list[str]:
        """The children of the parent.  `change` comes when they may have changed."""
        listing, self._listing = self._listing, None
        if listing is None:
            watch = None if change is None else change.of(self.parent)
            return wait.children(self.parent, watch) or []
        if change is not None:
            change.fire()  # The first listing has set no watch.
        try:
            return list(wait.result(listing))
        except NoNodeError:
            return []
