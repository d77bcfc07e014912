"""The interface of a role: what a member does while it looks for a leader, leads or learns.

`Zab` makes an object for each new role and drops it when the role ends, so that no field can keep a
stale value (ZOOKEEPER-2845). The subclasses are `looker.Looking`, `leader.Leading` and
`learner.Learning`. A method with a body here does what is right for roles that do not care.
"""

from zkpy.wire.peer import FollowerInfo, Notification, Role
from zkpy.zab.counts import Counts
from zkpy.zab.member import Member
from zkpy.zab.quorum import Members


class ActiveRole:
    """The present role of a member."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.epoch = 0
        """Epoch of the leader; 0 while it is not known."""
        self.serving = False
        self.paused = False
        """No client may be answered: this process stood still, and its quorum or leader has not
        answered since; or they have been silent for `failover_ms`."""
        self.doubts = False
        """A learner has not heard its leader for `failover_ms` (see `doubts`)."""
        self.failover_ms = 0
        """As it holds under this leader; 0: only syncLimit counts."""
        self.keeps_clients = False
        """Both this member and its leader take part in keeping clients connected."""
        self.failed: str | None = None
        """Why the member gives up its leader, or its leadership."""
        self.confirmed = 0
        """The last round of pings that a leader's quorum has answered."""
        self.callers: dict[int, FollowerInfo] = {}
        """Learners that called before the election here was over."""

    @property
    def role(self) -> Role:
        raise NotImplementedError

    @property
    def dial(self) -> int | None:
        """The member to which the shell has to keep a link."""
        return None

    @property
    def keep_until(self) -> int | None:
        """Until when a learner may keep its clients if its leader sends nothing more."""
        return None

    @property
    def is_in_touch(self) -> bool:
        """False once a member that serves knows that it has no quorum, or has not heard one for
        `failover_ms`.  It keeps its role for a while, but does not report it."""
        return True

    @property
    def is_over(self) -> bool:
        """Whether the member has to begin a new search for a leader."""
        return self.failed is not None

    def fail(self, reason: str) -> None:
        """Give up. Serving stops first; the owner closes the links."""
        self.serving = False
        self.failed = self.failed or reason

    # --- inputs

    def receive(self, sid: int, message: object, now: int) -> None:
        raise NotImplementedError

    def link_up(self, sid: int, now: int) -> None:
        """Nothing to do: the other member speaks first."""

    def link_down(self, sid: int) -> None:
        raise NotImplementedError

    def refuse(self, sid: int, why: str) -> None:
        """The replica cannot decode a message of that member."""

    def resign(self, why: str, now: int) -> None:
        """Nothing to do: only a leader resigns."""

    def hand_over(self, successor: int | None, why: str, now: int) -> bool:
        """Only a leader hands over; returns whether it does."""
        return False

    def hear_looking(self, vote: Notification, again: bool) -> None:
        """Another member looks for a leader in the round of the last election here, or `again`, in
        a later one."""

    def saved(self, now: int) -> None:
        """A batch is durable."""

    def snap_loaded(self) -> None:
        """The replica has decoded the snapshot that came in, and its digest is right."""

    def handle_timer(self, now: int) -> None:
        raise NotImplementedError

    def deadline(self) -> int | None:
        raise NotImplementedError

    def stood_still(self, now: int) -> None:
        """This process stood still: read the waiting messages before judging other members."""

    # --- one pass

    def depart(self, now: int) -> None:
        """Decide which entries are written and sent; without a leadership, all are."""

    def flush(self, digest_zxid: int, digest: int) -> list[int]:
        """Send the learners what they lack; returns those that need a snapshot."""
        window = self.member.window
        if window.held_bytes > window.bytes_max:
            window.trim(window.applied)
        return []

    # --- facts

    @property
    def learners(self) -> list[int]:
        """A leader's learners that receive its entries, ascending."""
        return []

    @property
    def lags(self) -> dict[int, int]:
        """A leader's learners that are up to date -> entries that each has not acknowledged."""
        return {}

    @property
    def lag(self) -> int:
        """Committed entries that the local disk still lacks. On a leader: entries by which the
        slowest learner that is up to date is behind."""
        window = self.member.window
        return max(0, window.position(window.committed) - window.position(window.saved))

    @property
    def successors(self) -> list[int]:
        """A leader's voters that could lead in its place, since they count and are up to date."""
        return []

    def may_change_voters(self, new: Members) -> bool:
        """Whether a leader can propose these voters now."""
        return False

    def snapshot_room(self, sid: int) -> int | None:
        """Number of chunks that a learner's snapshot has room for; None: drop that snapshot."""
        return None

    def carries(self, sid: int) -> bool:
        """Whether the link with that member carries messages of replicas."""
        return False

    def count(self, counts: Counts) -> None:
        """Add the counts of this role."""

    def time_proposals(self, now: int) -> None:
        """Once per pass: time the proposals made in it."""

    def time_return(self, idle_ms: int, now: int) -> None:
        """Note that the member serves again, after `idle_ms` without a leader."""
