"""The leader keeps histories short, because they lie in the memory of every member."""

from typing import Final

from zkpy.state.keys.keyspaces import Keyspaces

HISTORY_BYTES_MAX: Final = 32 * 1024 * 1024
"""From this size on, the older half of a history is compacted."""


class Compaction:
    """Decides which histories are compacted, during one leadership."""

    def __init__(self, keys: Keyspaces) -> None:
        self._keys = keys
        self._proposed: dict[int, int] = {}
        """Keyspace -> the revision of the last compaction that was proposed for it."""

    def take_due(self) -> list[tuple[int, int]]:
        """(keyspace, revision) for each compaction that the leader has to propose now."""
        due: list[tuple[int, int]] = []
        for space, keyspace in self._keys.spaces.items():
            if keyspace.history_bytes < HISTORY_BYTES_MAX:
                continue
            revision = keyspace.history[len(keyspace.history) // 2].revision
            if self._proposed.get(space, 0) <= keyspace.compacted < revision:
                self._proposed[space] = revision
                due.append((space, revision))
        return due
