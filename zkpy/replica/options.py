"""The settings of one member, which its main process and its readers share."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from zkpy.base.limits import Limits
from zkpy.base.steps import standing_clock
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.membership import MembershipRules
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.zab.member import ZabOptions

SUSPEND_TIMES: Final = 3
"""Clients wait for a new leader this many times the failover time at most."""


@dataclass(frozen=True, slots=True)
class ReplicaOptions:
    """The configuration of one member."""

    server_id: int
    zab: ZabOptions
    standalone: bool = True
    """Whether the configuration has no other servers.  `srvr` shows that as the mode."""
    limits: Limits = field(default_factory=Limits)
    rules: Rules = field(default_factory=Rules)
    membership: MembershipRules = field(default_factory=MembershipRules)
    authenticator: Authenticator = field(default_factory=Authenticator)
    read_only_mode: bool = False
    """`readonlymode.enabled`: without a quorum, serve reads to clients that accept that."""
    leader_serves: bool = True
    """`leaderServes`: without it, a leader closes client connections and accepts none."""
    local_sessions: LocalSessionRules | None = None
    """`localSessionsEnabled`: None if every session is replicated."""
    audited: bool = False
    """`audit.enable`: see `take_audit`."""
    return_ms: int = 0
    """How long sessions may take to come back after the start.  With 0, their timeouts apply."""
    clock_ns: Callable[[], int] = standing_clock
    """`TimeSlice` reads this clock during a step, only to decide where work pauses."""

    @property
    def suspend_ms(self) -> int:
        """How long clients may wait for a new leader; 0 if they are disconnected at once."""
        if self.zab.keeps_clients:
            return SUSPEND_TIMES * self.zab.hand_over_ms
        return 0
