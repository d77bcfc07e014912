"""`Target`: where an instance takes HTTP requests, by its address, ports and URI (pure)."""

import functools
import ipaddress
import re
from typing import Final
from urllib.parse import urlsplit

import attrs

from zkpy.recipes.registry.instance import SSL_URI, URI, ServiceInstance

HTTP, HTTPS = "http", "https"
PORTS: Final = {HTTP: 80, HTTPS: 443}
NAME: Final = re.compile(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?")

LOCATION: Final = re.compile(r"(?P<origin>(?:https?:)?//(?P<host>[^/?#]*))?(?P<rest>.*)")


class NotHttpError(ValueError):
    """The instance takes no HTTP requests."""


@attrs.frozen
class Target:
    scheme: str
    host: str
    port: int
    base: str = ""
    """The path under which the instance has the service, without a slash at its end."""

    @property
    def url(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}{self.base}"

    def place(self, location: str, name: str = "") -> str:
        """A redirect's Location as the callers of the service `name` see it: without `base`."""
        found = LOCATION.fullmatch(location) if self.base else None
        if found is None or (found["host"] is not None and found["host"].lower() != name.lower()):
            return location
        origin, rest = found["origin"] or "", found["rest"]
        if not rest.startswith(f"{self.base}/"):
            return location
        rest = rest[len(self.base) :]
        if not origin and rest.startswith("//"):  # Alone, that path would name another host.
            return f"//{name}{rest}" if name else location
        return f"{origin}{rest}"


def target_of(instance: ServiceInstance, scheme: str) -> Target:
    """The target for a URL with this scheme. https always stays https; http becomes https if the
    instance has nothing else. Raises NotHttpError."""
    if instance.uri not in (URI, SSL_URI) and instance.url:
        return _by_pattern(instance, scheme)
    if not instance.address or (instance.port is None and instance.ssl_port is None):
        raise NotHttpError(f"{_name(instance)} is registered without an address or a port")
    if not is_host(instance.address):
        raise NotHttpError(f"{_name(instance)}: {instance.address!r} is no host name or address")
    if instance.port is not None and scheme == HTTP:
        return Target(HTTP, instance.address, instance.port)
    port = instance.port if instance.ssl_port is None else instance.ssl_port
    assert port is not None
    return Target(HTTPS, instance.address, port)


def _by_pattern(instance: ServiceInstance, scheme: str) -> Target:
    """The instance gave its own URI, or one of Dubbo's protocols."""
    try:
        url = urlsplit(instance.url)
        usual, host = PORTS[url.scheme], url.hostname or ""
        port = url.port or usual
        if not is_host(host):
            raise ValueError("no host")
    except (ValueError, KeyError) as why:
        problem = f"takes no HTTP requests: its URI is {instance.url!r}"
        raise NotHttpError(f"{_name(instance)} {problem}") from why
    secure = scheme in (HTTPS, "wss") or url.scheme == HTTPS
    if secure and url.scheme == HTTP and instance.ssl_port is not None:
        port = instance.ssl_port
    return Target(HTTPS if secure else HTTP, host, port, url.path.rstrip("/"))


@functools.lru_cache(maxsize=1024)
def is_host(text: str) -> bool:
    """Whether it is a host name or an IP address, and nothing else."""
    if NAME.fullmatch(text):
        return True
    try:
        ipaddress.IPv6Address(text)
    except ValueError:
        return False
    return True


def _name(instance: ServiceInstance) -> str:
    return f"{instance.name}: instance {instance.id}"
