"""Typed configurations that are published atomically, with a history and a copy on disk."""

from zkpy.formats.configurations import Report
from zkpy.recipes.config.document import MAX_BYTES, Published
from zkpy.recipes.config.errors import (
    ConfigError,
    ConflictError,
    FormatError,
    InvalidConfigError,
    NotPublishedError,
    OutcomeUnknownError,
    TooLargeError,
)
from zkpy.recipes.config.publisher import ConfigPublisher
from zkpy.recipes.config.schema import Schema
from zkpy.recipes.config.subscriber import ConfigSubscriber, Freshness, Refused
from zkpy.recipes.shared.wait import TimeUp

__all__ = [
    "MAX_BYTES",
    "ConfigError",
    "ConfigPublisher",
    "ConfigSubscriber",
    "ConflictError",
    "FormatError",
    "Freshness",
    "InvalidConfigError",
    "NotPublishedError",
    "OutcomeUnknownError",
    "Published",
    "Refused",
    "Report",
    "Schema",
    "TimeUp",
    "TooLargeError",
]
