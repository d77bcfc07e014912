"""Registrations: what a client asks for, and how it is stored.

`parse_service` and `parse_check` read the bodies of Consul's requests.  Like Consul, they take
names in any case and with underscores.  `unused_in_service` and `unused_in_check` find the fields
that they do not read.  `encode` and `decode` are for the znode that keeps a registration.

A check's status is stored only when it changes.  Whether a check with a TTL was heard from in time
is not in here: see `zkpy.consul.catalog.entries`.
"""

import json
from collections.abc import Sequence
from types import UnionType
from typing import Any, Final, TypeVar, get_args, get_origin

import attrs

from zkpy.base.errors import ZkError
from zkpy.base.hosts import is_address, is_any_address
from zkpy.consul.durations import parse_ms, show_ms
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.query import check_scope
from zkpy.state import paths
from zkpy.state.registration_paths import NAME_MAX, record_path

_T = TypeVar("_T")
PASSING, WARNING, CRITICAL = "passing", "warning", "critical"
STATUSES: Final = (PASSING, WARNING, CRITICAL)
TTL, HTTP, TCP, GRPC = "ttl", "http", "tcp", "grpc"
CALLED: Final = (HTTP, TCP, GRPC)
"""The kinds of checks that call the service."""
TOLD: Final = ""
"""The kind of checks whose status `catalog/register` tells."""
PORT_MAX: Final = 65_535
CHECKS_MAX: Final = 64
"""Checks of one service."""
ENTITY_CHECKS_MAX: Final = 4096
"""Checks of one `catalog/register`, which may be those of several services."""
OUTPUT_MAX: Final = 4096
"""Characters that are kept of a check's output."""
DEREGISTER_MIN_MS: Final = 60_000
"""The shortest DeregisterCriticalServiceAfter, as in Consul."""
INTERVAL_MIN_MS: Final = 1000
"""The shortest interval between two calls of a check, as in Consul."""
TIMEOUT_MS: Final = 10_000
TIMEOUT_MAX_MS: Final = 60_000
"""How long a call may take at most: others wait for their turn."""
_ELSEWHERE: Final = {
    "args": "scripts",
    "scriptargs": "scripts",
    "script": "scripts",
    "dockercontainerid": "checks in containers",
    "udp": "UDP checks",
    "h2ping": "HTTP/2 pings",
    "osservice": "checks of system services",
    "aliasnode": "aliases",
    "aliasservice": "aliases",
}
_SCOPES: Final = {"namespace": "Namespace", "partition": "Partition", "peername": "PeerName"}
_OF_SERVICES: Final = {
    *("name", "id", "address", "port", "tags", "meta", "taggedaddresses", "weights"),
    *("enabletagoverride", "check", "checks", "connect", *_SCOPES),
}
_OF_CHECKS: Final = {
    *("name", "id", "checkid", "serviceid", "notes", "status", TTL, *CALLED, "interval", "timeout"),
    *("method", "header", "body", "disableredirects", "tlsskipverify", "tlsservername"),
    *("tcpusetls", "grpcusetls", "successbeforepassing", "failuresbeforewarning"),
    *("failuresbeforecritical", "deregistercriticalserviceafter", *_SCOPES),
}
"""The fields that have an effect, as `fold` spells them."""


@attrs.frozen
class Check:
    id: str
    name: str
    kind: str
    """TTL, TOLD, or one of CALLED."""
    notes: str = ""
    ttl_ms: int = 0
    target: str = ""
    """The URL, `host:port`, or for gRPC `host:port/service`."""
    method: str = "GET"
    header: dict[str, list[str]] = attrs.field(factory=dict)
    body: str = ""
    skip_verify: bool = False
    server_name: str = ""
    """TLSServerName: whose certificate the service must show; "" for the host in `target`."""
    interval_ms: int = 0
    timeout_ms: int = TIMEOUT_MS
    successes: int = 0
    """SuccessBeforePassing"""
    failures: int = 0
    """FailuresBeforeCritical"""
    deregister_ms: int = 0
    """DeregisterCriticalServiceAfter; 0: never."""
    status: str = CRITICAL
    output: str = ""
    caller: str = ""
    """The address that a call goes to: that of the client which has registered the check.  "" if
    only `consulCheckNetworks` allows it."""
    seal: str = ""
    """Proves that a server has set `caller`: see `zkpy.consul.catalog.check_signatures`."""
    uses_tls: bool = False
    """GRPCUseTLS or TCPUseTLS"""
    follows_redirects: bool = True
    warnings: int = 0
    """FailuresBeforeWarning"""
    described: dict[str, Any] = attrs.field(factory=dict)
    """The Definition of a TOLD check, for a program that runs such checks for the catalog."""


@attrs.frozen
class Service:
    name: str
    id: str
    address: str = ""
    port: int = 0
    tags: list[str] = attrs.field(factory=list)
    meta: dict[str, str] = attrs.field(factory=dict)
    tagged_addresses: dict[str, Any] = attrs.field(factory=dict)
    weights: dict[str, int] = attrs.field(factory=lambda: {"Passing": 1, "Warning": 1})
    enable_tag_override: bool = False
    checks: tuple[Check, ...] = ()
    maintenance: str | None = None
    """The reason; None if the service is not in maintenance."""
    registered_ms: int = 0
    """By the clock of the member that took the registration."""
    node: str = ""
    """The machine that it runs on, if `catalog/register` has named one, or if another machine was
    the first to register the id."""
    owner: str = ""
    """The address of the client that has registered it with its agent: ids are unique there alone.
    "" after `catalog/register`, and if a release without this field has stored the service."""
    is_id_shared: bool = False
    """Whether another machine has had the id of the service or of one of its checks."""
    node_id: str = ""
    """The ID of a machine."""

    @property
    def key(self) -> str:
        """Its id among all registrations of this name."""
        return f"{self.node}/{self.id}" if self.node else self.id

    @property
    def has_agent(self) -> bool:
        """Whether it was registered as with the agent of its machine."""
        return bool(self.owner) or not self.node

    @property
    def node_name(self) -> str:
        """The name of the node that clients see it on."""
        return self.owner or self.node or self.address

    def is_on(self, machines: Sequence[str]) -> bool:
        """Whether the agent of the machine with these names would have it."""
        return self.has_agent and (self.owner or self.address) in machines

    def check(self, id: str) -> Check | None:
        return next((check for check in self.checks if check.id == id), None)

    def with_check(self, check: Check) -> "Service":
        """The service with this check, which replaces one with the same id."""
        known = self.check(check.id)
        if known is None:
            return attrs.evolve(self, checks=(*self.checks, check))
        return attrs.evolve(
            self, checks=tuple(check if each is known else each for each in self.checks)
        )

    def without_check(self, id: str) -> "Service":
        return attrs.evolve(self, checks=tuple(each for each in self.checks if each.id != id))


# --- requests


class Fields:
    """A JSON object whose names are read as Consul reads them.  All methods raise Refusal."""

    def __init__(self, plain: object, place: str) -> None:
        if not isinstance(plain, dict):
            raise bad_request(f"{place} must be a JSON object")
        self.place = place
        self.plain = {fold(name): value for name, value in plain.items() if value is not None}
        for key, name in _SCOPES.items():
            if key in self.plain:
                check_scope(f"{place}: {name}", self.text(name))

    def __contains__(self, name: str) -> bool:
        return self.plain.get(fold(name)) not in (None, "", [], {}, 0, False)

    def text(self, name: str, default: str = "") -> str:
        return self._take(name, str, default, "a text")

    def flag(self, name: str) -> bool:
        return self._take(name, bool, False, "true or false")

    def number(self, name: str, default: int = 0) -> int:
        value = self._take(name, int, default, "a whole number")
        if isinstance(value, bool) or value < 0:
            raise self.wrong(name, "a whole number, 0 or more")
        return value

    def texts(self, name: str) -> list[str]:
        found = self._take(name, list, [], "a list of texts")
        if not _fits(found, list[str]):
            raise self.wrong(name, "a list of texts")
        return found

    def mapping(self, name: str) -> dict[str, Any]:
        return self._take(name, dict, {}, "an object")

    def named_texts(self, name: str) -> dict[str, str]:
        found = self.mapping(name)
        if not _fits(found, dict[str, str]):
            raise self.wrong(name, "an object of texts")
        return found

    def duration(self, name: str) -> int:
        try:
            return parse_ms(self.plain.get(fold(name), 0))
        except ValueError as why:
            raise bad_request(f"{self.place}: {name}: {why}") from None

    def items(self, name: str) -> list[Any]:
        return self._take(name, list, [], "a list")

    def get(self, name: str) -> Any:
        return self.plain.get(fold(name))

    def wrong(self, name: str, wanted: str) -> Refusal:
        return bad_request(f"{self.place}: {name} must be {wanted}")

    def _take(self, name: str, kind: type[_T], default: _T, wanted: str) -> _T:
        value = self.plain.get(fold(name), default)
        if not isinstance(value, kind):
            raise self.wrong(name, wanted)
        return value


def fold(name: str) -> str:
    return name.replace("_", "").lower()


def read_json(body: bytes) -> Any:
    try:
        text = body.decode(json.detect_encoding(body))
        found = json.loads(text)
        if "\\ud" in text or "\\uD" in text:  # half of a surrogate pair cannot be stored
            json.dumps(found, ensure_ascii=False).encode()
        return found
    except (ValueError, RecursionError) as why:
        raise bad_request(f"Request decode failed: {why}") from None


def parse_service(plain: object, caller: str, *, with_agent: bool = True) -> Service:
    """A body of `agent/service/register`.  `caller` is the address that counts without one: with
    Consul, it is that of the agent on the caller's machine."""
    fields = Fields(plain, "the service")
    if fields.text("Kind"):
        raise bad_request(
            f"there is no service mesh here, so Kind={fields.text('Kind')!r} has none"
        )
    sidecar = Fields(fields.mapping("Connect"), "Connect").get("SidecarService")
    if "Proxy" in fields or sidecar is not None:
        raise bad_request("there is no service mesh here: register without Connect and Proxy")
    name = check_name(fields.text("Name"), "service name")
    id = check_name(fields.text("ID") or name, "service ID")
    address, port = _address(fields), fields.number("Port")
    if port > PORT_MAX:
        raise fields.wrong("Port", f"from 0 to {PORT_MAX}")
    tagged = {key: _tagged(key, each) for key, each in fields.mapping("TaggedAddresses").items()}
    if with_agent and is_address(address):
        for network in ("lan", "wan"):
            family = "ipv6" if ":" in address else "ipv4"
            tagged.setdefault(f"{network}_{family}", {"Address": address, "Port": port})
    service = Service(
        name,
        id,
        address or caller,
        port,
        fields.texts("Tags"),
        fields.named_texts("Meta"),
        tagged,
        _weights(fields, with_agent=with_agent),
        fields.flag("EnableTagOverride"),
    )
    return attrs.evolve(service, checks=_checks(fields, service))


def _address(fields: Fields) -> str:
    """An address, without the brackets that it has in a URL, or a host name; "" without one."""
    address = fields.text("Address")
    if address.startswith("[") and address.endswith("]"):
        address = address[1:-1]
    if not address.isprintable() or " " in address:
        raise fields.wrong("Address", "an address or a host name")
    if is_any_address(address):
        raise bad_request(
            f"Invalid service address: {address} stands for all addresses of a machine; name one "
            "that clients can call"
        )
    return address


def _tagged(name: str, plain: object) -> dict[str, Any]:
    fields = Fields(plain, f"TaggedAddresses.{name}")
    return {"Address": fields.text("Address"), "Port": fields.number("Port")}


def _weights(fields: Fields, *, with_agent: bool) -> dict[str, int]:
    """To `catalog/register`, the client for Go sends zeros for weights that are not set."""
    found = Fields(fields.mapping("Weights"), "Weights")
    if not with_agent and not found.number("Passing", 1):
        return {"Passing": 1, "Warning": 1}
    return {"Passing": found.number("Passing", 1), "Warning": found.number("Warning", 1)}


def _checks(fields: Fields, service: Service) -> tuple[Check, ...]:
    asked = fields.items("Checks")
    alone = fields.get("Check")
    if alone:
        asked = [alone, *asked]
    if len(asked) > CHECKS_MAX:
        raise bad_request(f"{len(asked)} checks: a service may have {CHECKS_MAX}")
    checks = []
    for number, each in enumerate(asked, 1):
        default = f"service:{service.id}" + (f":{number}" if len(asked) > 1 else "")
        checks.append(parse_check(each, default, f"Service '{service.name}' check"))
    if len({check.id for check in checks}) < len(checks):
        raise bad_request("two checks of the service have the same CheckID")
    return tuple(checks)


def parse_check(plain: object, id: str = "", name: str = "") -> Check:
    """A check of a service, or a body of `agent/check/register`; `id` and `name` are defaults."""
    fields = Fields(plain, "the check")
    for other, what in _ELSEWHERE.items():
        if other in fields:
            raise bad_request(f"{what} are not supported: use a check with TTL, HTTP, TCP or GRPC")
    name = fields.text("Name") or name
    id = fields.text("CheckID") or fields.text("ID") or id or name
    ttl_ms, interval_ms = fields.duration("TTL"), fields.duration("Interval")
    kinds = [kind for kind in CALLED if kind in fields] + ([TTL] if ttl_ms else [])
    if len(kinds) > 1:
        raise bad_request("a check must have one of TTL, HTTP, TCP and GRPC")
    if not kinds and interval_ms:  # `consul services register` drops the arguments of a script
        raise bad_request(
            "TTL must be > 0 for TTL checks, and this check has only an Interval, as a script has. "
            "Scripts are not supported: use a check with TTL, HTTP, TCP or GRPC"
        )
    if not kinds:
        raise bad_request("TTL must be > 0 for TTL checks; others have HTTP, TCP or GRPC")
    kind = kinds[0]
    if kind != TTL and not interval_ms:
        raise bad_request("Interval must be > 0 for HTTP, TCP and GRPC checks")
    status = fields.text("Status") or CRITICAL
    if status not in STATUSES:
        raise fields.wrong("Status", "passing, warning or critical")
    after_ms = fields.duration("DeregisterCriticalServiceAfter")
    return Check(
        check_name(id, "check ID"),
        name or id,
        kind,
        fields.text("Notes"),
        ttl_ms,
        "" if kind == TTL else fields.text(kind),
        fields.text("Method") or "GET",
        _header(fields),
        fields.text("Body"),
        fields.flag("TLSSkipVerify"),
        fields.text("TLSServerName"),
        max(interval_ms, INTERVAL_MIN_MS) if kind != TTL else 0,
        min(fields.duration("Timeout") or TIMEOUT_MS, TIMEOUT_MAX_MS),
        fields.number("SuccessBeforePassing"),
        fields.number("FailuresBeforeCritical"),
        max(after_ms, DEREGISTER_MIN_MS) if after_ms else 0,
        status,
        uses_tls=kind in (TCP, GRPC) and fields.flag(f"{kind}UseTLS"),
        follows_redirects=not fields.flag("DisableRedirects"),
        warnings=fields.number("FailuresBeforeWarning"),
    )


def unused_in_service(plain: dict[str, Any]) -> list[str]:
    """The fields that are set and have no effect, in a body that `parse_service` has accepted."""
    fields = Fields(plain, "the service")
    found = _unused(plain, _OF_SERVICES) + _unused(fields.mapping("Connect"), set())
    for check in filter(None, [fields.get("Check"), *fields.items("Checks")]):
        found += unused_in_check(check)
    return found


def unused_in_check(plain: dict[str, Any]) -> list[str]:
    return _unused(plain, _OF_CHECKS)


def _unused(plain: dict[str, Any], used: set[str]) -> list[str]:
    return [name for name, value in plain.items() if value and fold(name) not in used]


@attrs.frozen
class Entity:
    """A body of `catalog/register`."""

    node: Service
    """The machine, as a service without a name."""
    service: Service | None
    checks: dict[str, list[Check]]
    """The checks by the id of their service, which is "" for the machine."""
    skips_node: bool
    """Whether the machine stays as it is, if it is known."""


def parse_entity(fields: Fields, known: Service | None) -> Entity:
    """`known` is the node, if it exists already."""
    node, skips_node = fields.text("Node"), fields.flag("SkipNodeUpdate")
    if not node:
        raise bad_request("Must provide node")
    check_name(node, "node name")
    address = known.address if skips_node and known else _address(fields)
    if not address and not skips_node:
        raise bad_request("Must provide address if SkipNodeUpdate is not set")
    if len(fields.items("Checks")) > ENTITY_CHECKS_MAX:
        raise bad_request(f"a registration may have {ENTITY_CHECKS_MAX} checks: send several")
    checks: dict[str, list[Check]] = {}
    for each in [*fields.items("Checks"), *filter(None, [fields.get("Check")])]:
        check = Fields(each, "the check")
        if (check.text("Node") or node).lower() != node.lower():
            raise bad_request(
                f'check node "{check.text("Node"):.100}" does not match node "{node}"'
            )
        checks.setdefault(check.text("ServiceID"), []).append(parse_told(each))
    machine = Service(
        "",
        "",
        address,
        tagged_addresses=fields.named_texts("TaggedAddresses"),
        meta=fields.named_texts("NodeMeta"),
        node=node,
        node_id=fields.text("ID"),
    )
    if skips_node and known is not None:
        machine = known
    if not fields.get("Service"):
        return Entity(machine, None, checks, skips_node)
    inner = Fields(fields.get("Service"), "the service")
    if inner.text("ID") and not inner.text("Service"):
        raise bad_request("Must provide service name with ID")
    body = {**inner.plain, "name": inner.text("Service"), "checks": None, "check": None}
    service = attrs.evolve(parse_service(body, address, with_agent=False), node=node)
    return Entity(machine, service, checks, skips_node)


def parse_told(plain: object) -> Check:
    """A check whose status the client tells: this server runs nothing."""
    fields = Fields(plain, "the check")
    name = fields.text("Name")
    id = check_name(fields.text("CheckID") or name, "check ID")
    status = fields.text("Status") or CRITICAL
    if status not in STATUSES:
        raise fields.wrong("Status", "passing, warning or critical")
    notes, output = fields.text("Notes"), fields.text("Output")[:OUTPUT_MAX]
    described = _describe(Fields(fields.mapping("Definition"), "Definition"))
    return Check(id, name or id, TOLD, notes, status=status, output=output, described=described)


def _describe(fields: Fields) -> dict[str, Any]:
    """The fields of a check's Definition that are set, as Consul shows them."""
    texts = ("HTTP", "TCP", "UDP", "GRPC", "Method", "Body", "TLSServerName")
    durations = ("Interval", "Timeout", "DeregisterCriticalServiceAfter")
    found = {
        **{name: fields.text(name) for name in texts},
        **{name: fields.flag(name) for name in ("TLSSkipVerify", "GRPCUseTLS", "TCPUseTLS")},
        **{name: show_ms(ms) for name in durations if (ms := fields.duration(name))},
        "Header": _header(fields),
    }
    return {name: value for name, value in found.items() if value}


def _header(fields: Fields) -> dict[str, list[str]]:
    header = fields.mapping("Header")
    if not _fits(header, dict[str, list[str]]):
        raise fields.wrong("Header", "an object of lists of texts")
    return header


def check_name(name: str, what: str) -> str:
    """Names become names of znodes."""
    if not name:
        raise bad_request(f"Missing {what}")
    if len(name) > NAME_MAX:
        raise bad_request(f"the {what} has more than {NAME_MAX} characters")
    try:
        paths.validate(f"/{name}")
    except ZkError:
        raise bad_request(f"{name!r} cannot be a {what}: it would name no znode") from None
    return name


# --- the znode


def encode(service: Service) -> bytes:
    plain = attrs.asdict(service, recurse=False)
    plain["checks"] = [attrs.asdict(check, recurse=False) for check in service.checks]
    return json.dumps(plain, ensure_ascii=False, separators=(",", ":")).encode()


def decode(data: bytes | None, path: str) -> Service | None:
    """The registration in the data of the znode at `path`.  Fields that a later release adds are
    ignored.

    Any client of ZooKeeper's protocol may write there.  So it is None if the data are something
    else, or name another place: one client's registration would stand for another's."""
    try:
        plain = json.loads(data or b"")
        checks = tuple(Check(**_known(Check, each)) for each in plain.pop("checks", ()))
        service = Service(**_known(Service, plain), checks=checks)
        is_whole = service.weights.keys() >= {"Passing", "Warning"}
        return service if is_whole and path == record_path(service.name, service.key) else None
    except (ValueError, TypeError, AttributeError, RecursionError):
        return None


_TYPES: Final[dict[type, dict[str, Any]]] = {
    kind: {each.name: each.type for each in attrs.fields(kind)} for kind in (Check, Service)
}


def _known(kind: type, plain: dict[str, Any]) -> dict[str, Any]:
    """The fields of a class.  Raises TypeError if one has a value of another type."""
    types = _TYPES[kind]
    known = {name: value for name, value in plain.items() if name in types}
    if not all(_fits(value, types[name]) for name, value in known.items()):
        raise TypeError
    return known


def _fits(value: Any, kind: Any) -> bool:
    """Whether a value from JSON has this type."""
    if kind is Any or type(value) is kind:
        return True
    inner = get_args(kind)
    if get_origin(kind) is UnionType:
        return any(_fits(value, each) for each in inner)
    if type(value) is not get_origin(kind):
        return False
    parts = value.values() if isinstance(value, dict) else value
    is_plain = inner[-1] is Any or {*map(type, parts)} <= {inner[-1]}  # no call for each part
    return is_plain or all(_fits(each, inner[-1]) for each in parts)
