"""Sends the answers to four-letter words, long ones piece by piece."""

import logging
from collections.abc import Callable, Iterator
from functools import partial
from typing import Protocol

from zkpy.server.step_runner import StepRunner

log = logging.getLogger("zkpy.server")


class Asking(Protocol):
    """The connection that sent the word."""

    @property
    def is_open(self) -> bool: ...
    def hold(self) -> None: ...
    def send(self, data: bytes) -> None: ...
    def close(self) -> None: ...


class WordAnswers:
    def __init__(self, step_runner: StepRunner, answer: Callable[[str], Iterator[bytes]]) -> None:
        self._answer = answer
        self._step_runner = step_runner

    def send(self, link: Asking, word: str) -> None:
        """Answer and close.  A short answer leaves as one write, since clients such as kazoo read
        it with a single recv."""
        link.hold()  # nothing behind a word is read, and `stat` shows that
        pieces = self._answer(word)
        self._send_piece(link, _next(pieces), pieces)

    def _send_piece(self, link: Asking, piece: bytes | None, pieces: Iterator[bytes]) -> None:
        if not link.is_open:
            return
        following = _next(pieces)
        link.send(piece or b"")
        if following is None:
            link.close()
        else:
            self._step_runner.add(partial(self._send_piece, link, following, pieces))


def _next(pieces: Iterator[bytes]) -> bytes | None:
    """An error ends the answer, not the server: no client's request depends on it."""
    try:
        return next(pieces, None)
    except Exception:
        log.exception("cannot complete the answer to a four-letter word")
        return None
