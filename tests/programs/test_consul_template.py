"""consul-template keeps an upstream of nginx up to date, as the page on integrations shows."""

import shutil

import pytest

from tests.pages import commands, example
from tests.programs.processes import running
from tests.waiting import until
from zkpy.testing.realserver import HOST

INSTALL = "go install github.com/hashicorp/consul-template@v0.41.1"


@pytest.mark.slow
@pytest.mark.served
@pytest.mark.skipif(not shutil.which("consul-template"), reason=f"not in PATH: {INSTALL}")
def test_the_upstream_follows_the_instances(tmp_path, catalog, client):
    template = example("docs/guides/programs/integrations.md", "{{- range")
    (tmp_path / "orders.conf.tpl").write_text(template)
    changes = {
        "localhost:8500": catalog.address,
        "/etc/nginx/conf.d/": "",
        "nginx -s reload": "cp orders.conf reloaded.conf",
    }
    (command,) = commands("docs/guides/programs/integrations.md", "-consul-addr", changes)
    reloaded = tmp_path / "reloaded.conf"
    reloaded.touch()
    with running(tmp_path, *command, "-kill-signal=SIGTERM"):
        until(lambda: "server 127.0.0.1:65535;" in reloaded.read_text())
        client.agent.service.register("orders", "orders-1", HOST, 8000)
        until(lambda: reloaded.read_text() == f"upstream orders {{\n  server {HOST}:8000;\n}}\n")
