"""What the explorer puts an ensemble through.  `cluster.py` explains the commands.

Without elections an oracle names leaders, and may name any voter.  That covers all that an election
can decide, in far fewer steps.  Server 3 leads at first.
"""

import attrs

from zkpy.simulator.setup import Setup

ELECTING = Setup(tick_ms=100, sync_ticks=2, init_ticks=4, founding_wait_ms=200)
TOLD = attrs.evolve(ELECTING, elects=False)
FOUNDED = "boot 1, boot 2, boot 3"


@attrs.frozen
class Scenario:
    setup: Setup
    script: str
    """The commands that are explored.  At their end, all running members must become equal."""
    before: str = FOUNDED
    """Commands that run before, in the calm order only."""


DEPOSED = f"{FOUNDED}, until equal, pause 3, until equal, write"
"""Server 3 still leads epoch 1, while 1 and 2 have a write in epoch 2."""

SCENARIOS = {
    # The leader dies with one write committed on two members, and a second one on its way.
    "new-leader": Scenario(
        TOLD, "write, deliver 3 1, save 1, save 3, deliver 1 3, write, kill 3, until equal, write"
    ),
    # The old leader returns: behind the new one, with an entry of its own, or too far behind.
    "diff": Scenario(TOLD, "kill 3, until equal, write, boot 3"),
    "trunc": Scenario(TOLD, "write, save 3, kill 3, until equal, write, boot 3"),
    "snap": Scenario(
        attrs.evolve(TOLD, window_bytes=600),
        "boot 3, write",
        f"{FOUNDED}, until equal, write, save 3, kill 3, until equal, write, write, write",
    ),
    "deposed": Scenario(TOLD, "resume 3, sync, write", DEPOSED),
    "lost-disk": Scenario(TOLD, "kill 1, wipe 1, resume 3, boot 1, until quiet, write", DEPOSED),
    "observer": Scenario(attrs.evolve(TOLD, observers=(4,)), "kill 3, until equal, write"),
    "election": Scenario(ELECTING, "write, until quiet, kill 3, until equal, write"),
    "hand-over": Scenario(ELECTING, "write, hand-over 1, until equal, write"),
    "founding": Scenario(ELECTING, f"{FOUNDED}, until equal, write", "kill 1, kill 2, kill 3"),
    # A new server replaces the leader.
    "voters": Scenario(
        attrs.evolve(TOLD, strangers=(4,)), "voters 1 2 4, write, until equal, write"
    ),
    # The followers leave a silent leader after failoverTimeout.
    "failover": Scenario(
        attrs.evolve(ELECTING, failover_ms=60), "write, pause 3, until equal, write, resume 3, sync"
    ),
}
"""The cheap scenarios come first."""
