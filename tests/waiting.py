"""The one rule for waiting: look again until a condition holds, for up to a minute.

The limit only ends a test that would hang.  No test passes or fails by how quick the machine is.
"""

import time

LIMIT_S = 60
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.002, 0.05
"""Pauses grow, so that a test leaves the processor to the servers that it waits for."""
PATIENT_ETCDCTL = {"ETCDCTL_DIAL_TIMEOUT": f"{LIMIT_S}s", "ETCDCTL_COMMAND_TIMEOUT": f"{LIMIT_S}s"}
"""Variables for etcdctl, which otherwise waits 2 s for a connection and 5 s for an answer."""


def until(condition, limit_s=LIMIT_S, explain=str):
    """Return the first true value of `condition`.  A failure shows what `explain` returns."""
    began = time.monotonic()
    while not (found := condition()):
        waited_s = time.monotonic() - began
        assert waited_s < limit_s, f"the condition did not hold within {limit_s} s\n{explain()}"
        time.sleep(min(FIRST_PAUSE_S + waited_s / 20, LONGEST_PAUSE_S))
    return found
