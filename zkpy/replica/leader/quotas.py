"""Refuses writes that exceed a quota, and tells the operator.

Only the leader does this, and only if `enforceQuota` is on.
"""

from collections.abc import Callable

from zkpy.base.errors import ZkError
from zkpy.replica.operator_log import OperatorLog
from zkpy.state.quota import Excess, QuotaTable
from zkpy.wire.codes import ErrorCode


class QuotaGuard:
    """Refuses writes beyond a hard limit, and logs those beyond a soft limit."""

    def __init__(
        self,
        quotas: QuotaTable,
        pending: Callable[[str], tuple[int, int]],
        refusals: dict[str, int],
        log: OperatorLog,
    ) -> None:
        """`refusals` counts refused writes by namespace, the first element of their path."""
        self._quotas = quotas
        self._pending = pending
        self._refusals = refusals
        self._log = log
        self._excess_counts: dict[tuple[str, str, bool], int] = {}

    def check(self, path: str, count: int, size: int) -> None:
        """Raise ZkError(QUOTA_EXCEEDED) if `count` more znodes or `size` more bytes at `path` would
        exceed a hard limit."""
        if not self._quotas.quotas:
            return
        for excess in self._quotas.excesses(path, count, size, self._pending):
            self._warn(excess)
            if excess.is_hard:
                namespace = path.split("/")[1]
                self._refusals[namespace] = self._refusals.get(namespace, 0) + 1
                raise ZkError(ErrorCode.QUOTA_EXCEEDED)

    def _warn(self, excess: Excess) -> None:
        """Log the first time, the tenth, the hundredth and so on, because clients retry."""
        key = excess.root, excess.unit, excess.is_hard
        times = self._excess_counts.get(key, 0) + 1
        self._excess_counts[key] = times
        is_power_of_ten = str(times).strip("0") == "1"
        if not is_power_of_ten:
            return
        root = excess.root
        unit = excess.unit
        usage = excess.usage
        limit = excess.limit
        if excess.is_hard:
            text = (
                f"refusing a write: the quota of {root} allows {limit} {unit}, "
                f"this would make {usage}"
            )
        else:
            text = f"the quota of {root} is exceeded: {usage} {unit}, the soft limit is {limit}"
        if times > 1:
            text += f" ({times} times so far)"
        self._log.info(text)
