"""Answers to the requests that read the catalog.

Each public function is the handler of a route `catalog.NAME` in `zkpy.consul.routes`.  It gets the
query, what the client may see, and the name behind the route's path.  It reads its index before the
instances, because the catalog may change between two steps.
"""

import hashlib
import heapq
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from http import HTTPStatus
from itertools import chain, groupby
from typing import Any, Final

import attrs

from zkpy.base.hosts import join_address
from zkpy.base.steps import Steps, batched
from zkpy.base.web import Response
from zkpy.consul import answers
from zkpy.consul.answers import ITEMS_AT_ONCE, Answer, encode, join, member
from zkpy.consul.catalog import consul_json
from zkpy.consul.catalog.definitions import CRITICAL, PASSING, WARNING
from zkpy.consul.catalog.entries import ALIVE, MAINTENANCE, Entry, Health, Node
from zkpy.consul.catalog.view import View
from zkpy.consul.errors import Refusal
from zkpy.consul.filters import Test, filter_of
from zkpy.consul.query import Query

Handler = Callable[[Query, View, str], Steps[Answer]]
_Show = Callable[[Entry], dict[str, Any]]
_Check = tuple[Node, Entry | None, Health]
"""A check of a node, or of an instance on that node."""
_HTTP_STATUS: Final = {PASSING: 200, WARNING: 429, CRITICAL: 503, MAINTENANCE: 503}
"""What load balancers get for a status, from the best to the worst."""
_LABEL: Final = "__meta_consul_"
_NOT_IN_LABELS: Final = re.compile("[^a-zA-Z0-9]")
_TESTS: Final = ("filter", "tag", "node-meta")
"""With one of these parameters, each item of a list may take long, and has a step of its own."""
_SORTED_AT_ONCE: Final = 10_000


# --- one service


def instances(query: Query, view: View, name: str) -> Steps[Answer]:
    index = view.catalog.index_of(view.tree, name)
    found = _select(query, view, name)
    return (
        yield from _list(query, view, _encode(query, view, found, consul_json.show_instance), index)
    )


def health(query: Query, view: View, name: str) -> Steps[Answer]:
    index = view.catalog.index_of(view.tree, name)
    found = _select(query, view, name)
    if query.flag("passing"):
        found = (each if each and each.status == PASSING else None for each in found)
    return (
        yield from _list(query, view, _encode(query, view, found, consul_json.show_health), index)
    )


def checks_of_service(query: Query, view: View, name: str) -> Steps[Answer]:
    index = view.catalog.index_of(view.tree, name)
    checks = chain.from_iterable(
        _own_checks([each]) if each else [None] for each in _select(query, view, name)
    )
    return (yield from _list(query, view, _encode_checks(query, checks), index))


def mesh_instances(query: Query, view: View, name: str) -> Steps[Answer]:
    """There is no service mesh, so no instance is a part of it."""
    filter_of(query)
    return (yield from _list(query, view, (), view.catalog.index_of(view.tree, name)))


ABOUT_ONE_SERVICE: Final = (instances, health, checks_of_service, mesh_instances)
"""Handlers whose blocking queries sleep through the changes of other services."""


def _select(query: Query, view: View, name: str) -> Iterable[Entry | None]:
    """The instances of a service with the wanted tags, on the wanted nodes, and None for each other
    one."""
    found = view.instances(name)
    if nearest := _nearest(query, view):
        found.sort(key=lambda each: each.node.name != nearest)
    tags = {tag.lower() for tag in query.parameters.get("tag", ()) if tag}
    is_wanted = _node_test(query)
    if not tags and is_wanted is None:
        return found

    def fits(entry: Entry) -> bool:
        has_tags = not tags or tags.issubset(map(str.lower, entry.service.tags))
        return has_tags and (is_wanted is None or is_wanted(entry.node))

    return (each if fits(each) else None for each in found)


def _node_test(query: Query) -> Callable[[Node], bool] | None:
    """What `node-meta` and `peer` ask of a node.  No node belongs to a peer of this cluster."""
    if query.first("peer"):
        return lambda node: False
    pairs = [each.partition(":") for each in query.parameters.get("node-meta", ())]
    if not pairs:
        return None
    return lambda node: all(node.meta.get(key) == value for key, _, value in pairs)


def _nearest(query: Query, view: View) -> str:
    """The node that `near` puts first.  Without gossip, no other distances are known."""
    name = query.first("near")
    return view.machines[0] if name in ("_agent", "_ip") else name


# --- all services


def services(query: Query, view: View, rest: str) -> Steps[Answer]:
    index, test, is_wanted = view.catalog.index, filter_of(query), _node_test(query)

    def fits(entry: Entry) -> bool:
        if is_wanted is not None and not is_wanted(entry.node):
            return False
        return test is None or test(consul_json.show_instance(entry))

    def show_all() -> Iterator[bytes | None]:
        for entries in view.services():
            if test is not None or is_wanted is not None:
                entries = yield from _keep(entries, fits)
            if len(entries) == 1:  # most services of a large catalog
                known = entries[0].encoded.get(services)
                if known is None:
                    encoded = member(entries[0].service.name, (yield from _encode_tags(entries)))
                    known = view.catalog.kept_json.keep(entries[0], services, encoded)
                yield known
            elif entries:
                yield member(entries[0].service.name, (yield from _encode_tags(entries)))
            else:
                yield None

    return (yield from _list(query, view, show_all(), index, b"{", b"}"))


def _keep(entries: list[Entry], fits: Callable[[Entry], bool]) -> Steps[list[Entry]]:
    kept = []
    for entry in entries:
        if fits(entry):
            kept.append(entry)
        yield
    return kept


def _encode_tags(entries: list[Entry]) -> Steps[bytes]:
    """The tags of all instances, each once and in order.  As an item of a list, each step stands
    for no more work than an instance does."""
    runs: list[list[str]] = []
    tags: set[str] = set()
    for entry in entries:
        for some in batched(entry.service.tags):
            tags.update(some)
            if len(tags) >= _SORTED_AT_ONCE:
                runs.append(sorted(tags))
                tags = set()
            yield
    if not runs:
        return encode(sorted(tags))
    pieces = []
    for some in batched((tag for tag, _ in groupby(heapq.merge(*runs, sorted(tags)))), 100):
        pieces.append(encode(some)[1:-1])
        yield
    return b"[%b]" % b",".join(pieces)


def summaries(query: Query, view: View, rest: str) -> Steps[Answer]:
    """The list of services in Consul's web page."""
    index, test = view.catalog.index, filter_of(query)

    def show(entries: list[Entry]) -> Iterator[bytes | None]:
        if test is not None:
            entries = yield from _keep(entries, lambda each: test(consul_json.show_health(each)))
        yield (yield from _summarise(view, entries)) if entries else None

    return (yield from _list(query, view, chain.from_iterable(map(show, view.services())), index))


def _summarise(view: View, entries: list[Entry]) -> Steps[bytes]:
    nodes = {each.node.name: each.node for each in entries}
    counts = Counter[str]()
    owners: list[Node | Entry] = [*nodes.values(), *entries]
    for owner in owners:
        counts.update([check.status for check in owner.checks])
        yield
    head = {"Name": entries[0].service.name, "Datacenter": view.ensemble.datacenter}
    tail = {
        "Nodes": [*nodes],
        "InstanceCount": len(entries),
        **{f"Checks{each.title()}": counts[each] for each in (PASSING, WARNING, CRITICAL)},
    }
    tags = member("Tags", (yield from _encode_tags(entries)))
    return b",".join([encode(head)[:-1], tags, encode(tail)[1:]])


def targets(query: Query, view: View, rest: str) -> Steps[Answer]:
    """The answer for `http_sd_configs` of Prometheus: each instance that has a port, with the
    labels of `consul_sd_configs`.  `service` and `tag` narrow the list.

    Critical instances are there, too.  Otherwise Prometheus would forget a target at the moment
    when it fails, and never report `up == 0`."""
    wanted = {each.lower() for each in query.parameters.get("service", ())}
    found = (
        entry if entry and entry.service.port and entry.path else None
        for name in (sorted(wanted) or view.catalog.names())
        for entry in _select(query, view, name)
    )
    return (yield from _list(query, view, _encode(query, view, found, _show_target), 0))


def _show_target(entry: Entry) -> dict[str, Any]:
    service, node = entry.service, consul_json.show_node(entry.node)
    labels = {
        "address": node["Address"],
        "dc": node["Datacenter"],
        "health": entry.shown_status,
        "node": node["Node"],
        "service": service.name,
        "service_address": service.address,
        "service_id": service.id,
        "service_port": str(service.port),
        "tags": f",{','.join(service.tags)},",
    }
    for prefix, values in (
        ("metadata_", node["Meta"]),
        ("service_metadata_", service.meta),
        ("tagged_address_", node["TaggedAddresses"]),
    ):
        labels |= {prefix + _NOT_IN_LABELS.sub("_", key): each for key, each in values.items()}
    return {
        "targets": [join_address(service.address, service.port)],
        "labels": {_LABEL + name: value for name, value in labels.items()},
    }


# --- nodes


def nodes(query: Query, view: View, rest: str) -> Steps[Answer]:
    index, test = view.catalog.index, filter_of(query)
    found = _select_nodes(query, view, view.node_names())
    shown = (_if_wanted(consul_json.show_node(each), test) if each else None for each in found)
    return (yield from _list(query, view, shown, index))


def _select_nodes(query: Query, view: View, names: list[str]) -> Iterator[Node | None]:
    is_wanted, nearest = _node_test(query), _nearest(query, view)
    for name in sorted(names, key=lambda each: (each != nearest, each)):
        found = view.node(name)
        yield found if found is None or is_wanted is None or is_wanted(found) else None


def _named_node(query: Query, view: View, name: str) -> Node | None:
    return None if query.first("peer") else view.node(name)


def node(query: Query, view: View, name: str) -> Steps[Answer]:
    index, found = view.catalog.index, _named_node(query, view, name)
    if found is None:
        return (yield from _show(query, view, [b"null"], index))
    keyed = _by_id(view.at_node(name))
    shown = zip(keyed, _encode(query, view, keyed.values(), consul_json.show_service), strict=True)
    members = (each and member(id, each) for id, each in shown)
    start = b'{"Node":%b,"Services":{' % encode(consul_json.show_node(found))
    return (yield from _list(query, view, members, index, start, b"}}"))


def node_services(query: Query, view: View, name: str) -> Steps[Answer]:
    index, found = view.catalog.index, _named_node(query, view, name)
    if found is None:
        return (yield from _show(query, view, [b'{"Node":null,"Services":null}'], index))
    shown = _encode(query, view, view.at_node(name), consul_json.show_service)
    start = b'{"Node":%b,"Services":[' % encode(consul_json.show_node(found))
    return (yield from _list(query, view, shown, index, start, b"]}"))


def _by_id(entries: Iterable[Entry]) -> dict[str, Entry]:
    """The ids of ZooKeeper's clients are unique only within their service."""
    found: dict[str, Entry] = {}
    for entry in entries:
        service = entry.service
        found[service.id if service.id not in found else f"{service.name}/{service.id}"] = entry
    return found


# --- checks


def checks_of_node(query: Query, view: View, name: str) -> Steps[Answer]:
    index, found = view.catalog.index, _named_node(query, view, name)
    checks = [] if found is None else _checks_at(found, view.at_node(name))
    return (yield from _list(query, view, _encode_checks(query, checks), index))


def checks_in_state(query: Query, view: View, state: str) -> Steps[Answer]:
    index, catalog = view.catalog.index, view.catalog
    names: list[str] = []
    at_node: Callable[[str], list[Entry]] = view.at_node
    if state in ("any", PASSING):
        names = view.node_names()
    elif state in (WARNING, CRITICAL):
        failing: dict[str, list[Entry]] = {name: [] for name in catalog.failing_machines}
        for entry in catalog.failing.values():
            if view.may_read(entry.path):
                failing.setdefault(entry.node.name, []).append(entry)
        names, at_node = [*failing], failing.__getitem__
    checks = (
        check if check and state in ("any", check[2].status) else None
        for found in _select_nodes(query, view, names)
        for check in (_checks_at(found, at_node(found.name)) if found else [None])
    )
    return (yield from _list(query, view, _encode_checks(query, checks), index))


def _checks_at(node: Node, entries: Iterable[Entry]) -> list[_Check]:
    """The checks of a node and of its instances, ordered by id."""
    checks = [*((node, None, each) for each in node.checks), *_own_checks(entries)]
    return sorted(checks, key=lambda each: each[2].id)


def _own_checks(entries: Iterable[Entry]) -> Iterator[_Check]:
    return ((entry.node, entry, check) for entry in entries for check in entry.checks)


# --- the agent of the client's machine


def agents_services(query: Query, view: View, rest: str) -> Steps[Answer]:
    found = view.registered()
    shown = zip(found, _encode(query, view, found, consul_json.show_agents_service), strict=True)
    members = (each and member(entry.service.id, each) for entry, each in shown)
    return (yield from _list(query, view, members, 0, b"{", b"}"))


def agents_checks(query: Query, view: View, rest: str) -> Steps[Answer]:
    own = view.node(view.machines[0])
    assert own is not None
    checks = [each for each in _checks_at(own, view.registered()) if each[2] is not ALIVE]
    shown = zip(checks, _encode_checks(query, checks), strict=True)
    members = (each and member(check[2].id, each) for check, each in shown)
    return (yield from _list(query, view, members, 0, b"{", b"}"))


def agents_service(query: Query, view: View, id: str) -> Steps[Answer]:
    """A blocking query names the hash of the answer that it has seen, and no index."""
    entry = _find_registered(view, id)
    if entry is None:
        raise Refusal(404, f"unknown service ID: {id}")
    shown = consul_json.show_agents_service(entry)
    digest = hashlib.blake2b(encode(shown), digest_size=8).hexdigest()
    answer = yield from _show(query, view, [encode(shown | {"ContentHash": digest})], 0)
    headers = (("X-Consul-ContentHash", digest),)
    return Answer(attrs.evolve(answer.response, headers=headers), content_hash=digest)


def _find_registered(view: View, id: str) -> Entry | None:
    catalog, tree = view.catalog, view.tree
    known = catalog.find_service(tree, view.machines, id)
    known = known or catalog.find_unique(tree, id, is_check=False)
    if known is None:
        return None
    found = view.at_node(known.node_name)
    return next((each for each in found if each.is_ours and each.service.key == known.key), None)


def agents_health_by_id(query: Query, view: View, id: str) -> Steps[Answer]:
    entry = _find_registered(view, id)
    if entry is None:
        nothing = {"AggregatedStatus": CRITICAL, "Service": None, "Checks": None}
        return (yield from _show_status(query, [encode(nothing)], "", f"ServiceId {id} not found"))
    pieces = [encode(_show_agents_health(entry))]
    return (yield from _show_status(query, pieces, entry.shown_status))


def agents_health_by_name(query: Query, view: View, name: str) -> Steps[Answer]:
    found = [each for each in view.registered() if each.service.name.lower() == name.lower()]
    if not found:
        return (yield from _show_status(query, [b"[]"], "", f"ServiceName {name} Not Found"))
    status = max((each.shown_status for each in found), key=[*_HTTP_STATUS].index)
    pieces = yield from join(encode(_show_agents_health(entry)) for entry in found)
    return (yield from _show_status(query, pieces, status))


def _show_agents_health(entry: Entry) -> dict[str, Any]:
    checks = [each for each in _checks_at(entry.node, [entry]) if each[2] is not ALIVE]
    return {
        "AggregatedStatus": entry.shown_status,
        "Service": consul_json.show_agents_service(entry),
        "Checks": [consul_json.show_check(*each) for each in checks],
    }


def _show_status(
    query: Query, pieces: list[bytes], status: str, missing: str = ""
) -> Steps[Answer]:
    """The health of a service as an HTTP status.  `missing` says what was not found."""
    code = _HTTP_STATUS.get(status, HTTPStatus.NOT_FOUND)
    reason = (missing or status).encode("unicode_escape")
    headers = (("X-Consul-Reason", reason.decode()),)
    if query.first("format") == "text":
        return Answer(Response(code, "text/plain", reason, headers=headers))
    answer = yield from answers.show(query, pieces, 0, code)
    return Answer(attrs.evolve(answer.response, headers=headers))


# --- JSON


def _encode(
    query: Query, view: View, entries: Iterable[Entry | None], show: _Show
) -> Iterator[bytes | None]:
    """The JSON of each instance, or None if the query's filter leaves the instance out."""
    test = filter_of(query)
    for entry in entries:
        if entry is None or (test is not None and not test(show(entry))):
            yield None
            continue
        known = entry.encoded.get(show)
        yield known or view.catalog.kept_json.keep(entry, show, encode(show(entry)))


def _encode_checks(query: Query, checks: Iterable[_Check | None]) -> Iterator[bytes | None]:
    test = filter_of(query)
    return (each and _if_wanted(consul_json.show_check(*each), test) for each in checks)


def _if_wanted(shown: dict[str, Any], test: Test | None) -> bytes | None:
    return encode(shown) if test is None or test(shown) else None


def _list(
    query: Query,
    view: View,
    items: Iterable[bytes | None],
    index: int,
    start: bytes = b"[",
    end: bytes = b"]",
) -> Steps[Answer]:
    at_once = 1 if any(name in query.parameters for name in _TESTS) else ITEMS_AT_ONCE
    return (yield from _show(query, view, (yield from join(items, start, end, at_once)), index))


def _show(query: Query, view: View, pieces: list[bytes], index: int) -> Steps[Answer]:
    return answers.show(query, pieces, index, has_leader=bool(view.ensemble.leader))
