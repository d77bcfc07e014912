"""The digests that a member's state must have, by its own log and by its leader (A12)."""

from collections import deque
from typing import Final

from zkpy.state.apply import ReplicatedState

DIGEST_INTERVAL: Final = 128
DIGESTS_KEPT: Final = 1024


class Digests:
    def __init__(self, recorded: dict[int, int]) -> None:
        self.recent: deque[tuple[int, int]] = deque(maxlen=DIGESTS_KEPT)
        """(zxid, digest) at each multiple of `DIGEST_INTERVAL`, for comparing members."""
        self._recorded = recorded
        """zxid -> digest in the log's batch headers, which the replay must reproduce."""
        self.diverged = False
        """The state's digest is wrong: serve no client until a leader has sent the state again."""

    def compare(self, zxid: int, state: ReplicatedState, leader_digest: int | None) -> int | None:
        """Check the state after an entry.  Returns the expected digest if the state has another
        one."""
        if not zxid % DIGEST_INTERVAL:
            self.recent.append((zxid, state.digest))
        if leader_digest is None and not self._recorded:
            return None  # reading the digest for each entry would cost a write 6 %
        digest = state.digest
        expected = self._recorded.pop(zxid, digest)
        if expected == digest and leader_digest is not None:
            expected = leader_digest
        self.diverged = expected != digest
        if self.diverged:
            return expected
        return None

    def clear(self) -> None:
        """A SNAP has replaced the state."""
        self.diverged = False
        self._recorded.clear()
        self.recent.clear()
