"""Ports for the servers of tests stay reserved, also while the server is down."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from zkpy.testing.realserver import (
    FIRST_PORT,
    HOST,
    LAST_PORT,
    PORTS_PER_BLOCK,
    RealEnsemble,
    RealServer,
    _Ports,
    free_ports,
)

ROOT = Path(__file__).resolve().parent.parent


def test_ports_are_in_a_row_and_given_once():
    rows = [free_ports(count) for count in (3, 1, 40, 12)]
    assert all(row == [*range(row[0], row[0] + len(row))] for row in rows)
    ports = [port for row in rows for port in row]
    assert len(set(ports)) == 56


def test_python_reports_no_open_socket_at_the_end_of_a_test_run():
    use = "from zkpy.testing.realserver import free_ports; free_ports(1)"
    command = [sys.executable, "-W", "error", "-c", use]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    assert done.stderr == ""


TAKE = """
import random
random.randrange = lambda count: 0
from zkpy.testing.realserver import free_ports
print(*free_ports(40), flush=True)
input()
"""


def test_two_processes_never_get_the_same_port():
    """No server listens there yet. Two runs of the tests take their ports at the same time, and
    both start their search at the same place."""
    others, given = [], []
    for _ in range(2):
        command = [sys.executable, "-c", TAKE]
        other = subprocess.Popen(
            command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert other.stdout is not None
        others.append(other)
        given.append(other.stdout.readline().split())
    for other in others:
        other.communicate("\n")
    assert [len(each) for each in given] == [40, 40]
    assert not {*given[0]} & {*given[1]}


def test_a_port_in_use_is_not_given():
    ports = _Ports()  # with a block of its own, in which the next port is free
    (before,) = ports.take(1)
    with socket.create_server((HOST, before + 1)):
        row = ports.take(2)
    assert row == [before + 2, before + 3]


def test_ports_are_outside_the_range_of_the_kernel(tmp_path):
    ports = [RealServer(tmp_path).port, *(each.port for each in RealEnsemble(tmp_path).servers)]
    assert all(FIRST_PORT < port <= LAST_PORT for port in ports)


def test_more_ports_than_a_block_has_are_refused():
    with pytest.raises(OSError, match="49 ports in a row, not 50"):
        free_ports(PORTS_PER_BLOCK)
