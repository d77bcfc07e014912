"""The diagram docs/images/phases.mermaid is drawn from the tables of legal moves (`--rewrite`)."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zkpy.wire.peer import Role
from zkpy.zab import leader, learner, progress, zab

Moves = Mapping[Any, str]
"""(from, to), both of one enum, -> cause."""
PICTURE = Path(__file__).parents[2] / "docs" / "images" / "phases.mermaid"


def draw():
    """Roles; within each, its phases; and the stages in which a leader sees each learner."""
    inside = {
        Role.LEADING: [*moves(leader.MOVES, "leading"), *stages()],
        Role.FOLLOWING: [*moves(learner.MOVES, "following"), *heard(learner.LEGAL, "following")],
    }
    lines = ["[*] --> looking", *arrows(zab.MOVES)]
    for role, drawn in inside.items():
        lines += [f"state {name(role)} {{", *(f"    {line}" for line in drawn), "}"]
    return "stateDiagram-v2\n" + "".join(f"    {line}\n" for line in lines)


def moves(table, prefix):
    first = next(iter(table))[0]
    yield f"[*] --> {name(first, prefix)}"
    yield from arrows(table, prefix)


def stages():
    """Another region of the leader's state, for each learner by itself."""
    yield "--"
    yield f"[*] --> {name(progress.Stage.CALLED, 'learner')} : FollowerInfo"
    yield from arrows(progress.STAGES, "learner")
    known = [(stage, message) for stage, message in leader.LEGAL if stage is not None]
    yield from heard(known, "learner")


def arrows(table, prefix=""):
    for (source, target), why in table.items():
        yield f"{name(source, prefix)} --> {name(target, prefix)} : {why}"


def heard(legal, prefix):
    """The messages allowed in each phase; any other ends the link."""
    messages = {}
    for phase, message in legal:
        messages.setdefault(phase, []).append(message.__name__)
    for phase, names in messages.items():
        yield f"{name(phase, prefix)} : {phase.value} - takes {', '.join(sorted(names))}"


def name(state, prefix=""):
    plain = state.name.lower()
    return f"{prefix}_{plain}" if prefix else plain


def test_the_diagram_of_the_manual_matches_the_tables(rewrite):
    if rewrite:
        PICTURE.write_text(draw(), encoding="utf-8")
    assert PICTURE.read_text(encoding="utf-8") == draw(), "pytest --rewrite draws it anew"


def test_every_phase_can_be_reached():
    for table, phases in (
        (zab.MOVES, Role),
        (leader.MOVES, leader.Phase),
        (progress.STAGES, leader.Stage),
        (learner.MOVES, learner.Phase),
    ):
        first, *others = phases
        assert {target for _, target in table} >= set(others), first
