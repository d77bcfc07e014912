"""A reconfig that gives a running member other ports."""

import socket

import pytest

from tests.server.processes import CHANGING, SUPERUSER, Members, is_told
from zkpy.testing.realserver import free_ports

pytestmark = pytest.mark.served


def test_a_member_moves_to_the_ports_that_a_reconfig_gives_it(tmp_path):
    """The others find it there, and elect a leader with it; its old ports are free."""
    members = Members(tmp_path, 3, more=CHANGING)
    one, two, three = members.all
    quorum, election = free_ports(2)
    try:
        members.start()
        client = members.connect(members.hosts)
        client.add_auth(*SUPERUSER)
        line = f"server.2=localhost:{quorum}:{election}:participant;127.0.0.1:{two.client_port}"
        client.reconfig(line, None, None)
        two.until(lambda lines: is_told(f"on localhost:{quorum}/{election} instead", lines))
        two.until(lambda lines: is_told("still names the old ports", lines))
        with socket.create_server(("127.0.0.1", two.quorum_port)):
            for each in (one, three):
                each.end()
            three.start()  # it needs this member, and can only reach it at its new ports
            members.connect(three.hosts).create("/after")
    finally:
        members.end()
