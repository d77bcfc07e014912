"""Which principal stands for which member.  tests/kerberos has the logins at a real KDC."""

import importlib.util
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import zkpy.server.members
from zkpy.config import parse_server
from zkpy.config.access import KerberosLogin
from zkpy.config.members_access import MembersAccess
from zkpy.config.principals import NoName
from zkpy.server.members.addresses import Directory
from zkpy.server.members.logins import NO_ID

LOOPS = ["uvloop"]
OWN = "zk/one@EXAMPLE.ORG"
MEMBERS = Directory([parse_server(2, "Two:1:2"), parse_server(3, "three:1:2|spare:1:2")], 1)


@pytest.fixture
def tickets(monkeypatch):
    """A module without the library: its check is the function that judges a principal."""
    kerberos = SimpleNamespace(
        Keys=lambda principal, table: Mock(principal=principal, full_name=principal),
        MemberExchange=lambda keys, find: find,
        Ticket=lambda keys, service: Mock(service=service),
    )
    monkeypatch.setitem(sys.modules, "zkpy.server.kerberos", kerberos)
    spec = importlib.util.spec_from_file_location(
        "tickets", f"{zkpy.server.members.__path__[0]}/tickets.py"
    )
    spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
    logins = (KerberosLogin(OWN, "keys"),) * 2
    return lambda service="": module.Tickets(MembersAccess(service=service), logins)


@pytest.mark.parametrize(
    ("principal", "sid", "why"),
    [
        (OWN, 2, ""),
        (OWN, 9, ""),
        ("zk/TWO@EXAMPLE.ORG", 2, ""),
        ("zk/spare@EXAMPLE.ORG", 3, ""),
        ("zk/spare@EXAMPLE.ORG", NO_ID, ""),
        ("zk/two@EXAMPLE.ORG", 3, "the line server.3 names another host"),
        ("zk/two@EXAMPLE.ORG", 9, "add server.9 as an observer first"),
        ("zk/nine@EXAMPLE.ORG", NO_ID, "add its host with `etcdctl member add`"),
        ("zk/two@OTHER.ORG", 2, "its service or realm"),
        ("HTTP/two@EXAMPLE.ORG", 2, "its service or realm"),
    ],
)
def test_a_principal_stands_for_the_member_on_its_host(tickets, principal, sid, why):
    judge = tickets().check(MEMBERS, sid)
    if why:
        with pytest.raises(NoName, match=why):
            judge(principal)
    else:
        assert judge(principal) == principal


@pytest.mark.parametrize(
    ("service", "asked"),
    [("zk/_HOST", "zk/two@EXAMPLE.ORG"), ("zk/all@OTHER.ORG", "zk/all@OTHER.ORG")],
)
async def test_a_ticket_is_for_the_members_host_and_by_default_of_the_own_realm(
    tickets, service, asked
):
    ticket, _ = await tickets(service).begin(2, "two")
    assert ticket.service == asked
