"""A whole server in the test's own event loop."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

from zkpy.config import option_setting, standalone
from zkpy.replica.status import status_of
from zkpy.server.app import Server
from zkpy.server.boot import bind_clients, build_replica
from zkpy.start.data import open_storage


@asynccontextmanager
async def serving(directory, *options):
    """`options` are lines of zoo.cfg."""
    config = standalone(str(directory / "data"), 0, map(option_setting, options))
    storage, recovered = open_storage(config)
    replica = build_replica(config, recovered)
    sockets = bind_clients(config, config.client)
    server = Server(config, replica, storage, sockets, partial(status_of, replica))
    running = asyncio.create_task(server.run())
    await server.listening.wait()
    try:
        yield server
    finally:
        server.stop()
        await running
