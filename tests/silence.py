"""Addresses that neither answer nor refuse, like that of a machine without power.

The kernel drops the packets for a port whose queue of new connections is full, which needs no root.
"""

import contextlib
import socket

from zkpy.testing.realserver import HOST


@contextlib.contextmanager
def full_queue(listener):
    with contextlib.ExitStack() as stack:
        listener.listen(1)
        stack.callback(listener.listen)
        with contextlib.suppress(TimeoutError):
            while True:
                stack.enter_context(socket.create_connection(listener.getsockname(), 0.1))
        yield


@contextlib.contextmanager
def silent_address():
    with socket.create_server((HOST, 0)) as listener, full_queue(listener):
        yield f"{HOST}:{listener.getsockname()[1]}"


@contextlib.contextmanager
def silenced(proxy):
    """The FaultProxy passes nothing on its open connections, and answers no new one."""
    proxy.stall()
    try:
        with proxy.doors_shut(), full_queue(proxy._listener):
            yield
    finally:
        proxy.flow()
