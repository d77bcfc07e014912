"""The leader keeps histories short, because they lie in the memory of every member.

There are three reasons to compact:

- Retention.  etcd's history is kept for a time or for a number of revisions, as zoo.cfg says.
- Size.  Without such a setting, the older half of a long history goes.  etcd's history keeps the
  last five minutes all the same, because Kubernetes pages through lists and resumes watches for
  that long.  Clients of the other keyspaces never read an old revision.
- The bound on stored data.  All histories together get what the data leaves of the bound.

The log has no times for revisions.  So the leader samples the revision now and then, and a new
leader keeps all history for the whole retention again.
"""

from collections import deque
from typing import Final

from zkpy.base.data_limits import DataLimits
from zkpy.replica.operator_log import OperatorLog
from zkpy.state.keys.history import size_of
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, Keyspaces

LONG_BYTES: Final = 32 * 1024 * 1024
"""A history of this size is long."""
KEPT_MS: Final = 300_000
"""Without a setting, etcd's history covers at least this time."""
SAMPLES: Final = 10
"""The leader samples the revision this many times within the retention."""
SAMPLE_MS_MIN: Final = 100
REVISIONS_EVERY_MS: Final = 300_000
"""The time between two compactions to a number of revisions, as in etcd."""
LEAST_PARTS: Final = 20
"""The histories may always take the bound divided by this, so that watches work at the bound."""
SLACK_PARTS: Final = 4
"""etcd's runbook for a full store compacts up to the present revision, which fails if that is done
already.  So the leader leaves the last step to it, unless that costs the bound divided by this."""
CHANGES_MAX: Final = 50_000
"""About the most changes that one compaction drops.  That takes a member a few milliseconds."""
REPORT_MS: Final = 60_000
"""The least time between two lines in the log."""


class Compaction:
    """Decides which histories are compacted, during one leadership."""

    def __init__(self, keys: Keyspaces, limits: DataLimits, log: OperatorLog, now: int) -> None:
        self._keys = keys
        self._log = log
        self._is_default = not limits.retention
        if self._is_default:
            self._kept_ms = KEPT_MS
        else:
            self._kept_ms = limits.kept_ms
        self._kept_revisions = limits.kept_revisions
        if self._kept_ms:
            self._interval_ms = max(self._kept_ms // SAMPLES, SAMPLE_MS_MIN)
        else:
            self._interval_ms = REVISIONS_EVERY_MS
        self.deadline = now
        """When `handle_timer` is due."""
        self._samples: deque[tuple[int, int]] = deque()
        """(time, etcd's revision then), oldest first."""
        self._expired_revision = 0
        """The retention allows a compaction of etcd's history up to this revision."""
        self._targets: dict[int, int] = {}
        """Keyspace -> the revision up to which its history is being compacted, step by step."""
        self._proposed: dict[int, int] = {}
        """Keyspace -> the revision of the last compaction that was proposed for it."""
        self._reported_at = {False: now - REPORT_MS, True: now - REPORT_MS}
        self.handle_timer(now)

    def handle_timer(self, now: int) -> None:
        """Find out which revisions have left the retention."""
        if now < self.deadline:
            return
        self.deadline = now + self._interval_ms
        revision = self._keys.get(ETCD).revision
        if self._kept_revisions:
            self._expired_revision = revision - self._kept_revisions
        elif self._kept_ms:
            self._samples.append((now, revision))
            while self._samples[0][0] <= now - self._kept_ms:
                self._expired_revision = self._samples.popleft()[1]

    def take_due(self, bound: int, stored: int, now: int) -> list[tuple[int, int]]:
        """Return (keyspace, revision) for each compaction that the leader has to propose now.

        `stored` is the size of the data, and `bound` is its bound, or 0."""
        due: list[tuple[int, int]] = []
        for space, keys in self._keys.spaces.items():
            if self._proposed.get(space, 0) > keys.compacted:
                continue  # The last compaction is not applied yet.
            if keys.compacted >= keys.revision:
                continue
            if self._targets.get(space, 0) <= keys.compacted:
                self._targets[space] = self._choose_target(space, keys, bound, stored, now)
            if self._targets[space] > keys.compacted:
                revision = _next_step(keys, self._targets[space])
                self._proposed[space] = revision
                due.append((space, revision))
        return due

    def _choose_target(self, space: int, keys: Keyspace, bound: int, stored: int, now: int) -> int:
        """The revision up to which a history has to be compacted, or 0."""
        room = max(bound - stored, bound // LEAST_PARTS)
        if bound and self._takes_too_much(keys, room):
            revision = _revision_that_frees(keys, keys.history_bytes // 4)
            if space == ETCD and not self._takes_too_much(keys, room + bound // SLACK_PARTS):
                revision = min(revision, keys.revision - 1)
            if space == ETCD and revision > keys.compacted:
                self._report(revision, "to stay within maxDataBytes", now, is_warning=True)
            return revision
        is_long = keys.history_bytes >= LONG_BYTES
        if space != ETCD:
            if is_long:
                return _revision_that_frees(keys, LONG_BYTES // 2)
            return 0
        revision = self._expired_revision
        if revision <= max(keys.compacted, 1):
            return 0
        if self._is_default and not is_long:
            return 0
        if self._is_default:
            excess_bytes = keys.history_bytes - LONG_BYTES // 2
            revision = min(revision, _revision_that_frees(keys, excess_bytes))
        self._report(revision, "whose retention has ended", now, is_warning=False)
        return revision

    def _takes_too_much(self, keys: Keyspace, room: int) -> bool:
        """Whether the histories exceed the room, and this one has more than an equal share."""
        total = 0
        for keyspace in self._keys.spaces.values():
            total += keyspace.history_bytes
        return total > room and keys.history_bytes * len(self._keys.spaces) > room

    def _report(self, revision: int, why: str, now: int, *, is_warning: bool) -> None:
        if now >= self._reported_at[is_warning] + REPORT_MS:
            self._reported_at[is_warning] = now
            text = f"compacting etcd's history before revision {revision}, {why}"
            if is_warning:
                self._log.warning(text)
            else:
                self._log.info(text)


def _revision_that_frees(keys: Keyspace, size: int) -> int:
    """The revision at which a compaction frees `size` bytes, or drops `CHANGES_MAX` changes.  The
    changes of the present revision cannot be dropped."""
    revision = keys.compacted
    for change in keys.history[:CHANGES_MAX]:
        revision = change.revision
        size -= size_of(change)
        if size <= 0:
            break
    return min(revision + 1, keys.revision)


def _next_step(keys: Keyspace, target: int) -> int:
    if len(keys.history) <= CHANGES_MAX:
        return target
    return min(target, keys.history[CHANGES_MAX].revision + 1)
