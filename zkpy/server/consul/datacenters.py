"""Other data centres: their own ensembles answer questions about them.

In: requests that name another data centre, and DNS questions.  Out: the answers of its catalog's
port.  `consulDatacenters` lists the members there.  If one does not answer, the next one is asked;
a change only if it has not been sent yet.

A request that was passed on is never passed on again: two ensembles that give each other a wrong
name would send it to and fro for ever.
"""

import asyncio
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Final

import attrs
import h11

from zkpy.base.membership import ClientAddress
from zkpy.base.web import TEXT, Request, Response
from zkpy.consul.errors import Refusal
from zkpy.server.http.client import NoAnswerError, send

AT_ONCE: Final = 1000
"""Requests under way; most are long polls.  Further ones are refused."""
ANSWER_BYTES_MAX: Final = 64 * 1024 * 1024
NO_MEMORY: Final = "the server has no memory for the answer of the other data centre: ask for less"
CONNECT_S: Final = 3.0
ANSWER_S: Final = 10.0
"""How long an answer may take, beyond the time that the client wants to wait for a change."""
DNS_S: Final = 2.0
"""The same for a DNS question: resolvers ask again after 5 s."""
PASSED_ON: Final = "x-zkpy-passed-on"
DNS_PATH: Final = "/dns-query"
"""Where the catalog's port takes DNS questions, as in RFC 8484.  With `?udp` it answers as over
UDP."""
_KEPT: Final = ("x-consul-token", "authorization", "accept")
"""Headers that are passed on."""
_SHOWN: Final = ("X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact")
"""Headers of an answer that are."""


@attrs.frozen
class _Answer:
    status: int
    headers: Mapping[str, str]
    body: bytes


class Datacenters:
    def __init__(
        self, others: Mapping[str, Sequence[ClientAddress]], bytes_max: int = ANSWER_BYTES_MAX
    ) -> None:
        """`bytes_max` is the memory for all answers that have begun to arrive."""
        self._others = {name: [*members] for name, members in others.items()}
        """Name -> its members; the one that answered last comes first."""
        self._asked = 0
        self._arrived = 0
        self._arrived_max = bytes_max

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(sorted(self._others))

    async def pass_on(self, name: str, request: Request, wait_ms: int) -> Response:
        """The answer of another data centre.  Raises Refusal."""
        if PASSED_ON in request.headers:
            raise Refusal(500, f'No path to datacenter "{name}": this data centre has another name')
        kept = {key: request.headers[key] for key in _KEPT if key in request.headers}
        answer = await self._ask(name, request, kept, ANSWER_S + wait_ms / 1000)
        shown = tuple(
            (key, answer.headers[key.lower()]) for key in _SHOWN if key.lower() in answer.headers
        )
        kind = answer.headers.get("content-type", TEXT)
        return Response(answer.status, kind, answer.body, headers=shown)

    async def ask_dns(self, name: str, message: bytes, over_udp: bool) -> bytes | None:
        """The answer to a DNS question; None if there is none."""
        target = DNS_PATH + ("?udp" if over_udp else "")
        request = Request("POST", target, {}, False, body=message)
        try:
            answer = await self._ask(name, request, {}, DNS_S)
        except Refusal:
            return None
        return answer.body if answer.status == HTTPStatus.OK else None

    async def _ask(
        self, name: str, request: Request, headers: Mapping[str, str], limit_s: float
    ) -> _Answer:
        members = self._others.get(name)
        if members is None:
            raise Refusal(500, f'No path to datacenter "{name}": see consulDatacenters')
        if self._asked >= AT_ONCE:
            raise Refusal(500, f"{AT_ONCE} requests to other data centres are under way")
        self._asked += 1
        try:
            async with asyncio.timeout(limit_s):
                return await self._ask_members(members, request, headers)
        except TimeoutError:
            raise Refusal(500, f'the data centre "{name}" does not answer in time') from None
        except (OSError, NoAnswerError, h11.ProtocolError) as why:
            raise Refusal(500, f'the data centre "{name}" does not answer: {why}') from None
        finally:
            self._asked -= 1

    async def _ask_members(
        self, members: list[ClientAddress], request: Request, headers: Mapping[str, str]
    ) -> _Answer:
        """Ask one after the other.  Raises the last failure."""
        last = members[-1]
        for member in [*members]:
            is_sent = False
            try:
                async with asyncio.timeout(CONNECT_S):
                    link = await asyncio.open_connection(member.host, member.port)
                is_sent = True
                answer = await self._exchange(*link, member, request, headers)
            except (OSError, NoAnswerError, h11.ProtocolError):  # a TimeoutError is an OSError
                if member is last or (is_sent and request.method not in ("GET", "HEAD")):
                    raise
            else:
                members.remove(member)
                members.insert(0, member)
                return answer
        raise NoAnswerError("it has no members")

    async def _exchange(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        member: ClientAddress,
        request: Request,
        headers: Mapping[str, str],
    ) -> _Answer:
        headers = {**headers, "host": str(member), PASSED_ON: "1"}
        method, body = request.method, bytearray()
        try:
            reply = await send(reader, writer, method, request.target, headers, request.body)
            async for piece in reply.body:
                body += piece
                self._arrived += len(piece)
                if len(body) > ANSWER_BYTES_MAX:
                    raise NoAnswerError(f"its answer has more than {ANSWER_BYTES_MAX} bytes")
                if self._arrived > self._arrived_max:
                    raise Refusal(503, NO_MEMORY)
            return _Answer(reply.status, reply.headers, bytes(body))
        finally:
            self._arrived -= len(body)
            writer.close()
