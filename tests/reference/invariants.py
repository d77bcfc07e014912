"""Generates the list of invariants from the table that the simulator's reports quote."""

from tests.reference.markdown import begin_page, join_blocks
from zkpy.simulator.rules import RULES

PAGE = "docs/reference/invariants.md"
INTRODUCTION = """\
The [guarantees](../guarantees.md) follow from these {count} rules. Comments, tests and the \
reports of `zkpy simulate` call them by their names. An entry is *durable* on a member when it is \
synced to that member's disk, and *committed* when it is durable on a quorum. \
[The page on ZAB](../explanations/zab.md) explains the other words."""
GROUPS = {"A": "What members promise each other", "D": "What the disks hold"}


def write_invariants():
    blocks = [*begin_page("Invariants", "zkpy/simulator/rules.py")]
    blocks.append(INTRODUCTION.format(count=len(RULES)))
    for letter, title in GROUPS.items():
        rules = [f"- **{name}** {text}" for name, text in RULES.items() if name[0] == letter]
        blocks += [f"## {title}", "\n".join(rules)]
    return join_blocks(blocks)
