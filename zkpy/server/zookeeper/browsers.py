"""Answers browsers that come to the port of ZooKeeper's clients."""

from zkpy.base.hosts import is_loopback
from zkpy.config import Config


def answer_browser(config: Config) -> bytes:
    """A page of one line, which names the right port."""
    admin = config.admin.address
    if admin is None:
        where = "This server has no web console (admin.enableServer=false)."
    else:
        only = ", for browsers on the same machine" if is_loopback(admin.host) else ""
        where = f"The web console is on port {admin.port} of this host{only}."
    text = f"This port is for ZooKeeper's clients. {where}\n"
    return (
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n"
        f"Content-Length: {len(text)}\r\n\r\n{text}"
    ).encode()
