"""A Prometheus that scrapes what its configuration names, several times a second."""

import json
from contextlib import contextmanager
from urllib.parse import quote

from tests.programs.processes import find, read, running
from tests.waiting import until
from zkpy.testing.realserver import HOST, free_ports

GLOBAL = "global: {scrape_interval: 500ms, scrape_timeout: 500ms}\n"


class Prometheus:
    def __init__(self, port):
        self.port = port

    def ask(self, expression):
        """The result of a query: items with `metric` (labels) and `value` (time, text)."""
        answer = read(self.port, f"/api/v1/query?query={quote(expression)}")
        return json.loads(answer)["data"]["result"] if answer else []


@contextmanager
def prometheus(directory, scrape_configs):
    """Run it with these lines of YAML, which begin with `scrape_configs:`."""
    program = find("prometheus", "prometheus")
    config = directory / "prometheus.yml"
    config.write_text(GLOBAL + scrape_configs)
    server = Prometheus(free_ports(1)[0])
    with running(
        directory,
        program,
        f"--config.file={config}",
        f"--storage.tsdb.path={directory / 'prometheus'}",
        f"--web.listen-address={HOST}:{server.port}",
        "--log.level=warn",
    ):
        until(lambda: read(server.port, "/-/ready"))
        yield server
