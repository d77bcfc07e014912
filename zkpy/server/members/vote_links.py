"""Votes over TCP: each member keeps a link for them to the quorum port of every other one.

Such a link has the TLS and the login of a learner's link (`links`), and carries votes both ways.  A
server sends on the link that it has dialled, and else on the one that it has accepted.  So a joiner
is answered, although no member connects to it.

The attempts to connect also show which members this server cannot reach, and why.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from zkpy.server.clock import monotonic_ms
from zkpy.server.members.addresses import JOINERS_MAX
from zkpy.server.members.links import REDIAL_MAX_S, REDIAL_MIN_S, PeerLink, Peers
from zkpy.wire.link import Side
from zkpy.wire.peer import Vote

log = logging.getLogger("zkpy.server")

SILENCE_MS: Final = 10_000
"""A member that cannot be reached, or does not answer, for so long is worth a line in the log."""
FRESH_MS: Final = 1000
"""A vote that has found no link waits so long for one."""
ASKING_MS: Final = 3000
"""Votes to a member that are further apart than this belong to different searches."""
CLOSED: Final = "the other end closes the connection: it is down, or its log says why"
_TCP_OPTIONS: Final = {"TCP_USER_TIMEOUT": 2000, "TCP_KEEPIDLE": 10, "TCP_KEEPINTVL": 2}
"""The link may be idle for months, and has to work in the second in which a leader fails.  After a
partition, a new connection is quicker than the kernel's next retransmission."""


@dataclass(slots=True)
class _Failure:
    why: str
    since: int
    caller: PeerLink | None
    """That member's own link, if it was up when the last attempt began."""
    is_told: bool


class VoteLinks:
    """All links for votes of one server."""

    def __init__(
        self,
        peers: Peers,
        is_member: Callable[[int], bool],
        clock: Callable[[], int] = monotonic_ms,
    ) -> None:
        self.receive: Callable[[PeerLink, bytes], None] = lambda link, data: None
        """Takes the votes that arrive."""
        self._peers = peers
        self._directory = peers.directory
        self._is_member = is_member
        self._clock = clock
        self._links: dict[Side, dict[int, PeerLink]] = {side: {} for side in Side}
        self._dialled, self._accepted = self._links[Side.LEARNER], self._links[Side.LEADER]
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._last: dict[int, tuple[int, bytes | None]] = {}
        """Member -> when the last vote for it was due, and that vote if it has found no link."""
        self._failures: dict[int, _Failure] = {}
        peers.votes = self

    def stop(self) -> None:
        for task in self._tasks.values():
            task.cancel()
        for link in (*self._dialled.values(), *self._accepted.values()):
            link.abort()

    # --- what is known of the others --------------------------------------------

    def is_one_way(self, sid: int) -> bool:
        """Whether that member runs and has connected here, but takes no connection from here."""
        return sid in self._accepted and self.has_failed(sid)

    def has_failed(self, sid: int) -> bool:
        """Whether the last attempt has failed, and that member has not connected here since."""
        failure, caller = self._failures.get(sid), self._accepted.get(sid)
        return failure is not None and sid not in self._dialled and caller in (None, failure.caller)

    def describe_failures(self) -> str:
        """The members that this server cannot connect to, each with address and reason."""
        return "; ".join(map(self._describe, filter(self.has_failed, sorted(self._failures))))

    def _describe(self, sid: int) -> str:
        return f"server {sid} at {self._directory.show(sid)} ({self._failures[sid].why})"

    # --- votes ------------------------------------------------------------------

    def send(self, sid: int, data: bytes) -> bool:
        """Returns whether there is a link.  The first vote for a member begins the dialling."""
        link = self._dialled.get(sid) or self._accepted.get(sid)
        if link is not None:
            link.write(link.wire.send(Vote(data)))
        self.dial(sid)
        if sid in self._tasks:
            self._last[sid] = self._clock(), None if link else data
        return link is not None

    def take(self, link: PeerLink, messages: Iterable[object]) -> None:
        for message in messages:
            assert isinstance(message, Vote), "the link refuses other messages"
            self.receive(link, message.data)

    # --- links ------------------------------------------------------------------

    def dial(self, sid: int) -> None:
        """Begin to connect to that server, if it has an address."""
        if sid in self._directory and sid not in self._tasks and not self._peers.stopped:
            self._last[sid] = self._clock(), None
            self._tasks[sid] = self._peers.begin(self._keep_link(sid))

    def add(self, sid: int, link: PeerLink) -> None:
        """The link is up.  It replaces an older one, and any link to an earlier process."""
        for side, links in self._links.items():
            other = links.get(sid)
            if other and (side is link.wire.side or other.incarnation != link.incarnation):
                self._peers.drop(other)
        self._links[link.wire.side][sid] = link
        joiners = [each for each in self._accepted if each not in self._directory]
        if len(joiners) > JOINERS_MAX:
            self._peers.drop(self._accepted[joiners[0]])
        _watch_closely(link.socket)
        due_at, unsent = self._last.get(sid, (0, None))
        if unsent is not None and self._clock() - due_at <= FRESH_MS:
            self.send(sid, unsent)

    def forget(self, sid: int, link: PeerLink) -> None:
        links = self._links[link.wire.side]
        if links.get(sid) is link:
            del links[sid]

    async def _keep_link(self, sid: int) -> None:
        """Connect again and again, for as long as that server is a member or is sent votes."""
        delay = REDIAL_MIN_S
        while sid in self._directory and (
            self._is_member(sid) or self._clock() - self._last[sid][0] <= ASKING_MS
        ):
            caller = self._accepted.get(sid)
            link = PeerLink(self._peers, Side.LEARNER, sid, carries_votes=True)
            if await self._peers.connect(link) and await _lasts(link):
                self._note_success(sid)
                await link.gone.wait()
                delay = REDIAL_MIN_S
            else:
                self._note_failure(sid, link.failure or CLOSED, caller)
            await asyncio.sleep(delay)
            delay = min(2 * delay, REDIAL_MAX_S)
        del self._tasks[sid], self._last[sid]
        self._failures.pop(sid, None)

    def _note_success(self, sid: int) -> None:
        failure = self._failures.pop(sid, None)
        if failure is not None and failure.is_told:
            log.info("server %d can be reached again", sid)

    def _note_failure(self, sid: int, why: str, caller: PeerLink | None) -> None:
        now = self._clock()
        failure = self._failures.setdefault(sid, _Failure(why, now, caller, False))
        failure.why, failure.caller = why, caller
        if now - failure.since >= SILENCE_MS and not failure.is_told:
            failure.is_told = True
            log.warning("for %d s, cannot reach %s", SILENCE_MS // 1000, self._describe(sid))


async def _lasts(link: PeerLink) -> bool:
    """A member greets before it decides whether it admits this server."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(REDIAL_MAX_S):
            await link.gone.wait()
    return link.is_up


def _watch_closely(opened: socket.socket | None) -> None:
    for name, value in _TCP_OPTIONS.items():
        if opened is not None and hasattr(socket, name):
            with contextlib.suppress(OSError):  # it is closed already
                opened.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
