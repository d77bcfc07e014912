"""Tells systemd that a unit with `Type=notify` has started, once the server has a quorum."""

import logging
import os
import socket

from zkpy.server.app import Server

log = logging.getLogger("zkpy.server")


async def tell_ready(server: Server) -> None:
    path = os.environ.get("NOTIFY_SOCKET")
    if not path:
        return
    await server.serving.wait()
    address = "\0" + path[1:] if path.startswith("@") else path  # a name without a file
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as link:
            link.settimeout(1)
            link.sendto(b"READY=1", address)
    except OSError as why:
        log.warning("cannot tell systemd at %s that the server is ready: %s", path, why)
