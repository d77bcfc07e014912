"""Host names and addresses, as people write them in settings and commands.

Nothing is looked up here: a name may be right and not resolve yet.
"""

import ipaddress
import re
from typing import Final

ANY_ADDRESS: Final = ""
"""Every address of the machine, IPv4 and IPv6: what zoo.cfg means by no address."""
ANY_IPV4: Final = "0.0.0.0"
NAME_MAX: Final = 253
LABEL_MAX: Final = 63
_STRANGE: Final = re.compile(r"[^\w.-]")
"""Characters that no host name has; underscores are common in container names."""


def parse_host(text: str) -> str:
    """An address to listen on; the wildcards of IPv6 stand for every address."""
    if not text:
        raise ValueError("must not be empty")
    host = text.removeprefix("[").removesuffix("]")
    return ANY_ADDRESS if host in ("::", "0:0:0:0:0:0:0:0", "*") else host


def check_host(host: str) -> str:
    """The host, if it can be a name or an address; else ValueError says what is wrong."""
    if is_address(host):
        return host
    if re.fullmatch(r"\d+(\.\d+){3}", host):
        raise ValueError(f'"{host}" is not an IPv4 address')
    strange = _STRANGE.search(host)
    if strange is not None:
        raise ValueError(f'"{host}" is not a host name: no name has "{strange[0]}" in it')
    labels = host.removesuffix(".").split(".")
    if "" in labels:
        raise ValueError(
            f'"{host}" is not a host name: a part between its dots is empty; was a variable '
            "of a template not set?"
        )
    if max(map(len, labels)) > LABEL_MAX or len(host) > NAME_MAX:
        raise ValueError(
            f'"{host}" is not a host name: it has {NAME_MAX} characters at most, and '
            f"{LABEL_MAX} between two dots"
        )
    if not host.isascii():
        try:
            host.encode("idna")  # as the look-up will
        except UnicodeError:
            raise ValueError(f'"{host}" is not a host name') from None
    return host


def is_address(host: str) -> bool:
    """Whether it is an address, IPv4 or IPv6, and not a name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_any_address(host: str) -> bool:
    """Whether it stands for all addresses of a machine: one can listen there, and not call it."""
    return is_address(host) and ipaddress.ip_address(host).is_unspecified


def join_address(host: str, port: int) -> str:
    """`host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_loopback(host: str) -> bool:
    """Whether only this machine reaches it; names are not looked up."""
    if is_address(host):
        return ipaddress.ip_address(host).is_loopback
    name = host.lower().removesuffix(".")
    return name == "localhost" or name.endswith(".localhost")
