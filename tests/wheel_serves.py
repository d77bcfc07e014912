"""Checks an installed wheel: its core is compiled, and it serves a client."""

import tempfile
from pathlib import Path

from kazoo.client import KazooClient

from zkpy.base.compiled import COMPILED
from zkpy.testing.realserver import RealServer

assert COMPILED, "the wheel has no compiled core"
with tempfile.TemporaryDirectory() as directory, RealServer(Path(directory)) as server:
    client = KazooClient(server.hosts)
    client.start()
    client.create("/proof", b"served")
    assert client.get("/proof")[0] == b"served"
    client.stop()
