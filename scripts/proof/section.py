"""What a section of the proof takes and gives."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import attrs

from tests.mutation import run as mutation

ROOT: Final = Path(__file__).resolve().parents[2]


@attrs.define
class Row:
    figure: str
    target: str
    value: str
    well: bool | None
    """None: a count without a target, or a target that was not checked."""

    @property
    def is_unchecked(self) -> bool:
        return self.well is None and bool(self.target)


@attrs.define
class Task:
    """The input of a section."""

    seconds: float
    first: int
    """The first seed."""
    jobs: int
    scratch: Path
    mutated: mutation.Choice


Section = Callable[[Task], list[Row]]
