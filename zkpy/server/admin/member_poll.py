"""Asks the other members how they are, while a page of the console is open.

It sends the four-letter word `srvr` to their client ports, as any client may.  Every release and
Apache ZooKeeper answer it, so nothing new is said between members.
"""

import asyncio
import re
from typing import Final

import attrs

from zkpy.admin.fourletter import NOT_SERVING
from zkpy.admin.view import ServerView
from zkpy.base.words import read_version
from zkpy.console.members import Answer, find_places

TIMEOUT_S: Final = 1.5
ANSWER_BYTES_MAX: Final = 4096
_FIELD: Final = re.compile(r"^(Mode|Zxid|Connections|Zookeeper version): (.+)$", re.MULTILINE)


class MemberPoll:
    """`ask` asks them all; the attributes have what they said last."""

    def __init__(self) -> None:
        self.answers: dict[int, Answer] = {}
        self.settled = 0
        """The last zxid anywhere in the round before: each member should have it by now."""
        self._furthest = 0
        """The same in this round."""

    async def ask(self, view: ServerView) -> None:
        places = find_places(view)
        places.pop(view.status.server_id, None)
        found = await asyncio.gather(*(ask(*place) for place in places.values()))
        before, self.answers = self.answers, {}
        for sid, answer in zip(places, found, strict=True):
            if answer is not None:
                self.answers[sid] = _since(before.get(sid), answer, view.wall_ms)
        self.settled = self._furthest
        zxids = [answer.zxid for answer in self.answers.values()]
        self._furthest = max([view.status.zxid, *zxids])


def _since(before: Answer | None, answer: Answer, now_ms: int) -> Answer:
    """Note when the state was first seen; the first answer may be older than the page."""
    if before is None:
        return answer
    same = (before.reached, before.mode) == (answer.reached, answer.mode)
    return attrs.evolve(answer, since_ms=before.since_ms if same else now_ms)


async def ask(host: str, port: int) -> Answer | None:
    try:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection(host, port)
            try:
                writer.write(b"srvr")
                said = await _read_all(reader)
            finally:
                writer.close()
    except (OSError, UnicodeError):  # TimeoutError included; no valid host name
        return Answer(reached=False)
    return read_answer(said.decode("utf-8", "replace"))


async def _read_all(reader: asyncio.StreamReader) -> bytes:
    said = b""
    while len(said) < ANSWER_BYTES_MAX and (more := await reader.read(ANSWER_BYTES_MAX)):
        said += more
    return said


def read_answer(text: str) -> Answer | None:
    """None if it says nothing of the member, for example because the word is not allowed there."""
    found = dict(_FIELD.findall(text))
    if "Mode" in found:
        zxid, connections = found.get("Zxid", "0"), found.get("Connections", "1")
        clients = int(connections) - 1  # without the connection of this question
        version = read_version(found.get("Zookeeper version", ""))
        return Answer(found["Mode"], int(zxid, 0), clients, version=version)
    if text.startswith(NOT_SERVING):
        return Answer(why=text.removeprefix(NOT_SERVING).strip())
    return None
