"""Answers Consul's read requests from the catalog.

In: a query and a view.  Out: what to send as JSON, with its index.  `Route.topic` says which
changes can give a query a new answer, so that a long poll sleeps through all others.  Answers about
services may be long, and are made in steps.
"""

import re
from bisect import insort
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeVar
from urllib.parse import parse_qsl, unquote

import attrs

from zkpy.base.hosts import join_address
from zkpy.consul import consul_json
from zkpy.consul.catalog.definitions import CRITICAL, PASSING, STATUSES, WARNING, Service
from zkpy.consul.catalog.model import DATACENTER, SESSION, Catalog, Entry, Health
from zkpy.consul.durations import parse_ms
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.filters import compile_filter
from zkpy.consul.steps import Steps, add_keys, collect, encode, finish, in_parts, sort, use_up
from zkpy.state.acl import Identity
from zkpy.state.tree import DataTree

_T = TypeVar("_T")
WAIT_MS: Final = 300_000
WAIT_MAX_MS: Final = 600_000
"""How long a blocking query waits, and how long it may ask for, as in Consul."""
SERVERS: Final = "consul"
"""The service under which Consul lists its own servers."""
EVERYTHING: Final = ""
"""The topic of answers about all services."""
PARAMETERS_MAX: Final = 200
NOT_PASSING: Final = {PASSING: 200, WARNING: 429, CRITICAL: 503}


@attrs.frozen
class Server:
    """A member of the ensemble."""

    name: str
    host: str
    port: int

    @property
    def address(self) -> str:
        return join_address(self.host, self.port)


@attrs.frozen
class Servers:
    version: str
    me: Server
    servers: tuple[Server, ...]
    leader: str = ""
    """Its address; "" without a leader."""
    datacenter: str = DATACENTER
    others: tuple[str, ...] = ()
    """The names of other data centres."""


@attrs.frozen
class View:
    """What a request may see."""

    catalog: Catalog
    tree: DataTree
    identities: tuple[Identity, ...]
    ensemble: Servers
    machines: tuple[str, ...] = ()
    """The names of the client's machine, for requests to the agent there."""

    def read(self, name: str) -> Steps[tuple[int, list[Entry]]]:
        """The index of an answer about a service, and its instances."""
        index, found = yield from self.catalog.read(self.tree, name, self.identities)
        if name.lower() == SERVERS:
            found = [*self.servers(), *found]
        return index, found

    def servers(self) -> list[Entry]:
        """The members of this ensemble."""
        return [_server_entry(each, self.ensemble.datacenter) for each in self.ensemble.servers]

    def entries(self, name: str) -> list[Entry]:
        """The instances alone, at once."""
        return finish(self.read(name))[1]

    def everything(self) -> Steps[list[Entry]]:
        names = yield from self.catalog.names(self.tree)
        if SERVERS not in names:
            insort(names, SERVERS)
        found = []
        for name in names:
            _, entries = yield from self.read(name)
            found += entries
        return found


def _server_entry(server: Server, datacenter: str) -> Entry:
    service = Service(SERVERS, SERVERS, server.host, server.port)
    check = Health(
        SESSION, "Serf Health Status", PASSING, "a member of this ensemble", is_nodes=True
    )
    return Entry(service, (check,), False, 1, 1, server.name, datacenter=datacenter)


@attrs.frozen
class Query:
    path: str
    """Below /v1/, decoded."""
    parameters: Mapping[str, tuple[str, ...]]
    index: int = 0
    """The client has seen the answer with this index; 0: answer at once."""
    wait_ms: int = WAIT_MS
    is_stale: bool = False
    is_consistent: bool = False

    def first(self, name: str) -> str:
        return self.parameters.get(name, ("",))[0]

    def flag(self, name: str) -> bool:
        """A parameter without a value is on."""
        if name not in self.parameters:
            return False
        value = self.first(name)
        if value in ("", "1", "t", "T", "true", "True", "TRUE"):
            return True
        if value in ("0", "f", "F", "false", "False", "FALSE"):
            return False
        raise bad_request(f"Invalid value for ?{name}")


@attrs.frozen
class Answer:
    content: Any
    """For JSON; a list of bytes when that is written."""
    index: int = 0
    """0 if the answer cannot be waited for."""
    status: int = 200


def parse_query(target: str) -> Query:
    """A request's target, `/v1/...?...`.  Raises Refusal."""
    path, _, text = target.partition("?")
    try:
        pairs = parse_qsl(text, keep_blank_values=True, max_num_fields=PARAMETERS_MAX)
    except ValueError:
        raise bad_request(f"a request may have {PARAMETERS_MAX} parameters") from None
    found: dict[str, tuple[str, ...]] = {}
    for name, value in pairs:
        found[name] = (*found.get(name, ()), value)
    query = Query(unquote(path).removeprefix("/v1/"), found)
    return attrs.evolve(
        query,
        index=parse_whole(query.first("index"), "Invalid index"),
        wait_ms=_parse_wait(query.first("wait")),
        is_stale="stale" in found,
        is_consistent="consistent" in found,
    )


def parse_whole(text: str, refusal: str) -> int:
    """A number of 64 bits; 0 for an empty text.  Raises Refusal."""
    if text and not (text.isascii() and text.isdigit() and len(text) <= 20 and int(text) < 2**64):
        raise bad_request(refusal)
    return int(text or 0)


def _parse_wait(text: str) -> int:
    try:
        return min(parse_ms(text), WAIT_MAX_MS) or WAIT_MS
    except ValueError:
        raise bad_request("Invalid wait time") from None


def check_query(query: Query) -> None:
    """Refuse what would have to be ignored.  Raises Refusal."""
    if query.is_stale and query.is_consistent:
        raise bad_request("Cannot specify ?stale with ?consistent, conflicting semantics.")
    for name in ("ns", "partition", "sg"):
        if query.first(name) not in ("", "default"):
            raise bad_request(f'Invalid query parameter: "{name}": there is one namespace here')


# --- catalog


def _datacenters(query: Query, view: View, rest: str) -> Answer:
    return Answer([view.ensemble.datacenter, *view.ensemble.others])


def _services(query: Query, view: View, rest: str) -> Steps[Answer]:
    index, test = view.catalog.latest, _filter(query)
    tags: dict[str, Any] = {}
    for entry in use_up((yield from view.everything())):
        if test is None or test(consul_json.show_instance(entry)):
            yield from add_keys(tags.setdefault(entry.service.name, {}), entry.service.tags)
        yield
    for name, found in tags.items():
        tags[name] = yield from sort([*found])
        yield
    return Answer(tags, index)


def _instances(query: Query, view: View, name: str) -> Steps[Answer]:
    index, entries = yield from view.read(name)
    shown = yield from _show(query, entries, consul_json.show_instance, _has_tags(query))
    return Answer(shown, index)


def _nodes(query: Query, view: View, rest: str) -> Steps[Answer]:
    index, nodes = view.catalog.latest, (yield from _by_node(view))
    firsts = (entries[0] for entries in nodes.values())
    return Answer((yield from _show(query, firsts, consul_json.show_node)), index)


def _node(query: Query, view: View, name: str) -> Steps[Answer]:
    index, nodes = view.catalog.latest, (yield from _by_node(view))
    entries = nodes.get(name)
    if entries is None:
        return Answer(None, index)
    test = _filter(query)
    services = _keyed(each for each in entries if each.service.name and not each.server)
    kept = {}
    for id, entry in services.items():
        shown = consul_json.show_service(entry)
        if test is None or test(shown):
            kept[id] = shown
        yield
    return Answer({"Node": consul_json.show_node(entries[0]), "Services": kept}, index)


def _nothing(query: Query, view: View, name: str) -> Steps[Answer]:
    """There is no mesh, so no instance is a part of it."""
    _filter(query)
    index, _ = yield from view.read(name)
    return Answer([], index)


def _by_node(view: View) -> Steps[dict[str, list[Entry]]]:
    """Node -> its instances; the servers first."""
    machines = yield from view.catalog.machines(view.tree, view.identities)
    nodes = {each.node: [each] for each in view.servers()}
    others: list[str] = []
    for entry in (*machines, *(yield from view.everything())):
        if not entry.server:
            if entry.node not in nodes:
                insort(others, entry.node)
            nodes.setdefault(entry.node, []).append(entry)
        yield
    for node in others:
        nodes[node] = nodes.pop(node)  # to the end
        yield
    return nodes


def _keyed(entries: Iterable[Entry]) -> dict[str, Entry]:
    """Id -> instance.  Ids of ZooKeeper's clients are unique in their service alone."""
    found: dict[str, Entry] = {}
    for entry in entries:
        service = entry.service
        found[service.id if service.id not in found else f"{service.name}/{service.id}"] = entry
    return found


# --- health


def _health(query: Query, view: View, name: str) -> Steps[Answer]:
    index, entries = yield from view.read(name)
    has_tags, wants_passing = _has_tags(query), query.flag("passing")

    def is_wanted(entry: Entry) -> bool:
        return has_tags(entry) and (entry.status == PASSING or not wants_passing)

    return Answer((yield from _show(query, entries, consul_json.show_health, is_wanted)), index)


def _checks(query: Query, view: View, name: str) -> Steps[Answer]:
    index, entries = yield from view.read(name)
    return Answer((yield from _show_checks(query, _own_checks(entries))), index)


def _own_checks(entries: Iterable[Entry]) -> Iterable[tuple[Entry, Health]]:
    return ((entry, check) for entry in entries for check in entry.checks if not check.is_nodes)


def _state(query: Query, view: View, state: str) -> Steps[Answer]:
    index, nodes = view.catalog.latest, (yield from _by_node(view))
    wanted = STATUSES if state == "any" else (state,)
    checks = use_up((yield from _checks_of(nodes, lambda check: check.status in wanted)))
    return Answer((yield from _show_checks(query, checks)), index)


def _health_of_node(query: Query, view: View, name: str) -> Steps[Answer]:
    index, nodes = view.catalog.latest, (yield from _by_node(view))
    found = {name: nodes[name]} if name in nodes else {}
    checks = use_up((yield from _checks_of(found)))
    return Answer((yield from _show_checks(query, checks)), index)


def _checks_of(
    nodes: Mapping[str, list[Entry]], is_wanted: Callable[[Health], bool] = lambda _: True
) -> Steps[list[tuple[Entry, Health]]]:
    """Each wanted check of a node once.  This uses up the lists."""
    found = []
    for entries in nodes.values():
        for number, entry in enumerate(use_up(entries)):
            own = [check for check in entry.checks if not check.is_nodes or number == 0]
            found += [(entry, check) for check in own if is_wanted(check)]
            yield
    return found


def _summaries(query: Query, view: View, rest: str) -> Steps[Answer]:
    """Each service with the number of its instances and checks, as Consul's own UI reads them."""
    index, test = view.catalog.latest, _filter(query)
    found: dict[str, dict[str, Any]] = {}
    for entry in use_up((yield from view.everything())):
        if test is None or test(consul_json.show_health(entry)):
            name = entry.service.name
            if name not in found:
                checks = {f"Checks{status.title()}": 0 for status in STATUSES}
                found[name] = {"Name": name, "Tags": {}, "InstanceCount": 0, **checks}
            summary = found[name]
            summary["InstanceCount"] += 1
            summary["Tags"] |= dict.fromkeys(entry.service.tags)
            for check in entry.checks:
                summary[f"Checks{check.status.title()}"] += 1
        yield
    return Answer([{**each, "Tags": [*each["Tags"]]} for each in found.values()], index)


# --- agent


def _registered(view: View, service: str = "") -> Steps[list[Entry]]:
    """The instances that the client's machine has registered, of one service or of all: what the
    agent there would list."""
    if service:
        _, found = yield from view.read(service)
    else:
        found = yield from view.everything()
    own = (each if each.is_ours and each.service.is_on(view.machines) else None for each in found)
    return (yield from collect(own))


def _with_id(view: View, id: str) -> Steps[list[Entry]]:
    known = view.catalog.find_service(view.tree, view.machines, id)
    found = yield from _registered(view, known.name if known is not None else "")
    return [each for each in found if each.service.id == id]


def _agents_services(query: Query, view: View, rest: str) -> Steps[Answer]:
    found = yield from _registered(view)
    shown = yield from _show(query, found, consul_json.show_agents_service)
    return Answer({each["ID"]: each for each in shown})


def _agents_service(query: Query, view: View, id: str) -> Steps[Answer]:
    found = yield from _with_id(view, id)
    if not found:
        raise Refusal(404, f"unknown service ID: {id}")
    return Answer(consul_json.show_agents_service(found[0]))


def _agents_checks(query: Query, view: View, rest: str) -> Steps[Answer]:
    registered = yield from _registered(view)
    shown = yield from _show_checks(query, _own_checks(registered))
    return Answer({each["CheckID"]: each for each in shown})


def _agents_health(query: Query, view: View, rest: str) -> Steps[Answer]:
    """The status as an HTTP status, for load balancers."""
    by, _, wanted = rest.partition("/")
    if by not in ("id", "name") or not wanted:
        raise Refusal(404, "ask for /v1/agent/health/service/id/ID or .../name/NAME")
    found = yield from (_with_id if by == "id" else _registered)(view, wanted)
    if not found:
        return Answer({"AggregatedStatus": CRITICAL} if by == "id" else [], status=404)
    statuses = yield from collect(each.status for each in found)
    worst = max(set(statuses), key=(PASSING, WARNING, CRITICAL).index)
    shown = yield from collect(
        {
            "AggregatedStatus": each.shown_status,
            "Service": consul_json.show_agents_service(each),
            "Checks": [consul_json.show_check(each, check) for check in each.checks],
        }
        for each in found
    )
    return Answer(shown[0] if by == "id" else shown, status=NOT_PASSING[worst])


def _self(query: Query, view: View, rest: str) -> Answer:
    ensemble = view.ensemble
    is_leader = ensemble.leader == ensemble.me.address
    return Answer(
        {
            "Config": {
                "Datacenter": ensemble.datacenter,
                "PrimaryDatacenter": ensemble.datacenter,
                "NodeName": ensemble.me.name,
                "NodeID": "",
                "Revision": "",
                "Server": True,
                "Version": VERSION,
                "BuildDate": "1970-01-01T00:00:00Z",
            },
            "DebugConfig": {},
            "Coord": None,
            "Member": _member(ensemble.me, ensemble),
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
    )


VERSION: Final = "1.20.0"
"""The version of Consul whose API this is: clients compare it before they use a feature."""


def _member(server: Server, ensemble: Servers) -> dict[str, Any]:
    about = {"dc": ensemble.datacenter, "role": "consul", "build": VERSION}
    return {
        "Name": server.name,
        "Addr": server.host,
        "Port": server.port,
        "Tags": about | {"zkpy": ensemble.version},
        "Status": 1,
    }


def _members(query: Query, view: View, rest: str) -> Answer:
    ensemble = view.ensemble
    shown = [_member(server, ensemble) for server in ensemble.servers]
    if query.flag("wan"):
        shown = [{**each, "Name": f"{each['Name']}.{ensemble.datacenter}"} for each in shown]
    return Answer(shown)


def _leader(query: Query, view: View, rest: str) -> Answer:
    return Answer(view.ensemble.leader)


def _peers(query: Query, view: View, rest: str) -> Answer:
    return Answer([server.address for server in view.ensemble.servers])


# --- what queries have in common


def _wants_meta(query: Query) -> bool:
    """Whether only nodes with certain metadata are wanted: nodes have none here.  The same goes for
    services of other clusters."""
    return "node-meta" in query.parameters or bool(query.first("peer"))


def _has_tags(query: Query) -> Callable[[Entry], bool]:
    """Whether an instance has all tags that the query names, in any case, as in Consul."""
    wanted = {tag.lower() for tag in query.parameters.get("tag", ()) if tag}
    return lambda entry: not wanted or not wanted.difference(map(str.lower, entry.service.tags))


def _filter(query: Query) -> Callable[[Mapping[str, Any]], bool] | None:
    expression = query.first("filter")
    return compile_filter(expression) if expression.strip() else None


def _show(
    query: Query,
    items: Iterable[_T],
    show: Callable[[_T], dict[str, Any]],
    is_wanted: Callable[[_T], bool] = lambda _: True,
) -> Steps[list[dict[str, Any]]]:
    """Show the wanted items that the query's filter lets through."""
    test, found = _filter(query), []
    for each in () if _wants_meta(query) else items:
        if is_wanted(each):
            shown = show(each)
            if test is None or test(shown):
                found.append(shown)
        yield
    return found


def _show_checks(
    query: Query, checks: Iterable[tuple[Entry, Health]]
) -> Steps[list[dict[str, Any]]]:
    return (yield from _show(query, checks, lambda each: consul_json.show_check(*each)))


@attrs.frozen
class Route:
    answer: Callable[[Query, View, str], Answer | Steps[Answer]]
    names_service: bool = False
    """The rest of the path is the name of a service, and only its changes matter."""
    needs: str = ""
    """What the rest of the path must name; "" if there is none."""


_SERVICE: Final = "service name"
ROUTES: Final[dict[str, Route]] = {
    "agent/checks": Route(_agents_checks),
    "agent/health/service": Route(_agents_health, needs="service"),
    "agent/members": Route(_members),
    "agent/self": Route(_self),
    "agent/service": Route(_agents_service, needs="service ID"),
    "agent/services": Route(_agents_services),
    "catalog/connect": Route(_nothing, True, _SERVICE),
    "catalog/datacenters": Route(_datacenters),
    "catalog/node": Route(_node, needs="node name"),
    "catalog/nodes": Route(_nodes),
    "catalog/service": Route(_instances, True, _SERVICE),
    "catalog/services": Route(_services),
    "health/checks": Route(_checks, True, _SERVICE),
    "health/connect": Route(_nothing, True, _SERVICE),
    "health/ingress": Route(_nothing, True, _SERVICE),
    "health/node": Route(_health_of_node, needs="node name"),
    "health/service": Route(_health, True, _SERVICE),
    "health/state": Route(_state, needs="check state"),
    "internal/ui/services": Route(_summaries),
    "status/leader": Route(_leader),
    "status/peers": Route(_peers),
}


def find_route(query: Query) -> tuple[Route, str]:
    """The route, and the rest of the path.  Raises Refusal."""
    parts = query.path.split("/")
    for length in (3, 2):
        route = ROUTES.get("/".join(parts[:length]))
        rest = "/".join(parts[length:])
        if route is not None and (route.needs or not rest):
            if route.needs and not rest:
                raise bad_request(f"Missing {route.needs}")
            return route, rest
    raise missing(query.path)


_ABSENT: Final = {
    "acl": "access is governed by ZooKeeper's ACLs and digest users",
    "agent": "there are no agents: see the list of requests in docs/reference/consul.md",
    "config": "there is no service mesh",
    "connect": "there is no service mesh",
    "coordinate": "there is no gossip, and so no coordinates",
    "discovery-chain": "there is no service mesh",
    "event": "there is no gossip, and so no events",
    "operator": "use zkpy's own commands",
    "query": "there are no prepared queries",
    "snapshot": "back up the data directory: see docs/guides/operations/backup.md",
}


def missing(path: str) -> Refusal:
    why = _ABSENT.get(path.partition("/")[0])
    if why is None:
        return Refusal(404, "no such page: see docs/reference/consul.md")
    # Many clients read 404 as "there is no such entry".
    return Refusal(501, f"zkpy does not have /v1/{path[:100]}: {why}")


def topic_of(route: Route, rest: str) -> str:
    """Names of services are the same in any case."""
    return rest.lower() if route.names_service else EVERYTHING


def respond(query: Query, view: View, route: Route, rest: str = "") -> Steps[Answer]:
    """The answer with its content as pieces of JSON.  Raises Refusal."""
    made = route.answer(query, view, rest)
    answer = made if isinstance(made, Answer) else (yield from made)
    body = yield from encode(answer.content, is_pretty="pretty" in query.parameters)
    return attrs.evolve(answer, content=body)


# --- Prometheus


def _targets(query: Query, view: View, rest: str) -> Steps[Answer]:
    """The answer for `http_sd_configs`: each instance that has a port, with the labels of
    `consul_sd_configs`.  `service` and `tag` narrow the list.

    Critical instances are there, too: else Prometheus would forget a target at the moment when it
    gets sick, and never report `up == 0`."""
    wanted = [each.lower() for each in query.parameters.get("service", ())]
    has_tags = _has_tags(query)
    shown = []
    for name in (yield from view.catalog.names(view.tree)):
        if wanted and name.lower() not in wanted:
            continue
        _, entries = yield from view.read(name)
        for entry in entries:
            if entry.service.port and not entry.server and has_tags(entry):
                shown.append((yield from _target(entry)))
            yield
    return Answer(shown)


TARGETS: Final = Route(_targets)
_LABEL: Final = "__meta_consul_"
_NOT_IN_LABELS: Final = re.compile("[^a-zA-Z0-9]")


def _target(entry: Entry) -> Steps[dict[str, Any]]:
    service, node = entry.service, consul_json.show_node(entry)
    labels = {
        "address": node["Address"],
        "dc": entry.datacenter,
        "health": entry.shown_status,
        "node": entry.node,
        "service": service.name,
        "service_address": service.address,
        "service_id": service.id,
        "service_port": str(service.port),
        "tags": f",{','.join(service.tags)},",
    }
    labels = {_LABEL + name: value for name, value in labels.items()}
    for prefix, values in (
        ("metadata_", node["Meta"]),
        ("service_metadata_", service.meta),
        ("tagged_address_", node["TaggedAddresses"]),
    ):
        for part in in_parts(values.items()):
            labels |= {_LABEL + prefix + _NOT_IN_LABELS.sub("_", key): each for key, each in part}
            yield
    return {"targets": [join_address(service.address, service.port)], "labels": labels}
