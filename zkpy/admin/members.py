"""Answers about the ensemble: its members, their addresses, and the leader."""

from collections.abc import Sequence
from typing import Final

from zkpy.admin.view import Answer, ServerView
from zkpy.base.hosts import join_address
from zkpy.base.zxid import counter_of, epoch_of, show
from zkpy.config import ServerSpec, parse_server

ANY_HOST: Final = "0.0.0.0"


def describe_leader(view: ServerView) -> Answer:
    """Without a leader, `leader_id` is -1, as in ZooKeeper."""
    status = view.status
    if status.standalone:
        return {"error": "server is not initialized"}
    leader = status.leader if status.leader is not None else -1
    spec = member_specs(view).get(leader)
    return {
        "is_leader": leader == status.server_id,
        "leader_id": leader,
        "leader_ip": spec.addresses[0].host if spec else "",
    }


def describe_zab(view: ServerView) -> Answer:
    status = view.status
    if status.standalone:
        return {"voting": False, "zabstate": ""}
    own = member_specs(view).get(status.server_id)
    peers = own.addresses if own else ()
    return {
        "myid": status.server_id,
        "is_leader": status.leader == status.server_id,
        "quorum_address": _places([(each.host, each.quorum_port) for each in peers]),
        "election_address": _places([(each.host, each.election_port) for each in peers]),
        "client_address": _client_place(view, own),
        "voting": status.votes,
        "last_zxid": show(status.zxid),
        "zab_epoch": epoch_of(status.zxid),
        "zab_counter": counter_of(status.zxid),
        "zabstate": status.phase,
    }


def _places(places: Sequence[tuple[str, int]]) -> Answer:
    shown = [join_address(host, port) for host, port in places]
    return {
        "empty": not places,
        "all_addresses": shown,
        "wildcard_addresses": [f"0.0.0.0:{port}" for _, port in places],
        "all_ports": [port for _, port in places],
        "all_host_strings": [host for host, _ in places],
        "one": shown[0] if shown else None,
    }


def _client_place(view: ServerView, own: ServerSpec | None) -> str:
    """Empty for a server with a TLS port alone."""
    if own is not None and own.client is not None:
        return join_address(own.client.host or ANY_HOST, own.client.port)
    configured = view.config.client
    return (
        join_address(configured.host or ANY_HOST, view.client_port)
        if configured is not None
        else ""
    )


def view_voters(view: ServerView) -> Answer:
    specs = member_specs(view) if not view.status.standalone else {}
    return {"current_config": {sid: _member(s) for sid, s in specs.items() if not s.observer}}


def _member(spec: ServerSpec) -> Answer:
    client = spec.client
    return {
        "server_addresses": [join_address(each.host, each.quorum_port) for each in spec.addresses],
        "election_addresses": [
            join_address(each.host, each.election_port) for each in spec.addresses
        ],
        "client_address": join_address(client.host or ANY_HOST, client.port) if client else "",
        "learner_type": "participant",
    }


def list_observers(view: ServerView) -> Answer:
    observers = view.status.observers if view.mode == "leader" else ()
    return {"synced_observers": len(observers), "observers": [{"sid": sid} for sid in observers]}


def member_specs(view: ServerView) -> dict[int, ServerSpec]:
    """The members by number, as `conf` has them."""
    found = {}
    for line in member_lines(view):
        key, _, value = line.partition("=")
        if key.startswith("server."):
            sid = int(key.removeprefix("server."))
            found[sid] = parse_server(sid, value)
    return dict(sorted(found.items()))


def member_lines(view: ServerView) -> list[str]:
    """The configuration in the log; before there is one, that of the files, at version 0."""
    if view.status.membership:
        return view.status.membership.split("\n")
    lines = [f"server.{each.server_id}={each.text}" for each in view.config.servers]
    return [*lines, "version=0"]
