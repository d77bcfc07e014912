"""Prometheus finds its targets in the catalog."""

import pytest

from tests.pages import example
from tests.programs.processes import site
from tests.programs.prometheus import prometheus
from tests.waiting import until
from zkpy.testing.realserver import HOST

pytestmark = [pytest.mark.slow, pytest.mark.served]
QUICKLY = """\
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_consul_service]
        target_label: service
"""


def test_prometheus_scrapes_services_until_they_deregister(tmp_path, catalog, client):
    changes = {"localhost:8500": catalog.address, "localhost:8080": catalog.address}
    lines = example("docs/guides/programs/integrations.md", "scrape_configs", changes)
    with (
        site(tmp_path, "one") as instance,
        prometheus(tmp_path, lines + QUICKLY) as server,
    ):
        client.agent.service.register("orders", "one", HOST, instance)
        (found,) = until(lambda: server.ask("who"))
        assert found["metric"]["instance"] == f"{HOST}:{instance}"
        assert found["metric"]["service"] == "orders"
        client.agent.service.deregister("one")
        until(lambda: not server.ask("who"))
