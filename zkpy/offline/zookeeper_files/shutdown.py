"""Tells when the servers of a ZooKeeper have ended, and which of them has the last writes.

In: which servers may still run, and how far each says that it is.  Out: whether ZooKeeper can
acknowledge another write, and whether the log of one server, our own, has all that it ever
acknowledged.

That log is complete if for a while no write could do without our server: the running ones were a
quorum, but not without ours.  All later writes are in its log then.  Those from before are, too, if
it is at least as far as the other servers said that they were in that time.  So an operator stops
the others first, one after the other, and ours last.  A server alone is always complete.
"""

import re
import socket
from collections.abc import Container, Mapping
from enum import Enum
from typing import Final, Protocol

import attrs

TIMEOUT_S: Final = 0.5
_ZXID: Final = re.compile(rb"^Zxid: 0x([0-9a-f]{1,16})$", re.MULTILINE)
_MODE: Final = re.compile(rb"^Mode: (\w+)$", re.MULTILINE)


class Quorums(Protocol):
    """Whether some servers are a quorum."""

    def won(self, yes: Container[int]) -> bool: ...


class ServerState(Enum):
    RUNS = "runs"
    STOPPED = "is not running"
    SILENT = "does not answer, and counts as running: its machine has to be on"


@attrs.define(frozen=True)
class Answer:
    """What one server of ZooKeeper said when it was asked."""

    life: ServerState
    zxid: int | None = None
    """The last write that it has applied; None if it does not say."""
    mode: str = ""
    """`leader`, `follower`, `observer` or `standalone`; "" while it serves no client."""


def ask(host: str, port: int) -> Answer:
    """Ask a server by the four-letter word `srvr`, which every ZooKeeper answers by default."""
    try:
        with socket.create_connection((host, port), TIMEOUT_S) as link:
            link.sendall(b"srvr")
            text = b""
            while piece := link.recv(4096):
                text += piece
    except ConnectionRefusedError:
        return Answer(ServerState.STOPPED)
    except ConnectionError:  # it ended in the midst of its answer, or soon will
        return Answer(ServerState.RUNS)
    except OSError:
        return Answer(ServerState.SILENT)
    zxid, mode = _ZXID.search(text), _MODE.search(text)
    return Answer(ServerState.RUNS, zxid and int(zxid[1], 16), mode[1].decode() if mode else "")


@attrs.define
class ShutdownWatch:
    """Watches the voters of a ZooKeeper."""

    quorums: Quorums
    own: int
    """The server whose data is taken over."""
    needed: int | None = None
    """If the log of our server reaches this zxid, it is complete; None: it may lack writes."""
    _decisive: bool = False
    """Our server was needed for each write when they were asked last."""

    def note(self, answers: Mapping[int, Answer]) -> None:
        """Take the answers of all voters, which were asked one after the other."""
        running = {
            sid: each for sid, each in answers.items() if each.life is not ServerState.STOPPED
        }
        others = [each.zxid for sid, each in running.items() if sid != self.own]
        decisive = self.quorums.won(running) and not self.quorums.won(running.keys() - {self.own})
        if decisive and self._decisive:  # it was so before they were asked
            if self.needed is None and None not in others:
                self.needed = max([0, *filter(None, others)])
        elif self.quorums.won(running) and not decisive:
            self.needed = None
        self._decisive = decisive

    def is_complete(self, zxid: int) -> bool:
        """Whether a log up to `zxid` has each write that ZooKeeper acknowledged."""
        alone = self.quorums.won([self.own])
        return alone or (self.needed is not None and zxid >= self.needed)

    def has_ended(self, answers: Mapping[int, Answer]) -> bool:
        """Whether our server has stopped, and too few are left to acknowledge a write."""
        running = [sid for sid, each in answers.items() if each.life is not ServerState.STOPPED]
        return self.own not in running and not self.quorums.won(running)
