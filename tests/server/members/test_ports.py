"""The ports for the other members: when they are bound, and what the operator is told of them."""

import socket
import threading
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from tests.server.members.test_connections import are_free
from tests.server.members.wired import HOST, Scene
from zkpy.base.errors import NotYetError
from zkpy.config import parse, read_properties
from zkpy.server import sockets
from zkpy.server.members import ports
from zkpy.server.members.addresses import Directory
from zkpy.server.members.ports import (
    NO_PORTS,
    Ports,
    bind_ports,
    wait_for_ports,
    warn_of_loopback,
    warn_of_strangers,
)
from zkpy.testing.realserver import free_ports


@pytest.fixture(autouse=True)
def _know_one_name(monkeypatch):
    monkeypatch.setattr(sockets, "look_up", lambda host: [HOST] * (host == "here"))


def configure(own, other="elsewhere"):
    quorum, election = free_ports(2)
    text = f"dataDir=/d\nclientPort=1\nserver.1={own}:{quorum}:{election}\nserver.2={other}:2:3"
    return parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1), (quorum, election)


def test_the_ports_are_held_until_the_start_gives_up():
    config, numbers = configure("here")
    with ExitStack() as stack:
        held = bind_ports(config, stack)
        assert are_free(*numbers)[1] is False and len(held.quorum) == 1
    assert [each.fileno() for each in held.quorum + held.election] == [-1, -1]


def test_a_missing_address_is_waited_for_and_a_taken_port_is_named():
    assert bind_ports(configure("not-yet")[0], ExitStack()) is NO_PORTS
    config, (_, election) = configure("here")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind((HOST, election))
        with pytest.raises(NotYetError, match=rf"here:{election} \(UDP, the election port\)"):
            bind_ports(config, ExitStack())


def test_a_port_that_is_taken_when_the_address_comes_is_tried_again_later(caplog):
    config, (_, election) = configure("here")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind((HOST, election))
        stopped = Mock(is_set=lambda: False, wait=Mock(side_effect=lambda _: taken.close()))
        found = wait_for_ports(config, stopped)
    sockets.close_all(found.quorum + found.election)
    stopped.wait.assert_called_once_with(ports.TAKEN_RETRY_S)
    assert "trying again in 10 s" in caplog.text and "myid" not in caplog.text


@pytest.mark.parametrize(("other", "is_warned"), [("here", True), ("elsewhere", False)])
def test_a_machine_with_the_address_of_another_server_may_have_a_wrong_myid(
    caplog, other, is_warned
):
    stopped = threading.Event()
    stopped.set()
    assert wait_for_ports(configure("not-yet", other)[0], stopped) is None
    assert ("has the address of server.2: is myid right?" in caplog.text) == is_warned


def bound_at(*hosts):
    return Ports((), tuple(Mock(getsockname=lambda host=host: (host, 1)) for host in hosts))


@pytest.mark.parametrize(
    ("lines", "hosts", "said"),
    [
        ("", ["10.0.0.1"], "AUTHENTICATED: any host"),
        ("", [HOST, "10.0.0.1"], "AUTHENTICATED: any host"),
        ("", [], "AUTHENTICATED: any host"),
        ("key", ["10.0.0.1"], "AUTHENTICATED: any host"),
        ("tls unified", ["10.0.0.1"], "AUTHENTICATED (portUnification"),
        ("logs-in", ["10.0.0.1"], "AUTHENTICATED (quorum.auth.serverRequireSasl is not true"),
        ("", [HOST], ""),
        ("tls", ["10.0.0.1"], ""),
        ("needs-login", ["10.0.0.1"], ""),
    ],
)
def test_ports_that_any_machine_could_join_by_are_warned_of(settings, caplog, lines, hosts, said):
    with ExitStack() as stack:
        config = Scene(stack, settings).configure(1, lines)
    warn_of_strangers(config, config.own, bound_at(*hosts))
    assert said in caplog.text and bool(said) == bool(caplog.messages)


def test_a_server_that_other_machines_can_reach_is_not_warned_of_loopback(caplog):
    config, _ = configure("here", "10.0.0.2")
    warn_of_loopback(config.own, bound_at(HOST, "10.0.0.1"), Directory(config.servers, 1))
    assert caplog.messages == []
