"""Consul's sessions: the requests of /v1/session, and their answers.

A session holds locks on keys.  It ends when it is destroyed, when it is not renewed in time, when
one of the health checks that it names is critical, or when its node is deregistered.  The keyspace
keeps what the API tells of it as JSON.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any, Final

from zkpy.consul.catalog.definitions import Fields
from zkpy.consul.catalog.entries import SERF_HEALTH
from zkpy.consul.durations import show_ms
from zkpy.consul.errors import Refusal
from zkpy.wire.consul import Entry, Operation, Verb

TTL_MIN_S: Final = 10
TTL_MAX_S: Final = 86_400
PATIENCE: Final = 2
"""A session ends after this many times its TTL, as in Consul.  Programs such as Patroni count on
it: they ask for half of the time that they need."""
LOCK_DELAY_MS: Final = 15_000
LOCK_DELAY_MAX_MS: Final = 60_000
NS_PER_MS: Final = 1_000_000
SECONDS_BELOW: Final = 1000
"""A LockDelay below this number is in seconds, and another one in nanoseconds, as in Consul."""


def parse_session(plain: object, id: str, node: str, find_check: Callable[[str], str]) -> Operation:
    """A body of `session/create`.  `find_check` returns the path of the record that has a check,
    or "" for a check that cannot fail, or raises Refusal."""
    fields = Fields(plain or {}, "the session")
    behavior = fields.text("Behavior") or "release"
    if behavior not in ("release", "delete"):
        raise Refusal(500, f"Invalid Behavior setting '{behavior:.50}'")
    ttl_ms = fields.duration("TTL")
    if ttl_ms and not TTL_MIN_S * 1000 <= ttl_ms <= TTL_MAX_S * 1000:
        raise Refusal(
            500,
            f"Invalid Session TTL '{ttl_ms * NS_PER_MS}', must be between "
            f"[{show_ms(TTL_MIN_S * 1000)}={show_ms(TTL_MAX_S * 1000)}]",
        )
    node_checks = [*dict.fromkeys([*fields.texts("NodeChecks"), *fields.texts("Checks")])]
    if fields.get("NodeChecks") is None and fields.get("Checks") is None:
        node_checks = [SERF_HEALTH]
    named = [Fields(each, "ServiceChecks").text("ID") for each in fields.items("ServiceChecks")]
    ids = dict.fromkeys([*named, *node_checks])
    delay_ms = _lock_delay(fields)
    about = {
        "Name": fields.text("Name"),
        "Node": node,
        "LockDelay": delay_ms * NS_PER_MS,
        "Behavior": behavior,
        "TTL": ttl if isinstance(ttl := fields.get("TTL") or "", str) else show_ms(ttl_ms),
        "NodeChecks": node_checks,
        "ServiceChecks": fields.items("ServiceChecks") or None,
        "places": {each: path for each in ids if (path := find_check(each))},
    }
    return Operation(
        verb=Verb.CREATE_SESSION,
        session=id,
        value=json.dumps(about).encode(),
        lock_delay_ms=min(delay_ms, LOCK_DELAY_MAX_MS),
        ttl_s=-(-ttl_ms * PATIENCE // 1000),
        deletes=behavior == "delete",
    )


def node_in(plain: object) -> str:
    """The node that a body of `session/create` names; "" without one."""
    return Fields(plain or {}, "the session").text("Node")


def _lock_delay(fields: Fields) -> int:
    value = fields.get("LockDelay")
    if value is None:
        return LOCK_DELAY_MS
    if isinstance(value, int | float) and 0 <= value < SECONDS_BELOW:
        return round(value * 1000)
    return fields.duration("LockDelay")


def places_of(entry: Entry | Operation) -> Mapping[str, str]:
    """The checks that the session depends on, and the paths of their registrations."""
    found: Mapping[str, str] = json.loads(entry.value)["places"]
    return found


def node_of(entry: Entry) -> str:
    return str(json.loads(entry.value)["Node"])


def show_session(entry: Entry) -> dict[str, Any]:
    about = json.loads(entry.value)
    del about["places"]
    indexes = {"CreateIndex": entry.create_index, "ModifyIndex": entry.modify_index}
    return {"ID": entry.key.decode(), **about, **indexes}
