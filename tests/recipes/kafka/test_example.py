"""The example in docs/guides/recipes/kafka.md runs unchanged but for the address."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/guides/recipes/kafka.md"


def test_example_runs(place):
    (example,) = re.findall(r"^```python\n(.*?)^```", PAGE.read_text("utf-8"), re.DOTALL | re.M)
    code = example.replace("127.0.0.1:2181", place.server.hosts + place.root)
    assert code != example
    started = []

    def keep(client):
        started.append(client)
        return client

    code = code.replace("return client", "return keep(client)")
    try:
        exec(compile(code, str(PAGE), "exec"), {"keep": keep, "__name__": "example"})
    finally:
        for client in started:
            client.stop()
            client.close()
    assert len(started) == 5
