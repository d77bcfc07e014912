"""Tells the operator when a snapshot between members begins, how far it is, and how it ends."""

from collections.abc import Callable
from typing import Final

from zkpy.base.effects import SnapEvent, SnapStep
from zkpy.zab.zab import Zab

PROGRESS_MS: Final = 5000
"""The time between two lines about one transfer."""


class Transfer:
    """One snapshot, and its lines in the log."""

    def __init__(self, title: str, log: Callable[[str], None], now: int) -> None:
        self.size = 0
        """The bytes that have arrived."""
        self._title = title
        self._log = log
        self._begun_at = now
        self._logged_at = now
        log(title)

    def describe(self, now: int) -> str:
        seconds = (now - self._begun_at) / 1000
        return f"{self._title}: {self.size / 1e6:.1f} MB in {seconds:.1f} s"

    def log_progress(self, now: int) -> None:
        if now - self._logged_at >= PROGRESS_MS:
            self._logged_at = now
            self._log(f"{self.describe(now)} so far")

    def log_end(self, outcome: str, now: int) -> None:
        self._log(f"{outcome} {self.describe(now)}")


class SnapshotProgress:
    """The snapshots that one member sends or fetches."""

    def __init__(self, zab: Zab, log: Callable[[str], None]) -> None:
        self._zab = zab
        self._log = log
        self.outgoing: dict[int, Transfer] = {}
        self.incoming: Transfer | None = None

    def begin_sending(self, sid: int, now: int) -> None:
        self.outgoing[sid] = Transfer(f"sending a snapshot to server {sid}", self._log, now)

    def check_outgoing(self, now: int) -> None:
        for sid, transfer in list(self.outgoing.items()):
            delivered = self._zab.snapshot_delivered(sid)
            if delivered is None:
                self.outgoing.pop(sid).log_end("gave up", now)
                continue
            transfer.size = delivered
            if sid in self._zab.lags:  # the learner is up to date
                self.outgoing.pop(sid).log_end("finished", now)
            else:
                transfer.log_progress(now)

    def follow_incoming(self, event: SnapEvent, now: int) -> None:
        if event.step is SnapStep.BEGIN:
            title = f"fetching a snapshot of the data from server {self._zab.leader}"
            self.incoming = Transfer(title, self._log, now)
            return
        transfer = self.incoming
        assert transfer is not None, "each snapshot has a beginning"
        if event.step is SnapStep.DATA:
            transfer.size += len(event.data)
            transfer.log_progress(now)
        elif event.step is SnapStep.ADOPT:
            transfer.log_end("finished", now)
            self.incoming = None
        elif event.step is SnapStep.ABORT:
            transfer.log_end("gave up", now)
            self.incoming = None
