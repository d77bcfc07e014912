"""Scenes in which two sizes are large at once, such as the entries of an ACL and the operations of
a multi.  No step may take their product.

A scene prepares a server, and yields what to measure: a name, a function, and True if the memory
matters too.  `costs.py` says which requests each scene stands for.  `steps.py --largest` takes the
time of the scenes, and `test_costs.py` counts their lines.
"""

import json
from dataclasses import dataclass
from functools import partial
from inspect import signature
from urllib.parse import quote_plus

import attrs
import dns.message
import dns.query

from tests.bench.metered import Keys, ask, nested, serve, world_of
from zkpy.admin.commands import COMMANDS
from zkpy.admin.documents import BY_NAME
from zkpy.admin.web import WORDS_WITH_PATHS
from zkpy.base.steps import batched
from zkpy.consul.catalog import definitions
from zkpy.consul.catalog.definitions import TTL, Check, Service
from zkpy.consul.routes import ROUTES
from zkpy.etcd import users
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.registration_paths import record_path, records_path
from zkpy.wire import etcd
from zkpy.wire.client import Request
from zkpy.wire.codes import XID_AUTH, CreateMode, OpCode
from zkpy.wire.etcd_admin import Permission, PermissionType
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    AuthPacket,
    CreateRequest,
    DeleteRequest,
    GetACLRequest,
    GetChildrenRequest,
    GetDataRequest,
    SetDataRequest,
    SetWatches2,
)

REQUEST_BYTES = 1_000_000
"""A little less than `jute.maxbuffer`."""


@dataclass(frozen=True)
class Row:
    names: list[str]
    largest: tuple[tuple[int, int], ...]
    small: tuple[int, int] | None
    """Sizes at which a product would outweigh all other work.  None if the work is a product that
    a limit bounds, or one in C that no count of lines would show."""
    options: tuple[str, ...] | None
    """Lines of zoo.cfg for a scene that needs a whole server."""

    def describe(self, sizes):
        return " and ".join(
            f"{size:,} {name}" for size, name in zip(sizes, self.names, strict=True)
        )


SCENES = {}


def scene(*largest, small=None, options=None):
    def register(function):
        names = [name.replace("_", " ") for name in signature(function).parameters][-2:]
        SCENES[function] = Row(names, largest, small, options)
        return function

    return register


def play(function, sizes, measure):
    """Call `measure` with all that the scene yields."""

    def work(*ports):
        for each in function(*ports, *sizes):
            measure(*each)

    options = SCENES[function].options
    if options is None:
        work()
    else:
        serve(work, *options)


# --- ZooKeeper's requests


def create(path, data=b"", acl=OPEN_ACL, flags=CreateMode.PERSISTENT):
    return OpCode.CREATE, CreateRequest(path, data, list(acl), flags)


def write(path):
    return OpCode.SET_DATA, SetDataRequest(path, b"", -1)


def delete(path):
    return OpCode.DELETE, DeleteRequest(path, -1)


def store(client, operations):
    """Send the operations in multis that fit a request."""
    multis, size = [[]], 0
    for operation in operations:
        length = len(operation[1].encode()) + 10
        if multis[-1] and size + length > REQUEST_BYTES // 4:
            multis.append([])
            size = 0
        multis[-1].append(operation)
        size += length
    for each in multis:
        check(client.ask(OpCode.MULTI, MultiRequest(each)))


def check(reply):
    assert not reply.error, reply.error
    assert not any(getattr(each.body, "error", 0) for each in reply.body.results)


def multi(client, operations, opcode=OpCode.MULTI, may_be_refused=False):
    def act():
        client.events.clear()
        ask(client, opcode, MultiRequest(list(operations)))
        if not may_be_refused:
            check(client.replies[-1])

    return act


def behind_a_write(client, requests):
    """Reads that wait for a write are answered together."""

    def act():
        frames = [Request(xid, *each) for xid, each in enumerate([write("/"), *requests], 1 << 20)]
        data = b"".join(map(client.connection.send, frames))
        del client.world.clients[client.link]  # to decode the answers would take longest
        client.world.replica.receive_client(client.link, data, client.world.now)
        client.world.run()

    return act


def end_session(client):
    def act():
        client.send(OpCode.CLOSE_SESSION)
        while not client.closed:
            client.world.run()
            client.world.advance(1)

    return act


def fleet(entries):
    """An ACL whose last entry admits the clients here."""
    others = [ACL(31, "ip", f"10.1.{each // 250}.{each % 250}") for each in range(entries - 1)]
    return [*others, ACL(31, "ip", "127.0.0.1")]


def log_in(client, identities):
    for each in range(identities):
        client.send(OpCode.AUTH, AuthPacket(0, "digest", b"%080d:secret" % each), XID_AUTH)
    client.world.run()
    return ACL(31, "digest", digest_id(b"%080d:secret" % (identities - 1)))


def chain(depth, top=""):
    return [top + "/d" * each for each in range(1, depth + 1)]


def quotas_on(paths, limits=b"countHardLimit=100000000"):
    """The znodes that hold the quotas, and then the limits."""
    above = [f"/zookeeper/quota{path}" for path in paths]
    return [*map(create, above)], [create(f"{each}/zookeeper_limits", limits) for each in above]


def watchers_of(world, count, paths, identities=0):
    for _ in range(count):
        watcher = world.connect(timeout_ms=1 << 30)
        log_in(watcher, identities)
        del world.clients[watcher.link]
        watcher.send(OpCode.SET_WATCHES2, SetWatches2(0, [], [], [], [], list(paths)))
    world.run()


@scene((10_000, 40_000), small=(100, 100))
def long_acl(entries, operations):
    world, client = world_of()
    store(client, [create("/f", acl=fleet(entries))])
    yield "a multi of writes", multi(client, [write("/f")] * operations)
    own = [create("/g", acl=fleet(entries + 1)[1:]), *[write("/g")] * (operations // 2)]
    yield "a multi that creates the znode first", multi(client, own)
    reads = [(OpCode.GET_DATA, GetDataRequest("/f", False))] * operations
    yield "a multiRead", multi(client, reads, OpCode.MULTI_READ)
    lists = [(OpCode.GET_ACL, GetACLRequest("/f"))] * min(operations, 499)
    yield "getACLs behind a write", behind_a_write(world.connect(), lists)


@scene((10_000, 100), (5, 7000), small=(60, 60))
def acls_of_many_znodes(entries, znodes):
    world, client = world_of()
    paths, acl = [f"/{each:x}" for each in range(znodes)], fleet(entries)
    owner = world.connect(timeout_ms=1 << 30)
    store(client, [create(path, acl=acl) for path in paths])
    store(owner, [create(f"{path}-", acl=acl, flags=CreateMode.EPHEMERAL) for path in paths])
    yield "a multi deletes them", multi(client, [*map(delete, paths)])
    yield "their session ends", end_session(owner)


@scene((9000, 4), (5, 6500))
def new_acls(entries, znodes):
    _, client = world_of()
    own = [ACL(31, "digest", f"{each:x}:x") for each in range(znodes)]
    creates = [create(f"/{each.id}", acl=[each, *fleet(entries - 1)]) for each in own]
    yield "a multi creates them", multi(client, creates)


@scene((127, 38_000))
def many_identities(identities, operations):
    _, client = world_of(audited=True)
    own = log_in(client, identities)
    others = [ACL(31, "digest", f"{each}:x") for each in range(3)]
    store(client, [create("/a", acl=[*others, own])])
    yield "an audited multi of writes", multi(client, [write("/a")] * operations)
    acl = [ACL(31, "auth", "")] * (identities // 2)
    creates = [create(f"/{each:x}x", acl=acl) for each in range(max(1, operations // 300))]
    yield "a multi of creates with the scheme auth", multi(client, creates)


@scene((10_000, 1000), small=(100, 100))
def watchers_of_a_long_acl(entries, watchers):
    world, client = world_of()
    store(client, [create("/f", acl=fleet(entries))])
    watchers_of(world, watchers, ["/"])
    yield "a write", multi(client, [write("/f")])


@scene((1000, 19_000))
def watched_multi(watchers, operations):
    """Each multi has more events than the limit, which closes the watchers' connections."""
    world, client = world_of()
    others = [ACL(31, "ip", f"10.0.0.{each}") for each in range(3)]
    long, deep = "/" + "x" * (REQUEST_BYTES // 100 - 50), chain(200)
    store(client, [create("/a", acl=[*others, *fleet(1)]), create(long), *map(create, deep)])
    watchers_of(world, watchers, ["/"], identities=20)
    yield "with an ACL, and 20 identities each", multi(client, [write("/a")] * operations)
    guarded = [f"/a/{each}" for each in range(250)]
    store(
        client, [create(path, acl=[ACL(1, "digest", f"{path}:x"), *fleet(3)]) for path in guarded]
    )
    watchers_of(world, watchers, ["/"], identities=20)
    yield "with 250 ACLs", multi(client, [*map(write, guarded)])
    watchers_of(world, watchers, ["/"])
    yield "with paths of 10 KB", multi(client, [write(long)] * 100)
    watchers_of(world, watchers, deep)
    yield "with watches on 200 ancestors", multi(client, [write(deep[-1])] * (operations // 10))


@scene((300, 500), (1000, 500))
def watched_provider(watchers, ephemerals):
    """No limit applies to these events."""
    world, _ = world_of()
    paths = [f"/{number:x}" for number in range(ephemerals)]
    for kind, one_shot, recursive in (("one-shot", paths, []), ("recursive", [], ["/"])):
        provider = world.connect(timeout_ms=1 << 30)
        store(provider, [create(path, flags=CreateMode.EPHEMERAL) for path in paths])
        watches = SetWatches2(world.replica.zxid, one_shot, [], [], [], recursive)
        for _ in range(watchers):
            watcher = world.connect(timeout_ms=1 << 30)
            del world.clients[watcher.link]
            watcher.send(OpCode.SET_WATCHES2, watches)
        world.run()
        yield f"their session ends, with {kind} watches", end_session(provider)


@scene((5000, 95), (500, 950), small=(150, 40))
def deep_path(levels, operations):
    world, client = world_of(rules=Rules(enforce_quota=True))
    paths = chain(levels)
    store(client, [*map(create, paths), *[each for some in quotas_on(["/d"]) for each in some]])
    watchers_of(world, 1, ["/", "/other"])
    leaves = [f"{paths[-1]}/{each}" for each in range(operations)]
    yield "creates below a watch and a quota", multi(client, [*map(create, leaves)])
    yield "deletes", multi(client, [*map(delete, leaves)])


@scene((900, 500))
def watched_ancestors(levels, operations):
    world, client = world_of()
    paths = chain(levels)
    store(client, map(create, paths))
    watchers_of(world, 1, paths)
    yield "a multi of writes", multi(client, [write(paths[-1])] * operations)
    leaves = [f"{paths[-1]}/{each}" for each in range(operations)]
    store(client, [create(path, flags=CreateMode.EPHEMERAL) for path in leaves])
    yield "a session with as many ephemerals ends", end_session(client)


@scene((250, 1700))
def places_of_registrations(levels, operations):
    """The leader looks for a registration before it lets a stranger delete a znode."""
    _, client = world_of()
    paths = chain(levels)
    leaves = [f"{paths[-1]}/{each}" for each in range(operations)]
    store(client, map(create, ["/zkpy", "/zkpy/catalog", *paths]))
    store(client, [create(path, acl=[ACL(1, "world", "anyone")]) for path in leaves])
    yield "a multi of deletes", multi(client, [*map(delete, leaves)])


@scene((10_000, 17_000), small=(100, 100))
def inner_quotas(quotas, operations):
    _, client = world_of(rules=Rules(enforce_quota=True))
    roots = ["/q", *[f"/q/{each}" for each in range(quotas)]]
    above, limits = quotas_on(roots)
    store(client, [*map(create, roots), *above, *limits])
    creates = [create(f"/q/x{each:x}") for each in range(operations)]
    yield "a multi of creates below the outer one", multi(client, creates)


@scene((100, 100_000), (3, 100_000))
def nested_quotas(quotas, znodes):
    _, client = world_of()
    roots = chain(quotas)
    above, limits = quotas_on(roots)
    leaves = [f"{roots[-1]}/{each}" for each in range(znodes)]
    store(client, [*map(create, [*roots, *leaves]), *above])
    yield "a multi sets them", multi(client, limits, may_be_refused=True)


@scene((1000, 990_000))
def large_znodes(znodes, bytes_each):
    world, client = world_of()
    paths = [f"/{each}" for each in range(znodes)]
    store(client, (create(path, bytes(bytes_each)) for path in paths))
    world.batches.clear()
    children = [create(f"{path}/c") for path in paths]
    yield "a multi creates a child below each", multi(client, children, may_be_refused=True)
    yield "below a quarter of them", multi(client, children[: znodes // 4], may_be_refused=True)
    yield "a multi replaces their data", multi(client, [*map(write, paths)])


@scene((1000, 50_000))
def long_names(children, characters):
    world, client = world_of()
    short = [f"/p/{each}" for each in range(children // 2)]
    both = [path + end for path in short for end in ("", "x" * characters)]
    store(client, map(create, ["/p", *both]))
    lists = [(OpCode.GET_CHILDREN, GetChildrenRequest("/p", False))] * 20
    yield "getChildren behind a write", behind_a_write(world.connect(), lists)
    yield "a multi deletes the short names among them", multi(client, [*map(delete, short)])


# --- etcd's requests


def puts(keys, **more):
    return [etcd.RequestOp(request_put=etcd.PutRequest(key=key, **more)) for key in keys]


def with_user(table, roles, permissions):
    """Switch the users on, and log in as one who may write the keys `k/ROLE/NUMBER`."""
    rows = {users.ENABLED: b"1", users.SECRET: b"secret"}
    for role in range(roles):
        keys = [b"k/%d/%d" % (role, each) for each in range(permissions)]
        granted = [Permission(permType=PermissionType.READWRITE, key=key) for key in keys]
        rows[users.ROLES + b"%d" % role] = users.StoredRole(permissions=granted).encode()
    rows[users.USERS + b"ann"] = users.StoredUser(roles=[*map(str, range(roles))]).encode()
    for key, value in rows.items():
        table.keys.write(etcd.PutRequest(key=key, value=value), table.world.now, space=ETCD_AUTH)
        table.run()
    table.token = table.api.tokens.issue("ann", 0, has_lease=False).encode()


@scene((15_000, 15_000), small=(150, 150))
def permissions_of_a_user(permissions, operations):
    table = Keys()
    with_user(table, 1, permissions)
    request = nested(puts(b"k/0/%d" % each for each in range(operations)))
    yield "a Txn", partial(table.ask, b"KV/Txn", request)
    assert table.keys.count() == operations


@scene((200, 249))
def roles_of_a_user(roles, permissions_each):
    table = Keys()
    with_user(table, roles, permissions_each)
    put = etcd.PutRequest(key=b"k/0/0")
    yield "the first request after a change of users", partial(table.ask, b"KV/Put", put)
    assert table.keys.count() == 1


@scene((2000, 15_000))
def overlapping_watches(ranges, changes):
    """The ranges are watched, but no client reads their events."""
    table = Keys()
    keys = table.world.replica.inner.keys
    for each in range(ranges):
        keys.watch(b"k/", b"l%d" % each, 0, table.world.now)
    request = nested(puts(b"k/%d" % each for each in range(changes)))

    def settle():
        for _ in range(10):
            table.world.run()
            table.keys.take_answers()

    def act():
        table.keys.write(request, table.world.now)
        settle()
        table.keys.take_watches()
        table.keys.write(etcd.PutRequest(key=b"a"), table.world.now)
        table.keys.write(etcd.CompactionRequest(revision=3), table.world.now)
        settle()

    yield "a Txn and a compaction", act
    assert table.keys.count() == changes + 1


@scene((27, 15_000))
def nested_transactions(levels, operations):
    table = Keys()
    request = nested(puts(b"k/%d" % each for each in range(operations)))
    for _ in range(levels):
        request = etcd.TxnRequest(success=[etcd.RequestOp(request_txn=request)])
    yield "a Txn", partial(table.ask, b"KV/Txn", request)
    assert table.keys.count() == operations


@scene((500, 1_000_000))
def long_keys(keys, bytes_each):
    table = Keys()
    table.ask(b"Lease/LeaseGrant", etcd.LeaseGrantRequest(ID=1, TTL=1 << 30))
    for each in range(keys):
        key = b"k/%d" % each + bytes(bytes_each)
        table.keys.write(etcd.PutRequest(key=key, lease=1), table.world.now)
        table.run()
    table.world.batches.clear()
    read = etcd.RangeRequest(key=b"k/", range_end=b"l", keys_only=True)
    yield "a Range without values", partial(table.ask, b"KV/Range", read)
    lease = etcd.LeaseTimeToLiveRequest(ID=1, keys=True)
    yield "the keys of their lease", partial(table.ask, b"Lease/LeaseTimeToLive", lease)
    yield (
        "their lease ends",
        partial(table.ask, b"Lease/LeaseRevoke", etcd.LeaseRevokeRequest(ID=1)),
    )


# --- Consul's requests


def instance(number, tags=(), address=""):
    """In Curator's format."""
    plain = {
        "name": "shop",
        "id": str(number),
        "address": address or f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}",
        "port": 80,
        "sslPort": None,
        "payload": {"metadata": {"tags": ",".join(tags)}},
        "registrationTimeUTC": 1,
        "serviceType": "STATIC",
        "uriSpec": None,
    }
    return create(f"/services/shop/{number}", json.dumps(plain).encode())


def store_instances(ports, instances):
    store(ports, [create("/services"), create("/services/shop"), *instances])
    assert ports.consul("GET", "/v1/catalog/services?consistent").count(b"shop")


def told_checks(count, **more):
    return [{"CheckID": f"c{each}", "Status": "passing", **more} for each in range(count)]


def read_catalog(ports, query_of, node, statuses=(200, 404)):
    """Ask each route that reads the catalog."""
    names = {"node name": node, "check state": "any", "": ""}
    for route in ROUTES:
        if route.name.startswith("catalog."):
            path = f"{route.path}{names.get(route.needs, 'shop')}?{query_of(route)}"
            yield route.path, partial(ports.consul, "GET", path, None, statuses)


def resolve(ports, name, kind):
    question = dns.message.make_query(f"{name}.consul.", kind)
    assert dns.query.udp(question, "127.0.0.1", 60, ports.dns_port).answer


FIELDS = {
    "catalog.health": "Node.Node",
    "catalog.summaries": "Node.Node",
    "catalog.node": "ID",
    "catalog.node_services": "ID",
    "catalog.agents_services": "ID",
    "catalog.targets": "targets",
}
"""A field that the route's filter knows, unless that is `Node`."""


@scene((3000, 200), small=(20, 20), options=())
def long_filter(ports, instances, terms):
    store_instances(ports, [instance(each, address="127.0.0.1") for each in range(instances)])

    def query_of(route):
        field = FIELDS.get(route.name, "Node")
        return "filter=" + quote_plus(" or ".join(f"{field}=={each}" for each in range(terms)))

    yield from read_catalog(ports, query_of, "127.0.0.1")


@scene((20_000, 10), (2000, 1000), small=(30, 30), options=())
def many_tags(ports, instances, tags_each):
    tags = [[f"{each}-{tag}" for tag in range(tags_each)] for each in range(instances)]
    store_instances(ports, [instance(number, each) for number, each in enumerate(tags)])
    yield from read_catalog(ports, lambda route: "tag=0-0", "10.0.0.1")
    for name, kind in (("shop", "A"), ("shop", "SRV"), ("0-0.shop", "A")):
        yield f"DNS: {kind} of {name}", partial(resolve, ports, f"{name}.service", kind)
    yield "console: the services", partial(ports.console, "consul/services", find="")
    yield "console: the service", partial(ports.console, "consul/service", name="shop")


@scene((63, 60_000), options=())
def one_large_instance(ports, checks, tags):
    service = {"Service": "shop", "Tags": [f"{each:x}" for each in range(tags)]}
    body = {"Node": "n", "Address": "10.0.0.1", "Service": service}
    body["Checks"] = told_checks(checks, ServiceID="shop")
    yield "it is registered", partial(ports.consul, "PUT", "/v1/catalog/register", body)
    yield from read_catalog(ports, lambda route: "", "n")
    for what, term, count in (
        ("a long filter", "x in Checks.ServiceTags", 140),
        ("regular expressions", r"Node.Node matches `\pL{20}x`", 100),
    ):
        path = "/v1/health/service/shop?filter=" + quote_plus(" or ".join([term] * count))
        yield what, partial(ports.consul, "GET", path, None, (400,))


@scene((5000, 64), small=(210, 4), options=())
def large_node(ports, instances, checks):
    store_instances(ports, [instance(each, address="10.0.0.1") for each in range(instances)])
    node = {"Node": "10.0.0.1", "Address": "10.0.0.1", "Checks": told_checks(checks)}

    def settled(act, *arguments):
        act(*arguments)
        ports.consul("GET", "/v1/catalog/connect/shop?consistent")

    register = ports.consul, "PUT", "/v1/catalog/register", node
    yield "the node gets the checks", partial(settled, *register)
    writes = [
        (OpCode.SET_DATA, SetDataRequest(each.path, each.data, -1))
        for _, each in map(instance, range(instances * 3 // 4))
    ]
    multi = ports.ask, OpCode.MULTI, MultiRequest(writes)
    yield "a multi changes most instances", partial(settled, *multi)
    session = {"Node": "10.0.0.1", "Checks": [f"c{each % checks}" for each in range(instances)]}
    yield "a session names the checks", partial(ports.consul, "PUT", "/v1/session/create", session)


@scene((63, 125_000), options=())
def one_hidden_instance(ports, checks, tags):
    """A critical instance has no znode for ZooKeeper's clients, which leaves room for more tags."""
    body = {"Name": "shop", "Tags": ["t"] * tags, "Checks": [{"TTL": "1h"}] * checks}
    yield "it is registered", partial(ports.consul, "PUT", "/v1/agent/service/register", body)
    for path in ("health/service/shop", "health/checks/shop", "agent/health/service/id/shop"):
        yield path, partial(ports.consul, "GET", f"/v1/{path}", None, (200, 503))


@scene((250, 10_000), small=(60, 1500), options=())
def deep_name(ports, slashes, entries):
    """Each new parent gets the ACL of the znode above it."""
    store(ports, [create("/services", acl=[*fleet(entries - 1), *OPEN_ACL])])
    body = {"Name": "d/" * slashes + "shop"}
    register = ports.consul, "PUT", "/v1/agent/service/register", body, (413,)
    yield "a registration is refused", partial(*register)


@scene((2000, 63), small=(30, 12), options=())
def shared_check_ids(ports, machines, checks):
    own = tuple(Check(f"c{each}", "c", TTL, ttl_ms=1000) for each in range(checks))
    ports.consul("GET", "/v1/catalog/services")
    records = [create(records_path("shop"))]
    for address in (f"10.1.{each >> 8}.{each & 255}" for each in range(machines)):
        service = Service("shop", "shop", address, owner=address, node=address)
        service = attrs.evolve(service, checks=own, is_id_shared=True)
        records.append(create(record_path("shop", service.key), definitions.encode(service)))
    store(ports, records)
    assert ports.consul("GET", "/v1/catalog/services?consistent").count(b"shop")
    body = {"Name": "shop", "Checks": [{"CheckID": each.id, "TTL": "1h"} for each in own]}
    yield "one more registers", partial(ports.consul, "PUT", "/v1/agent/service/register", body)


@scene((50_000, 64), small=(300, 16), options=())
def rules_for_keys(ports, rules, operations):
    paths = ["/zkpy/kv", *[f"/zkpy/kv/{each}" for each in range(rules)]]
    ports.consul("GET", "/v1/catalog/services")
    store(ports, map(create, paths))
    deletes = [{"KV": {"Verb": "delete-tree", "Key": ""}}] * operations
    yield "a transaction of recursive deletes", partial(ports.consul, "PUT", "/v1/txn", deletes)


@scene((5000, 200), small=(200, 30), options=())
def deep_rule(ports, levels, keys):
    ports.consul("GET", "/v1/catalog/services")
    store(ports, map(create, ["/zkpy/kv", *chain(levels, "/zkpy/kv")]))
    for some in batched(range(keys), 40):
        sets = [{"KV": {"Verb": "set", "Key": "d/" * levels + str(each)}} for each in some]
        ports.consul("PUT", "/v1/txn", sets)
    yield "the keys are read", partial(ports.consul, "GET", "/v1/kv/?recurse")
    path = "/v1/health/service/" + "d/" * min(levels, 4000)
    yield "a service with a deep name is read", partial(ports.consul, "GET", path)


# --- the admin server, the four-letter words and the console


def watch_and_own(ports, paths, characters):
    """Own the ephemerals, and watch as many paths that are deep and do not exist."""
    names = [f"{each}".rjust(characters, "x") for each in range(paths)]
    hidden = create("/hidden", acl=fleet(1))
    ephemerals = [create(f"/hidden/{name}", flags=CreateMode.EPHEMERAL) for name in names]
    store(ports, [hidden, *ephemerals])
    watched = [
        f"/{top}/{each}" + "/d" * (characters // 2)
        for top in ("hidden", "open")
        for each in range(paths // 2)
    ]
    for some in batched(watched, max(1, REQUEST_BYTES // (characters + 30))):
        ports.ask(OpCode.SET_WATCHES2, SetWatches2(0, [], some, [], [], []))


LISTED = (50_000, 10), (100, 500_000)


@scene(*LISTED, small=(600, 20), options=())
def admin_commands(ports, paths, characters):
    watch_and_own(ports, paths, characters)
    for name in {each.name: None for each in BY_NAME.values() if not each.changes}:
        act = partial(ports.http, ports.admin_port, "GET", f"/commands/{name}")
        yield name, act, BY_NAME[name].word in WORDS_WITH_PATHS
    yield "metrics", partial(ports.http, ports.admin_port, "GET", "/metrics")


@scene(*LISTED, small=(600, 20), options=("4lw.commands.whitelist=*",))
def words(ports, paths, characters):
    watch_and_own(ports, paths, characters)
    for word in [each.word for each in COMMANDS if each.word != "stmk"]:
        yield word, partial(ports.word, word), word in WORDS_WITH_PATHS


@scene((2000, 2000), small=(40, 40), options=())
def console(ports, levels, ephemerals):
    paths = chain(levels)
    locks = [f"{paths[-1]}/lock-{each:010}" for each in range(ephemerals)]
    store(ports, [create(paths[0], acl=[*fleet(levels), *OPEN_ACL]), *map(create, paths[1:])])
    store(ports, [create(path, flags=CreateMode.EPHEMERAL) for path in locks])
    question = {"path": paths[-1], "below": paths[-1], "text": "x", "size": 2000}
    for name in ("node", "children", "search", "uses", "sessions", "locks", "count", "login"):
        yield name, partial(ports.console, name, **question)
    yield "delete-all", partial(ports.console, "delete-all", **question, as_of=str(1 << 62))
