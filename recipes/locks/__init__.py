"""Locks with fencing tokens, which tell a holder when it must not act any more."""

from zkpy.recipes.locks.base import Queued
from zkpy.recipes.locks.guard import (
    Guard,
    GuardedTransaction,
    LockLostError,
    LockSuspendedError,
    NotHeldError,
)
from zkpy.recipes.locks.hold import HoldState
from zkpy.recipes.locks.lock import Lock, ReadLock, WriteLock
from zkpy.recipes.locks.names import LockError, MixedContendersError
from zkpy.recipes.locks.semaphore import Semaphore
from zkpy.recipes.shared.wait import TimeUp

__all__ = [
    "Guard",
    "GuardedTransaction",
    "HoldState",
    "Lock",
    "LockError",
    "LockLostError",
    "LockSuspendedError",
    "MixedContendersError",
    "NotHeldError",
    "Queued",
    "ReadLock",
    "Semaphore",
    "TimeUp",
    "WriteLock",
]
