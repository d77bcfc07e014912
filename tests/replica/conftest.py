"""Fixtures: a standalone member and a client of it."""

import pytest

from tests.simulator.single_server import Solo


@pytest.fixture
def world():
    return Solo()


@pytest.fixture
def client(world):
    return world.connect()
