"""Lists of URLs, as etcd's flags have them: `https://127.0.0.1:2379,https://10.0.0.1:2379`."""

from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

import attrs

from zkpy.base import config_values
from zkpy.base.hosts import ANY_ADDRESS, ANY_IPV4, check_host, is_any_address, join_address
from zkpy.base.membership import ClientAddress, PeerAddress

FORM: Final = "must be URLs with host and port, such as https://10.0.0.1:2379"


@attrs.frozen
class Url:
    address: ClientAddress
    tls: bool

    def __str__(self) -> str:
        place = join_address(self.address.host or ANY_IPV4, self.address.port)
        return f"{'https' if self.tls else 'http'}://{place}"

    @property
    def is_reachable(self) -> bool:
        """Whether it names a place to connect to, and not only one to listen on."""
        return self.address.host != ANY_ADDRESS and self.address.port != 0


def parse_url(text: str) -> Url:
    """As in etcd, both 0.0.0.0 and [::] stand for all addresses of IPv4 and IPv6."""
    try:
        parts = urlsplit(text)
        host, port = parts.hostname, parts.port
    except ValueError:
        raise ValueError(FORM) from None
    if parts.scheme in ("unix", "unixs"):
        raise ValueError(f"{FORM}: zkpy has no Unix sockets")
    has_more = parts.path.strip("/") or parts.query or parts.fragment or parts.username
    if parts.scheme not in ("http", "https") or not host or port is None or has_more:
        raise ValueError(FORM)
    host = ANY_ADDRESS if is_any_address(host) else check_host(host)
    return Url(ClientAddress(host, port), parts.scheme == "https")


def parse_urls(text: str) -> tuple[Url, ...]:
    return tuple(dict.fromkeys(map(parse_url, config_values.names(text))))


def to_peer_addresses(urls: Iterable[Url]) -> tuple[PeerAddress, ...]:
    """The port of a peer URL is both the quorum port, for TCP, and the election port, for UDP."""
    return tuple(PeerAddress(url.address.host, url.address.port, url.address.port) for url in urls)


def to_peer_urls(addresses: Iterable[PeerAddress], tls: bool) -> tuple[Url, ...]:
    return tuple(Url(ClientAddress(each.host, each.quorum_port), tls) for each in addresses)
