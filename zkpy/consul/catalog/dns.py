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

dnspython reads queries, and encodes answers and the data of records.  That takes ten times as long
as the rest, so its results are kept: a resolver repeats a question with nothing but another id.
Only the header and the few bytes before each record's data are written here.
"""

import ipaddress
import random
import re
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
from dns.rdatatype import RdataType

from zkpy.base.hosts import NAME_MAX, check_host, is_address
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
_AUTHORITATIVE: Final = int(dns.flags.AA)
_TRUNCATED: Final = int(dns.flags.TC)
_KINDS: Final = ("service", "node", "addr")
_ADDRESS: Final = re.compile(r"[0-9.]+|.*:.*", re.DOTALL)
"""What may be an address.  To parse each of thousands would take too long."""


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
    question = _question_in(data)
    name = None if isinstance(question, bytes) or data[2] & 0x80 else question.name
    return name.datacenter if name is not None and name.kind != "addr" else ""


@attrs.frozen
class Record:
    """A record of the name that was asked for."""

    kind: RdataType
    data: bytes
    """All but its name."""
    extra: bytes = b""
    """A whole record: the address of the name in `data`, which the client will ask for next."""


@attrs.frozen
class Question:
    """A question about a name below `consul.`"""

    name: Name | None
    """None for a name that cannot exist."""
    kind: RdataType
    empty: bytes
    """An answer without records."""
    end: int
    """Where the question ends in that answer, and the options of EDNS may begin."""
    udp_bytes: int
    """The longest answer that the client takes over UDP."""


def _read_question(behind_id: bytes) -> Question | bytes:
    """The question in a message, or the answer that refuses the message."""
    try:
        query = dns.message.from_wire(b"\0\0" + behind_id)
    except dns.exception.DNSException:
        return _MESSAGE.pack(0, dns.flags.QR | dns.rcode.FORMERR, 0, 0, 0, 0)
    response = dns.message.make_response(query, our_payload=UDP_BYTES_MAX)
    if query.edns > 0:
        response.set_rcode(dns.rcode.BADVERS)
    elif query.opcode() != dns.opcode.QUERY or len(query.question) != 1:
        response.set_rcode(dns.rcode.NOTIMP)
    elif query.question[0].rdclass != _IN or not query.question[0].name.is_subdomain(CONSUL):
        response.set_rcode(dns.rcode.REFUSED)
    if response.rcode() != dns.rcode.NOERROR:
        return response.to_wire()
    asked = query.question[0]
    try:
        name = Name.parse(asked.name)
    except NoSuchNameError:
        name = None
    end = _MESSAGE.size + len(asked.name.to_wire() or b"") + 4
    udp_bytes = min(max(query.payload, UDP_BYTES_LEAST), UDP_BYTES_MAX)
    return Question(name, asked.rdtype, response.to_wire(), end, udp_bytes)


_read_known_question: Final = lru_cache(RECORDS_KEPT)(_read_question)


def _question_in(data: bytes) -> Question | bytes:
    return (_read_known_question if len(data) <= UDP_BYTES_LEAST else _read_question)(data[2:])


class Zone:
    """The names below `consul.`"""

    def __init__(self, view: Callable[[], View | None], clock_s: Callable[[], float]) -> None:
        """`view` is None while this server does not know the services yet."""
        self._view = view
        self._clock_s = clock_s

    def respond(self, data: bytes, over_udp: bool) -> bytes | None:
        """The answer to a message; None if it gets none."""
        if len(data) < _MESSAGE.size or data[2] & 0x80:  # answering an answer could go on for ever
            return None
        return data[:2] + self._answer(_question_in(data), over_udp)[2:]

    def _answer(self, question: Question | bytes, over_udp: bool) -> bytes:
        if isinstance(question, bytes):
            return question
        view = self._view()
        if view is None:
            return _with_code(question.empty, dns.rcode.SERVFAIL)
        found: Iterable[Record] = ()
        code = dns.rcode.NOERROR
        try:
            if question.name is None:
                raise NoSuchNameError
            found = self._find(view, question.name, question.kind)
        except NoSuchNameError:
            code = dns.rcode.NXDOMAIN
        answer = _encode(question, found, question.udp_bytes if over_udp else TCP_BYTES_MAX)
        return answer or _encode_none(question, code, self._describe())

    def _describe(self) -> str:
        """The zone's SOA record."""
        serial = int(self._clock_s()) & 0xFFFFFFFF
        return f"ns.consul. hostmaster.consul. {serial} 3600 600 86400 {TTL_S}"

    def _find(self, view: View, name: Name, kind: RdataType) -> Iterable[Record]:
        """The records in random order.  Raises NoSuchNameError."""
        if not name.kind and not name.datacenter:
            return self._find_own(view, kind)
        is_far = name.datacenter not in ("", "dc", view.ensemble.datacenter)
        if is_far and name.kind != "addr":  # an address is the same everywhere
            raise NoSuchNameError
        if not name.labels or name.labels == ("_tcp",):
            return ()
        if name.kind == "service":
            found = _find_service(view, name.labels)
            return _show(found, kind, view.ensemble.datacenter)
        if name.kind == "node":
            host = _find_node(view, ".".join(name.labels))
        else:
            host = _read_hex(name.labels)
        return _show_addresses([host], kind)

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


def _find_service(view: View, labels: Sequence[str]) -> list[Entry]:
    """The instances that may be called.  Raises NoSuchNameError if there are none, unless longer
    names end with this one."""
    try:
        if len(labels) == 2 and labels[0][0] == labels[1][0] == "_":
            name, tag = labels[0][1:], labels[1][1:]
            found = view.instances(name)
            return _healthy(found, tag if tag != "tcp" else "")
        *tags, name = labels
        if tags:  # names such as com.example.Orders are common in Java
            whole = view.instances(".".join(labels))
            if whole:
                return _healthy(whole, "")
        found = view.instances(name)
        return _healthy(found, ".".join(tags))
    except NoSuchNameError:
        if not view.catalog.is_suffix(".".join(labels)):
            raise
        return []


def _healthy(entries: Iterable[Entry], tag: str) -> list[Entry]:
    """The instances that may be called and have the tag.  Raises NoSuchNameError if none does."""
    found = [each for each in entries if each.status != CRITICAL]
    if tag:
        found = [each for each in found if tag in map(str.lower, each.service.tags)]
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


def _show(entries: Iterable[Entry], kind: RdataType, datacenter: str) -> Iterable[Record]:
    """Records are made when they are taken: only a few of thousands may fit."""
    if kind != RdataType.SRV:
        return _show_addresses((each.service.address for each in entries), kind)
    found = {(each.service.address, each.service.port): each for each in entries}
    return (
        _point_to(each)
        for each in _shuffle(found.values())
        if _is_short(each.service.address) and _name_of(each.service.address, datacenter)
    )


def _point_to(entry: Entry) -> Record:
    service = entry.service
    weight = service.weights["Passing" if entry.status == PASSING else "Warning"]
    pattern = f"1 {min(weight, 65_535)} {service.port} {{}}"
    return _with_address(RdataType.SRV, pattern, service.address, entry.node.datacenter)


def _show_addresses(hosts: Iterable[str], kind: RdataType) -> Iterable[Record]:
    """A host name is shown as an alias if there is no address: a name may have one alias, and
    nothing beside it."""
    distinct = dict.fromkeys(filter(_is_short, hosts))
    addresses = [each for each in distinct if _ADDRESS.fullmatch(each)]
    if any(map(is_address, addresses)):
        wanted = _shuffle(each for each in addresses if kind in (_kind_of(each), RdataType.ANY))
        return filter(None, map(_address, wanted))
    name = next(filter(None, map(_name_of, _shuffle(distinct))), "")
    return [_record(RdataType.CNAME, name)] if name else []


def _is_short(host: str) -> bool:
    """A longer text is no host, and would take memory in the caches."""
    return len(host) <= NAME_MAX


def _kind_of(address: str) -> RdataType:
    return RdataType.AAAA if ":" in address else RdataType.A


def _shuffle(items: Iterable[_T]) -> Iterator[_T]:
    """Each is drawn when it is asked for."""
    left = [*items]
    while left:
        at = int(random.random() * len(left))
        left[at], left[-1] = left[-1], left[at]
        yield left.pop()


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
def _address(text: str) -> Record | None:
    """None for a host name."""
    if not is_address(text):
        return None
    address = ipaddress.ip_address(text.partition("%")[0])
    return _record(_kind_of(text), str(address))


@lru_cache(RECORDS_KEPT)
def _with_address(kind: RdataType, pattern: str, address: str, datacenter: str) -> Record:
    """A record that has the name of this address in place of `{}`."""
    name = _name_of(address, datacenter)
    record = _record(kind, pattern.format(name))
    own = _address(address)
    if own is None:
        return record
    owner = dns.name.from_text(name).to_wire()
    assert owner is not None
    return attrs.evolve(record, extra=owner + own.data)


def _record(kind: RdataType, text: str) -> Record:
    """A record from its text in a zone file."""
    data = dns.rdata.from_text(_IN, kind, text).to_wire()
    assert data is not None
    return Record(kind, _HEAD.pack(kind, _IN, TTL_S, len(data)) + data)


# --- bytes


def _encode(question: Question, found: Iterable[Record], bytes_max: int) -> bytes | None:
    """As many records as fit; None without any.

    TC says that there are more over TCP.  Only programs that read SRV records need them all.  For
    addresses it would do harm: dnsmasq passes such an answer on without any, and musl before 1.2.4
    never asks over TCP.

    Addresses of targets that do not fit are left out: clients ask for them."""
    whole, end = question.empty, question.end
    room = bytes_max - len(whole)
    answers: list[bytes] = []
    extras: dict[bytes, None] = {}
    flags = int.from_bytes(whole[2:4]) | _AUTHORITATIVE
    for record in found:
        answer = _NAME_ASKED + record.data
        if len(answer) > room:
            flags |= _TRUNCATED if record.kind == RdataType.SRV else 0
            break
        room -= len(answer)
        answers.append(answer)
        if record.extra:
            extras[record.extra] = None
    if not answers:
        return None
    shown = []
    for extra in extras:
        room -= len(extra)
        if room < 0:
            break
        shown.append(extra)
    options = int(len(whole) > end)
    head = _MESSAGE.pack(0, flags, 1, len(answers), 0, options + len(shown))
    return b"".join([head, whole[_MESSAGE.size : end], *answers, whole[end:], *shown])


def _encode_none(question: Question, code: int, zone: str) -> bytes:
    """An answer without records, with the zone's SOA record, which says how long that holds."""
    whole, end = question.empty, question.end
    flags = int.from_bytes(whole[2:4]) | _AUTHORITATIVE | code
    head = _MESSAGE.pack(0, flags, 1, 0, 1, int(len(whole) > end))
    return b"".join([head, whole[_MESSAGE.size : end], _encode_zone(zone), whole[end:]])


@lru_cache(1)
def _encode_zone(text: str) -> bytes:
    return (CONSUL.to_wire() or b"") + _record(RdataType.SOA, text).data


def _with_code(answer: bytes, code: int) -> bytes:
    return answer[:3] + bytes([answer[3] | code]) + answer[4:]


def fail(data: bytes) -> bytes:
    """SERVFAIL: no server could answer this question."""
    response = dns.message.make_response(dns.message.from_wire(data))
    response.set_rcode(dns.rcode.SERVFAIL)
    return response.to_wire()
