"""Fixtures of the tests of members."""

import asyncio

import pytest

from tests.server.members.wired import write_settings
from zkpy.server.members import addresses, inquiry, links, links_sasl, links_tls, vote_links


@pytest.fixture(autouse=True)
def _ask_no_name_server(monkeypatch):
    """The names of members in these tests are made up."""
    monkeypatch.setattr(addresses, "look_up", lambda host: [])


@pytest.fixture(scope="session")
def _settings(tmp_path_factory):
    return write_settings(tmp_path_factory.mktemp("settings"))


@pytest.fixture
def settings(_settings, monkeypatch):
    """The short names for `wired`.  Its members wait for each other however busy the machine is."""
    for module in (inquiry, links, links_sasl, links_tls):
        monkeypatch.setattr(module, "GREETING_S", 60)
    monkeypatch.setattr(links, "CONNECT_S", 60)
    monkeypatch.setattr(vote_links, "FRESH_MS", 60_000)
    return _settings


@pytest.fixture
def pauses(monkeypatch):
    """The pauses of the code under test, in seconds.  They take no time."""
    noted, sleep = [], asyncio.sleep

    async def pause(seconds):
        if seconds >= 0.01:
            noted.append(seconds)
        await sleep(min(seconds, 0.001))

    monkeypatch.setattr(asyncio, "sleep", pause)
    return noted
