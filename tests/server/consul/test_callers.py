"""Which machine a request comes from, and whom a check of that client may have called.

No socket is opened: a table says which address this machine would use towards which other."""

import attrs
import pytest

from zkpy.base.web import Request
from zkpy.consul.catalog import check_signatures
from zkpy.consul.catalog.definitions import Check
from zkpy.consul.ensemble import Server, Servers
from zkpy.consul.errors import Refusal
from zkpy.consul.query import parse_query
from zkpy.consul.routes import find_route
from zkpy.server.consul import callers, checks
from zkpy.server.consul.callers import Call, Caller, Machines, find_address_towards
from zkpy.server.consul.checks import Calls, CannotCallError, parse_target

LOOPS = ["uvloop"]
HERE, FAR, OTHER, LOOPBACK = "10.0.0.1", "10.0.0.2", "10.0.0.3", "127.0.0.1"
NAMES = {
    "localhost": [LOOPBACK],
    "far": [FAR],
    "me": [HERE],
    "ipv6": ["fd00::1"],
    "mapped": [f"::ffff:{OTHER}"],
}
ME = Server("zkpy-1", "me", 2181)
KEY = b"key"


@pytest.fixture(autouse=True)
def _network(monkeypatch):
    async def look_up(host):
        if host not in NAMES and not host[0].isdigit():
            raise OSError("no such name")
        return NAMES.get(host, [host])

    sources = {"10": HERE, "127": LOOPBACK}
    monkeypatch.setattr(callers, "_find_source", lambda to: sources.get(to.partition(".")[0], ""))
    for module in (callers, checks):
        monkeypatch.setattr(module, "look_up", look_up)


def machines(*hosts):
    servers = ME, *(Server("zkpy-2", host, 2181) for host in hosts)
    return Machines(lambda: Servers("1.0", ME, servers, ""))


def request_from(host, **headers):
    return Request("GET", "/", headers, False, host=host)


def caller_at(host, **headers):
    return machines().find_caller(request_from(host, **headers))


@pytest.mark.parametrize(
    ("host", "shown", "names", "is_here"),
    [
        (FAR, FAR, (FAR,), False),
        ("127.0.0.2", "me", ("127.0.0.2",), False),
        (HERE, HERE, ("me", HERE, LOOPBACK, "::1"), True),
        (LOOPBACK, "me", ("me", LOOPBACK, "::1"), True),
        ("::1", "me", ("me", "::1", LOOPBACK), True),
    ],
)
def test_a_client_is_on_the_machine_that_has_its_address(host, shown, names, is_here):
    caller = caller_at(host)
    assert attrs.astuple(caller) == (shown, names, is_here, True)
    assert caller_at(host, via="proxy") == attrs.evolve(caller, is_direct=False)


def test_a_client_at_another_loopback_address_of_this_machine_is_shown_as_the_member(monkeypatch):
    monkeypatch.setattr(callers, "_find_source", lambda to: to)
    assert caller_at("127.0.0.2").host == "me"


async def test_this_machine_is_named_by_its_address_towards_another_member():
    assert await find_address_towards(["unknown", "localhost", "127.0.0.2", "me", "9.9.9.9"]) == ""
    found = machines("far")
    found.close()
    found.look_up_own_address()
    first = found._looking
    found.look_up_own_address()
    await found._looking
    assert first.cancelled() and found.find_caller(request_from(LOOPBACK)).machines[0] == HERE


@pytest.mark.parametrize(
    ("target", "is_shared"),
    [
        ("/v1/health/service/web", True),
        ("/v1/health/service/web?near=_agent", False),
        ("/v1/agent/services", False),
        ("/v1/catalog/node/n", False),
    ],
)
def test_clients_share_an_answer_only_with_the_same_user_and_if_their_machine_does_not_matter(
    target, is_shared
):
    def question(host, identities=()):
        path, _, query = target.partition("?")
        route, rest = find_route("GET", path)
        asked = request_from(host), parse_query(query), route, rest
        return Call(*asked, identities, machines()).question

    assert (question(FAR) == question(OTHER)) == is_shared
    assert question(FAR) == question(FAR) != question(FAR, (("digest", "ann:x"),))


def calls_with(networks=(), key=KEY):
    async def find_key():
        return key

    return Calls(networks, find_key)


async def find_called(calls, check):
    try:
        return await calls._find_addresses(check, parse_target(check))
    except (CannotCallError, OSError):
        return []


def check_of(host):
    return Check("a", "a", "tcp", target=f"{host}:80")


@pytest.mark.parametrize(
    ("client", "target", "networks", "called"),
    [
        (FAR, "far", (), [FAR]),
        (FAR, "localhost", (), [FAR]),
        (FAR, "only-known-there", (), [FAR]),
        (FAR, "only-known-there", ["10.9.0.0/16"], [FAR]),
        (FAR, "far", ["10.9.0.0/16"], [FAR]),
        (FAR, OTHER, (), None),
        (FAR, HERE, (), None),
        (FAR, OTHER, ["10.9.0.0/16"], []),
        (FAR, OTHER, ["10.0.0.0/24"], [OTHER]),
        (FAR, "mapped", ["10.0.0.0/24"], NAMES["mapped"]),
        (FAR, "ipv6", ["fd00::/8"], ["fd00::1"]),
        (LOOPBACK, HERE, (), [HERE]),
        (LOOPBACK, "localhost", (), [HERE]),
        (LOOPBACK, OTHER, (), None),
    ],
)
async def test_a_check_calls_the_client_that_registers_it_or_a_listed_network(
    client, target, networks, called
):
    """None stands for a refused registration."""
    calls = calls_with(networks)
    if called is None:
        with pytest.raises(Refusal, match="calls only the address that registers"):
            await calls.admit(check_of(target), caller_at(client))
    else:
        stored = await calls.admit(check_of(target), caller_at(client))
        assert await find_called(calls, stored) == called


async def test_a_check_is_not_signed_behind_a_proxy_without_a_key_or_in_a_listed_network():
    for calls, caller in (
        (calls_with(), caller_at(FAR, via="proxy")),
        (calls_with(key=b""), caller_at(FAR)),
    ):
        with pytest.raises(Refusal):
            await calls.admit(check_of("far"), caller)
    listed = calls_with(["10.0.0.0/24"])
    assert await listed.admit(check_of("far"), caller_at(FAR)) == check_of("far")


@pytest.mark.parametrize("target", ["far", "unknown"])
async def test_a_check_without_a_valid_signature_does_not_call_the_client_that_it_names(target):
    for forged in (
        attrs.evolve(check_of(target), caller=OTHER),
        check_signatures.sign(check_of(target), OTHER, b"guessed"),
    ):
        with pytest.raises(CannotCallError if target == "far" else OSError):
            await calls_with()._find_addresses(forged, parse_target(forged))


async def test_a_client_here_is_called_at_the_address_in_its_check_and_another_at_its_own():
    for caller, called in (
        (Caller(LOOPBACK, (LOOPBACK,), is_here=True), HERE),
        (Caller(HERE, ("first",)), "first"),
    ):
        assert (await calls_with().admit(check_of("me"), caller)).caller == called


async def test_a_signed_check_calls_a_listed_network_once_its_name_leads_there():
    signed = check_signatures.sign(check_of("far"), OTHER, KEY)
    assert await find_called(calls_with(["10.0.0.0/24"]), signed) == [FAR]


async def test_a_member_without_a_route_does_not_hide_the_next_one():
    assert await find_address_towards(["9.9.9.9", "far"]) == HERE
