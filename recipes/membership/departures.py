"""`Departures`: the znode that lists the members that left on purpose.

A znode may also disappear with its session. So a member's departure is recorded before its znode is
deleted, or in the same multi.

Only one of the members that leave at once can write the list. Each of the others then announces its
departure, and the next writer records all that are announced. Without that, one member would leave
in each round, while all others tried again.

    PATH                        the list; see `zkpy.formats.departures`
    PATH/leaving~<incarnation>  ephemeral, until that member has left
"""

import logging
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError

from zkpy.formats.departures import decode_departed, encode_departed
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.wait import NO_ROOM, Wait, raise_first

log = logging.getLogger(__name__)

LEAVING: Final = "leaving~"


class Departures:
    def __init__(self, client: KazooClient, path: str) -> None:
        self.client, self.path = client, path
        self._announcement = ""
        """The name of this member's announcement, while it may exist."""

    def read(self, wait: Wait) -> frozenset[str]:
        """The last incarnations that have left; none if an ACL hides the list."""
        found = None
        with suppress(NoAuthError):
            found = wait.read(self.path)
        return frozenset(decode_departed(found[0]) if found else ())

    def leave(self, wait: Wait, node: str, incarnation: str, version: int = -1) -> None:
        """Delete the znode, and record the departure if the server accepts that.  Raises kazoo's
        errors: BadVersionError if the znode has another version, NoNodeError if it has gone."""
        try:
            self._delete_and_record(wait, node, incarnation, version)
        except (NoAuthError, *NO_ROOM) as why:
            log.info("%s: cannot record the departure: %r", node, why)
            wait.result(self.client.delete_async(node, version))

    def _delete_and_record(self, wait: Wait, node: str, incarnation: str, version: int) -> None:
        if self._try(wait, node, version, incarnation, ()):
            return
        name = self._announcement = f"{LEAVING}{incarnation}"
        try:
            # A member that cannot announce itself can still win a round.
            with suppress(NodeExistsError, NoAuthError, *NO_ROOM):
                wait.result(self.client.create_async(f"{self.path}/{name}", ephemeral=True))
            while not self._try(wait, node, version, incarnation, self._announced(wait)):
                continue
        finally:
            Removal(self.client, self.path, self._announcement)

    def _announced(self, wait: Wait) -> list[str]:
        names = wait.children(self.path) or []
        return [each.removeprefix(LEAVING) for each in names if each.startswith(LEAVING)]

    def _try(self, wait: Wait, node: str, version: int, own: str, others: Collection[str]) -> bool:
        """Whether the znode is deleted; False if another member has just written the list."""
        while (found := wait.read(self.path)) is None:
            with suppress(NodeExistsError):
                wait.result(self.client.create_async(self.path, encode_departed([]), makepath=True))
        departed = decode_departed(found[0])
        request = TransactionRequest(self.client)
        request.delete(node, version)
        if own not in departed:
            # The list keeps its end, so our own departure comes last.
            new = sorted({*others} - {*departed, own})
            request.set_data(self.path, encode_departed([*departed, *new, own]), found[1].version)
        ends_announcement = own in departed and own in others
        if ends_announcement:
            request.delete(f"{self.path}/{self._announcement}")
        results = wait.result(request.commit_async())
        if any(isinstance(each, BadVersionError) for each in results[1:]):
            return False
        raise_first(results)
        if ends_announcement:
            self._announcement = ""
        return True
