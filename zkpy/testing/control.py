"""The line between a test and the process of its server.

It is a socket pair whose other end the process inherits, so only the test can use it.  A command
is one line, and so is its answer:

    advance MS PINGED [N ...]  the clock moves by MS; with PINGED=1, connected clients count as
                               heard from; a leader answers once the members N have answered it
    shut                       cut off all clients, and refuse new connections
    open                       accept clients again
"""

import socket
from typing import Final

ANSWER_S: Final = 60.0
DONE: Final = "done"


class ServerSilent(Exception):
    """The server's process gave no answer: it has ended, or is frozen."""


class Line:
    """The test's end."""

    def __init__(self) -> None:
        self._ours, self.theirs = socket.socketpair()
        self._ours.settimeout(ANSWER_S)

    def ask(self, *words: object) -> None:
        """Give a command, and wait until it is carried out."""
        answer = b""
        try:
            self._ours.sendall(" ".join(map(str, words)).encode() + b"\n")
            while not answer.endswith(b"\n"):
                piece = self._ours.recv(4096)
                if not piece:
                    break
                answer += piece
        except OSError as why:
            raise ServerSilent(f"the server does not answer ({why})") from None
        if answer.decode().strip() != DONE:
            raise ServerSilent(f"the server ended: {answer.decode().strip() or 'see its log'}")

    def close(self) -> None:
        self._ours.close()
        self.theirs.close()
