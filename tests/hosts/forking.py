"""`python -m forking HOSTS KIND`: a program that forks while it holds a lock, and must keep it."""

import sys

if sys.argv[2] != "threads":
    from gevent import monkey

    monkey.patch_all()

import os
import time

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionClosedError

from zkpy.recipes.locks import HoldState, Lock
from zkpy.recipes.membership import ClusterMember, ClusterObserver

LIMIT_S = 60


def connect():
    handler = None
    if sys.argv[2] == "gevent-handler":
        from kazoo.handlers.gevent import SequentialGeventHandler

        handler = SequentialGeventHandler()
    client = KazooClient(sys.argv[1], timeout=20, handler=handler)
    client.start(LIMIT_S)
    return client


def as_child():
    """The child works for a while, so that any greenlets of its parent get their turns."""
    for refused in (client.start, Lock(client, "/free").acquire, lambda: client.create("/late")):
        with pytest.raises(ConnectionClosedError):
            refused()
    assert guard.state is HoldState.SUSPENDED
    for each in (connect(), stopped):
        each.start(LIMIT_S)
        for _ in range(30):
            with Lock(each, "/child"):
                assert not Lock(each, "/held").acquire(blocking=False)
        each.stop()
    lock.release()
    member.leave(None)
    observer.stop()
    client.stop()
    client.close()
    assert changes == []


client, stopped, changes = connect(), connect(), []
with Lock(stopped, "/before"):
    client.add_listener(changes.append)
stopped.stop()
lock = Lock(client, "/held")
with (
    lock as guard,
    ClusterMember(client, "/cluster", "parent") as member,
    ClusterObserver(client, "/cluster") as observer,
):
    asked = [client.get_async("/held") for _ in range(200)]
    if (child := os.fork()) == 0:
        try:
            as_child()
            os._exit(0)
        except BaseException as why:
            sys.excepthook(type(why), why, why.__traceback__)
            os._exit(1)
    stopped.start(LIMIT_S)
    while (ended := os.waitpid(child, os.WNOHANG))[0] == 0:
        for each in (client, stopped):
            each.get_async("/held").get(timeout=LIMIT_S)
        time.sleep(0.001)
    assert ended[1] == 0
    assert all(each.get(timeout=LIMIT_S) for each in asked)
    guard.create("/still-held")
    member.wait(LIMIT_S)
    observer.wait(lambda members: "parent" in members, LIMIT_S)
    assert changes == []
for each in (client, stopped):
    each.stop()
