"""The level of the server's log, and its two forms: text for people, and JSON for collectors."""

import json
import logging
from datetime import UTC, datetime
from typing import Final

from zkpy.config.log import Log

TEXT: Final = "%(asctime)s %(levelname)-8s %(message)s"
AUDIT: Final = "zkpy.audit"
"""The logger of the audit log."""


class JsonFormatter(logging.Formatter):
    """Writes each record as one object on one line, also if the record has a traceback."""

    def format(self, record: logging.LogRecord) -> str:
        moment = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        message = record.getMessage()
        line: dict[str, object] = {
            "time": moment.replace("+00:00", "Z"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": message,
        }
        if record.name == AUDIT:
            line["audit"] = dict(pair.split("=", 1) for pair in message.split("\t"))
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line, separators=(",", ":"))


def configure_log(settings: Log) -> None:
    """Give the handlers that the process has this level and this form."""
    logging.root.setLevel(settings.level)
    logging.getLogger(AUDIT).setLevel(logging.INFO)
    formatter = JsonFormatter() if settings.format == "json" else logging.Formatter(TEXT)
    for handler in logging.root.handlers:
        handler.setFormatter(formatter)


def is_json() -> bool:
    """Whether the log has the form JSON."""
    return any(isinstance(each.formatter, JsonFormatter) for each in logging.root.handlers)
