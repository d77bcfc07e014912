"""Sends the same random requests to Consul and to zkpy, and compares status, headers and body.

    python -m tests.differential.consul [REQUESTS [SEED]]

Indexes and the ids of sessions differ by nature: each server gets its own in requests, and answers
are compared by whether they are there.  Everything else that may differ is in `KNOWN`, which is the
table of differences in docs/reference/consul.md.
"""

import base64
import json
import random
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

from tests.differential.real_consul import NEEDS, find_consul, running_consul, running_zkpy
from zkpy.testing.realserver import HOST

KNOWN = {
    "more fields": "Answers have the further fields of Consul 1.20, and nodes have the tagged "
    "addresses `lan` and `wan`.",
    "empty": "An empty list or object is never `null`, except in a transaction's answer and for a "
    "missing node or service.",
    "address": "A service without an `Address` has the address of its node.",
    "servers": "The members of the ensemble are nodes of their own, apart from the node of a "
    "client on their machine. That node has no `ID` and no `Meta`.",
    "bad input": "A malformed request gets 400, where Consul 1.7 often answers 500.",
    "unknown id": "An unknown id of a service or check gets 404, as from Consul 1.20.",
    "headers": "There is no `X-Consul-Effective-Consistency` and no `X-Cache`. A transaction that "
    "writes has `X-Consul-KnownLeader`, too.",
    "agent's checks": "In `agent/checks` and `agent/health`, checks have their indexes, type and "
    "definition as in the catalog.",
    "lock index": "A plain write keeps the `LockIndex` of a key, which Consul sets back to 0.",
    "all keys": "`get-tree` in a transaction takes an empty prefix, too.",
    "order of tags": "`catalog/services` sorts the tags of a service.",
}
HEADERS = ("X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-ContentHash", "X-Consul-Reason")
KEYS = ("a", "a/", "a/b", "a/b/c", "a/c", "ab", "b", "ü/x y")
NODES = ("n1", "n2", "n3")
NAMES = ("web", "db")
STATUSES = ("passing", "warning", "critical")
NO_SESSION = "00000000-1111-4222-8333-444444444444"


class Side:
    """A server, and the ids of the sessions that it has created."""

    def __init__(self, server):
        self.server = server
        self.sessions = [NO_SESSION]

    def session(self, number):
        return self.sessions[-number % len(self.sessions)]

    def index(self, key, is_right):
        status, _, body = self.server.ask("GET", f"/v1/kv/{quote(key)}")
        return (json.loads(body)[0]["ModifyIndex"] if status == 200 else 0) + (not is_right)

    def ask(self, method, path, body=None):
        status, headers, data = self.server.ask(method, f"/v1/{path}", body)
        if path == "session/create" and status == 200:
            self.sessions.append(json.loads(data)["ID"])
        text = data.decode()
        for number, id in enumerate(self.sessions):
            text = text.replace(id, f"session-{number}")
        is_json = headers.get("Content-Type") == "application/json" and text
        shown = {
            name: "Index" in name or "Hash" in name or headers[name]
            for name in HEADERS
            if name in headers
        }
        return status, shown, json.loads(text) if is_json else text


# --- requests: each function draws one, and spells it for one side


def key_request(rng, side):
    key, number, is_right = rng.choice(KEYS), rng.randrange(4), rng.random() < 0.7
    path, value = f"kv/{quote(key)}", rng.choice((b"", b"1", b"two"))
    reads = ("", "raw", "recurse", "keys", "keys&separator=/", "keys&raw", "recurse&raw", "pretty")
    return rng.choice(
        (
            lambda: ("GET", f"{path}?{rng.choice(reads)}"),
            lambda: ("GET", f"kv/?{rng.choice(reads)}"),
            lambda: ("PUT", f"{path}?flags={number}", value),
            lambda: ("PUT", f"{path}?cas={side.index(key, is_right)}", value),
            lambda: ("PUT", f"{path}?acquire={side.session(number)}", value),
            lambda: ("PUT", f"{path}?release={side.session(number)}", value),
            lambda: ("DELETE", f"{path}?{rng.choice(('', '', 'recurse'))}"),
            lambda: ("DELETE", f"{path}?cas={side.index(key, is_right)}"),
        )
    )()


def transaction(rng, side):
    verbs = "set cas lock unlock get get-tree check-session check-not-exists delete delete-cas"
    operations = []
    for key in rng.sample(KEYS, rng.randrange(4)) if rng.random() < 0.9 else [""]:
        operation = {"Verb": rng.choice(verbs.split()), "Key": key}
        if not key and operation["Verb"] == "get-tree":
            continue  # see "all keys" in KNOWN
        operation["Value"] = base64.b64encode(rng.choice((b"", b"1"))).decode()
        operation["Index"] = side.index(key, rng.random() < 0.8) if key else 0
        operation["Session"] = side.session(rng.randrange(4)) if rng.random() < 0.8 else ""
        operations.append({"KV": operation})
    return "PUT", "txn", operations


def session_request(rng, side):
    id = side.session(rng.randrange(4))
    body = {"LockDelay": "0s", "Behavior": rng.choice(("release", "delete", ""))}
    body |= rng.choice(({}, {"TTL": "3600s"}, {"Name": "x"}, {"Checks": []}))
    wrong = rng.choice(({"TTL": "1s"}, {"Behavior": "other"}, {"Checks": ["none"]}))
    body |= rng.choice(({}, {}, {"Node": rng.choice(NODES), "Checks": []}, wrong))
    return rng.choice(
        (
            ("PUT", "session/create", body),
            ("PUT", "session/create", body),
            ("PUT", f"session/destroy/{id}"),
            ("PUT", f"session/renew/{id}"),
            ("GET", f"session/info/{id}"),
            ("GET", "session/list"),
            ("GET", f"session/node/{rng.choice((*NODES, HOST))}"),
        )
    )


def catalog_change(rng, side):
    node, id, check = rng.choice(NODES), rng.choice("xy"), rng.choice(("c1", "c2"))
    if rng.random() < 0.3:
        what = rng.choice(({}, {"ServiceID": id}, {"ServiceID": id}, {"CheckID": check}))
        return "PUT", "catalog/deregister", {"Node": node, **what}
    body = {"Node": node, "Address": f"10.0.0.{node[1]}", "SkipNodeUpdate": rng.random() < 0.2}
    body["NodeMeta"] = rng.choice(({}, {"rack": "1"}, {"rack": "2"}))
    if rng.random() < 0.7:
        body["Service"] = service_body(rng, "Service", id)
    if rng.random() < 0.6:
        owner = rng.choice(("", id)) if "Service" in body else ""
        body["Check"] = {"Name": check, "Status": rng.choice(STATUSES), "ServiceID": owner}
    return "PUT", "catalog/register", body


def service_body(rng, name_field, id):
    """An id keeps its name: Consul does not show a new one in the checks of the service."""
    return {
        name_field: NAMES[id in "yq"],
        "ID": id,
        "Address": rng.choice(("", "10.1.0.1")),
        "Port": rng.randrange(3),
        "Tags": ["v1", "v2"][: 1 + (id in "xp")],
        "Meta": rng.choice(({}, {"k": "v"})),
    }


def catalog_read(rng, side):
    name, node = rng.choice(NAMES), rng.choice(NODES)
    meta = rng.choice(("", "", "node-meta=rack:1"))
    tag = rng.choice(("", "", "tag=v2", "tag=v1&tag=v2"))
    port = rng.choice(("", "", "filter=" + quote("Service.Port == 1")))
    return "GET", rng.choice(
        (
            f"catalog/services?{meta}",
            f"catalog/nodes?{meta}",
            f"catalog/service/{name}?{meta}&{tag}",
            f"catalog/node/{node}",
            f"catalog/node-services/{node}",
            f"health/service/{name}?{meta}&{tag}&{port}&{rng.choice(('', 'passing'))}",
            f"health/checks/{name}?{meta}",
            f"health/node/{node}",
            f"health/state/{rng.choice(('any', *STATUSES))}?{meta}",
            "catalog/datacenters",
        )
    )


def agent_request(rng, side):
    id, enable = rng.choice("pq"), rng.choice(("true", "false", "false"))
    check = rng.choice((f"service:{id}", "disk"))
    service = service_body(rng, "Name", id) | {"Check": {"TTL": "1h"}}
    return rng.choice(
        (
            ("PUT", "agent/service/register", service),
            ("PUT", f"agent/service/deregister/{id}"),
            ("PUT", f"agent/service/maintenance/{id}?enable={enable}"),
            ("PUT", f"agent/maintenance?enable={enable}&reason=work"),
            ("PUT", "agent/check/register", {"Name": "disk", "TTL": "1h"}),
            ("PUT", "agent/check/deregister/disk"),
            ("PUT", f"agent/check/{rng.choice(('pass', 'warn', 'fail'))}/{check}"),
            ("GET", "agent/services"),
            ("GET", "agent/checks"),
            ("GET", f"agent/service/{id}"),
            ("GET", f"agent/health/service/id/{id}?{rng.choice(('', 'format=text'))}"),
            ("GET", f"agent/health/service/name/{rng.choice(NAMES)}"),
            ("GET", f"agent/check/pass/{check}"),
        )
    )


KINDS = (key_request, transaction, session_request, catalog_change, catalog_read, agent_request)


# --- comparing


def without_servers(content):
    """Leave out what is about the servers themselves: see "servers" in `KNOWN`."""
    if not isinstance(content, list):
        return content
    return [each for each in content if not is_about_servers(each)]


def is_about_servers(item):
    if (
        not isinstance(item, dict)
        or "LockDelay" in item
        or "ServiceName" in item
        and item["ServiceName"]
    ):
        return False
    return item.get("Node") == "zkpy" or (
        item.get("Node") == HOST and item.get("CheckID", "serfHealth") == "serfHealth"
    )


def in_order(path, content):
    """Consul orders sessions by their random ids, and some lists of its agent not at all."""
    if isinstance(content, dict) and path.startswith("catalog/services"):
        return {name: sorted(tags) for name, tags in content.items()}
    if isinstance(content, dict) and path.startswith("agent/health") and content.get("Checks"):
        return {**content, "Checks": sorted(content["Checks"], key=lambda each: each["CheckID"])}
    if isinstance(content, list) and path.startswith("session/"):
        return sorted(content, key=lambda each: each["ID"])
    if isinstance(content, list) and path.startswith("agent/health"):
        return [in_order(path, each) for each in content]
    return content


def differences(theirs, ours, where, is_agents):
    """The places where zkpy's JSON differs from Consul's in a way that is not known."""
    name = where.rpartition(".")[2]
    if isinstance(theirs, dict) and isinstance(ours, dict):
        is_map = name in ("Services", "Meta", "NodeMeta", "ServiceMeta") or not any(
            key[0].isupper() for key in (*theirs, *ours)
        )
        if is_map and "TaggedAddresses" not in name and theirs.keys() != ours.keys():
            yield f"{where}: {sorted(theirs)} != {sorted(ours)}"
        is_own_node = theirs.get("Node") == HOST and "Address" in theirs
        for key, value in theirs.items():
            if is_own_node and key in ("ID", "Meta", "NodeMeta", "TaggedAddresses"):
                continue
            if key not in ours:
                yield f"{where}.{key} is missing"
            elif not (is_agents and key in ("Type", "Definition")):
                yield from differences(value, ours[key], f"{where}.{key}", is_agents)
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for pair in zip(theirs, ours, strict=True):
            yield from differences(*pair, f"{where}[]", is_agents)
    elif not is_alike(theirs, ours, name):
        yield f"{where}: {theirs!r} != {ours!r}"


def is_alike(theirs, ours, name):
    if name in ("CreateIndex", "ModifyIndex", "ContentHash"):
        return type(theirs) is type(ours)
    if name == "LockIndex":
        return theirs <= ours
    if theirs is None:
        return not ours or name == "TaggedAddresses"
    return theirs == ours or (name in ("Address", "ServiceAddress") and not theirs)


def compare(request, theirs, ours):
    """The differences between two answers that are not known."""
    path = request[1]
    (status, headers, content), (own_status, own_headers, own_content) = theirs, ours
    if own_status == 404 and str(own_content).startswith(
        ("Unknown service ID", "Unknown check ID")
    ):
        is_missing = "does not have associated TTL" in str(content) or "No service" in str(content)
        return [] if is_missing or "/deregister/" in path else [f"{status} != 404"]
    if status != own_status and (status, own_status) != (500, 400):
        return [f"status {status} != {own_status}"]
    if status >= 400 and isinstance(content, str):  # zkpy may add the cause to Consul's words
        return [] if own_content.startswith(content) else [f"{content!r} != {own_content!r}"]
    if path == "txn":
        own_headers = {name: own_headers.get(name) for name in headers}
    found = [] if headers == own_headers else [f"headers {headers} != {own_headers}"]
    shown = (in_order(path, without_servers(each)) for each in (content, own_content))
    return [*found, *differences(*shown, "", path.startswith("agent/"))]


def play(consul, zkpy, count, seed):
    """Returns a line for each request whose answers differ.  It stops after a write that differs,
    because the two servers have other data from there on."""
    sides, found = (Side(consul), Side(zkpy)), []
    for number in range(count):
        answers = []
        for side in sides:
            rng = random.Random(f"{seed}/{number}")
            request = rng.choice(KINDS)(rng, side)
            answers.append(side.ask(*request))
        if differing := compare(request, *answers):
            found.append(f"request {number}, {request}: {'; '.join(differing)}")
            if request[0] != "GET":
                break
    return found


def main(count=20_000, seed=0):
    program = find_consul() or sys.exit(NEEDS)
    with (
        tempfile.TemporaryDirectory() as directory,
        running_consul(program, Path(directory, "consul")) as consul,
        running_zkpy(Path(directory, "zkpy")) as zkpy,
    ):
        found = play(consul, zkpy, count, seed)
    print(*found, f"{count} requests, seed {seed}: {len(found)} differ", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
