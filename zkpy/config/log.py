"""The settings of the server's log."""

import logging
from collections.abc import Mapping
from typing import Final

import attrs

from zkpy.base.config_keys import key, section
from zkpy.config.properties import Setting

LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    # The other names that etcd and ZooKeeper's images use.
    "all": logging.DEBUG,
    "trace": logging.DEBUG,
    "warn": logging.WARNING,
    "panic": logging.CRITICAL,
    "fatal": logging.CRITICAL,
    "off": logging.CRITICAL,
}
FORMATS: Final = {"text": "text", "json": "json", "console": "text"}
"""etcd calls the form for people `console`."""
VARIABLES: Final = {"ZKPY_LOG_LEVEL": "log.level", "ZKPY_LOG_FORMAT": "log.format"}


def parse_level(text: str) -> int:
    if text.lower() not in LEVELS:
        raise ValueError("must be debug, info, warning or error")
    return LEVELS[text.lower()]


def parse_format(text: str) -> str:
    if text.lower() not in FORMATS:
        raise ValueError("must be text or json")
    return FORMATS[text.lower()]


@section()
@attrs.frozen
class Log:
    level: int = key("log.level", parse_level, "info")
    """The lowest level that the server logs: `debug`, `info`, `warning` or `error`. The audit log
    is written at every level. The variable `ZKPY_LOG_LEVEL` wins over the file."""
    format: str = key("log.format", parse_format, "text")
    """The format of the log: `text`, or `json` for one object on each line.  The variable
    `ZKPY_LOG_FORMAT` wins over the file."""


def read_log_variables(environment: Mapping[str, str]) -> list[Setting]:
    """The settings of the log that variables make.  An empty variable counts as not set."""
    named = [name for name in VARIABLES if environment.get(name)]
    return [Setting(VARIABLES[name], environment[name], name) for name in named]
