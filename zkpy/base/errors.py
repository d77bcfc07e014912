"""Errors of the server, by what must happen next.

A `ZkError` is the reply to one client.  A `ConfigError` is shown to the operator before the server
starts; one that is an `Obstacle`, too, may pass, and the start waits for that.  `StorageError` and
`CorruptionError` stop the server (rule D6): there is no retry.
"""

from zkpy.wire.codes import ErrorCode


class ZkError(Exception):
    """The reply to one request: an error code of ZooKeeper's protocol."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code)
        self.code = code

    def __str__(self) -> str:
        return f"{self.code.name} ({int(self.code)})"


class ConfigError(Exception):
    """An invalid setting; the message names file, line and key."""


class Obstacle(Exception):
    """Keeps a server from starting, and may pass by itself (`zkpy.server.startup_retry`)."""

    patience_s = 30.0
    """How long a start waits for that."""


class NotYetError(ConfigError, Obstacle):
    """A port is still taken, or a disk is not mounted yet."""


class MissingError(ConfigError, Obstacle):
    """Something is not there: perhaps its disk is not mounted, or it was never made."""

    patience_s = 0.0


class StorageError(Exception):
    """The disk failed; what it contains is unknown."""


class InUseError(StorageError, Obstacle):
    """Another process works on the directory."""

    patience_s = 6.0
    """A server that ends has left its ports by then, and only finishes a write."""


class FullError(StorageError, Obstacle):
    """The disk has no room."""

    patience_s = 0.0


class CorruptionError(StorageError):
    """Data on the disk is damaged, and not in the way that a crash damages it."""
