"""The routes of Consul's API: which requests exist, who may send them, and what answers them.

The name of a route is that of its handler: `keys.read` is `Keys.read`.  `zkpy.server.consul.port`
says which object stands behind the first word.  Metrics use the same names.
"""

from enum import Enum
from typing import Final
from urllib.parse import unquote

from zkpy.consul.errors import Refusal, bad_request


class Rule(Enum):
    """What a client needs besides the login that the server may require."""

    NONE = "nothing more"
    READ_KEYS = "the right to read the key, by the ACLs at and below /zkpy/kv"
    WRITE_KEYS = "the right to write the key, by the same ACLs"
    EACH_OPERATION = "the right to read or write the key of each operation"
    SESSIONS = "the right to write /zkpy/kv"
    READ_SERVICES = "the right to read an instance's znode, or the answer leaves the instance out"
    WRITE_SERVICES = "the right to write the znodes of the registration"
    EVERYTHING = "to be the superuser, if any data of any protocol is protected"


class Route:
    def __init__(self, method: str, path: str, name: str, rule: Rule, needs: str = "") -> None:
        self.method: Final = method
        """HEAD is taken for GET, and POST for PUT."""
        self.path: Final = path
        """It ends with a slash if a name follows."""
        self.name: Final = name
        self.rule: Final = rule
        self.needs: Final = needs
        """What the name behind the path is, if it must not be empty."""
        self.is_read: Final = method == "GET"
        self.is_local: Final = path.startswith("/v1/agent/")
        """Whether an agent of Consul's answers by itself, for its own data centre."""


def _sees(path: str, name: str, needs: str = "") -> Route:
    return Route("GET", path, f"catalog.{name}", Rule.READ_SERVICES, needs)


def _changes(path: str, name: str, needs: str = "") -> Route:
    return Route("PUT", path, f"registrations.{name}", Rule.WRITE_SERVICES, needs)


ROUTES: Final = [
    Route("GET", "/v1/kv/", "keys.read", Rule.READ_KEYS),
    Route("PUT", "/v1/kv/", "keys.write", Rule.WRITE_KEYS),
    Route("DELETE", "/v1/kv/", "keys.delete", Rule.WRITE_KEYS),
    Route("PUT", "/v1/txn", "keys.transact", Rule.EACH_OPERATION),
    Route("PUT", "/v1/session/create", "sessions.create", Rule.SESSIONS),
    Route("PUT", "/v1/session/destroy/", "sessions.destroy", Rule.SESSIONS, "session"),
    Route("PUT", "/v1/session/renew/", "sessions.renew", Rule.SESSIONS, "session"),
    Route("GET", "/v1/session/info/", "sessions.info", Rule.NONE, "session"),
    Route("GET", "/v1/session/list", "sessions.list_all", Rule.NONE),
    Route("GET", "/v1/session/node/", "sessions.list_of_node", Rule.NONE, "node name"),
    _sees("/v1/catalog/services", "services"),
    _sees("/v1/catalog/service/", "instances", "service name"),
    _sees("/v1/catalog/nodes", "nodes"),
    _sees("/v1/catalog/node/", "node", "node name"),
    _sees("/v1/catalog/node-services/", "node_services", "node name"),
    _sees("/v1/catalog/connect/", "mesh_instances", "service name"),
    _sees("/v1/health/service/", "health", "service name"),
    _sees("/v1/health/checks/", "checks_of_service", "service name"),
    _sees("/v1/health/node/", "checks_of_node", "node name"),
    _sees("/v1/health/state/", "checks_in_state", "check state"),
    _sees("/v1/health/connect/", "mesh_instances", "service name"),
    _sees("/v1/health/ingress/", "mesh_instances", "service name"),
    _sees("/v1/internal/ui/services", "summaries"),
    _sees("/v1/agent/services", "agents_services"),
    _sees("/v1/agent/service/", "agents_service", "service ID"),
    _sees("/v1/agent/checks", "agents_checks"),
    _sees("/v1/agent/health/service/id/", "agents_health_by_id", "serviceID"),
    _sees("/v1/agent/health/service/name/", "agents_health_by_name", "service Name"),
    _sees("/targets", "targets"),
    _changes("/v1/catalog/register", "register_entity"),
    _changes("/v1/catalog/deregister", "deregister_entity"),
    _changes("/v1/agent/service/register", "register"),
    _changes("/v1/agent/service/deregister/", "deregister", "service ID"),
    _changes("/v1/agent/service/maintenance/", "maintain", "service ID"),
    _changes("/v1/agent/maintenance", "maintain_node"),
    _changes("/v1/agent/check/register", "register_check"),
    _changes("/v1/agent/check/deregister/", "deregister_check", "check ID"),
    _changes("/v1/agent/check/pass/", "succeed", "check ID"),
    _changes("/v1/agent/check/warn/", "warn", "check ID"),
    _changes("/v1/agent/check/fail/", "fail", "check ID"),
    _changes("/v1/agent/check/update/", "update", "check ID"),
    Route("GET", "/v1/snapshot", "port.send_backup", Rule.EVERYTHING),
    Route("PUT", "/v1/snapshot", "port.refuse_restore", Rule.NONE),
    Route("GET", "/v1/agent/self", "ensemble.agent", Rule.NONE),
    Route("GET", "/v1/agent/members", "ensemble.members", Rule.NONE),
    Route("GET", "/v1/catalog/datacenters", "ensemble.datacenters", Rule.NONE),
    Route("GET", "/v1/status/leader", "ensemble.leader", Rule.NONE),
    Route("GET", "/v1/status/peers", "ensemble.peers", Rule.NONE),
    Route("PUT", "/dns-query", "port.resolve", Rule.READ_SERVICES),
    Route("GET", "/", "port.greet", Rule.NONE),
]

_ABSENT: Final = {
    "agent": "there are no agents to administrate",
    "config": "there is no service mesh",
    "connect": "there is no service mesh",
    "coordinate": "there is no gossip, and so no coordinates",
    "discovery-chain": "there is no service mesh",
    "event": "there is no gossip, and so no events",
    "operator": "use zkpy's own commands",
    "query": "there are no prepared queries",
}
_ALSO: Final = {"HEAD": "GET", "POST": "PUT"}
_BY_PATH: Final = {
    path: {each.method: each for each in ROUTES if each.path.rstrip("/") == path}
    for path in {route.path.rstrip("/") for route in ROUTES}
}
_BEGINNINGS: Final = frozenset(
    [path.rsplit("/", cut)[0] for path in _BY_PATH for cut in range(path.count("/"))]
)
"""The paths of all routes, and their first segments."""


def _split(path: str) -> tuple[str, str]:
    """The longest path of a route that begins this path, and what follows its slash.  Slashes may
    be doubled, as they are behind an address that ends with one."""
    segments = path.split("/")
    found, behind, start = "", 1, ""
    for number in range(1, len(segments)):
        if segments[number]:
            start = f"{start}/{segments[number]}"
            if start not in _BEGINNINGS:
                break
            if start in _BY_PATH:
                found, behind = start, number + 1
    return found, "/".join(segments[behind:])


def find_route(method: str, path: str) -> tuple[Route, str]:
    """The route of a request, and the decoded name behind the route's path.  Raises Refusal."""
    try:
        path = unquote(path, errors="strict") if "%" in path else path
    except UnicodeDecodeError:
        raise bad_request("the path is not UTF-8: encode keys and names in UTF-8") from None
    if path and not path.startswith("/"):
        raise _missing(path)
    start, rest = _split(path)
    methods = _BY_PATH[start]
    route = methods.get(_ALSO.get(method, method))
    if not _takes_name(route or next(iter(methods.values()))) and rest.strip("/"):
        raise _missing(path)
    if route is None:
        raise Refusal(405, f"method {method} not allowed", allow=",".join(methods))
    if route.needs:
        rest = rest.lstrip("/")
        if not rest:
            raise bad_request(f"Missing {route.needs}")
    return route, rest


def _takes_name(route: Route) -> bool:
    return route.path.endswith("/") and route.path != "/"


def _missing(path: str) -> Refusal:
    """Many clients read 404 as "there is no such entry", so missing features get other statuses."""
    below = path.lstrip("/").removeprefix("v1/")
    feature = below.partition("/")[0]
    if feature == "acl":
        return Refusal(401, "ACL support disabled: access is governed by the ACLs of znodes")
    if feature in _ABSENT:
        return Refusal(501, f"zkpy does not have /v1/{below[:100]}: {_ABSENT[feature]}")
    return Refusal(404, "no such page: see docs/reference/consul.md")
