"""A test's server whose requests wait a minute for a leader, instead of 5 to 10 seconds.

The walk sends hundreds of requests to a member that is cut off, which takes seconds on a busy
machine.  A request that gave up meanwhile would never reach the check of its rights.
"""

import sys

from zkpy.cli import controlled_server
from zkpy.replica.keys import requests
from zkpy.server import in_process_client, short_connections
from zkpy.server.admin import backups
from zkpy.server.consul import catalog_watch, records
from zkpy.testing.realserver import RealServer

LIMITS = [
    (requests, "LEADER_WAIT_MS", 60_000),
    (in_process_client, "PATIENCE_S", 60),
    (catalog_watch, "PATIENCE_S", 60),
    (catalog_watch, "SESSION_MS", 40_000),
    (records, "PATIENCE_MS", 60_000),
    (short_connections, "PATIENCE_S", 60),
    (backups, "SYNC_S", 60),
]


def spawn(server, command, *more, original=RealServer._spawn):
    """Replaces `RealServer._spawn`, so that a `Server` runs this program."""
    assert command[:3] == [sys.executable, "-m", controlled_server.__name__]
    return original(server, [sys.executable, "-m", __name__, *command[3:]], *more)


if __name__ == "__main__":
    for module, name, value in LIMITS:
        assert getattr(module, name) < value
        setattr(module, name, value)
    controlled_server.main()
