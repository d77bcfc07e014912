"""The interface of a role: what a member does while it looks for a leader, leads or learns.

`Zab` makes an object for each new role and drops it when the role ends, so that no field can keep a
stale value (ZOOKEEPER-2845). The subclasses are `looker.Looking`, `leader.Leading` and
`learner.Learning`. A method with a body here does what is right for roles that do not care.
"""

from zkpy.wire.peer import FollowerInfo, Notification, Role
from zkpy.zab.counts import Counts
from zkpy.zab.member import Member
from zkpy.zab.silence import Hearing


class ActiveRole:
    """The present role of a member."""

    def __init__(self, local: Member, hearing: Hearing) -> None:
        self.local = local
        self.hearing = hearing
        self.epoch = 0
        """Epoch of the leader; 0 while it is not known."""
        self.serving = False
        self.keeps_clients = False
        """Both this member and its leader take part in keeping clients connected."""
        self.failed: str | None = None
        """Why the member gives up its leader, or its leadership."""
        self.callers: dict[int, FollowerInfo] = {}
        """Learners that called before the election here was over."""

    @property
    def role(self) -> Role:
        raise NotImplementedError

    @property
    def keep_until(self) -> int | None:
        """Until when a learner may keep its clients if its leader sends nothing more."""
        return None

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

    def hear_bytes(self, sid: int, now: int) -> None:
        """A part of a message has arrived."""

    def link_up(self, sid: int, now: int) -> None:
        """Nothing to do: the other member speaks first."""

    def link_down(self, sid: int) -> None:
        raise NotImplementedError

    def drop(self, sid: int, why: str = "") -> None:
        """End the link with that member."""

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

    def release_batch(self, now: int) -> None:
        """Decide which entries are written and sent; without a leadership, all are."""

    def flush(self, digest_zxid: int, digest: int, now: int) -> list[int]:
        """Send the learners what they lack; returns those that need a snapshot."""
        log = self.local.log
        if log.held_bytes > log.bytes_max:
            log.trim(log.applied)
        return []

    # --- facts

    def carries(self, sid: int) -> bool:
        """Whether the link with that member carries messages of replicas."""
        return False

    def count(self, counts: Counts) -> None:
        """Add the counts of this role."""

    def time_return(self, now: int) -> None:
        """Note that the member serves again."""
