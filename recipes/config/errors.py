"""Errors of publishing and reading configurations."""

import re
from collections.abc import Iterable

from zkpy.recipes.shared.wait import UnknownOutcomeError

Steps = tuple[str | int, ...]
"""The keys and indexes that lead to a value."""


def join(place: str, name: str) -> str:
    return f"{place}.{name}" if place else name


def join_steps(place: str, steps: Steps) -> str:
    for step in steps:
        place = f"{place}[{step}]" if isinstance(step, int) else join(place, step)
    return place


def describe_problem(place: str, problem: str) -> str:
    return f"{place}: {problem}" if place else problem


class ConfigError(Exception):
    """The base class of the errors of publishers and subscribers."""


class InvalidConfigError(ConfigError):
    """A schema or a check refuses the values."""

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = problems.split("; ") if isinstance(problems, str) else list(problems)
        """One message for each invalid value, such as `pools[2].size: not an int`."""
        super().__init__("; ".join(self.problems))


class FormatError(ConfigError):
    """The znode's data was not written by a publisher."""


class ConflictError(ConfigError):
    """Another client has published in the meantime."""

    def __init__(self, expected: int | str, found: int = 0) -> None:
        if isinstance(expected, str):
            found, expected = map(int, re.findall(r"-?\d+", expected))
        self.expected, self.found = expected, found
        super().__init__(f"revision {found} is in force, not {expected}")


class TooLargeError(ConfigError):
    """The document has more bytes than a request can carry."""


class NotPublishedError(ConfigError):
    """There is no revision, or the revision is not in the history."""


class OutcomeUnknownError(ConfigError, UnknownOutcomeError):
    """The answer to a publish was lost, and its revision is no longer in the history."""
