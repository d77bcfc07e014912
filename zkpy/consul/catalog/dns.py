"""Answers DNS questions from the catalog, under Consul's names.

    [TAG.]SERVICE.service.consul       A, AAAA, SRV: the instances that are not critical
    _SERVICE._tcp[.service].consul     the same, as RFC 2782 writes it; _SERVICE._TAG filters by tag
    NODE.node.consul                   A, AAAA: a machine
    0a000005.addr.consul               A, AAAA: the address that the name says; SRV records need a
                                       name for each instance

The names may end with the data centre, as in `orders.service.dc1.consul`; the server passes
questions about another one on.  Everything outside `.consul` is refused: this is no resolver.

A name above others exists, and has no records: resolvers that ask for `service.consul` first would
take NXDOMAIN for the end of all that is below.

In: a query's bytes and a view of the catalog.  Out: the answer's bytes, with its records in random
order.

dnspython reads queries, and encodes answers and the data of records.  Only the few bytes before
each record's data are written here: with dnspython, an answer with a hundred instances takes
milliseconds.
"""

import ipaddress
import random
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final, TypeVar

import attrs
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rrset
from dns.rdatatype import RdataType

from zkpy.base.hosts import check_host, is_address
from zkpy.base.steps import Steps
from zkpy.consul.catalog.definitions import CRITICAL, PASSING
from zkpy.consul.catalog.entries import Entry
from zkpy.consul.catalog.view import View

_T = TypeVar("_T")
TTL_S: Final = 0
"""Resolvers ask again for each use, as with Consul: an instance may be gone at any moment."""
UDP_BYTES_MAX: Final = 1232
"""The longest answer over UDP to a client that takes so much: longer ones get lost on their way."""
UDP_BYTES_LEAST: Final = 512
"""What every client takes."""
TCP_BYTES_MAX: Final = 65_535
RECORDS_KEPT: Final = 4096
"""Parsing a record takes longer than all the rest."""
CONSUL: Final = dns.name.from_text("consul.")
_IN: Final = dns.rdataclass.IN
_HEAD: Final = struct.Struct(">HHIH")
"""Type, class, TTL and length of a record's data."""
_NAME_ASKED: Final = b"\xc0\x0c"
"""Points to the name in the question."""
_MESSAGE: Final = struct.Struct(">HHHHHH")
"""Id, flags, and the number of records in each section."""
_KINDS: Final = ("service", "node", "addr")


class NoSuchNameError(Exception):
    """NXDOMAIN"""


@attrs.frozen
class Name:
    """What a name below `consul.` says."""

    labels: tuple[str, ...]
    """Which service, node or address."""
    kind: str
    """One of _KINDS; "" if the name ends before."""
    datacenter: str
    """The label behind that; "" without one."""

    @classmethod
    def parse(cls, name: dns.name.Name) -> "Name":
        """Raises NoSuchNameError."""
        try:
            labels = [label.decode().lower() for label in name.relativize(CONSUL).labels]
        except UnicodeDecodeError:
            raise NoSuchNameError from None
        kinds = [at for at, label in enumerate(labels) if label in _KINDS]
        if kinds:
            at = kinds[-1]
            kind, rest = labels[at], labels[at + 1 :]
        else:
            at = sum(label.startswith("_") for label in labels[:2])
            kind, rest = "service" if at else "", labels[at:]
        if len(rest) > 2 or rest[1:] not in ([], ["dc"]):
            raise NoSuchNameError
        return cls(tuple(labels[:at]), kind, rest[0] if rest else "")


def find_datacenter(data: bytes) -> str:
    """The data centre that a message asks about; "" if it names none.  An address is the same in
    all."""
    try:
        (asked,) = dns.message.from_wire(data).question
        name = Name.parse(asked.name) if asked.name.is_subdomain(CONSUL) else None
    except (dns.exception.DNSException, ValueError, NoSuchNameError):
        return ""
    return name.datacenter if name is not None and name.kind != "addr" else ""


@attrs.frozen
class Record:
    """A record of the name that was asked for."""

    kind: RdataType
    data: bytes
    """All but its name."""
    extra: bytes = b""
    """A whole record: the address of the name in `data`, which the client will ask for next."""


class Zone:
    """The names below `consul.`"""

    def __init__(self, view: Callable[[], View | None], clock_s: Callable[[], float]) -> None:
        """`view` is None while this server does not know the services yet."""
        self._view = view
        self._clock_s = clock_s

    def respond(self, data: bytes, over_udp: bool) -> Steps[bytes | None]:
        """The answer to a message; None if it gets none."""
        try:
            query = dns.message.from_wire(data)
        except dns.exception.DNSException:
            return _refuse_malformed(data)
        if query.flags & dns.flags.QR:  # an answer: answering it could go on for ever
            return None
        response = dns.message.make_response(query, our_payload=UDP_BYTES_MAX)
        if query.edns > 0:
            response.set_rcode(dns.rcode.BADVERS)
            return response.to_wire()
        if query.opcode() != dns.opcode.QUERY or len(query.question) != 1:
            response.set_rcode(dns.rcode.NOTIMP)
            return response.to_wire()
        asked = query.question[0]
        if asked.rdclass != _IN or not asked.name.is_subdomain(CONSUL):
            response.set_rcode(dns.rcode.REFUSED)
            return response.to_wire()
        view = self._view()
        if view is None:
            response.set_rcode(dns.rcode.SERVFAIL)
            return response.to_wire()
        response.flags |= dns.flags.AA
        found: Iterable[Record] = ()
        try:
            found = yield from self._find(view, Name.parse(asked.name), asked.rdtype)
        except NoSuchNameError:
            response.set_rcode(dns.rcode.NXDOMAIN)
        payload = min(max(query.payload, UDP_BYTES_LEAST), UDP_BYTES_MAX)
        bytes_max = payload if over_udp else TCP_BYTES_MAX
        answer = yield from _encode(response, asked.name, found, bytes_max)
        if answer is None:
            zone = dns.rrset.from_text(CONSUL, TTL_S, _IN, RdataType.SOA, self._describe())
            response.authority.append(zone)
            answer = response.to_wire()
        return answer

    def _describe(self) -> str:
        """The zone's SOA record."""
        serial = int(self._clock_s()) & 0xFFFFFFFF
        return f"ns.consul. hostmaster.consul. {serial} 3600 600 86400 {TTL_S}"

    def _find(self, view: View, name: Name, kind: RdataType) -> Steps[Iterable[Record]]:
        """The records in random order.  Raises NoSuchNameError."""
        if not name.kind and not name.datacenter:
            return self._find_own(view, kind)
        is_far = name.datacenter not in ("", "dc", view.ensemble.datacenter)
        if is_far and name.kind != "addr":  # an address is the same everywhere
            raise NoSuchNameError
        if not name.labels or name.labels == ("_tcp",):
            return ()
        if name.kind == "service":
            found = yield from _find_service(view, name.labels)
            return (yield from _show(found, kind, view.ensemble.datacenter))
        if name.kind == "node":
            host = _find_node(view, ".".join(name.labels))
        else:
            host = _read_hex(name.labels)
        return (yield from _show_addresses([host], kind))

    def _find_own(self, view: View, kind: RdataType) -> list[Record]:
        """The records of `consul.` itself."""
        if kind == RdataType.SOA:
            return [_record(kind, self._describe())]
        if kind == RdataType.NS:
            servers = [entry.service.address for entry in view.servers()]
            datacenter = view.ensemble.datacenter
            hosts = [each for each in servers if _name_of(each, datacenter)]
            return [_with_address(kind, "{}", each, datacenter) for each in hosts]
        return []


def _find_service(view: View, labels: Sequence[str]) -> Steps[list[Entry]]:
    """The instances that may be called.  Raises NoSuchNameError if there are none, unless longer
    names end with this one."""
    try:
        if len(labels) == 2 and labels[0][0] == labels[1][0] == "_":
            name, tag = labels[0][1:], labels[1][1:]
            found = view.instances(name)
            return (yield from _healthy(found, tag if tag != "tcp" else ""))
        *tags, name = labels
        if tags:  # names such as com.example.Orders are common in Java
            whole = view.instances(".".join(labels))
            if whole:
                return (yield from _healthy(whole, ""))
        found = view.instances(name)
        return (yield from _healthy(found, ".".join(tags)))
    except NoSuchNameError:
        if not view.catalog.is_suffix(".".join(labels)):
            raise
        return []


def _healthy(entries: Iterable[Entry], tag: str) -> Steps[list[Entry]]:
    """The instances that may be called and have the tag.  Raises NoSuchNameError if none does."""
    found = []
    for each in entries:
        has_tag = not tag or tag in map(str.lower, each.service.tags)
        if has_tag and each.status != CRITICAL:
            found.append(each)
        yield
    if not found:
        raise NoSuchNameError
    return found


def _find_node(view: View, name: str) -> str:
    """The node's address.  Without a name of its own, a machine is called by its address."""
    for each in (name, *view.catalog.spellings_of_node(name)):
        if (found := view.node(each)) is not None:
            return found.address
    if not is_address(name):
        raise NoSuchNameError
    return name


def _read_hex(labels: Sequence[str]) -> str:
    try:
        (text,) = labels
        return str(ipaddress.ip_address(bytes.fromhex(text)))
    except ValueError:
        raise NoSuchNameError from None


# --- records


def _show(entries: Iterable[Entry], kind: RdataType, datacenter: str) -> Steps[Iterable[Record]]:
    """Records are made when they are taken: only a few of thousands may fit."""
    if kind != RdataType.SRV:
        return (yield from _show_addresses((each.service.address for each in entries), kind))
    found = {}
    for each in entries:
        if _name_of(each.service.address, datacenter):
            found[each.service.address, each.service.port] = each
        yield
    return map(_point_to, _shuffle(found.values()))


def _point_to(entry: Entry) -> Record:
    service = entry.service
    weight = service.weights["Passing" if entry.status == PASSING else "Warning"]
    pattern = f"1 {min(weight, 65_535)} {service.port} {{}}"
    return _with_address(RdataType.SRV, pattern, service.address, entry.node.datacenter)


def _show_addresses(hosts: Iterable[str], kind: RdataType) -> Steps[Iterable[Record]]:
    """A host name is shown as an alias if there is no address: a name may have one alias, and
    nothing beside it."""
    wanted: dict[str, None] = {}
    names: dict[str, None] = {}
    has_address = False
    for each in hosts:
        if is_address(each):
            has_address = True
            if kind in (RdataType.ANY, _kind_of(each)):
                wanted[each] = None
        elif _name_of(each):
            names[_name_of(each)] = None
        yield
    if names and not has_address:
        return [_record(RdataType.CNAME, random.choice([*names]))]
    return map(_address, _shuffle(wanted))


def _kind_of(address: str) -> RdataType:
    return RdataType.AAAA if ":" in address else RdataType.A


def _shuffle(items: Iterable[_T]) -> Iterator[_T]:
    """Each is drawn when it is asked for."""
    left = [*items]
    while left:
        yield left.pop(random.randrange(len(left)))


@lru_cache(RECORDS_KEPT)
def _name_of(address: str, datacenter: str = "") -> str:
    """The name of an instance's host; "" if its address is neither an address nor a name."""
    try:
        if is_address(address):
            return f"{ipaddress.ip_address(address).packed.hex()}.addr.{datacenter}.consul."
        return f"{check_host(address).removesuffix('.')}."
    except ValueError:
        return ""


@lru_cache(RECORDS_KEPT)
def _address(text: str) -> Record:
    address = ipaddress.ip_address(text.partition("%")[0])
    return _record(_kind_of(text), str(address))


@lru_cache(RECORDS_KEPT)
def _with_address(kind: RdataType, pattern: str, address: str, datacenter: str) -> Record:
    """A record that has the name of this address in place of `{}`."""
    name = _name_of(address, datacenter)
    record = _record(kind, pattern.format(name))
    if not is_address(address):
        return record
    owner = dns.name.from_text(name).to_wire()
    assert owner is not None
    return attrs.evolve(record, extra=owner + _address(address).data)


def _record(kind: RdataType, text: str) -> Record:
    """A record from its text in a zone file."""
    data = dns.rdata.from_text(_IN, kind, text).to_wire()
    assert data is not None
    return Record(kind, _HEAD.pack(kind, _IN, TTL_S, len(data)) + data)


# --- bytes


def _encode(
    response: dns.message.Message, name: dns.name.Name, found: Iterable[Record], bytes_max: int
) -> Steps[bytes | None]:
    """As many records as fit; None without any.

    TC says that there are more over TCP.  Only programs that read SRV records need them all.  For
    addresses it would do harm: dnsmasq passes such an answer on without any, and musl before 1.2.4
    never asks over TCP.

    Addresses of targets that do not fit are left out: clients ask for them."""
    whole = response.to_wire()
    question = name.to_wire()
    assert question is not None
    end = _MESSAGE.size + len(question) + 4
    room = bytes_max - len(whole)
    answers: list[bytes] = []
    extras: dict[bytes, None] = {}
    flags = response.flags
    for record in found:
        answer = _NAME_ASKED + record.data
        if len(answer) > room:
            flags |= dns.flags.TC if record.kind == RdataType.SRV else 0
            break
        room -= len(answer)
        answers.append(answer)
        if record.extra:
            extras[record.extra] = None
        yield
    if not answers:
        return None
    shown = []
    for extra in extras:
        room -= len(extra)
        if room < 0:
            break
        shown.append(extra)
    options = int(response.edns >= 0)
    head = _MESSAGE.pack(response.id, flags, 1, len(answers), 0, options + len(shown))
    return b"".join([head, whole[_MESSAGE.size : end], *answers, whole[end:], *shown])


def _refuse_malformed(data: bytes) -> bytes | None:
    """FORMERR with the message's id; None if it has no whole header, or is an answer."""
    if len(data) < _MESSAGE.size or data[2] & 0x80:
        return None
    response = dns.message.Message(id=int.from_bytes(data[:2], "big"))
    response.flags = dns.flags.QR
    response.set_rcode(dns.rcode.FORMERR)
    return response.to_wire()


def fail(data: bytes) -> bytes:
    """SERVFAIL: no server could answer this question."""
    response = dns.message.make_response(dns.message.from_wire(data))
    response.set_rcode(dns.rcode.SERVFAIL)
    return response.to_wire()
