"""The one loop that applies committed entries, in a member's main process and in its readers.

An entry is applied whole.  Its events, its reply and the reads that waited for exactly this state
follow before the next entry.  The loop pauses only between two entries, when the pass has had its
time or has made enough changes; a thousand sessions that end together would otherwise delay all
clients for seconds.
"""

from abc import abstractmethod
from collections.abc import Callable

from zkpy.base.effects import Entry
from zkpy.base.limits import Limits
from zkpy.base.steps import TimeSlice
from zkpy.replica.client_server import ClientServer


class CommitProcessor(ClientServer):
    """A process that applies entries and serves clients in between."""

    def __init__(self, limits: Limits, clock_ns: Callable[[], int]) -> None:
        self._time_slice = TimeSlice(clock_ns)
        self._changes_max = limits.changes_per_pass
        self._budget = self._changes_max
        """How many changes and events this pass may still make."""

    @abstractmethod
    def _apply(self, entry: Entry) -> int:
        """Apply one entry, and notify the clients.  Returns the number of its changes and events,
        which is at least 1."""

    def _reset_budget(self) -> None:
        """Call this once in a pass.  All inputs up to the next call share one time slice."""
        self._budget = self._changes_max

    def _apply_some(self, entries: list[Entry], slices: int = 1) -> int:
        """Apply the first entries, for up to `slices` time slices; returns how many it applied."""
        if self._budget == self._changes_max:
            self._time_slice.start(slices)
        done = 0
        while done < len(entries) and self._budget > 0:
            entry = entries[done]
            done += 1
            work = self._apply(entry)
            if self._time_slice.is_up(work, len(entry.data)):
                self._budget = 0
            else:
                self._budget -= work
        return done
