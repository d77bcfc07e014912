"""Metrics of one member since its process began. No decision depends on them.

Entries are not counted one by one. Zxids have no gaps within an epoch, so the count of the present
leadership is a difference, and the counts of earlier ones are added as each ends. Nor is each entry
timed: a stopwatch follows one entry until it has arrived, then the next one proposed.
"""

from dataclasses import dataclass, field, fields

from zkpy.base.summary import Samples, Summary


@dataclass(eq=False, slots=True)
class Counts:
    """Entries that open an epoch or synchronise a learner are left out."""

    looked: int = 0
    """Number of searches for a leader."""
    leader_changes: int = 0
    """Number of times that this member went on to serve in a later epoch."""
    doubts: int = 0
    """Number of times that its leader was silent for `failoverTimeout`."""
    proposed: int = 0
    """Entries proposed as a leader."""
    committed: int = 0
    """Entries proposed as a leader that were committed."""
    received: int = 0
    """Entries received as a learner."""
    commits_received: int = 0
    """Entries received as a learner that the leader has reported as committed."""

    def subtract(self, other: "Counts") -> None:
        for counter in fields(self):
            name = counter.name
            setattr(self, name, getattr(self, name) - getattr(other, name))


@dataclass(eq=False, slots=True)
class Timings:
    """Durations in ms; `diffs` and `snaps` are numbers of learners."""

    election: Summary = field(default_factory=Summary)
    """From the start of the search for a leader to the decision."""
    unavailable: Summary = field(default_factory=Summary)
    """From the loss of a leader, or the start, until this member served: failed elections
    included."""
    leader_unavailable: Summary = field(default_factory=Summary)
    """The times in `unavailable` that ended with this member as the leader."""
    follower_sync: Summary = field(default_factory=Summary)
    """From the leader's DIFF, TRUNC or SNAP until the follower served."""
    observer_sync: Summary = field(default_factory=Summary)
    quorum_ack: Samples = field(default_factory=Samples)
    """From the pass in which a leader proposed an entry until a quorum had it durable."""
    acks: dict[int, Samples] = field(default_factory=dict)
    """Like `quorum_ack`, for each single member, the leader included."""
    diffs: Summary = field(default_factory=Summary)
    """Learners synchronised by DIFF at the same time, at the start of each."""
    snaps: Summary = field(default_factory=Summary)
    """Learners synchronised by SNAP at the same time, at the start of each."""

    def acks_of(self, sid: int) -> Samples:
        return self.acks.setdefault(sid, Samples())

    def reset(self) -> None:
        """The samples stay in place, since stopwatches refer to them."""
        for timing in fields(self):
            if timing.name != "acks":
                getattr(self, timing.name).reset()
        for samples in self.acks.values():
            samples.reset()


class Stopwatch:
    """Times how long entries take to arrive somewhere, one entry at a time."""

    __slots__ = ("_samples", "_since", "_zxid", "last_ms")

    def __init__(self, samples: Samples) -> None:
        self._samples = samples
        self._zxid = 0
        """The entry that is timed; 0 for none."""
        self._since = 0
        self.last_ms = 0
        """How long the last entry took."""

    def start(self, zxid: int, arrived: int, now: int) -> None:
        """Start with this entry, unless it has arrived already or an earlier one is still timed."""
        if not self._zxid and arrived < zxid:
            self._zxid = zxid
            self._since = now

    def arrived(self, zxid: int, now: int) -> None:
        """All entries up to `zxid` have arrived."""
        if 0 < self._zxid <= zxid:
            self.last_ms = now - self._since
            self._samples.add(self.last_ms)
            self._zxid = 0
