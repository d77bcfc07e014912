"""The lines that the core has for the operator's log.  The shell takes them after each pass."""

from dataclasses import dataclass
from enum import Enum


class Level(Enum):
    INFO = "info"
    WARNING = "warning"
    FAILURE = "failure"
    """A warning that clients or other members can cause at any rate, so the shell limits it."""
    ERROR = "error"


@dataclass(frozen=True, slots=True)
class LogRecord:
    level: Level
    text: str


class OperatorLog:
    def __init__(self) -> None:
        self._records: list[LogRecord] = []

    def info(self, text: str) -> None:
        self._records.append(LogRecord(Level.INFO, text))

    def warning(self, text: str) -> None:
        self._records.append(LogRecord(Level.WARNING, text))

    def failure(self, text: str) -> None:
        self._records.append(LogRecord(Level.FAILURE, text))

    def error(self, text: str) -> None:
        self._records.append(LogRecord(Level.ERROR, text))

    def take(self) -> list[LogRecord]:
        records = self._records
        self._records = []
        return records
