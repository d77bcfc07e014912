"""What the explorer puts an ensemble through.  `cluster.py` explains the commands.

Without elections an oracle names leaders, and may name any voter.  That covers all that an election
can decide, in far fewer steps.  Server 3 leads at first.
"""

import re

import attrs

from tests.simulator.script import ScriptError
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

FIVE = attrs.evolve(TOLD, strangers=(4, 5))
FIVE_ELECTING = attrs.evolve(FIVE, elects=True)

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
    # The voters 1 2 3 become 3 4 5, so a quorum of one set need not be a quorum of the other.
    # Here 1 and 2 never hear of the change, and go on without the new voters.
    "joint-read": Scenario(
        FIVE,
        "resume 3, resume 4, resume 5, sync, write",
        f"{FOUNDED}, until equal, voters 3 4 5, cut 1 3, cut 2 3, pause 3, pause 4, pause 5, "
        "until equal, write",
    ),
    # Server 4 falls out, so the change waits for server 5, which needs a snapshot.
    "joint-snap": Scenario(
        attrs.evolve(FIVE, window_bytes=600),
        "voters 3 4 5, kill 4, boot 5, until quiet, boot 4",
        f"{FOUNDED}, until equal, kill 5, write, write, write, write, write",
    ),
    # The leader dies when only the old voters have heard of the change.
    "joint-crash": Scenario(FIVE, "voters 3 4 5, deliver 3 1, deliver 3 2, kill 3"),
    # The leader dies when one old and one new voter have heard of the change.
    "joint-election": Scenario(FIVE_ELECTING, "voters 3 4 5, deliver 3 1, deliver 3 4, kill 3"),
    "joint-hand-over": Scenario(FIVE_ELECTING, "voters 3 4 5, hand-over 4"),
    # A new server replaces all voters, also the successor of a hand-over.
    "joint-one-voter": Scenario(attrs.evolve(ELECTING, strangers=(4,)), "voters 4, hand-over 1"),
}

_COMMAND = re.compile(
    r"write|sync|until (equal|quiet)|hand-over( [1-9])?|voters( [1-9])+"
    r"|(boot|kill|wipe|pause|resume|save) [1-9]|(deliver|cut) [1-9] [1-9]"
)


def find_scenario(text):
    """Return the scenario for "NAME", or for "NAME: SCRIPT", which replaces its script.

    Further servers that the script names run from the start, and are no members at first."""
    name, colon, script = text.partition(":")
    if name not in SCENARIOS:
        raise ScriptError(f"no such scenario: {name}; there are {', '.join(SCENARIOS)}")
    scenario = SCENARIOS[name]
    if not colon:
        return scenario
    for command in script.split(","):
        if not _COMMAND.fullmatch(command.strip()):
            raise ScriptError(
                f"{command.strip()!r} is no command: docs/development/explorer.md lists them"
            )
    setup = scenario.setup
    highest = max(map(int, re.findall(r"\d", script)), default=0)
    further = tuple(range(max(setup.ids) + 1, highest + 1))
    setup = attrs.evolve(setup, strangers=setup.strangers + further)
    return attrs.evolve(scenario, setup=setup, script=script)
