"""Which requests the console answers: those of its own page, or of a program on purpose.

Any web page can make a browser send requests to this machine.  Three rules keep those out:

- The body is `application/json`.  A browser sends that for another site only after it has asked
  the server by OPTIONS, which is refused.
- The browser's own headers say that the request comes from this site: `Sec-Fetch-Site`, or the host
  in `Origin` where the connection is not trusted with the first.
- The host that a browser names can only be this server.  Else another site's name could point
  here, and its page would be this site to the browser.

What a request may read and change is decided by ACLs, as for every client.
"""

from collections.abc import Callable, Iterable
from typing import Final

from zkpy.base.web import JSON, Request
from zkpy.base.web_pages import FOREIGN_HOST, is_own_host, may_be_from_browser

OTHER_HOST: Final = FOREIGN_HOST
OTHER_SITE: Final = "the console answers its own page alone, not those of other sites"
NO_JSON: Final = "the console takes a POST with a body of the type application/json"


def find_refusal(
    request: Request, host: str, members: Callable[[], Iterable[str]]
) -> tuple[int, str] | None:
    """Status and reason; None if the request is to be answered.

    `host` is the name or address that the port listens on, `members` returns the names of
    all servers."""
    headers = request.headers
    named = headers.get("host", "")
    if may_be_from_browser(request) and not is_known_host(named, host, members):
        return 403, OTHER_HOST
    if not _is_own_page(headers.get("sec-fetch-site"), headers.get("origin"), named):
        return 403, OTHER_SITE
    if headers.get("content-type", "").partition(";")[0].strip().lower() != JSON:
        return 415, NO_JSON
    return None


def is_known_host(header: str, host: str, members: Callable[[], Iterable[str]]) -> bool:
    """Whether a `Host` header can only mean a server of this ensemble."""
    return is_own_host(header, (host, *members()))


def _is_own_page(fetch_site: str | None, origin: str | None, host: str) -> bool:
    """A proxy may translate `Host`, so `Origin` counts only without `Sec-Fetch-Site`."""
    if fetch_site is not None:
        return fetch_site == "same-origin"
    return origin is None or origin.partition("://")[2].lower() == host.lower()
