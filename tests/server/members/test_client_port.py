"""A reconfig gives a running server another client port."""

import re
import signal
import socket
from functools import partial

import pytest

from tests.server.processes import CHANGING, Servers, is_told
from zkpy.testing.realserver import free_ports

pytestmark = pytest.mark.served


def test_a_new_client_port_takes_effect_without_a_restart(tmp_path):
    servers = Servers(tmp_path, 1)
    member, dynamic = servers.all[1], tmp_path / "members.cfg"
    old, (new,) = member.client_port, free_ports(1)
    dynamic.write_text(servers.line(1) + "\n")
    member.write_files(f"{CHANGING}dynamicConfigFile={dynamic}\n")
    try:
        member.start()
        member.until_serving()
        client = servers.connect(1)
        session = client.client_id
        member.client_port = new
        member.hosts = f"127.0.0.1:{new}"
        client.reconfig(servers.line(1), None, None)
        member.until(partial(is_told, f"listening for clients on 127.0.0.1:{new}"))
        assert servers.connect(1).exists("/") is not None
        assert client.exists("/") is not None and client.client_id == session
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", old)).close()

        member.until(lambda _: f":{new}" in dynamic.read_text())  # the start wrote the file, too
        member.end()
        member.start()  # zoo.cfg has the old port still
        member.until_serving()
        assert servers.connect(1).exists("/") is not None
    finally:
        servers.end()


@pytest.mark.parametrize("line_has_client", [True, False])
def test_a_restart_keeps_new_ports_until_the_operator_edits_the_line(tmp_path, line_has_client):
    servers = Servers(tmp_path, 1)
    member = servers.all[1]
    quorum, election, *moved, edited = free_ports(5)
    old = member.client_port
    own_line = servers.line(1)
    if not line_has_client:  # Only clientPort names the port.
        own_line = own_line.partition(";")[0]
    member.write_files(f"{CHANGING}{own_line}\n")

    def restart(port):
        member.end(signal.SIGTERM)
        member.hosts = f"127.0.0.1:{port}"
        member.start()
        member.until_serving()
        assert servers.connect(1).exists("/") is not None

    try:
        member.start()
        member.until_serving()
        for port in moved:
            line = f"server.1=127.0.0.1:{quorum}:{election};127.0.0.1:{port}"
            servers.connect(1).reconfig(line, None, None)
            member.until(partial(is_told, f"listening for clients on 127.0.0.1:{port}"))
            restart(port)
            socket.create_connection(("127.0.0.1", quorum)).close()
        member.config.write_text(re.sub(f"(?m){old}$", str(edited), member.config.read_text()))
        restart(edited)
        restart(edited)
    finally:
        servers.end()
