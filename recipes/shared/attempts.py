"""`Attempts` to connect, which may overlap.

A slow server looks like a silent one until it answers.  So each attempt runs in a thread, and goes
on while the client tries the next address.  The first one that succeeds is used.
"""

import math
from collections.abc import Callable
from typing import Any, Final

from zkpy.recipes.shared.clock import now
from zkpy.recipes.shared.dialing import Address

PENDING_MAX: Final = 2
"""Attempts to one address at a time.  Each counts towards a stalled server's `maxClientCnxns`."""


class Attempt:
    def __init__(self, host: str, address: Address) -> None:
        self.host = host
        self.address = address
        self.socket: Any = None
        self.asked_at: float | None = None
        """When it asked for a new session, if it did."""
        self.answer: Any = None
        self.error: BaseException | None = None
        self.ended_at = math.inf
        self._is_abandoned = False

    @property
    def has_ended(self) -> bool:
        return self.ended_at < math.inf

    def run(self, connect: Callable[[], Any], ask: Callable[[Any], Any] | None) -> None:
        try:
            self.socket = connect()
            if ask is not None and not self._is_abandoned:
                self.asked_at = now()
                self.answer = ask(self.socket)
        except BaseException as why:  # gevent's timeout is no Exception.
            self.error = why
        self.ended_at = now()
        if self._is_abandoned or self.error is not None:
            self.abandon()

    def abandon(self) -> None:
        """Close the socket, as soon as the attempt's thread has done with it."""
        self._is_abandoned = True
        if self.has_ended and self.socket is not None:
            self.socket.close()


class Attempts:
    """The attempts of one outage.  Only the connection's thread calls the methods."""

    def __init__(self, handler: Any) -> None:
        self._handler = handler
        self._attempts: list[Attempt] = []
        self._news = handler.event_object()

    def begin(
        self,
        host: str,
        address: Address,
        connect: Callable[[], Any],
        ask: Callable[[Any], Any] | None,
    ) -> Attempt:
        """`connect` returns a socket, on which `ask` gets a new session."""
        pending = [
            each for each in self._attempts if each.address == address and not each.has_ended
        ]
        if len(pending) >= PENDING_MAX:
            return pending[-1]
        attempt = Attempt(host, address)

        def run() -> None:
            attempt.run(connect, ask)
            self._news.set()

        self._attempts.append(attempt)
        try:
            self._handler.spawn(run)
        except RuntimeError:  # Python is exiting, or the process may have no more threads.
            run()
        return attempt

    def take(self, newest: Attempt, timeout: float) -> Attempt | None:
        """Wait for the success of any attempt.  Returns None if `newest` fails, or is too late."""
        deadline = now() + timeout
        while True:
            self._news.clear()
            for attempt in self._attempts:
                if attempt.has_ended and attempt.error is None:
                    self._attempts.remove(attempt)
                    return attempt
            left = deadline - now()
            if newest.error is not None or left <= 0:
                return None
            self._news.wait(left)

    def take_last(self, timeout: float) -> Attempt | None:
        """Like `take`, but wait until all attempts have failed."""
        for attempt in self._attempts:
            if winner := self.take(attempt, timeout):
                return winner
        return None

    def abandon_unused(self, age: float) -> None:
        """A server closes a connection that has lain unused through a long pause."""
        for attempt in list(self._attempts):
            if attempt.ended_at < now() - age:
                attempt.abandon()
                self._attempts.remove(attempt)

    def abandon_all(self) -> None:
        while self._attempts:
            self._attempts.pop().abandon()
