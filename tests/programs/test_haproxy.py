"""HAProxy finds its servers by DNS."""

import pytest

from tests.pages import example
from tests.programs.processes import find, read, running, site
from tests.waiting import until
from zkpy.testing.realserver import HOST, free_ports

pytestmark = [pytest.mark.slow, pytest.mark.served]
DEFAULTS = """\
defaults
  mode http
  timeout connect 5s
  timeout client 5s
  timeout server 5s
"""


def test_haproxy_balances_over_the_instances_that_dns_names(tmp_path, catalog, client):
    program = find("haproxy", "haproxy")
    (port,) = free_ports(1)
    config = tmp_path / "haproxy.cfg"
    changes = {":8090": f"{HOST}:{port}", "8600": str(catalog.dns_port)}
    lines = example("docs/guides/programs/integrations.md", "resolvers zkpy", changes)
    config.write_text(DEFAULTS + lines)

    def answers():
        return {read(port, "/who") for _ in range(5)}

    with (
        site(tmp_path, "one") as one,
        site(tmp_path, "two") as two,
        running(tmp_path, program, "-db", "-f", config),
    ):
        client.agent.service.register("orders", "one", HOST, one)
        client.agent.service.register("orders", "two", HOST, two)
        until(lambda: answers() == {"one", "two"})
        client.agent.service.maintenance("one", "true")
        until(lambda: answers() == {"two"})
