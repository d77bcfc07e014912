"""The members of the ensemble as Consul's servers, and the requests that ask about them.

These requests need neither a leader nor the catalog: many programs repeat one of them until there
is a leader.
"""

from typing import Any, Final

import attrs

from zkpy.base.hosts import join_address
from zkpy.consul.filters import filter_of
from zkpy.consul.query import Query

VERSION: Final = "1.20.0"
"""The version of Consul whose API this is.  Clients compare it before they use a feature."""
DATACENTER: Final = "dc1"
"""The default name of a data centre."""


@attrs.frozen
class Server:
    """A member of the ensemble."""

    name: str
    host: str
    port: int

    @property
    def address(self) -> str:
        return join_address(self.host, self.port)


@attrs.frozen(cache_hash=True)
class Servers:
    version: str
    me: Server
    servers: tuple[Server, ...]
    leader: str = ""
    """The leader's address; "" without a leader."""
    datacenter: str = DATACENTER
    others: tuple[str, ...] = ()
    """The names of other data centres."""


def agent(query: Query, ensemble: Servers, machine: str) -> dict[str, Any]:
    """The client's machine stands for its agent, and its services are on the node of that name."""
    is_leader = ensemble.leader == ensemble.me.address
    return {
        "Config": {
            "Datacenter": ensemble.datacenter,
            "PrimaryDatacenter": ensemble.datacenter,
            "NodeName": machine,
            "NodeID": "",
            "Revision": "",
            "Server": True,
            "Version": VERSION,
            "BuildDate": "1970-01-01T00:00:00Z",
        },
        "DebugConfig": {},
        "Coord": None,
        "Member": _show_agent(machine, ensemble),
        "Meta": {"zkpy": ensemble.version},
        "Stats": {
            "consul": {
                "leader": str(is_leader).lower(),
                "leader_addr": ensemble.leader,
                "server": "true",
            }
        },
        "xDS": {"Ports": {"Plaintext": -1, "TLS": -1}},
    }


def members(query: Query, ensemble: Servers, machine: str) -> list[dict[str, Any]]:
    """The servers, and the client's own agent, which is no member between data centres."""
    shown = [_show_member(server, ensemble) for server in ensemble.servers]
    if query.flag("wan"):
        shown = [{**each, "Name": f"{each['Name']}.{ensemble.datacenter}"} for each in shown]
    else:
        shown.append(_show_agent(machine, ensemble))
    test = filter_of(query)
    return [each for each in shown if test is None or test(each)]


def _show_agent(machine: str, ensemble: Servers) -> dict[str, Any]:
    return _show_member(Server(machine, machine, ensemble.me.port), ensemble, "node")


def _show_member(server: Server, ensemble: Servers, role: str = "consul") -> dict[str, Any]:
    about = {"dc": ensemble.datacenter, "role": role, "build": VERSION}
    return {
        "Name": server.name,
        "Addr": server.host,
        "Port": server.port,
        "Tags": about | {"zkpy": ensemble.version},
        "Status": 1,
    }


def datacenters(query: Query, ensemble: Servers, machine: str) -> list[str]:
    return [ensemble.datacenter, *ensemble.others]


def leader(query: Query, ensemble: Servers, machine: str) -> str:
    return ensemble.leader


def peers(query: Query, ensemble: Servers, machine: str) -> list[str]:
    return [server.address for server in ensemble.servers]
