"""`Claim`: one worker's claim on an entry that many may take, such as an item of a queue.

    ENTRY    persistent; its version counts how often it was claimed, or written otherwise
    CLAIM    ephemeral, with the claim's id as data

A claim is one multi: it creates CLAIM, and writes ENTRY again if it still has the expected version.
The new version is the claim's *token*.  To finish the work is one multi too, which deletes both at
exactly their versions.  So if a worker's session has ended, and another one has the entry, the
server refuses the first worker's end, however late it comes.

An entry that cannot be claimed or finished is `Skipped`, so that it does not stop the others.
"""

import logging
import time
import uuid
from collections.abc import Iterable
from typing import Any, Final

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError

from zkpy.recipes.shared.nodes import Cleanup
from zkpy.recipes.shared.wait import Found, Wait, first_error, is_too_large, raise_first, session_of

log = logging.getLogger(__name__)

NOT_MINE: Final = (BadVersionError, NoNodeError, NodeExistsError)
"""The errors of a multi whose claim was too late."""
OURS: Final = 1
"""The version of these claims.  Each is written a second time in the same multi, so that a claim of
kazoo's own recipe is never mistaken for one of these."""
FIRST_SKIP_S: Final = 0.25
LONGEST_SKIP_S: Final = 10.0


class UnusableError(Exception):
    """An entry cannot be claimed or finished, though other entries may be."""


def read_entry(wait: Wait, path: str) -> Found | None:
    """Like `Wait.read`.  Raises UnusableError."""
    try:
        found = wait.read(path)
    except NoAuthError:
        raise UnusableError("its ACL does not let this client read it") from None
    if found is not None and found[1].numChildren:
        raise UnusableError("it has children, so it cannot be deleted")
    return found


class Skipped:
    """The entries that a worker leaves alone, for twice as long each time.  They are tried again,
    since no watch reports a changed ACL."""

    def __init__(self, parent: str) -> None:
        self._parent = parent
        self._entries: dict[str, tuple[float, float, str]] = {}
        """Name -> when its pause ends, the length of the pause, and the reason in the log."""

    def add(self, name: str, why: str = "") -> None:
        """Skip an entry.  The log has each reason once."""
        _, pause, logged = self._entries.get(name, (0, FIRST_SKIP_S / 2, ""))
        if why and why != logged:
            log.warning("%s/%s is skipped: %s", self._parent, name, why)
        pause = min(2 * pause, LONGEST_SKIP_S)
        self._entries[name] = time.monotonic() + pause, pause, why or logged

    def keep(self, existing: Iterable[str]) -> None:
        """Forget all other entries."""
        for name in set(self._entries).difference(existing):
            del self._entries[name]

    def names(self) -> set[str]:
        now = time.monotonic()
        return {name for name, (end, _, _) in self._entries.copy().items() if end > now}

    def pause(self, since: float) -> float | None:
        """Seconds until the first entry is due that was skipped at the time `since`, or later."""
        ends = [end for end, _, _ in self._entries.copy().values() if end > since]
        return max(0, min(ends) - time.monotonic()) if ends else None


class Claim:
    """A claim on an entry, whose version will be `token`."""

    def __init__(
        self,
        client: KazooClient,
        entry: str,
        path: str,
        value: bytes,
        token: int,
        id: str | None = None,
    ) -> None:
        self.client, self.entry, self.path = client, entry, path
        self.value, self.token = value, token
        self.id = id or uuid.uuid4().hex
        self.may_exist = False
        """Whether CLAIM may exist, or may still be created by a request on its way."""
        self.stat: Any = None
        """The Stat of CLAIM, unless the answer to its creation was lost."""

    def request(self) -> TransactionRequest:
        request, data = TransactionRequest(self.client), self.id.encode()
        request.create(self.path, data, ephemeral=True)
        request.set_data(self.path, data, OURS - 1)
        request.set_data(self.entry, self.value, self.token - 1)
        return request

    def make(self, wait: Wait) -> bool:
        """Whether the claim succeeded.  If not, or if this raises, it is given back.  Raises
        UnusableError."""
        if is_too_large(self.request()):
            # Another program has written a larger value than the recipes accept.
            raise UnusableError("its value is too large for a claim")
        is_made = False
        try:
            is_made = wait.persist(lambda: self._make(wait))
        finally:
            if not is_made:
                self.give_back()
        return is_made

    def _make(self, wait: Wait) -> bool:
        self.may_exist = True
        results = wait.result(self.request().commit_async())
        if isinstance(results[-1], NoAuthError):
            self.may_exist = False
            raise UnusableError("its ACL does not let this client write it")
        try:
            raise_first(results)
        except NodeExistsError:
            # Whether the existing claim is ours, from a request whose answer was lost. No sync is
            # needed: this member has just refused a second claim, so it knows of the first.
            found = wait.read(self.path)
            if found is None:
                return False
            self.may_exist = found[0] == self.id.encode()
            return self.may_exist and found[1].ephemeralOwner == session_of(self.client)
        except NOT_MINE:
            self.may_exist = False
            return False
        self.stat = results[1]
        return True

    def finish(self, request: TransactionRequest) -> None:
        """Add the end of the work to a multi, as its first two writes."""
        request.delete(self.path, OURS)
        request.delete(self.entry, self.token)

    def give_back(self) -> "GiveBack":
        """Delete the claim in the background, if it may exist: others may then take the entry."""
        giving = GiveBack(self, self.may_exist)
        self.may_exist = False
        return giving


class GiveBack(Cleanup):
    """Deletes a claim, and never another worker's.

    A claim is recognised by its data, which is unique.  But a delete can only check the version,
    which is the same for all claims; and between the read and the delete another worker may claim
    the entry.  Each claim also writes the entry: so the entry's version is read *before* the claim,
    and the delete is done only if the entry still has this version.

        sync -> version of the entry -> the claim: missing, or another worker's -> done
                                        own -> multi: delete it, check the entry -> refused: start
                                                                                    again

    The answer to a claim may still be on its way. After the sync, and since the server carries out
    a session's requests in order, that claim exists, or never will."""

    def __init__(self, claim: Claim, needed: bool) -> None:
        super().__init__(claim.client, claim.path)
        self._claim = claim
        self._version: int | None = None
        """The entry's version; None if there is no entry, and so no new claim either."""
        if needed:
            self.start()
        else:
            self.end()

    def start(self) -> None:
        self._version = None
        syncing = self.client.sync_async(self._claim.path)
        entry = self.client.get_async(self._claim.entry)
        claim = self.client.get_async(self._claim.path)

        def on_entry(found: Found | None = None) -> None:
            if found is not None:
                self._version = found[1].version
            self.then(claim, self._on_claim)

        self.then(syncing, lambda synced: self.then(entry, on_entry, if_missing=on_entry))

    def _on_claim(self, found: Found) -> None:
        if found[0] != self._claim.id.encode():
            self.end()
            return
        request = TransactionRequest(self.client)
        request.delete(self._claim.path, found[1].version)
        if self._version is not None:
            request.check(self._claim.entry, self._version)
        self.then(request.commit_async(), self._on_deleted)

    def _on_deleted(self, results: list[Any]) -> None:
        why = first_error(results)
        if isinstance(why, BadVersionError | NoNodeError):
            self.start()
        elif why is not None:
            self.fail(why)
        else:
            self.end()
