"""Sends a request of the console to the site of a protocol, without a socket."""

from collections.abc import AsyncIterator, Awaitable, Mapping

from zkpy.base.web import Request, Site
from zkpy.console.tree import Refused, Rest


async def send_inside(
    site: Site,
    outer: Request,
    rest: Rest,
    method: str,
    target: str,
    headers: Mapping[str, str],
    body: bytes,
) -> tuple[int, bytes]:
    """The status and the body of the site's answer.  The request comes from the client of `outer`,
    whose headers the console has checked already.  Raises Refused."""
    named = {"host": "localhost", **headers}
    request = Request(method, target, named, outer.on_loopback, outer.host, body)
    if body and len(body) > site.body_bytes_max(request):
        raise Refused(413, "That is more data than this protocol's port takes.")
    answer = site.answer(request)
    response = await answer if isinstance(answer, Awaitable) else answer
    if isinstance(response.body, bytes):
        return response.status, response.body
    assert not isinstance(response.body, AsyncIterator), "the console opens no streams"
    pieces = []
    for piece in response.body:
        pieces.append(piece)
        await rest()
    return response.status, b"".join(pieces)
