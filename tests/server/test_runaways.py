"""Under a limit on memory, runaway clients are refused, and the server restarts and is emptied."""

import sys

import pytest

from tests.server import runaways

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs ulimit -d and /proc")
MIB = 160


@pytest.mark.parametrize("flag", ["-d", "-v"])
def test_a_server_outlives_clients_that_write_without_end(tmp_path, flag):
    """The later ones find the bound reached."""
    writers = [runaways.services, runaways.znodes, runaways.etcds_keys, runaways.consuls_keys]
    assert runaways.outlive(tmp_path, MIB, writers, flag) < MIB


@pytest.mark.parametrize("runaway", runaways.ASKERS)
def test_a_server_outlives_clients_that_ask_for_all_data_many_times(tmp_path, runaway):
    assert runaways.outlive(tmp_path, MIB, [runaway]) < MIB


def test_a_server_outlives_clients_that_hold_memory_without_end(tmp_path):
    assert runaways.outlive(tmp_path, MIB, runaways.HOLDERS) < MIB
