"""Keeps foreign web pages away from the HTTP ports, and lets programs in.

Any web page can make a browser send requests to this machine, so each site keeps two rules:

- A browser's request over loopback must name a host that can only be this server
  (`names_foreign_host`).  Otherwise a page could point its own name at 127.0.0.1 and read the
  answers.  A program may name any host, as proxies do.
- A browser's request that changes something is refused, unless a page of this server has sent it
  (`is_from_browser`).
"""

import ipaddress
import re
import socket
from collections.abc import Callable, Iterable
from typing import Final

from zkpy.base.web import Request

FOREIGN_HOST: Final = (
    "a browser must reach this port by localhost, an address or a name of this server; add other "
    "names, such as that of a proxy, to httpHostNames in zoo.cfg"
)
_SENT_WITH_CHANGES: Final = ("origin", "referer", "sec-fetch-site")
"""A browser sends at least one of these headers with a POST, and a page cannot prevent that."""
_PRIVATE_DOMAINS: Final = ("localhost", "*.localhost", "*.consul")
"""No public name server answers for these names.  zkpy's own DNS hands out the last."""
_NAME_FILES: Final = ("/etc/hosts", "/etc/resolv.conf")
_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[^\[\]]*)\]|(?P<host>[A-Za-z0-9._-]*))(?::[0-9]*)?")


def is_from_browser(request: Request) -> bool:
    """Whether a browser sent this request, whose method is neither GET nor HEAD."""
    return not request.headers.keys().isdisjoint(_SENT_WITH_CHANGES)


def may_be_from_browser(request: Request) -> bool:
    """Whether a browser may have sent this request, whatever its method.

    A page can send a GET to its own site without the headers of `is_from_browser`, and in Firefox
    with another User-Agent.  It can change Accept-Language, but cannot remove it.  Node.js sends
    that header, too, but with Sec-Fetch-Mode, which a browser only sends with Sec-Fetch-Site."""
    headers = request.headers
    return (
        is_from_browser(request)
        or headers.get("user-agent", "").startswith("Mozilla/")
        or ("accept-language" in headers and "sec-fetch-mode" not in headers)
    )


def names_foreign_host(request: Request, names: Iterable[str]) -> bool:
    """Whether the request breaks the first rule.  `names` are `Config.own_names`."""
    return (
        request.on_loopback
        and may_be_from_browser(request)
        and not is_own_host(request.headers.get("host", ""), names)
    )


def is_own_host(header: str, names: Iterable[str]) -> bool:
    """Whether a `Host` header can only mean this server.  An address can, since a page can only
    point a name elsewhere.  HTTP/1.0 may omit the header, but no browser does."""
    found = _HOST.fullmatch(header)
    if found is None:
        return False
    if found["ipv6"] is not None:
        return _is_address(found["ipv6"], ipaddress.IPv6Address)
    named = found["host"].lower().removesuffix(".")
    return (
        not named
        or _is_address(named, ipaddress.IPv4Address)
        or any(_matches(named, each) for each in (*_PRIVATE_DOMAINS, *names))
        or _is_this_machine(named)
    )


def _matches(named: str, pattern: str) -> bool:
    pattern = pattern.lower().removesuffix(".")
    return named.endswith(pattern[1:]) if pattern.startswith("*") else named == pattern


def _is_this_machine(named: str) -> bool:
    """The machine's full name is in /etc/hosts, or ends with a domain in /etc/resolv.conf.  To ask
    a name server instead could stall the event loop."""
    own = socket.gethostname().lower()
    short, _, domain = named.partition(".")
    if short != own.partition(".")[0]:
        return False
    if named == own or not domain:
        return True
    hosts, resolver = map(_read_lines, _NAME_FILES)
    return any(named in words and short in words for words in hosts) or any(
        words[0] in ("search", "domain") and domain in words[1:] for words in resolver
    )


def _read_lines(path: str) -> list[list[str]]:
    """The words of each line that has some."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            lines = [line.partition("#")[0].lower().split() for line in file]
    except OSError:
        return []
    return [[word.removesuffix(".") for word in words] for words in lines if words]


def _is_address(text: str, kind: Callable[[str], object]) -> bool:
    try:
        kind(text)
    except ValueError:
        return False
    return True
