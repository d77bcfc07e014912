"""Where the registrations of Consul's clients are in the tree.

    BASE/<service>/<id>                       an instance, for all clients: there while it may be
                                              called, in Curator's format
    /zkpy/catalog/<service>/<id>              what a client registered over HTTP; <address>%2F<id>
                                              if another machine has the id, too
    /zkpy/catalog/<service>/<id>:<check>      there while the check was heard from within its TTL:
                                              an ephemeral of a session whose timeout is the TTL

    /zkpy/catalog/:nodes/<node>%2F            a machine with a description or checks of its own

Below /zkpy/catalog, names are percent-encoded, so that each is one znode's name.  One parent for
each service is what keeps an answer's index apart from changes of other services.
"""

import re
from typing import Final
from urllib.parse import quote, unquote

RECORDS: Final = "/zkpy/catalog"
_BELOW: Final = RECORDS + "/"
NODES: Final = ":nodes"
NAME_MAX: Final = 512
"""The characters of a name or an id."""
_PLAIN: Final = re.compile(r"[A-Za-z0-9_.~:-]*")


def _escape(name: str) -> str:
    """Percent-encode a name.  `quote` is slow, and most names have a colon to encode at most."""
    return name.replace(":", "%3A") if _PLAIN.fullmatch(name) else quote(name, safe="")


def instance_path(base: str, service: str, id: str) -> str:
    return f"{base}/{service}/{node_of(id)}"


def node_of(id: str) -> str:
    """The name of an instance's znode."""
    return id.replace("/", "%2F")


def departures_path(base: str, service: str) -> str:
    """Where `recipes.registry` looks for instances that left on purpose."""
    return f"/zkpy/departed{base}/{service}"


def records_path(service: str) -> str:
    """Machines are registered like instances of a service without a name."""
    return f"{RECORDS}/{_escape(service) or NODES}"


def record_path(service: str, id: str) -> str:
    return f"{records_path(service)}/{_escape(id)}"


def machine_path(node: str) -> str:
    return record_path("", f"{node}/")


def lease_path(service: str, id: str, check: str) -> str:
    return f"{record_path(service, id)}:{_escape(check)}"


def is_record(path: str) -> bool:
    """Whether it is the place of a registration, and not of a lease."""
    return is_of_service(path) and ":" not in path.rpartition("/")[2]


def is_of_service(path: str) -> bool:
    """Whether it is the place of a registration or of one of its leases."""
    return path.startswith(_BELOW) and path.count("/") == 4


def record_of(path: str) -> str:
    """The place of that registration."""
    above, _, name = path.rpartition("/")
    return f"{above}/{name.partition(':')[0]}"


def service_of(path: str) -> str:
    """The service whose registrations are at `path`, or below it."""
    name = path.removeprefix(_BELOW).partition("/")[0]
    return "" if name == NODES else unquote(name)
