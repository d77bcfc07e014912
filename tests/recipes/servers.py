"""The server for the recipes' tests: zkpy, or Apache ZooKeeper (from Maven)."""

import contextlib
import logging
import shutil
import tempfile
from pathlib import Path

from kazoo.client import KazooClient

from tests.differential.servers import MAIN_CLASS, classpath
from zkpy.testing.realserver import ZKPY, RealServer

NAMES = ("zkpy", "zookeeper")
TICK_MS = 1000
_JAVA = (
    "java",
    "-Xmx400m",
    "-Dzookeeper.extendedTypesEnabled=true",
    "-Dzookeeper.admin.enableServer=false",
    "-Dzookeeper.forceSync=no",
)


def command_of(name):
    """The command that starts it, without the path of zoo.cfg; None if it is not installed."""
    if name == "zkpy":
        return ZKPY
    classes = classpath(None)
    if classes is None or shutil.which("java") is None:
        return None
    return [*_JAVA, "-cp", classes, MAIN_CLASS]


def make_server(name, directory):
    command = command_of(name)
    assert command is not None
    return RealServer(directory, command, tick_ms=TICK_MS)


@contextlib.contextmanager
def measured_server(name):
    """For the measuring scripts, each of which `test_measuring.py` runs."""
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with (
        tempfile.TemporaryDirectory(prefix="zkpy-measured-") as scratch,
        make_server(name, Path(scratch)) as server,
    ):
        yield server


@contextlib.contextmanager
def started(hosts, kind=KazooClient, **options):
    client = kind(hosts, **{"timeout": 60, **options})
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()
