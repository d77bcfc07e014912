"""DNS questions, as resolvers send them, and their answers."""

import dns.edns
import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.consul.catalog.test_model import instance
from tests.consul.trees import ENSEMBLE, Tree
from zkpy.consul.catalog.dns import UDP_BYTES_MAX, Zone, _name_of, find_datacenter
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.catalog.view import View

ADDRESSES = {"a": "10.0.0.5", "b": "10.0.0.6", "c": "fd00::1"}


ORDERS = "066f7264657273077365727669636506636f6e73756c00"
WEB = "045f776562045f746370077365727669636506636f6e73756c00"
SENT = {
    "dig 9.18": f"eeaa01200001000000000001{ORDERS}"
    "000100010000 2904d000000000000c000a0008c9c1e3c9f1569e46",
    "glibc 2.36": f"b81c01000001000000000000{ORDERS}00010001",
    "glibc 2.36, IPv6": f"951e01000001000000000000{ORDERS}001c0001",
    "c-ares of Node.js": f"c91001000001000000000000{WEB}00210001",
    "HAProxy 2.6": f"c38901000001000000000001{WEB}002100010000 2904d0000000000000",
}
"""Questions as these programs sent them."""


class Server:
    def __init__(self):
        self.tree, self.catalog = Tree(), Catalog("/services")
        for id, address in ADDRESSES.items():
            self.add("orders", id, address, 8000, tags="v2" if id == "a" else "v1")
        self.now_s = 1_700_000_000.0
        view = View(self.catalog, self.tree.data, (), ENSEMBLE)
        self.knows = True
        self.zone = Zone(lambda: view if self.knows else None, lambda: self.now_s)

    def add(self, name, id, address, port, **metadata):
        data = instance(name, id, port, **metadata).replace(b"10.0.0.5", address.encode())
        self.tree.create(f"/services/{name}/{id}", data)
        for path in self.tree.take_events():
            self.catalog.note(self.tree.data, path)

    def respond(self, message, over_udp):
        return self.zone.respond(message, over_udp)

    def ask(self, name, kind="A", over_udp=True, **options):
        query = dns.message.make_query(name, kind, **options)
        found = dns.message.from_wire(self.respond(query.to_wire(), over_udp))
        assert query.is_response(found)
        return found


@pytest.fixture
def server():
    return Server()


def texts(section):
    return sorted(str(record) for rrset in section for record in rrset)


@pytest.mark.parametrize(
    ("name", "kind", "wanted"),
    [
        ("orders.service.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("orders.service.consul.", "AAAA", ["fd00::1"]),
        ("orders.service.consul.", "ANY", ["10.0.0.5", "10.0.0.6", "fd00::1"]),
        ("oRDers.SERVICE.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("orders.service.dc1.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("orders.service.dc1.dc.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("v2.orders.service.consul.", "A", ["10.0.0.5"]),
        ("_orders._tcp.service.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("_orders._v1.service.consul.", "A", ["10.0.0.6"]),
        ("_orders._tcp.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("_orders._tcp.dc1.consul.", "A", ["10.0.0.5", "10.0.0.6"]),
        ("zkpy.node.consul.", "A", ["127.0.0.1"]),
        ("10.0.0.6.node.consul.", "A", ["10.0.0.6"]),
        ("0a000006.addr.dc1.consul.", "A", ["10.0.0.6"]),
        ("consul.service.consul.", "A", ["127.0.0.1"]),
        ("consul.", "NS", ["7f000001.addr.dc1.consul."]),
        ("consul.", "SOA", ["ns.consul. hostmaster.consul. 1700000000 3600 600 86400 0"]),
    ],
)
def test_names_mean_what_they_mean_to_consul(server, name, kind, wanted):
    found = server.ask(name, kind)
    assert texts(found.answer) == wanted
    assert found.rcode() == dns.rcode.NOERROR and found.flags & dns.flags.AA
    assert all(rrset.ttl == 0 and rrset.name == found.question[0].name for rrset in found.answer)


@pytest.mark.parametrize("sent", SENT.values(), ids=SENT)
def test_questions_of_common_resolvers_are_understood(server, sent):
    server.add("web", "1", "10.0.0.7", 80)
    question = bytes.fromhex(sent)
    found = dns.message.from_wire(server.respond(question, over_udp=True))
    assert dns.message.from_wire(question).is_response(found)
    assert found.answer and found.rcode() == dns.rcode.NOERROR


def test_srv_records_have_ports_and_weights_and_names_with_addresses(server):
    server.add("db", "1", "10.0.0.7", 5432, weight="30")
    server.add("db", "2", "db.example.org", 5433)
    found = server.ask("_db._tcp.service.consul.", "SRV")
    assert texts(found.answer) == [
        "1 1 5433 db.example.org.",
        "1 30 5432 0a000007.addr.dc1.consul.",
    ]
    assert [str(each) for each in found.additional] == ["0a000007.addr.dc1.consul. 0 IN A 10.0.0.7"]


@pytest.mark.parametrize("kind", ["A", "SRV"])
def test_two_instances_at_the_same_place_have_one_record(server, kind):
    server.add("db", "1", "10.0.0.7", 5432)
    server.add("db", "2", "10.0.0.7", 5432)
    query = dns.message.make_query("db.service.consul.", kind)
    records = int.from_bytes(server.respond(query.to_wire(), True)[6:8])
    assert records == 1


def test_only_instances_that_may_be_called_are_found(server):
    server.add("orders", "d", "10.0.0.8", 1, instance_status="OUT_OF_SERVICE")
    server.add("orders", "e", "not a host", 1)
    assert texts(server.ask("orders.service.consul.").answer) == ["10.0.0.5", "10.0.0.6"]
    server.add("idle", "a", "10.0.0.9", 1, instance_status="OUT_OF_SERVICE")
    assert server.ask("idle.service.consul.").rcode() == dns.rcode.NXDOMAIN


@pytest.mark.parametrize("kind", ["A", "SRV"])
def test_an_address_that_is_too_long_for_a_host_is_not_kept(server, kind):
    server.add("db", "1", "x" * 10_000, 5432)
    before = _name_of.cache_info()
    assert not server.ask("db.service.consul.", kind).answer
    assert _name_of.cache_info() == before


def test_a_service_that_has_a_host_name_is_an_alias(server):
    server.add("mail", "1", "mail.example.org", 25)
    for kind in ("A", "AAAA"):
        assert texts(server.ask("mail.service.consul.", kind).answer) == ["mail.example.org."]


def test_names_with_capitals_and_dots_are_found(server):
    server.add("com.example.Stock", "1", "10.0.0.7", 1)
    assert texts(server.ask("com.example.stock.service.consul.").answer) == ["10.0.0.7"]
    above = server.ask("stock.service.consul.")  # where a resolver may ask first
    assert (above.rcode(), above.answer) == (dns.rcode.NOERROR, [])


@pytest.mark.parametrize(
    ("name", "kind", "code"),
    [
        ("none.service.consul.", "A", dns.rcode.NXDOMAIN),
        ("v3.orders.service.consul.", "A", dns.rcode.NXDOMAIN),
        ("orders.service.dc2.consul.", "A", dns.rcode.NXDOMAIN),
        ("orders.consul.", "A", dns.rcode.NXDOMAIN),
        ("dc2.consul.", "A", dns.rcode.NXDOMAIN),
        ("dc1.consul.", "A", dns.rcode.NOERROR),
        ("service.consul.", "A", dns.rcode.NOERROR),
        ("service.dc1.consul.", "A", dns.rcode.NOERROR),
        ("_tcp.service.consul.", "SRV", dns.rcode.NOERROR),
        ("none.node.consul.", "A", dns.rcode.NXDOMAIN),
        ("0a.addr.consul.", "A", dns.rcode.NXDOMAIN),
        ("\\255.service.consul.", "A", dns.rcode.NXDOMAIN),
        ("orders.service.consul.", "MX", dns.rcode.NOERROR),
        ("10.0.0.6.node.consul.", "AAAA", dns.rcode.NOERROR),
        ("consul.", "A", dns.rcode.NOERROR),
    ],
)
def test_an_answer_without_records_names_its_zone(server, name, kind, code):
    """Resolvers keep such an answer as long as the zone says: not at all."""
    found = server.ask(name, kind)
    assert (found.rcode(), found.answer) == (code, [])
    (zone,) = found.authority
    assert str(zone.name) == "consul." and zone[0].minimum == zone.ttl == 0


def test_other_zones_are_refused(server):
    for name in ("example.org.", "consul.example.org.", "."):
        found = server.ask(name)
        assert found.rcode() == dns.rcode.REFUSED and not found.authority


def test_a_server_that_knows_nothing_yet_fails(server):
    """Resolvers then ask the next server; NXDOMAIN would be the truth to them."""
    server.knows = False
    assert server.ask("orders.service.consul.").rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("kind", ["A", "SRV"])
@pytest.mark.parametrize(("payload", "most"), [(None, 512), (4096, UDP_BYTES_MAX)])
def test_an_answer_that_is_too_long_has_a_choice(server, kind, payload, most):
    """Only that of SRV records says so: some resolvers would drop the addresses."""
    for number in range(300):
        server.add("many", str(number), f"10.1.{number // 200}.{number % 200}", 80)
    query = dns.message.make_query("many.service.consul.", kind, payload=payload, use_edns=payload)
    wires = [server.respond(query.to_wire(), True) for _ in range(2)]
    assert all(most * 0.7 < len(wire) <= most for wire in wires)
    found = [dns.message.from_wire(wire) for wire in wires]
    assert all(bool(each.flags & dns.flags.TC) == (kind == "SRV") for each in found)
    assert texts(found[0].answer) != texts(found[1].answer)
    whole = server.ask("many.service.consul.", kind, over_udp=False)
    assert len(texts(whole.answer)) == 300 and not whole.flags & dns.flags.TC


def test_another_version_of_edns_is_refused_with_the_one_that_is_known(server):
    found = server.ask("orders.service.consul.", use_edns=1)
    assert (found.rcode(), found.edns, found.answer) == (dns.rcode.BADVERS, 0, [])


@pytest.mark.parametrize(
    ("name", "datacenter"),
    [
        ("orders.service.dc2.consul.", "dc2"),
        ("_orders._tcp.dc2.consul.", "dc2"),
        ("orders.service.dc2.dc.consul.", "dc2"),
        ("orders.service.consul.", ""),
        ("0a000006.addr.dc2.consul.", ""),
        ("orders.service.dc2.example.org.", ""),
    ],
)
def test_a_question_names_its_data_centre(name, datacenter):
    assert find_datacenter(dns.message.make_query(name, "A").to_wire()) == datacenter


def test_the_order_changes(server):
    for number in range(20):
        server.add("some", str(number), f"10.1.0.{number}", 80)
    orders = [[str(each) for each in server.ask("some.service.consul.").answer[0]] for _ in "ab"]
    assert orders[0] != orders[1]


def test_malformed_messages_are_refused_and_answers_ignored(server):
    query = dns.message.make_query("orders.service.consul.", "A").to_wire()
    refused = dns.message.from_wire(server.respond(query[:-3], True))
    assert refused.rcode() == dns.rcode.FORMERR and refused.id == int.from_bytes(query[:2])
    assert server.respond(query[:5], True) is None
    assert server.respond(server.respond(query, True), True) is None
    update = dns.message.Message()
    update.set_opcode(dns.opcode.NOTIFY)
    refused = dns.message.from_wire(server.respond(update.to_wire(), True))
    assert refused.rcode() == dns.rcode.NOTIMP
