"""Waits for states that nothing announces."""

import threading
import time

LIMIT_S = 60
PATIENT_ETCDCTL = {"ETCDCTL_DIAL_TIMEOUT": f"{LIMIT_S}s", "ETCDCTL_COMMAND_TIMEOUT": f"{LIMIT_S}s"}
"""Variables for etcdctl, which otherwise waits 2 s for a connection and 5 s for an answer."""


def until(condition, limit_s=LIMIT_S):
    """Repeat the check until it holds; returns what it has found."""
    deadline, pause = time.monotonic() + limit_s, threading.Event()
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition did not become true in time"
        pause.wait(0.003)
    return found
