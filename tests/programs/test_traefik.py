"""Traefik reads its routes from the catalog."""

import pytest

from tests.pages import example
from tests.programs.processes import find, read, running, site
from tests.waiting import until
from zkpy.testing.realserver import HOST, free_ports

pytestmark = [pytest.mark.slow, pytest.mark.served]
CONFIG = """\
entryPoints:
  web:
    address: {host}:{port}
global:
  checkNewVersion: false
  sendAnonymousUsage: false
"""
TAGS = ["traefik.enable=true", "traefik.http.routers.orders.rule=PathPrefix(`/who`)"]


def test_traefik_routes_to_the_instances_that_are_registered(tmp_path, catalog, client):
    program = find("traefik")
    (port,) = free_ports(1)
    config = tmp_path / "traefik.yml"
    changes = {"localhost:8500": catalog.address}
    lines = example("docs/guides/programs/integrations.md", "consulCatalog", changes)
    config.write_text(CONFIG.format(host=HOST, port=port) + lines)

    def answers():
        return {read(port, "/who") for _ in range(4)}

    with (
        site(tmp_path, "one") as one,
        site(tmp_path, "two") as two,
        running(tmp_path, program, f"--configFile={config}"),
    ):
        client.agent.service.register("orders", "one", HOST, one, tags=TAGS)
        until(lambda: answers() == {"one"})
        client.agent.service.register("orders", "two", HOST, two, tags=TAGS)
        until(lambda: answers() == {"one", "two"})
        client.agent.service.deregister("one")
        until(lambda: answers() == {"two"})
        client.agent.service.deregister("two")
        until(lambda: answers() == {None})
