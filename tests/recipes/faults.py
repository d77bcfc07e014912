"""Helpers of the recipes' tests: a play for each request, and waits for states without an event."""

import threading

from tests.waiting import until


def until_children(client, path, count):
    until(lambda: len(client.get_children(path)) == count)


def begun_since(before):
    """Threads that were started after `before` (`threading.enumerate()`). Threads of earlier tests
    may end in the meantime.  A client's timer ends with the client, and does not count."""
    new = [each for each in threading.enumerate() if each not in before]
    return [each for each in new if "_keep_time" not in each.name]


def meet_all(play, make, most):
    """Play once for each request, up to `most` times; returns how many plays met their fault.

    Watches that fire together cause one read, so plays differ in their number of requests."""
    for at in range(1, most + 1):
        fault = make(at)
        play(fault)
        if fault.seen is None:
            return at - 1
    return most
